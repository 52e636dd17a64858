//! Holds: when one more failure would cost the quorum, the active node obtains the right to forward without one.
//!
//! The active node proposes, renews and ends its own holds. Every node also ends a hold that was not renewed for its
//! whole duration. `quorum_lease` explains why this is safe.
//!
//! The active node, or owner, of a group forwards while its fence, a deadline in the kernel, is open. Normally it
//! renews a short lease for that, and a majority of the voters promises to let no other node forward. The epoch counts
//! a group's owners. A voter promises nothing during its quarantine, just after its start. A hold is an entry in the
//! Raft log, and no other node takes over while it lasts. A forced hold, or extension, is an operator's order to one
//! node, and is not in the log.

mod error;
pub mod unheard;

pub use error::HoldError;

use context::eligibility::Fault;
use context::lease::{self, LeaseStatus};
use context::peer::request::{ExtendHold, ReleaseHold};
use context::{NodeContext, clock};
use model::{Epoch, GroupId, NodeId, Revision, Tick, UnixMs};
use quorum_lease::{HoldGrant, Membership, Timing};
use raft_store::{Command, HoldEnd, HoldRequest, State};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::watch;
use tracing::{debug, error, info, warn};

/// How often the conditions are checked when the lease status does not change.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for committing a hold or its end, and for the owner's response.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A hold is renewed after this fraction of its duration, so that nearly all of it remains when the quorum is lost.
const RENEWALS_PER_HOLD: u32 = 60;
const RENEW_MIN: Duration = Duration::from_secs(1);
/// After giving up a hold, a node leaves this much time for the switchover that needed it.
const PAUSE: Duration = Duration::from_secs(3);
/// A leader that is missing for less than this is taken for an election, and is not reported.
const ELECTION_MAX: Duration = Duration::from_secs(5);

/// Returns whether one more failure would cost the quorum, counting the voters silent for `after` as failed.
fn is_at_risk(
    membership: &Membership,
    silent: &BTreeMap<NodeId, Duration>,
    after: Duration,
) -> bool {
    let is_down = |node: NodeId| silent.get(&node).is_some_and(|silence| *silence >= after);
    let voters = membership.nodes();
    let has_failure = voters.iter().any(|node| is_down(*node));
    has_failure
        && voters.iter().any(|next| !membership.has_quorum(|node| node != *next && !is_down(node)))
}

struct Holds {
    context: NodeContext,
    /// The revision of each committed hold, and when this node first saw it.
    seen: BTreeMap<GroupId, (Revision, Tick)>,
    /// When each of this node's holds is next renewed.
    renew_at: BTreeMap<GroupId, Tick>,
    /// When this node last had a quorum, on its own clock and in cluster time.
    quorum_at: (Tick, UnixMs),
    /// Since when there has been a leader during an extension.
    leader_since: Option<Tick>,
    /// The silent voters that the others do not hear either.
    unheard: watch::Receiver<BTreeSet<NodeId>>,
}

/// Runs on every node until the lease thread ends.
pub async fn run(context: NodeContext) {
    let (publish, unheard) = watch::channel(BTreeSet::new());
    let quorum_at = (clock::now(), context.store.now());
    let holds = Holds {
        context: context.clone(),
        seen: BTreeMap::new(),
        renew_at: BTreeMap::new(),
        quorum_at,
        leader_since: None,
        unheard,
    };
    tokio::select! {
        () = holds.run() => {}
        () = unheard::run(&context, &publish) => {}
    }
}

impl Holds {
    async fn run(mut self) {
        let mut lease = self.context.lease.status();
        loop {
            let status = lease.borrow_and_update().clone();
            self.step(&status).await;
            tokio::select! {
                changed = lease.changed() => if changed.is_err() { return },
                () = clock::until(Some(clock::now() + POLL_INTERVAL)) => {}
            }
        }
    }

    /// Ends the holds that are not needed or have expired, and starts or renews this node's own.
    async fn step(&mut self, lease: &LeaseStatus) {
        let state = self.context.store.state();
        // Read after the state, so that no hold counts as seen before it was applied.
        let now = clock::now();
        self.observe_holds(&state, now);
        self.renew_at.retain(|group, _| lease.open.contains_key(group));
        let has_quorum = self.check_quorum(lease, now);
        // A forced hold only bridges the time without a quorum. It is handed back before any ordinary hold is managed.
        let is_forced = !lease.forced.is_empty();
        if is_forced && self.context.store.has_leader() {
            self.leader_since.get_or_insert(now);
        } else {
            self.leader_since = None;
        }
        if is_forced {
            // Even under the slowest timer profile, every voter has left its quarantine by then.
            let is_overdue =
                self.leader_since.is_some_and(|at| now >= at + 2 * Timing::WAN.quarantine());
            return end_forced(&self.context, lease, is_overdue).await;
        }
        // A hold starts and ends with an entry in the Raft log, which needs a quorum.
        if !has_quorum {
            return;
        }

        let is_wanted = self.is_wanted(&state, lease, now);
        for hold in state.holds() {
            let HoldRequest { group, node, epoch, duration_s } = hold.request;
            let since = self.seen.get(&group).map_or(now, |(_, since)| *since);
            if node == self.context.me {
                let is_forwarding = lease.open.get(&group) == Some(&epoch);
                // A hold blocks every takeover, so it must not outlast the risk or this node's forwarding.
                if !is_wanted || !is_forwarding {
                    self.end_own(group).await;
                }
            } else if now >= since + Duration::from_secs(duration_s.into()) {
                // The holder counts from its proposal, which was earlier, so the hold is over there too.
                let end = Command::EndHold(HoldEnd { group, up_to: hold.revision });
                if commit(&self.context, end).await.is_ok() {
                    warn!(event = "TANDEM-HOLD-EXPIRED", %group, %node, "the active node did not renew its hold; another node may take over");
                }
            }
        }

        // A new hold would block the switchover for which this node has just given one up.
        if is_wanted && lease.hold_ended_at.is_none_or(|at| at + PAUSE <= now) {
            for (group, epoch) in &lease.open {
                // A group without an entry has no request yet, so its first one is due at once.
                if self.renew_at.get(group).is_none_or(|at| *at <= now) {
                    self.request(&state, *group, *epoch).await;
                }
            }
        }
    }

    /// Records when this node first saw each hold. A renewal has a new revision, and so starts the time again.
    fn observe_holds(&mut self, state: &State, now: Tick) {
        let mut seen = BTreeMap::new();
        for hold in state.holds() {
            let group = hold.request.group;
            let seen_at = match self.seen.get(&group) {
                Some(&(revision, at)) if revision == hold.revision => at,
                Some(_) | None => now,
            };
            seen.insert(group, (hold.revision, seen_at));
        }
        self.seen = seen;
    }

    /// Returns whether this node should have a hold on its groups.
    fn is_wanted(&self, state: &State, lease: &LeaseStatus, now: Tick) -> bool {
        let settings = self.context.config.hold;
        if settings.duration_s == 0 || lease.silent.is_empty() {
            return false;
        }
        let membership = membership(&self.context);
        // A drain announces that a node is about to stop. The wait is only for voters that may be back shortly.
        let is_expected = state.holds().any(|hold| hold.request.node == self.context.me)
            || membership.nodes().into_iter().any(|node| state.is_drained(node));
        let after = if is_expected { Duration::ZERO } else { settings.after };
        // A voter that the others still hear does not count as failed: they keep their quorum with it.
        let down = lease.silent.iter().filter(|(node, _)| self.unheard.borrow().contains(node));
        let silent = down.map(|(node, since)| (*node, now.since(*since))).collect();
        is_at_risk(&membership, &silent, after)
    }

    /// Starts or renews a hold.
    async fn request(&mut self, state: &State, group: GroupId, epoch: Epoch) {
        let node = self.context.me;
        let duration_s = self.context.config.hold.duration_s;
        let proposed_at = clock::now();
        let duration = Duration::from_secs(duration_s.into());
        let request = Command::Hold(HoldRequest { group, node, epoch, duration_s });
        let pause = match commit(&self.context, request).await {
            Ok(revision) => {
                self.context.lease.hold(HoldGrant {
                    group,
                    epoch,
                    revision,
                    proposed_at,
                    duration,
                });
                if state.hold(group).is_none() {
                    warn!(event = "TANDEM-HOLD-STARTED", %group, duration_s, "one more failure would cost the quorum; this node may then go on forwarding without one");
                }
                (duration / RENEWALS_PER_HOLD).max(RENEW_MIN)
            }
            Err(error) => {
                debug!(%group, %error, "cannot commit a hold; retrying");
                RENEW_MIN
            }
        };
        self.renew_at.insert(group, clock::now() + pause);
    }

    async fn end_own(&mut self, group: GroupId) {
        self.renew_at.remove(&group);
        if let Err(error) = release(&self.context, group).await {
            debug!(%group, %error, "cannot end the hold; retrying");
        }
    }

    /// Returns whether there is a quorum, and reports the start and end of forwarding without one.
    fn check_quorum(&mut self, lease: &LeaseStatus, now: Tick) -> bool {
        let has_votes = has_votes(&self.context, lease);
        let has_quorum = has_votes && self.context.store.has_leader();
        if has_quorum {
            self.quorum_at = (now, self.context.store.now());
        }

        // While the voters respond, a leader that is missing only briefly is an ordinary election.
        let is_lost = !has_votes || now >= self.quorum_at.0 + ELECTION_MAX;
        let is_alone = is_lost && !lease.open.is_empty();
        let since = &self.context.no_quorum_since;
        if is_alone != since.borrow().is_some() {
            since.send_replace(if is_alone { Some(self.quorum_at.1) } else { None });
            if is_alone {
                error!(
                    event = "TANDEM-NO-QUORUM",
                    "forwarding without a quorum: no logins, changes or failover until a majority of the members works again"
                );
            } else if has_quorum {
                info!(event = "TANDEM-QUORUM-RESTORED", "the cluster has a quorum again");
            }
        }
        has_quorum
    }
}

fn membership(context: &NodeContext) -> Membership {
    lease::membership(&context.store.status().borrow().membership)
}

/// Returns whether the voters that answer this node's renewals form a quorum. True on a standby.
fn has_votes(context: &NodeContext, lease: &LeaseStatus) -> bool {
    lease.silent.is_empty()
        || membership(context).has_quorum(|node| !lease.silent.contains_key(&node))
}

/// Commits a command and returns its revision. It has no request ID, because a deduplicated retry would report a later
/// revision than the one that took effect.
async fn commit(context: &NodeContext, command: Command) -> Result<Revision, HoldError> {
    let proposed = tokio::time::timeout(TIMEOUT, context.store.propose(command)).await;
    Ok(proposed??.accepted()?.revision)
}

/// Hands the groups that an operator forced open back to the quorum. `is_overdue` says that all voters could promise by now.
async fn end_forced(context: &NodeContext, lease: &LeaseStatus, is_overdue: bool) {
    // The read index proves that the quorum is back, and that the state read below is current.
    if !context.store.has_leader() || context.store.read_index().await.is_err() {
        return;
    }
    let state = context.store.state();
    for (&group, &epoch) in &lease.forced {
        let record = state.group(group);
        let is_own = record.is_some_and(|g| g.owner == Some(context.me) && g.epoch == epoch);
        let has_other_owner = !is_own && record.is_none_or(|g| g.epoch >= epoch);
        // Voters that have just started promise nothing yet, so the fence would close without the forced hold.
        // The wait is limited, because a voter with a forced hold of its own never promises.
        if !has_other_owner && !has_votes(context, lease) && !is_overdue {
            continue;
        }
        // The Raft log names this node as the owner, so the ordinary lease keeps the fence open from now on.
        if is_own {
            context.lease.end_hold(group, Revision(0)).await;
            continue;
        }
        // The operator has declared the former active node down, so its hold must not delay the takeover.
        if let Some(hold) = state.hold(group).filter(|hold| hold.request.epoch < epoch) {
            let end = Command::EndHold(HoldEnd { group, up_to: hold.revision });
            if commit(context, end).await.is_err() {
                continue;
            }
        }
        context.lease.release(group);
    }
}

/// Ends a group's hold, if it has one, with the consent of the node that holds it.
///
/// # Errors
/// That node does not respond, or the end was not committed.
pub async fn release(context: &NodeContext, group: GroupId) -> Result<(), HoldError> {
    let Some(hold) = context.store.state().hold(group).copied() else { return Ok(()) };
    let request = ReleaseHold { group, revision: hold.revision };
    let up_to = context
        .request(hold.request.node, &request, TIMEOUT)
        .await
        .map_err(HoldError::NotReleased)?;
    let revision = commit(context, Command::EndHold(HoldEnd { group, up_to })).await?;
    // A node that lags would otherwise end the hold again and again.
    let mut applied = context.store.applied();
    drop(tokio::time::timeout(TIMEOUT, applied.wait_for(|at| *at >= revision)).await);
    info!(event = "TANDEM-HOLD-ENDED", %group, "the active node gave up its hold");
    Ok(())
}

/// Handles a [`ReleaseHold`].
pub async fn give_up(context: &NodeContext, request: &ReleaseHold) -> Result<Revision, HoldError> {
    let ended = context.lease.end_hold(request.group, request.revision).await;
    ended.ok_or(HoldError::Stopping)
}

/// Handles an [`ExtendHold`]: forces this node's fence open for the requested time. That is safe only if the other
/// nodes are down, which the operator must know. The checks refuse where this node can see otherwise.
pub async fn extend(context: &NodeContext, request: &ExtendHold) -> Result<(), HoldError> {
    let ExtendHold { group, duration_s, by } = request;
    let lease = context.lease.status().borrow().clone();
    // With a quorum, the leader assigns the group safely, so nothing needs forcing. A standby goes on believing in a
    // dead leader for ten elections, so only a read index proves the quorum.
    let is_confirmed = async {
        matches!(tokio::time::timeout(TIMEOUT, context.store.read_index()).await, Ok(Ok(_)))
    };
    if has_votes(context, &lease) && context.store.has_leader() && is_confirmed.await {
        return Err(HoldError::HasQuorum);
    }

    let state = context.store.state();
    let record = state.group(*group).ok_or(HoldError::UnknownGroup)?;
    // An active node that replies to port probes may still be forwarding, and two nodes must not. A forced hold that
    // this node already has may still be changed or ended.
    if let Some(owner) = record.owner
        && context.eligibility.probe_results().borrow().active_peers.contains(&owner)
        && let Some(node) = state.node(owner)
        && !lease.forced.contains_key(group)
    {
        return Err(HoldError::OwnerAlive(node.name.clone()));
    }

    // `refusal` says why this node is not eligible, and `last_resort` that it could forward all the same.
    let own = context.candidate(*group, record.revision).await;
    // A node that was serving is not refused for a passing fault, such as a link that is down.
    let was_serving = lease.holds.contains_key(group) || record.owner == Some(context.me);
    // With `Fault::Firewall` the node cannot read the firewall rules, and would forward traffic that they block.
    let is_safe = context.dataplane.is_some() && !context.eligibility.has(Fault::Firewall);
    let may_serve = own.last_resort || (was_serving && is_safe);
    // A duration of 0 ends the forwarding, which needs no eligibility.
    if let Some(why) = own.obstacle
        && !may_serve
        && *duration_s > 0
    {
        return Err(HoldError::NotEligible(why));
    }

    let until = clock::now() + Duration::from_secs((*duration_s).into());
    // The lease thread refuses while this node's voter has a promise to another node, which may be forwarding.
    if !context.lease.force_hold(*group, record.epoch, until).await {
        return Err(HoldError::LeaseHeld);
    }
    if *duration_s == 0 {
        info!(event = "TANDEM-HOLD-ENDED", %group, by, "an operator ended forwarding without a quorum");
    } else {
        warn!(event = "TANDEM-HOLD-EXTENDED", %group, duration_s, by, "an operator lets this node forward without a quorum");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_is_needed_only_when_failures_have_left_no_vote_to_spare() {
        // voters, seconds of silence of nodes 2, 3, …, whether a hold is needed
        let rows: [(u64, &[u64], bool); 8] = [
            (1, &[], false),
            (2, &[], false),
            (3, &[], false),
            (3, &[59], false),
            (3, &[60], true),
            (3, &[60, 60], true),
            (5, &[60, 59], false),
            (5, &[60, 60], true),
        ];
        for (voters, silences, want) in rows {
            let membership = Membership::uniform(1, (1..=voters).map(NodeId));
            let silent = (2..).map(NodeId).zip(silences.iter().copied().map(Duration::from_secs));
            let got = is_at_risk(&membership, &silent.collect(), Duration::from_secs(60));
            assert_eq!(got, want, "{voters} voters, silent for {silences:?}");
        }
    }
}
