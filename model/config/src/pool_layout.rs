//! A pool's range, prefix length and gateway, derived from the one network or range that an operator types.

use ipnet::Ipv4Net;
use model::Ipv4Range;
use std::net::Ipv4Addr;

/// A longer prefix has no room for a gateway and a subscriber between the network and broadcast addresses.
const PREFIX_LEN_MAX: u8 = 30;

/// The addresses of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PoolLayout {
    /// The addresses for subscribers.
    pub range: Ipv4Range,
    /// Prefix length of the network.
    pub prefix_len: u8,
    /// The first host address of the network.
    pub gateway: Ipv4Addr,
}

/// Why a text does not describe a pool. Each message says what to type instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PoolLayoutError {
    /// The text is neither an IPv4 network nor a range.
    #[error(
        "{0:?} is not an IPv4 network or range; type a network such as 100.70.0.0/22, or a range such as 100.70.0.10-100.70.3.254"
    )]
    Form(String),
    /// The text names a host in the middle of a network, which may be a typing error.
    #[error("{0} is not the start of a network; type {network}", network = .0.trunc())]
    HostBits(Ipv4Net),
    /// The network is a /31 or a /32.
    #[error("{0} has no room for a gateway and a subscriber; type a /30 or a larger network")]
    TooSmall(Ipv4Net),
    /// The range includes the network address, the gateway or the broadcast address.
    #[error(
        "the range leaves no room for the gateway or the broadcast address of {network}; type {network}, or a range within {usable}"
    )]
    NoRoom {
        /// The smallest network that contains the range.
        network: Ipv4Net,
        /// The addresses of that network that subscribers can have.
        usable: Ipv4Range,
    },
}

/// Reads an address with a prefix length or a netmask. Routers' configurations put a slash or a space before a netmask.
fn parse_network(text: &str) -> Option<Ipv4Net> {
    if let Ok(network) = text.parse() {
        return Some(network);
    }
    let (address, netmask) = text.split_once(['/', ' '])?;
    let address = address.trim().parse().ok()?;
    let netmask = netmask.trim().parse().ok()?;
    Ipv4Net::with_netmask(address, netmask).ok()
}

impl PoolLayout {
    /// Reads a network such as `100.70.0.0/22` or `100.70.0.0 255.255.252.0`, or a range such as
    /// `100.70.0.10-100.70.3.254`.
    ///
    /// The gateway is the network's first host address. The network of a range is the smallest that contains it.
    ///
    /// # Errors
    ///
    /// Fails if the text is neither, or if it leaves no room for the gateway.
    pub fn parse(text: &str) -> Result<Self, PoolLayoutError> {
        let text = text.trim();
        if let Some(network) = parse_network(text) {
            return Self::of_network(network);
        }
        match text.parse() {
            Ok(range) => Self::of_range(range),
            Err(_) => Err(PoolLayoutError::Form(text.to_owned())),
        }
    }

    fn of_network(network: Ipv4Net) -> Result<Self, PoolLayoutError> {
        if network.prefix_len() > PREFIX_LEN_MAX {
            return Err(PoolLayoutError::TooSmall(network));
        }
        let start = network.network().to_bits();
        let gateway = Ipv4Addr::from(start + 1);
        // Routers write a network as the gateway's address with the prefix length, so `100.70.0.1/22` is accepted too.
        if network.addr() != network.network() && network.addr() != gateway {
            return Err(PoolLayoutError::HostBits(network));
        }
        let first = Ipv4Addr::from(start + 2);
        let last = Ipv4Addr::from(network.broadcast().to_bits() - 1);
        Ok(Self { range: Ipv4Range { first, last }, prefix_len: network.prefix_len(), gateway })
    }

    fn of_range(range: Ipv4Range) -> Result<Self, PoolLayoutError> {
        let mut network = Ipv4Net::new_assert(range.first, PREFIX_LEN_MAX).trunc();
        while !network.contains(&range.last)
            && let Some(larger) = network.supernet()
        {
            network = larger;
        }
        let whole = Self::of_network(network)?;
        // A still larger network would make room, but would claim addresses that the operator did not name.
        if !whole.range.contains(range.first) || !whole.range.contains(range.last) {
            return Err(PoolLayoutError::NoRoom { network, usable: whole.range });
        }
        Ok(Self { range, ..whole })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_or_a_range_gives_range_prefix_length_and_gateway() {
        let rows = [
            ("100.70.0.0/22", "100.70.0.2-100.70.3.254", 22, "100.70.0.1"),
            (" 100.70.0.1/22 ", "100.70.0.2-100.70.3.254", 22, "100.70.0.1"),
            ("100.70.0.0/255.255.252.0", "100.70.0.2-100.70.3.254", 22, "100.70.0.1"),
            ("100.70.0.1  255.255.252.0", "100.70.0.2-100.70.3.254", 22, "100.70.0.1"),
            ("192.0.2.4/30", "192.0.2.6-192.0.2.6", 30, "192.0.2.5"),
            ("100.70.0.10-100.70.3.254", "100.70.0.10-100.70.3.254", 22, "100.70.0.1"),
            ("192.0.2.100 - 200", "192.0.2.100-192.0.2.200", 24, "192.0.2.1"),
            ("192.0.2.130-190", "192.0.2.130-192.0.2.190", 26, "192.0.2.129"),
        ];
        for (text, range, prefix_len, gateway) in rows {
            let range = range.parse().unwrap();
            let gateway = gateway.parse().unwrap();
            let want = PoolLayout { range, prefix_len, gateway };
            assert_eq!(PoolLayout::parse(text), Ok(want), "{text}");
        }
    }

    #[test]
    fn an_error_says_what_to_type() {
        let rows = [
            ("", "type a network such as 100.70.0.0/22"),
            ("100.70.0.0", "type a network such as 100.70.0.0/22"),
            ("2001:db8::/48", "type a network such as 100.70.0.0/22"),
            ("100.70.0.0 255.0.255.0", "type a network such as 100.70.0.0/22"),
            ("100.70.0.10 100.70.3.254", "type a network such as 100.70.0.0/22"),
            ("100.70.1.0/22", "type 100.70.0.0/22"),
            ("255.255.255.255/32", "type a /30 or a larger network"),
            ("192.0.2.1-254", "type 192.0.2.0/24, or a range within 192.0.2.2-192.0.2.254"),
            ("192.0.2.10-255", "type 192.0.2.0/24, or a range within 192.0.2.2-192.0.2.254"),
        ];
        for (text, advice) in rows {
            let message = PoolLayout::parse(text).unwrap_err().to_string();
            assert!(message.contains(advice), "{text}: {message}");
        }
    }
}
