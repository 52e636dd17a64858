//! Links between PADS and the committed session, and how many of them are worked on at once.

use model::{Attachment, PortId, Tick, Vlans};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Links that may be dialling. Beyond it the oldest gives way: a subscriber that means it is through long before so
/// many others have come, also when somebody opens links and leaves them.
const DIALLING_MAX: usize = 8192;
/// Fresh links beyond which nobody new is answered. Fewer are done sooner, before anybody loses patience and
/// says everything again.
const FRESH_MAX: usize = 512;
/// A link that is not done after this time waits for its peer, and keeps nobody else from dialling.
const FRESH_FOR: Duration = Duration::from_secs(1);
/// How long a PADO counts as a link that is about to come.
const OFFER_FOR: Duration = Duration::from_millis(100);

/// The links of one group that have no session yet.
#[derive(Debug, Default)]
pub(super) struct Dialling {
    began: BTreeMap<u16, (Tick, Attachment)>,
    by_host: BTreeSet<(Attachment, u16)>,
    by_age: BTreeSet<(Tick, u16)>,
    by_line: BTreeSet<(PortId, Vlans, Tick, u16)>,
    fresh: BTreeSet<(Tick, u16)>,
    offers: usize,
    offers_until: Tick,
}

impl Dialling {
    /// A link begins. One whose PADO is old keeps nobody else waiting: somebody may have collected such.
    pub(super) fn begin(&mut self, sid: u16, host: Attachment, is_prompt: bool, now: Tick) {
        self.began.insert(sid, (now, host));
        self.by_host.insert((host, sid));
        self.by_age.insert((now, sid));
        self.by_line.insert((host.port, host.vlans, now, sid));
        if is_prompt {
            self.fresh.insert((now, sid));
        }
        self.offers = self.offers.saturating_sub(1);
    }

    /// A link has its session, or is over; harmless for others.
    pub(super) fn end(&mut self, sid: u16) {
        if let Some((began, host)) = self.began.remove(&sid) {
            self.by_host.remove(&(host, sid));
            self.by_age.remove(&(began, sid));
            self.by_line.remove(&(host.port, host.vlans, began, sid));
            self.fresh.remove(&(began, sid));
        }
    }

    /// The links of one host.
    pub(super) fn of(&self, host: Attachment) -> impl Iterator<Item = u16> + '_ {
        self.by_host.range((host, 0)..=(host, u16::MAX)).map(|(_, sid)| *sid)
    }

    /// The link that has to give way before one of `host` begins: the oldest of its own line, if it has any.
    pub(super) fn giving_way(&self, host: Attachment) -> Option<u16> {
        if self.began.len() < DIALLING_MAX {
            return None;
        }
        let from = (host.port, host.vlans, Tick::ZERO, 0);
        let own = self.by_line.range(from..).next();
        let own = own.filter(|(port, vlans, ..)| (*port, *vlans) == (host.port, host.vlans));
        own.map(|(.., sid)| *sid).or_else(|| self.by_age.first().map(|(_, sid)| *sid))
    }

    /// A PADO leaves.
    pub(super) fn offered(&mut self, now: Tick) {
        self.forget(now);
        if self.offers == 0 {
            self.offers_until = now + OFFER_FOR;
        }
        self.offers += 1;
    }

    /// Whether somebody new is to be answered now.
    pub(super) fn admits(&mut self, now: Tick) -> bool {
        self.forget(now);
        self.fresh.len() + self.offers < FRESH_MAX
    }

    /// When somebody new will be answered though no link makes progress; `None` while it is so.
    pub(super) fn admits_at(&self) -> Option<Tick> {
        if self.fresh.len() + self.offers < FRESH_MAX {
            return None;
        }
        let offers = (self.offers > 0).then_some(self.offers_until);
        let fresh = self.fresh.first().map(|(began, _)| *began + FRESH_FOR);
        offers.into_iter().chain(fresh).min()
    }

    fn forget(&mut self, now: Tick) {
        if now >= self.offers_until {
            self.offers = 0;
        }
        while self.fresh.first().is_some_and(|(began, _)| now.since(*began) >= FRESH_FOR) {
            self.fresh.pop_first();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::MacAddr;

    fn host(n: u16) -> Attachment {
        let [a, b] = n.to_be_bytes();
        Attachment { port: PortId(1), vlans: Vlans::NONE, mac: MacAddr([2, 0, 0, 0, a, b]) }
    }

    #[test]
    fn nobody_new_is_answered_until_links_are_done_or_have_had_their_time() {
        let mut dialling = Dialling::default();
        let sids = 1..=u16::try_from(FRESH_MAX).unwrap();
        for sid in sids.clone() {
            assert!(dialling.admits(Tick::from_ms(10)), "{sid}");
            dialling.begin(sid, host(sid), true, Tick::from_ms(10));
        }
        assert!(!dialling.admits(Tick::from_ms(11)));
        assert_eq!(dialling.admits_at(), Some(Tick::from_ms(1010)));
        dialling.end(7);
        assert!(dialling.admits(Tick::from_ms(11)));
        assert_eq!(dialling.admits_at(), None);
        dialling.begin(7, host(7), true, Tick::from_ms(11));
        assert!(!dialling.admits(Tick::from_ms(1009)));
        // Whoever opens links and leaves them keeps the others from dialling for a second only.
        assert!(dialling.admits(Tick::from_ms(1010)));
        assert_eq!(dialling.began.len(), FRESH_MAX, "they are there all the same");
    }

    #[test]
    fn collected_offers_keep_nobody_waiting() {
        let mut dialling = Dialling::default();
        for sid in 1..=1000 {
            dialling.begin(sid, host(sid), false, Tick::from_ms(10));
        }
        assert!(dialling.admits(Tick::from_ms(10)));
        assert_eq!(dialling.admits_at(), None);
    }

    #[test]
    fn an_offer_that_nobody_takes_is_soon_forgotten() {
        let mut dialling = Dialling::default();
        for _ in 0..FRESH_MAX {
            dialling.offered(Tick::from_ms(10));
        }
        assert!(!dialling.admits(Tick::from_ms(109)));
        assert_eq!(dialling.admits_at(), Some(Tick::from_ms(110)));
        assert!(dialling.admits(Tick::from_ms(110)));
    }

    #[test]
    fn the_oldest_link_gives_way_only_when_there_are_too_many() {
        let mut dialling = Dialling::default();
        for sid in 1..=u16::try_from(DIALLING_MAX).unwrap() {
            assert_eq!(dialling.giving_way(host(sid)), None);
            let line = Attachment { vlans: Vlans { outer: sid % 2, inner: 0 }, ..host(sid) };
            dialling.begin(sid, line, true, Tick::from_ms(sid.into()));
        }
        let on = |outer| Attachment { vlans: Vlans { outer, inner: 0 }, ..host(9999) };
        assert_eq!(dialling.giving_way(on(0)), Some(2), "a line fills its own share first");
        assert_eq!(dialling.giving_way(on(7)), Some(1));
        dialling.end(1);
        assert_eq!(dialling.giving_way(on(7)), None);
        assert_eq!(dialling.of(on(0)).count(), 0);
        let second = Attachment { mac: host(2).mac, ..on(0) };
        assert_eq!(dialling.of(second).collect::<Vec<_>>(), [2]);
        assert_eq!(dialling.of(Attachment { mac: host(1).mac, ..on(1) }).count(), 0);
    }
}
