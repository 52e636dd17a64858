//! Decides which traps are due. One that cannot be sent yet stays due.

use super::mib::{Mib, ProblemChange};
use agentx::Notification;
use api::types::problem::Problem;
use model::{Epoch, GroupId, Tick, UnixMs};
use raft_store::Takeover;
use std::collections::BTreeMap;
use std::time::Duration;

/// Time for which a problem must last before it is reported: longer than one round of the health checks.
const PROBLEM_DELAY: Duration = Duration::from_secs(7);

/// The states that this node has reported.
#[derive(Debug)]
pub(super) struct Traps {
    /// Earlier takeovers are not reported.
    since: UnixMs,
    epochs: BTreeMap<GroupId, Epoch>,
    /// When each current problem appeared, by its cause.
    seen: BTreeMap<String, Tick>,
    raised: BTreeMap<String, Problem>,
}

impl Traps {
    pub(super) fn new(since: UnixMs) -> Self {
        Self { since, epochs: BTreeMap::new(), seen: BTreeMap::new(), raised: BTreeMap::new() }
    }

    /// Reports the new ones of `takeovers`, which are oldest first. `send` returns whether it has taken a trap.
    pub(super) fn failovers<'a>(
        &mut self,
        takeovers: impl Iterator<Item = &'a Takeover>,
        mib: &Mib,
        send: &mut impl FnMut(Notification) -> bool,
    ) {
        for takeover in takeovers.filter(|one| one.at >= self.since && one.from.is_some()) {
            if self.epochs.get(&takeover.group) < Some(&takeover.epoch) {
                if !send(mib.failover(takeover)) {
                    return;
                }
                self.epochs.insert(takeover.group, takeover.epoch);
            }
        }
    }

    /// Reports the problems that have lasted long enough, have changed their severity, or have ended.
    pub(super) fn problems(
        &mut self,
        current: &[Problem],
        now: Tick,
        mib: &Mib,
        send: &mut impl FnMut(Notification) -> bool,
    ) {
        // Of several problems with one cause, the most urgent comes first and counts.
        let current = BTreeMap::from_iter(current.iter().rev().map(|one| (&one.cause, one)));
        self.seen.retain(|cause, _| current.contains_key(cause));
        // A problem that has ended stays raised until its trap is sent.
        self.raised.retain(|cause, problem| {
            current.contains_key(cause) || !send(mib.problem(ProblemChange::Cleared, problem))
        });
        for (cause, problem) in current {
            let lasts = now.since(*self.seen.entry(cause.clone()).or_insert(now)) >= PROBLEM_DELAY;
            let is_new = self.raised.get(cause).is_none_or(|old| old.severity != problem.severity);
            if lasts && is_new && send(mib.problem(ProblemChange::Raised, problem)) {
                self.raised.insert(cause.clone(), problem.clone());
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use agentx::{Oid, Value};
    use api::types::problem::HealthCheck;

    pub(in crate::monitoring::snmp) fn takeover(epoch: u64, at_ms: u64) -> Takeover {
        Takeover {
            at: UnixMs(at_ms),
            group: GroupId(1),
            epoch: Epoch(epoch),
            group_name: "south".to_owned(),
            from: Some("bng2".to_owned()),
            to: "bng1".to_owned(),
            reason: Some(model::MoveReason::OwnerLost),
            gap: None,
        }
    }

    #[test]
    fn a_failover_is_sent_once_when_snmpd_is_there_unless_it_precedes_the_start() {
        let (mut traps, mib) = (Traps::new(UnixMs(1000)), Mib(Oid::new(&[1])));
        let all = [takeover(1, 999), takeover(2, 1000), takeover(3, 5000)];
        for (room, want) in [(0, &[][..]), (1, &[2]), (9, &[3]), (9, &[])] {
            let mut epochs = Vec::new();
            traps.failovers(all.iter(), &mib, &mut |trap| {
                let has_room = epochs.len() < room;
                epochs.extend(has_room.then(|| trap.varbinds[1].1.clone()));
                has_room
            });
            assert_eq!(epochs, Vec::from_iter(want.iter().copied().map(Value::Gauge32)), "{room}");
        }
    }

    #[test]
    fn only_a_lasting_problem_is_sent_to_snmpd_and_then_its_escalation_and_its_end() {
        let (mut traps, mib) = (Traps::new(UnixMs(0)), Mib(Oid::new(&[1])));
        let mut sent = Vec::new();
        for second in 0..40 {
            let problem = HealthCheck::Pools.warning("full", "").critical_if(second >= 20);
            let exists = (1..6).contains(&second) || (10..25).contains(&second);
            let is_attached = !(24..30).contains(&second);
            let (current, now) = (Vec::from_iter(exists.then_some(problem)), second * 1000);
            traps.problems(&current, Tick::from_ms(now), &mib, &mut |trap| {
                sent.extend(is_attached.then(|| format!("{second} {}", trap.name)));
                is_attached
            });
        }
        assert_eq!(sent, ["17 .1.0.2", "20 .1.0.2", "30 .1.0.3"]);
    }
}
