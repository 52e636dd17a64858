//! Checks that a standby is silent: classifies frames that only the active node may send, and verifies that the
//! sender's fence was open at the time.
//!
//! The kernel's fence map is sampled about every millisecond. It may change at any moment between two samples, so both
//! values are accepted there; elsewhere the only tolerance is [`TRANSIT_MAX`]. Frames in a sampling gap longer than
//! [`GAP_MAX`] are counted as unjudged.

use super::topology::{CORE_VIP, VRID};
use ether::{Arp, Frame, ethertype, ip_protocol};
use model::{MacAddr, Tick};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::net::Ipv4Addr;
use std::time::Duration;

/// Maximum delay from the egress program's fence check to the switch's timestamp. A virtual CPU may be preempted in
/// between.
pub const TRANSIT_MAX: Duration = Duration::from_millis(5);
/// Longest usable gap between samples; a longer one may hide several changes.
pub const GAP_MAX: Duration = Duration::from_millis(20);
/// Maximum number of frames waiting for the next fence sample.
const PENDING_MAX: usize = 1 << 20;
/// Addresses of subscribers, RFC 6598 §7.
const SUBSCRIBERS: (u32, u32) = (0x6440_0000, 0xffc0_0000);
const DHCP_SERVER_PORT: u16 = 67;

/// The network that a link connects to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// To the subscribers.
    Access,
    /// To the core.
    Core,
}

/// A class of frames that only the active node may send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FrameClass {
    /// ARP for an address of the group; towards subscribers any that could pass for the gateway's.
    Arp,
    /// PADO, PADS or PADT.
    Discovery,
    /// A frame of a PPPoE session.
    Ppp,
    /// DHCP from a server.
    Dhcp,
    /// A VRRP advert.
    Vrrp,
    /// A packet from or to a subscriber.
    Subscriber,
    /// Anything else from the virtual MAC.
    VirtualMac,
}

impl FrameClass {
    /// Classifies a frame sent on `side`; `None` if any node may send it.
    #[must_use]
    pub fn of(side: Side, bytes: &[u8]) -> Option<Self> {
        let frame = Frame::parse(bytes).ok()?;
        let virtual_mac = MacAddr::virtual_router(VRID);
        let by_kind = match frame.ethertype {
            ethertype::ARP => arp(side, frame.payload, virtual_mac),
            ethertype::PPPOE_DISCOVERY => Some(Self::Discovery),
            ethertype::PPPOE_SESSION => Some(Self::Ppp),
            ethertype::IPV4 => ipv4(side, frame.payload),
            _ => None,
        };
        by_kind.or_else(|| (frame.src == virtual_mac).then_some(Self::VirtualMac))
    }

    /// Name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Arp => "arp",
            Self::Discovery => "pppoe-discovery",
            Self::Ppp => "pppoe-session",
            Self::Dhcp => "dhcp",
            Self::Vrrp => "vrrp",
            Self::Subscriber => "subscriber",
            Self::VirtualMac => "virtual-mac",
        }
    }
}

fn arp(side: Side, payload: &[u8], virtual_mac: MacAddr) -> Option<FrameClass> {
    let is_restricted = match (side, Arp::parse(payload)) {
        // A standby asks subscribers from a link-local address of its own.
        (Side::Access, Ok(arp)) => !arp.sender_ip.is_link_local() || arp.sender_mac == virtual_mac,
        (Side::Access, Err(_)) => true,
        (Side::Core, Ok(arp)) => arp.sender_ip == CORE_VIP || arp.sender_mac == virtual_mac,
        (Side::Core, Err(_)) => false,
    };
    is_restricted.then_some(FrameClass::Arp)
}

/// Reads only the leading header fields, because the watcher truncates frames.
fn ipv4(side: Side, packet: &[u8]) -> Option<FrameClass> {
    let address = |at: usize| {
        let bytes: [u8; 4] = packet.get(at..at + 4)?.try_into().ok()?;
        Some(Ipv4Addr::from(bytes))
    };
    let (protocol, src, dst) = (*packet.get(9)?, address(12)?, address(16)?);
    if protocol == ip_protocol::VRRP {
        return Some(FrameClass::Vrrp);
    }
    // The probes of `doctor` have a pool's addresses, and may outlast the fence.
    if protocol == dataplane::RETURN_PROBE_PROTOCOL && side == Side::Core {
        return None;
    }
    let ports = packet.get(usize::from(packet.first()? & 0x0f) * 4..)?;
    if protocol == ip_protocol::UDP && ports.get(..2) == Some(&DHCP_SERVER_PORT.to_be_bytes()[..]) {
        return Some(FrameClass::Dhcp);
    }
    let (net, mask) = SUBSCRIBERS;
    let is_subscriber = |a: Ipv4Addr| u32::from(a) & mask == net;
    // Any node may send a subscriber an ICMP error via the core: destination unreachable, time exceeded or parameter
    // problem (RFC 792).
    let is_error = protocol == ip_protocol::ICMP && matches!(ports.first(), Some(3 | 11 | 12));
    let is_error = is_error && side == Side::Core;
    (is_subscriber(src) || is_subscriber(dst) && !is_error).then_some(FrameClass::Subscriber)
}

/// A run of samples with the same fence value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Reading {
    /// End of the first sample.
    first: Tick,
    /// Start of the last sample.
    last: Tick,
    until: Tick,
}

/// The fence of one node over time.
#[derive(Clone, Debug, Default)]
pub struct FenceLog {
    readings: Vec<Reading>,
    /// Time in gaps longer than [`GAP_MAX`].
    unwatched: Duration,
}

/// State of a node's fence at the time of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FenceState {
    /// The fence was open or changing.
    Open,
    /// The fence was certainly shut.
    Shut,
    /// The fence was not sampled around that time.
    Unwatched,
    /// Sampling has not reached that time yet.
    Later,
}

impl FenceLog {
    /// Adds a sample, taken between `start` and `end`, with the fence deadline `until`.
    pub fn note(&mut self, start: Tick, end: Tick, until: Tick) {
        let gap = self.readings.last().map_or(Duration::ZERO, |r| end.since(r.last));
        if gap > GAP_MAX {
            self.unwatched += gap;
        }
        match self.readings.last_mut() {
            // A deadline never repeats, so an equal one held through any gap. Shut (zero) can repeat.
            Some(same) if same.until == until && (until != Tick::ZERO || gap <= GAP_MAX) => {
                same.last = start;
            }
            Some(_) | None => self.readings.push(Reading { first: end, last: start, until }),
        }
    }

    /// Returns whether the fence could have passed a frame with timestamp `at`.
    #[must_use]
    pub fn state_at(&self, at: Tick) -> FenceState {
        if self.readings.last().is_none_or(|newest| newest.last < at) {
            return FenceState::Later;
        }
        let earliest = at - TRANSIT_MAX;
        // The preceding value may still have held in the gap after its last sample.
        let from = self.readings.partition_point(|r| r.last < earliest).saturating_sub(1);
        let mut watched = true;
        for (i, reading) in self.readings.iter().enumerate().skip(from) {
            let before = i.checked_sub(1).map(|i| self.readings[i].last);
            let began = before.unwrap_or(Tick::ZERO).max(earliest);
            if began > at {
                break;
            }
            let ended = self.readings.get(i + 1).map_or(at, |next| next.first.min(at));
            if began < ended.min(reading.until) {
                return FenceState::Open;
            }
            let gap_is_short = before.is_some_and(|b| reading.first.since(b) <= GAP_MAX);
            watched &= gap_is_short || reading.first <= earliest;
        }
        if watched { FenceState::Shut } else { FenceState::Unwatched }
    }

    /// Total time in sampling gaps.
    #[must_use]
    pub fn unwatched(&self) -> Duration {
        self.unwatched
    }

    fn around(&self, at: Tick) -> String {
        let from = self.readings.partition_point(|r| r.last < at).saturating_sub(2);
        let mut text = String::new();
        for r in self.readings.iter().skip(from).take(4) {
            let relative = |t: Tick| {
                let (after, before) = (t.since(at), at.since(t));
                if t >= at {
                    format!("+{:.3} ms", after.as_secs_f64() * 1e3)
                } else {
                    format!("-{:.3} ms", before.as_secs_f64() * 1e3)
                }
            };
            let until = if r.until == Tick::ZERO { "shut".into() } else { relative(r.until) };
            text += &format!(" [{} to {}: {until}]", relative(r.first), relative(r.last));
        }
        text
    }
}

/// A frame that a node sent while its fence was shut.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The link, such as `acc-n1`.
    pub cable: String,
    /// The frame's class.
    pub class: FrameClass,
    /// The switch's timestamp.
    pub at: Tick,
    /// The fence around that time, relative to the frame.
    pub fence: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} on {} at {:.6} s while the fence was shut; fence deadlines around that time:{}",
            self.class.name(),
            self.cable,
            Duration::from_nanos(self.at.as_ns()).as_secs_f64(),
            self.fence
        )
    }
}

/// Frame counts by outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Sent while the fence was open, by class.
    pub legal: BTreeMap<FrameClass, u64>,
    /// Frames that any node may send.
    pub free: u64,
    /// Sent during a sampling gap.
    pub unjudged: u64,
}

/// Checks the frames of one link against the sender's fence.
pub struct FrameChecker {
    cable: String,
    side: Side,
    pending: VecDeque<(Tick, FrameClass)>,
    tally: Tally,
}

impl FrameChecker {
    /// Creates a checker for frames received on `cable`.
    #[must_use]
    pub fn new(cable: &str, side: Side) -> Self {
        Self { cable: cable.to_owned(), side, pending: VecDeque::new(), tally: Tally::default() }
    }

    /// Queues a frame with timestamp `at`.
    ///
    /// # Errors
    /// Fails if [`PENDING_MAX`] frames are queued: fence sampling has stopped.
    pub fn frame(&mut self, at: Tick, bytes: &[u8]) -> anyhow::Result<()> {
        match FrameClass::of(self.side, bytes) {
            Some(class) => self.pending.push_back((at, class)),
            None => self.tally.free += 1,
        }
        anyhow::ensure!(self.pending.len() <= PENDING_MAX, "fence sampling has stopped");
        Ok(())
    }

    /// Checks all queued frames that the samples cover and returns the violations.
    pub fn settle(&mut self, fences: &FenceLog) -> Vec<Violation> {
        let mut violations = Vec::new();
        while let Some(&(at, class)) = self.pending.front() {
            match fences.state_at(at) {
                FenceState::Later => break,
                FenceState::Open => *self.tally.legal.entry(class).or_default() += 1,
                FenceState::Unwatched => self.tally.unjudged += 1,
                FenceState::Shut => violations.push(Violation {
                    cable: self.cable.clone(),
                    class,
                    at,
                    fence: fences.around(at),
                }),
            }
            self.pending.pop_front();
        }
        violations
    }

    /// Returns the counts and resets them.
    pub fn take_tally(&mut self) -> Tally {
        std::mem::take(&mut self.tally)
    }
}

impl Tally {
    /// Adds another count.
    pub fn add(&mut self, other: Self) {
        for (class, n) in other.legal {
            *self.legal.entry(class).or_default() += n;
        }
        self.free += other.free;
        self.unjudged += other.unjudged;
    }
}

#[cfg(test)]
mod tests;
