//! Wire format of Neighbor Discovery packets, including the IPv6 header. RFC 4861 §4, RFC 8106 §5.1.

use super::WireError;
use ether::{Ipv6, ip_protocol};
use model::{Ipv6Net, MacAddr};
use std::net::Ipv6Addr;

/// The all-nodes multicast address.
pub const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// The all-routers multicast address.
pub const ALL_ROUTERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 2);
/// Maximum number of prefixes, and of DNS servers, in one advertisement.
pub const ENTRIES_MAX: usize = 16;

const ROUTER_SOLICITATION: u8 = 133;
const ROUTER_ADVERTISEMENT: u8 = 134;
const NEIGHBOR_SOLICITATION: u8 = 135;
const NEIGHBOR_ADVERTISEMENT: u8 = 136;

const SOURCE_MAC: u8 = 1;
const TARGET_MAC: u8 = 2;
const PREFIX: u8 = 3;
const MTU: u8 = 5;
const DNS: u8 = 25;
/// RFC 8910 §2.3.
const CAPTIVE_PORTAL: u8 = 37;

/// Hop limit of a packet that passed no router. RFC 4861 §6.1.
const HOP_LIMIT: u8 = 255;
/// Unit of the option length field.
const UNIT_OCTETS: usize = 8;

/// A prefix in a router advertisement. RFC 4861 §4.6.2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prefix {
    /// The prefix.
    pub net: Ipv6Net,
    /// L flag: its addresses are on the link.
    pub on_link: bool,
    /// A flag: hosts may use the prefix for SLAAC.
    pub autonomous: bool,
    /// Valid lifetime in seconds.
    pub valid_s: u32,
    /// Preferred lifetime in seconds; 0 deprecates.
    pub preferred_s: u32,
}

/// A router advertisement. RFC 4861 §4.2.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Advertisement {
    /// Hop limit that hosts should use; 0 means unspecified.
    pub hop_limit: u8,
    /// M flag.
    pub managed: bool,
    /// O flag.
    pub other: bool,
    /// Router Lifetime in seconds; 0 means not a default router.
    pub lifetime_s: u16,
    /// The sender's MAC address.
    pub mac: Option<MacAddr>,
    /// MTU of the link in octets.
    pub mtu_octets: Option<u32>,
    /// Prefixes.
    pub prefixes: Vec<Prefix>,
    /// DNS servers, empty for none.
    pub dns: Vec<Ipv6Addr>,
    /// Lifetime of the DNS servers in seconds.
    pub dns_lifetime_s: u32,
    /// URL of the captive portal API, empty for none.
    pub captive_portal: String,
}

/// A Neighbor Discovery message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Router Solicitation.
    RouterSolicitation {
        /// Source link-layer address.
        mac: Option<MacAddr>,
    },
    /// Router Advertisement.
    RouterAdvertisement(Advertisement),
    /// Neighbor Solicitation.
    NeighborSolicitation {
        /// Target address.
        target: Ipv6Addr,
        /// Source link-layer address; `None` in duplicate address detection.
        mac: Option<MacAddr>,
    },
    /// Neighbor Advertisement.
    NeighborAdvertisement {
        /// Target address.
        target: Ipv6Addr,
        /// R flag: the sender is a router.
        router: bool,
        /// S flag: sent in response to a solicitation.
        solicited: bool,
        /// O flag: overrides an existing neighbour cache entry.
        overrides: bool,
        /// Target link-layer address.
        mac: Option<MacAddr>,
    },
}

/// A message with the addresses of its packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packet {
    /// Source.
    pub src: Ipv6Addr,
    /// Destination.
    pub dst: Ipv6Addr,
    /// The message.
    pub message: Message,
}

impl Packet {
    /// Reads an IPv6 packet; `None` when it carries something else.
    ///
    /// # Errors
    /// [`WireError`] if the packet is malformed and must be dropped.
    pub fn decode(octets: &[u8]) -> Result<Option<Self>, WireError> {
        let ip = Ipv6::parse(octets)?;
        if ip.next_header != ip_protocol::ICMPV6 {
            return Ok(None);
        }
        let Some(&kind @ ROUTER_SOLICITATION..=NEIGHBOR_ADVERTISEMENT) = ip.payload.first() else {
            return Ok(None);
        };

        // A lower hop limit shows that the packet comes from another link. RFC 4861 §6.1, §7.1.
        if ip.hop_limit != HOP_LIMIT {
            return Err(WireError::HopLimit(ip.hop_limit));
        }
        // The sum includes the checksum field, so it is 0 for an intact packet.
        if ip.payload_checksum() != 0 {
            return Err(WireError::Checksum);
        }

        // Each type has a fixed part of its own length, which the options follow.
        let need = match kind {
            ROUTER_SOLICITATION => 8,
            ROUTER_ADVERTISEMENT => 16,
            _neighbor => 24,
        };
        let have = ip.payload.len();
        let bad = WireError::Truncated { kind, have, need };
        let (fixed, options) = ip.payload.split_at_checked(need).ok_or(bad)?;
        let message = match kind {
            ROUTER_SOLICITATION => Message::RouterSolicitation { mac: mac(options, SOURCE_MAC)? },
            ROUTER_ADVERTISEMENT => {
                Message::RouterAdvertisement(Advertisement::decode(fixed, options)?)
            }
            neighbor => {
                // Both neighbour messages have 4 octets of ICMPv6 header, 4 of flags or padding, and the target.
                let target = fixed.last_chunk::<16>().copied().map(Ipv6Addr::from).ok_or(bad)?;
                if neighbor == NEIGHBOR_SOLICITATION {
                    Message::NeighborSolicitation { target, mac: mac(options, SOURCE_MAC)? }
                } else {
                    let router = fixed[4] & 0x80 != 0;
                    let solicited = fixed[4] & 0x40 != 0;
                    let overrides = fixed[4] & 0x20 != 0;
                    let mac = mac(options, TARGET_MAC)?;
                    Message::NeighborAdvertisement { target, router, solicited, overrides, mac }
                }
            }
        };
        Ok(Some(Self { src: ip.src, dst: ip.dst, message }))
    }

    /// Writes the IPv6 packet.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = match &self.message {
            Message::RouterSolicitation { mac } => {
                let mut out = vec![ROUTER_SOLICITATION, 0, 0, 0, 0, 0, 0, 0];
                put_mac(&mut out, SOURCE_MAC, *mac);
                out
            }
            Message::RouterAdvertisement(advertisement) => advertisement.encode(),
            Message::NeighborSolicitation { target, mac } => {
                let mut out = vec![NEIGHBOR_SOLICITATION, 0, 0, 0, 0, 0, 0, 0];
                out.extend(target.octets());
                put_mac(&mut out, SOURCE_MAC, *mac);
                out
            }
            Message::NeighborAdvertisement { target, router, solicited, overrides, mac } => {
                let flags = u8::from(*router) << 7 | u8::from(*solicited) << 6;
                let flags = flags | u8::from(*overrides) << 5;
                let mut out = vec![NEIGHBOR_ADVERTISEMENT, 0, 0, 0, flags, 0, 0, 0];
                out.extend(target.octets());
                put_mac(&mut out, TARGET_MAC, *mac);
                out
            }
        };
        let sum = self.ip_packet(&out).payload_checksum();
        out[2..4].copy_from_slice(&sum.to_be_bytes());
        self.ip_packet(&out).emit()
    }

    fn ip_packet<'a>(&self, payload: &'a [u8]) -> Ipv6<'a> {
        Ipv6 {
            src: self.src,
            dst: self.dst,
            next_header: ip_protocol::ICMPV6,
            hop_limit: HOP_LIMIT,
            payload,
        }
    }
}

impl Prefix {
    /// Reads a Prefix Information option after its type and length; `None` if it is malformed.
    fn decode(data: &[u8]) -> Option<Self> {
        let &[len, flags] = data.first_chunk::<2>()?;
        let address = <[u8; 16]>::try_from(data.get(14..30)?).ok()?;
        Some(Self {
            net: Ipv6Net::around(Ipv6Addr::from(address), len)?,
            on_link: flags & 0x80 != 0,
            autonomous: flags & 0x40 != 0,
            valid_s: u32_at(data, 2)?,
            preferred_s: u32_at(data, 6)?,
        })
    }
}

/// Reads the big-endian number at offset `at`; `None` if `data` is too short.
fn u32_at(data: &[u8], at: usize) -> Option<u32> {
    let octets = data.get(at..)?.first_chunk::<4>()?;
    Some(u32::from_be_bytes(*octets))
}

impl Advertisement {
    /// Reads an advertisement from its 16 fixed octets and its options field.
    fn decode(fixed: &[u8], field: &[u8]) -> Result<Self, WireError> {
        let mut advertisement = Self {
            hop_limit: fixed[4],
            managed: fixed[5] & 0x80 != 0,
            other: fixed[5] & 0x40 != 0,
            lifetime_s: u16::from_be_bytes([fixed[6], fixed[7]]),
            mac: mac(field, SOURCE_MAC)?,
            ..Self::default()
        };

        for option in Options(field) {
            let (kind, data) = option?;
            // `data` lacks the type and length octets. The length field is rebuilt only for the error.
            let units = u8::try_from((data.len() + 2) / UNIT_OCTETS).unwrap_or(u8::MAX);
            let bad = WireError::OptionLength { kind, units };
            match kind {
                // In the MTU and DNS options, two reserved octets precede the value.
                MTU => advertisement.mtu_octets = Some(u32_at(data, 2).ok_or(bad)?),
                PREFIX => advertisement.prefixes.push(Prefix::decode(data).ok_or(bad)?),
                DNS => {
                    let lifetime_s = u32_at(data, 2).ok_or(bad)?;
                    let (addresses, _) = data.get(6..).ok_or(bad)?.as_chunks::<16>();
                    // The servers of all DNS options share one lifetime here: that of the last option that lists any.
                    if !addresses.is_empty() {
                        advertisement.dns_lifetime_s = lifetime_s;
                        advertisement
                            .dns
                            .extend(addresses.iter().map(|&octets| Ipv6Addr::from(octets)));
                    }
                }
                CAPTIVE_PORTAL => {
                    // The URL is padded with NULs to the option's length.
                    let url = str::from_utf8(data).unwrap_or_default();
                    url.trim_end_matches('\0').clone_into(&mut advertisement.captive_portal);
                }
                // RFC 4861 §4.2: unknown options are skipped.
                _ => {}
            }
        }

        // No router announces this many, so the limit only bounds what a malformed message can make us store. `encode`
        // keeps to it too.
        if advertisement.prefixes.len().max(advertisement.dns.len()) > ENTRIES_MAX {
            return Err(WireError::TooMany);
        }
        Ok(advertisement)
    }

    /// Writes the ICMPv6 message with a checksum of zero. An option's length counts units of 8 octets.
    fn encode(&self) -> Vec<u8> {
        let flags = u8::from(self.managed) << 7 | u8::from(self.other) << 6;
        let mut out = vec![ROUTER_ADVERTISEMENT, 0, 0, 0, self.hop_limit, flags];
        out.extend(self.lifetime_s.to_be_bytes());
        // Reachable Time and Retrans Timer: unspecified.
        out.extend([0; 8]);

        for prefix in self.prefixes.iter().take(ENTRIES_MAX) {
            let flags = u8::from(prefix.on_link) << 7 | u8::from(prefix.autonomous) << 6;
            // The option has 4 units, including 4 reserved octets before the prefix.
            out.extend([PREFIX, 4, prefix.net.prefix_len(), flags]);
            out.extend(prefix.valid_s.to_be_bytes());
            out.extend(prefix.preferred_s.to_be_bytes());
            out.extend([0; 4]);
            out.extend(prefix.net.address().octets());
        }

        let dns = &self.dns[..self.dns.len().min(ENTRIES_MAX)];
        if !dns.is_empty() {
            // One unit for the header and the lifetime, and two for each address.
            let units = u8::try_from(1 + 2 * dns.len()).expect("ENTRIES_MAX bounds the list");
            out.extend([DNS, units, 0, 0]);
            out.extend(self.dns_lifetime_s.to_be_bytes());
            out.extend(dns.iter().flat_map(Ipv6Addr::octets));
        }

        // The URL is padded with NULs to whole units. A URL that is too long for the length field is left out.
        let url = self.captive_portal.as_bytes();
        if !url.is_empty()
            && let Ok(units) = u8::try_from((2 + url.len()).div_ceil(UNIT_OCTETS))
        {
            let end = out.len() + UNIT_OCTETS * usize::from(units);
            out.extend([CAPTIVE_PORTAL, units]);
            out.extend(url);
            out.resize(end, 0);
        }

        if let Some(mtu_octets) = self.mtu_octets {
            out.extend([MTU, 1, 0, 0]);
            out.extend(mtu_octets.to_be_bytes());
        }
        put_mac(&mut out, SOURCE_MAC, self.mac);
        out
    }
}

/// Whether a packet looks like a Router Solicitation. An overloaded router may drop these, since hosts retransmit them.
#[must_use]
pub fn is_solicitation(packet: &[u8]) -> bool {
    Ipv6::parse(packet).is_ok_and(|ip| {
        ip.next_header == ip_protocol::ICMPV6 && ip.payload.first() == Some(&ROUTER_SOLICITATION)
    })
}

/// Iterates over options as type and data, stopping after the first error.
struct Options<'a>(&'a [u8]);

impl<'a> Iterator for Options<'a> {
    type Item = Result<(u8, &'a [u8]), WireError>;

    fn next(&mut self) -> Option<Self::Item> {
        let field = std::mem::take(&mut self.0);
        let (&kind, rest) = field.split_first()?;
        let units = rest.first().copied().unwrap_or(0);
        let length = usize::from(units) * UNIT_OCTETS;
        // A length of zero is invalid (RFC 4861 §4.6), and the iterator would never advance past it.
        if length == 0 || length > field.len() {
            return Some(Err(WireError::OptionLength { kind, units }));
        }
        let (option, rest) = field.split_at(length);
        self.0 = rest;
        Some(Ok((kind, &option[2..])))
    }
}

/// Validates all options and returns the MAC address in the wanted one. Longer link-layer addresses give `None`.
fn mac(field: &[u8], wanted: u8) -> Result<Option<MacAddr>, WireError> {
    let mut mac = None;
    for option in Options(field) {
        let (kind, data) = option?;
        if kind == wanted && mac.is_none() {
            mac = <[u8; 6]>::try_from(data).ok().map(MacAddr);
        }
    }
    Ok(mac)
}

fn put_mac(out: &mut Vec<u8>, kind: u8, mac: Option<MacAddr>) {
    if let Some(mac) = mac {
        out.extend([kind, 1]);
        out.extend(mac.0);
    }
}

#[cfg(test)]
mod tests;
