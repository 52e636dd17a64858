//! Keeps a node whose disk was reverted from becoming the leader; see [`crate::raft::acknowledged`].
//!
//! A disk is *reverted* when it goes back in time, for example to a hypervisor's snapshot. Raft is safe only while no
//! member forgets an entry that it has acknowledged, so each member records how far the others have stored the log. In
//! a *pair*, a cluster of two, only one node votes and the other is a learner.

use super::{Inner, RaftStatus, Store, status};
use crate::fatal::Remedy;
use crate::files::write_private;
use crate::net::{KEY_REMOVED, KEY_REVERTED, Lane, within};
use crate::raft::wire::proto;
use model::{NodeId, Revision};
use openraft::async_runtime::watch::WatchReceiver as _;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A line for each member: its ID and the last entry that it has acknowledged.
const FILE: &str = "acknowledged";
/// Interval between saves. An outdated file detects fewer reverted disks, but never reports an intact disk as reverted.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);
/// How long the only voter waits for a response. Other nodes need votes anyway, and wait for one election timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the only voter keeps querying a silent member, which may be starting too. The node listens just as long for
/// port probes before it forwards.
const PEER_START_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node of a pair waits for a leader to repair its log. A leader exists if the vote has moved to the other
/// node since the disk's snapshot was taken.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(5);

impl Store {
    /// Returns the last committed entry that a member is known to have stored.
    #[must_use]
    pub fn acknowledged(&self, node: NodeId) -> Option<Revision> {
        self.inner.published.acknowledged.indexes().get(&node.0).copied().map(Revision)
    }

    /// Returns the members whose vote does not count because they have lost entries. Empty while there is a leader.
    #[must_use]
    pub fn reverted_members(&self) -> BTreeSet<NodeId> {
        if self.has_leader() {
            return BTreeSet::new();
        }
        self.inner.published.acknowledged.reverted()
    }
}

/// Reads what [`save`] has written.
pub(super) fn load(dir: &Path) -> BTreeMap<u64, u64> {
    let bytes = platform::fs::read(dir.join(FILE)).unwrap_or_default();
    String::from_utf8_lossy(&bytes).lines().filter_map(parse_line).collect()
}

/// Parses a member's ID and its acknowledged index.
fn parse_line(line: &str) -> Option<(u64, u64)> {
    let (node, index) = line.split_once(' ')?;
    Some((node.parse().ok()?, index.parse().ok()?))
}

/// Saves the acknowledged indexes regularly, and once more when the store stops.
pub(super) async fn save(inner: Arc<Inner>, dir: PathBuf) {
    let mut saved = inner.published.acknowledged.indexes();
    while !inner.stop.is_cancelled() {
        inner.stop.run_until_cancelled(sleep(SAVE_INTERVAL)).await;
        let indexes = inner.published.acknowledged.indexes();
        if indexes == saved {
            continue;
        }
        let lines = indexes.iter().map(|(node, index)| format!("{node} {index}\n"));
        let text = lines.collect::<Vec<_>>().concat();
        let path = dir.join(FILE);
        match platform::spawn_blocking(move || write_private(&path, text.as_bytes())).await {
            Ok(Ok(())) => saved = indexes,
            // The writer of the Raft log reports a failing disk.
            failed => tracing::debug!(?failed, "cannot save the acknowledged indexes; retrying"),
        }
    }
}

/// Lets a new Raft instance start elections, once no member knows of entries that this node has lost. Raft is
/// configured to begin with elections off.
pub(super) async fn enable_elections(inner: Arc<Inner>) {
    let raft = inner.raft();
    let started = Instant::now();
    let mut is_reported = false;
    // The end of this node's log when a member last found it too short.
    let mut refused_at = None;
    // Raft has published its log position and members by the time it responds.
    while raft.with_raft_state(|_| ()).await.is_ok() {
        let own = status::status(&raft.metrics().borrow_watched().clone());
        let by = match inner.query_members(&own).await {
            Verdict::Reverted(by) => by,
            // The only voter needs no other vote, so nothing else would keep it from leading with a reverted log.
            Verdict::NoResponse
                if own.is_only_voter() && started.elapsed() < PEER_START_TIMEOUT =>
            {
                sleep(inner.timing.heartbeat).await;
                continue;
            }
            // Silence must not block elections for good, or one dead member would keep the rest without a leader.
            Verdict::NoResponse | Verdict::Complete => {
                raft.runtime_config().elect(true);
                return;
            }
        };

        // A leader may have sent more entries while the query was under way, so only a second refusal of the same log
        // shows a loss.
        if refused_at != Some(own.last_log) {
            refused_at = Some(own.last_log);
            sleep(inner.timing.heartbeat).await;
            continue;
        }
        if !is_reported {
            is_reported = true;
            tracing::error!(event = "TANDEM-LOG-REVERTED", node = %own.node, %by, "this node has lost log entries that it had acknowledged; waiting for a leader to send them again");
        }

        // If this node was the voter of a pair, no leader can come. Its reverted log may show it as the learner, so a
        // pair without any heartbeat counts too.
        let is_pair_without_leader =
            own.membership.addresses.len() == 2 && !inner.has_had_heartbeat();
        let cannot_be_repaired = own.is_only_voter() || is_pair_without_leader;
        // The wait gives the other node time to repair this log, in case it has become the voter and leads.
        if cannot_be_repaired && started.elapsed() >= REPAIR_TIMEOUT {
            let reason = format!(
                "the disk of this node was reverted, and node {by} has newer data. Run `bngctl cluster recover` there, \
                 then `bngctl node rejoin` here"
            );
            inner.published.fatal.report_with(Remedy::Rejoin, reason);
            return;
        }
        sleep(inner.timing.election_min).await;
    }
}

/// Another member's verdict on this node's log, from least to most important.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    /// The member knows of no entry that this node has lost.
    Complete,
    /// The member is unreachable, or refused the query for another reason.
    NoResponse,
    /// The member knows of entries that this node has lost.
    Reverted(NodeId),
}

impl Inner {
    fn has_had_heartbeat(&self) -> bool {
        self.last_heartbeat.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Queries the other members with a pre-vote, which changes nothing there. Returns the most important verdict.
    async fn query_members(&self, own: &RaftStatus) -> Verdict {
        let limit = if own.is_only_voter() {
            RESPONSE_TIMEOUT.max(self.timing.election_max)
        } else {
            self.timing.election_max
        };
        let request = proto::VoteRequest {
            vote: Some(proto::Vote { term: 0, node: self.node.0, committed: false }),
            last: Some(proto::LogId { term: 0, index: own.last_log }),
            leadership_transfer: false,
        };
        let others = own.membership.addresses.iter().filter(|(node, _)| **node != self.node);
        let verdicts = others.map(|(node, address)| async move {
            let Ok(mut client) = self.peers.client(node.0, address, Lane::Control) else {
                return Verdict::NoResponse;
            };
            let Err(refusal) = within(limit, client.pre_vote(request)).await else {
                return Verdict::Complete;
            };
            if refusal.metadata().contains_key(KEY_REMOVED) {
                self.published.fatal.report_removal(*node);
            }
            let is_reverted = refusal.metadata().contains_key(KEY_REVERTED);
            if is_reverted { Verdict::Reverted(*node) } else { Verdict::NoResponse }
        });
        futures::future::join_all(verdicts).await.into_iter().max().unwrap_or(Verdict::Complete)
    }
}
