//! Network namespaces and external commands.

use anyhow::{Context as _, Result, bail};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use std::fs::File;
use std::io::Write as _;
use std::process::{Command, Stdio};

/// Directory of named network namespaces.
pub const NAMES: &str = "/run/netns";

/// Runs a command and returns its output; its error output becomes the error.
///
/// # Errors
/// Fails if the command cannot start or exits with an error.
pub fn run(program: &str, args: &[&str]) -> Result<String> {
    let out = Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("cannot run {program}; is its package installed?"))?;
    if !out.status.success() {
        bail!("{program} {}: {}", args.join(" "), String::from_utf8_lossy(&out.stderr).trim());
    }
    Ok(String::from_utf8_lossy_owned(out.stdout))
}

/// Runs a batch of `ip` commands in one process, in `namespace` or else the current one.
///
/// # Errors
/// The error output of the first failing command.
pub fn ip_batch(namespace: Option<&str>, lines: &str) -> Result<()> {
    let mut command = Command::new("ip");
    if let Some(ns) = namespace {
        command.args(["-n", ns]);
    }
    let mut child = command
        .args(["-batch", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .context("cannot run ip; is the package iproute2 installed?")?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(lines.as_bytes())?;
    }
    let out = child.wait_with_output()?;
    if !out.status.success() {
        bail!(
            "ip -batch in {namespace:?}: {}\n{lines}",
            String::from_utf8_lossy(&out.stderr).trim()
        );
    }
    Ok(())
}

/// Moves the calling thread into a namespace; threads that it starts later live there too.
///
/// # Errors
/// Fails if the namespace does not exist or the process is not root.
pub fn enter(namespace: &str) -> Result<()> {
    let path = format!("{NAMES}/{namespace}");
    let file = File::open(&path).with_context(|| format!("no namespace {namespace}"))?;
    setns(file, CloneFlags::CLONE_NEWNET)
        .with_context(|| format!("cannot enter {path}; are you root?"))?;
    Ok(())
}

/// Moves this process into a new mount namespace with an empty tmpfs on `dir`; call before any other thread runs.
///
/// # Errors
/// Fails on a kernel error.
pub fn hide(dir: &str) -> Result<()> {
    let nothing: Option<&str> = None;
    unshare(CloneFlags::CLONE_NEWNS).context("cannot create a mount namespace; are you root?")?;
    mount(nothing, "/", nothing, MsFlags::MS_REC | MsFlags::MS_PRIVATE, nothing)?;
    std::fs::create_dir_all(dir)?;
    mount(Some("tmpfs"), dir, Some("tmpfs"), MsFlags::empty(), Some("mode=755"))
        .with_context(|| format!("cannot mount a tmpfs on {dir}"))
}

/// Runs a program with `input` and returns its output.
///
/// # Errors
/// As [`run`].
pub fn feed(program: &str, args: &[&str], input: &str) -> Result<Vec<u8>> {
    let mut child = Command::new(program)
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run {program}; is its package installed?"))?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(input.as_bytes())?;
    }
    let out = child.wait_with_output()?;
    if !out.status.success() {
        bail!("{program}: {}", String::from_utf8_lossy(&out.stderr).trim());
    }
    Ok(out.stdout)
}

/// Sets a sysctl of this thread's namespace, by its path below `/proc/sys`.
///
/// # Errors
/// Fails if it does not exist or cannot be written.
pub fn sysctl(path: &str, value: &str) -> Result<()> {
    std::fs::write(format!("/proc/sys/{path}"), value).with_context(|| format!("cannot set {path}"))
}

/// Calls `open` inside a namespace, for example to create sockets there, and returns to the current one.
///
/// # Errors
/// The error of `open`, or as [`enter`].
pub fn within<T>(namespace: &str, open: impl FnOnce() -> Result<T>) -> Result<T> {
    let home = std::fs::File::open("/proc/thread-self/ns/net")?;
    enter(namespace)?;
    let opened = open();
    nix::sched::setns(home, nix::sched::CloneFlags::CLONE_NEWNET)?;
    opened
}

/// Runs `work` on a new thread with its own runtime, inside a namespace.
pub fn thread_in<F, Fut>(
    namespace: &str,
    name: &str,
    work: F,
) -> std::io::Result<std::thread::JoinHandle<Result<()>>>
where
    F: FnOnce() -> Fut + Send + 'static,
    Fut: Future<Output = Result<()>>,
{
    let namespace = namespace.to_owned();
    std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        enter(&namespace)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(work())
    })
}
