//! Delivers the accounting records in the Raft log to the RADIUS servers.
//!
//! One node does this for the whole cluster: the owner of the first served group. After a failover the next owner
//! continues with the remaining records and their original timestamps. A record that was in flight may arrive twice,
//! with the same Acct-Session-Id, Acct-Status-Type and Event-Timestamp.
//!
//! A Stop waits for its final counters. They come from the node that last forwarded the session or, if it does not
//! respond, from the other nodes. A session that ends right after a planned failover may have higher counters
//! on the former node.
//!
//! The *owner* of a group is its active node. A Stop is *uncounted* until its final counters are committed.

use super::client::Outcome;
use super::daily_usage::of_one_day;
use super::sender::{AccountingSender, SCAN_MAX, final_count, overdue, own_uncounted};
use super::{Radius, Setup};
use crate::counters::last::LastCounts;
use context::lease::LeaseStatus;
use context::peer::counters::{RECORDS_MAX, Record};
use context::{clock, peer};
use dataplane::Counters;
use futures::StreamExt as _;
use futures::future::{BoxFuture, FutureExt as _, join_all};
use futures::stream::FuturesUnordered;
use model::{NodeId, Revision, SessionId, Usage};
use raft_store::{AccountingKey, AccountingRecord, AccountingUpdate, Command, Reply, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tracing::{debug, error, warn};

const _: () = assert!(SCAN_MAX + 2 * RECORDS_MAX <= AccountingUpdate::KEYS_MAX);
/// Minimum time between polls, so that updates share a Raft log entry.
const POLL_DELAY: Duration = Duration::from_millis(100);
/// Timeout for a peer's final counters.
const PEER_TIMEOUT: Duration = Duration::from_millis(500);
/// Time after a failover within which the former node's final counter report arrives, retries included.
const FINAL_REPORT_MS: u64 = 2_000;
/// Timeout for committing an entry, and again for applying it locally.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Delivers accounting records for the life of the daemon.
pub(super) async fn run(radius: Arc<Radius>) {
    let mut inputs = Inputs {
        applied: radius.context.store.applied(),
        lease: radius.context.lease.status(),
        setup: radius.setup.subscribe(),
        last: radius.last.clone(),
    };
    let mut driver = Driver {
        dropped: radius.context.store.state().accounting_dropped(),
        radius: radius.clone(),
        sender: AccountingSender::default(),
        answers: FuturesUnordered::new(),
    };
    loop {
        driver.poll().await;
        clock::until(Some(clock::now() + POLL_DELAY)).await;
        let wake = driver.sender.wake(&radius.context.store.state());
        tokio::select! {
            is_running = inputs.changed() => if !is_running { return },
            Some((key, outcome)) = driver.answers.next(), if !driver.answers.is_empty() => {
                driver.on_outcome(key, &outcome);
            }
            () = clock::until(wake) => {}
        }
        while let Some(Some((key, outcome))) = driver.answers.next().now_or_never() {
            driver.on_outcome(key, &outcome);
        }
    }
}

/// Everything that a poll reads, except for the time and the servers' responses.
struct Inputs {
    applied: watch::Receiver<Revision>,
    lease: watch::Receiver<LeaseStatus>,
    setup: watch::Receiver<Arc<Setup>>,
    last: LastCounts,
}

impl Inputs {
    /// Waits until one of them has changed since the last call. Returns false at shutdown.
    async fn changed(&mut self) -> bool {
        tokio::select! {
            changed = self.applied.changed() => changed.is_ok(),
            changed = self.lease.changed() => changed.is_ok(),
            changed = self.setup.changed() => changed.is_ok(),
            () = self.last.changed() => true,
        }
    }
}

struct Driver {
    radius: Arc<Radius>,
    sender: AccountingSender,
    answers: FuturesUnordered<BoxFuture<'static, (AccountingKey, Outcome)>>,
    /// The count of dropped records at the last poll.
    dropped: u64,
}

impl Driver {
    async fn poll(&mut self) {
        let state = self.radius.context.store.state();
        self.sender.follow(&state);
        self.log_dropped(&state);
        let mut counted = self.own_final_counts(&state).await;
        if self.sender.may_send(self.radius.context.is_first_owner(&state), clock::now()) {
            counted.extend(self.radius.estimate_overdue(&state).await);
            self.send_records(&state);
        } else if self.sender.hand_over(clock::now()) {
            self.answers.clear();
        }
        let (counted, day) = of_one_day(&state, counted);
        let delivered = self.sender.delivered();
        let update = AccountingUpdate { delivered, counted, day, ..AccountingUpdate::default() };
        if !update.is_empty() {
            // If this fails, the next poll repeats it.
            self.radius.commit(update).await;
        }
    }

    fn log_dropped(&mut self, state: &State) {
        let dropped = state.accounting_dropped();
        if dropped > self.dropped {
            let lost = dropped - self.dropped;
            let kept = AccountingRecord::KEPT;
            error!(
                event = "TANDEM-ACCOUNTING-LOST",
                lost, kept, "accounting queue overflow; the oldest records were dropped"
            );
        }
        self.dropped = dropped;
    }

    /// Returns the final counters for the uncounted Stops of sessions that this node forwarded. Also prunes `last`, the
    /// node's table of final counters.
    async fn own_final_counts(&mut self, state: &State) -> Vec<(AccountingKey, Usage)> {
        let last = &self.radius.last;
        let uncounted: BTreeSet<SessionId> = state.uncounted().map(|r| r.session.id).collect();
        // Counters are needed only until their Stop has them. The state may lag behind the recorded counters, so keep
        // those of sessions that still look live too.
        last.retain(|id| uncounted.contains(&id) || state.session(id).is_some());

        // Only counters that were read from the kernel when the session was removed (`is_read`) are final. Until then
        // the session may still forward. `RECORDS_MAX` bounds the request to the peers and the log entry, and the next
        // poll takes the rest.
        let own = own_uncounted(state, self.radius.context.me);
        let own: Vec<_> = own
            .filter(|record| last.get(record.session.id).is_some_and(|count| count.is_read))
            .take(RECORDS_MAX)
            .collect();
        let forwarded = self.radius.context.lease.status().borrow().open.clone();
        // The peers may know higher counters in two cases. If this node no longer forwards for the group, it may have
        // restarted and lost its own. Near a failover, the former node's last report may not have arrived.
        let moved = own.iter().filter(|record| {
            !forwarded.contains_key(&record.session.group) || is_near_failover(state, record)
        });
        let moved: Vec<SessionId> = moved.map(|record| record.session.id).collect();
        if !moved.is_empty() {
            for record in self.radius.collect_final_counts(state, &moved).await {
                let (id, total) = record.read();
                // `record` keeps the maximum. `false` says that this value was not read from this node's kernel.
                last.record(id, total, false);
            }
        }

        own.iter()
            .filter_map(|record| {
                Some(final_count(state, record, last.get(record.session.id)?.total))
            })
            .collect()
    }

    fn send_records(&mut self, state: &State) {
        let Some(client) = self.radius.setup.borrow().accounting.clone() else { return };
        let wall = self.radius.context.store.now();
        for (key, request) in self.sender.next_requests(state, clock::now(), wall) {
            let client = client.clone();
            self.answers.push(async move { (key, client.send(request).await) }.boxed());
        }
    }

    fn on_outcome(&mut self, key: AccountingKey, outcome: &Outcome) {
        let label = self.sender.on_outcome(key, outcome, clock::now());
        self.radius.counters.add("radius_accounting", label);
    }
}

/// Returns whether a session ended before a failover, or so soon after it that other nodes may have higher counters.
fn is_near_failover(state: &State, record: &AccountingRecord) -> bool {
    let mut recent =
        state.takeovers().rev().take_while(|t| t.at.0 + FINAL_REPORT_MS >= record.at.0);
    recent.any(|takeover| takeover.group == record.session.group && takeover.from.is_some())
}

impl Radius {
    /// Collects the best known counters of sessions whose node has not reported in time.
    async fn estimate_overdue(&self, state: &State) -> Vec<(AccountingKey, Usage)> {
        let overdue: Vec<_> = overdue(state, self.context.store.now()).take(RECORDS_MAX).collect();
        if overdue.is_empty() {
            return Vec::new();
        }
        let sessions: Vec<SessionId> = overdue.iter().map(|record| record.session.id).collect();
        let mut known: BTreeMap<SessionId, Counters> = BTreeMap::new();
        for record in self.collect_final_counts(state, &sessions).await {
            let (id, total) = record.read();
            let best = known.entry(id).or_default();
            *best = best.max(total);
        }
        warn!(
            event = "TANDEM-ACCOUNTING-ESTIMATED",
            sessions = overdue.len(),
            "sessions ended on a failed node; accounting uses the counters replicated to other nodes"
        );
        overdue
            .iter()
            .map(|record| {
                let total = known.get(&record.session.id).copied().unwrap_or_default();
                final_count(state, record, total)
            })
            .collect()
    }

    /// Commits an accounting update. Returns whether it is applied on this node.
    pub(super) async fn commit(&self, update: AccountingUpdate) -> bool {
        let store = &self.context.store;
        let name = self.client.next_request();
        match store.propose_as(Command::Account(update), name, None, COMMIT_TIMEOUT).await {
            Ok(committed) if committed.reply != Reply::Done => false,
            Ok(committed) => {
                let mut applied = store.applied();
                let is_applied = applied.wait_for(|at| *at >= committed.revision);
                tokio::time::timeout(COMMIT_TIMEOUT, is_applied).await.is_ok_and(|at| at.is_ok())
            }
            Err(error) => {
                debug!(%error, "cannot commit the accounting update; retrying");
                false
            }
        }
    }

    /// Returns this node's final counters of ended sessions, or the current ones if it has not applied the end yet.
    pub fn last_counts(&self, sessions: &[SessionId]) -> Vec<Record> {
        let state = self.context.store.state();
        let mut records = Vec::new();
        for &id in sessions {
            let live =
                if state.session(id).is_some() { Some(self.traffic.known(id)) } else { None };
            let last = self.last.get(id).map(|last| last.total);
            if let Some(total) = last.or(live) {
                records.push(Record::new(id, total));
            }
        }
        records
    }

    /// Collects the final counters of ended sessions from all nodes that respond.
    async fn collect_final_counts(&self, state: &State, sessions: &[SessionId]) -> Vec<Record> {
        let nodes: Vec<NodeId> = state.nodes().map(|node| node.id).collect();
        let answers = nodes.into_iter().map(|node| async move {
            if node == self.context.me {
                return self.last_counts(sessions);
            }
            let request = peer::request::LastCounts { sessions: sessions.to_vec() };
            self.context.request(node, &request, PEER_TIMEOUT).await.unwrap_or_default()
        });
        join_all(answers).await.concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_any_input_wakes_the_sender_once() {
        let (applied, lease, setup) =
            (watch::Sender::default(), watch::Sender::default(), watch::Sender::default());
        let last = LastCounts::default();
        let mut inputs = Inputs {
            applied: applied.subscribe(),
            lease: lease.subscribe(),
            setup: setup.subscribe(),
            last: last.clone(),
        };
        let changes: [(&str, &dyn Fn()); 4] = [
            ("log", &|| applied.send_modify(|_| {})),
            ("lease", &|| lease.send_modify(|_| {})),
            ("RADIUS settings", &|| setup.send_modify(|_| {})),
            ("final counters", &|| last.record(SessionId(1), Counters::default(), true)),
        ];
        for (what, change) in changes {
            change();
            assert_eq!(inputs.changed().now_or_never(), Some(true), "{what}");
            assert_eq!(inputs.changed().now_or_never(), None, "{what}");
        }
    }
}
