//! DHCPv6 server settings and the server DUID.

use super::Pool;
use crate::ReconfigureSigner;
use model::{ClusterId, Ipv6Net};
use std::net::Ipv6Addr;

/// Server settings for one link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkConfig {
    /// The server's DUID, from [`server_id`]. All nodes share it, so clients do not notice a failover.
    pub server_id: Vec<u8>,
    /// The on-link prefix. Without one, CONFIRM is not answered.
    pub on_link: Option<Ipv6Net>,
    /// Whether the link is behind trusted relay agents, whose own addresses need not be in `on_link`.
    pub is_routed: bool,
    /// Address pool; `None` disables address assignment.
    pub addresses: Option<Pool>,
    /// Prefix pool; `None` disables prefix delegation.
    pub prefixes: Option<Pool>,
    /// Preferred lifetime in seconds.
    pub preferred_s: u32,
    /// Valid lifetime in seconds, which is the lease time.
    pub valid_s: u32,
    /// DNS servers; at most [`DNS_MAX`](Self::DNS_MAX) are sent.
    pub dns: Vec<Ipv6Addr>,
    /// Search domain; empty for none.
    pub domain: String,
    /// URL of the captive portal API (RFC 8910); empty for none.
    pub captive_portal: String,
    /// Whether Rapid Commit is allowed.
    pub rapid_commit: bool,
    /// Issues Reconfigure keys to clients that accept them; `None` disables Reconfigure.
    pub signer: Option<ReconfigureSigner>,
}

impl LinkConfig {
    /// Maximum number of DNS servers in a reply.
    pub const DNS_MAX: usize = 8;

    /// T1, when a client starts to renew: half the preferred lifetime. RFC 8415 §21.4.
    #[must_use]
    pub fn t1_s(&self) -> u32 {
        self.preferred_s / 2
    }

    /// T2, when a client starts to rebind: four fifths of the preferred lifetime. RFC 8415 §21.4.
    #[must_use]
    pub fn t2_s(&self) -> u32 {
        self.preferred_s - self.preferred_s.div_ceil(5)
    }
}

/// Returns the cluster's DUID: a UUID (RFC 6355) derived from the cluster ID, so that all nodes compute the same one.
#[must_use]
pub fn server_id(cluster: &ClusterId) -> Vec<u8> {
    // 128-bit FNV-1a, with the version and variant bits of a UUIDv8 (RFC 9562 §5.8).
    let hash =
        cluster.0.bytes().fold(0x6c62_272e_07bb_0142_62b8_2175_6295_c58d_u128, |hash, octet| {
            (hash ^ u128::from(octet)).wrapping_mul(0x0000_0000_0100_0000_0000_0000_0000_013b)
        });
    let uuid: u128 = hash & !(0xf << 76 | 0x3 << 62) | 0x8 << 76 | 0x2 << 62;
    [&[0, 4][..], &uuid.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_id_is_stable_and_unique_per_cluster() {
        let id = server_id(&ClusterId("a".to_owned()));
        assert_eq!(id.len(), 18);
        assert_eq!((id[..2].to_vec(), id[8] >> 4, id[10] >> 6), (vec![0, 4], 8, 2));
        assert_eq!(id, server_id(&ClusterId("a".to_owned())));
        assert_ne!(id, server_id(&ClusterId("b".to_owned())));
    }
}
