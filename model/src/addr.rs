//! MAC addresses and IPv6 link-local addresses.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

/// Returns the link-local IPv6 address for an interface identifier. RFC 4291 §2.5.6.
#[must_use]
pub fn link_local(interface_id: u64) -> Ipv6Addr {
    Ipv6Addr::from(0xfe80_u128 << 112 | u128::from(interface_id))
}

/// Returns the block of private (RFC 1918) or shared (RFC 6598) addresses that contains an address.
#[must_use]
pub fn private_block(address: Ipv4Addr) -> Option<ipnet::Ipv4Net> {
    let prefix_len = match address.octets() {
        [10, ..] => 8,
        [100, 64..=127, ..] => 10,
        [172, 16..=31, ..] => 12,
        [192, 168, ..] => 16,
        _ => return None,
    };
    Some(ipnet::Ipv4Net::new_assert(address, prefix_len).trunc())
}

/// An Ethernet MAC address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MacAddr(pub [u8; 6]);

impl MacAddr {
    /// The broadcast address, `ff:ff:ff:ff:ff:ff`.
    pub const BROADCAST: Self = Self([0xff; 6]);

    /// The virtual MAC of an IPv4 virtual router, `00:00:5e:00:01:VRID`. RFC 9568 §7.3.
    #[must_use]
    pub const fn virtual_router(vrid: u8) -> Self {
        Self([0x00, 0x00, 0x5e, 0x00, 0x01, vrid])
    }

    /// Returns the modified EUI-64 interface identifier. RFC 4291 appendix A.
    #[must_use]
    pub const fn interface_id(self) -> u64 {
        let [a, b, c, d, e, f] = self.0;
        u64::from_be_bytes([a ^ 0x02, b, c, 0xff, 0xfe, d, e, f])
    }

    /// Returns the link-local IPv6 address derived from this MAC address.
    #[must_use]
    pub fn link_local(self) -> Ipv6Addr {
        link_local(self.interface_id())
    }

    /// Returns the address with this MAC's interface identifier in the /64 of `neighbour`.
    #[must_use]
    pub fn address_in(self, neighbour: Ipv6Addr) -> Ipv6Addr {
        let prefix = neighbour.to_bits() & !u128::from(u64::MAX);
        Ipv6Addr::from_bits(prefix | u128::from(self.interface_id()))
    }

    /// Whether the group bit is set: multicast or broadcast, never a source.
    #[must_use]
    pub const fn is_multicast(self) -> bool {
        self.0[0] & 1 == 1
    }
}

impl fmt::Display for MacAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, g] = self.0;
        write!(f, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{g:02x}")
    }
}

/// The text is not a valid MAC address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a MAC address such as 02:00:00:00:00:01")]
pub struct ParseMacError(pub String);

impl FromStr for MacAddr {
    type Err = ParseMacError;

    /// Parses the common notations, case-insensitively: `02:00:00:00:00:01`, `02-00-00-00-00-01`, `0200.0000.0001`,
    /// `0200-0000-0001` and `020000000001`. The six-group forms may omit leading zeros.
    fn from_str(s: &str) -> Result<Self, Self::Err> {
        let bad = || ParseMacError(s.to_owned());
        let text = s.trim();
        let separator = text.chars().find(|c| matches!(c, ':' | '-' | '.' | ' '));
        let groups: Vec<&str> = match separator {
            Some(separator) => text.split(separator).collect(),
            None => vec![text],
        };
        let digits = match groups.len() {
            6 if groups.iter().all(|group| (1..=2).contains(&group.len())) => 2,
            3 if groups.iter().all(|group| group.len() == 4) => 4,
            1 if text.len() == 12 => 12,
            _ => return Err(bad()),
        };
        let text: String = groups.iter().map(|group| format!("{group:0>digits$}")).collect();
        if !text.bytes().all(|octet| octet.is_ascii_hexdigit()) {
            return Err(bad());
        }
        let number = u64::from_str_radix(&text, 16).map_err(|_| bad())?;
        let [_, _, mac @ ..] = number.to_be_bytes();
        Ok(Self(mac))
    }
}

impl Serialize for MacAddr {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for MacAddr {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        String::deserialize(d)?.parse().map_err(serde::de::Error::custom)
    }
}

/// The VLAN identifiers of a frame, outermost first; 0 means no tag.
///
/// A priority tag (VID 0, IEEE 802.1Q §9.6) therefore counts as untagged.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Vlans {
    /// S-tag of a QinQ frame, or the only tag.
    pub outer: u16,
    /// C-tag of a QinQ frame.
    pub inner: u16,
}

impl Vlans {
    /// An untagged frame.
    pub const NONE: Self = Self { outer: 0, inner: 0 };

    /// Whether the outer tag defaults to an S-tag (TPID 0x88a8). True for QinQ; a single tag is a C-tag (0x8100).
    /// Replies use the peer's TPID instead. IEEE 802.1Q §9.5.
    #[must_use]
    pub const fn has_service_tag(self) -> bool {
        self.inner != 0
    }
}

impl fmt::Display for Vlans {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.outer, self.inner) {
            (0, _) => f.write_str("untagged"),
            (outer, 0) => write!(f, "{outer}"),
            (outer, inner) => write!(f, "{outer}.{inner}"),
        }
    }
}

/// A logical access port, the same number on every data node of the group.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct PortId(pub u16);

/// An inclusive range of IPv4 addresses, written `first-last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ipv4Range {
    /// The lowest address.
    pub first: Ipv4Addr,
    /// The highest address, not below `first`.
    pub last: Ipv4Addr,
}

impl Ipv4Range {
    /// Returns the number of addresses in the range.
    #[must_use]
    pub fn count(self) -> u64 {
        u64::from(u32::from(self.last)) - u64::from(u32::from(self.first)) + 1
    }

    /// Whether `addr` lies in the range.
    #[must_use]
    pub fn contains(self, addr: Ipv4Addr) -> bool {
        self.first <= addr && addr <= self.last
    }

    /// Returns the network of this prefix length that has `addr`.
    #[must_use]
    pub fn around(addr: Ipv4Addr, prefix_len: u8) -> Self {
        let hosts = u32::MAX.checked_shr(prefix_len.into()).unwrap_or(0);
        Self { first: (addr.to_bits() & !hosts).into(), last: (addr.to_bits() | hosts).into() }
    }

    /// Whether the ranges have an address in common.
    #[must_use]
    pub fn overlaps(self, other: Self) -> bool {
        self.first <= other.last && other.first <= self.last
    }

    /// The `n`-th address, `None` past the end.
    #[must_use]
    pub fn nth(self, n: u64) -> Option<Ipv4Addr> {
        let at = u32::try_from(u64::from(u32::from(self.first)).checked_add(n)?).ok()?;
        if at <= u32::from(self.last) { Some(Ipv4Addr::from(at)) } else { None }
    }
}

impl From<Ipv4Addr> for Ipv4Range {
    fn from(addr: Ipv4Addr) -> Self {
        Self { first: addr, last: addr }
    }
}

impl fmt::Display for Ipv4Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.first, self.last)
    }
}

/// The text is not `first-last` with `first` at most `last`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an address range such as 100.64.0.2-100.64.255.254")]
pub struct ParseRangeError(pub String);

impl FromStr for Ipv4Range {
    type Err = ParseRangeError;

    /// Also accepts `..`, `to` and en or em dashes as the separator, and a last octet as the end: `192.0.2.10-20`.
    fn from_str(s: &str) -> Result<Self, Self::Err> {
        let bad = || ParseRangeError(s.to_owned());
        let plain = s.replace("..", "-").replace(" to ", "-").replace(['–', '—'], "-");
        let (first, last) = plain.split_once('-').ok_or_else(bad)?;
        let first: Ipv4Addr = first.trim().parse().map_err(|_| bad())?;
        let last = last.trim();
        let [a, b, c, _] = first.octets();
        let last = match last.parse::<u8>() {
            Ok(d) => Ipv4Addr::new(a, b, c, d),
            Err(_) => last.parse().map_err(|_| bad())?,
        };
        if first <= last { Ok(Self { first, last }) } else { Err(bad()) }
    }
}

impl Serialize for Ipv4Range {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Ipv4Range {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        String::deserialize(d)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mac_address_parses_in_all_notations() {
        let mac = MacAddr([0, 0, 0x5e, 0, 1, 51]);
        assert_eq!(mac.to_string(), "00:00:5e:00:01:33");
        let all = "00:00:5e:00:01:33 00-00-5E-00-01-33 0000.5e00.0133 0000-5e00-0133 00005E000133 0:0:5e:0:1:33";
        for text in all.split(' ').chain([" 00 00 5e 00 01 33 "]) {
            assert_eq!(text.parse(), Ok(mac), "{text:?}");
        }
        let bad = "00:00:5e:00:01 00:00:5e:00:01:33:44 zz:00:5e:00:01:33 00:00-5e:00:01:33 0000.5e00.133 +0:00:5e:00:01:33 1234567890123";
        for bad in bad.split(' ').chain([""]) {
            assert!(bad.parse::<MacAddr>().is_err(), "{bad:?}");
        }
        assert_eq!(mac.link_local().to_string(), "fe80::200:5eff:fe00:133");
    }

    #[test]
    fn range_parses_and_includes_both_ends() {
        let r: Ipv4Range = "10.0.0.250-10.0.1.3".parse().unwrap();
        assert_eq!(r.count(), 10);
        assert_eq!(r.nth(9), Some(Ipv4Addr::new(10, 0, 1, 3)));
        assert_eq!(r.nth(10), None);
        for text in [
            "10.0.0.250 - 10.0.1.3",
            "10.0.0.250..10.0.1.3",
            "10.0.0.250 to 10.0.1.3",
            "10.0.0.250–10.0.1.3",
        ] {
            assert_eq!(text.parse(), Ok(r), "{text}");
        }
        assert_eq!("10.0.0.10-20".parse::<Ipv4Range>().unwrap().to_string(), "10.0.0.10-10.0.0.20");
        for bad in ["10.0.1.3-10.0.0.250", "10.0.0.20-10", "10.0.0.1", "10.0.0.1-", "10.0.0.1-256"]
        {
            assert!(bad.parse::<Ipv4Range>().is_err(), "{bad}");
        }
    }
}
