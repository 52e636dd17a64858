//! Binds openraft to our log, state machine, snapshots and transport. openraft's types stay inside this crate.

pub(crate) mod acknowledged;
pub(crate) mod backlog;
pub(crate) mod clock;
pub(crate) mod entry;
pub(crate) mod feed;
pub(crate) mod log_store;
pub(crate) mod logged_holds;
pub(crate) mod logged_membership;
pub(crate) mod machine;
pub(crate) mod snapshot;
#[cfg(test)]
mod suite_tests;
pub(crate) mod wire;

use crate::command::Reply;
use bytes::Bytes;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::time::Duration;

openraft::declare_raft_types!(
    /// openraft type configuration. It uses standard Raft leader ids: at most one leader per term.
    pub TypeConfig:
        D = Payload,
        R = Applied,
        NodeId = u64,
        Node = openraft::BasicNode,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>,
);

pub(crate) type Raft = openraft::Raft<TypeConfig, machine::Machine>;
pub(crate) type LeaderId = openraft::alias::LeaderIdOf<TypeConfig>;
pub(crate) type CommittedLeaderId = openraft::alias::CommittedLeaderIdOf<TypeConfig>;
pub(crate) type LogId = openraft::alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = openraft::alias::VoteOf<TypeConfig>;
pub(crate) type LogEntry = openraft::alias::EntryOf<TypeConfig>;
pub(crate) type LogPayload = openraft::alias::PayloadOf<TypeConfig>;
pub(crate) type Membership = openraft::Membership<u64, openraft::BasicNode>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type Snapshot = openraft::alias::SnapshotOf<TypeConfig, snapshot::SnapshotHandle>;

/// An encoded [`crate::Entry`], opaque to Raft.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Payload(pub(crate) Bytes);

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        Vec::<u8>::deserialize(d).map(|v| Self(v.into()))
    }
}

/// The reply to an applied entry; `None` for blank and membership entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied(pub(crate) Option<Reply>);

impl Serialize for Applied {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        self.0.as_ref().map(Reply::encode).serialize(s)
    }
}

impl<'de> Deserialize<'de> for Applied {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let reply = Option::<Vec<u8>>::deserialize(d)?;
        reply.map(|b| Reply::decode(&b)).transpose().map(Self).map_err(D::Error::custom)
    }
}

/// Replication lag, in entries, above which a new member counts as not caught up.
const LAG_MAX: u64 = 40_000;
/// Maximum entries per append request. [`log_store`] also limits the size in bytes.
const ENTRIES_PER_APPEND_MAX: u64 = 256;
/// Timeout for a complete snapshot transfer.
const SNAPSHOT_TRANSFER_MAX: Duration = Duration::from_secs(600);

/// Returns a duration in whole milliseconds, saturating.
fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Builds the openraft configuration for the given timing.
pub(crate) fn config(
    cluster: &str,
    timing: &crate::RaftTiming,
) -> Result<openraft::Config, openraft::ConfigError> {
    let election_max = millis(timing.election_max);
    openraft::Config {
        cluster_name: cluster.to_owned(),
        heartbeat_interval: millis(timing.heartbeat),
        election_timeout_min: millis(timing.election_min),
        election_timeout_max: election_max,
        install_snapshot_timeout: millis(SNAPSHOT_TRANSFER_MAX),
        max_payload_entries: ENTRIES_PER_APPEND_MAX,
        replication_lag_threshold: LAG_MAX,
        // openraft's policy counts only entries. `crate::store::compaction` also considers size and age, and triggers
        // snapshots and purges itself.
        snapshot_policy: openraft::SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // A leader that reaches only one voter must not block an election by a connected majority (openraft #2080). So
        // a leader without a quorum alternates between silence and sending, each for this long. A silence must outlast
        // the followers' trust in the leader plus one election timeout.
        quorum_loss_probe_interval: Some((3 * election_max).max(500)),
        // A node that returns after a partition must not depose a healthy leader.
        enable_pre_vote: Some(true),
        // A node whose disk was reverted, for example to a hypervisor's snapshot, must not become the leader. So
        // elections start disabled, and `crate::store::reverted` enables them after its check.
        enable_elect: false,
        // A restarted leader must win a new election, because its state may be older than replies it has already sent.
        enable_leader_restore: Some(false),
        // A member whose disk was reverted gets the lost entries again. Otherwise it would never catch up. Only a
        // simulation plants the bug, to prove that its checks find it.
        allow_log_reversion: Some(!platform::Bug::RevertedLogIgnored.is_planted()),
        // Keep the backoff short so that a restored link is used at once. Connecting has its own timeout.
        backoff: Some("20ms 40ms 80ms ...100ms".to_owned()),
        ..openraft::Config::default()
    }
    .validate()
}
