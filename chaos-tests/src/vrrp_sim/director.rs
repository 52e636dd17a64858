//! Abstract model of Raft and the quorum lease: the group's owner and its lease expiry.
//!
//! The lease protocol itself is simulated elsewhere; here it is a single voter that never fails.

use model::Tick;
use std::time::Duration;

/// Duration of a promise, as in the `default` profile.
pub const LEASE: Duration = Duration::from_millis(200);
/// Safety margin between the fence deadline and the end of the promise.
pub const MARGIN: Duration = Duration::from_millis(10);
/// Time between renewals.
pub(super) const RENEW: Duration = Duration::from_millis(25);
/// Time without renewals after which [`super::Bug::EarlyTakeover`] reassigns the group.
const EARLY_TAKEOVER_AFTER: Duration = Duration::from_millis(60);

/// State of the voter.
#[derive(Clone, Debug)]
pub(super) struct Director {
    owner: Option<usize>,
    promised_until: Tick,
    heard_at: Tick,
    /// An `Acquire` is in flight.
    choosing: bool,
    takes_over_early: bool,
}

impl Director {
    pub(super) fn new(takes_over_early: bool) -> Self {
        Self {
            owner: None,
            promised_until: Tick::ZERO,
            heard_at: Tick::ZERO,
            choosing: false,
            takes_over_early,
        }
    }

    pub(super) fn owner(&self) -> Option<usize> {
        self.owner
    }

    /// Handles a renewal from `node`; returns whether it is acknowledged.
    pub(super) fn renew(&mut self, node: usize, now: Tick) -> bool {
        let granted = self.owner == Some(node) && !self.choosing;
        if granted {
            self.promised_until = now + LEASE;
            self.heard_at = now;
        }
        granted
    }

    /// Whether to choose a new owner now. If so, the old one's renewals are refused from here on.
    pub(super) fn should_choose(&mut self, now: Tick) -> bool {
        let lapsed = now >= self.promised_until
            || (self.takes_over_early && now.since(self.heard_at) >= EARLY_TAKEOVER_AFTER);
        let choose = lapsed && !self.choosing;
        if choose {
            self.owner = None;
        }
        choose
    }

    pub(super) fn chose(&mut self) {
        self.choosing = true;
    }

    /// Clears the promise after the owner has shut its fence and released the group.
    pub(super) fn released(&mut self) {
        self.owner = None;
        self.promised_until = Tick::ZERO;
        self.choosing = true;
    }

    /// `Acquire` is committed and the first renewal of `node` acknowledged.
    pub(super) fn acquired(&mut self, node: usize, now: Tick) {
        self.owner = Some(node);
        self.promised_until = now + LEASE;
        self.heard_at = now;
        self.choosing = false;
    }

    /// The chosen node turned out not to be eligible.
    pub(super) fn declined(&mut self) {
        self.choosing = false;
    }
}
