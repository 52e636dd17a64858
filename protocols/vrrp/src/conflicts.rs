//! Others on the network who use a virtual router id of ours.
//!
//! Their virtual MAC is then ours as well, so switches send part of our packets to them. Most of them speak version 2 (RFC 3768), which has the
//! same MAC.

use crate::PRIORITY_RELEASE;
use ether::{Frame, Ipv4, ethertype, ip_protocol};
use model::{MacAddr, Tick};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

/// Strangers remembered. More than a few pairs on one network are a flood.
const STRANGERS_MAX: usize = 64;
/// The shortest time after which a silent stranger counts as gone.
const SILENT_MIN: Duration = Duration::from_secs(10);

/// What an observer needs of an advert over IPv4 of version 2 or 3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overheard {
    /// Virtual router id.
    pub vrid: u8,
    /// Address of the sender.
    pub address: Ipv4Addr,
    /// Source MAC of the frame.
    pub mac: MacAddr,
    /// 0 says farewell.
    pub priority: u8,
    /// Time between two adverts.
    pub interval: Duration,
}

impl Overheard {
    /// Reads a whole frame; `None` when it is no advert that a router would heed. Its checksum is not looked at: the sender has the id
    /// whether or not it counts well.
    #[must_use]
    pub fn parse(octets: &[u8]) -> Option<Self> {
        let frame = Frame::parse(octets).ok().filter(|frame| frame.ethertype == ethertype::IPV4)?;
        let ip = Ipv4::parse(frame.payload).ok()?;
        // RFC 3768 §7.1 and RFC 9568 §7.1: a TTL of 255, so it was not routed here.
        if ip.protocol != ip_protocol::VRRP || ip.ttl != 255 {
            return None;
        }
        let head = ip.payload.first_chunk::<8>()?;
        let interval = match head[0] {
            // Version and type; octet 5 is the interval in seconds, RFC 3768 §5.1.
            0x21 => Duration::from_secs(head[5].into()),
            // Octets 4 and 5 are the interval in centiseconds, RFC 9568 §5.2.
            0x31 => {
                let cs = u16::from_be_bytes([head[4], head[5]]) & crate::ADVERT_INTERVAL_CS_MAX;
                Duration::from_millis(u64::from(cs) * 10)
            }
            _other => return None,
        };
        Some(Self { vrid: head[1], address: ip.src, mac: frame.src, priority: head[2], interval })
    }
}

/// Who has a virtual router id of ours.
#[derive(Clone, Debug, Default)]
pub struct Strangers {
    /// By virtual router id and address.
    there: BTreeMap<(u8, Ipv4Addr), Tick>,
}

impl Strangers {
    /// Notes an advert of a stranger; returns whether it is the first one.
    pub fn hear(&mut self, heard: &Overheard, now: Tick) -> bool {
        let key = (heard.vrid, heard.address);
        if heard.priority == PRIORITY_RELEASE {
            // It is gone when it has been silent from now on: a farewell does not take its id away.
            return false;
        }
        let is_new = !self.there.contains_key(&key);
        if is_new && self.there.len() >= STRANGERS_MAX {
            return false;
        }
        let silent = (heard.interval * 4).max(SILENT_MIN);
        self.there.insert(key, now + silent);
        is_new
    }

    /// Forgets those who are silent, and returns them.
    pub fn take_silent(&mut self, now: Tick) -> Vec<(u8, Ipv4Addr)> {
        let gone: Vec<_> =
            self.there.iter().filter(|(_, until)| **until <= now).map(|(key, _)| *key).collect();
        gone.iter().for_each(|key| {
            self.there.remove(key);
        });
        gone
    }

    /// The addresses of those with that virtual router id.
    pub fn with(&self, vrid: u8) -> impl Iterator<Item = Ipv4Addr> + '_ {
        self.there.keys().filter(move |(id, _)| *id == vrid).map(|(_, address)| *address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Advert, MULTICAST_IPV4, frame};

    const OTHER: Ipv4Addr = Ipv4Addr::new(10, 254, 0, 77);

    /// An advert of keepalived 2.2 in version 2 with `virtual_router_id 51` and one address, from its own MAC.
    fn version_2() -> Vec<u8> {
        let message = [0x21, 51, 100, 1, 0, 1, 0, 0, 10, 254, 0, 78, 0, 0, 0, 0, 0, 0, 0, 0];
        let packet = Ipv4 {
            src: OTHER,
            dst: MULTICAST_IPV4,
            protocol: ip_protocol::VRRP,
            ttl: 255,
            payload: &message,
        }
        .emit_with_tos(0xc0);
        let mut octets = vec![1, 0, 0x5e, 0, 0, 0x12, 2, 0, 0, 0, 0, 1, 8, 0];
        octets.extend(packet);
        octets
    }

    #[test]
    fn both_versions_are_understood_and_nothing_else_is() {
        let advert = Advert {
            vrid: 51,
            priority: 100,
            max_advert_interval_cs: 100,
            addresses: vec![OTHER.into()],
        };
        let second = Duration::from_secs(1);
        let heard = Overheard::parse(&frame(&advert, OTHER)).unwrap();
        let mac = MacAddr::virtual_router(51);
        let want = Overheard { vrid: 51, address: OTHER, mac, priority: 100, interval: second };
        assert_eq!(heard, want);
        let heard = Overheard::parse(&version_2()).unwrap();
        assert_eq!(heard, Overheard { mac: MacAddr([2, 0, 0, 0, 0, 1]), ..want });
        let octets = version_2();
        for len in 0..octets.len() {
            // Cut anywhere it is no advert, and no panic.
            assert!(Overheard::parse(&octets[..len]).is_none(), "{len} octets");
        }
    }

    #[test]
    fn a_stranger_is_news_once_and_once_when_it_is_gone() {
        let heard = Overheard::parse(&version_2()).unwrap();
        let mut strangers = Strangers::default();
        let at = |s: u64| Tick::from_ms(s * 1000);
        let news: Vec<_> = (0..5).map(|s| strangers.hear(&heard, at(s))).collect();
        assert_eq!(news, [true, false, false, false, false]);
        assert_eq!(strangers.with(51).collect::<Vec<_>>(), [OTHER]);
        assert_eq!(strangers.with(52).count(), 0);
        assert!(strangers.take_silent(at(13)).is_empty());
        assert_eq!(strangers.take_silent(at(14)), [(51, OTHER)]);
        assert!(strangers.take_silent(at(15)).is_empty() && strangers.hear(&heard, at(15)));
    }

    #[test]
    fn a_flood_of_strangers_does_not_grow_the_memory() {
        let heard = Overheard::parse(&version_2()).unwrap();
        let mut strangers = Strangers::default();
        for n in 0..1000_u32 {
            let address = Ipv4Addr::from(0x0a00_0000 + n);
            strangers.hear(&Overheard { address, ..heard }, Tick::ZERO);
        }
        assert_eq!(strangers.there.len(), STRANGERS_MAX);
    }
}
