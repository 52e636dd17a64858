//! IPv6 session operations, and the protobuf conversions for IPv6 pools and sessions.

use super::field::{Field, message, nested_message};
use super::{CommandError, proto};
use model::{
    Attachment, Authorisation, Ipv6Binding, Ipv6Lease, Ipv6Net, Ipv6Request, PoolIpv6, Rate,
    SessionId, SessionIpv6,
};
use std::net::Ipv4Addr;

/// Request for a session for an IPoE host that started with IPv6. An IPv4 address is allocated too, and held until the
/// host requests it by DHCPv4.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostUp {
    /// The host's port, VLANs and MAC address.
    pub attachment: Attachment,
    /// Interface identifier of the host's link-local address, which is used for liveness probes.
    pub interface_id: u64,
    /// Required IPv4 address. `None` allocates one.
    pub address: Option<Ipv4Addr>,
    /// Session lifetime in seconds unless it is renewed. Must not be 0.
    pub lease_s: u32,
    /// Required pool. `None` uses the subscriber's pool, or else the group's pools in name order.
    pub pool: Option<String>,
    /// Overrides the subscriber's and the pool's rate.
    pub rate: Option<Rate>,
    /// Attributes returned by authentication.
    pub authorisation: Option<Box<Authorisation>>,
    /// Requested IPv6 prefixes. `None` allocates them from the pool.
    pub ipv6: Option<Box<Ipv6Request>>,
    /// The IDs of its access line, in the form of option 82.
    pub relay_info: Vec<u8>,
    /// MAC address of the router in front of a routed host.
    pub router: Option<model::MacAddr>,
}

/// The complete DHCPv6 bindings of a session after a request, renewal or release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseIpv6 {
    /// The session.
    pub session: SessionId,
    /// The client's DUID.
    pub duid: Vec<u8>,
    /// The address binding (IA_NA).
    pub address: Option<Ipv6Binding>,
    /// The delegated prefix (IA_PD).
    pub prefix: Option<Ipv6Binding>,
    /// Lease time in seconds, counted from this entry. Must not be 0.
    pub lease_s: u32,
}

message!(PoolIpv6 = PoolIpv6, "pool_ipv6" { links, addresses, delegated, delegated_len, dns, });
message!(Ipv6Request = Ipv6Request, "ipv6_wish" { pool, link, address, delegated, });
message!(SessionIpv6 = SessionIpv6, "session_ipv6" {
    pool, interface_id, link, address, delegated, declined, lease,
});
message!(Ipv6Lease = Ipv6Lease, "ipv6_lease" {
    duid, address_iaid, prefix_iaid, expires_at = expires_at_ms,
});
message!(Ipv6Binding = Ipv6Binding, "ipv6_binding" { iaid, net, });
message!(LeaseIpv6 = LeaseIpv6, "lease_ipv6" { session, duid, address, prefix, lease_s, });
message!(HostUp = HostUp, "host_up" {
    attachment, interface_id, address, lease_s, pool, rate, authorisation, ipv6, relay_info, router,
});

impl From<&Ipv6Net> for proto::Ipv6Net {
    fn from(net: &Ipv6Net) -> Self {
        Self { address: net.address().to_wire(), prefix_len: net.prefix_len().to_wire() }
    }
}

impl TryFrom<proto::Ipv6Net> for Ipv6Net {
    type Error = CommandError;

    fn try_from(net: proto::Ipv6Net) -> Result<Self, CommandError> {
        let field = "ipv6_net.prefix_len";
        let length = Field::read(net.prefix_len, field)?;
        let value = net.prefix_len.into();
        Self::around(Field::read(net.address, "ipv6_net.address")?, length)
            .ok_or(CommandError::OutOfRange { field, value })
    }
}

nested_message!(Ipv6Net = Ipv6Net);
