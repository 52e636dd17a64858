//! How long a companion is left alone that has died.

use model::Tick;
use std::time::Duration;

/// The pause after the first death; each further one doubles it.
const FIRST: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_secs(60);
/// Whoever has lived for so long begins anew.
const PEACE: Duration = Duration::from_secs(120);

/// Deaths that follow each other closely.
#[derive(Debug, Default)]
pub(super) struct Pauses {
    deaths: u32,
    last: Option<Tick>,
}

impl Pauses {
    /// Notes a death, or a start that failed; returns how long to wait before the next start.
    pub(super) fn note(&mut self, now: Tick) -> Duration {
        if self.last.is_some_and(|last| now.since(last) > PEACE) {
            self.deaths = 0;
        }
        self.last = Some(now);
        let pause = FIRST.saturating_mul(1 << self.deaths.min(16)).min(LONGEST);
        self.deaths = self.deaths.saturating_add(1);
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_dies_again_and_again_waits_longer_and_longer() {
        let mut pauses = Pauses::default();
        let rows = [
            // at_s, pause_s
            (0, 1),
            (1, 2),
            (3, 4),
            (7, 8),
            (15, 16),
            (31, 32),
            (63, 60),
            (123, 60),
            (243, 60),
            (364, 1),
        ];
        for (at_s, pause_s) in rows {
            let pause = pauses.note(Tick::from_ms(at_s * 1000));
            assert_eq!(pause, Duration::from_secs(pause_s), "at {at_s} s");
        }
    }
}
