//! Cluster time, maintained by the leader: expires sessions, compares cluster time with the members' wall clocks, and
//! corrects it on an operator's request.
//!
//! A correction must not end a DHCP lease early, because the client relies on the lease time it was given. If cluster
//! time is ahead, it is held back and leases last longer. If it is behind, it steps forward and existing leases are
//! extended by the step. The same applies after a full cluster outage, whose length only the wall clocks can give.
//!
//! Leases also outlast a time in which their clients cannot renew; see [`pause`].
//!
//! Cluster time is the replicated clock in which sessions and leases end. It never steps back, and does not follow a
//! wall clock that is set. An offset is how far a wall clock is ahead of it, in milliseconds.

mod offsets;
mod pause;

pub use offsets::Offsets;

use context::settings::document;
use context::{NodeContext, clock};
use model::{Collection, DownReason, NodeId, Revision, SessionId, SessionKind, UnixMs};
use pause::ExpiryPause;
use raft_store::{Command, DocumentBatch, Expect, ProposeError, State};
use serde::{Deserialize, Serialize};
use status::clock::ClockInfo;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tracing::{info, warn};

/// Interval between expiry checks.
const EXPIRE_INTERVAL: Duration = Duration::from_secs(1);
/// Clocks are compared once per this many expiry checks.
const COMPARE_EVERY: u64 = 10;
/// Clocks within this many milliseconds of each other agree.
const AGREE_MS: i64 = 5_000;
/// A wall clock or cluster time that is off by this many milliseconds is logged.
pub const WARN_OFFSET_MS: i64 = 30_000;
/// Cluster time within this many milliseconds of the wall clocks needs no correction.
const TOLERANCE_MS: i64 = 1_000;
/// A full cluster outage shorter than this, by the wall clocks, does not extend leases.
const OUTAGE_MIN: Duration = Duration::from_secs(60);
/// Maximum sessions expired per check while other leases are extended.
const EXPIRE_BATCH_MAX: usize = 256;
/// Upper bound for a step: ten years. Some clusters stored the time since 1970 as a step at bootstrap.
const STEP_MAX_MS: u64 = 10 * 365 * 86_400_000;
/// Key of [`Plan`] in [`Collection::Setting`].
const KEY: &str = "clock";
/// Key in [`Collection::Config`] of a commit that rolls back unless confirmed in time.
const CONFIRM_KEY: &str = "confirm";

/// Correction state of cluster time. Replicated, so that the next leader can continue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// An operator has requested a correction.
    #[serde(rename = "asked")]
    pub requested: bool,
    /// Total forward step. Leases not modified after this document are extended by it.
    #[serde(default)]
    pub stepped_ms: u64,
}

impl Plan {
    /// Returns the stored plan, or the default if there is none.
    pub fn of(state: &State) -> Self {
        Self::with_revision(state).0
    }

    /// Returns the plan and the revision at which it was written.
    fn with_revision(state: &State) -> (Self, Revision) {
        let document = state.document(Collection::Setting, KEY);
        let plan = document.and_then(|found| Some((document::read(found)?, found.modified)));
        let (plan, since): (Self, _) = plan.unwrap_or_default();
        let stepped_ms = if plan.stepped_ms < STEP_MAX_MS { plan.stepped_ms } else { 0 };
        (Self { stepped_ms, ..plan }, since)
    }

    /// Returns the operation that stores the plan.
    pub fn op(&self) -> raft_store::DocumentOp {
        document::put(Collection::Setting, KEY, self, Expect::Any)
    }

    fn after_step(self, step: Duration) -> Self {
        let step_ms = u64::try_from(step.as_millis()).unwrap_or(u64::MAX);
        Self { stepped_ms: self.stepped_ms.saturating_add(step_ms), ..self }
    }
}

/// The sessions to expire, out of those whose end has passed in cluster time.
#[derive(Debug, PartialEq, Eq)]
enum Expired {
    /// All of them.
    All,
    /// Only these. The others hold leases that were extended by a forward step, or whose expiry is paused.
    Only(Vec<ExpiredSession>),
}

/// An expired session and its revision. The client may still renew before the expiry is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ExpiredSession {
    session: SessionId,
    revision: Revision,
    reason: DownReason,
}

impl ExpiredSession {
    fn command(self) -> Command {
        let Self { session, revision, reason } = self;
        let check = Command::CheckSession { session, revision };
        let also = vec![check, Command::Disconnect { session, reason }];
        Command::Documents(DocumentBatch { ops: Vec::new(), also })
    }
}

/// Separates expired sessions from leases that were extended by a forward step, or whose expiry is paused.
fn expired(state: &State, pause: &ExpiryPause, now: UnixMs) -> Expired {
    let (plan, since) = Plan::with_revision(state);
    if plan.stepped_ms == 0 && !pause.holds_any(now) {
        return Expired::All;
    }
    let mut expired = Vec::new();
    let mut all = true;
    for session in state.sessions() {
        let Some(end) = session.ends_at().filter(|end| *end <= now) else { continue };
        let is_lease = matches!(session.kind, SessionKind::Dhcp(_));
        // A lease that was renewed after the step already has its end in the corrected time.
        let is_extended =
            session.modified <= since && end.0.saturating_add(plan.stepped_ms) > now.0;
        if is_lease && (is_extended || pause.holds(session.group, now)) {
            all = false;
        } else {
            let reason = if is_lease { DownReason::Expired } else { DownReason::SessionTimeout };
            expired.push(ExpiredSession {
                session: session.id,
                revision: session.modified,
                reason,
            });
        }
    }
    if all { Expired::All } else { Expired::Only(expired) }
}

/// Returns the median offset of the members' wall clocks from cluster time, if a majority agrees on it.
pub(crate) fn majority_offset(clocks: &BTreeMap<NodeId, i64>, members: usize) -> Option<i64> {
    let mut sorted: Vec<_> = clocks.values().copied().collect();
    sorted.sort_unstable();
    let median = *sorted.get(sorted.len().saturating_sub(1) / 2)?;
    let agree = sorted.iter().filter(|offset| offset.abs_diff(median) <= AGREE_MS.unsigned_abs());
    (2 * agree.count() > members).then_some(median)
}

/// Returns whether a DHCP lease has not been renewed after the revision `since`.
fn has_lease_from(state: &State, since: Revision) -> bool {
    state
        .sessions()
        .any(|session| matches!(session.kind, SessionKind::Dhcp(_)) && session.modified <= since)
}

fn is_synchronised() -> bool {
    platform::simulated().is_some() || dataplane::clock_is_synchronised()
}

/// Returns the clock status for the API.
pub async fn status(context: &NodeContext) -> ClockInfo {
    let clocks = context.store.clocks().await;
    let state = context.store.state();
    let plan = Plan::of(&state);
    let now = context.store.now();
    let seconds = |ms: i64| ms / 1000;
    ClockInfo {
        time: now.as_secs(),
        offset_s: majority_offset(&clocks, state.nodes().count()).map(seconds),
        is_being_set: plan.requested,
        leases_longer_s: plan.stepped_ms / 1000,
        synchronised: is_synchronised(),
        nodes: state
            .nodes()
            .map(|node| status::clock::NodeClock {
                name: node.name.clone(),
                offset_s: clocks.get(&node.id).copied().map(seconds),
            })
            .collect(),
    }
}

/// Maintains cluster time for the life of the node.
pub async fn run(context: NodeContext) {
    let mut timekeeper = Timekeeper {
        context,
        wrong_clocks: BTreeSet::new(),
        is_wrong_logged: false,
        pause: ExpiryPause::default(),
        is_pause_logged: false,
        verified_at: None,
        last_offset: None,
    };
    for round in 0..=u64::MAX {
        clock::until(Some(clock::now() + EXPIRE_INTERVAL)).await;
        timekeeper.observe();
        // Every node observes outages, because any may lead afterwards. Only the leader expires sessions and corrects
        // the time, and only once it has applied the log, since an old state lacks the latest renewals.
        if !timekeeper.context.store.status().borrow().is_caught_up_leader() {
            // End any slowing of cluster time that this node began as leader. The next leader may correct the time, so
            // the last offset is no basis for detecting a jump either.
            timekeeper.context.store.hold_time(false);
            timekeeper.last_offset = None;
            continue;
        }
        let done = async {
            let full_scan = round.is_multiple_of(COMPARE_EVERY);
            if full_scan {
                timekeeper.compare().await?;
            }
            timekeeper.expire(full_scan).await
        };
        if let Err(error) = done.await {
            warn!(%error, "cannot expire leases; retrying");
        }
    }
}

struct Timekeeper {
    context: NodeContext,
    /// Members whose clocks have been logged as wrong.
    wrong_clocks: BTreeSet<NodeId>,
    /// Whether cluster time has been logged as wrong.
    is_wrong_logged: bool,
    pause: ExpiryPause,
    /// Whether the current pause has been logged.
    is_pause_logged: bool,
    /// When the cluster time last matched this node's synchronised clock, or else when this node first learned it.
    verified_at: Option<UnixMs>,
    /// The offset at the previous comparison, if the cluster time has run steadily since.
    last_offset: Option<i64>,
}

impl Timekeeper {
    /// Records which groups' clients can renew now.
    fn observe(&mut self) {
        let store = &self.context.store;
        let can_commit = store.has_leader();
        let lease = self.context.lease.status().borrow().clone();
        let is_active = |id| lease.promises.contains_key(&id) || lease.open.contains_key(&id);
        let state = store.state();
        let groups = state.groups().map(|group| (group.id, can_commit && is_active(group.id)));
        let now = store.now();
        self.pause.observe(groups, clock::now(), now);

        // Without a leader, this node may not know the cluster time.
        if !can_commit {
            return;
        }
        let is_right = clock::wall().0.abs_diff(now.0) < offsets::OFFSET_MIN_MS;
        if self.verified_at.is_none() || (is_right && is_synchronised()) {
            self.verified_at = Some(now);
        }
    }

    /// Expires sessions by cluster time. A wall clock that was set back would delay expiry by its error.
    async fn expire(&mut self, full_scan: bool) -> Result<(), ProposeError> {
        let store = &self.context.store;
        // After an outage of all members, cluster time has advanced by what the wall clocks say, and they may be wrong.
        let guessed = store.guessed_time();
        if !guessed.is_zero() {
            let state = store.state();
            // A clock that is ahead would end leases on which clients still rely. So the outage is recorded like a
            // forward step, which extends them.
            if guessed >= OUTAGE_MIN && state.sessions().len() > 0 {
                self.write(Plan::of(&state).after_step(guessed)).await?;
                info!(
                    event = "TANDEM-LEASES-KEPT",
                    outage_s = guessed.as_secs(),
                    "all members were down; leases are extended by the outage in case a clock is wrong"
                );
            }
            self.context.store.clear_guessed_time();
        }

        let store = &self.context.store;
        // Once a pause is over, the next one is logged again.
        self.is_pause_logged &= self.pause.holds_any(store.now());
        // This local check saves the read index, a round trip to a quorum, while nothing is due.
        let is_due = store.state().next_expiry().is_some_and(|at| at <= store.now());
        if !is_due || !store.has_leader() {
            return Ok(());
        }
        // A leader that has just started may still be replaying its log.
        store.read_index().await?;
        let state = store.state();
        let now = store.now();
        let Some(oldest) = state.next_expiry().filter(|at| *at <= now) else { return Ok(()) };
        let stepped_ms = Plan::of(&state).stepped_ms;
        // An expiry that is long overdue, even with its extension, shows an outage that this node did not see because
        // it was down itself. That starts a pause too.
        self.pause.on_due(UnixMs(oldest.0.saturating_add(stepped_ms)), now);
        // With extended or paused leases, expiry needs a scan of all sessions. An overdue lease would cause that scan
        // every second, so it runs only in the rounds with `full_scan`.
        let is_paused = self.pause.holds_any(now);
        if (stepped_ms > 0 || is_paused) && !full_scan {
            return Ok(());
        }

        match expired(&state, &self.pause, now) {
            Expired::All => store.propose(Command::Expire).await.map(|_| ()),
            Expired::Only(expired) => {
                if is_paused && !self.is_pause_logged {
                    self.is_pause_logged = true;
                    info!(
                        event = "TANDEM-EXPIRY-PAUSED",
                        "DHCP clients could not renew; their leases are kept until ten minutes after service has resumed"
                    );
                }
                // `Command::Expire` would end the protected leases too, so each session needs a log entry of its own.
                // The sessions beyond the limit wait for the next scan.
                for ended in expired.into_iter().take(EXPIRE_BATCH_MAX) {
                    store.propose(ended.command()).await?;
                }
                Ok(())
            }
        }
    }

    async fn write(&self, plan: Plan) -> Result<(), ProposeError> {
        let command = Command::Documents(vec![plan.op()].into());
        self.context.store.propose(command).await.map(|_| ())
    }

    /// Compares the clocks, logs each discrepancy once and applies a requested correction.
    async fn compare(&mut self) -> Result<(), ProposeError> {
        let clocks = self.context.store.clocks().await;
        let state = self.context.store.state();
        let Some(offset) = majority_offset(&clocks, state.nodes().count()) else {
            // Without a majority of clocks that agree, there is nothing to correct towards, so cluster time returns to
            // its normal speed.
            self.context.store.hold_time(false);
            return Ok(());
        };

        let (plan, since) = Plan::with_revision(&state);
        if plan.stepped_ms > 0 && !has_lease_from(&state, since) {
            // Every lease has been granted or renewed since the step. Clearing the step lets `expire` do without its
            // scan.
            self.write(Plan { stepped_ms: 0, ..plan }).await?;
        }

        // `Offsets` is the replicated history of the cluster time's error. It corrects the times in the log of who had
        // which address. `revise` and `record` change it, and return whether it must be stored.
        let mut offsets = Offsets::of(&state);
        let now = self.context.store.now();
        // Cluster time runs steadily except during a correction. At any other time, a jump of the offset means that the
        // members' clocks were set.
        let last = self.last_offset;
        self.last_offset = if plan.requested { None } else { Some(offset) };
        let has_jumped = last.is_some_and(|last| last.abs_diff(offset) > AGREE_MS.unsigned_abs());
        let were_set = has_jumped && !plan.requested;
        // The clocks were wrong when the newest offset was measured, so that offset is replaced.
        let is_revised = were_set && offsets.revise(offset);
        if is_revised || offsets.record(offset, now, self.verified_at.unwrap_or(now)) {
            self.context.store.propose(Command::Documents(vec![offsets.op()].into())).await?;
        }

        self.log_member_clocks(&state, &clocks, offset);
        let is_wrong = offset.abs() >= WARN_OFFSET_MS;
        if is_wrong && !self.is_wrong_logged {
            warn!(
                event = "TANDEM-CLUSTER-TIME-WRONG",
                offset_s = offset / 1000,
                "cluster time differs from the members' clocks; correct it with `bngctl cluster clock --set`"
            );
        } else if !is_wrong && self.is_wrong_logged {
            info!(event = "TANDEM-CLUSTER-TIME-RIGHT", "cluster time matches the members' clocks");
        }
        self.is_wrong_logged = is_wrong;

        let own = clocks.get(&self.context.me).copied().unwrap_or(offset);
        self.correct(&state, offset, own).await
    }

    /// Logs members whose wall clock has become wrong or correct again.
    fn log_member_clocks(&mut self, state: &State, clocks: &BTreeMap<NodeId, i64>, offset: i64) {
        for (id, clock) in clocks {
            let name = state.node_name(*id);
            let offset_s = clock.saturating_sub(offset) / 1000;
            if clock.abs_diff(offset) < WARN_OFFSET_MS.unsigned_abs() {
                if self.wrong_clocks.remove(id) {
                    info!(
                        event = "TANDEM-CLOCK-RIGHT",
                        node = name,
                        "the node's clock agrees with the others"
                    );
                }
            } else if self.wrong_clocks.insert(*id) {
                warn!(
                    event = "TANDEM-CLOCK-WRONG",
                    node = name,
                    offset_s,
                    "the node's clock differs from the majority; set it or enable NTP"
                );
            }
        }
    }

    /// Carries out a requested correction. `offset` is how far the majority's clocks are ahead of cluster time, and
    /// `own` how far this node's clock is, in milliseconds.
    async fn correct(&mut self, state: &State, offset: i64, own: i64) -> Result<(), ProposeError> {
        let store = &self.context.store;
        let plan = Plan::of(state);
        // Cluster time follows this node's clock, so that clock must agree with the majority.
        let may_correct = plan.requested && own.abs_diff(offset) <= AGREE_MS.unsigned_abs();
        // Cluster time never steps back. If it is ahead, it is held back until the clocks have caught up.
        let is_ahead = offset < -TOLERANCE_MS;
        store.hold_time(may_correct && is_ahead);
        if !may_correct || is_ahead {
            return Ok(());
        }

        let mut done = Plan { requested: false, ..plan };
        if offset > TOLERANCE_MS {
            if state.document(Collection::Config, CONFIRM_KEY).is_some() {
                // A step would expire the commit's confirmation deadline.
                return Ok(());
            }
            let step = Duration::from_millis(offset.unsigned_abs());
            done = done.after_step(step);
            // Extend the leases first. If this node dies before the step, the next leader still sees the request.
            self.write(Plan { requested: true, ..done }).await?;
            store.step_time(step);
        }
        self.write(done).await?;
        info!(event = "TANDEM-CLUSTER-TIME-SET", stepped_ms = offset, "cluster time corrected");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use context::fixtures::{group, node};
    use model::{
        Attachment, ClusterId, Epoch, Group, GroupId, GroupService, MacAddr, Pool, PortId, Rate,
        Secret, Vlans,
    };
    use raft_store::{Bootstrap, Entry, LeaseGrant, Refusal, Reply, SessionBatch, SessionOp};
    use std::assert_matches;

    #[test]
    fn majority_of_clocks_determines_the_offset() {
        let rows: &[(&[i64], usize, Option<i64>)] = &[
            (&[-7_200_000], 1, Some(-7_200_000)),
            (&[-7_200_000, 40], 3, None),
            (&[40, 55], 3, Some(40)),
            (&[86_400_000, 40, -300], 3, Some(40)),
            (&[86_400_000, 40, -90_000], 3, None),
            (&[40], 3, None),
            (&[], 1, None),
        ];
        for (clocks, members, want) in rows {
            let clocks = (1..).map(NodeId).zip(clocks.iter().copied()).collect();
            assert_eq!(majority_offset(&clocks, *members), *want, "{clocks:?} of {members}");
        }
    }

    /// A state with one group owned by this node, and its revision.
    struct Fixture(State, u64);

    impl Fixture {
        fn run(&mut self, command: Command) {
            let reply = self.apply(command);
            assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        }

        fn apply(&mut self, command: Command) -> Reply {
            self.1 += 1;
            let entry = Entry { at: UnixMs(1000), client: None, trace: None, command };
            self.0.apply(Revision(self.1), &entry).0
        }

        fn session(&mut self, op: SessionOp) {
            let (node, epoch) = (NodeId(1), Epoch(1));
            self.run(Command::Sessions(SessionBatch { group: GROUP, node, epoch, ops: vec![op] }));
        }
    }

    const GROUP: GroupId = GroupId(1);

    fn expired(state: &State, now: UnixMs) -> Expired {
        super::expired(state, &ExpiryPause::default(), now)
    }

    fn fixture() -> Fixture {
        let group = Group { services: vec![GroupService::Dhcp], ..group(1) };
        let pool = Pool {
            name: "dhcp".into(),
            group: GROUP,
            service: GroupService::Dhcp,
            range: "100.65.0.2-100.65.0.9".parse().unwrap(),
            prefix_len: 24,
            gateway: [100, 65, 0, 1].into(),
            dns: vec![],
            lease_s: 60,
            nat: None,
            rate: Rate::default(),
            reservations: Default::default(),
            ipv6: None,
            relays: BTreeMap::new(),
            options: Default::default(),
        };
        let mut fixture = Fixture(State::new(), 0);
        fixture.run(Command::Bootstrap(Box::new(Bootstrap {
            level: raft_store::LEVEL_SUPPORTED,
            cluster_id: ClusterId("c-1".into()),
            nodes: vec![node(1)],
            groups: vec![group],
            pools: vec![pool],
            subscribers: vec![],
            api_users: vec![],
            jwt_secret: Secret::new("0123456789abcdef"),
            cookie_key: [0; 32],
        })));
        fixture.run(Command::Acquire { group: GROUP, node: NodeId(1), epoch: Epoch(1) });
        fixture
    }

    fn lease(last: u8) -> SessionOp {
        let mac = MacAddr([2, 0, 0, 0, 0, last]);
        SessionOp::LeaseGrant(LeaseGrant::new(
            Attachment { port: PortId(1), vlans: Vlans::NONE, mac },
            60,
        ))
    }

    #[test]
    fn no_lease_ends_early_because_the_time_stepped_forward() {
        let mut fixture = fixture();
        fixture.session(lease(1));
        fixture.session(lease(2));
        let end = UnixMs(61_000);
        assert_eq!(expired(&fixture.0, end), Expired::All, "nothing has stepped");
        let plan = Plan::default().after_step(Duration::from_secs(3600));
        fixture.run(Command::Documents(vec![plan.op()].into()));
        assert_eq!(expired(&fixture.0, end), Expired::Only(vec![]));
        assert_eq!(expired(&fixture.0, UnixMs(end.0 + 3_599_999)), Expired::Only(vec![]));
        assert_eq!(expired(&fixture.0, UnixMs(end.0 + 3_600_000)), Expired::All);
        // A lease renewed after the step is not extended.
        let session = fixture.0.sessions().next().unwrap().id;
        fixture.session(SessionOp::LeaseRenew { session, lease_s: 60 });
        let Expired::Only(ended) = expired(&fixture.0, end) else {
            panic!("expected an extended lease")
        };
        let [ended] = ended[..] else { panic!("{ended:?}") };
        assert_eq!((ended.session, ended.reason), (session, DownReason::Expired));
        // The client renews again before the expiry is committed.
        fixture.session(SessionOp::LeaseRenew { session, lease_s: 60 });
        let reply = fixture.apply(ended.command());
        assert_matches!(reply, Reply::Refused(Refusal::SessionConflict { .. }));
        let revision = fixture.0.session(session).unwrap().modified;
        assert_eq!(
            fixture.apply(ExpiredSession { revision, ..ended }.command()),
            Reply::Documents { keys: vec![] }
        );
        assert_eq!(fixture.0.session(session), None);
    }

    #[test]
    fn a_lease_that_could_not_be_renewed_gets_time_to_renew() {
        let mut fixture = fixture();
        fixture.session(lease(1));
        let mut pause = ExpiryPause::default();
        let mut expired_at = |s: u64, is_served| {
            let now = model::Tick::from_ms(s * 1000);
            pause.observe([(GROUP, is_served)].into_iter(), now, UnixMs(s * 1000));
            super::expired(&fixture.0, &pause, UnixMs(s * 1000))
        };
        assert_eq!(expired_at(1, true), Expired::All);
        assert_eq!(expired_at(899, false), Expired::Only(vec![]), "during the outage");
        for s in 900..1_500 {
            assert_eq!(expired_at(s, true), Expired::Only(vec![]), "at {s} s");
        }
        assert_eq!(expired_at(1_500, true), Expired::All);
    }

    #[test]
    fn implausibly_large_step_is_ignored() {
        let mut fixture = fixture();
        fixture.session(lease(1));
        let plan = Plan::default().after_step(Duration::from_secs(1_798_105_012));
        fixture.run(Command::Documents(vec![plan.op()].into()));
        assert_eq!(expired(&fixture.0, UnixMs(61_000)), Expired::All);
    }
}
