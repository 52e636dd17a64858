//! 24-hour history of each subscriber line and each place: traffic, latency and loss.
//!
//! The history bypasses the Raft log. Every node, including the witness, builds it from the owners' counter and echo
//! reports, so a failover loses nothing. A starting node copies its peers' history, and a read merges that of all
//! nodes.

mod history;

pub use context::peer::line_history::{Day, STEP_S, Step};
pub use history::place_key;

use crate::counters::INTERVAL;
use crate::quality::{Lines, Outcome, Silence, Survey};
use context::peer::counters::Echo;
use context::peer::probed_line::{LineKey, ProbedLine};
use context::peer::{RequestError, request};
use context::settings::{limit_tree, running, scan};
use context::{NodeContext, clock};
use dataplane::Counters;
use futures::future::join_all;
use history::{History, Total};
use model::{DownAndUp, GroupId, NodeId, Session, SessionId};
use raft_store::State;
use status::quality::{LineQuality, QualityReport};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracing::{debug, warn};

/// Maximum echoes per message.
const ECHOES_PER_MESSAGE: usize = 2000;
/// Maximum histories per message.
const DAYS_PER_MESSAGE: usize = 100;
/// Maximum lines with their probes per message.
const LINES_PER_MESSAGE: usize = 250;
/// Timeout of a background request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of a request that an API reader waits for.
const READ_TIMEOUT: Duration = Duration::from_millis(200);
/// Delay of the initial copy, which leaves the CPU to startup work.
const COPY_DELAY: Duration = Duration::from_secs(5);
const COPY_PAGE_DELAY: Duration = Duration::from_millis(20);
/// Interval between surveys of the places.
const SURVEY_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between sweeps for expired histories.
const SWEEP_INTERVAL: Duration = Duration::from_secs(3600);

/// This node's history of all subscriber lines.
pub struct LineHistory {
    context: NodeContext,
    history: Mutex<History>,
    lines: Mutex<Lines>,
    survey: Mutex<Arc<Survey>>,
}

/// Returns the time in which every line is probed once.
fn round(state: &State) -> Duration {
    let interval_s = usize::try_from(running(state).config.line_probes.interval_s).unwrap_or(0);
    let fastest_s = state.sessions().len().div_ceil(crate::access::PROBES_PER_S_MAX);
    Duration::from_secs(interval_s.max(fastest_s) as u64)
}

impl LineHistory {
    /// Starts with an empty history. `echoes` returns the local echoes completed since its last call.
    pub fn start(
        context: NodeContext,
        echoes: impl Fn() -> Vec<Echo> + Clone + Send + 'static,
    ) -> Arc<Self> {
        let this = Arc::new(Self {
            context,
            history: Mutex::default(),
            lines: Mutex::default(),
            survey: Mutex::default(),
        });
        let tasks = &this.context.tasks;
        tasks.spawn("line history", this.clone(), Self::copy_from_peers);
        tasks.spawn("echo reports", this.clone(), move |this| this.report_echoes(echoes.clone()));
        tasks.spawn("line surveys", this.clone(), Self::survey_places);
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
        let mut lines = self.lines();
        let limits = limit_tree(&state);
        for &Echo(id, answered_ms) in echoes.iter().take(ECHOES_PER_MESSAGE) {
            let Some(session) = state.session(id) else { continue };
            let outcome = Outcome { rtt_ms: answered_ms, bps: history.rate(id, now) };
            let is_measurable = lines.add(session, &limits, outcome, now);
            if !is_measurable {
                continue;
            }
            history.change(session.account(), |day| {
                day.add_echo(answered_ms, now);
                if let Some(rtt_ms) = answered_ms {
                    day.add_to_range(rtt_ms, now);
                }
            });
        }
    }

    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Surveys the places, and logs their outages, until the store stops.
    async fn survey_places(self: Arc<Self>) {
        let mut had_probes = false;
        while self.context.store.status().has_changed().is_ok() {
            clock::until(Some(clock::now() + SURVEY_INTERVAL)).await;
            // Without further probes, a line that was silent would seem so for ever.
            let has_probes = running(&self.context.store.state()).config.line_probes.interval_s > 0;
            if had_probes && !has_probes {
                *self.lines() = Lines::default();
            }
            had_probes = has_probes;
            if self.lines().is_empty() {
                *self.survey.lock().unwrap_or_else(PoisonError::into_inner) = Arc::default();
                continue;
            }
            let this = self.clone();
            let Ok(survey) = scan(move || this.new_survey()).await else { continue };
            let before = self.survey();
            // Every node has the survey, and one event is enough.
            let is_leader = self.context.store.status().borrow().leader == Some(self.context.me);
            for place in survey.places.values().filter(|place| place.outage_since.is_some()) {
                let is_new =
                    before.places.get(&place.name).is_none_or(|old| old.outage_since.is_none());
                if is_new && is_leader {
                    warn!(
                        event = "TANDEM-PLACE-SILENT",
                        place = place.name,
                        silent = place.silent,
                        lines = place.lines,
                        "most lines of a place have stopped answering"
                    );
                }
            }
            self.add_to_history(&survey);
            *self.survey.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(survey);
        }
    }

    fn add_to_history(&self, survey: &Survey) {
        let now = self.context.store.now();
        let mut history = self.history();
        for place in survey.places.values() {
            history.add_survey(place, SURVEY_INTERVAL.as_secs(), now);
        }
    }

    /// Drops the stale lines and surveys the others. It works on copies, because new results wait for the lock.
    fn new_survey(&self) -> Survey {
        let copy = self.lines().clone();
        // The state is read after the copy, so that it has the session of every line that is online.
        let state = self.context.store.state();
        let now = self.context.store.now();
        let stale = copy.stale(&state, now);
        self.lines().remove(&stale);
        // One copy at a time is enough: with many lines, each takes tens of megabytes.
        drop(copy);

        let copy = self.lines().clone();
        copy.survey(&state, &limit_tree(&state), round(&state), now)
    }

    /// Returns the recent silences of all lines. Takes time in proportion to the lines.
    #[must_use]
    pub fn silences(&self) -> Vec<Silence> {
        let copy = self.lines().clone();
        copy.silences()
    }

    /// Returns the latest survey of all lines.
    #[must_use]
    pub fn survey(&self) -> Arc<Survey> {
        self.survey.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the quality of a session's line, or `None` if probes are off and no keepalive has measured it.
    #[must_use]
    pub fn quality(&self, session: &Session, state: &State) -> Option<LineQuality> {
        let survey = self.survey();
        let quality =
            self.lines().judge(session, &limit_tree(state), &survey, self.context.store.now());
        let is_off = running(state).config.line_probes.interval_s == 0;
        if is_off && quality.rtt_ms.is_none() { None } else { Some(quality) }
    }

    /// Returns the worst places and lines.
    #[must_use]
    pub fn ranking(&self, state: &State) -> QualityReport {
        let survey = self.survey();
        let sessions = u32::try_from(state.sessions().len()).unwrap_or(u32::MAX);
        let worst = survey.worst_lines.iter().filter_map(|id| state.session(*id));
        QualityReport {
            interval_s: running(state).config.line_probes.interval_s,
            measured: survey.measured,
            not_measurable: sessions.saturating_sub(survey.measured),
            places: survey.worst_places(),
            lines: worst.filter_map(|session| self.quality(session, state)).collect(),
        }
    }

    /// Returns the worst online lines of a place. Takes time in proportion to all sessions, and holds no lock meanwhile.
    #[must_use]
    pub fn lines_at(&self, place: &str, state: &State) -> Vec<LineQuality> {
        let copy = self.lines().clone();
        copy.worst_at(place, state, &limit_tree(state), &self.survey(), self.context.store.now())
    }

    /// Copies a peer's recent probes. Otherwise this node would take a dead line for one that cannot be measured.
    async fn copy_lines(&self, from: NodeId) {
        let mut request = request::ProbedLines { after: None };
        while let Ok(page) = self.context.request(from, &request, REQUEST_TIMEOUT).await
            && let Some((last, _)) = page.last()
            && Some(last) > request.after.as_ref()
        {
            request.after = Some(last.clone());
            for (key, line) in page {
                self.lines().merge(key, line);
            }
            clock::until(Some(clock::now() + COPY_PAGE_DELAY)).await;
        }
    }

    /// Returns the next page of the lines' recent probes.
    #[must_use]
    pub fn lines_after(&self, key: Option<&LineKey>) -> Vec<(LineKey, ProbedLine)> {
        self.lines().after(key).take(LINES_PER_MESSAGE).collect()
    }

    /// Copies each peer's history. Otherwise a rolling upgrade would lose all of it.
    async fn copy_from_peers(self: Arc<Self>) {
        clock::until(Some(clock::now() + COPY_DELAY)).await;
        for from in self.others() {
            self.copy_lines(from).await;
        }
        for from in self.others() {
            let mut after = String::new();
            // Skip a peer that is down or runs an older build. Stop at a page that is empty or makes no progress.
            while let Ok(days) = self.fetch_page(from, &after).await
                && let Some((last, _)) = days.last()
                && *last > after
            {
                after.clone_from(last);
                for (name, day) in days {
                    self.merge(&name, day);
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

    /// Adds to this node's history of a customer.
    pub fn merge(&self, name: &str, day: Day) {
        self.history().merge(name, day, self.context.store.now());
    }

    /// Returns this node's history of a customer.
    #[must_use]
    pub fn local_day(&self, name: &str) -> Option<Day> {
        self.history().day(name).cloned()
    }

    /// Returns the merged history of an accounting name or a [`place_key`]. With `local_only`, queries no peers.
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
