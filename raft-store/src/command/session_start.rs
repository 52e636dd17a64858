//! What begins a session, and how it stands in the log.

use super::SessionLimits;
use super::field::message;
use model::{AgentIds, Attachment, Authorisation, Ipv6Wish, MacAddr, Rate};
use std::net::Ipv4Addr;

/// A PPPoE client that is authenticated, and the session that it shall have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PppoeUp {
    /// Where it is attached.
    pub attachment: Attachment,
    /// The SESSION_ID that PADS told it, unique in the group.
    pub sid: u16,
    /// PPP user name.
    pub username: String,
    /// Our magic number.
    pub local_magic: u32,
    /// The peer's magic number, 0 when it negotiated none.
    pub peer_magic: u32,
    /// What the peer can receive, in octets.
    pub mtu: u16,
    /// What we can receive, in octets.
    pub mru: u16,
    /// Overrides the subscriber's and the pool's rate.
    pub rate: Option<Rate>,
    /// Exactly this address; `None` leaves the choice to the subscriber's record and the pool.
    pub address: Option<Ipv4Addr>,
    /// This pool; `None` leaves the choice to the subscriber's record, then to the group's
    /// pools by name.
    pub pool: Option<String>,
    /// The line that it came by.
    pub agent: AgentIds,
    /// Which other sessions give way, or keep this one out.
    pub limits: SessionLimits,
    /// What the login gave besides.
    pub authorisation: Option<Box<Authorisation>>,
    /// What it shall have of IPv6; `None` leaves all of it to the pool.
    pub ipv6: Option<Box<Ipv6Wish>>,
}

impl PppoeUp {
    /// A session for which the cluster chooses all that it can, on a link of the usual size: what simulations and tests begin with.
    #[must_use]
    pub fn new(attachment: Attachment, sid: u16, username: impl Into<String>) -> Self {
        Self {
            attachment,
            sid,
            username: username.into(),
            local_magic: 1,
            peer_magic: 2,
            mtu: 1492,
            mru: 1492,
            rate: None,
            address: None,
            pool: None,
            agent: AgentIds::default(),
            limits: SessionLimits::default(),
            authorisation: None,
            ipv6: None,
        }
    }
}

/// A DHCP client, and the lease that it shall have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseGrant {
    /// Where it is attached. Another client's lease there gives way.
    pub attachment: Attachment,
    /// Option 61, empty when the hardware address identifies the client.
    pub client_id: Vec<u8>,
    /// Option 12.
    pub hostname: String,
    /// Option 82, as received.
    pub relay_info: Vec<u8>,
    /// Exactly this address; `None` keeps the client's, or takes any.
    pub address: Option<Ipv4Addr>,
    /// Length of the lease in seconds, not 0.
    pub lease_s: u32,
    /// This pool, as with `PppoeUp`.
    pub pool: Option<String>,
    /// Overrides the subscriber's and the pool's rate.
    pub rate: Option<Rate>,
    /// What the login gave besides.
    pub authorisation: Option<Box<Authorisation>>,
    /// IPv6, as with `PppoeUp`.
    pub ipv6: Option<Box<Ipv6Wish>>,
    /// The router that the client is behind.
    pub router: Option<MacAddr>,
}

impl LeaseGrant {
    /// The same for a lease.
    #[must_use]
    pub fn new(attachment: Attachment, lease_s: u32) -> Self {
        Self {
            attachment,
            client_id: vec![],
            hostname: String::new(),
            relay_info: vec![],
            address: None,
            lease_s,
            pool: None,
            rate: None,
            authorisation: None,
            ipv6: None,
            router: None,
        }
    }
}

message!(PppoeUp = PppoeUp, "pppoe_up" {
    attachment, sid, username, local_magic, peer_magic, mtu, mru, rate, address, pool, agent, limits, authorisation, ipv6,
});
message!(LeaseGrant = LeaseGrant, "lease_grant" {
    attachment, client_id, hostname, relay_info, address, lease_s, pool, rate, authorisation, ipv6, router,
});
