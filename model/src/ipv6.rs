//! IPv6 pool settings and session state: SLAAC prefixes, DHCPv6 addresses and prefix delegation.

use crate::{Ipv6Net, Session, SessionKind, UnixMs};
use serde::{Deserialize, Serialize};
use std::net::Ipv6Addr;

/// Prefix length of a subscriber's link, as SLAAC requires. RFC 4862 §5.5.3.
const LINK_LEN: u8 = 64;
/// Allowed lengths of a delegated prefix.
const DELEGATED_LEN: std::ops::RangeInclusive<u8> = 32..=64;
/// Maximum DNS servers per pool; a router advertisement has room for three.
const DNS_MAX: usize = 3;

/// A network divided into consecutive prefixes of equal length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ipv6Subnets {
    /// The enclosing network.
    pub net: Ipv6Net,
    /// Length of each prefix; 128 for single addresses.
    pub len: u8,
}

impl Ipv6Subnets {
    /// Whether `net` is one of the prefixes.
    #[must_use]
    pub fn contains(&self, net: Ipv6Net) -> bool {
        net.prefix_len() == self.len && self.net.covers(net)
    }

    /// Returns the number of prefixes, capped at 2^63.
    #[must_use]
    pub fn count(&self) -> u64 {
        1 << self.len.saturating_sub(self.net.prefix_len()).min(63)
    }

    /// Returns the `n`th prefix, counting from 0 and wrapping around.
    #[must_use]
    pub fn nth(&self, n: u64) -> Ipv6Net {
        let offset = u128::from(n % self.count()).checked_shl(self.host_bits()).unwrap_or(0);
        let address = Ipv6Addr::from(u128::from(self.net.address()) | offset);
        Ipv6Net::around(address, self.len).unwrap_or(Ipv6Net::host(address))
    }

    /// Returns the index of a prefix.
    #[must_use]
    pub fn position(&self, net: Ipv6Net) -> u64 {
        let offset = u128::from(net.address()) ^ u128::from(self.net.address());
        u64::try_from(offset.checked_shr(self.host_bits()).unwrap_or(0)).unwrap_or(u64::MAX)
    }

    fn host_bits(&self) -> u32 {
        128 - u32::from(self.len.min(128))
    }
}

/// The purpose of a session's prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ipv6Use {
    /// The on-link prefix, for SLAAC.
    Link,
    /// A single address assigned by DHCPv6 (IA_NA).
    Address,
    /// A prefix delegated by DHCPv6 (IA_PD), for the networks behind the subscriber's router.
    Delegated,
}

impl Ipv6Use {
    /// All purposes.
    pub const ALL: [Self; 3] = [Self::Link, Self::Address, Self::Delegated];

    /// Returns the stable name used in metrics.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Link => "link",
            Self::Address => "address",
            Self::Delegated => "delegated",
        }
    }
}

/// The IPv6 networks of a pool, each optional.
///
/// The first prefix of each network is never allocated: it holds the router's own address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolIpv6 {
    /// Network from which each session gets an on-link /64.
    pub links: Option<Ipv6Net>,
    /// Addresses for DHCPv6.
    pub addresses: Option<Ipv6Net>,
    /// Prefixes to delegate.
    pub delegated: Option<Ipv6Net>,
    /// Length of a delegated prefix.
    pub delegated_len: u8,
    /// DNS servers, sent in router advertisements and DHCPv6 replies.
    pub dns: Vec<Ipv6Addr>,
}

/// The IPv6 settings of a pool are invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field} {problem}")]
pub struct PoolIpv6Error {
    /// Name of the invalid setting.
    pub field: &'static str,
    /// Description of the problem.
    pub problem: String,
}

impl PoolIpv6 {
    /// Returns the prefixes for a purpose, if the pool has any.
    #[must_use]
    pub fn parts(&self, purpose: Ipv6Use) -> Option<Ipv6Subnets> {
        let (net, len) = match purpose {
            Ipv6Use::Link => (self.links, LINK_LEN),
            Ipv6Use::Address => (self.addresses, 128),
            Ipv6Use::Delegated => (self.delegated, self.delegated_len),
        };
        net.map(|net| Ipv6Subnets { net, len })
    }

    /// Returns the configured networks.
    pub fn networks(&self) -> impl Iterator<Item = Ipv6Net> {
        [self.links, self.addresses, self.delegated].into_iter().flatten()
    }

    /// Returns the router address shared by all data nodes: the source of their own packets to subscribers, such as
    /// ICMPv6 Packet Too Big.
    #[must_use]
    pub fn router(&self) -> Option<Ipv6Addr> {
        self.networks().next().map(|net| Ipv6Addr::from(u128::from(net.address()) | 1))
    }

    /// Validates the settings, without regard to other pools.
    ///
    /// # Errors
    /// [`PoolIpv6Error`] names the first invalid setting.
    pub fn check(&self) -> Result<(), PoolIpv6Error> {
        let invalid = |field, problem: String| Err(PoolIpv6Error { field, problem });
        // Each network with its allowed prefix lengths, whose end is exclusive. The first prefix of a network is the
        // router's, so the network must be larger than one prefix.
        let fields = [
            ("links", self.links, 16..LINK_LEN),
            ("addresses", self.addresses, LINK_LEN..125),
            ("delegated", self.delegated, 16..self.delegated_len),
        ];
        if fields.iter().all(|(_, net, _)| net.is_none()) {
            return invalid("links", "or another network must be set".to_owned());
        }
        if !DELEGATED_LEN.contains(&self.delegated_len) {
            let (low, high) = DELEGATED_LEN.into_inner();
            return invalid("delegated_len", format!("must be {low} to {high}"));
        }
        for (at, (field, net, lengths)) in fields.iter().enumerate() {
            let Some(net) = net else { continue };
            if !lengths.contains(&net.prefix_len()) {
                let low = lengths.start;
                let high = lengths.end.saturating_sub(1);
                return invalid(field, format!("{net} must have a length of {low} to {high}"));
            }
            // Global unicast, and unique local addresses for networks without the Internet.
            let first = net.address().octets()[0];
            if !matches!(first, 0x20..=0x3f | 0xfc | 0xfd) {
                return invalid(field, format!("{net} is not a network of global addresses"));
            }
            let overlaps =
                |other: &Option<Ipv6Net>| other.is_some_and(|other| other.overlaps(*net));
            // Each network is allocated on its own, so an overlap could give the same addresses to two subscribers.
            if let Some((name, ..)) = fields[..at].iter().find(|(_, other, _)| overlaps(other)) {
                return invalid(field, format!("{net} overlaps {name}"));
            }
        }
        let is_server = |a: &Ipv6Addr| !a.is_unspecified() && !a.is_loopback() && !a.is_multicast();
        if self.dns.len() > DNS_MAX || !self.dns.iter().all(is_server) {
            return invalid("dns", format!("must be at most {DNS_MAX} unicast addresses"));
        }
        Ok(())
    }
}

/// The IPv6 state of a session. Its prefixes and addresses are reserved until it ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionIpv6 {
    /// The pool that supplies the networks and settings.
    pub pool: String,
    /// The subscriber's interface identifier. Set on a PPP link while IPv6CP is open, and for an IPoE host until it has
    /// a DHCPv4 lease.
    pub interface_id: Option<u64>,
    /// On-link prefix.
    pub link: Option<Ipv6Net>,
    /// DHCPv6 address.
    pub address: Option<Ipv6Addr>,
    /// Delegated prefix.
    pub delegated: Option<Ipv6Net>,
    /// An address that the client declined because another host uses it.
    pub declined: Option<Ipv6Addr>,
    /// The current DHCPv6 lease on the address and the delegated prefix.
    pub lease: Option<Ipv6Lease>,
}

/// A DHCPv6 lease: client identifiers and expiry time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ipv6Lease {
    /// Client DUID.
    pub duid: Vec<u8>,
    /// IAID of the address.
    pub address_iaid: Option<u32>,
    /// IAID of the delegated prefix.
    pub prefix_iaid: Option<u32>,
    /// Expiry time.
    pub expires_at: UnixMs,
}

/// A prefix or address bound to an IAID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ipv6Binding {
    /// Identity association ID.
    pub iaid: u32,
    /// The prefix; a /128 for an address.
    pub net: Ipv6Net,
}

/// IPv6 assignments requested for a session by a RADIUS server. Anything unset comes from the pool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ipv6Request {
    /// IPv6 pool; overrides the pool of the IPv4 address.
    pub pool: Option<String>,
    /// Fixed on-link prefix.
    pub link: Option<Ipv6Net>,
    /// Fixed DHCPv6 address.
    pub address: Option<Ipv6Addr>,
    /// Fixed delegated prefix.
    pub delegated: Option<Ipv6Net>,
}

impl Ipv6Request {
    /// Returns the requested prefix for a purpose.
    #[must_use]
    pub fn get(&self, purpose: Ipv6Use) -> Option<Ipv6Net> {
        match purpose {
            Ipv6Use::Link => self.link,
            Ipv6Use::Address => self.address.map(Ipv6Net::host),
            Ipv6Use::Delegated => self.delegated,
        }
    }
}

impl SessionIpv6 {
    /// Creates a state with nothing allocated yet.
    #[must_use]
    pub fn new(pool: impl Into<String>) -> Self {
        Self {
            pool: pool.into(),
            interface_id: None,
            link: None,
            address: None,
            delegated: None,
            declined: None,
            lease: None,
        }
    }

    /// Returns the subscriber's link-local address, if its interface identifier is known.
    #[must_use]
    pub fn link_local(&self) -> Option<Ipv6Addr> {
        self.interface_id.map(crate::link_local)
    }

    /// Returns the prefix for a purpose.
    #[must_use]
    pub fn get(&self, purpose: Ipv6Use) -> Option<Ipv6Net> {
        match purpose {
            Ipv6Use::Link => self.link,
            Ipv6Use::Address => self.address.map(Ipv6Net::host),
            Ipv6Use::Delegated => self.delegated,
        }
    }

    /// Sets the prefix for a purpose.
    pub fn set(&mut self, purpose: Ipv6Use, net: Ipv6Net) {
        match purpose {
            Ipv6Use::Link => self.link = Some(net),
            Ipv6Use::Address => self.address = Some(net.address()),
            Ipv6Use::Delegated => self.delegated = Some(net),
        }
    }

    /// Returns the session's prefixes, which are its permitted source addresses.
    pub fn networks(&self) -> impl Iterator<Item = Ipv6Net> + '_ {
        Ipv6Use::ALL.into_iter().filter_map(|purpose| self.get(purpose))
    }

    /// Returns everything reserved for the session, including a declined address.
    pub fn held(&self) -> impl Iterator<Item = Ipv6Net> + '_ {
        self.networks().chain(self.declined.map(Ipv6Net::host))
    }
}

impl Session {
    /// Whether this is an IPoE session that started over IPv6 and has no DHCPv4 lease yet. Its IPv4 address is
    /// reserved.
    #[must_use]
    pub fn waits_for_dhcp(&self) -> bool {
        let has_interface_id = self.ipv6.as_ref().is_some_and(|ipv6| ipv6.interface_id.is_some());
        matches!(self.kind, SessionKind::Dhcp(_)) && has_interface_id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn net(text: &str) -> Ipv6Net {
        text.parse().unwrap()
    }

    fn pool() -> PoolIpv6 {
        PoolIpv6 {
            links: Some(net("2001:db8:100::/40")),
            addresses: Some(net("2001:db8:0:70::/64")),
            delegated: Some(net("2001:db8:7000::/40")),
            delegated_len: 56,
            dns: vec!["2001:db8::53".parse().unwrap()],
        }
    }

    #[test]
    fn prefixes_are_indexed_in_order() {
        let parts = |text: &str, len| Ipv6Subnets { net: net(text), len };
        let rows = [
            (parts("2001:db8:7000::/40", 56), 65_536, 257, "2001:db8:7001:100::/56"),
            (parts("2001:db8:70::100/120", 128), 256, 5, "2001:db8:70::105/128"),
            (parts("2001:db8:70::100/120", 128), 256, 261, "2001:db8:70::105/128"),
            (parts("2001:db8::/32", 128), 1 << 63, 1, "2001:db8::1/128"),
            (parts("2001:db8::/56", 56), 1, 9, "2001:db8::/56"),
            (parts("::/0", 0), 1, 9, "::/0"),
        ];
        for (parts, count, n, want) in rows {
            assert_eq!(parts.count(), count, "{parts:?}");
            let net = parts.nth(n);
            assert_eq!(net.to_string(), want, "{parts:?}");
            assert!(parts.contains(net));
            assert_eq!(parts.position(net), n % count, "{parts:?}");
        }
        assert!(!parts("2001:db8::/32", 56).contains(net("2001:db8::/64")));
    }

    #[test]
    fn validation_names_the_invalid_field() {
        assert_eq!(pool().check(), Ok(()));
        assert_eq!(pool().router(), "2001:db8:100::1".parse().ok());
        type Mutation = fn(&mut PoolIpv6);
        let invalid: [(&str, Mutation); 9] = [
            ("links", |p| (p.links, p.addresses, p.delegated) = (None, None, None)),
            ("links", |p| p.links = Some(net("2001:db8::/64"))),
            ("links", |p| p.links = Some(net("ff00::/16"))),
            ("links", |p| p.links = Some(net("fe80::/16"))),
            ("addresses", |p| p.addresses = Some(net("2001:db8::/126"))),
            ("addresses", |p| p.addresses = Some(net("2001:db8:100::/64"))),
            ("delegated", |p| p.delegated_len = 40),
            ("delegated_len", |p| p.delegated_len = 65),
            ("dns", |p| p.dns.push(Ipv6Addr::LOCALHOST)),
        ];
        for (at, (field, mutate)) in invalid.into_iter().enumerate() {
            let mut pool = pool();
            mutate(&mut pool);
            assert_eq!(pool.check().map_err(|e| e.field), Err(field), "row {at}");
        }
    }
}
