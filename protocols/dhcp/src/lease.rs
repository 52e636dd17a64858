//! DHCPv4 client identity and the server's view of committed leases.

use model::{Attachment, DhcpClient, MacAddr, SessionId, UnixMs};
use std::net::Ipv4Addr;

/// The identity of a DHCP client. It includes port and VLANs, so a host that copies the client identifier or MAC
/// address of one on another line is a different client.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientKey {
    /// Access port, VLANs and the client's MAC address (`chaddr`).
    pub attachment: Attachment,
    /// Option 61 as received; empty if absent.
    pub client_id: Vec<u8>,
}

impl ClientKey {
    /// Returns the key without the client identifier. Cloned machines share an identifier, and a network-booted one
    /// uses several.
    #[must_use]
    pub fn host(&self) -> Self {
        Self { attachment: self.attachment, client_id: Vec::new() }
    }

    /// Returns the key without the MAC address if option 61 is present, so that it survives a change of MAC address.
    #[must_use]
    pub fn identity(&self) -> Self {
        let mut key = self.clone();
        if !key.client_id.is_empty() {
            key.attachment.mac = MacAddr::default();
        }
        key
    }

    /// Returns a 64-bit FNV-1a hash of the identity, equal on every node and in every build.
    ///
    /// It selects where the search for a free address starts, so a client tends to get its previous address, even after
    /// a failover.
    pub(crate) fn hash(&self) -> u64 {
        let key = self.identity();
        let at = key.attachment;
        let numbers = [at.port.0, at.vlans.outer, at.vlans.inner];
        let octets =
            numbers.into_iter().flat_map(u16::to_be_bytes).chain(at.mac.0).chain(key.client_id);
        model::fnv::hash64(octets)
    }
}

/// A committed, unexpired lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The session of the lease.
    pub session: SessionId,
    /// The client.
    pub key: ClientKey,
    /// The address.
    pub address: Ipv4Addr,
    /// MAC address of the router in front of the client, if any.
    pub router: Option<MacAddr>,
    /// Expiry time.
    pub expires_at: UnixMs,
    /// Whether the lease was ACKed to the client. If not, the address is pre-allocated for a host that arrived over
    /// IPv6, and requesting it is a new grant.
    pub is_acked: bool,
}

/// The server's read-only view of the group's replicated leases.
///
/// It need not include the server's own offers; [`Server`](crate::Server) tracks those.
pub trait Leases {
    /// The lease of a client, found by [`ClientKey::identity`].
    fn by_client(&self, key: &ClientKey) -> Option<Lease>;
    /// Returns the lease on an address.
    fn by_address(&self, address: Ipv4Addr) -> Option<Lease>;
    /// Returns the lease of a host under any client identifier.
    fn by_host(&self, host: &Attachment) -> Option<Lease>;
    /// A free address of the pool, `wanted` if it is free; `None` when the pool is exhausted.
    /// Reserved addresses are not free.
    fn free(&self, wanted: Option<Ipv4Addr>) -> Option<Ipv4Addr>;
    /// Returns the client's reserved address if it is available. The client then gets no other.
    fn reserved(&self, client: &DhcpClient<'_>) -> Option<Ipv4Addr>;
    /// Whether an address is reserved for a different client.
    fn is_reserved_for_other(&self, address: Ipv4Addr, client: &DhcpClient<'_>) -> bool;
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{PortId, Vlans};

    fn key(port: u16, mac: u8, client_id: &[u8]) -> ClientKey {
        let mac = MacAddr([2, 0, 0, 0, 0, mac]);
        let attachment = Attachment { port: PortId(port), vlans: Vlans::NONE, mac };
        ClientKey { attachment, client_id: client_id.to_vec() }
    }

    #[test]
    fn option_61_identifies_a_client_if_present_and_the_mac_address_otherwise() {
        let rows = [
            (key(1, 1, b""), key(1, 1, b""), true),
            (key(1, 1, b""), key(1, 2, b""), false),
            (key(1, 1, b"id"), key(1, 2, b"id"), true),
            (key(1, 1, b"id"), key(1, 1, b"di"), false),
            (key(1, 1, b"id"), key(1, 1, b""), false),
            (key(1, 1, b"id"), key(2, 1, b"id"), false),
        ];
        for (a, b, same) in rows {
            assert_eq!(a.identity() == b.identity(), same, "{a:?} {b:?}");
            assert_eq!(a.hash() == b.hash(), same, "{a:?} {b:?}");
        }
    }
}
