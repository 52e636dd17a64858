//! The last 24 hours of each subscriber's line: traffic, the time of echoes, and their loss.
//!
//! They are not in the log. Every node, the witness too, makes them of the counters and echoes that owners tell, so a takeover loses nothing. A
//! node that starts copies what the others know, and a reader gets what all know together.

mod day;
mod history;

pub use day::{Day, STEP_S, Step};

use crate::clock;
use crate::peer::counts::Echo;
use crate::peer::{NodeContext, Request};
use crate::subscribers::counters::INTERVAL;
use dataplane::Counters;
use futures::future::join_all;
use history::{History, Total};
use model::{GroupId, NodeId, SessionId};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracing::debug;

/// Echoes of one message, and days.
const ECHOES_AT_ONCE: usize = 2000;
const DAYS_AT_ONCE: usize = 100;
/// How long another node may take for one message, and for one that a reader waits for.
const WITHIN: Duration = Duration::from_secs(1);
const READ_WITHIN: Duration = Duration::from_millis(200);
/// How long a node that starts leaves the processors to what makes it ready, and its pause between two parts of the copy.
const COPY_AFTER: Duration = Duration::from_secs(5);
const COPY_PAUSE: Duration = Duration::from_millis(20);
/// Time between two looks for days that are over.
const SWEEP: Duration = Duration::from_secs(3600);

/// What one node knows of all lines.
pub struct Lines {
    local: NodeContext,
    history: Mutex<History>,
}

impl Lines {
    /// Begins with nothing. `echoes` gives those that have ended at this node since it was asked last.
    pub fn start(local: NodeContext, echoes: impl Fn() -> Vec<Echo> + Send + 'static) -> Arc<Self> {
        let this = Arc::new(Self { local, history: Mutex::default() });
        tokio::spawn(this.clone().copy());
        tokio::spawn(this.clone().tell(echoes));
        this
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes in what sessions of a group have carried since they began.
    pub(crate) fn report(
        &self,
        group: GroupId,
        totals: impl IntoIterator<Item = (SessionId, Counters)>,
    ) {
        let mut history = self.history();
        // The state is read under the lock: a session that ends after that is forgotten after that.
        let state = self.local.store.state();
        let totals = totals.into_iter().filter_map(|(id, total)| {
            let (session, octets) = (state.session(id)?, [total.bytes_down, total.bytes_up]);
            Some(Total { id, account: session.account(), started_at: session.started_at, octets })
        });
        history.report(group, totals, self.local.store.now());
    }

    fn others(&self) -> Vec<NodeId> {
        let state = self.local.store.state();
        state.nodes().map(|node| node.id).filter(|id| *id != self.local.me).collect()
    }

    /// Tells all nodes of echoes, and forgets old days, until the store stops.
    async fn tell(self: Arc<Self>, echoes: impl Fn() -> Vec<Echo>) {
        let mut sweep_at = clock::now() + SWEEP;
        while self.local.store.status().has_changed().is_ok() {
            clock::until(Some(clock::now() + INTERVAL)).await;
            let echoes = echoes();
            for part in echoes.chunks(ECHOES_AT_ONCE) {
                self.on_echoes(part);
            }
            join_all(self.others().into_iter().map(|to| self.tell_one(to, &echoes))).await;
            if clock::now() >= sweep_at {
                sweep_at = clock::now() + SWEEP;
                self.history().sweep(self.local.store.now());
            }
        }
    }

    async fn tell_one(&self, to: NodeId, echoes: &[Echo]) {
        for part in echoes.chunks(ECHOES_AT_ONCE) {
            let told = Request::Echoes { echoes: part.to_vec() };
            if let Err(error) = self.local.ask::<()>(to, &told, WITHIN).await {
                return debug!(%to, error, "echoes not told");
            }
        }
    }

    /// Answers [`Request::Echoes`].
    pub fn on_echoes(&self, echoes: &[Echo]) {
        let (state, now) = (self.local.store.state(), self.local.store.now());
        let mut history = self.history();
        for Echo(id, answered_ms) in echoes.iter().take(ECHOES_AT_ONCE) {
            if let Some(session) = state.session(*id) {
                history.echoed(session.account(), *answered_ms, now);
            }
        }
    }

    /// Takes in what each of the others knows: nodes that are upgraded one after another would else forget all.
    async fn copy(self: Arc<Self>) {
        clock::until(Some(clock::now() + COPY_AFTER)).await;
        for from in self.others() {
            let mut after = String::new();
            // A node that is away, or of an earlier build, has nothing to give.
            while let Ok(days) = self.part_of(from, &after).await
                && let Some((last, _)) = days.last().filter(|(last, _)| *last > after)
            {
                after.clone_from(last);
                let now = self.local.store.now();
                for (name, day) in days {
                    self.history().merge(&name, day, now);
                }
                clock::until(Some(clock::now() + COPY_PAUSE)).await;
            }
        }
    }

    async fn part_of(&self, node: NodeId, after: &str) -> Result<Vec<(String, Day)>, String> {
        self.local.ask(node, &Request::Lines { after: after.to_owned() }, WITHIN).await
    }

    /// Answers [`Request::Lines`].
    #[must_use]
    pub fn days_after(&self, name: &str) -> Vec<(String, Day)> {
        let history = self.history();
        let part = history.days_after(name).take(DAYS_AT_ONCE);
        part.map(|(name, day)| (name.clone(), day.clone())).collect()
    }

    /// Answers [`Request::Line`].
    #[must_use]
    pub fn day_here(&self, name: &str) -> Option<Day> {
        self.history().day(name).cloned()
    }

    /// The day of a customer, by what accounting calls it. `alone` asks no other node.
    pub async fn steps(&self, name: &str, alone: bool) -> Vec<Step> {
        let request = Request::Line { name: name.to_owned() };
        let others = self.others().into_iter().filter(|_| !alone);
        let told = others.map(|node| self.local.ask::<Option<Day>>(node, &request, READ_WITHIN));
        let told = join_all(told).await;
        let (mut day, now) = (self.day_here(name).unwrap_or_default(), self.local.store.now());
        for other in told.into_iter().flatten().flatten() {
            day.merge(other, now);
        }
        day.steps(now)
    }

    /// Bits per second of a session within the last seconds, down and up.
    #[must_use]
    pub fn rate(&self, id: SessionId) -> [u64; 2] {
        self.history().rate(id, self.local.store.now())
    }
}
