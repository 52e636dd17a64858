//! Runs a managed daemon: as a systemd unit if `bngd` itself runs under systemd, otherwise as a child process.

use super::daemon::{ConfigSource, Daemon, Dirs, has_units};
use super::error::ServiceError;
use super::log::Log;
use dataplane::{DataplaneError, Tool};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, ChildStdin, Command};

const SYSTEMCTL: Tool = Tool { program: "systemctl", package: "systemd" };
const SCRIPT: &str = include_str!("run.sh");
/// How long the wrapper script may take to stop the daemon.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs one daemon.
pub(super) struct Runner {
    daemon: &'static Daemon,
    dirs: Dirs,
    log: Log,
    mode: Mode,
}

enum Mode {
    Unit,
    Child(Option<ChildProcess>),
}

/// A daemon that runs as a child process, under the wrapper script.
struct ChildProcess {
    child: Box<Child>,
    /// The script stops the daemon when this pipe closes.
    stdin_pipe: ChildStdin,
}

impl Runner {
    pub(super) fn new(daemon: &'static Daemon, dirs: Dirs, log: Log) -> Self {
        let mode = if has_units() { Mode::Unit } else { Mode::Child(None) };
        Self { daemon, dirs, log, mode }
    }

    /// Returns whether the daemon is running, even if an earlier process started it.
    pub(super) async fn is_running(&mut self) -> bool {
        match &mut self.mode {
            Mode::Unit => systemctl(&["is-active", self.daemon.unit]).await.is_ok(),
            Mode::Child(process) => {
                // Forget a child process that has exited.
                process.take_if(|process| !matches!(process.child.try_wait(), Ok(None)));
                process.is_some()
            }
        }
    }

    /// Starts or restarts the daemon. Its output goes to its log.
    pub(super) async fn start(&mut self, options: &[String]) -> Result<(), ServiceError> {
        match &mut self.mode {
            Mode::Unit => systemctl(&["restart", self.daemon.unit]).await.map(drop),
            Mode::Child(process) => {
                terminate(process.take()).await?;
                *process = Some(spawn(self.daemon, &self.dirs, options, &self.log)?);
                Ok(())
            }
        }
    }

    /// Makes a running daemon reload its files.
    pub(super) async fn reload(&self) -> Result<(), ServiceError> {
        let (tool, arguments) = self.daemon.reload.ok_or(ServiceError::ReloadUnsupported)?;
        let arguments = arguments(self.daemon, &self.dirs);
        let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
        tool.run(&arguments, "").await.map(drop).map_err(ServiceError::Tool)
    }

    /// Stops the daemon, and starts the unit of the daemon's own package if that unit is enabled. The generated files
    /// must be gone by now, since they keep that unit from starting.
    pub(super) async fn stop(&mut self) -> Result<(), ServiceError> {
        match &mut self.mode {
            Mode::Unit => {
                systemctl(&["stop", self.daemon.unit]).await?;
                let other = self.daemon.other_unit;
                if !other.is_empty() && systemctl(&["is-enabled", other]).await.is_ok() {
                    systemctl(&["start", "--no-block", other]).await?;
                }
                Ok(())
            }
            Mode::Child(process) => terminate(process.take()).await,
        }
    }

    /// Waits until a child process exits. Never returns for a systemd unit, which is polled instead.
    pub(super) async fn ended(&mut self) {
        match &mut self.mode {
            Mode::Child(Some(process)) => drop(process.child.wait().await),
            Mode::Unit | Mode::Child(None) => std::future::pending().await,
        }
    }
}

async fn terminate(process: Option<ChildProcess>) -> Result<(), ServiceError> {
    let Some(ChildProcess { mut child, stdin_pipe }) = process else { return Ok(()) };
    drop(stdin_pipe);
    if tokio::time::timeout(STOP_TIMEOUT, child.wait()).await.is_err() {
        child.kill().await.map_err(ServiceError::Kill)?;
    }
    Ok(())
}

/// Runs `systemctl`.
///
/// # Errors
/// Its error output, with a hint if access was denied.
pub async fn systemctl(args: &[&str]) -> Result<String, ServiceError> {
    let args = [&["--no-ask-password"][..], args].concat();
    SYSTEMCTL.run(&args, "").await.map_err(systemctl_error)
}

/// Distinguishes denied access from other failures of `systemctl`.
fn systemctl_error(error: DataplaneError) -> ServiceError {
    let text = error.to_string();
    let is_denied = ["ccess denied", "uthentication required"].iter().any(|w| text.contains(w));
    if is_denied { ServiceError::AccessDenied(error) } else { ServiceError::Tool(error) }
}

fn spawn(
    daemon: &Daemon,
    dirs: &Dirs,
    options: &[String],
    log: &Log,
) -> Result<ChildProcess, ServiceError> {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", SCRIPT, "sh", daemon.user]).arg(&dirs.state);
    command.arg(daemon.path()).args(daemon.arguments);
    match daemon.config_source {
        ConfigSource::Argument => command.arg(dirs.main_file(daemon)),
        ConfigSource::Variable(name) => command.env(name, dirs.main_file(daemon)),
        ConfigSource::Reload => &mut command,
    };
    let mut child = command
        .args(options)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(ServiceError::Spawn)?;
    if let Some(output) = child.stdout.take() {
        log.follow(output);
    }
    let stdin_pipe = child.stdin.take().ok_or(ServiceError::NoStdin)?;
    Ok(ChildProcess { child: Box::new(child), stdin_pipe })
}
