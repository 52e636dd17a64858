//! Operations that start a PPPoE or DHCP session, and their protobuf conversions.

use super::SessionLimits;
use super::field::message;
use model::{AgentIds, Attachment, Authorisation, Ipv6Request, MacAddr, PppTransport, Rate};
use std::net::Ipv4Addr;

/// Request for a session for an authenticated PPP client, over PPPoE or L2TP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PppoeUp {
    /// The client's port, VLANs and MAC address.
    pub attachment: Attachment,
    /// The SESSION_ID sent in the PADS, unique within the group; 0 for L2TP.
    pub sid: u16,
    /// PPP user name.
    pub username: String,
    /// Our magic number.
    pub local_magic: u32,
    /// The peer's magic number, or 0 if none was negotiated.
    pub peer_magic: u32,
    /// The peer's MRU, in octets.
    pub mtu: u16,
    /// Our MRU, in octets.
    pub mru: u16,
    /// Overrides the subscriber's and the pool's rate.
    pub rate: Option<Rate>,
    /// Required address. `None` uses the subscriber's fixed address or allocates from the pool.
    pub address: Option<Ipv4Addr>,
    /// Required pool. `None` uses the subscriber's pool, then its plan's, then the pools that
    /// select it, then the group's default pools in name order.
    pub pool: Option<String>,
    /// Circuit ID and remote ID of the access line.
    pub agent: AgentIds,
    /// Limits that decide whether older sessions are replaced or this one is refused.
    pub limits: SessionLimits,
    /// Attributes returned by authentication.
    pub authorisation: Option<Box<Authorisation>>,
    /// Requested IPv6 prefixes. `None` allocates them from the pool.
    pub ipv6: Option<Box<Ipv6Request>>,
    /// The PPPoE service name, if a pool selects by it.
    pub service_name: String,
}

impl PppoeUp {
    /// Returns the link's transport.
    #[must_use]
    pub fn transport(&self) -> PppTransport {
        if let Some(call) = self.attachment.l2tp_call()
            && self.agent.tunnel.is_some()
        {
            PppTransport::L2tp(call)
        } else {
            PppTransport::Pppoe { sid: self.sid }
        }
    }

    /// Returns a request with default values and an MTU of 1492, for simulations and tests.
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
            service_name: String::new(),
        }
    }
}

/// Request for a DHCP lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseGrant {
    /// The client's port, VLANs and MAC address. Any other lease at this attachment is replaced.
    pub attachment: Attachment,
    /// Option 61; empty if the client is identified by its MAC address.
    pub client_id: Vec<u8>,
    /// Option 12.
    pub hostname: String,
    /// Option 82, as received.
    pub relay_info: Vec<u8>,
    /// Required address. `None` keeps the client's address or allocates one.
    pub address: Option<Ipv4Addr>,
    /// Lease time in seconds. Must not be 0.
    pub lease_s: u32,
    /// Required pool; see [`PppoeUp::pool`].
    pub pool: Option<String>,
    /// Overrides the subscriber's and the pool's rate.
    pub rate: Option<Rate>,
    /// Attributes returned by authentication.
    pub authorisation: Option<Box<Authorisation>>,
    /// Requested IPv6 prefixes; see [`PppoeUp::ipv6`].
    pub ipv6: Option<Box<Ipv6Request>>,
    /// MAC address of the router in front of a routed client.
    pub router: Option<MacAddr>,
}

impl LeaseGrant {
    /// Returns a request with default values, for simulations and tests.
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
    service_name,
});
message!(LeaseGrant = LeaseGrant, "lease_grant" {
    attachment, client_id, hostname, relay_info, address, lease_s, pool, rate, authorisation, ipv6, router,
});
