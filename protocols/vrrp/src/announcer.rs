//! Announcer: sends adverts and gratuitous ARP from the virtual MAC while this node is active for a group.

use crate::{
    ADVERT_INTERVAL_CS_MAX, Advert, ChecksumForm, PRIORITY_OWNER, frame_with, gratuitous_arp_frame,
};
use model::{MacAddr, Tick};
use std::net::Ipv4Addr;
use std::time::Duration;

/// Delays after which the first announcement is repeated, since frames are easily lost while links and switches
/// reconverge, and the last frames in the former active node's queues draw the virtual MAC back to it.
pub const REPEATS: [Duration; 10] = {
    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }
    [ms(20), ms(50), ms(100), ms(200), ms(300), ms(500), ms(750), ms(1000), ms(1500), ms(2000)]
};

/// Settings of an announcer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnnouncerConfig {
    /// Virtual router id.
    pub vrid: u8,
    /// Time between adverts, rounded up to centiseconds, 10 ms to 40.95 s.
    pub interval: Duration,
    /// Addresses that move with the group on this network.
    pub addresses: Vec<Ipv4Addr>,
    /// Source address of the adverts.
    pub src_ip: Ipv4Addr,
    /// Checksum form, for peers that do not follow RFC 9568.
    pub checksum: ChecksumForm,
    /// Frames sent with the first advert and its repetitions: gratuitous ARP and anything else that updates hosts and
    /// switches.
    pub announcements: Vec<Vec<u8>>,
}

impl AnnouncerConfig {
    /// Returns the defaults: one advert per second, and gratuitous ARP for each address. RFC 9568 §5.2.7, §6.4.1.
    #[must_use]
    pub fn new(vrid: u8, src_ip: Ipv4Addr, addresses: Vec<Ipv4Addr>) -> Self {
        let announcements = addresses.iter().map(|a| gratuitous_arp_frame(vrid, *a)).collect();
        Self {
            vrid,
            interval: Duration::from_secs(1),
            addresses,
            src_ip,
            checksum: ChecksumForm::default(),
            announcements,
        }
    }

    fn interval_cs(&self) -> u16 {
        let cs = self.interval.as_millis().div_ceil(10);
        u16::try_from(cs).unwrap_or(u16::MAX).clamp(1, ADVERT_INTERVAL_CS_MAX)
    }
}

/// Sends adverts as the address owner (priority 255) from [`Announcer::start`] until it is stopped.
///
/// It ignores received adverts: Raft and the fence decide whether this node is active. Start it when the fence opens,
/// and discard its frames while the fence is closed. It sends no priority 0 advert (RFC 9568 §6.4.3), because the next
/// active node announces itself immediately and no other router should take over.
#[derive(Clone, Debug)]
pub struct Announcer {
    cfg: AnnouncerConfig,
    running: Option<Running>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Running {
    since: Tick,
    /// Number of [`REPEATS`] already sent.
    repeated: usize,
    advert_at: Tick,
}

impl Running {
    fn repeat_at(&self) -> Option<Tick> {
        REPEATS.get(self.repeated).map(|after| self.since + *after)
    }
}

impl Announcer {
    /// Returns a stopped announcer.
    #[must_use]
    pub fn new(cfg: AnnouncerConfig) -> Self {
        Self { cfg, running: None }
    }

    /// Starts or restarts, and returns the frames to send now: an advert and the announcements.
    #[must_use]
    pub fn start(&mut self, now: Tick) -> Vec<Vec<u8>> {
        self.running = Some(Running { since: now, repeated: 0, advert_at: now + self.interval() });
        self.all_frames()
    }

    /// Returns the frames that are due; early or repeated calls do no harm.
    #[must_use]
    pub fn step(&mut self, now: Tick) -> Vec<Vec<u8>> {
        let next = now + self.interval();
        let Some(running) = &mut self.running else { return vec![] };
        // Repetitions that became due during a stall are sent as one.
        let mut repeats = false;
        while running.repeat_at().is_some_and(|at| at <= now) {
            running.repeated += 1;
            repeats = true;
        }
        let is_due = running.advert_at <= now;
        if is_due {
            // Schedule from now, not from the due time, to avoid a burst after a stall.
            running.advert_at = next;
        }
        match (repeats, is_due) {
            (true, _) => self.all_frames(),
            (false, true) => vec![self.advert()],
            (false, false) => vec![],
        }
    }

    /// Stops without sending anything, since the fence is already closed.
    pub fn stop(&mut self) {
        self.running = None;
    }

    /// Returns when [`Announcer::step`] is due; `None` while stopped.
    #[must_use]
    pub fn deadline(&self) -> Option<Tick> {
        let running = self.running?;
        Some(running.repeat_at().map_or(running.advert_at, |at| at.min(running.advert_at)))
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(u64::from(self.cfg.interval_cs()) * 10)
    }

    fn all_frames(&self) -> Vec<Vec<u8>> {
        std::iter::once(self.advert()).chain(self.cfg.announcements.iter().cloned()).collect()
    }

    fn advert(&self) -> Vec<u8> {
        let advert = Advert {
            vrid: self.cfg.vrid,
            priority: PRIORITY_OWNER,
            max_advert_interval_cs: self.cfg.interval_cs(),
            addresses: self.cfg.addresses.iter().map(|a| (*a).into()).collect(),
        };
        let mac = MacAddr::virtual_router(self.cfg.vrid);
        frame_with(&advert, self.cfg.src_ip, mac, self.cfg.checksum)
    }
}

#[cfg(test)]
mod tests;
