//! The replicated store: commands, a deterministic state machine, snapshots, log storage and the Raft transport.
//!
//! [`Store`] is the entry point for proposing commands, reading state, following changes and changing membership.
//! openraft is not exposed outside this crate.

mod change;
mod command;
mod fatal;
pub mod files;
#[cfg(test)]
mod generator;
mod identity;
mod log;
mod metrics;
mod net;
mod raft;
mod state;
mod store;
pub mod trace;
mod vault;

pub use change::{Change, ChangeBatch};
pub use command::{
    AccountingUpdate, Bootstrap, ChangeTerms, Command, CommandError, DayNote, DocKey, DocumentBase,
    DocumentBatch, DocumentOp, EndTunnel, Entry, Expect, GapNote, HoldEnd, HoldRequest, HostUp,
    LEVEL_OLDEST, LEVEL_SAFE_DEFAULTS, LEVEL_SUPPORTED, LeaseEdit, LeaseGrant, LeaseIpv6, OpReply,
    Part, PppUp, PutStatic, Refusal, Reply, RequestId, SessionBatch, SessionLimits, SessionOp,
    StaticEdit, TunnelChange,
};
pub use fatal::{Failure, Remedy};
pub use identity::{
    ClusterCa, Identity, IdentityError, JoinRequest, NodeCertificate, crypto_provider, fingerprint,
    node_name, peer_node_id,
};
pub use log::DiskHealth;
pub use metrics::{LatencySummary, StoreMetrics};
pub use net::{AdditionalAddresses, FROM_LOST_MEMBER, NetworkPath};
pub use raft::feed::{BATCHES_MAX as FEED_BATCHES_MAX, ChangeFeed, Lagged};
pub use raft::logged_holds::LoggedHolds;
pub use state::{
    AccountingKey, AccountingRecord, CustomerClass, CustomerNames, DayUsage, Document, Hold,
    InvariantViolation, Ipv6Usage, JoinToken, KeptLease, LeaseHolder, LeasePolicy, NameInUse,
    NatRecord, NatUsage, PastSession, PoolUsage, ReturnedBlock, SID_MAX, Section, SessionEnd,
    SnapshotError, State, Takeover, Tunnel, UsageMark, hash_name,
};
pub use store::{
    BackupError, CallError, Clock, Committed, DiskProblem, Engine, InitializeError, MemberError,
    Membership, OpenError, OpenProgress, ProposeError, RaftStatus, RaftTiming, RequestHandler,
    Role, Store, StoreConfig, TransferError, create_from_state, decrypt_backup_file,
    encrypt_backup_file, read_backup, recover, request_member, write_backup,
};
pub use store::{Replayed, check_up_to, replay};
