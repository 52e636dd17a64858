//! Passive observer of one virtual router: tracks the active router and detects split brain.

use crate::{Advert, PRIORITY_RELEASE};
use model::Tick;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Maximum number of tracked routers. Further ones are only compared with the active router.
const SENDERS_MAX: usize = 16;

/// The listener's classification of an advert.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sighting {
    /// The active router is unchanged.
    Same,
    /// A router took over, or is the first one seen.
    New {
        /// Time since the last advert of the previous active router.
        silence: Option<Duration>,
    },
    /// The active router released (priority 0).
    Released,
    /// A router that is not active sent priority 0; harmless.
    LateRelease,
    /// A replaced router advertises again while its successor is still alive: both are active.
    Conflict {
        /// The other active router.
        active: IpAddr,
        /// Time since its last advert.
        since: Duration,
    },
}

/// Observes one virtual router without sending anything.
#[derive(Clone, Debug)]
pub struct Listener {
    vrid: u8,
    active: Option<IpAddr>,
    /// The last advert of each router that has not released.
    senders: BTreeMap<IpAddr, LastAdvert>,
    last_at: Option<Tick>,
}

#[derive(Clone, Copy, Debug)]
struct LastAdvert {
    at: Tick,
    interval: Duration,
}

impl LastAdvert {
    /// Whether a backup would still consider the router up, ignoring skew time.
    fn is_alive(self, now: Tick) -> bool {
        now.since(self.at) <= self.interval * 3
    }
}

impl Listener {
    /// Returns an observer of `vrid`.
    #[must_use]
    pub fn new(vrid: u8) -> Self {
        Self { vrid, active: None, senders: BTreeMap::new(), last_at: None }
    }

    /// Returns the active router: the last sender, unless it released or has been silent for more than three of its
    /// intervals.
    #[must_use]
    pub fn active(&self, now: Tick) -> Option<IpAddr> {
        self.active.filter(|src| self.senders.get(src).is_some_and(|last| last.is_alive(now)))
    }

    /// Processes an advert from `src`; returns `None` if it belongs to another virtual router.
    ///
    /// A new sender is not a conflict, however soon it appears: the previous one may have failed just after its advert.
    /// It is a conflict if the previous one then advertises again.
    pub fn advert(&mut self, src: IpAddr, advert: &Advert, now: Tick) -> Option<Sighting> {
        if advert.vrid != self.vrid {
            return None;
        }
        if advert.priority == PRIORITY_RELEASE {
            return Some(self.released(src, now));
        }
        let silence = self.last_at.replace(now).map(|at| now.since(at));
        self.senders.retain(|_, last| last.is_alive(now));
        let was_alive = self.senders.contains_key(&src);
        let sighting = match self.active {
            Some(active) if was_alive && active == src => Sighting::Same,
            Some(active) if was_alive => match self.senders.get(&active) {
                Some(last) => Sighting::Conflict { active, since: now.since(last.at) },
                // The router that replaced the sender has fallen silent.
                None => Sighting::New { silence },
            },
            Some(_) | None => Sighting::New { silence },
        };

        let interval = Duration::from_millis(u64::from(advert.max_advert_interval_cs) * 10);
        if was_alive || self.senders.len() < SENDERS_MAX {
            self.senders.insert(src, LastAdvert { at: now, interval });
        }
        self.active = Some(src);
        Some(sighting)
    }

    fn released(&mut self, src: IpAddr, now: Tick) -> Sighting {
        self.senders.remove(&src);
        if self.active == Some(src) {
            self.active = None;
            self.last_at = Some(now);
            Sighting::Released
        } else {
            Sighting::LateRelease
        }
    }
}

#[cfg(test)]
mod tests;
