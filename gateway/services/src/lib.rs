//! What runs beside the subscribers: managed daemons, interfaces and uplinks ([`routing`]), and tunnels ([`vpn`]).
//!
//! Start at [`ManagedServices`]. The daemons are chrony (NTP), Unbound (DNS), FRR (BGP, OSPF, BFD), strongSwan (IPsec),
//! Suricata (intrusion detection), Traefik (reverse proxy) and snmpd (SNMP).
//!
//! Each data node generates their files from the replicated configuration (one module for each program),
//! validates them with the daemons' own checkers before a commit, and keeps the daemons running (`manager`). They also
//! run on standbys, so they respond immediately after a failover.

mod backoff;
mod blocklist;
mod chrony;
mod daemon;
mod error;
mod files;
mod frr;
mod log;
mod manager;
pub mod routing;
mod runner;
mod site;
pub mod snmpd;
mod strongswan;
mod suricata;
mod traefik;
mod unbound;
pub mod vpn;

pub use blocklist::{EXCEPTION, is_used, names_key, names_of};
pub use chrony::{NtpSource, TIME, Tracking, sources, tracking};
pub use daemon::{Daemon, has_units};
pub use error::{CheckError, ServiceError};
pub use frr::routing_errors;
pub use runner::systemctl;
pub(crate) use strongswan::socket as charon_socket;
pub use suricata::{IDS, rules_file, store_rules};
pub use traefik::{PROXY, check_proxy};
pub use unbound::{DNS, Statistics};

use config::Configuration;
use context::NodeContext;
use daemon::{Checker, Dirs};
use dataplane::DataplaneError;
use futures::future::{join, join_all};
use log::Log;
use manager::{ServiceManager, ServiceStatus};
use model::NodeRole;
use raft_store::State;
use site::Site;
use status::ids::IdsEngine;
use status::routing::Routing;
use status::service::ServiceInfo;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;
use tokio::sync::{Mutex, Notify, watch};

/// All managed daemons.
pub const DAEMONS: [&Daemon; 11] = [
    &TIME,
    &DNS,
    &frr::BGP,
    &frr::ZEBRA,
    &strongswan::IPSEC,
    &frr::OSPF,
    &frr::OSPF6,
    &frr::BFD,
    &IDS,
    &PROXY,
    &snmpd::SNMP,
];

/// Returns whether this node runs managed services, which requires a data node that is not simulated.
#[must_use]
pub fn has_managed_services(context: &NodeContext) -> bool {
    context.config.role == NodeRole::Data && context.has_kernel()
}

/// Stops the daemons that systemd has kept running, on a node that is out of service. They would go on answering
/// queries and announcing routes for a cluster that the node has left.
pub async fn stop_units() {
    if !has_units() {
        return;
    }
    for daemon in DAEMONS {
        if let Err(error) = stop_unit(daemon).await {
            tracing::warn!(service = daemon.name, %error, "cannot stop a managed service");
        }
    }
}

async fn stop_unit(daemon: &'static Daemon) -> Result<(), ServiceError> {
    // Under systemd, the directories do not depend on the node's name.
    let dirs = Dirs::of(daemon, "");
    let mut runner = runner::Runner::new(daemon, dirs.clone(), Log::of(daemon));
    files::withdraw(&dirs.files).map_err(ServiceError::RemoveFiles)?;
    if runner.is_running().await {
        runner.stop().await?;
    }
    files::remove(&dirs.files).map_err(ServiceError::RemoveFiles)
}

/// A daemon whose settings a new configuration changes.
pub struct Change {
    /// The daemon.
    pub daemon: &'static Daemon,
    checked: String,
}

/// Returns whether two configurations agree in all sections that managed services depend on.
fn has_same_settings(a: &Configuration, b: &Configuration) -> bool {
    let same_servers = a.time == b.time
        && a.dns == b.dns
        && a.ddns.forward_zone == b.ddns.forward_zone
        && a.ids == b.ids
        && a.proxy == b.proxy
        && a.snmp == b.snmp;
    let same_routing =
        a.bgp == b.bgp && a.ospf == b.ospf && a.bfd == b.bfd && router_ids(a) == router_ids(b);
    // The routing daemons announce these addresses.
    let same_addresses = a.radius.nas_address() == b.radius.nas_address()
        && a.l2tp.address == b.l2tp.address
        && a.l2tp.group == b.l2tp.group;
    let same_vpn =
        a.vpn.address == b.vpn.address && a.vpn.group == b.vpn.group && a.vpn.ipsec == b.vpn.ipsec;
    same_servers && same_routing && same_addresses && same_vpn
}

/// Returns the configured router IDs, each with the name of its node.
fn router_ids(config: &Configuration) -> Vec<(&String, Ipv4Addr)> {
    config.nodes.iter().filter_map(|(name, node)| Some((name, node.router_id?))).collect()
}

/// Returns the daemons whose settings differ between `before` and `after`, except those that get disabled.
#[must_use]
pub fn changes(
    before: &Configuration,
    after: &Configuration,
    state: &State,
    context: &NodeContext,
) -> Vec<Change> {
    if has_same_settings(before, after) {
        return Vec::new();
    }
    let site = Site::of(state, context);
    let mut changed = Vec::new();
    for daemon in DAEMONS {
        let dirs = Dirs::of(daemon, &context.config.name);
        let Some(new) = (daemon.plan)(after, &site, &dirs) else { continue };
        let old = (daemon.plan)(before, &site, &dirs);
        if old.as_ref() != Some(&new) {
            changed.push(Change { daemon, checked: new.checked });
        }
    }
    changed
}

impl Change {
    /// Runs the daemon's checker on the new settings. Returns its error, or `None` if they are valid or it is not
    /// installed.
    pub async fn refusal(&self) -> Option<String> {
        match self.daemon.checker? {
            Checker::Program(tool, arguments) => match tool.run(arguments, &self.checked).await {
                // A missing package is reported separately.
                Ok(_) | Err(DataplaneError::ToolMissing { .. }) => None,
                Err(error) => Some(error.to_string()),
            },
            Checker::Function(_) if !self.daemon.is_installed() => None,
            Checker::Function(check) => match tempfile::tempdir() {
                Ok(dir) => check(&self.daemon.path(), &self.checked, dir.path())
                    .await
                    .err()
                    .map(|error| error.to_string()),
                Err(error) => {
                    Some(format!("cannot create a directory to check the settings in: {error}"))
                }
            },
        }
    }
}

/// Returns this node's Unbound statistics, or `None` if it does not respond.
pub async fn dns_statistics(context: &NodeContext) -> Option<Statistics> {
    let dirs = Dirs::of(&DNS, &context.config.name);
    unbound::statistics(&dirs.main_file(&DNS)).await
}

/// Returns the socket directory of this node's FRR, if it differs from Debian's default.
#[must_use]
pub fn frr_socket(context: &NodeContext) -> Option<PathBuf> {
    if context::settings::running(&context.store.state()).config.bgp.enabled {
        return Some(Dirs::of(&frr::BGP, &context.config.name).state);
    }
    context.config.dataplane.as_ref()?.frr_socket.clone()
}

/// The managed services of this node.
#[derive(Debug, Default)]
pub struct ManagedServices {
    all: Vec<ManagedService>,
    frr_socket: Option<PathBuf>,
    routing: watch::Sender<Routing>,
    /// Makes the task that updates `routing` ask FRR at once.
    poll_routing: Arc<Notify>,
    ids: watch::Sender<IdsEngine>,
}

#[derive(Debug)]
struct ManagedService {
    daemon: &'static Daemon,
    log: Log,
    status: watch::Receiver<ServiceStatus>,
    restart_requested: Arc<Notify>,
    /// The program's version, cached by its modification time because a query spawns a process.
    version: Mutex<(Option<SystemTime>, String)>,
}

impl ManagedServices {
    /// Starts a manager for each service. A witness runs none.
    #[must_use]
    pub fn start(context: &NodeContext) -> Self {
        if !has_managed_services(context) {
            return Self::default();
        }

        let frr_socket =
            context.config.dataplane.as_ref().and_then(|plane| plane.frr_socket.clone());
        let routing = watch::Sender::default();
        let status = routing.clone();
        let poll_routing = Arc::new(Notify::new());
        let poll_now = poll_routing.clone();
        context.supervise("routing status", move |context| {
            frr::watch(context, status.clone(), poll_now.clone())
        });

        let ids = watch::Sender::default();
        let status = ids.clone();
        context.supervise("intrusion alerts", move |context| {
            suricata::follow_events(context, status.clone())
        });

        let all =
            DAEMONS.into_iter().map(|daemon| ManagedService::start(daemon, context)).collect();
        Self { all, frr_socket, routing, poll_routing, ids }
    }

    /// Returns the counters of this node's Suricata.
    #[must_use]
    pub fn ids(&self) -> IdsEngine {
        if self.is_running(IDS.name) { self.ids.borrow().clone() } else { IdsEngine::default() }
    }

    /// Returns this node's routing neighbours and announcements.
    #[must_use]
    pub fn routing(&self) -> Routing {
        self.routing.borrow().clone()
    }

    /// Asks FRR again if [`Self::routing`] has a neighbour that is down, which may have come up since the last poll.
    /// This waits as long as FRR is too busy to respond.
    pub async fn confirm_down_neighbors(&self) {
        let mut routing = self.routing.subscribe();
        // The first update may come from a poll that began before this call.
        for _ in 0..2 {
            if routing.borrow_and_update().neighbors.iter().all(|neighbor| neighbor.is_up) {
                return;
            }
            self.poll_routing.notify_one();
            // `self` has a sender, so the channel stays open.
            let _updated = routing.changed().await;
        }
    }

    fn find(&self, name: &str) -> Option<&ManagedService> {
        self.all.iter().find(|service| service.daemon.name == name)
    }

    /// Returns the status of all services, plus the host's own FRR if it is installed.
    pub async fn list(&self) -> Vec<ServiceInfo> {
        if self.all.is_empty() {
            return Vec::new();
        }
        let ours = join_all(self.all.iter().map(ManagedService::info));
        let (mut all, frr) = join(ours, frr::info(self.frr_socket.as_deref())).await;
        if let Some(frr) = frr {
            all.push(frr);
        }
        all
    }

    /// Returns the status of a service, or `None` if this node does not manage it.
    pub async fn get(&self, name: &str) -> Option<ServiceInfo> {
        Some(self.find(name)?.info().await)
    }

    /// Returns whether a service is running.
    #[must_use]
    pub fn is_running(&self, name: &str) -> bool {
        self.find(name).is_some_and(|service| service.status.borrow().running)
    }

    /// Returns each service's name, whether it is running (`None` if disabled), and its crash count.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, Option<bool>, u64)> {
        self.all.iter().map(|service| {
            let status = service.status.borrow();
            let running = if status.enabled { Some(status.running) } else { None };
            (service.daemon.name, running, status.crashes)
        })
    }

    /// Requests a restart of a service, if enabled. Returns whether it is installed, or `None` if this node does not
    /// manage it.
    pub fn restart(&self, name: &str) -> Option<bool> {
        let service = self.find(name)?;
        service.restart_requested.notify_one();
        Some(service.daemon.is_installed())
    }

    /// Returns the last `count` log lines that match `is_wanted`, oldest first. Empty if this node does not manage the
    /// service.
    ///
    /// # Errors
    /// The journal cannot be read.
    pub async fn log(
        &self,
        name: &str,
        count: usize,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<String>, DataplaneError> {
        match self.find(name) {
            Some(service) => service.log.lines(count, is_wanted).await,
            None => Ok(Vec::new()),
        }
    }
}

impl ManagedService {
    /// Spawns the manager of `daemon`.
    fn start(daemon: &'static Daemon, context: &NodeContext) -> Self {
        let dirs = Dirs::of(daemon, &context.config.name);
        let log = Log::of(daemon);
        let restart_requested = Arc::new(Notify::new());
        let (status_tx, status) = watch::channel(ServiceStatus::default());
        let manager =
            ServiceManager::new(daemon, dirs, log.clone(), status_tx, restart_requested.clone());
        context::supervisor::spawn_vital(manager.run(context.clone()));
        Self { daemon, log, status, restart_requested, version: Mutex::default() }
    }

    async fn version(&self) -> String {
        let changed = self.daemon.path().metadata().and_then(|file| file.modified()).ok();
        let mut cached = self.version.lock().await;
        if cached.0 != changed {
            *cached = (changed, self.daemon.version().await);
        }
        cached.1.clone()
    }

    async fn info(&self) -> ServiceInfo {
        let ServiceStatus { enabled, running, crashes, problem } = self.status.borrow().clone();
        let installed = self.daemon.is_installed();
        ServiceInfo {
            name: self.daemon.name.to_owned(),
            program: self.daemon.program().to_owned(),
            package: self.daemon.tool.package.to_owned(),
            installed,
            version: self.version().await,
            enabled,
            running,
            restarts: crashes,
            problem,
        }
    }
}
