//! DHCPv4 server settings.

use crate::ReconfigureSigner;
use crate::wire::code;
use model::{Ipv4Range, Relay, lease_timers};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Raw option values by option code.
pub type OptionData = BTreeMap<u8, Vec<u8>>;

/// Additional DHCP options configured by the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CustomOptions {
    /// Options for all clients of the pool. They override the server's own values.
    pub all: OptionData,
    /// Options for the client that holds a given address. They override `all`.
    pub by_address: BTreeMap<Ipv4Addr, OptionData>,
}

/// Server settings for one pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolConfig {
    /// Addresses for clients.
    pub range: Ipv4Range,
    /// Further addresses for clients, in the same network.
    pub extra_ranges: Vec<Ipv4Range>,
    /// Prefix length of the network that contains `range`; determines the subnet mask.
    pub prefix_len: u8,
    /// Router and server identifier. It moves with the group, so a lease can be renewed after a failover. With `relays`
    /// it is the downstream router's address, and the server identifier is the address that the relay agent sends to.
    pub gateway: Ipv4Addr,
    /// Trusted relay agents of a routed network, keyed by `giaddr`. Messages from other agents are dropped.
    pub relays: BTreeMap<Ipv4Addr, Relay>,
    /// DNS servers; at most [`DNS_MAX`](Self::DNS_MAX) are sent.
    pub dns: Vec<Ipv4Addr>,
    /// Lease time in seconds.
    pub lease_s: u32,
    /// A shorter lease time for the first lease of clients that do not support FORCERENEW.
    pub first_lease_s: Option<u32>,
    /// Interface MTU in octets (option 26).
    pub mtu: u16,
    /// Domain name (option 15), empty for none.
    pub domain: String,
    /// Additional options.
    pub custom_options: Arc<CustomOptions>,
    /// Issues FORCERENEW keys to clients that support them; `None` disables FORCERENEW.
    pub signer: Option<ReconfigureSigner>,
}

impl PoolConfig {
    /// Maximum number of DNS servers in a reply.
    pub const DNS_MAX: usize = 8;

    /// The subnet mask.
    #[must_use]
    pub fn mask(&self) -> Ipv4Addr {
        let host_bits = 32 - u32::from(self.prefix_len.min(32));
        Ipv4Addr::from(u32::MAX.checked_shl(host_bits).unwrap_or(0))
    }

    /// The broadcast address of the network (option 28).
    #[must_use]
    pub fn broadcast(&self) -> Ipv4Addr {
        Ipv4Addr::from(u32::from(self.range.first) | !u32::from(self.mask()))
    }

    /// Whether `address` belongs to the pool's network.
    #[must_use]
    pub fn in_network(&self, address: Ipv4Addr) -> bool {
        let mask = u32::from(self.mask());
        u32::from(address) & mask == u32::from(self.range.first) & mask
    }

    /// Whether `address` may be given to a client.
    #[must_use]
    pub fn is_grantable(&self, address: Ipv4Addr) -> bool {
        self.ranges().any(|range| range.contains(address)) && address != self.gateway
    }

    fn ranges(&self) -> impl Iterator<Item = Ipv4Range> + '_ {
        std::iter::once(self.range).chain(self.extra_ranges.iter().copied())
    }

    /// Returns the number of addresses in all ranges.
    pub(crate) fn size(&self) -> u64 {
        self.ranges().map(Ipv4Range::count).sum()
    }

    /// Returns the `n`-th address, counting through the ranges in order.
    pub(crate) fn nth(&self, mut n: u64) -> Option<Ipv4Addr> {
        for range in self.ranges() {
            if let Some(address) = range.nth(n) {
                return Some(address);
            }
            n = n.saturating_sub(range.count());
        }
        None
    }

    /// Returns the configured value of an option for the client that holds `address`.
    pub(crate) fn custom_option(&self, code: u8, address: Ipv4Addr) -> Option<&[u8]> {
        if let Some(own) = self.custom_options.by_address.get(&address)
            && let Some(data) = own.get(&code)
        {
            return Some(data.as_slice());
        }
        self.custom_options.all.get(&code).map(Vec::as_slice)
    }

    /// Returns the configured seconds of a timer option; `None` unless the value has four octets.
    fn custom_timer_s(&self, code: u8, address: Ipv4Addr) -> Option<u32> {
        let octets: [u8; 4] = self.custom_option(code, address)?.try_into().ok()?;
        Some(u32::from_be_bytes(octets))
    }

    /// Returns T1 and T2 in seconds for the client that holds `address`. Configured values apply only if they fit the
    /// lease time, which a RADIUS server may have shortened.
    #[must_use]
    pub(crate) fn timers(&self, address: Ipv4Addr) -> (u32, u32) {
        let default = lease_timers(self.lease_s);
        let t1 = self.custom_timer_s(code::T1, address).unwrap_or(default.0);
        let t2 = self.custom_timer_s(code::T2, address).unwrap_or(default.1);
        if t1 < t2 && t2 < self.lease_s { (t1, t2) } else { default }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pool(prefix_len: u8) -> PoolConfig {
        PoolConfig {
            range: "100.64.1.2-100.64.1.9".parse().unwrap(),
            extra_ranges: Vec::new(),
            prefix_len,
            gateway: Ipv4Addr::new(100, 64, 1, 1),
            dns: vec![],
            lease_s: 20,
            first_lease_s: None,
            mtu: 1500,
            domain: String::new(),
            custom_options: Default::default(),
            relays: BTreeMap::new(),
            signer: None,
        }
    }

    #[test]
    fn the_network_follows_from_the_range_and_the_prefix_length() {
        type Octets = [u8; 4];
        let rows: &[(u8, Octets, Octets, Octets, bool)] = &[
            // len, mask,                 broadcast,            address,         inside
            (24, [255, 255, 255, 0], [100, 64, 1, 255], [100, 64, 1, 200], true),
            (24, [255, 255, 255, 0], [100, 64, 1, 255], [100, 64, 2, 1], false),
            (10, [255, 192, 0, 0], [100, 127, 255, 255], [100, 127, 0, 1], true),
            (32, [255, 255, 255, 255], [100, 64, 1, 2], [100, 64, 1, 2], true),
            (0, [0, 0, 0, 0], [255, 255, 255, 255], [8, 8, 8, 8], true),
            (77, [255, 255, 255, 255], [100, 64, 1, 2], [100, 64, 1, 3], false),
        ];
        for &(len, mask, broadcast, address, inside) in rows {
            let cfg = pool(len);
            assert_eq!(cfg.mask(), Ipv4Addr::from(mask), "/{len}");
            assert_eq!(cfg.broadcast(), Ipv4Addr::from(broadcast), "/{len}");
            assert_eq!(cfg.in_network(address.into()), inside, "/{len} {address:?}");
        }
    }

    #[test]
    fn timers_default_to_half_and_seven_eighths_unless_configured_values_fit() {
        // lease, configured T1 and T2, expected timers
        let rows = [
            (3600, [None, None], (1800, 3150)),
            (20, [None, None], (10, 17)),
            (1, [None, None], (0, 0)),
            (u32::MAX, [None, None], (u32::MAX / 2, 3_758_096_383)),
            (3600, [Some(600_u32), None], (600, 3150)),
            (3600, [Some(600), Some(900)], (600, 900)),
            (900, [Some(600), Some(900)], (450, 787)),
        ];
        for (lease_s, configured, want) in rows {
            let timers = [code::T1, code::T2].into_iter().zip(configured);
            let all = timers.filter_map(|(code, s)| Some((code, s?.to_be_bytes().to_vec())));
            let custom_options =
                Arc::new(CustomOptions { all: all.collect(), by_address: BTreeMap::new() });
            let cfg = PoolConfig { lease_s, custom_options, ..pool(24) };
            assert_eq!(
                cfg.timers(Ipv4Addr::LOCALHOST),
                want,
                "lease of {lease_s} s, {configured:?}"
            );
        }
    }
}
