//! Ethernet II, VLAN tags, ARP, IPv4, IPv6 and UDP framing, sans-IO.
//!
//! The codecs convert between octets and borrowed structs. They keep no state, do not allocate when parsing, and never
//! panic on network input.

mod arp;
mod checksum;
mod error;
mod frame;
mod ipv4;
mod ipv6;

pub use arp::{Arp, ArpOperation};
pub use checksum::checksum;
pub use error::WireError;
pub use frame::{FRAME_OCTETS_MIN, Frame, TAGS_MAX, ethertype, has_two_tags, set_outer_tag};
pub use ipv4::{Ipv4, Udp4, ip_protocol};
pub use ipv6::{Ipv6, Udp6};
