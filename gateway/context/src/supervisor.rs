//! Process supervision: systemd notifications, and what happens when a long-running task panics.
//!
//! Start such a task with [`spawn_vital`] if the node cannot serve without it or it cannot be started twice, and
//! otherwise with [`Tasks::spawn`]. A bug that replicated data triggers hits every node, so aborting is the last choice.

use crate::clock;
use futures::FutureExt as _;
use model::Tick;
use sd_notify::NotifyState;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::task::AbortHandle;
use tracing::{debug, error};

/// Delay before a task is started again. It doubles with each panic, up to [`RESTART_MAX`].
const RESTART_MIN: Duration = Duration::from_millis(100);
const RESTART_MAX: Duration = Duration::from_secs(60);
/// A panic is reported for this long.
const PANIC_REPORTED: Duration = Duration::from_secs(3600);

/// A node's restartable tasks. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Tasks {
    /// When each task last panicked.
    panics: Arc<Mutex<BTreeMap<&'static str, Tick>>>,
}

impl Tasks {
    /// Runs `task(input)` until it returns, and starts it again whenever it panics.
    pub fn spawn<I, F>(&self, name: &'static str, input: I, task: impl Fn(I) -> F + Send + 'static)
    where
        I: Clone + Send + 'static,
        F: Future<Output = ()> + Send,
    {
        let panics = self.panics.clone();
        tokio::spawn(async move {
            let mut delay = RESTART_MIN;
            while AssertUnwindSafe(task(input.clone())).catch_unwind().await.is_err() {
                let now = clock::now();
                let before =
                    panics.lock().unwrap_or_else(PoisonError::into_inner).insert(name, now);
                let is_repeated = before.is_some_and(|at| now < at + PANIC_REPORTED);
                delay = if is_repeated { RESTART_MAX.min(delay * 2) } else { RESTART_MIN };
                error!(event = "TANDEM-TASK-PANIC", task = name, "a task panicked; restarting it");
                clock::until(Some(now + delay)).await;
            }
        });
    }

    /// Returns the names of the tasks that panicked in the last hour.
    #[must_use]
    pub fn panicked(&self) -> Vec<&'static str> {
        let panics = self.panics.lock().unwrap_or_else(PoisonError::into_inner);
        let now = clock::now();
        panics.iter().filter(|(_, at)| now < **at + PANIC_REPORTED).map(|(name, _)| *name).collect()
    }
}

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

/// Tells systemd about the state of this process, if systemd has started it.
pub fn notify(states: &[NotifyState]) {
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
    async fn a_task_that_panics_is_restarted_and_reported_and_one_that_returns_is_not() {
        let (tasks, (starts, mut started)) = (Tasks::default(), tokio::sync::watch::channel(0));
        tasks.spawn("accounting", starts, |starts| async move {
            starts.send_modify(|count| *count += 1);
            assert!(*starts.borrow() > 2, "expected panic");
        });
        while started.changed().await.is_ok() {}
        assert_eq!((*started.borrow(), tasks.panicked()), (3, vec!["accounting"]));
    }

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
