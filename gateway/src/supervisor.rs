//! Process supervision: systemd notifications (readiness, status) and aborting when a vital task panics.

use futures::FutureExt as _;
use sd_notify::NotifyState;
use std::panic::AssertUnwindSafe;
use tokio::task::AbortHandle;
use tracing::{debug, error};

/// Reports readiness once the API listens. It does not wait for the store or the Raft log, so a partitioned node does
/// not count as failed.
pub fn ready() {
    notify(&[NotifyState::Ready]);
}

/// Sets the status line for `systemctl status`.
pub fn status(text: &str) {
    notify(&[NotifyState::Status(text)]);
}

/// Reports that an orderly shutdown has begun.
pub fn stopping() {
    notify(&[NotifyState::Stopping, NotifyState::Status("handing its groups over")]);
}

/// Runs a task that subscribers depend on, and aborts the process if it panics. Another node then takes over and
/// systemd restarts this one. Otherwise the node would keep its groups without serving them.
pub async fn vital(task: impl Future<Output = ()>) {
    if AssertUnwindSafe(task).catch_unwind().await.is_err() {
        error!(
            event = "TANDEM-PANIC",
            "a vital task panicked; aborting so that another node takes over"
        );
        std::process::abort();
    }
}

/// Spawns a task under [`vital`].
pub fn spawn_vital(task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
    tokio::spawn(vital(task)).abort_handle()
}

pub(crate) fn notify(states: &[NotifyState]) {
    // A missing supervisor must not stop the gateway.
    if let Err(error) = sd_notify::notify(states) {
        debug!(%error, "cannot notify systemd");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::{Command, Stdio};

    const SIGABRT: i32 = 6;
    /// Set in the child process that is expected to abort.
    const CHILD_MARKER: &str = "TANDEM_TEST_VICTIM";

    #[tokio::test]
    async fn panic_in_a_vital_task_aborts_the_process() {
        if std::env::var_os(CHILD_MARKER).is_some() {
            spawn_vital(async { panic!("expected panic") });
            return std::future::pending().await;
        }
        vital(async {}).await;
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", "supervisor::tests::panic_in_a_vital_task_aborts_the_process"]);
        let quiet = child.env(CHILD_MARKER, "").stdout(Stdio::null()).stderr(Stdio::null());
        assert_eq!(quiet.status().unwrap().signal(), Some(SIGABRT));
    }
}
