//! Dead-server detection.

use crate::config::Config;
use model::Tick;

/// Dead-server detection state of one server.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Health {
    /// Unanswered transmissions since the last response.
    unanswered: u8,
    responded_at: Option<Tick>,
    /// Set while the server is dead: when its latest unanswered transmission was sent.
    failed_at: Option<Tick>,
    /// End of the dead time.
    avoid_until: Option<Tick>,
}

/// The action that is due for a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    Nothing,
    /// Send a Status-Server probe.
    Probe,
    /// Allow one trial request.
    Trial,
}

impl Health {
    /// Whether the server may get another request, given `in_flight` outstanding ones.
    pub(crate) fn is_usable(&self, in_flight: usize) -> bool {
        // After its dead time, a dead server gets one trial request at a time.
        !self.is_down() || (self.avoid_until.is_none() && in_flight == 0)
    }

    pub(crate) fn is_down(&self) -> bool {
        self.failed_at.is_some()
    }

    pub(crate) fn failed_at(&self) -> Option<Tick> {
        self.failed_at
    }

    /// Records a response. Returns whether the server was down.
    pub(crate) fn on_response(&mut self, now: Tick) -> bool {
        let was_down = self.is_down();
        *self = Self { responded_at: Some(now), ..Self::default() };
        was_down
    }

    /// Records a timeout of a transmission sent at `sent_at`. Returns whether this marks the server dead.
    pub(crate) fn on_no_response(&mut self, sent_at: Tick, now: Tick, cfg: &Config) -> bool {
        // A later response shows that the server is alive and dropped this request deliberately.
        if self.responded_at.is_some_and(|at| at > sent_at) {
            return false;
        }
        self.unanswered = self.unanswered.saturating_add(1);
        if self.unanswered < cfg.dead_after {
            return false;
        }
        let was_down = self.is_down();
        self.failed_at = self.failed_at.max(Some(sent_at));
        // A request that times out during the dead time does not extend it.
        self.avoid_until.get_or_insert(now + cfg.dead_for);
        !was_down
    }

    pub(crate) fn deadline(&self) -> Option<Tick> {
        self.avoid_until
    }

    /// Ends the dead time if it is over. A server that is probed stays avoided until it responds.
    pub(crate) fn expire(&mut self, now: Tick, cfg: &Config) -> Due {
        if self.avoid_until.is_none_or(|at| now < at) {
            return Due::Nothing;
        }
        if cfg.status_server {
            self.avoid_until = Some(now + cfg.dead_for);
            return Due::Probe;
        }
        self.avoid_until = None;
        Due::Trial
    }
}
