//! Load generator: offers more than a session's rate limit, so that the received rate shows the limit.

use crate::probe::Probe;
use model::Tick;
use std::collections::BTreeMap;
use std::time::Duration;

/// Size of a load packet in bytes, IP and UDP headers included.
pub(super) const BYTES: usize = 1000;
const HEADER_BYTES: usize = 28;
/// Longest stall that is compensated with a burst.
const CATCH_UP: Duration = Duration::from_millis(50);

/// Traffic of one session, as bits of IP packets per second; 0 is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    /// Subscriber index.
    pub session: usize,
    /// From the subscriber.
    pub up_bps: u64,
    /// Towards the subscriber.
    pub down_bps: u64,
}

/// Paces the packets of each load.
#[derive(Default)]
pub(super) struct LoadPace {
    next: BTreeMap<usize, Tick>,
}

impl LoadPace {
    /// Returns the number of packets that `session` must send now to reach `bps`.
    pub(super) fn due(&mut self, session: usize, bps: u64, now: Tick) -> u32 {
        let Some(step_ns) = (packet_bytes() * 8 * 1_000_000_000).checked_div(bps) else { return 0 };
        let step = Duration::from_nanos(step_ns.max(1));
        let next = self.next.entry(session).or_insert(now);
        if now.since(*next) > CATCH_UP {
            *next = now;
        }
        let mut due = 0;
        while *next <= now {
            *next = *next + step;
            due += 1;
        }
        due
    }
}

/// [`BYTES`] as a `u64`.
pub(super) fn packet_bytes() -> u64 {
    BYTES.try_into().unwrap_or(u64::MAX)
}

/// The UDP payload of a packet of a load.
pub(super) fn payload(session: usize) -> Vec<u8> {
    let probe = Probe { session: u32::try_from(session).unwrap_or(u32::MAX), seq: 0 };
    let mut payload = probe.emit().to_vec();
    payload.resize(BYTES - HEADER_BYTES, 0);
    payload
}

/// Whether a probe is the payload of a load.
pub(super) fn is_load(payload: &[u8]) -> bool {
    payload.len() == BYTES - HEADER_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_keeps_its_rate_and_makes_up_for_little_after_a_stall() {
        let mut pace = LoadPace::default();
        // 8 Mbit/s of 1000 bytes is one packet each ms.
        let mut sent = 0;
        for ms in 1_000..2_000 {
            sent += pace.due(3, 8_000_000, Tick::from_ms(ms));
        }
        assert_eq!(sent, 1_000);
        assert_eq!(pace.due(3, 8_000_000, Tick::from_ms(2_039)), 40);
        assert_eq!(pace.due(3, 8_000_000, Tick::from_ms(9_000)), 1);
        assert_eq!(pace.due(4, 0, Tick::from_ms(9_000)), 0);
    }

    #[test]
    fn a_load_is_no_probe() {
        assert!(is_load(&payload(7)));
        assert!(!is_load(&Probe { session: 7, seq: 1 }.emit()));
        assert_eq!(Probe::parse(&payload(7)).map(|p| p.session), Some(7));
    }
}
