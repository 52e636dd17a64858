//! Keeps a node whose disk was reverted from becoming the leader; see [`crate::raft::acknowledged`].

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
/// An older file detects fewer reverted disks, but never a wrong one.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);
/// How long an only voter waits for an answer. Others need votes anyway, and wait for one election timeout.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long it asks a member that may be starting too. It listens as long for port probes before it forwards.
const PEER_START_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node of a pair waits for a leader to repair it. There is one if the vote has moved since the snapshot.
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
        let reverted = || self.inner.published.acknowledged.reverted();
        if self.has_leader() { BTreeSet::new() } else { reverted() }
    }
}

/// Reads what [`save`] has written.
pub(super) fn load(dir: &Path) -> BTreeMap<u64, u64> {
    let bytes = platform::fs::read(dir.join(FILE)).unwrap_or_default();
    let parse = |line: &str| {
        let (node, index) = line.split_once(' ')?;
        Some((node.parse().ok()?, index.parse().ok()?))
    };
    String::from_utf8_lossy(&bytes).lines().filter_map(parse).collect()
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
        let (path, text) = (dir.join(FILE), lines.collect::<Vec<_>>().concat());
        match platform::spawn_blocking(move || write_private(&path, text.as_bytes())).await {
            Ok(Ok(())) => saved = indexes,
            // The log reports a disk that fails.
            failed => tracing::debug!(?failed, "cannot save the acknowledged indexes; retrying"),
        }
    }
}

/// Lets a new Raft instance start elections, once no member knows of entries that this node has lost.
pub(super) async fn enable_elections(inner: Arc<Inner>) {
    let (raft, started) = (inner.raft(), Instant::now());
    let (mut is_reported, mut refused_at) = (false, None);
    // Raft has published its log position and members by the time it answers.
    while raft.with_raft_state(|_| ()).await.is_ok() {
        let own = status::status(&raft.metrics().borrow_watched().clone());
        let by = match inner.ask_members(&own).await {
            Answer::Reverted(by) => by,
            Answer::Silence if own.is_only_voter() && started.elapsed() < PEER_START_TIMEOUT => {
                sleep(inner.timing.heartbeat).await;
                continue;
            }
            Answer::Silence | Answer::Complete => return raft.runtime_config().elect(true),
        };
        // A leader may have sent more entries while the question was under way.
        if refused_at.replace(own.last_log) != Some(own.last_log) {
            sleep(inner.timing.heartbeat).await;
            continue;
        }
        if !std::mem::replace(&mut is_reported, true) {
            tracing::error!(event = "TANDEM-LOG-REVERTED", node = %own.node, %by, "this node has lost log entries that it had acknowledged; waiting for a leader to send them again");
        }
        // If this node was the voter of a pair, no leader can come, whatever its own log says.
        let is_alone = own.membership.addresses.len() == 2 && !inner.has_had_heartbeat();
        if (own.is_only_voter() || is_alone) && started.elapsed() >= REPAIR_TIMEOUT {
            let reason = format!(
                "the disk of this node was reverted, and node {by} has newer data. Run `bngctl cluster recover` there, \
                 then `bngctl node rejoin` here"
            );
            return inner.published.fatal.report_with(Remedy::Rejoin, reason);
        }
        sleep(inner.timing.election_min).await;
    }
}

/// Another member's verdict on this node's log, from least to most important.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Answer {
    Complete,
    Silence,
    /// This member knows of entries that it lacks.
    Reverted(NodeId),
}

impl Inner {
    fn has_had_heartbeat(&self) -> bool {
        self.last_heartbeat.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Asks the other members with a pre-vote, which changes nothing there.
    async fn ask_members(&self, own: &RaftStatus) -> Answer {
        let limit = if own.is_only_voter() { ANSWER_TIMEOUT } else { Duration::ZERO };
        let limit = limit.max(self.timing.election_max);
        let request = proto::VoteRequest {
            vote: Some(proto::Vote { term: 0, node: self.node.0, committed: false }),
            last: Some(proto::LogId { term: 0, index: own.last_log }),
            leadership_transfer: false,
        };
        let others = own.membership.addresses.iter().filter(|(node, _)| **node != self.node);
        let answers = others.map(|(node, address)| async move {
            let Ok(mut client) = self.peers.client(node.0, address, Lane::Control) else {
                return Answer::Silence;
            };
            let Err(refusal) = within(limit, client.pre_vote(request)).await else {
                return Answer::Complete;
            };
            if refusal.metadata().contains_key(KEY_REMOVED) {
                self.published.fatal.report_removal(*node);
            }
            let is_reverted = refusal.metadata().contains_key(KEY_REVERTED);
            if is_reverted { Answer::Reverted(*node) } else { Answer::Silence }
        });
        futures::future::join_all(answers).await.into_iter().max().unwrap_or(Answer::Complete)
    }
}
