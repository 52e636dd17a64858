//! Raises the cluster level once every member supports a higher one.

use super::Inner;
use crate::command::{Command, LEVEL_SUPPORTED, Reply};
use crate::net::{Lane, within};
use crate::raft::wire::proto;
use std::sync::Arc;
use std::time::Duration;

/// Interval at which the leader polls the members while the cluster level is below its own.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Timeout for a member's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

impl Inner {
    /// Returns the highest level that all members support, or `None` if one does not respond.
    ///
    /// An older build that joins later stops, like a member that missed the upgrade.
    async fn common_level(&self) -> Option<u32> {
        let responses = self.others().into_iter().map(|node| async move {
            let mut client = self.client(node, Lane::Forward).ok()?;
            let response = within(RESPONSE_TIMEOUT, client.level(proto::LevelRequest {})).await;
            response.ok().map(|reply| reply.level)
        });
        let responses = futures::future::join_all(responses).await;
        responses.into_iter().try_fold(LEVEL_SUPPORTED, |least, level| Some(least.min(level?)))
    }
}

/// Runs until the cluster reaches this build's level or the store stops.
pub(super) async fn run(inner: Arc<Inner>) {
    loop {
        tokio::select! {
            () = inner.stop.cancelled() => return,
            () = tokio::time::sleep(CHECK_EVERY) => {}
        }
        let level = inner.published.state.load().level();
        if level >= LEVEL_SUPPORTED {
            return;
        }
        if level == 0 || !inner.leads() {
            continue;
        }
        let Some(common) = inner.common_level().await.filter(|common| *common > level) else {
            continue;
        };
        let raised = inner.propose(
            Command::RaiseLevel { level: common },
            None,
            None,
            super::PROPOSE_TIMEOUT,
        );
        match raised.await {
            Ok(committed) if committed.reply == Reply::Done => tracing::info!(
                event = "TANDEM-LEVEL-RAISED",
                from = level,
                to = common,
                "all members are upgraded; raised the cluster level"
            ),
            Ok(committed) => {
                tracing::warn!(reply = ?committed.reply, "raising the cluster level was refused")
            }
            Err(error) => tracing::debug!(%error, "cannot raise the cluster level yet"),
        }
    }
}
