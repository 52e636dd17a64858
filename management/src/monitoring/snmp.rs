//! SNMP subagent: serves this node's samples through its snmpd, and gives it the traps.
//!
//! Requests are answered from a snapshot, so their number does not change how often the node's state is read.

mod mib;
mod traps;

use super::samples::Samples;
use agentx::{Notification, Objects, Oid, SessionError, Subagent};
use api::types::problem::HealthCheck;
use context::settings::{replaced, running, version};
use context::{NodeContext, clock};
use gateway::member::Member;
use mib::Mib;
use model::Tick;
use services::has_managed_services;
use services::snmpd::{self, SNMP, SUBAGENT_PRIORITY};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Weak;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tracing::{debug, warn};
use traps::Traps;

const NAME: &str = "snmp";
const PORT_COUNTERS: &str = "port counters";
/// How often the traps and the settings are checked.
const INTERVAL: Duration = Duration::from_secs(1);
/// A request finds a snapshot of at most this age. A poller computes rates from it, so it must be small beside its interval.
const SNAPSHOT_AGE_MAX: Duration = Duration::from_millis(250);
const RECONNECT_DELAY: Duration = Duration::from_millis(200);
/// Time without a session after which a running snmpd is reported.
const DETACHED_MAX: Duration = Duration::from_secs(10);
const READ_BYTES: usize = 4096;

/// Why the subagent has no session.
#[derive(Debug, thiserror::Error)]
enum Detached {
    #[error("cannot connect to {}: {error}", path.display())]
    Connect { path: PathBuf, error: io::Error },
    #[error("the AgentX socket failed: {0}")]
    Stream(#[from] io::Error),
    #[error("snmpd closed the AgentX socket")]
    Closed,
    #[error(transparent)]
    Session(#[from] SessionError),
}

/// The subagent, across its sessions.
struct Driver {
    member: Weak<Member>,
    context: NodeContext,
    traps: Traps,
    /// When it last had a session, or snmpd did not run.
    expected_since: Tick,
}

impl Driver {
    /// Returns the MIB and the current samples; `None` once SNMP is disabled or the node stops.
    fn current(&self) -> Option<(Mib, Samples)> {
        let store = &self.context.store;
        let member = self.member.upgrade()?;
        let settings = running(&store.state());
        // The status channel closes when the store stops.
        let is_store_running = store.status().has_changed().is_ok();
        if !settings.config.snmp.enabled || !is_store_running {
            return None;
        }
        Some((Mib(snmpd::mib_root(&settings.config.snmp)), Samples::of(&member)))
    }

    /// Sends the traps that are due. Returns false if the session no longer has the right subtrees.
    fn check(&mut self, agent: &mut Subagent, subtrees: &[Oid], now: Tick) -> bool {
        let Some((mib, samples)) = self.current() else { return false };
        if mib.subtrees(&samples) != subtrees {
            return false;
        }
        if agent.is_registered() {
            self.expected_since = now;
            self.context.health.report(NAME, None);
        }
        let state = self.context.store.state();
        let mut send = |trap: Notification| agent.notify(&trap, now);
        // The new active node reports a failover: it is the one that is known to work.
        let own = state.takeovers().filter(|takeover| takeover.to == samples.node);
        self.traps.failovers(own, &mib, &mut send);
        self.traps.problems(&samples.problems, now, &mib, &mut send);
        true
    }

    /// Runs one session, until it fails or needs other subtrees.
    async fn session(&mut self, path: &Path, subtrees: Vec<Oid>) -> Result<(), Detached> {
        let stream = UnixStream::connect(path).await;
        let mut stream = stream.map_err(|error| Detached::Connect { path: path.into(), error })?;
        let (mut reader, mut writer) = stream.split();
        let config = agentx::Config {
            description: "bngd".to_owned(),
            subtrees,
            priority: SUBAGENT_PRIORITY,
        };
        let mut agent = Subagent::open(&config, clock::now());
        let mut objects = Objects::default();
        let mut stale_at = Tick::ZERO;
        let mut check_at = Tick::ZERO;
        let mut buffer = vec![0; READ_BYTES];
        loop {
            let now = clock::now();
            agent.on_deadline(now)?;
            if now >= check_at {
                check_at = now + INTERVAL;
                if !self.check(&mut agent, &config.subtrees, now) {
                    return Ok(writer.try_write(&agent.close()).map(drop)?);
                }
            }
            // snmpd blocks while it writes, so reading must not wait for a write.
            tokio::select! {
                biased;
                written = writer.write(agent.output()), if !agent.output().is_empty() => agent.on_written(written?),
                read = reader.read(&mut buffer) => {
                    let read = read?;
                    let now = clock::now();
                    if read == 0 {
                        return Err(Detached::Closed);
                    }
                    if now >= stale_at && let Some((mib, samples)) = self.current() {
                        objects = mib.objects(&samples);
                        stale_at = now + SNAPSHOT_AGE_MAX;
                    }
                    agent.on_input(&buffer[..read], &objects, now)?;
                }
                () = clock::until(Some(check_at.min(agent.deadline()))) => {}
            }
        }
    }

    /// Reports a lasting failure. A snmpd that does not run is a problem of the managed services.
    fn report(&mut self, error: &Detached) {
        debug!(%error, "no AgentX session");
        let now = clock::now();
        let health = &self.context.health;
        if !self.member.upgrade().is_some_and(|member| member.services.is_running(SNMP.name)) {
            self.expected_since = now;
        }
        if now.since(self.expected_since) < DETACHED_MAX {
            health.report(NAME, None);
            return;
        }
        if !health.has(NAME) {
            warn!(event = "TANDEM-SNMP-DETACHED", %error, "cannot attach to snmpd; retrying");
        }
        let name = &self.context.config.name;
        let cause = format!("The SNMP agent of {name} has no sessions, port counters or traps");
        let next_step = format!("Cause: {error}. See TANDEM-SNMP-DETACHED in the list of events.");
        health.report(NAME, Some(HealthCheck::Snmp.warning(cause, next_step)));
    }
}

/// Serves the master agent at the AgentX socket `path` for as long as SNMP is enabled.
pub async fn serve(member: Weak<Member>, context: NodeContext, path: &Path) {
    let traps = Traps::new(context.store.now());
    let mut driver = Driver { member, context, traps, expected_since: clock::now() };
    while let Some((mib, samples)) = driver.current() {
        if let Err(error) = driver.session(path, mib.subtrees(&samples)).await {
            driver.report(&error);
            clock::until(Some(clock::now() + RECONNECT_DELAY)).await;
        }
    }
    driver.context.health.report(NAME, None);
}

/// Turns the port counters on or off. Only a failure to turn them on is a problem.
fn count_ports(context: &NodeContext, is_on: bool) {
    let error = context.dataplane.as_ref().and_then(|plane| plane.set_port_counting(is_on).err());
    let problem = match error {
        Some(error) if is_on => Some(HealthCheck::Snmp.warning(
            format!("{} does not count the traffic of its ports", context.config.name),
            format!("Cause: {error}. Disable and enable SNMP to try again."),
        )),
        Some(_) | None => None,
    };
    context.health.report(PORT_COUNTERS, problem);
}

/// Runs on a node with managed services until its store stops.
pub(crate) async fn run(member: Weak<Member>, context: NodeContext) {
    while has_managed_services(&context) {
        let state = context.store.state();
        let is_enabled = running(&state).config.snmp.enabled;
        let seen = version(&state);
        drop(state);
        count_ports(&context, is_enabled);
        serve(member.clone(), context.clone(), &snmpd::socket(&context.config.name)).await;
        if replaced(&context.store, seen).await.is_err() {
            return;
        }
    }
}
