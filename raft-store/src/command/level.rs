//! Cluster levels: the feature version that every member supports.
//!
//! Each constant is the minimum level for one feature. The leader raises the level once all members are upgraded.
//!
//! The first release starts at level 7, so code outside this crate need not check for a lower one.

/// The highest level that this build supports. A node stops if the cluster level exceeds it.
pub const LEVEL_SUPPORTED: u32 = 13;

/// Level that adds [`super::Command::Documents`].
pub const LEVEL_DOCUMENTS: u32 = 2;

/// Level that adds [`super::Command::ChangeApiUser`], custom roles, and API user fields beyond name, password and role.
pub const LEVEL_API_USERS: u32 = 3;

/// Level that adds static subscribers and bans.
pub const LEVEL_POLICY: u32 = 3;

/// Level that adds DHCP reservations.
pub const LEVEL_RESERVATIONS: u32 = 4;

/// Level that adds node draining, atomic node replacement, binding a static subscriber to an access line, and the CGNAT
/// log.
pub const LEVEL_OPERATIONS: u32 = 4;

/// Level that adds circuit IDs, session limits, RADIUS attributes, replicated accounting records, and pool options and
/// IPv6.
pub const LEVEL_ACCESS: u32 = 5;

/// Level that adds preconditions on a session's revision.
pub const LEVEL_VERSIONS: u32 = 6;

/// Level that adds routed pools, whose clients are behind DHCP relay agents.
pub const LEVEL_ROUTED: u32 = 6;

/// Level at which a full accounting queue drops Start records before Stop records.
pub const LEVEL_ENDS_LAST: u32 = 6;

/// Level that adds IPv6-only IPoE sessions.
pub const LEVEL_HOSTS: u32 = 6;

/// Level that adds IPv6 DNS servers to the authorisation attributes.
pub const LEVEL_DNS_V6: u32 = 6;

/// Level that adds DHCP subscriber policies that outlive a lease.
pub const LEVEL_LEASE_POLICY: u32 = 6;

/// Level at which updating a subscriber with an empty password keeps the stored password.
pub const LEVEL_KEPT_PASSWORDS: u32 = 6;

/// Level at which a member that owns a group can be removed, leaving the group without an owner.
pub const LEVEL_LOST_OWNERS: u32 = 7;

/// Level at which CGNAT port blocks are spread over all public addresses instead of allocated lowest first.
pub const LEVEL_SPREAD_BLOCKS: u32 = 7;

/// Level at which hosts are identified by attachment instead of client identifier, and access lines by circuit ID.
pub(crate) const LEVEL_HOSTS_AND_LINES: u32 = 8;

/// Level that adds document patches and incremental changes to a pool's reservations.
pub const LEVEL_PARTS: u32 = 8;

/// Level that adds subscriber suspension, plans and notes, bulk subscriber updates, unique NAS-Port values, and daily
/// usage.
pub const LEVEL_CUSTOMERS: u32 = 8;

/// Level at which a group records how it got its owner and can move to a preferred node automatically.
pub const LEVEL_PREFERRED: u32 = 8;

/// Level that adds the history of ended sessions and takeovers.
pub(crate) const LEVEL_HISTORY: u32 = 8;

/// Level that adds a collection for each kind of audit record.
pub const LEVEL_AUDIT_KINDS: u32 = 9;

/// Level at which a pending confirmation lists the configuration sections that its rollback leaves unchanged.
pub const LEVEL_KEPT_SECTIONS: u32 = 9;

/// Level that adds checkpoints of running sessions' counters, and at which daily usage ages by time.
pub const LEVEL_CHECKPOINTS: u32 = 9;

/// Level that adds the settings of the lease limits. Their default waits for it, so that it can be turned off.
pub const LEVEL_LEASE_LIMITS: u32 = 9;

/// A released CGNAT port block is not reused for two minutes while others are free.
pub(crate) const LEVEL_BLOCK_REUSE: u32 = 9;

/// Level that adds further CGNAT port blocks for a session.
pub(crate) const LEVEL_EXTRA_BLOCKS: u32 = 9;

/// Level that adds holds, which let an active node forward without a quorum.
pub const LEVEL_HOLDS: u32 = 9;

/// Level that adds plans, quotas, bursts, the walled garden, pool selectors and addresses outside the pools.
pub const LEVEL_PLANS: u32 = 9;

/// IPv6 neighbours, networks and static routes in the configuration, and exceptions in stored blocklists.
pub const LEVEL_IPV6_ROUTING: u32 = 9;

/// Level that adds IPv6 to pools behind relay agents.
pub(crate) const LEVEL_RELAYED_IPV6: u32 = 9;

/// Level that adds the local certificate authority.
pub const LEVEL_LOCAL_CA: u32 = 9;

/// Level at which a session beyond [`model::SESSIONS_MAX`] is refused.
pub(crate) const LEVEL_SESSION_LIMIT: u32 = 10;

/// Level at which voters of the quorum lease report their timers, so that members may have different timer profiles.
pub const LEVEL_LEASE_TERMS: u32 = 10;

/// Level at which the leader compares the nodes' access ports, so that a node with a failed port can be eligible.
pub const LEVEL_PORT_RANKING: u32 = 10;

/// Level at which the sources of a session's terms are stored apart, and a DHCP lease outlives its session.
pub const LEVEL_SOURCES: u32 = 11;

/// Level at which sessions follow their pool to other public addresses, and members can change their addresses.
pub const LEVEL_RENUMBERING: u32 = 11;

/// Level that adds L2TP tunnels and their sessions.
pub const LEVEL_L2TP: u32 = 12;

/// Level that adds shared limits from RADIUS, guaranteed rates, and the history of congestion.
pub const LEVEL_SHARED_LIMITS: u32 = 13;
