//! What the leader does for the replicated time: it takes down what has an end by it, compares it with the wall clocks of the members, and puts
//! it right when an operator has asked for that.
//!
//! Putting it right must not end a lease early: its holder counts on the seconds that it was told. A time that is ahead is held back,
//! so leases last longer. A time that is behind steps forward, and leases that were given before the step end so much later. The
//! same holds when all members were down and the clocks on the walls had to say for how long.

use crate::clock;
use crate::peer::NodeContext;
use crate::settings::document;
use api::types::clock::ClockInfo;
use model::{Collection, DownReason, NodeId, Revision, Session, SessionId, SessionKind, UnixMs};
use raft_store::{Command, DocumentBatch, Expect, ProposeError, Role, State};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tracing::{info, warn};

/// How often ends that have passed are looked for.
const EXPIRE_INTERVAL: Duration = Duration::from_secs(1);
/// How often the clocks are compared: every so many looks for ends.
const COMPARE_EVERY: u32 = 10;
/// Clocks that are so near to each other agree, in milliseconds.
const AGREE_MS: i64 = 5_000;
/// A clock, or the replicated time, that is further off is told of, in milliseconds.
const APART_MS: i64 = 30_000;
/// A time that is so near to the clocks is right, in milliseconds.
const RIGHT_MS: i64 = 1_000;
/// After an outage of all members that was shorter, by their clocks, leases end when they are over.
const OUTAGE_MIN: Duration = Duration::from_secs(60);
/// Sessions that are ended at once while others only seem to be over.
const END_MAX: usize = 256;
/// No cluster was down for so long, in milliseconds: ten years. Some have noted the time since 1970 when they began.
const STEP_MAX_MS: u64 = 10 * 365 * 86_400_000;
/// Key of [`Plan`] in [`Collection::Setting`].
const KEY: &str = "clock";
/// Key in [`Collection::Config`] of a commit that goes back unless it is confirmed in time.
const CONFIRM: &str = "confirm";

/// What is to become of the replicated time. In the log, so that the next leader goes on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// An operator has asked for it to be put right.
    pub asked: bool,
    /// The time has stepped forward by so much since leases were given that were not touched after this document.
    #[serde(default)]
    pub stepped_ms: u64,
}

impl Plan {
    /// The plan that the log has; the usual one when it has none.
    pub fn of(state: &State) -> Self {
        Self::since(state).0
    }

    /// The plan, and since when it is there.
    fn since(state: &State) -> (Self, Revision) {
        let document = state.document(Collection::Setting, KEY);
        let plan = document.and_then(|found| Some((document::read(found)?, found.modified)));
        let (plan, since): (Self, _) = plan.unwrap_or_default();
        let stepped_ms = Some(plan.stepped_ms).filter(|ms| *ms < STEP_MAX_MS).unwrap_or_default();
        (Self { stepped_ms, ..plan }, since)
    }

    /// What writes the plan into the log.
    pub fn op(&self) -> raft_store::DocumentOp {
        document::put(Collection::Setting, KEY, self, Expect::Any)
    }

    fn after_step(self, step: Duration) -> Self {
        let step_ms = u64::try_from(step.as_millis()).unwrap_or(u64::MAX);
        Self { stepped_ms: self.stepped_ms.saturating_add(step_ms), ..self }
    }
}

/// What has an end that has passed by the replicated time.
#[derive(Debug, PartialEq, Eq)]
enum Over {
    /// All of it is over.
    All,
    /// Some of it only seems so, because the time has stepped forward since its holders were told their seconds.
    Only(Vec<Ended>),
}

/// A session whose time has passed, as it was then: its client may renew it before the log hears of its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ended {
    session: SessionId,
    revision: Revision,
    reason: DownReason,
}

impl Ended {
    fn command(self) -> Command {
        let Self { session, revision, reason } = self;
        let check = Command::CheckSession { session, revision };
        let also = vec![check, Command::Disconnect { session, reason }];
        Command::Documents(DocumentBatch { ops: Vec::new(), also })
    }
}

/// Tells what is over from what only seems so.
fn over(state: &State, now: UnixMs) -> Over {
    let (plan, since) = Plan::since(state);
    if plan.stepped_ms == 0 {
        return Over::All;
    }
    let (mut over, mut all) = (Vec::new(), true);
    for session in state.sessions() {
        let Some(end) = session.ends_at().filter(|end| *end <= now) else { continue };
        let is_lease = matches!(session.kind, SessionKind::Dhcp(_));
        if is_lease && session.modified <= since && end.0.saturating_add(plan.stepped_ms) > now.0 {
            all = false;
        } else {
            let reason = if is_lease { DownReason::Expired } else { DownReason::SessionTimeout };
            over.push(Ended { session: session.id, revision: session.modified, reason });
        }
    }
    if all { Over::All } else { Over::Only(over) }
}

/// How far the wall clocks of most of the members are from the replicated time, if they agree with each other.
pub(crate) fn agreed(clocks: &BTreeMap<NodeId, i64>, members: usize) -> Option<i64> {
    let mut sorted: Vec<_> = clocks.values().copied().collect();
    sorted.sort_unstable();
    let middle = *sorted.get(sorted.len().saturating_sub(1) / 2)?;
    let agree = sorted.iter().filter(|apart| apart.abs_diff(middle) <= AGREE_MS.unsigned_abs());
    (2 * agree.count() > members).then_some(middle)
}

/// What the API shows of the time.
pub async fn look(local: &NodeContext) -> ClockInfo {
    let (clocks, state) = (local.store.clocks().await, local.store.state());
    let (plan, now) = (Plan::of(&state), local.store.now());
    let seconds = |ms: i64| ms / 1000;
    ClockInfo {
        time: now.as_secs(),
        offset_s: agreed(&clocks, state.nodes().count()).map(seconds),
        is_being_set: plan.asked,
        leases_longer_s: plan.stepped_ms / 1000,
        synchronised: dataplane::clock_is_synchronised(),
        nodes: state
            .nodes()
            .map(|node| api::types::clock::NodeClock {
                name: node.name.clone(),
                offset_s: clocks.get(&node.id).copied().map(seconds),
            })
            .collect(),
    }
}

/// Does this as long as the node runs.
pub async fn run(local: NodeContext) {
    let mut keeper = Keeper { local, told: BTreeSet::new(), is_told: false };
    for turn in 0_u32.. {
        clock::until(Some(clock::now() + EXPIRE_INTERVAL)).await;
        if keeper.local.store.status().borrow().role != Role::Leader {
            keeper.local.store.hold_time(false);
            continue;
        }
        let done = async {
            let is_thorough = turn.is_multiple_of(COMPARE_EVERY);
            if is_thorough {
                keeper.compare().await?;
            }
            keeper.expire(is_thorough).await
        };
        if let Err(error) = done.await {
            warn!(%error, "expired leases not taken down yet");
        }
    }
}

struct Keeper {
    local: NodeContext,
    /// Members whose clocks were told to be wrong.
    told: BTreeSet<NodeId>,
    /// Whether it was told that the replicated time is wrong.
    is_told: bool,
}

impl Keeper {
    /// Takes down what has an end that has passed, by the replicated time: a wall clock that was set back would keep it for as long as it
    /// is behind.
    async fn expire(&mut self, is_thorough: bool) -> Result<(), ProposeError> {
        let store = &self.local.store;
        let guessed = store.guessed_time();
        if !guessed.is_zero() {
            let state = store.state();
            if guessed >= OUTAGE_MIN && state.sessions().len() > 0 {
                self.write(Plan::of(&state).after_step(guessed)).await?;
                info!(
                    event = "TANDEM-LEASES-KEPT",
                    outage_s = guessed.as_secs(),
                    "all members were down: leases last longer by as much, in case a clock is wrong"
                );
            }
            self.local.store.guess_is_cared_for();
        }
        let store = &self.local.store;
        let (state, now) = (store.state(), store.now());
        if state.next_expiry().is_none_or(|at| at > now) {
            return Ok(());
        }
        // To tell them apart takes a look at every session.
        if Plan::of(&state).stepped_ms > 0 && !is_thorough {
            return Ok(());
        }
        match over(&state, now) {
            Over::All => store.propose(Command::Expire).await.map(|_| ()),
            Over::Only(over) => {
                for ended in over.into_iter().take(END_MAX) {
                    store.propose(ended.command()).await?;
                }
                Ok(())
            }
        }
    }

    async fn write(&self, plan: Plan) -> Result<(), ProposeError> {
        let command = Command::Documents(vec![plan.op()].into());
        self.local.store.propose(command).await.map(|_| ())
    }

    /// Compares the clocks, says what is wrong, once, and does what an operator has asked for.
    async fn compare(&mut self) -> Result<(), ProposeError> {
        let clocks = self.local.store.clocks().await;
        let state = self.local.store.state();
        let Some(apart) = agreed(&clocks, state.nodes().count()) else {
            self.local.store.hold_time(false);
            return Ok(());
        };
        let (plan, since) = Plan::since(&state);
        let is_older = |session: &Arc<Session>| {
            matches!(session.kind, SessionKind::Dhcp(_)) && session.modified <= since
        };
        if plan.stepped_ms > 0 && !state.sessions().any(is_older) {
            // Every lease was given or renewed since.
            self.write(Plan { stepped_ms: 0, ..plan }).await?;
        }
        self.tell_of_members(&state, &clocks, apart);
        let is_wrong = apart.abs() >= APART_MS;
        if is_wrong && !self.is_told {
            warn!(
                event = "TANDEM-CLUSTER-TIME-WRONG",
                offset_s = apart / 1000,
                "the replicated time is not that of the members' clocks: `bngctl cluster clock --set` puts it right"
            );
        } else if !is_wrong && self.is_told {
            info!(
                event = "TANDEM-CLUSTER-TIME-RIGHT",
                "the replicated time is that of the members' clocks"
            );
        }
        self.is_told = is_wrong;
        let own = clocks.get(&self.local.me).copied().unwrap_or(apart);
        self.set(&state, apart, own).await
    }

    /// Says whose wall clock is wrong, and whose is right again.
    fn tell_of_members(&mut self, state: &State, clocks: &BTreeMap<NodeId, i64>, apart: i64) {
        for (id, clock) in clocks {
            let name = state.node(*id).map_or_else(|| id.to_string(), |node| node.name.clone());
            let offset_s = clock.saturating_sub(apart) / 1000;
            if clock.abs_diff(apart) < APART_MS.unsigned_abs() {
                if self.told.remove(id) {
                    info!(
                        event = "TANDEM-CLOCK-RIGHT",
                        node = name,
                        "its clock agrees with the others"
                    );
                }
            } else if self.told.insert(*id) {
                warn!(
                    event = "TANDEM-CLOCK-WRONG",
                    node = name,
                    offset_s,
                    "its clock differs from most of the others: set it, or let NTP do so"
                );
            }
        }
    }

    async fn set(&mut self, state: &State, apart: i64, own: i64) -> Result<(), ProposeError> {
        let (store, plan) = (&self.local.store, Plan::of(state));
        // The time follows this node's own clock, which must be one of those that agree.
        let may = plan.asked && own.abs_diff(apart) <= AGREE_MS.unsigned_abs();
        store.hold_time(may && apart < -RIGHT_MS);
        if !may || apart < -RIGHT_MS {
            return Ok(());
        }
        let mut done = Plan { asked: false, ..plan };
        if apart > RIGHT_MS {
            if state.document(Collection::Config, CONFIRM).is_some() {
                // Its deadline would be over at once.
                return Ok(());
            }
            let step = Duration::from_millis(apart.unsigned_abs());
            done = done.after_step(step);
            // First what keeps the leases: if this node dies before the step, the next leader is still asked.
            self.write(Plan { asked: true, ..done }).await?;
            store.step_time(step);
        }
        self.write(done).await?;
        info!(
            event = "TANDEM-CLUSTER-TIME-SET",
            stepped_ms = apart,
            "the replicated time was put right"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{group, node};
    use model::{
        Attachment, ClusterId, Epoch, Group, GroupId, GroupService, MacAddr, Pool, PortId, Rate,
        Secret, Vlans,
    };
    use raft_store::{Bootstrap, Entry, LeaseGrant, Refusal, Reply, SessionBatch, SessionOp};

    #[test]
    fn the_clocks_of_most_members_say_what_the_time_is() {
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
            assert_eq!(agreed(&clocks, *members), *want, "{clocks:?} of {members}");
        }
    }

    /// A state with a group of this node's, and its next revision.
    struct Bench(State, u64);

    impl Bench {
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

    fn bench() -> Bench {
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
        };
        let mut bench = Bench(State::new(), 0);
        bench.run(Command::Bootstrap(Box::new(Bootstrap {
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
        bench.run(Command::Acquire { group: GROUP, node: NodeId(1), epoch: Epoch(1) });
        bench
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
        let mut bench = bench();
        bench.session(lease(1));
        bench.session(lease(2));
        let end = UnixMs(61_000);
        assert_eq!(over(&bench.0, end), Over::All, "nothing has stepped");
        let plan = Plan::default().after_step(Duration::from_secs(3600));
        bench.run(Command::Documents(vec![plan.op()].into()));
        assert_eq!(over(&bench.0, end), Over::Only(vec![]));
        assert_eq!(over(&bench.0, UnixMs(end.0 + 3_599_999)), Over::Only(vec![]));
        assert_eq!(over(&bench.0, UnixMs(end.0 + 3_600_000)), Over::All);
        // One that was renewed since has its end by the time of now.
        let session = bench.0.sessions().next().unwrap().id;
        bench.session(SessionOp::LeaseRenew { session, lease_s: 60 });
        let Over::Only(ended) = over(&bench.0, end) else { panic!("nothing seems over") };
        let [ended] = ended[..] else { panic!("{ended:?}") };
        assert_eq!((ended.session, ended.reason), (session, DownReason::Expired));
        // Its client renews it once more before its end is in the log.
        bench.session(SessionOp::LeaseRenew { session, lease_s: 60 });
        let reply = bench.apply(ended.command());
        assert!(matches!(reply, Reply::Refused(Refusal::SessionConflict { .. })), "{reply:?}");
        let revision = bench.0.session(session).unwrap().modified;
        assert_eq!(
            bench.apply(Ended { revision, ..ended }.command()),
            Reply::Documents { keys: vec![] }
        );
        assert_eq!(bench.0.session(session), None);
    }

    #[test]
    fn a_step_as_long_as_all_time_was_none() {
        let mut bench = bench();
        bench.session(lease(1));
        let plan = Plan::default().after_step(Duration::from_secs(1_798_105_012));
        bench.run(Command::Documents(vec![plan.op()].into()));
        assert_eq!(over(&bench.0, UnixMs(61_000)), Over::All);
    }
}
