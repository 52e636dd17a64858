//! VRID conflict detection: foreign routers that use one of our VRIDs.
//!
//! They share our virtual MAC, so switches send some of our traffic to them. Most run VRRPv2 (RFC 3768), which uses the
//! same MAC.

use crate::PRIORITY_RELEASE;
use ether::{Frame, Ipv4, ethertype, ip_protocol};
use model::{MacAddr, Tick};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

/// Maximum number of tracked routers. More than a few pairs on one network indicate a flood.
const CONFLICTS_MAX: usize = 64;
/// Minimum time without adverts before a conflict is cleared.
const TIMEOUT_MIN: Duration = Duration::from_secs(10);

/// The fields of a VRRPv2 or VRRPv3 advert over IPv4 that conflict detection needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForeignAdvert {
    /// Virtual router id.
    pub vrid: u8,
    /// Address of the sender.
    pub address: Ipv4Addr,
    /// Source MAC of the frame.
    pub mac: MacAddr,
    /// Priority; 0 means that the sender is shutting down.
    pub priority: u8,
    /// Advertisement interval.
    pub interval: Duration,
}

impl ForeignAdvert {
    /// Parses a whole frame; `None` if it is not an advert that a router would accept. The checksum is not verified,
    /// since the sender uses the VRID either way.
    #[must_use]
    pub fn parse(octets: &[u8]) -> Option<Self> {
        let frame = Frame::parse(octets).ok()?;
        if frame.ethertype != ethertype::IPV4 {
            return None;
        }
        let ip = Ipv4::parse(frame.payload).ok()?;
        // RFC 3768 §7.1 and RFC 9568 §7.1: the TTL must be 255, so the packet was not routed.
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

/// The foreign routers that currently use one of our VRIDs.
#[derive(Clone, Debug, Default)]
pub struct VridConflicts {
    /// Expiry time by VRID and address.
    expires_at: BTreeMap<(u8, Ipv4Addr), Tick>,
}

impl VridConflicts {
    /// Records a foreign advert and returns whether the conflict is new.
    pub fn record(&mut self, foreign: &ForeignAdvert, now: Tick) -> bool {
        let key = (foreign.vrid, foreign.address);
        if foreign.priority == PRIORITY_RELEASE {
            // Priority 0 does not free the VRID; the entry expires once the router stays silent.
            return false;
        }
        let is_new = !self.expires_at.contains_key(&key);
        if is_new && self.expires_at.len() >= CONFLICTS_MAX {
            return false;
        }
        let timeout = (foreign.interval * 4).max(TIMEOUT_MIN);
        self.expires_at.insert(key, now + timeout);
        is_new
    }

    /// Removes and returns the expired conflicts.
    pub fn take_expired(&mut self, now: Tick) -> Vec<(u8, Ipv4Addr)> {
        let expired: Vec<_> = self
            .expires_at
            .iter()
            .filter(|(_, until)| **until <= now)
            .map(|(key, _)| *key)
            .collect();
        for key in &expired {
            self.expires_at.remove(key);
        }
        expired
    }

    /// Returns the addresses of the foreign routers that use `vrid`.
    pub fn with(&self, vrid: u8) -> impl Iterator<Item = Ipv4Addr> + '_ {
        self.expires_at.keys().filter(move |(id, _)| *id == vrid).map(|(_, address)| *address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Advert, MULTICAST_IPV4, frame};

    const OTHER: Ipv4Addr = Ipv4Addr::new(10, 254, 0, 77);

    /// Returns a VRRPv2 advert from keepalived 2.2 with `virtual_router_id 51` and one address, sent from its own MAC.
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
    fn parses_versions_2_and_3_only() {
        let advert = Advert {
            vrid: 51,
            priority: 100,
            max_advert_interval_cs: 100,
            addresses: vec![OTHER.into()],
        };
        let second = Duration::from_secs(1);
        let foreign = ForeignAdvert::parse(&frame(&advert, OTHER)).unwrap();
        let mac = MacAddr::virtual_router(51);
        let want = ForeignAdvert { vrid: 51, address: OTHER, mac, priority: 100, interval: second };
        assert_eq!(foreign, want);
        let foreign = ForeignAdvert::parse(&version_2()).unwrap();
        assert_eq!(foreign, ForeignAdvert { mac: MacAddr([2, 0, 0, 0, 0, 1]), ..want });
        let octets = version_2();
        for len in 0..octets.len() {
            // A truncated frame is rejected without a panic.
            assert!(ForeignAdvert::parse(&octets[..len]).is_none(), "{len} octets");
        }
    }

    #[test]
    fn conflict_is_reported_once_and_cleared_once() {
        let foreign = ForeignAdvert::parse(&version_2()).unwrap();
        let mut conflicts = VridConflicts::default();
        let at = |s: u64| Tick::from_ms(s * 1000);
        let is_new: Vec<_> = (0..5).map(|s| conflicts.record(&foreign, at(s))).collect();
        assert_eq!(is_new, [true, false, false, false, false]);
        assert_eq!(conflicts.with(51).collect::<Vec<_>>(), [OTHER]);
        assert_eq!(conflicts.with(52).count(), 0);
        assert!(conflicts.take_expired(at(13)).is_empty());
        assert_eq!(conflicts.take_expired(at(14)), [(51, OTHER)]);
        assert!(conflicts.take_expired(at(15)).is_empty() && conflicts.record(&foreign, at(15)));
    }

    #[test]
    fn tracked_conflicts_are_bounded() {
        let foreign = ForeignAdvert::parse(&version_2()).unwrap();
        let mut conflicts = VridConflicts::default();
        for n in 0..1000_u32 {
            let address = Ipv4Addr::from(0x0a00_0000 + n);
            conflicts.record(&ForeignAdvert { address, ..foreign }, Tick::ZERO);
        }
        assert_eq!(conflicts.expires_at.len(), CONFLICTS_MAX);
    }
}
