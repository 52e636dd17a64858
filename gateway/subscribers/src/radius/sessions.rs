//! Periodic session checks on the active node: checkpoints, late Start records, interim updates, idle timeouts and quotas.
//!
//! No state needs to survive a failover. The interim schedule derives from the session's start time, and the idle timer
//! restarts on the next owner.
//!
//! Subscribers fail over in *groups*. A group's *owner* is its active node, and its *epoch* increases with each new
//! owner. A *checkpoint* is a copy of a session's counters in the Raft log. A *service* is an option that RADIUS
//! switches on for a session, and can have accounting records of its own. A *slot* is one of the `IN_FLIGHT_MAX`
//! permits for a session's interim updates.

use super::checkpoints::Checkpointed;
use super::daily_usage::Counted;
use super::{Radius, attributes};
use crate::access::start_accounting;
use ::radius::Request;
use context::clock;
use model::{
    DownReason, Epoch, GroupId, Ipv6Net, ServiceAccount, Session, SessionId, Tick, UnixMs,
};
use raft_store::{AccountingKey, Command, SessionBatch, SessionOp, State};
use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::{debug, info};

/// Time between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum interim updates in flight. Further ones wait.
const IN_FLIGHT_MAX: usize = 1024;
/// How long an update may wait for a slot.
const SLOT_TIMEOUT: Duration = Duration::from_secs(30);
/// How often an in-flight update checks whether its session has ended.
const SESSION_END_POLL: Duration = Duration::from_millis(200);
/// How long an update is retransmitted before it is abandoned.
pub(super) const INTERIM_TIMEOUT: Duration = Duration::from_secs(10);

/// For how long after its start a session's delegated prefix is assumed not to have been reported.
const NEW_SESSION_S: u64 = 30;

/// The assignments that a session can get after its Start record.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct LateAssignments {
    address: Option<Ipv6Addr>,
    delegated: Option<Ipv6Net>,
    /// When it got the newest of its further port blocks.
    extra_since: Option<UnixMs>,
    /// When it got a new first port block.
    nat_since: Option<UnixMs>,
}

fn late_assignments(session: &Session) -> LateAssignments {
    let ipv6 = session.ipv6.as_deref();
    LateAssignments {
        address: ipv6.and_then(|ipv6| ipv6.address),
        delegated: ipv6.and_then(|ipv6| ipv6.delegated),
        extra_since: session.extra_blocks.last().map(|extra| extra.since),
        nat_since: session.nat_since,
    }
}

/// A subscriber's upstream packet count and when it last changed.
struct LastActivity {
    packets: u64,
    at: Tick,
}

/// The time between two checks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    /// The previous check, exclusive.
    pub(super) after: UnixMs,
    /// The current check, inclusive.
    pub(super) until: UnixMs,
}

/// Checks the sessions of this node's groups for the life of the daemon.
pub(super) async fn run(radius: Arc<Radius>) {
    let slots = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
    let mut activity = BTreeMap::new();
    // The late assignments of each session that the accounting server is taken to know.
    let mut assigned = BTreeMap::new();
    let mut before = radius.context.store.now();
    // How far `close_day` and `checkpoint` have got for each group and epoch.
    let mut days = Counted::new();
    let mut checkpointed = Checkpointed::new();
    // The status channel closes when the store shuts down.
    while radius.context.store.status().has_changed().is_ok() {
        clock::until(Some(clock::now() + CHECK_INTERVAL)).await;
        let now = radius.context.store.now();
        let window = Window { after: before, until: now };
        before = now;
        // The groups that this node forwards for right now, with their epochs.
        let owned = radius.context.lease.status().borrow().open.clone();
        // After midnight, this books the sessions' traffic to the day that has ended.
        radius.close_day(&owned, &mut days).await;

        let this = radius.clone();
        let store = radius.context.store.clone();
        // This takes tens of milliseconds for 100,000 sessions. The maps move to the blocking thread and back.
        let checked = platform::spawn_blocking(move || {
            let state = store.state();
            let mut batches = this.idle(&state, &owned, &mut activity);
            batches.extend(this.quotas(&state, &owned, now));
            batches.extend(this.unaccounted(&state, &owned));
            let (due, reported) = this.due(&state, &owned, window, &assigned);
            (due, batches, activity, assigned, reported, owned)
        });
        let Ok((due, batches, kept_activity, kept_assigned, reported, owned)) = checked.await
        else {
            return;
        };
        activity = kept_activity;
        assigned = kept_assigned;

        for batch in batches {
            // Without a quorum the entry could commit much later, when the subscriber is no longer idle.
            if radius.context.store.has_leader() {
                radius.propose_batch(batch).await;
            }
        }
        if !radius.checkpoint(&owned, &due, now, &mut checkpointed).await {
            // An update may report only committed counters, or a later record could report less after a crash. So the
            // next window starts where this one did and `assigned` stays as it is, which keeps the updates due.
            before = window.after;
            continue;
        }
        assigned = reported;
        if !due.is_empty() {
            tokio::spawn(radius.clone().update(due, slots.clone()));
        }
    }
}

/// Returns whether a session started at `from` is due within `window`. A per-session offset spreads out sessions that
/// started together, such as after a power cut.
pub(super) fn is_due(id: SessionId, from: UnixMs, interval_s: u32, window: Window) -> bool {
    let Window { after, until } = window;
    let interval_ms = u64::from(interval_s) * 1000;
    if interval_ms == 0 {
        return false;
    }
    // 2^64 divided by the golden ratio.
    let offset_ms = (id.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16) % interval_ms;
    let passed = |at: UnixMs| (at.0.saturating_sub(from.0) + offset_ms) / interval_ms;
    until > from && passed(until) > passed(after.max(from))
}

/// Returns a group's sessions whose interim update is due. `default_s` applies to sessions without their own interval; 0
/// disables it.
pub(super) fn due(
    state: &State,
    group: GroupId,
    default_s: u32,
    window: Window,
) -> impl Iterator<Item = &Arc<Session>> + '_ {
    state.sessions_of(group).filter(move |session| {
        let interval_s = session.interim_s().unwrap_or(default_s);
        session.is_accounted() && is_due(session.id, session.started_at, interval_s, window)
    })
}

/// Returns the operations that start the accounting of a group's sessions, as after a server has been added. They fill
/// at most one batch, which paces the Start records.
pub(crate) fn late_starts(state: &State, group: GroupId) -> Vec<SessionOp> {
    let config = &context::settings::running(state).config.radius;
    if config.accounting.servers.is_empty() {
        return Vec::new();
    }
    let ops = state.sessions_of(group).filter_map(|s| start_accounting(s, config, state));
    ops.take(SessionBatch::OPS_MAX).collect()
}

/// Builds an interim update for a session or one of its services, or `None` if that has ended or has queued records.
/// These updates are never queued, since the next one supersedes them.
pub(super) fn interim(
    state: &State,
    (session, service): (&Session, Option<&ServiceAccount>),
    usage: model::Usage,
    now: UnixMs,
) -> Option<Request> {
    // An update is useless to a server that has not received the Start.
    if !is_open(state, session.id, service)
        || state.has_accounting(&AccountingKey::start(session, service))
        || state.has_queued_records(session)
    {
        return None;
    }
    Some(attributes::record(session, service, now, Some((usage, None)))?.request(now))
}

/// Returns whether the session, and `service` if given, is still running.
fn is_open(state: &State, id: SessionId, service: Option<&ServiceAccount>) -> bool {
    let Some(session) = state.session(id) else { return false };
    service.is_none_or(|service| session.marks.service_accounts.contains(service))
}

impl Radius {
    /// Adds the session's counters to a new answer, which may end one service and start another.
    pub(crate) fn add_usage(&self, op: &mut SessionOp) {
        let SessionOp::Reauthorise { session, usage, .. } = op else { return };
        let state = self.context.store.state();
        let authorisation = state.session(*session).and_then(|s| s.authorisation.as_ref());
        if authorisation.is_some_and(|given| given.identity.accounts_services) {
            *usage = Some(attributes::usage(self.traffic.known(*session)));
        }
    }

    /// Returns the sessions whose interim update is due: by its interval, or because they have got a prefix, an address or
    /// a port block since `reported`. Also returns the next value of `reported`.
    fn due(
        &self,
        state: &State,
        owned: &BTreeMap<GroupId, Epoch>,
        window: Window,
        reported: &BTreeMap<SessionId, LateAssignments>,
    ) -> (Vec<Arc<Session>>, BTreeMap<SessionId, LateAssignments>) {
        let setup = self.setup.borrow().clone();
        if setup.accounting.is_none() {
            return Default::default();
        }
        let default_s = setup.config.accounting.interim_s;
        let periodic = owned.keys().flat_map(|group| due(state, *group, default_s, window));
        let mut all: BTreeMap<SessionId, &Arc<Session>> =
            periodic.map(|session| (session.id, session)).collect();

        let mut next = BTreeMap::new();
        for session in
            owned.keys().flat_map(|group| state.sessions_of(*group)).filter(|s| s.is_accounted())
        {
            let now = late_assignments(session);
            // A session is missing from `reported` if it has just started, or after a failover. A new session may have
            // got an assignment after its Start record. For an older session, the former owner is assumed to have
            // reported everything.
            let is_new = window.after < session.started_at.plus_secs(NEW_SESSION_S);
            let before = match reported.get(&session.id) {
                Some(before) => *before,
                None if is_new => LateAssignments::default(),
                None => now,
            };
            // An update must not overtake queued records. Until they are delivered, the change stays unreported.
            let can_send = !state.has_queued_records(session);
            if before != now && can_send {
                all.insert(session.id, session);
            }
            next.insert(session.id, if can_send { now } else { before });
        }
        (all.into_values().cloned().collect(), next)
    }

    /// Returns the batches for the sessions that are not accounted yet.
    fn unaccounted(&self, state: &State, owned: &BTreeMap<GroupId, Epoch>) -> Vec<SessionBatch> {
        let mut batches = Vec::new();
        for (&group, &epoch) in owned {
            let ops = late_starts(state, group);
            if !ops.is_empty() {
                batches.push(SessionBatch { group, node: self.context.me, epoch, ops });
            }
        }
        batches
    }

    /// Returns the batches for the sessions whose quota has run out or has begun again.
    fn quotas(
        &self,
        state: &State,
        owned: &BTreeMap<GroupId, Epoch>,
        now: UnixMs,
    ) -> Vec<SessionBatch> {
        let running = context::settings::running(state);
        let mut batches = Vec::new();
        for (&group, &epoch) in owned {
            let ops = super::quota::check(state, group, &running.config, now, |id| {
                attributes::usage(self.traffic.known(id))
            });
            for part in ops.chunks(SessionBatch::OPS_MAX) {
                batches.push(SessionBatch {
                    group,
                    node: self.context.me,
                    epoch,
                    ops: part.to_vec(),
                });
            }
        }
        batches
    }

    /// Returns the batches that end idle sessions, and DHCP sessions at a CoA's Session-Timeout. They carry the
    /// epoch, so a previous owner, which sees no traffic, cannot end sessions.
    fn idle(
        &self,
        state: &State,
        owned: &BTreeMap<GroupId, Epoch>,
        activity: &mut BTreeMap<SessionId, LastActivity>,
    ) -> Vec<SessionBatch> {
        let now = clock::now();
        let wall = self.context.store.now();

        // Forget the sessions that have ended or moved to another node. If a group returns, its idle timers restart.
        activity.retain(|id, _| state.session(*id).is_some_and(|s| owned.contains_key(&s.group)));
        let mut idle = Vec::new();
        for (&group, &epoch) in owned {
            let mut ops = Vec::new();
            for session in state.sessions_of(group) {
                // This is set only if a CoA's Session-Timeout is over before the DHCP lease. A renewal clears it.
                if session.overrides.times_out_at.is_some_and(|at| at <= wall) {
                    ops.push(SessionOp::Down {
                        session: session.id,
                        reason: DownReason::SessionTimeout,
                    });
                    continue;
                }
                let Some(limit_s) = session.idle_timeout_s() else { continue };
                // Only packets from the subscriber count as activity.
                let packets = self.traffic.known(session.id).packets_up;
                let last = activity.entry(session.id).or_insert(LastActivity { packets, at: now });
                if last.packets != packets {
                    *last = LastActivity { packets, at: now };
                } else if now.since(last.at) >= Duration::from_secs(limit_s.into()) {
                    ops.push(SessionOp::Down {
                        session: session.id,
                        reason: DownReason::IdleTimeout,
                    });
                }
            }
            // A batch has a maximum size. The remaining sessions are found again at the next check.
            ops.truncate(SessionBatch::OPS_MAX);
            if !ops.is_empty() {
                idle.push(SessionBatch { group, node: self.context.me, epoch, ops });
            }
        }
        idle
    }

    pub(super) async fn propose_batch(&self, batch: SessionBatch) {
        let sessions = batch.ops.len();
        match self.context.store.propose(Command::Sessions(batch)).await {
            Ok(_) => info!(sessions, "idle timeouts, quotas or accounting starts applied"),
            Err(error) => {
                debug!(%error, sessions, "cannot apply a periodic session check; retrying")
            }
        }
    }

    /// Sends interim updates for the sessions in `due`. An update reports the session's checkpoint, so that no later
    /// record reports less.
    async fn update(self: Arc<Self>, due: Vec<Arc<Session>>, slots: Arc<Semaphore>) {
        let until = tokio::time::Instant::now() + SLOT_TIMEOUT;
        for session in due {
            let slot = tokio::time::timeout_at(until, slots.clone().acquire_owned()).await;
            let Ok(Ok(slot)) = slot else {
                self.counters.add("radius_accounting", "interim_left_out");
                continue;
            };
            let usage = self.context.store.state().checkpoint(session.id);
            self.send_interim(&session, usage, slot);
        }
    }

    /// Sends one update for the session and one for each of its services. `slot` is released when all have finished.
    fn send_interim(
        self: &Arc<Self>,
        session: &Session,
        usage: model::Usage,
        slot: OwnedSemaphorePermit,
    ) {
        let Some(client) = self.setup.borrow().accounting.clone() else { return };
        let state = self.context.store.state();
        let now = self.context.store.now();
        let slot = Arc::new(slot);
        // `None` stands for the session itself.
        for service in [None].into_iter().chain(session.marks.service_accounts.iter().map(Some)) {
            let Some(request) = interim(&state, (session, service), usage, now) else { continue };
            let this = self.clone();
            let id = session.id;
            let service = service.cloned();
            let client = client.clone();
            let slot = slot.clone();
            tokio::spawn(async move {
                // The request is cancelled when the session or service ends. A retransmission that arrives after the
                // Stop would overwrite the final counters on the server.
                let ended = async {
                    while is_open(&this.context.store.state(), id, service.as_ref()) {
                        clock::until(Some(clock::now() + SESSION_END_POLL)).await;
                    }
                };
                let label = tokio::select! {
                    biased;
                    () = ended => "interim_over",
                    response = tokio::time::timeout(INTERIM_TIMEOUT, client.send(request)) => match response {
                        Ok(Ok(_)) => "interim_recorded",
                        Ok(Err(_)) | Err(_) => "interim_unanswered",
                    },
                };
                this.counters.add("radius_accounting", label);
                drop(slot);
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn update_is_due_once_per_interval_regardless_of_check_times() {
        let from = UnixMs(10_000);
        // Uneven check times, as with alternating owners.
        let checks: Vec<u64> = (0..200).map(|n| 10_000 + n * 1_700 + n % 3 * 400).collect();
        let is_due = |id, interval_s, window: &[u64]| {
            is_due(
                SessionId(id),
                from,
                interval_s,
                Window { after: UnixMs(window[0]), until: UnixMs(window[1]) },
            )
        };
        let mut firsts = std::collections::BTreeSet::new();
        for id in 1..=20 {
            let due =
                checks.windows(2).filter(|window| is_due(id, 60, window)).map(|window| window[1]);
            let due: Vec<u64> = due.collect();
            assert!((5..=6).contains(&due.len()), "{due:?} in {} s", 200 * 1_700 / 1000);
            assert!(due.windows(2).all(|two| two[1].abs_diff(two[0] + 60_000) <= 3_000), "{due:?}");
            firsts.insert(due[0] / 10_000);
        }
        assert!(firsts.len() >= 5, "must be spread: {firsts:?}");
        assert!(!is_due(1, 0, &[0, 1_000_000]), "no interval, no update");
    }
}
