//! 24-hour history of each subscriber line: traffic, LCP echo latency and echo loss.
//!
//! The history bypasses the Raft log. Every node, including the witness, builds it from the owners' counter and echo
//! reports, so a failover loses nothing. A starting node copies its peers' history, and a read merges that of all
//! nodes.

mod history;

pub use context::peer::line_history::{Day, STEP_S, Step};

use crate::counters::INTERVAL;
use context::peer::counters::Echo;
use context::peer::{RequestError, request};
use context::{NodeContext, clock};
use dataplane::Counters;
use futures::future::join_all;
use history::{History, Total};
use model::{DownAndUp, GroupId, NodeId, SessionId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracing::debug;

/// Maximum echoes per message.
const ECHOES_PER_MESSAGE: usize = 2000;
/// Maximum histories per message.
const DAYS_PER_MESSAGE: usize = 100;
/// Timeout of a background request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of a request that an API reader waits for.
const READ_TIMEOUT: Duration = Duration::from_millis(200);
/// Delay of the initial copy, which leaves the CPU to startup work.
const COPY_DELAY: Duration = Duration::from_secs(5);
const COPY_PAGE_DELAY: Duration = Duration::from_millis(20);
/// Interval between sweeps for expired histories.
const SWEEP_INTERVAL: Duration = Duration::from_secs(3600);

/// This node's history of all subscriber lines.
pub struct LineHistory {
    context: NodeContext,
    history: Mutex<History>,
}

impl LineHistory {
    /// Starts with an empty history. `echoes` returns the local echoes completed since its last call.
    pub fn start(
        context: NodeContext,
        echoes: impl Fn() -> Vec<Echo> + Clone + Send + 'static,
    ) -> Arc<Self> {
        let this = Arc::new(Self { context, history: Mutex::default() });
        let tasks = &this.context.tasks;
        tasks.spawn("line history", this.clone(), Self::copy_from_peers);
        tasks.spawn("echo reports", this.clone(), move |this| this.report_echoes(echoes.clone()));
        this
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the cumulative counters of a group's sessions.
    pub fn report(&self, group: GroupId, totals: impl IntoIterator<Item = (SessionId, Counters)>) {
        let mut history = self.history();
        // Read the state under the lock, so that a session that ends concurrently is removed afterwards.
        let state = self.context.store.state();
        let totals = totals.into_iter().filter_map(|(id, total)| {
            let session = state.session(id)?;
            let bytes = DownAndUp { down: total.bytes_down, up: total.bytes_up };
            Some(Total { id, account: session.account(), started_at: session.started_at, bytes })
        });
        history.report(group, totals, self.context.store.now());
    }

    fn others(&self) -> Vec<NodeId> {
        let state = self.context.store.state();
        state.nodes().map(|node| node.id).filter(|id| *id != self.context.me).collect()
    }

    /// Sends echoes to all peers and sweeps expired histories until the store stops.
    async fn report_echoes(self: Arc<Self>, echoes: impl Fn() -> Vec<Echo>) {
        let mut sweep_at = clock::now() + SWEEP_INTERVAL;
        while self.context.store.status().has_changed().is_ok() {
            clock::until(Some(clock::now() + INTERVAL)).await;
            let echoes = echoes();
            for chunk in echoes.chunks(ECHOES_PER_MESSAGE) {
                self.on_echoes(chunk);
            }
            join_all(self.others().into_iter().map(|to| self.send_echoes(to, &echoes))).await;
            if clock::now() >= sweep_at {
                sweep_at = clock::now() + SWEEP_INTERVAL;
                self.history().sweep(self.context.store.now());
            }
        }
    }

    async fn send_echoes(&self, to: NodeId, echoes: &[Echo]) {
        for chunk in echoes.chunks(ECHOES_PER_MESSAGE) {
            let request = request::Echoes { echoes: chunk.to_vec() };
            if let Err(error) = self.context.request(to, &request, REQUEST_TIMEOUT).await {
                debug!(%to, %error, "cannot send echoes");
                return;
            }
        }
    }

    /// Records echo results.
    pub fn on_echoes(&self, echoes: &[Echo]) {
        let state = self.context.store.state();
        let now = self.context.store.now();
        let mut history = self.history();
        for Echo(id, answered_ms) in echoes.iter().take(ECHOES_PER_MESSAGE) {
            if let Some(session) = state.session(*id) {
                history.add_echo(session.account(), *answered_ms, now);
            }
        }
    }

    /// Copies each peer's history. Otherwise a rolling upgrade would lose all of it.
    async fn copy_from_peers(self: Arc<Self>) {
        clock::until(Some(clock::now() + COPY_DELAY)).await;
        for from in self.others() {
            let mut after = String::new();
            // Skip a peer that is down or runs an older build. Stop at a page that is empty or makes no progress.
            while let Ok(days) = self.fetch_page(from, &after).await
                && let Some((last, _)) = days.last()
                && *last > after
            {
                after.clone_from(last);
                let now = self.context.store.now();
                for (name, day) in days {
                    self.history().merge(&name, day, now);
                }
                clock::until(Some(clock::now() + COPY_PAGE_DELAY)).await;
            }
        }
    }

    async fn fetch_page(
        &self,
        node: NodeId,
        after: &str,
    ) -> Result<Vec<(String, Day)>, RequestError> {
        self.context
            .request(node, &request::Lines { after: after.to_owned() }, REQUEST_TIMEOUT)
            .await
    }

    /// Returns the next page of histories, by customer name after `name`.
    #[must_use]
    pub fn days_after(&self, name: &str) -> Vec<(String, Day)> {
        let history = self.history();
        let chunk = history.days_after(name).take(DAYS_PER_MESSAGE);
        chunk.map(|(name, day)| (name.clone(), day.clone())).collect()
    }

    /// Returns this node's history of a customer.
    #[must_use]
    pub fn local_day(&self, name: &str) -> Option<Day> {
        self.history().day(name).cloned()
    }

    /// Returns the merged history of a customer, by accounting name. With `local_only`, queries no peers.
    pub async fn steps(&self, name: &str, local_only: bool) -> Vec<Step> {
        let request = request::Line { name: name.to_owned() };
        let others = if local_only { Vec::new() } else { self.others() };
        let responses =
            others.into_iter().map(|node| self.context.request(node, &request, READ_TIMEOUT));
        let responses = join_all(responses).await;
        let mut day = self.local_day(name).unwrap_or_default();
        let now = self.context.store.now();
        for other in responses.into_iter().flatten().flatten() {
            day.merge(other, now);
        }
        day.steps(now)
    }

    /// Returns each group's current download and upload rates in bit/s. Takes time proportional to the sessions.
    #[must_use]
    pub fn group_rates(&self) -> BTreeMap<GroupId, DownAndUp<u64>> {
        self.history().group_rates(self.context.store.now())
    }

    /// Returns a session's current download and upload rates in bit/s.
    #[must_use]
    pub fn rate(&self, id: SessionId) -> DownAndUp<u64> {
        self.history().rate(id, self.context.store.now())
    }
}
