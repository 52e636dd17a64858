//! Makes a companion what the configuration says, and keeps it so.

use super::daemon::{Daemon, Places, Plan, Reads};
use super::files;
use super::has_same_settings;
use super::log::Log;
use super::pauses::Pauses;
use super::runner::Runner;
use super::site::Site;
use crate::clock;
use crate::settings::{Running, replaced, running, version};
use model::{NodeId, Tick};
use raft_store::{State, Store};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tracing::{error, info, warn};

/// How often the daemon is looked at, and whether its package is there now.
const LOOK: Duration = Duration::from_secs(5);
/// Who does not like its settings, or finds its port taken, has ended by then.
const SETTLE: Duration = Duration::from_millis(500);

/// How a companion is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Condition {
    /// Whether the configuration wants it.
    pub(super) enabled: bool,
    pub(super) running: bool,
    /// How often it died.
    pub(super) deaths: u64,
    /// Why it does not run as it should.
    pub(super) problem: Option<String>,
}

/// What a plan was made of.
struct Seen {
    config: Arc<Running>,
    site: Site,
    plan: Option<Arc<Plan>>,
}

/// What keeps one companion.
pub(super) struct Keeper {
    daemon: &'static Daemon,
    places: Places,
    log: Log,
    runner: Runner,
    /// What this process has started it with, or found it running with.
    plan: Option<Arc<Plan>>,
    seen: Option<Seen>,
    pauses: Pauses,
    /// It is not started before.
    rest: Tick,
    /// It is to start anew, whether anything changed or not.
    anew: bool,
    /// Nothing of it runs, as far as this process has seen to that.
    is_off: bool,
    condition: watch::Sender<Condition>,
    /// Operators want it to start anew.
    asked: Arc<Notify>,
}

impl Keeper {
    pub(super) fn new(
        (daemon, places, log): (&'static Daemon, Places, Log),
        condition: watch::Sender<Condition>,
        asked: Arc<Notify>,
    ) -> Self {
        Self {
            daemon,
            runner: Runner::new(daemon, places.clone(), log.clone()),
            places,
            log,
            plan: None,
            seen: None,
            pauses: Pauses::default(),
            rest: Tick::ZERO,
            anew: false,
            is_off: false,
            condition,
            asked,
        }
    }

    /// Runs until the store stops. Daemons of units outlive this process: whoever they serve goes on.
    pub(super) async fn run(mut self, store: Store, me: NodeId) {
        loop {
            let state = store.state();
            let now = version(&state);
            let wanted = self.wanted(&state, me);
            drop(state);
            let enabled = wanted.is_some();
            let done = match wanted {
                Some(plan) => self.keep(plan).await,
                None => self.end().await,
            };
            self.tell(enabled, done.err());
            let look = clock::now() + LOOK;
            let next = if self.rest > clock::now() { self.rest.min(look) } else { look };
            tokio::select! {
                committed = replaced(&store, now) => {
                    if committed.is_err() {
                        return;
                    }
                    // What kept it from running may have been changed.
                    self.rest = Tick::ZERO;
                }
                () = self.runner.ended() => {}
                () = self.asked.notified() => (self.anew, self.rest) = (true, Tick::ZERO),
                () = clock::until(Some(next)) => {}
            }
        }
    }

    /// What the daemon is to run with. It is worked out anew only when something of it has changed: there may be many names to block.
    fn wanted(&mut self, state: &State, me: NodeId) -> Option<Arc<Plan>> {
        let config = running(state);
        let site = Site::whole(state, me, &config.config.dns);
        let is_known = |seen: &Seen| {
            has_same_settings(&seen.config.config, &config.config) && seen.site == site
        };
        if let Some(seen) = self.seen.as_ref().filter(|seen| is_known(seen)) {
            return seen.plan.clone();
        }
        let plan = (self.daemon.plan)(&config.config, &site, &self.places).map(Arc::new);
        self.seen = Some(Seen { config, site, plan: plan.clone() });
        plan
    }

    /// Makes the daemon run with a plan.
    async fn keep(&mut self, plan: Arc<Plan>) -> Result<(), String> {
        self.is_off = false;
        if !self.daemon.is_installed() {
            return Err(self.daemon.missing());
        }
        let is_running = self.runner.is_running().await;
        if self.plan.is_some() && !is_running {
            self.died().await;
        }
        if is_running && self.plan.as_ref() == Some(&plan) && !self.anew {
            return Ok(());
        }
        if clock::now() < self.rest {
            return self.still_dead();
        }
        let (folder, is_told) = (&self.places.files, self.daemon.reads == Reads::Nothing);
        let secret = is_told.then_some(self.daemon.main_file);
        let is_new = files::replace(folder, &plan.written(), secret).map_err(|error| {
            format!("its files in {} cannot be written: {error}", folder.display())
        })?;
        let is_firm = self.plan.as_ref().is_some_and(|old| old.firm == plan.firm);
        if is_running
            && is_new
            && is_firm
            && !is_told
            && !self.anew
            && self.runner.reload().await.is_ok()
        {
            self.plan = Some(plan);
            return Ok(());
        }
        // One that a former process has started goes on with the same files.
        if !is_running || (is_new && !is_told) || self.anew {
            self.anew = false;
            let started = self.runner.start(&plan.options).await;
            if started.is_err() {
                self.rest = clock::now() + self.pauses.note(clock::now());
            }
            started?;
            tokio::select! {
                () = self.runner.ended() => {}
                () = clock::until(Some(clock::now() + SETTLE)) => {}
            }
            if !self.runner.is_running().await {
                self.died().await;
                return self.still_dead();
            }
        }
        if is_told && self.daemon.reload.is_some() {
            // What fails is told again at the next look.
            self.plan = None;
            self.runner.reload().await?;
        }
        self.plan = Some(plan);
        Ok(())
    }

    /// What it died of stays told until it runs.
    fn still_dead(&self) -> Result<(), String> {
        self.condition.borrow().problem.clone().map_or(Ok(()), Err)
    }

    async fn end(&mut self) -> Result<(), String> {
        (self.anew, self.rest) = (false, Tick::ZERO);
        if self.is_off {
            return Ok(());
        }
        // One that a former process has started runs, too.
        if self.plan.take().is_some() || self.runner.is_running().await {
            self.runner.stop().await?;
        }
        self.is_off = true;
        Ok(())
    }

    /// Notes that the daemon has ended by itself.
    async fn died(&mut self) {
        self.plan = None;
        let pause = self.pauses.note(clock::now());
        self.rest = clock::now() + pause;
        let last = self.log.lines(1, |_| true).await.unwrap_or_default().pop();
        let why = last.unwrap_or_else(|| "it said nothing".to_owned());
        warn!(
            event = "TANDEM-COMPANION-DIED",
            service = self.daemon.name,
            program = self.daemon.program(),
            why,
            again_in_s = pause.as_secs(),
            "a daemon beside this one has ended by itself; it is started again"
        );
        self.condition.send_modify(|condition| {
            condition.deaths += 1;
            condition.problem = Some(format!("it has ended by itself: {why}"));
        });
    }

    /// Says what is new about it.
    fn tell(&self, enabled: bool, problem: Option<String>) {
        let (service, program) = (self.daemon.name, self.daemon.program());
        let before = self.condition.borrow().clone();
        let running = enabled && problem.is_none() && self.plan.is_some();
        if let Some(why) = problem.as_ref().filter(|_| before.problem != problem) {
            error!(
                event = "TANDEM-COMPANION-FAILED",
                service,
                program,
                why,
                "a daemon beside this one does not run as it should; trying again"
            );
        }
        if running && !before.running {
            info!(
                event = "TANDEM-COMPANION-RUNS",
                service, program, "a daemon beside this one runs"
            );
        }
        self.condition.send_replace(Condition { enabled, running, problem, deaths: before.deaths });
    }
}
