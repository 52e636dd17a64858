//! Repository paths and helpers for running commands.

use anyhow::{Context as _, Result, bail};
use serde_json::Value;
use std::ffi::{OsStr, OsString};
use std::io::{BufRead as _, BufReader, Read};
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output, Stdio};
use std::sync::{OnceLock, mpsc};
use std::time::Instant;

/// Destination of progress messages and of the standard output of child processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogTarget {
    /// Standard output.
    Stdout,
    /// Standard error, which keeps standard output free for the JSON result.
    Stderr,
}

impl LogTarget {
    /// Selects the target from a task's `--json` flag.
    pub(crate) fn for_json(json: bool) -> Self {
        if json { Self::Stderr } else { Self::Stdout }
    }

    /// Prints a line.
    pub(crate) fn print(self, text: &str) {
        match self {
            Self::Stdout => println!("{text}"),
            Self::Stderr => eprintln!("{text}"),
        }
    }

    fn stdio(self) -> Result<Stdio> {
        Ok(match self {
            Self::Stdout => Stdio::inherit(),
            Self::Stderr => std::io::stderr().as_fd().try_clone_to_owned()?.into(),
        })
    }
}

/// The root of the checkout.
pub(crate) fn root() -> PathBuf {
    // `cargo run` sets the variable. The compile-time path is the fallback when the binary is run directly.
    let manifest = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let manifest = manifest.unwrap_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")));
    manifest.parent().map_or(manifest.clone(), Path::to_path_buf)
}

/// Returns a command for the cargo that started xtask, without xtask's own package variables. Build scripts that track
/// those would rerun, and half of the tree would be built twice.
pub(crate) fn cargo() -> Command {
    with_environment(command(cargo_path()))
}

/// Like [`cargo`], at idle priority.
pub(crate) fn idle_cargo() -> Command {
    with_environment(idle_command(cargo_path()))
}

fn cargo_path() -> OsString {
    std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}

fn with_environment(mut cargo: Command) -> Command {
    let is_package_variable =
        |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(is_package_variable) {
            cargo.env_remove(name);
        }
    }
    cargo
}

/// Returns a command that runs in the root of the checkout.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root());
    command
}

/// Returns a git command. The checkout may belong to another user, as in a container or under `sudo`.
pub(crate) fn git() -> Command {
    let mut git = command("git");
    git.args(["-c", "safe.directory=*"]);
    git
}

/// Like [`command`], under `SCHED_IDLE`: the program gets only the CPU time that no other process wants.
pub(crate) fn idle_command(program: impl AsRef<OsStr>) -> Command {
    let mut chrt = command("chrt");
    chrt.args(["--idle", "0"]).arg(program);
    chrt
}

/// Runs a command to completion.
///
/// # Errors
/// When it cannot start or exits with a failure.
pub(crate) fn check(command: &mut Command, log: LogTarget) -> Result<()> {
    let status = command.stdout(log.stdio()?).status();
    let status = status.with_context(|| format!("cannot run {}", command_line(command)))?;
    if status.success() { Ok(()) } else { bail!("{} failed: {status}", command_line(command)) }
}

/// Runs a command and captures its standard output. Standard error is inherited.
///
/// # Errors
/// When it cannot start or exits with a failure.
pub(crate) fn output(command: &mut Command) -> Result<Output> {
    let out = command.stderr(Stdio::inherit()).output();
    let out = out.with_context(|| format!("cannot run {}", command_line(command)))?;
    if out.status.success() {
        Ok(out)
    } else {
        bail!("{} failed: {}", command_line(command), out.status)
    }
}

/// Like [`output`], and returns the lines.
///
/// # Errors
/// When it cannot start or exits with a failure.
pub(crate) fn output_lines(command: &mut Command) -> Result<Vec<String>> {
    Ok(String::from_utf8(output(command)?.stdout)?.lines().map(str::to_owned).collect())
}

/// Runs a command and passes each line of its standard output and standard error to `line` as it arrives.
///
/// # Errors
/// When it cannot start.
pub(crate) fn lines(command: &mut Command, mut line: impl FnMut(&str)) -> Result<ExitStatus> {
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run {}", command_line(command)))?;
    let (tx, rx) = mpsc::channel();
    let streams: [Option<Box<dyn Read + Send>>; 2] = [
        child.stdout.take().map(|s| Box::new(s) as Box<dyn Read + Send>),
        child.stderr.take().map(|s| Box::new(s) as Box<dyn Read + Send>),
    ];
    for stream in streams.into_iter().flatten() {
        let tx = tx.clone();
        std::thread::spawn(move || {
            for line in BufReader::new(stream).split(b'\n').map_while(Result::ok) {
                // The receiver is gone only when this process ends.
                let _ = tx.send(String::from_utf8_lossy(&line).into_owned());
            }
        });
    }
    drop(tx);
    for text in rx {
        line(&text);
    }
    Ok(child.wait()?)
}

/// Returns the output of `cargo metadata` for the workspace, without dependencies.
///
/// # Errors
/// When a manifest is invalid.
pub(crate) fn metadata() -> Result<&'static Value> {
    static METADATA: OnceLock<Value> = OnceLock::new();
    if let Some(metadata) = METADATA.get() {
        return Ok(metadata);
    }
    let args = ["metadata", "--locked", "--no-deps", "--format-version", "1"];
    let metadata = serde_json::from_slice(&output(cargo().args(args))?.stdout)?;
    Ok(METADATA.get_or_init(|| metadata))
}

/// Returns cargo's target directory.
///
/// # Errors
/// When `cargo metadata` fails.
pub(crate) fn target_dir() -> Result<PathBuf> {
    let metadata = metadata()?;
    let target = metadata["target_directory"].as_str();
    target.map(PathBuf::from).context("cargo metadata names no target directory")
}

/// Runs a command with its output discarded and returns whether it succeeded.
pub(crate) fn succeeds(command: &mut Command) -> bool {
    let quiet = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    quiet.status().is_ok_and(|status| status.success())
}

/// Formats a command for messages.
pub(crate) fn command_line(command: &Command) -> String {
    let program = Path::new(command.get_program());
    let name = program.file_name().unwrap_or(program.as_os_str());
    std::iter::once(name)
        .chain(command.get_args())
        .map(OsStr::to_string_lossy)
        .collect::<Vec<_>>()
        .join(" ")
}

/// Returns whether this process runs as root.
pub(crate) fn is_root() -> bool {
    // `/proc/self` is owned by the effective user of the process.
    std::fs::metadata("/proc/self").is_ok_and(|m| m.uid() == 0)
}

/// Returns the current time, for measuring step durations.
#[expect(clippy::disallowed_methods, reason = "xtask does not use virtual time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}
