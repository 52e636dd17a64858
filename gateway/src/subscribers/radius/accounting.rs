//! Brings the accounting records of the log to servers.
//!
//! One node does so for the whole cluster: the owner of the first group that is served. When it dies the next owner goes on with what is
//! still in the log, with the old times; a record that a server had taken just then comes twice, with equal
//! Acct-Session-Id, Acct-Status-Type and Event-Timestamp.
//!
//! An end without counters waits for them: first for the node that forwarded at the end of the session, then for
//! whatever the other nodes know.

use super::client::Outcome;
use super::courier::{Courier, LOOKED_AT_MAX, late, own_uncounted};
use super::days::of_one_day;
use super::{Radius, names};
use crate::clock;
use crate::peer;
use crate::peer::counts::{RECORDS_MAX, Record};
use dataplane::Counters;
use futures::StreamExt as _;
use futures::future::{BoxFuture, FutureExt as _, join_all};
use futures::stream::FuturesUnordered;
use model::{GroupId, NodeId, SessionId, Usage};
use raft_store::{AccountingKey, AccountingRecord, AccountingUpdate, Command, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tracing::{debug, error, warn};

const _: () = assert!(LOOKED_AT_MAX + 2 * RECORDS_MAX <= AccountingUpdate::KEYS_MAX);
/// Time between two looks: what comes meanwhile shares an entry of the log.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// How long another node may take to tell what it knows.
const ASK_WITHIN: Duration = Duration::from_millis(500);
/// How long an entry of the log may take, and this node to apply it.
const COMMIT_WITHIN: Duration = Duration::from_secs(2);

/// Brings records to servers for the life of the daemon.
pub(super) async fn run(radius: Arc<Radius>) {
    let mut applied = radius.local.store.applied();
    let mut lease = radius.local.lease.status();
    let mut driver = Driver {
        dropped: radius.local.store.state().accounting_dropped(),
        radius: radius.clone(),
        courier: Courier::default(),
        answers: FuturesUnordered::new(),
    };
    loop {
        driver.look().await;
        clock::until(Some(clock::now() + LOOK_PAUSE)).await;
        let wake = driver.courier.wake(&radius.local.store.state(), clock::now());
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            changed = lease.changed() => if changed.is_err() { return },
            Some((key, outcome)) = driver.answers.next(), if !driver.answers.is_empty() => {
                driver.answered(key, &outcome);
            }
            () = radius.last.noted() => {}
            () = clock::until(wake) => {}
        }
        while let Some(Some((key, outcome))) = driver.answers.next().now_or_never() {
            driver.answered(key, &outcome);
        }
    }
}

struct Driver {
    radius: Arc<Radius>,
    courier: Courier,
    answers: FuturesUnordered<BoxFuture<'static, (AccountingKey, Outcome)>>,
    /// Records that had given way at the last look.
    dropped: u64,
}

impl Driver {
    async fn look(&mut self) {
        let state = self.radius.local.store.state();
        self.courier.follow(&state);
        self.note_dropped(&state);
        let mut counted = self.count_own(&state);
        if self.courier.delivers(self.owns(&state), clock::now()) {
            counted.extend(self.radius.count_for_others(&state).await);
            self.tell(&state);
        } else if self.courier.hand_over(clock::now()) {
            self.answers.clear();
        }
        let (counted, day) = of_one_day(&state, counted);
        let update = AccountingUpdate { delivered: self.courier.delivered(), counted, day };
        if !update.is_empty() {
            self.radius.commit(update).await;
        }
    }

    fn note_dropped(&mut self, state: &State) {
        let dropped = state.accounting_dropped();
        if dropped > self.dropped {
            let (lost, kept) = (dropped - self.dropped, AccountingRecord::KEPT);
            error!(
                event = "TANDEM-ACCOUNTING-LOST",
                lost, kept, "accounting records gave way to newer ones"
            );
        }
        self.dropped = dropped;
    }

    /// Whether it is this node that brings records to servers.
    fn owns(&self, state: &State) -> bool {
        let lease = self.radius.local.lease.status();
        let lease = lease.borrow();
        // A group whose owner is gone for good is nobody's business.
        let is_served =
            |id: &GroupId| lease.promises.contains_key(id) || lease.open.contains_key(id);
        let first = state.groups().map(|group| group.id).find(is_served);
        first.is_some_and(|id| lease.open.contains_key(&id))
    }

    /// What this node knows of sessions that it has forwarded for to their end.
    fn count_own(&self, state: &State) -> Vec<(AccountingKey, Usage)> {
        let last = &self.radius.last;
        let open: BTreeSet<SessionId> = state.uncounted().map(|r| r.session.id).collect();
        // The state may be older than what was noted since.
        last.retain(|id| open.contains(&id) || state.session(id).is_some());
        let count = |record: &Arc<AccountingRecord>| {
            let known = last.get(record.session.id).filter(|known| known.is_read)?;
            Some((record.key(), names::usage(known.total)))
        };
        own_uncounted(state, self.radius.local.me).filter_map(count).take(RECORDS_MAX).collect()
    }

    fn tell(&mut self, state: &State) {
        let Some(client) = self.radius.setup.borrow().accounting.clone() else { return };
        let wall = self.radius.local.store.now();
        for (key, request) in self.courier.tell(state, clock::now(), wall) {
            let client = client.clone();
            self.answers.push(async move { (key, client.ask(request).await) }.boxed());
        }
    }

    fn answered(&mut self, key: AccountingKey, outcome: &Outcome) {
        let label = self.courier.answered(key, outcome, clock::now());
        self.radius.counters.add("radius_accounting", label);
    }
}

impl Radius {
    /// What anybody knows of sessions whose node has not told it in time.
    async fn count_for_others(&self, state: &State) -> Vec<(AccountingKey, Usage)> {
        let late: Vec<_> = late(state, self.local.store.now()).take(RECORDS_MAX).collect();
        if late.is_empty() {
            return Vec::new();
        }
        let sessions: Vec<SessionId> = late.iter().map(|record| record.session.id).collect();
        let mut known: BTreeMap<SessionId, Counters> = BTreeMap::new();
        for record in self.ask_all(state, &sessions).await {
            let (id, total) = record.read();
            let best = known.entry(id).or_default();
            *best = best.max(total);
        }
        warn!(
            event = "TANDEM-ACCOUNTING-ESTIMATED",
            sessions = late.len(),
            "sessions ended at a node that is gone; the counters that the others know are told"
        );
        let total = |id| known.get(&id).copied().unwrap_or_default();
        late.iter().map(|r| (r.key(), names::usage(total(r.session.id)))).collect()
    }

    /// Writes into the log what became of records. What it does not take is written the next time.
    async fn commit(&self, update: AccountingUpdate) {
        let store = &self.local.store;
        let name = self.client.name();
        match store.propose_as(Command::Account(update), name, None, COMMIT_WITHIN).await {
            Ok(committed) => {
                let mut applied = store.applied();
                let there = applied.wait_for(|at| *at >= committed.revision);
                let _ = tokio::time::timeout(COMMIT_WITHIN, there).await;
            }
            Err(error) => debug!(%error, "accounting records stay in the log for now"),
        }
    }

    /// What this node knows of ended sessions.
    pub(crate) fn last_counts(&self, sessions: &[SessionId]) -> Vec<Record> {
        let known = |id: &SessionId| Some(Record::new(*id, self.last.get(*id)?.total));
        sessions.iter().filter_map(known).collect()
    }

    /// What all nodes that answer know of ended sessions.
    async fn ask_all(&self, state: &State, sessions: &[SessionId]) -> Vec<Record> {
        let nodes: Vec<NodeId> = state.nodes().map(|node| node.id).collect();
        let answers = nodes.into_iter().map(|node| async move {
            if node == self.local.me {
                return self.last_counts(sessions);
            }
            let request = peer::Request::LastCounts { sessions: sessions.to_vec() };
            self.local.ask(node, &request, ASK_WITHIN).await.unwrap_or_default()
        });
        join_all(answers).await.concat()
    }
}
