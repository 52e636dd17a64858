//! Service manager: starts, reloads, restarts and stops one daemon to match the configuration.
//!
//! The daemon is a third-party program, such as Unbound, chrony or a part of FRR. A `Plan` holds its generated files
//! and arguments, and a `Site` the facts about the cluster that go into them. A node is active for a group of
//! subscribers while it has the group's quorum lease. On a routed core, the nodes reach the Internet over routed links,
//! and attract a group's traffic by the metric of its routes.

use super::backoff::Backoff;
use super::daemon::{ConfigSource, Daemon, Dirs, Plan};
use super::error::ServiceError;
use super::frr::{LinkLoss, OSPF};
use super::log::Log;
use super::runner::Runner;
use super::site::Site;
use super::snmpd::{Agent, SNMP};
use super::{chrony::TIME, files, has_same_settings, unbound::DNS};
use config::Configuration;
use context::settings::{Running, replaced, running, version};
use context::{NodeContext, clock};
use dataplane::LinkEvents;
use model::Tick;
use raft_store::State;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tracing::{error, info, warn};

/// How often the daemon and its package are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Startup grace period: a daemon with bad settings or a busy port exits within it.
const STARTUP_GRACE: Duration = Duration::from_millis(500);

/// The status of a managed service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ServiceStatus {
    /// Whether the configuration enables it.
    pub(super) enabled: bool,
    pub(super) running: bool,
    /// Number of unexpected exits.
    pub(super) crashes: u64,
    /// Why it is not running as configured.
    pub(super) problem: Option<String>,
}

/// A cached plan and its inputs.
struct CachedPlan {
    config: Arc<Running>,
    site: Site,
    plan: Option<Arc<Plan>>,
}

/// The manager of one daemon.
pub(super) struct ServiceManager {
    daemon: &'static Daemon,
    dirs: Dirs,
    log: Log,
    runner: Runner,
    /// The plan that the daemon is running with.
    plan: Option<Arc<Plan>>,
    cached: Option<CachedPlan>,
    /// Only the manager of ospfd updates it.
    link_loss: LinkLoss,
    backoff: Backoff,
    /// Earliest time of the next start.
    not_before: Tick,
    /// Restart even if nothing changed.
    force_restart: bool,
    /// This process has ensured that the daemon is stopped.
    is_stopped: bool,
    status: watch::Sender<ServiceStatus>,
    /// Notified when an operator requests a restart.
    restart_requested: Arc<Notify>,
}

impl ServiceManager {
    pub(super) fn new(
        daemon: &'static Daemon,
        dirs: Dirs,
        log: Log,
        status: watch::Sender<ServiceStatus>,
        restart_requested: Arc<Notify>,
    ) -> Self {
        Self {
            daemon,
            runner: Runner::new(daemon, dirs.clone(), log.clone()),
            dirs,
            log,
            plan: None,
            cached: None,
            link_loss: LinkLoss::default(),
            backoff: Backoff::default(),
            not_before: Tick::ZERO,
            force_restart: false,
            is_stopped: false,
            status,
            restart_requested,
        }
    }

    /// Runs until the store stops. Daemons under systemd outlive this process and keep serving.
    pub(super) async fn run(mut self, context: NodeContext) {
        let store = &context.store;
        let mut lease = context.lease.status();
        let core = context.config.core();
        // On a routed core, the metrics of the announced routes depend on the groups that this node is active for.
        let has_metrics = self.daemon.is_routing() && core.is_routed();
        let mut links = None;
        loop {
            let state = store.state();
            let current = version(&state);
            let desired_plan = self.desired_plan(&state, &context);
            drop(state);
            let enabled = desired_plan.is_some();

            // When a core link fails, ospfd changes its metrics briefly. Routers recalculate a changed external route
            // at once, and would otherwise take a second longer. See `LinkLoss`.
            let follows_links = has_metrics && enabled && self.daemon.name == OSPF.name;
            if !follows_links {
                // Events would pile up in a socket that nobody reads.
                links = None;
            } else if links.is_none() {
                links = LinkEvents::open().ok();
            }

            let result = match desired_plan {
                Some(plan) => self.ensure_running(plan, &context).await,
                None => self.ensure_stopped().await,
            };
            self.publish(enabled, result.err().map(|error| error.to_string()));

            // Wake up early if a restart backoff ends before the next check.
            let next_check = clock::now() + CHECK_INTERVAL;
            let next = if self.not_before > clock::now() {
                self.not_before.min(next_check)
            } else {
                next_check
            };
            tokio::select! {
                // This completes when another configuration is committed, and fails when the store stops.
                committed = replaced(store, current) => {
                    if committed.is_err() {
                        return;
                    }
                    // The new configuration may have fixed the failure.
                    self.not_before = Tick::ZERO;
                }
                Ok(()) = lease.changed(), if has_metrics && enabled => {}
                () = self.link_loss.changed(core, &mut links), if follows_links => {}
                () = self.runner.ended() => {}
                () = self.restart_requested.notified() => {
                    self.force_restart = true;
                    self.not_before = Tick::ZERO;
                }
                () = clock::until(Some(next)) => {}
            }
        }
    }

    /// Returns the daemon's plan, or `None` if the daemon is disabled. The plan is regenerated only when its inputs
    /// change, because blocklists can be large.
    fn desired_plan(&mut self, state: &State, context: &NodeContext) -> Option<Arc<Plan>> {
        let config = running(state);
        // The site is part of the cache key. Only FRR's has the current metrics, so a failover leaves the other daemons
        // alone.
        let site = if !self.daemon.is_routing() {
            let mut site = Site::with_data(state, context, &config.config);
            let Configuration { dns, time, snmp, .. } = &config.config;
            let name = self.daemon.name;
            let serves_dns = name == DNS.name && dns.enabled;
            let serves_ntp = name == TIME.name && time.enabled && time.ntp_enabled;
            // These servers must also admit the subscribers whose addresses are outside the pools. Finding those scans
            // all sessions. The cached addresses are kept, so that a subscriber who reconnects causes no reload.
            if serves_dns || serves_ntp {
                site.add_outside(state, self.cached.as_ref().map(|cached| &cached.site));
            }
            if name == SNMP.name && snmp.enabled {
                site.snmp = Some(Agent::of(state, context));
            }
            site
        } else if config.config.has_routing() {
            let mut site = Site::for_routing(state, context);
            // This changes the metrics only in ospfd's manager, just after the loss of a core link.
            self.link_loss.adjust(&mut site.announced);
            site
        } else {
            return None;
        };

        if let Some(cached) = &self.cached
            && has_same_settings(&cached.config.config, &config.config)
            && cached.site == site
        {
            return cached.plan.clone();
        }
        let plan = (self.daemon.plan)(&config.config, &site, &self.dirs).map(Arc::new);
        self.cached = Some(CachedPlan { config, site, plan: plan.clone() });
        plan
    }

    /// Ensures that the daemon runs with `plan`, by the least disruptive way: commands, a reload, or a restart.
    async fn ensure_running(
        &mut self,
        plan: Arc<Plan>,
        context: &NodeContext,
    ) -> Result<(), ServiceError> {
        self.is_stopped = false;
        if !self.daemon.is_installed() {
            return Err(self.daemon.missing());
        }
        let is_running = self.runner.is_running().await;
        // A plan is recorded only for a running daemon, so this daemon has exited by itself.
        if self.plan.is_some() && !is_running {
            self.on_exit().await;
        }
        let may_keep_running = is_running && !self.force_restart;
        if may_keep_running && self.plan.as_ref() == Some(&plan) {
            return Ok(());
        }
        // The restart backoff has not expired.
        if clock::now() < self.not_before {
            return self.last_failure();
        }

        // Such a daemon starts unconfigured, and gets its file only through a reload.
        let loads_by_reload = self.daemon.config_source == ConfigSource::Reload;
        let files_changed = self
            .write_files(&plan)
            .map_err(|error| ServiceError::WriteFiles { dir: self.dirs.files.clone(), error })?;
        // Commands carry FRR's metrics, which are all that changes at a failover.
        if may_keep_running && self.run_commands(&plan).await {
            self.plan = Some(plan);
            return Ok(());
        }
        // An FRR daemon that does not find zebra or bfdd retries only after 10 s, and loses its BFD sessions.
        if self.daemon.is_routing() {
            let settings = running(&context.store.state());
            super::frr::wait_for_dependencies(self.daemon, &settings.config, &context.config.name)
                .await;
        }

        // A daemon that gets its whole configuration through a reload is reloaded at the end instead.
        // `restart_settings` are those that no reload can change. They are unknown for a daemon that an earlier process
        // started.
        let can_reload = !loads_by_reload
            && self.plan.as_ref().is_some_and(|old| old.restart_settings == plan.restart_settings);
        if may_keep_running && files_changed && can_reload {
            // A daemon that watches its file reloads by itself. If a reload fails, the daemon is restarted.
            let is_reloaded = plan.watched.is_some() || self.runner.reload().await.is_ok();
            if is_reloaded {
                self.plan = Some(plan);
                return Ok(());
            }
        }

        // A daemon started by an earlier process keeps running if its files are unchanged.
        let has_stale_settings = files_changed && !loads_by_reload;
        if !may_keep_running || has_stale_settings {
            self.force_restart = false;
            self.status.send_modify(|status| status.running = false);
            // The daemon may need an address that the data plane is still adding for the same configuration.
            wait_for_address(plan.address).await;
            if let Err(error) = self.runner.start(&plan.options).await {
                self.not_before = clock::now() + self.backoff.record(clock::now());
                return Err(error);
            }
            tokio::select! {
                () = self.runner.ended() => {}
                () = clock::until(Some(clock::now() + STARTUP_GRACE)) => {}
            }
            if !self.runner.is_running().await {
                self.on_exit().await;
                return self.last_failure();
            }
        }

        if loads_by_reload && self.daemon.reload.is_some() {
            // If the reload fails, the next check repeats it.
            self.plan = None;
            self.runner.reload().await?;
        }
        self.plan = Some(plan);
        Ok(())
    }

    /// Writes the files of `plan`. Returns whether any file has changed.
    fn write_files(&self, plan: &Plan) -> std::io::Result<bool> {
        let dir = &self.dirs.files;
        if plan.is_private {
            files::create_private_dir(dir)?;
        }
        let is_secret = plan.is_secret || self.daemon.config_source == ConfigSource::Reload;
        let secret = if is_secret { Some(self.daemon.main_file) } else { None };
        let is_changed = files::replace(dir, &plan.all_files(), secret)?;
        if let Some(name) = plan.watched {
            files::relink(dir, name)?;
        }
        Ok(is_changed)
    }

    /// Applies a plan that differs from the current one only in its commands. Returns false if it needs a reload.
    async fn run_commands(&self, plan: &Plan) -> bool {
        let is_rest_unchanged = self.plan.as_ref().is_some_and(|old| old.checked == plan.checked);
        if !is_rest_unchanged || plan.commands.is_empty() {
            return false;
        }
        super::frr::configure(&self.dirs.state, self.daemon.program(), &plan.commands).await.is_ok()
    }

    /// Returns the last failure, which stays reported until the daemon runs.
    fn last_failure(&self) -> Result<(), ServiceError> {
        match &self.status.borrow().problem {
            Some(problem) => Err(ServiceError::AwaitingRestart(problem.clone())),
            None => Ok(()),
        }
    }

    async fn ensure_stopped(&mut self) -> Result<(), ServiceError> {
        self.force_restart = false;
        self.not_before = Tick::ZERO;
        if self.is_stopped {
            return Ok(());
        }
        files::withdraw(&self.dirs.files).map_err(ServiceError::RemoveFiles)?;
        // An earlier process may have started the daemon.
        if self.plan.take().is_some() || self.runner.is_running().await {
            self.runner.stop().await?;
        }
        files::remove(&self.dirs.files).map_err(ServiceError::RemoveFiles)?;
        self.is_stopped = true;
        Ok(())
    }

    /// Records an unexpected exit and schedules the restart.
    async fn on_exit(&mut self) {
        self.plan = None;
        let pause = self.backoff.record(clock::now());
        self.not_before = clock::now() + pause;
        // Skip the lines that never give the cause: systemd's, which name the unit, and snmpd's exit code.
        let last = self
            .log
            .lines(1, |line| !line.contains(self.daemon.unit) && !line.contains("Server Exiting"))
            .await
            .unwrap_or_default()
            .pop();
        let why = last.unwrap_or_else(|| "no log output".to_owned());
        warn!(
            event = "TANDEM-COMPANION-DIED",
            service = self.daemon.name,
            program = self.daemon.program(),
            why,
            again_in_s = pause.as_secs(),
            "managed service exited unexpectedly; restarting"
        );
        self.status.send_modify(|status| {
            status.crashes += 1;
            status.problem = Some(format!("it exited unexpectedly: {why}"));
        });
    }

    /// Publishes the status and logs changes.
    fn publish(&self, enabled: bool, problem: Option<String>) {
        let service = self.daemon.name;
        let program = self.daemon.program();
        let before = self.status.borrow().clone();
        let running = enabled && problem.is_none() && self.plan.is_some();
        if before.problem != problem
            && let Some(why) = &problem
        {
            error!(
                event = "TANDEM-COMPANION-FAILED",
                service, program, why, "managed service failed; retrying"
            );
        }
        if running && !before.running {
            info!(event = "TANDEM-COMPANION-RUNS", service, program, "managed service is running");
        }
        self.status.send_replace(ServiceStatus {
            enabled,
            running,
            problem,
            crashes: before.crashes,
        });
    }
}

/// Gives the data plane some time to add an address.
async fn wait_for_address(address: Option<std::net::Ipv4Addr>) {
    let Some(address) = address else { return };
    let deadline = clock::now() + CHECK_INTERVAL;
    loop {
        let exists = dataplane::host::addresses().iter().any(|(_, net)| net.addr() == address);
        if exists || clock::now() >= deadline {
            return;
        }
        clock::until(Some(clock::now() + Duration::from_millis(50))).await;
    }
}
