//! Cluster levels: the version of the replicated format that every member supports.
//!
//! A release adds at most one level, and a rolling upgrade skips no release. This build therefore proposes commands only
//! at its own level and the one before.
//!
//! The other constants are history. `apply` compares with them so that the log of an old release replays as it did
//! then. No code outside [`crate::State`] may depend on them.

/// The highest level that this build supports. A node stops if the cluster level exceeds it.
pub const LEVEL_SUPPORTED: u32 = 15;

/// The lowest level at which this build proposes commands. An older store is raised first.
pub const LEVEL_OLDEST: u32 = LEVEL_SUPPORTED - 1;

/// Level that adds node draining, atomic node replacement, binding a static subscriber to an access line, and the CGNAT
/// log.
pub(crate) const LEVEL_OPERATIONS: u32 = 4;

/// Level at which a full accounting queue drops Start records before Stop records.
pub(crate) const LEVEL_ENDS_LAST: u32 = 6;

/// Level at which updating a subscriber with an empty password keeps the stored password.
pub(crate) const LEVEL_KEPT_PASSWORDS: u32 = 6;

/// Level at which a member that owns a group can be removed, leaving the group without an owner.
pub(crate) const LEVEL_LOST_OWNERS: u32 = 7;

/// Level at which CGNAT port blocks are spread over all public addresses instead of allocated lowest first.
pub(crate) const LEVEL_SPREAD_BLOCKS: u32 = 7;

/// Level at which hosts are identified by attachment instead of client identifier, and access lines by circuit ID.
pub(crate) const LEVEL_HOSTS_AND_LINES: u32 = 8;

/// Level that adds subscriber suspension, plans and notes, bulk subscriber updates, unique NAS-Port values, and daily
/// usage.
pub(crate) const LEVEL_CUSTOMERS: u32 = 8;

/// Level at which a group records how it got its owner and can move to a preferred node automatically.
pub(crate) const LEVEL_PREFERRED: u32 = 8;

/// Level that adds the history of ended sessions and takeovers.
pub(crate) const LEVEL_HISTORY: u32 = 8;

/// Level that adds checkpoints of running sessions' counters, and at which daily usage ages by time.
pub(crate) const LEVEL_CHECKPOINTS: u32 = 9;

/// A released CGNAT port block is not reused for two minutes while others are free.
pub(crate) const LEVEL_BLOCK_REUSE: u32 = 9;

/// Level that adds plans, quotas, bursts, the walled garden, pool selectors and addresses outside the pools.
pub(crate) const LEVEL_PLANS: u32 = 9;

/// Level at which a session beyond [`model::SESSIONS_MAX`] is refused.
pub(crate) const LEVEL_SESSION_LIMIT: u32 = 10;

/// Level at which the sources of a session's terms are stored apart, and a DHCP lease outlives its session.
pub(crate) const LEVEL_SOURCES: u32 = 11;

/// Level at which sessions follow their pool to other public addresses, and members can change their addresses.
pub(crate) const LEVEL_RENUMBERING: u32 = 11;

/// Level at which the spellings of a name count as one user, the history has each session's delegated prefix, and a
/// user's second session waits for the networks of the first.
pub(crate) const LEVEL_RETURNING_USERS: u32 = 14;

/// Level at which an operator's rate stays the operator's although it equals a CoA's, and ends with an upload policy.
pub(crate) const LEVEL_EXACT_OWN_RATE: u32 = 14;

/// Level at which what is missing, mistyped or deleted gives no service, and at which the history of sessions ages out.
pub const LEVEL_SAFE_DEFAULTS: u32 = 15;
