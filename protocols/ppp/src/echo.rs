//! LCP echo keepalive and round-trip measurement. RFC 1661 §5.8.

use model::Tick;
use std::time::Duration;

/// Echo interval for a peer that is sending traffic. These echoes only measure the line's round-trip time.
const MEASUREMENT_INTERVAL: Duration = Duration::from_secs(120);

/// The result of an Echo-Request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EchoResult {
    /// Round-trip time; `None` if no reply arrived before the next echo was due.
    pub answered_ms: Option<u32>,
}

/// The keepalive action that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeepaliveAction {
    /// Nothing is due.
    Wait,
    /// Send an Echo-Request with this identifier.
    Probe(u8),
    /// The peer has left too many probes unanswered.
    Dead,
}

/// LCP echoes towards the peer. RFC 1661 §5.8.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Keepalive {
    next_at: Tick,
    unanswered: u8,
    id: u8,
    /// Send time of the last probe.
    probed_at: Tick,
    /// Whether the last probe is still unanswered.
    awaits_reply: bool,
    result: Option<EchoResult>,
}

impl Keepalive {
    /// Creates a keepalive that sends its first probe at `first_at`.
    pub(crate) fn new(first_at: Tick, id: u8) -> Self {
        Self {
            next_at: first_at,
            unanswered: 0,
            id,
            probed_at: first_at,
            awaits_reply: false,
            result: None,
        }
    }

    /// Returns a fraction of `interval` that differs between sessions.
    ///
    /// A takeover resumes all sessions at once. Without this offset, their echoes would stay synchronised.
    pub(crate) fn jitter(magic: u32, interval: Duration) -> Duration {
        // Fibonacci hashing also spreads sequential magic numbers.
        let spread = magic.wrapping_mul(0x9e37_79b1) >> 16;
        interval.saturating_mul(spread) / (1 << 16)
    }

    /// Returns the keepalive with its next probe no later than `at`.
    pub(crate) fn due_by(self, at: Tick) -> Self {
        Self { next_at: self.next_at.min(at), ..self }
    }

    pub(crate) fn deadline(&self) -> Tick {
        self.next_at
    }

    pub(crate) fn answered(&mut self) {
        self.unanswered = 0;
    }

    /// Like [`Self::answered`], and records the round-trip time if `id` matches the last probe.
    pub(crate) fn replied(&mut self, id: u8, now: Tick) {
        self.answered();
        if id == self.id {
            let ms = now.since(self.probed_at).as_millis();
            self.end(Some(u32::try_from(ms).unwrap_or(u32::MAX)));
        }
    }

    /// Records the result of the last probe, unless that probe has a result already.
    fn end(&mut self, answered_ms: Option<u32>) {
        if std::mem::take(&mut self.awaits_reply) {
            self.result = Some(EchoResult { answered_ms });
        }
    }

    /// Takes the result of the last probe, once.
    pub(crate) fn take_result(&mut self) -> Option<EchoResult> {
        self.result.take()
    }

    /// Records data traffic from the peer and postpones the next probe by one interval, unless a measurement is due.
    pub(crate) fn on_traffic(&mut self, now: Tick, interval: Duration) {
        self.unanswered = 0;
        if now.since(self.probed_at) < MEASUREMENT_INTERVAL {
            self.next_at = now + interval;
        }
    }

    pub(crate) fn expire(
        &mut self,
        now: Tick,
        interval: Duration,
        unanswered_max: u8,
    ) -> KeepaliveAction {
        if now < self.next_at {
            return KeepaliveAction::Wait;
        }
        self.end(None);
        if self.unanswered >= unanswered_max {
            return KeepaliveAction::Dead;
        }
        self.unanswered += 1;
        self.id = self.id.wrapping_add(1);
        self.probed_at = now;
        self.awaits_reply = true;
        self.next_at = now + interval;
        KeepaliveAction::Probe(self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(10);

    #[test]
    fn a_silent_peer_is_dead_one_interval_after_the_last_probe() {
        let mut echo = Keepalive::new(Tick::from_ms(10_000), 0);
        for (at_ms, reply, want) in [
            (9_999, false, KeepaliveAction::Wait),
            (10_000, false, KeepaliveAction::Probe(1)),
            (10_000, false, KeepaliveAction::Wait),
            (20_000, false, KeepaliveAction::Probe(2)),
            (20_020, true, KeepaliveAction::Wait),
            (30_000, false, KeepaliveAction::Probe(3)),
            (40_000, false, KeepaliveAction::Probe(4)),
            (49_999, false, KeepaliveAction::Wait),
            (50_000, false, KeepaliveAction::Dead),
        ] {
            if reply {
                echo.answered();
            }
            let got = echo.expire(Tick::from_ms(at_ms), INTERVAL, 2);
            assert_eq!(got, want, "at {at_ms} ms");
        }
    }

    #[test]
    fn jitter_stays_below_the_interval_and_differs() {
        let all: Vec<Duration> =
            (0..1000).map(|magic| Keepalive::jitter(magic, INTERVAL)).collect();
        assert!(all.iter().all(|d| *d < INTERVAL));
        let late = all.iter().filter(|d| **d >= INTERVAL / 2).count();
        assert!((400..600).contains(&late), "{late} of 1000 in the second half");
    }

    #[test]
    fn each_probe_yields_one_result() {
        let (at, mut echo) = (Tick::from_ms, Keepalive::new(Tick::from_ms(10_000), 0));
        assert_eq!(echo.expire(at(10_000), INTERVAL, 3), KeepaliveAction::Probe(1));
        assert_eq!(echo.take_result(), None);
        assert_eq!(echo.expire(at(20_000), INTERVAL, 3), KeepaliveAction::Probe(2));
        assert_eq!(echo.take_result(), Some(EchoResult { answered_ms: None }));
        echo.replied(1, at(20_005));
        assert_eq!(echo.take_result(), None, "a late reply is not this probe's");
        echo.replied(2, at(20_012));
        echo.replied(2, at(20_500));
        assert_eq!(echo.take_result(), Some(EchoResult { answered_ms: Some(12) }));
        assert_eq!(echo.take_result(), None);
    }

    #[test]
    fn busy_peer_is_probed_every_two_minutes_and_never_times_out() {
        let mut echo = Keepalive::new(Tick::from_ms(0), 0);
        let mut is_probed = |s: &u64| {
            let now = Tick::from_ms(s * 1000);
            echo.on_traffic(now, INTERVAL);
            let action = echo.expire(now, INTERVAL, 1);
            assert_ne!(action, KeepaliveAction::Dead, "at {s} s");
            action != KeepaliveAction::Wait
        };
        let probed: Vec<u64> = (0..400).step_by(10).filter(&mut is_probed).collect();
        assert_eq!(probed, [120, 240, 360]);
    }
}
