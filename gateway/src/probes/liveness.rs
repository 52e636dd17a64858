//! Subscriber liveness: the faults of an access port that probes between the nodes cannot show.

use model::Tick;
use std::collections::BTreeMap;
use std::time::Duration;

/// The VLANs that are examined at a time.
const VLANS_MAX: usize = 20;
/// The subscribers of a VLAN are asked if none was heard for this long.
const VLAN_QUIET: Duration = Duration::from_secs(1);
/// Unanswered rounds after which the active node tells the others that it lacks the VLAN, before they blame themselves.
const VLAN_NOTICE_ROUNDS: u32 = 3;
/// Unanswered rounds after which the port lacks the VLAN.
const VLAN_ROUNDS: u32 = 10;
/// The subscribers of a whole port are asked if none was heard for this long.
const PORT_QUIET: Duration = Duration::from_secs(10);
/// Unanswered rounds after which the port has lost its subscribers.
const PORT_ROUNDS: u32 = 75;
/// The subscribers of a quiet port are asked once in this many rounds.
const ASK_EVERY: u32 = 5;
/// The silence of fewer subscribers than this proves nothing, because they may all be switched off.
pub(super) const SUBSCRIBERS_MIN: usize = 4;

#[derive(Default)]
pub(super) struct Liveness {
    /// Unanswered rounds in each outer VLAN in which the other nodes do not reply.
    vlans: BTreeMap<u16, u32>,
    /// Whether a subscriber has been heard in one of these VLANs, which the other end therefore lacks.
    hears_missing_vlan: bool,
    /// Unanswered rounds of the whole port.
    port: u32,
}

fn is_quiet(heard_at: Option<Tick>, limit: Duration, now: Tick) -> bool {
    heard_at.is_none_or(|at| at + limit <= now)
}

impl Liveness {
    /// Takes the VLANs without replies and when each was last heard. Returns those whose subscribers to ask.
    pub(super) fn vlans_to_ask(
        &mut self,
        missing: impl Iterator<Item = (u16, Option<Tick>)>,
        now: Tick,
    ) -> Vec<u16> {
        // A VLAN that is no longer quiet loses its count.
        let before = std::mem::take(&mut self.vlans);
        self.hears_missing_vlan = false;
        for (vlan, heard_at) in missing.take(VLANS_MAX) {
            if is_quiet(heard_at, VLAN_QUIET, now) {
                let rounds = before.get(&vlan).copied().unwrap_or(0);
                self.vlans.insert(vlan, rounds.saturating_add(1));
            } else {
                self.hears_missing_vlan = true;
            }
        }
        self.vlans.keys().copied().collect()
    }

    /// Returns whether to ask the port's subscribers, of whom `subscribers` must answer.
    pub(super) fn asks_port(
        &mut self,
        subscribers: usize,
        heard_at: Option<Tick>,
        now: Tick,
    ) -> bool {
        let is_unheard = subscribers >= SUBSCRIBERS_MIN && is_quiet(heard_at, PORT_QUIET, now);
        self.port = if is_unheard { self.port.wrapping_add(1) } else { 0 };
        self.port % ASK_EVERY == 1
    }

    /// Returns the outer VLANs in which neither a node nor a subscriber answers.
    pub(super) fn lacking_vlans(&self) -> impl Iterator<Item = u16> + '_ {
        self.vlans.iter().filter(|(_, rounds)| **rounds > VLAN_ROUNDS).map(|(vlan, _)| *vlan)
    }

    /// Returns whether no subscriber answers in any VLAN in which no node replies. If they answer in one,
    /// the other node lacks that VLAN, and the subscribers of the rest may just be switched off.
    pub(super) fn explains_missing_vlans(&self) -> bool {
        let are_all_unanswered = self.vlans.values().all(|rounds| *rounds > VLAN_NOTICE_ROUNDS);
        !self.vlans.is_empty() && are_all_unanswered && !self.hears_missing_vlan
    }

    /// Returns whether the port's subscribers are being asked, because they have all been quiet.
    pub(super) fn is_port_quiet(&self) -> bool {
        self.port > 0
    }

    /// Returns whether no subscriber of the port answers.
    pub(super) fn has_lost_subscribers(&self) -> bool {
        self.port > PORT_ROUNDS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vlan_is_lacking_only_at_the_end_that_hears_no_subscriber_in_it() {
        let mut liveness = Liveness::default();
        for round in 0..=VLAN_ROUNDS {
            assert_eq!(liveness.lacking_vlans().count(), 0);
            let now = Tick::from_ms(5_000 + 200 * u64::from(round));
            assert_eq!(
                liveness.vlans_to_ask([(100, None), (200, Some(now))].into_iter(), now),
                [100]
            );
        }
        assert_eq!(Vec::from_iter(liveness.lacking_vlans()), [100]);
        assert!(!liveness.explains_missing_vlans(), "the other node lacks VLAN 200");
        liveness.vlans_to_ask([(100, None)].into_iter(), Tick::from_ms(8_000));
        assert!(liveness.explains_missing_vlans());
        liveness.vlans_to_ask(std::iter::empty(), Tick::from_ms(9_000));
        assert_eq!(liveness.lacking_vlans().count(), 0);
    }

    #[test]
    fn subscribers_are_lost_only_if_several_were_asked_in_vain() {
        let now = Tick::from_ms(60_000);
        // subscribers, when one was last heard, questions in 100 rounds
        for (subscribers, heard_at, want) in [(4, None, 20), (3, None, 0), (4, Some(now), 0)] {
            let mut liveness = Liveness::default();
            let asked = (0..100).filter(|_| liveness.asks_port(subscribers, heard_at, now)).count();
            assert_eq!((asked, liveness.has_lost_subscribers()), (want, want > 0));
        }
    }
}
