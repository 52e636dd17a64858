//! Who runs the program of a companion: systemd where it runs `bngd`, by a unit of the package, else this process.

use super::daemon::{Daemon, Places, Reads, has_units};
use super::log::Log;
use dataplane::{DataplaneError, Tool};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, ChildStdin, Command};

const SYSTEMCTL: Tool = Tool { program: "systemctl", package: "systemd" };
const SCRIPT: &str = include_str!("run.sh");
/// How long the script may take to end a program.
const GOODBYE: Duration = Duration::from_secs(10);

/// Runs one daemon.
pub(super) struct Runner {
    daemon: &'static Daemon,
    places: Places,
    log: Log,
    by: By,
}

enum By {
    Unit,
    Own(Option<Own>),
}

/// A program that this process runs, by way of the script.
struct Own {
    child: Box<Child>,
    /// The script ends the program when this is closed.
    hold: ChildStdin,
}

impl Runner {
    pub(super) fn new(daemon: &'static Daemon, places: Places, log: Log) -> Self {
        let by = if has_units() { By::Unit } else { By::Own(None) };
        Self { daemon, places, log, by }
    }

    /// Whether the daemon runs, also when a former process has started it.
    pub(super) async fn is_running(&mut self) -> bool {
        match &mut self.by {
            By::Unit => systemctl(&["is-active", self.daemon.unit]).await.is_ok(),
            By::Own(own) => {
                own.take_if(|own| !matches!(own.child.try_wait(), Ok(None)));
                own.is_some()
            }
        }
    }

    /// Starts it, anew if it runs; what it says then is in its log.
    pub(super) async fn start(&mut self, options: &[String]) -> Result<(), String> {
        match &mut self.by {
            By::Unit => systemctl(&["restart", self.daemon.unit]).await.map(drop),
            By::Own(own) => {
                end(own.take()).await?;
                *own = Some(spawn(self.daemon, &self.places, options, &self.log)?);
                Ok(())
            }
        }
    }

    /// Lets a running daemon take over its files.
    pub(super) async fn reload(&self) -> Result<(), String> {
        let (tool, arguments) = self.daemon.reload.ok_or("it reads its files at a start alone")?;
        let arguments = arguments(&self.places);
        let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
        tool.run(&arguments, "").await.map(drop).map_err(|error| error.to_string())
    }

    /// Ends it, and gives its place back to the unit of its own package, if that is wanted at boot.
    pub(super) async fn stop(&mut self) -> Result<(), String> {
        match &mut self.by {
            By::Unit => {
                systemctl(&["stop", self.daemon.unit]).await?;
                let other = self.daemon.other_unit;
                if systemctl(&["is-enabled", other]).await.is_ok() {
                    systemctl(&["start", "--no-block", other]).await?;
                }
                Ok(())
            }
            By::Own(own) => end(own.take()).await,
        }
    }

    /// Waits until a daemon that this process runs has ended; systemd is asked from time to time instead.
    pub(super) async fn ended(&mut self) {
        match &mut self.by {
            By::Own(Some(own)) => drop(own.child.wait().await),
            By::Unit | By::Own(None) => std::future::pending().await,
        }
    }
}

async fn end(own: Option<Own>) -> Result<(), String> {
    let Some(Own { mut child, hold }) = own else { return Ok(()) };
    drop(hold);
    if tokio::time::timeout(GOODBYE, child.wait()).await.is_err() {
        child.kill().await.map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Asks systemd.
///
/// # Errors
/// What it says, and what is needed for what it does not allow.
pub async fn systemctl(args: &[&str]) -> Result<String, String> {
    let args = [&["--no-ask-password"][..], args].concat();
    SYSTEMCTL.run(&args, "").await.map_err(|error| refused(&error))
}

/// What systemd does not allow, with what is needed for it.
fn refused(error: &DataplaneError) -> String {
    let text = error.to_string();
    let is_denied = ["ccess denied", "uthentication required"].iter().any(|w| text.contains(w));
    if !is_denied {
        return text;
    }
    format!(
        "{text}; is polkit there (package polkitd), with /usr/share/polkit-1/rules.d/tandem.rules?"
    )
}

fn spawn(daemon: &Daemon, places: &Places, options: &[String], log: &Log) -> Result<Own, String> {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", SCRIPT, "sh", daemon.user]).arg(&places.state);
    command.arg(daemon.path()).args(daemon.arguments);
    match daemon.reads {
        Reads::Argument => command.arg(places.main_file(daemon)),
        Reads::Variable(name) => command.env(name, places.main_file(daemon)),
        Reads::Nothing => &mut command,
    };
    let mut child = command
        .args(options)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| format!("/bin/sh cannot be run: {error}"))?;
    child.stdout.take().into_iter().for_each(|output| log.follow(output));
    let hold = child.stdin.take().ok_or("/bin/sh has no input")?;
    Ok(Own { child: Box::new(child), hold })
}
