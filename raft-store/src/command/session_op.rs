//! The operations that a group's owner proposes for its sessions.

use super::level::*;
use super::{HostUp, LeaseGrant, LeaseIpv6, PppoeUp, SessionLimits, TunnelChange};
use model::{
    AgentIds, Attachment, Authorisation, DownReason, Epoch, GroupId, NodeId, Rate, SessionId,
};
use std::net::Ipv4Addr;

/// Session operations of one owner, applied in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionBatch {
    /// The group of all the sessions.
    pub group: GroupId,
    /// The proposing node, which must own the group.
    pub node: NodeId,
    /// The epoch of its ownership.
    pub epoch: Epoch,
    /// The operations, at most [`SessionBatch::OPS_MAX`].
    pub ops: Vec<SessionOp>,
}

impl SessionBatch {
    /// Maximum operations per batch. Session ids are derived from the position in the batch.
    pub const OPS_MAX: usize = 1024;

    /// Returns the minimum cluster level for this batch. Operations that need a level are only created once the cluster
    /// has reached it, so they never hold up the rest of a batch.
    #[expect(clippy::too_many_lines, reason = "a table of operations and levels")]
    pub(super) fn level(&self) -> u32 {
        let op_level = |op: &SessionOp| match op {
            SessionOp::PppoeUp(PppoeUp { authorisation: Some(auth), .. })
            | SessionOp::LeaseGrant(LeaseGrant { authorisation: Some(auth), .. })
            | SessionOp::HostUp(HostUp { authorisation: Some(auth), .. })
            | SessionOp::Reauthorise { authorisation: auth, .. }
            | SessionOp::SourceUp { authorisation: auth, .. }
                if auth.terms.needs_level_13() =>
            {
                super::LEVEL_SHARED_LIMITS
            }
            SessionOp::Tunnel(_)
            | SessionOp::PppoeUp(PppoeUp { agent: AgentIds { tunnel: Some(_), .. }, .. }) => {
                LEVEL_L2TP
            }
            SessionOp::PppoeUp(PppoeUp { authorisation: Some(auth), .. })
            | SessionOp::LeaseGrant(LeaseGrant { authorisation: Some(auth), .. })
            | SessionOp::HostUp(HostUp { authorisation: Some(auth), .. })
            | SessionOp::Reauthorise { authorisation: auth, .. }
                if auth.needs_level_11() =>
            {
                LEVEL_SOURCES
            }
            SessionOp::Reauthorise { usage: Some(_), .. } => LEVEL_SOURCES,
            SessionOp::PppoeUp(up) if !up.agent.line.is_empty() => LEVEL_SOURCES,
            SessionOp::HostUp(host) if !host.relay_info.is_empty() || host.router.is_some() => {
                LEVEL_SOURCES
            }
            SessionOp::SourceUp { .. }
            | SessionOp::SetRelayInfo { .. }
            | SessionOp::MarkRejected { .. } => LEVEL_SOURCES,
            SessionOp::PppoeUp(PppoeUp { authorisation: Some(auth), .. })
            | SessionOp::LeaseGrant(LeaseGrant { authorisation: Some(auth), .. })
            | SessionOp::HostUp(HostUp { authorisation: Some(auth), .. })
                if auth.needs_level_9() =>
            {
                LEVEL_PLANS
            }
            SessionOp::PppoeUp(up) if !up.service_name.is_empty() => LEVEL_PLANS,
            SessionOp::MarkQuota { .. }
            | SessionOp::Reauthorise { .. }
            | SessionOp::Down { reason: DownReason::QuotaUsedUp, .. } => LEVEL_PLANS,
            SessionOp::PppoeUp(PppoeUp { authorisation: Some(auth), .. })
            | SessionOp::LeaseGrant(LeaseGrant { authorisation: Some(auth), .. })
            | SessionOp::HostUp(HostUp { authorisation: Some(auth), .. })
                if auth.nas_port.is_some() =>
            {
                LEVEL_CUSTOMERS
            }
            SessionOp::PppoeUp(PppoeUp { authorisation: Some(auth), .. })
            | SessionOp::LeaseGrant(LeaseGrant { authorisation: Some(auth), .. })
                if !auth.dns_v6.is_empty() =>
            {
                LEVEL_DNS_V6
            }
            SessionOp::PppoeUp(PppoeUp { agent, limits, .. })
                if *agent != AgentIds::default() || *limits != SessionLimits::default() =>
            {
                LEVEL_ACCESS
            }
            SessionOp::LeaseGrant(LeaseGrant { router: Some(_), .. }) => LEVEL_ROUTED,
            SessionOp::PppoeUp(PppoeUp { authorisation: Some(_), .. })
            | SessionOp::PppoeUp(PppoeUp { ipv6: Some(_), .. })
            | SessionOp::LeaseGrant(LeaseGrant { authorisation: Some(_), .. })
            | SessionOp::LeaseGrant(LeaseGrant { rate: Some(_), .. })
            | SessionOp::LeaseGrant(LeaseGrant { ipv6: Some(_), .. })
            | SessionOp::Ipv6Link { .. }
            | SessionOp::Ipv6Lease(_)
            | SessionOp::Ipv6Decline { .. }
            | SessionOp::Down {
                reason: DownReason::SessionTimeout | DownReason::IdleTimeout,
                ..
            } => LEVEL_ACCESS,
            SessionOp::PppoeUp(_)
            | SessionOp::LeaseGrant(_)
            | SessionOp::LeaseRenew { .. }
            | SessionOp::Down { .. }
            | SessionOp::Decline { .. } => 0,
            SessionOp::StaticSeen { .. } => LEVEL_POLICY,
            SessionOp::HostUp(_) => LEVEL_HOSTS,
        };
        self.ops.iter().map(op_level).max().unwrap_or(0)
    }
}

/// An operation on one session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionOp {
    /// Starts a session for an authenticated PPP client and allocates its address.
    PppoeUp(PppoeUp),
    /// Grants a DHCP lease to a new or returning client.
    LeaseGrant(LeaseGrant),
    /// Renews a DHCP lease.
    LeaseRenew {
        /// The session.
        session: SessionId,
        /// Lease time in seconds, counted from this entry. Must not be 0.
        lease_s: u32,
    },
    /// Ends a session.
    Down {
        /// The session.
        session: SessionId,
        /// The termination cause.
        reason: DownReason,
    },
    /// DHCPDECLINE (RFC 2131 §4.3.3): ends the session and quarantines the address.
    Decline {
        /// The address.
        address: Ipv4Addr,
        /// Its pool.
        pool: String,
    },
    /// Records the attachment at which a static subscriber was seen, or the new router of a routed DHCP subscriber.
    StaticSeen {
        /// Its address.
        address: Ipv4Addr,
        /// Where it was seen.
        attachment: Attachment,
    },
    /// Records that IPv6CP opened or closed on a running PPPoE session, or that an IPv6-only host changed its
    /// link-local address.
    Ipv6Link {
        /// The session.
        session: SessionId,
        /// The subscriber's interface identifier; `None` if IPv6CP closed.
        interface_id: Option<u64>,
    },
    /// Replaces the DHCPv6 bindings of a session.
    Ipv6Lease(LeaseIpv6),
    /// DHCPv6 Decline: the address is in use by another host and stays blocked until the session ends.
    Ipv6Decline {
        /// The session.
        session: SessionId,
    },
    /// Starts an IPv6-only session for an IPoE host without a DHCPv4 lease. An existing session is left unchanged.
    HostUp(HostUp),
    /// Records whether a session has used up its quota.
    MarkQuota {
        /// The session.
        session: SessionId,
        /// Whether it has.
        is_used_up: bool,
    },
    /// Replaces the attributes of a session by those of a later login. Its identity in accounting stays, and a PPPoE
    /// session's Session-Timeout counts from this entry.
    Reauthorise {
        /// The session.
        session: SessionId,
        /// The rates of that login, if it gave any.
        rate: Option<Rate>,
        /// Its other attributes.
        authorisation: Box<Authorisation>,
        /// The session's counters, if accounts of services may open or close.
        usage: Option<model::Usage>,
    },
    /// Notes that RADIUS has rejected a DHCP client, with or without a session.
    MarkRejected {
        /// The address of its lease.
        address: Ipv4Addr,
    },
    /// Starts a session for a host that RADIUS has admitted at its first packet.
    SourceUp {
        /// Its address.
        address: Ipv4Addr,
        /// Where it or its router is attached.
        attachment: Attachment,
        /// The attributes of the login.
        authorisation: Box<Authorisation>,
    },
    /// Replaces a DHCP session's option 82, because the line's rates have changed.
    SetRelayInfo {
        /// The session.
        session: SessionId,
        /// The option's value.
        relay_info: Vec<u8>,
    },
    /// Changes an L2TP tunnel, and ends the sessions of its ended calls.
    Tunnel(TunnelChange),
}

impl SessionOp {
    /// Returns the stable name used in metrics and traces.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::PppoeUp(_) => "pppoe_up",
            Self::LeaseGrant(_) => "lease_grant",
            Self::LeaseRenew { .. } => "lease_renew",
            Self::Down { .. } => "down",
            Self::Decline { .. } => "decline",
            Self::StaticSeen { .. } => "static_seen",
            Self::Ipv6Link { .. } => "ipv6_link",
            Self::Ipv6Lease(_) => "ipv6_lease",
            Self::Ipv6Decline { .. } => "ipv6_decline",
            Self::HostUp(_) => "host_up",
            Self::MarkQuota { .. } => "mark_quota",
            Self::Reauthorise { .. } => "reauthorise",
            Self::SourceUp { .. } => "source_up",
            Self::SetRelayInfo { .. } => "set_relay_info",
            Self::MarkRejected { .. } => "mark_rejected",
            Self::Tunnel(_) => "tunnel",
        }
    }
}
