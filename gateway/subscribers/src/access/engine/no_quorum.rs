//! Service while the fence is open but nothing can be committed: Raft has no quorum, or this node's store has failed.
//!
//! Established sessions continue, and nothing new is promised. New subscribers get no answer, LCP echo timeouts pause,
//! and no proposal leaves the engine.

use super::{Engine, Output, Pending};
use crate::proposer::OpOutcome;
use ether::{Frame, ethertype};
use model::{SessionId, Tick, UnixMs};
use raft_store::{SessionOp, State};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long commits must be impossible before the quorum counts as lost. Proposals outlast a shorter election.
pub(super) const LOST_AFTER: Duration = Duration::from_secs(5);
/// Maximum postponed ends of sessions that one [`Engine::on_quorum`] proposes, so that renewals find room in the queue.
const ENDS_MAX: usize = 256;

/// Whether the engine's proposals can commit.
#[derive(Debug, Default)]
pub(in crate::access) struct Quorum {
    /// Since when proposals cannot commit.
    missing_since: Option<Tick>,
    /// While the quorum counts as lost, a recent instant in local and in cluster time.
    lost: Option<(Tick, UnixMs)>,
    /// The ends of PPPoE sessions whose links have closed in the meantime: at most one per session.
    ends: BTreeMap<SessionId, SessionOp>,
}

impl Quorum {
    pub(in crate::access) fn is_lost(&self) -> bool {
        self.lost.is_some()
    }

    /// Returns the cluster time while the quorum is lost. The time in the state stands still then.
    pub(in crate::access) fn time_while_lost(&self, now: Tick) -> Option<UnixMs> {
        let (at, wall) = self.lost?;
        Some(UnixMs(wall.0.saturating_add(now.as_ms().saturating_sub(at.as_ms()))))
    }
}

/// Returns whether a frame is a PADI or a PADR.
pub(super) fn starts_pppoe_session(frame: &Frame<'_>) -> bool {
    let codes = [pppoe::Code::Padi.octet(), pppoe::Code::Padr.octet()];
    frame.ethertype == ethertype::PPPOE_DISCOVERY
        && frame.payload.get(1).is_some_and(|code| codes.contains(code))
}

impl Engine {
    /// Records whether this node can commit. Call it several times a second. `wall` is cluster time.
    pub fn on_quorum(&mut self, can_commit: bool, now: Tick, wall: UnixMs) {
        let quorum = &mut self.wire.quorum;
        if !can_commit {
            let since = *quorum.missing_since.get_or_insert(now);
            quorum.lost = if now.since(since) >= LOST_AFTER { Some((now, wall)) } else { None };
            return;
        }

        quorum.missing_since = None;
        quorum.lost = None;
        for _ in 0..ENDS_MAX {
            let Some((session, op)) = self.wire.quorum.ends.pop_first() else { return };
            self.wire.propose(Pending::Down { session }, op);
        }
    }

    /// Removes all proposals from the output while the quorum is lost. The end of a PPPoE session is postponed. Any
    /// other proposal fails at once, because the client repeats its request, or may have changed its mind when the
    /// quorum returns.
    pub(super) fn withhold_proposals(&mut self, state: &State, now: Tick) {
        // A failed proposal can cause further proposals.
        while self.wire.quorum.is_lost() {
            let withheld: Vec<Output> = self
                .wire
                .output
                .extract_if(.., |output| matches!(output, Output::Propose { .. }))
                .collect();
            if withheld.is_empty() {
                return;
            }
            for output in withheld {
                let Output::Propose { pending, op } = output else { continue };
                if let Pending::Down { session } = pending {
                    self.wire.quorum.ends.entry(session).or_insert(op);
                } else {
                    self.on_outcome(pending, &OpOutcome::Unknown, state, now);
                }
            }
        }
    }
}
