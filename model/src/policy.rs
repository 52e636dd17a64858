//! IPv4 networks and access policy types, such as bans.

use crate::{Attachment, MacAddr, PortId, UnixMs, Vlans};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

/// An IPv4 network, written `address/length`; its host bits are zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ipv4Net {
    address: Ipv4Addr,
    prefix_len: u8,
}

impl Ipv4Net {
    /// Creates a network; `None` if the length exceeds 32 or host bits are set.
    #[must_use]
    pub fn new(address: Ipv4Addr, prefix_len: u8) -> Option<Self> {
        let mask = mask_of(prefix_len)?;
        let has_host_bits = u32::from(address) & !mask != 0;
        if has_host_bits { None } else { Some(Self { address, prefix_len }) }
    }

    /// Returns the network of the given length that contains `address`; `None` if the length exceeds 32.
    #[must_use]
    pub fn around(address: Ipv4Addr, prefix_len: u8) -> Option<Self> {
        let address = Ipv4Addr::from(u32::from(address) & mask_of(prefix_len)?);
        Some(Self { address, prefix_len })
    }

    /// Returns the host prefix of an address.
    #[must_use]
    pub fn host(address: Ipv4Addr) -> Self {
        Self { address, prefix_len: 32 }
    }

    /// The lowest address.
    #[must_use]
    pub fn address(self) -> Ipv4Addr {
        self.address
    }

    /// Returns the prefix length.
    #[must_use]
    pub fn prefix_len(self) -> u8 {
        self.prefix_len
    }

    /// Whether the network contains the address.
    #[must_use]
    pub fn contains(self, address: Ipv4Addr) -> bool {
        let mask = mask_of(self.prefix_len).unwrap_or(u32::MAX);
        u32::from(address) & mask == u32::from(self.address)
    }

    /// Whether the network contains all of `other`.
    #[must_use]
    pub fn covers(self, other: Self) -> bool {
        self.prefix_len <= other.prefix_len && self.contains(other.address)
    }
}

fn mask_of(prefix_len: u8) -> Option<u32> {
    let host_bits = 32_u32.checked_sub(prefix_len.into())?;
    Some(u32::MAX.checked_shl(host_bits).unwrap_or(0))
}

impl fmt::Display for Ipv4Net {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix_len)
    }
}

/// The text is neither an address nor a network without host bits.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an address or a network such as 192.0.2.0/24, host bits zero")]
pub struct ParseNetError(pub String);

impl FromStr for Ipv4Net {
    type Err = ParseNetError;

    /// Parses a bare address as a /32.
    fn from_str(s: &str) -> Result<Self, Self::Err> {
        let bad = || ParseNetError(s.to_owned());
        let Some((address, prefix_len)) = s.split_once('/') else {
            return s.parse().map(Self::host).map_err(|_| bad());
        };
        let address = address.trim().parse().map_err(|_| bad())?;
        let prefix_len = prefix_len.trim();
        let prefix_len = match prefix_len.parse::<Ipv4Addr>() {
            // A netmask, which must be contiguous.
            Ok(mask) => {
                let mask = u32::from(mask);
                let ones = u8::try_from(mask.leading_ones()).ok();
                ones.filter(|ones| mask_of(*ones) == Some(mask)).ok_or_else(bad)?
            }
            Err(_) => prefix_len.parse().map_err(|_| bad())?,
        };
        Self::new(address, prefix_len).ok_or_else(bad)
    }
}

impl Serialize for Ipv4Net {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Ipv4Net {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        String::deserialize(d)?.parse().map_err(serde::de::Error::custom)
    }
}

/// The packets that a ban drops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BanScope {
    /// All packets.
    All,
    /// Only ICMP.
    Icmp,
}

/// A network whose packets are dropped on every access and core port, as source and as destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ban {
    /// The network.
    pub network: Ipv4Net,
    /// The packets to drop.
    pub scope: BanScope,
    /// Start of the ban.
    pub since: UnixMs,
}

/// An access line: a port and the VLAN tags on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Line {
    /// Access port.
    pub port: PortId,
    /// VLAN tags.
    pub vlans: Vlans,
}

impl fmt::Display for Line {
    /// Formats like a session's `interface`: `port1`, `port1.200`, `port1.200.20`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { port: PortId(port), vlans } = self;
        if *vlans == Vlans::NONE {
            write!(f, "port{port}")
        } else {
            write!(f, "port{port}.{vlans}")
        }
    }
}

/// The text is not a valid access line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a port with VLAN tags, such as port1, port1.200 or port1.200.20")]
pub struct ParseLineError(pub String);

/// Parses the port number and the VLAN IDs of an access line.
fn line_numbers(text: &str) -> Option<Vec<u16>> {
    let mut numbers = Vec::new();
    for digits in text.strip_prefix("port")?.split('.') {
        // `parse` would accept a sign.
        if digits.starts_with('+') {
            return None;
        }
        numbers.push(digits.parse().ok()?);
    }
    Some(numbers)
}

impl FromStr for Line {
    type Err = ParseLineError;

    fn from_str(s: &str) -> Result<Self, Self::Err> {
        let (port, outer, inner) = match line_numbers(s).as_deref() {
            Some([port]) => (*port, 0, 0),
            Some([port, outer @ 1..=u16::MAX]) => (*port, *outer, 0),
            Some([port, outer @ 1..=u16::MAX, inner @ 1..=u16::MAX]) => (*port, *outer, *inner),
            Some(_) | None => return Err(ParseLineError(s.to_owned())),
        };
        Ok(Self { port: PortId(port), vlans: Vlans { outer, inner } })
    }
}

impl Attachment {
    /// Placeholder for a static subscriber that has not been seen yet.
    pub const UNKNOWN: Self = Self { port: PortId(0), vlans: Vlans::NONE, mac: MacAddr([0; 6]) };

    /// Whether this is a real attachment. No frame has an all-zero source MAC address.
    #[must_use]
    pub fn is_known(&self) -> bool {
        self.mac != Self::UNKNOWN.mac
    }

    /// The access line.
    #[must_use]
    pub fn line(&self) -> Line {
        Line { port: self.port, vlans: self.vlans }
    }
}

/// The settings of a static IPoE subscriber, which does not use DHCP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StaticSession {
    /// The only MAC address allowed to use the IP address. If unset, the last one seen is used.
    pub mac: Option<MacAddr>,
    /// The only access line allowed to use the IP address. If unset, the last one seen is used.
    pub line: Option<Line>,
    /// Whether traffic is forwarded. If not, it is dropped in both directions.
    pub allowed: bool,
}

impl StaticSession {
    /// Whether an attachment matches the MAC address and line bindings.
    #[must_use]
    pub fn admits(&self, attachment: &Attachment) -> bool {
        self.mac.is_none_or(|mac| mac == attachment.mac)
            && self.line.is_none_or(|line| line == attachment.line())
    }

    /// Returns the attachment to assume before any traffic is seen. It is known only if both MAC address and line are
    /// bound.
    #[must_use]
    pub fn home(&self) -> Attachment {
        match (self.mac, self.line) {
            (Some(mac), Some(Line { port, vlans })) => Attachment { port, vlans, mac },
            (Some(_) | None, None) | (None, Some(_)) => Attachment::UNKNOWN,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn around_clears_the_host_bits() {
        let a = Ipv4Addr::new(100, 64, 3, 7);
        for (len, want) in
            [(32, "100.64.3.7"), (24, "100.64.3.0"), (10, "100.64.0.0"), (0, "0.0.0.0")]
        {
            let network = Ipv4Net::around(a, len).unwrap();
            assert_eq!(network.address().to_string(), want, "/{len}");
        }
    }

    #[test]
    fn a_network_has_no_host_bits() {
        for good in ["0.0.0.0/0", "10.0.0.0/8", "192.0.2.4/30", "192.0.2.5/32"] {
            assert_eq!(good.parse::<Ipv4Net>().unwrap().to_string(), good);
        }
        let host: Ipv4Net = "192.0.2.5".parse().unwrap();
        assert_eq!(host.to_string(), "192.0.2.5/32");
        for (text, want) in [("10.0.0.0/255.0.0.0", "10.0.0.0/8"), ("0.0.0.0/0.0.0.0", "0.0.0.0/0")]
        {
            assert_eq!(text.parse::<Ipv4Net>().unwrap().to_string(), want);
        }
        for bad in [
            "",
            "10.0.0.1/8",
            "10.0.0.0/33",
            "10.0.0.0/",
            "10.0.0/8",
            "1.2.3.4/-1",
            "10.0.0.0/255.0.255.0",
        ] {
            assert!(bad.parse::<Ipv4Net>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn network_contains_its_addresses_and_subnets() {
        let net: Ipv4Net = "192.0.2.0/24".parse().unwrap();
        assert!(net.contains(Ipv4Addr::new(192, 0, 2, 255)));
        assert!(!net.contains(Ipv4Addr::new(192, 0, 3, 0)));
        assert!("0.0.0.0/0".parse::<Ipv4Net>().unwrap().contains(Ipv4Addr::BROADCAST));
        assert!(net.covers("192.0.2.128/25".parse().unwrap()) && net.covers(net));
        assert!(!net.covers("192.0.0.0/16".parse().unwrap()));
    }

    #[test]
    fn line_parses_as_an_interface_name() {
        for good in ["port1", "port1.200", "port12.200.20"] {
            assert_eq!(good.parse::<Line>().unwrap().to_string(), good);
        }
        for bad in ["", "port", "port1.", "port1.0", "port1.2.3.4", "1.200", "port+1", "port99999"]
        {
            assert!(bad.parse::<Line>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn static_subscriber_is_admitted_if_its_bindings_match() {
        let mac = MacAddr([2, 0, 0, 0, 0, 1]);
        let line = Line { port: PortId(1), vlans: Vlans { outer: 7, inner: 0 } };
        let attachment = Attachment { port: line.port, vlans: line.vlans, mac };
        let other_mac = Attachment { mac: MacAddr([2, 0, 0, 0, 0, 2]), ..attachment };
        let other_line = Attachment { vlans: Vlans::NONE, ..attachment };
        // bound MAC, bound line, admits (place, other MAC, other line), home is known
        let rows = [
            (None, None, [true, true, true], false),
            (Some(mac), None, [true, false, true], false),
            (None, Some(line), [true, true, false], false),
            (Some(mac), Some(line), [true, false, false], true),
        ];
        for (mac, line, admits, home) in rows {
            let fixed = StaticSession { mac, line, allowed: true };
            let got = [attachment, other_mac, other_line].map(|p| fixed.admits(&p));
            assert_eq!(got, admits, "{fixed:?}");
            assert_eq!(fixed.home().is_known(), home, "{fixed:?}");
        }
    }
}
