//! What the owner looks at while sessions go on: interim updates that are due, and subscribers that have fallen silent.
//!
//! Nothing here has to be handed over. Interim updates are due at multiples of their interval since the session's
//! beginning, whoever owns it; the time without a packet begins anew at the next owner.

use super::days::Counted;
use super::{Radius, names};
use crate::clock;
use ::radius::{Request, Status};
use futures::StreamExt as _;
use model::{DownReason, Epoch, GroupId, Session, SessionId, Tick, UnixMs};
use raft_store::{AccountingKey, Command, SessionBatch, SessionOp, State};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::{debug, info};

/// Time between two looks.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Interim updates whose counters are confirmed at one time.
const CONFIRMED_TOGETHER: usize = 32;
/// Interim updates that servers are being told. More wait for their turn.
const UNDER_WAY_MAX: usize = 1024;
/// How long an update may wait for its turn.
const TURN_WITHIN: Duration = Duration::from_secs(30);
/// Time between two looks whether the session is over that an update is about.
const OVER_POLL: Duration = Duration::from_millis(200);
/// How long one is worth telling.
pub(super) const WORTH_TELLING: Duration = Duration::from_secs(10);

/// When a subscriber was last seen to send.
struct Heard {
    packets: u64,
    at: Tick,
}

/// Looks after the sessions of this node's groups for the life of the daemon.
pub(super) async fn run(radius: Arc<Radius>) {
    let room = Arc::new(Semaphore::new(UNDER_WAY_MAX));
    let mut heard = BTreeMap::new();
    let mut before = radius.local.store.now();
    let mut days = Counted::new();
    while radius.local.store.status().has_changed().is_ok() {
        clock::until(Some(clock::now() + LOOK_EVERY)).await;
        let now = radius.local.store.now();
        let span = (std::mem::replace(&mut before, now), now);
        let owned = radius.local.lease.status().borrow().open.clone();
        radius.close_day(&owned, &mut days).await;
        let (this, store) = (radius.clone(), radius.local.store.clone());
        // 100,000 sessions take some tens of milliseconds.
        let looked = tokio::task::spawn_blocking(move || {
            let state = store.state();
            let silent = this.silent(&state, &owned, &mut heard);
            (this.due(&state, &owned, span), silent, heard)
        });
        let Ok((due, silent, kept)) = looked.await else { return };
        heard = kept;
        for batch in silent {
            radius.end_silent(batch).await;
        }
        if !due.is_empty() {
            tokio::spawn(radius.clone().update(due, room.clone()));
        }
    }
}

/// Whether a moment lies in the span, its end included, at which a session that began at `from` is due: once in each interval, and not
/// together with all others that began when the power came back.
fn is_due(id: SessionId, from: UnixMs, interval_s: u32, (after, until): (UnixMs, UnixMs)) -> bool {
    let interval_ms = u64::from(interval_s) * 1000;
    if interval_ms == 0 {
        return false;
    }
    // 2^64 divided by the golden ratio.
    let early_ms = (id.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16) % interval_ms;
    let passed = |at: UnixMs| (at.0.saturating_sub(from.0) + early_ms) / interval_ms;
    until > from && passed(until) > passed(after.max(from))
}

/// Sessions of a group whose interim update is due. `usual_s` is the interval of those whose login names none, 0 for none.
pub(super) fn due(
    state: &State,
    group: GroupId,
    usual_s: u32,
    span: (UnixMs, UnixMs),
) -> impl Iterator<Item = &Arc<Session>> + '_ {
    state.sessions_of(group).filter(move |session| {
        let terms = session.authorisation.as_ref().map(|given| &given.terms);
        let interval_s = terms.and_then(|terms| terms.interim_s).unwrap_or(usual_s);
        session.is_accounted() && is_due(session.id, session.started_at, interval_s, span)
    })
}

/// An interim update; `None` when it would be no news. It is never kept for later: the next one says more.
pub(super) fn interim(
    state: &State,
    session: &Session,
    usage: model::Usage,
    now: UnixMs,
) -> Option<Request> {
    let (at, id) = (session.started_at, session.id);
    let beginning = AccountingKey { at, session: id, is_stop: false };
    // A server that does not know the beginning yet has no use for what comes after it.
    if state.session(id).is_none() || state.has_accounting(&beginning) {
        return None;
    }
    let record = names::record(session, now, Status::Interim(names::carried(usage)))?;
    Some(record.request(now))
}

impl Radius {
    /// Sessions whose interim update is due.
    fn due(
        &self,
        state: &State,
        owned: &BTreeMap<GroupId, Epoch>,
        span: (UnixMs, UnixMs),
    ) -> Vec<Arc<Session>> {
        let setup = self.setup.borrow().clone();
        if setup.accounting.is_none() {
            return Vec::new();
        }
        let usual_s = setup.config.accounting.interim_s;
        owned.keys().flat_map(|group| due(state, *group, usual_s, span)).cloned().collect()
    }

    /// Ends those sessions that may not stay silent for so long. As the owner's changes: a former owner, who hears no
    /// packets any more, is refused.
    fn silent(
        &self,
        state: &State,
        owned: &BTreeMap<GroupId, Epoch>,
        heard: &mut BTreeMap<SessionId, Heard>,
    ) -> Vec<SessionBatch> {
        let now = clock::now();
        let limit = |session: &Session| session.authorisation.as_ref()?.terms.idle_timeout_s;
        heard.retain(|id, _| state.session(*id).is_some_and(|s| owned.contains_key(&s.group)));
        let mut silent = Vec::new();
        for (&group, &epoch) in owned {
            let mut ops = Vec::new();
            for session in state.sessions_of(group) {
                let Some(limit_s) = limit(session) else { continue };
                let packets = self.traffic.known(session.id).packets_up;
                let last = heard.entry(session.id).or_insert(Heard { packets, at: now });
                if last.packets != packets {
                    *last = Heard { packets, at: now };
                } else if now.since(last.at) >= Duration::from_secs(limit_s.into())
                    && ops.len() < SessionBatch::OPS_MAX
                {
                    let (session, reason) = (session.id, DownReason::IdleTimeout);
                    ops.push(SessionOp::Down { session, reason });
                }
            }
            if !ops.is_empty() {
                silent.push(SessionBatch { group, node: self.local.me, epoch, ops });
            }
        }
        silent
    }

    async fn end_silent(&self, batch: SessionBatch) {
        let sessions = batch.ops.len();
        match self.local.store.propose(Command::Sessions(batch)).await {
            Ok(_) => info!(sessions, "sessions without traffic were ended"),
            Err(error) => debug!(%error, sessions, "silent sessions stay for now"),
        }
    }

    /// Tells servers what sessions have carried so far.
    async fn update(self: Arc<Self>, due: Vec<Arc<Session>>, room: Arc<Semaphore>) {
        let until = tokio::time::Instant::now() + TURN_WITHIN;
        let each = futures::stream::iter(due);
        each.for_each_concurrent(CONFIRMED_TOGETHER, |session| {
            let (this, room) = (self.clone(), room.clone());
            async move {
                let slot = tokio::time::timeout_at(until, room.acquire_owned()).await;
                let Ok(Ok(slot)) = slot else {
                    return this.counters.add("radius_accounting", "interim_left_out");
                };
                // Only what a quorum knows: a later owner must not tell less.
                match this.traffic.confirmed(session.id).await {
                    Ok(total) => this.tell_interim(&session, names::usage(total), slot),
                    Err(error) => debug!(error, session = %session.id, "no interim update"),
                }
            }
        })
        .await;
    }

    fn tell_interim(
        self: &Arc<Self>,
        session: &Session,
        usage: model::Usage,
        slot: OwnedSemaphorePermit,
    ) {
        let Some(client) = self.setup.borrow().accounting.clone() else { return };
        let (state, now) = (self.local.store.state(), self.local.store.now());
        let Some(request) = interim(&state, session, usage, now) else { return };
        let (this, id) = (self.clone(), session.id);
        tokio::spawn(async move {
            // One that is repeated after the Stop would overwrite it.
            let over = async {
                while this.local.store.state().session(id).is_some() {
                    clock::until(Some(clock::now() + OVER_POLL)).await;
                }
            };
            let label = tokio::select! {
                biased;
                () = over => "interim_over",
                told = tokio::time::timeout(WORTH_TELLING, client.ask(request)) => match told {
                    Ok(Ok(_)) => "interim_recorded",
                    Ok(Err(_)) | Err(_) => "interim_unanswered",
                },
            };
            this.counters.add("radius_accounting", label);
            drop(slot);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_is_due_once_in_each_interval_whoever_looks() {
        let from = UnixMs(10_000);
        // Looks at uneven times, as of two owners in turn.
        let looks: Vec<u64> = (0..200).map(|n| 10_000 + n * 1_700 + n % 3 * 400).collect();
        let is_due = |id, interval_s, span: &[u64]| {
            is_due(SessionId(id), from, interval_s, (UnixMs(span[0]), UnixMs(span[1])))
        };
        let mut firsts = std::collections::BTreeSet::new();
        for id in 1..=20 {
            let due = looks.windows(2).filter(|span| is_due(id, 60, span)).map(|span| span[1]);
            let due: Vec<u64> = due.collect();
            assert!((5..=6).contains(&due.len()), "{due:?} in {} s", 200 * 1_700 / 1000);
            assert!(due.windows(2).all(|two| two[1].abs_diff(two[0] + 60_000) <= 3_000), "{due:?}");
            firsts.insert(due[0] / 10_000);
        }
        assert!(firsts.len() >= 5, "not all together: {firsts:?}");
        assert!(!is_due(1, 0, &[0, 1_000_000]), "no interval, no update");
    }
}
