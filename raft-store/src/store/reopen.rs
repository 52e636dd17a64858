//! Stops Raft when the store fails, and starts it again on the verified log once the disk accepts writes.
//!
//! For Raft this is a restart of the node. The process is not restarted, because the active node may need this node's
//! quorum lease vote, or may be this node. The transport and the published state stay in place throughout, so nodes
//! that failed together recover in any order without coordination.

use super::{Inner, OpenError, Role, StoreConfig, compaction, open, reverted, status};
use crate::fatal::Remedy;
use platform::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval between tests of the disk, and the first delay before the log is reopened.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Upper bound of the delay, which doubles with each attempt.
const DELAY_MAX: Duration = Duration::from_secs(8);
/// A store that has worked for this long starts again with the first delay.
const STABLE_AFTER: Duration = Duration::from_secs(60);
/// Size of the test write: room for thousands of entries.
const PROBE_BYTES: usize = 1 << 20;
const PROBE_FILE: &str = "write-test";

/// Runs the tasks that belong to one Raft instance, and replaces the instance after a failure, until the store stops.
pub(super) async fn run(inner: Arc<Inner>, cfg: StoreConfig) {
    let supervise = async {
        let mut delay = PROBE_INTERVAL;
        loop {
            let started = Instant::now();
            inner.run_until_failure().await;
            if started.elapsed() >= STABLE_AFTER {
                delay = PROBE_INTERVAL;
            }
            inner.leave_raft().await;
            if !inner.recover(&cfg, &mut delay).await {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        () = inner.stop.cancelled() => {}
        () = supervise => {}
    }
}

impl Inner {
    /// Runs the tasks of the current Raft instance until the store reports a failure.
    async fn run_until_failure(self: &Arc<Self>) {
        let mut failure = self.published.fatal.subscribe();
        let tasks = futures::future::join3(
            status::run(Arc::clone(self)),
            compaction::run(Arc::clone(self)),
            reverted::enable_elections(Arc::clone(self)),
        );
        tokio::select! {
            _ = async { failure.wait_for(Option::is_some).await.is_ok() } => {}
            _ = tasks => {}
        }
    }

    /// Stops Raft and closes the log. The status keeps the membership, which the quorum lease and peer requests need.
    async fn leave_raft(&self) {
        self.status.send_modify(|status| {
            status.role = Role::Learner;
            status.leader = None;
            status.quorum_acked_age = None;
            status.peers.clear();
        });
        self.stop_raft().await;
        self.close_log().await;
    }

    /// Retries until Raft runs again. Returns false if the failure needs another remedy.
    async fn recover(&self, cfg: &StoreConfig, delay: &mut Duration) -> bool {
        let fatal = &self.published.fatal;
        while fatal.failure().is_some_and(|failure| failure.remedy == Remedy::Reopen) {
            sleep(*delay).await;
            *delay = DELAY_MAX.min(*delay * 2);
            while !is_writable(&cfg.data_dir).await {
                sleep(PROBE_INTERVAL).await;
            }
            match self.reopen(cfg).await {
                Ok(()) if fatal.reopened() => {
                    tracing::info!(
                        event = "TANDEM-STORE-RECOVERED",
                        "the store passed verification; this node replicates again"
                    );
                    return true;
                }
                // Meanwhile the store has had a failure that reopening does not end.
                Ok(()) => self.leave_raft().await,
                Err(error) if failed_verification(&error) => {
                    fatal.report_with(Remedy::Exit, error.to_string());
                }
                Err(error) => tracing::warn!(?error, "cannot reopen the store; retrying"),
            }
        }
        false
    }

    /// Verifies the log again, and replaces the stopped Raft instance with a new one.
    async fn reopen(&self, cfg: &StoreConfig) -> Result<(), OpenError> {
        let blocking = cfg.clone();
        let log = platform::spawn_blocking(move || open::open_existing_log(&blocking));
        let log = log.await.map_err(|e| OpenError::Raft(e.to_string()))??;
        // A membership that did not reach the disk was never acknowledged, and may never be committed. Reporting it
        // would keep this node's lease votes from counting.
        let applied = self.published.applied.borrow().0;
        let last_on_disk = log.last.map_or(0, |p| p.index);
        self.published.membership.truncate(Some(last_on_disk.max(applied)));

        let engine = Arc::downgrade(&log.engine);
        let (raft, writer) =
            open::start_raft(cfg, log, &self.published, &self.snapshots, &self.peers).await?;
        *self.engine.lock().unwrap_or_else(PoisonError::into_inner) = engine;
        *self.writer.lock().unwrap_or_else(PoisonError::into_inner) = Some(writer);
        self.raft.store(Arc::new(raft));
        Ok(())
    }
}

/// Returns whether the files were read and are not those that this node wrote.
fn failed_verification(error: &OpenError) -> bool {
    matches!(
        error,
        OpenError::Corrupt { .. }
            | OpenError::WrongKey { .. }
            | OpenError::Format { .. }
            | OpenError::Owner { .. }
    )
}

/// Tests the disk with a real write, which also covers quotas and I/O errors.
async fn is_writable(dir: &Path) -> bool {
    let path = dir.join(PROBE_FILE);
    let probe = platform::spawn_blocking(move || -> io::Result<()> {
        let mut file = File::create(&path)?;
        // Unlinked first, so that no outcome leaves the space in use.
        fs::remove_file(&path)?;
        file.write_all(&vec![0x5a; PROBE_BYTES])?;
        file.sync_data()
    });
    matches!(probe.await, Ok(Ok(())))
}
