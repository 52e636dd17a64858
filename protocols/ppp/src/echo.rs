use model::Tick;
use std::time::Duration;

/// How often a peer is probed that needs no probe: the time of its answer shows how its line is.
const MEASURE_EVERY: Duration = Duration::from_secs(120);

/// What has become of an Echo-Request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Echoed {
    /// How long its reply took; `None` when there was none by the time of the next one.
    pub answered_ms: Option<u32>,
}

/// What a keepalive wants done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Beat {
    /// Nothing is due.
    Quiet,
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
    /// When the last probe left.
    probed_at: Tick,
    /// Whether its reply is still missing.
    is_open: bool,
    ended: Option<Echoed>,
}

impl Keepalive {
    /// The first probe leaves at `first_at`.
    pub(crate) fn new(first_at: Tick, id: u8) -> Self {
        Self {
            next_at: first_at,
            unanswered: 0,
            id,
            probed_at: first_at,
            is_open: false,
            ended: None,
        }
    }

    /// A part of `interval` that differs between sessions.
    ///
    /// A node that takes over resumes all sessions in one instant; without this all their echoes
    /// would leave together for ever.
    pub(crate) fn jitter(magic: u32, interval: Duration) -> Duration {
        // Fibonacci hashing spreads magic numbers that were counted up instead of drawn.
        let spread = magic.wrapping_mul(0x9e37_79b1) >> 16;
        interval.saturating_mul(spread) / (1 << 16)
    }

    pub(crate) fn deadline(&self) -> Tick {
        self.next_at
    }

    pub(crate) fn answered(&mut self) {
        self.unanswered = 0;
    }

    /// The same, and the time of the last probe is taken if the reply has its identifier.
    pub(crate) fn replied(&mut self, id: u8, now: Tick) {
        self.answered();
        if id == self.id {
            let ms = now.since(self.probed_at).as_millis();
            self.end(Some(u32::try_from(ms).unwrap_or(u32::MAX)));
        }
    }

    fn end(&mut self, answered_ms: Option<u32>) {
        if std::mem::take(&mut self.is_open) {
            self.ended = Some(Echoed { answered_ms });
        }
    }

    /// What has become of the last probe; once.
    pub(crate) fn take_ended(&mut self) -> Option<Echoed> {
        self.ended.take()
    }

    /// The peer has sent datagrams: it needs no probe for another interval. One that is only to measure stays due.
    pub(crate) fn heard(&mut self, now: Tick, interval: Duration) {
        self.unanswered = 0;
        if now.since(self.probed_at) < MEASURE_EVERY {
            self.next_at = now + interval;
        }
    }

    pub(crate) fn expire(&mut self, now: Tick, interval: Duration, unanswered_max: u8) -> Beat {
        if now < self.next_at {
            return Beat::Quiet;
        }
        self.end(None);
        if self.unanswered >= unanswered_max {
            return Beat::Dead;
        }
        self.unanswered += 1;
        self.id = self.id.wrapping_add(1);
        (self.probed_at, self.is_open) = (now, true);
        self.next_at = now + interval;
        Beat::Probe(self.id)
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
            (9_999, false, Beat::Quiet),
            (10_000, false, Beat::Probe(1)),
            (10_000, false, Beat::Quiet),
            (20_000, false, Beat::Probe(2)),
            (20_020, true, Beat::Quiet),
            (30_000, false, Beat::Probe(3)),
            (40_000, false, Beat::Probe(4)),
            (49_999, false, Beat::Quiet),
            (50_000, false, Beat::Dead),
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
    fn each_probe_ends_once_with_its_time_or_as_lost() {
        let (at, mut echo) = (Tick::from_ms, Keepalive::new(Tick::from_ms(10_000), 0));
        assert_eq!(echo.expire(at(10_000), INTERVAL, 3), Beat::Probe(1));
        assert_eq!(echo.take_ended(), None);
        assert_eq!(echo.expire(at(20_000), INTERVAL, 3), Beat::Probe(2));
        assert_eq!(echo.take_ended(), Some(Echoed { answered_ms: None }));
        echo.replied(1, at(20_005));
        assert_eq!(echo.take_ended(), None, "a late reply is not this probe's");
        echo.replied(2, at(20_012));
        echo.replied(2, at(20_500));
        assert_eq!(echo.take_ended(), Some(Echoed { answered_ms: Some(12) }));
        assert_eq!(echo.take_ended(), None);
    }

    #[test]
    fn a_busy_peer_is_probed_every_two_minutes_and_never_given_up() {
        let mut echo = Keepalive::new(Tick::from_ms(0), 0);
        let mut is_probed = |s: &u64| {
            let now = Tick::from_ms(s * 1000);
            echo.heard(now, INTERVAL);
            let beat = echo.expire(now, INTERVAL, 1);
            assert_ne!(beat, Beat::Dead, "at {s} s");
            beat != Beat::Quiet
        };
        let probed: Vec<u64> = (0..400).step_by(10).filter(&mut is_probed).collect();
        assert_eq!(probed, [120, 240, 360]);
    }
}
