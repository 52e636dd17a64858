//! IPv6 networks and delegated prefixes.

use crate::ParseNetError;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

/// An IPv6 network or delegated prefix, written `address/length`; its host bits are zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ipv6Net {
    address: Ipv6Addr,
    prefix_len: u8,
}

impl Ipv6Net {
    /// Returns the network of the given length that contains `address`; `None` if the length exceeds 128.
    #[must_use]
    pub fn around(address: Ipv6Addr, prefix_len: u8) -> Option<Self> {
        let mask = mask_of(prefix_len)?;
        Some(Self { address: Ipv6Addr::from(u128::from(address) & mask), prefix_len })
    }

    /// Returns the host prefix of an address.
    #[must_use]
    pub const fn host(address: Ipv6Addr) -> Self {
        Self { address, prefix_len: 128 }
    }

    /// The lowest address.
    #[must_use]
    pub const fn address(self) -> Ipv6Addr {
        self.address
    }

    /// Returns the prefix length.
    #[must_use]
    pub const fn prefix_len(self) -> u8 {
        self.prefix_len
    }

    /// Whether the network contains the address.
    #[must_use]
    pub fn contains(self, address: Ipv6Addr) -> bool {
        Self::around(address, self.prefix_len) == Some(self)
    }

    /// Whether the network contains all of `other`.
    #[must_use]
    pub fn covers(self, other: Self) -> bool {
        self.prefix_len <= other.prefix_len && self.contains(other.address)
    }

    /// Whether the networks overlap, in which case one covers the other.
    #[must_use]
    pub fn overlaps(self, other: Self) -> bool {
        self.covers(other) || other.covers(self)
    }

    /// The highest address.
    #[must_use]
    pub fn last(self) -> Ipv6Addr {
        let mask = mask_of(self.prefix_len).unwrap_or(u128::MAX);
        Ipv6Addr::from(u128::from(self.address) | !mask)
    }
}

fn mask_of(prefix_len: u8) -> Option<u128> {
    let host_bits = 128_u32.checked_sub(prefix_len.into())?;
    Some(u128::MAX.checked_shl(host_bits).unwrap_or(0))
}

impl fmt::Display for Ipv6Net {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix_len)
    }
}

impl FromStr for Ipv6Net {
    type Err = ParseNetError;

    /// Parses a bare address as a /128. Host bits must be zero.
    fn from_str(s: &str) -> Result<Self, Self::Err> {
        let bad = || ParseNetError(s.to_owned());
        let Some((address, prefix_len)) = s.split_once('/') else {
            return s.parse().map(Self::host).map_err(|_| bad());
        };
        let address = address.parse().map_err(|_| bad())?;
        let prefix_len = prefix_len.parse().map_err(|_| bad())?;
        Self::around(address, prefix_len).filter(|net| net.address == address).ok_or_else(bad)
    }
}

impl Serialize for Ipv6Net {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Ipv6Net {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        String::deserialize(d)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_round_trip_through_text() {
        for good in ["2001:db8::/32", "::/0", "2001:db8::1/128"] {
            assert_eq!(good.parse::<Ipv6Net>().unwrap().to_string(), good);
        }
        for bad in ["", "2001:db8::1/32", "::/129", "10.0.0.0/8", "2001:db8::/"] {
            assert!(bad.parse::<Ipv6Net>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn network_covers_itself_and_its_subnets() {
        let net: Ipv6Net = "2001:db8:7000::/40".parse().unwrap();
        for (other, want) in [
            ("2001:db8:7000::/40", true),
            ("2001:db8:70ff:ff00::/56", true),
            ("2001:db8:7100::/56", false),
            ("2001:db8::/32", false),
        ] {
            assert_eq!(net.covers(other.parse().unwrap()), want, "{other}");
        }
        assert!("::/0".parse::<Ipv6Net>().unwrap().contains(Ipv6Addr::LOCALHOST));
        assert_eq!(
            net.last(),
            "2001:db8:70ff:ffff:ffff:ffff:ffff:ffff".parse::<Ipv6Addr>().unwrap()
        );
    }
}
