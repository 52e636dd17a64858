//! The operations that a group's owner proposes for its sessions.

use super::{HostUp, LEVEL_SUPPORTED, LeaseGrant, LeaseIpv6, PppUp, TunnelChange};
use model::{
    Attachment, Authorisation, DownReason, Epoch, GroupId, NodeId, RadiusIdentity, Rate, SessionId,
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
}

/// An operation on one session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionOp {
    /// Starts a session for an authenticated PPP client and allocates its address.
    PppUp(PppUp),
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
    /// Records that the line of an L2TP session has other rates now. Since level 14.
    SetCallRates {
        /// The session.
        session: SessionId,
        /// The rate towards the subscriber.
        down_bps: u32,
        /// The rate from the subscriber.
        up_bps: u32,
    },
    /// Records whether the peer of a PPP session has failed to take its IPv4 address. Since level 14.
    MarkIpcp {
        /// The session.
        session: SessionId,
        /// Whether IPCP has failed.
        has_failed: bool,
    },
    /// Frees one of a session's further CGNAT port blocks. Since level 14.
    ReturnPortBlock {
        /// The session.
        session: SessionId,
        /// The first port of the block.
        first_port: u16,
    },
    /// Starts the accounting of a running session, unless it is accounted already. Since level 15.
    StartAccounting {
        /// The session.
        session: SessionId,
        /// Its identifiers, without a NAS-Port. A session with an authorisation keeps those of its login.
        identity: Box<RadiusIdentity>,
    },
    /// Changes an L2TP tunnel, and ends the sessions of its ended calls.
    Tunnel(TunnelChange),
}

impl SessionOp {
    /// Returns whether every member of a cluster at `level` can apply it. Otherwise its whole batch is refused.
    #[must_use]
    pub fn fits_level(&self, level: u32) -> bool {
        level >= LEVEL_SUPPORTED || !self.is_of_newest_level()
    }

    pub(super) fn is_of_newest_level(&self) -> bool {
        if matches!(self, Self::StartAccounting { .. }) {
            return true;
        }
        let Some(given) = self.authorisation() else { return false };
        let terms = &given.answer.terms;
        terms.is_from_server || !terms.filter_groups.is_empty() || !terms.unusable_values.is_empty()
    }

    /// Returns the RADIUS attributes that it stores.
    fn authorisation(&self) -> Option<&Authorisation> {
        match self {
            Self::PppUp(up) => up.authorisation.as_deref(),
            Self::LeaseGrant(grant) => grant.authorisation.as_deref(),
            Self::HostUp(host) => host.authorisation.as_deref(),
            Self::Reauthorise { authorisation, .. } | Self::SourceUp { authorisation, .. } => {
                Some(authorisation)
            }
            Self::StartAccounting { .. }
            | Self::LeaseRenew { .. }
            | Self::Down { .. }
            | Self::Decline { .. }
            | Self::StaticSeen { .. }
            | Self::Ipv6Link { .. }
            | Self::Ipv6Lease(_)
            | Self::Ipv6Decline { .. }
            | Self::MarkQuota { .. }
            | Self::SetRelayInfo { .. }
            | Self::MarkRejected { .. }
            | Self::SetCallRates { .. }
            | Self::MarkIpcp { .. }
            | Self::ReturnPortBlock { .. }
            | Self::Tunnel(_) => None,
        }
    }

    /// Returns the stable name used in metrics and traces.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::PppUp(_) => "pppoe_up",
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
            Self::SetCallRates { .. } => "set_call_rates",
            Self::MarkIpcp { .. } => "mark_ipcp",
            Self::ReturnPortBlock { .. } => "return_port_block",
            Self::StartAccounting { .. } => "start_accounting",
            Self::Tunnel(_) => "tunnel",
        }
    }
}
