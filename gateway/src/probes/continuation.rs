//! Tells the lease thread whether the other data nodes are silent, for `cluster.without_quorum = "continue"`.
//!
//! With that setting, an active node that has lost its quorum goes on forwarding while no other data node could take
//! over. In turn, a node *announces* itself before a takeover: it says in its replies to port probes that it may take
//! over, for long enough that the active node stops. A *standing* is what a node says of itself in a probe, and a
//! *lease* as a unit of time is the duration of the quorum lease.
//!
//! A *planted* bug is one that tests switch on, to prove that they find it.

use super::{POLL_INTERVAL, peers};
use context::eligibility::Fault;
use context::{NodeContext, clock};
use model::{NodeId, Tick};
use platform::Bug;
use port_probe::Standing;
use quorum_lease::{Others, ProbeRound, Timing};
use raft_store::State;
use status::problem::{HealthCheck, Problem};
use std::collections::BTreeMap;
use std::time::Duration;

/// A node that votes but has not replied for this many leases is not heard on any port, so its silence proves nothing.
const UNHEARD_LEASES: u32 = 10;
/// A node that has started waits this many leases for a renewal to vote on.
const VOTE_LEASES: u32 = 5;
/// The problem is reported after this long, which covers the start of the daemons.
const REPORT_AFTER: Duration = Duration::from_secs(10);

pub(super) struct Continuation {
    timing: Timing,
    /// The nodes that announce themselves before a takeover, each with the time of its last reply.
    replied_at: BTreeMap<NodeId, Tick>,
    /// When all other data nodes were last among them.
    complete_at: Tick,
    started_at: Tick,
}

impl Continuation {
    pub(super) fn new(timing: Timing) -> Self {
        Self {
            timing,
            replied_at: BTreeMap::new(),
            complete_at: clock::now(),
            started_at: clock::now(),
        }
    }

    pub(super) fn interval(&self) -> Duration {
        self.timing.renew.min(POLL_INTERVAL)
    }

    /// Returns what this node says of itself in its probes.
    ///
    /// A node that has just started offers to take over only after it has voted for the active node, or has waited for
    /// that. The active node would otherwise stop before it has a lease again.
    pub(super) fn standing(&self, context: &NodeContext, is_active: bool) -> Standing {
        let has_voted = !context.lease.status().borrow().promises.is_empty();
        let has_waited = clock::now() >= self.started_at + VOTE_LEASES * self.timing.lease;
        let may_take_over = is_active || (context.store.has_leader() && (has_voted || has_waited));
        let lease_ms = u32::try_from(self.timing.lease.as_millis()).unwrap_or(u32::MAX);
        Standing { lease_ms, may_take_over, ..Standing::default() }
    }

    /// Passes a round to the lease thread: this node's standing in it, and the replies that it has read.
    pub(super) fn finish_round(
        &mut self,
        context: &NodeContext,
        state: &State,
        own: Standing,
        replies: &[(NodeId, Standing)],
        began_at: Tick,
    ) {
        let now = clock::now();
        // A node's silence counts only if it announces itself before a takeover, with the same lease duration. A node
        // that does not announce itself reports a duration of 0.
        for (node, standing) in replies {
            if standing.lease_ms == own.lease_ms {
                self.replied_at.insert(*node, now);
            } else {
                self.replied_at.remove(node);
            }
        }

        let lease = context.lease.status();
        let has_no_carrier = context.eligibility.has(Fault::Carrier);
        self.replied_at.retain(|node, at| {
            let is_recent = now < *at + UNHEARD_LEASES * self.timing.lease;
            // If this node lost its carrier just when the replies stopped, the other node is more likely running than
            // not. Forgetting that node keeps its silence from counting.
            let is_cut_off = has_no_carrier && now < *at + 2 * self.timing.lease;
            // A node that still votes but has stopped replying is running unheard, so its silence proves nothing.
            // `silent` has the voters that no longer answer lease renewals either. Those are kept, however long ago
            // they replied.
            !is_cut_off && (is_recent || lease.borrow().silent.contains_key(node))
        });

        // The others count as silent only if each of them could be heard, and none that may take over has replied.
        // Otherwise two nodes could forward for the same group.
        let mut peers = peers(state, context.me).peekable();
        let is_complete =
            peers.peek().is_some() && peers.all(|node| self.replied_at.contains_key(&node.id));
        if is_complete {
            self.complete_at = now;
        }
        let has_replied = replies.iter().any(|(_, other)| other.may_take_over);
        let is_present =
            !is_complete || (has_replied && !Bug::ContinuesWhileOthersReply.is_planted());
        let others = if is_present { Others::Present } else { Others::Silent };
        // The lease thread opens a closed fence only after this node has announced itself for long enough.
        let is_announced = own.may_take_over;
        context.lease.on_probe_round(ProbeRound { began_at, ended_at: now, is_announced, others });
    }

    /// Reports that an active node would stop without a quorum, despite the setting.
    pub(super) fn problem(&self, context: &NodeContext, state: &State) -> Option<Problem> {
        let is_active = !context.lease.status().borrow().open.is_empty();
        let unheard =
            peers(state, context.me).find(|node| !self.replied_at.contains_key(&node.id))?;
        if !is_active || clock::now() < self.complete_at + REPORT_AFTER {
            return None;
        }
        let cause = format!("{} would not continue without a quorum", context.config.name);
        let next_step = format!(
            "It must hear {} on an access or core port, with the same cluster.without_quorum and cluster.profile.",
            unheard.name
        );
        Some(HealthCheck::Quorum.warning(cause, next_step))
    }
}
