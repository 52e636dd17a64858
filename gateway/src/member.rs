//! A node that belongs to a cluster: its store, its lease, and everything that follows the log.

mod answers;
mod waiting;

use crate::clock;
use crate::cluster::disk;
use crate::cluster::drain;
use crate::cluster::ownership::{self, Manager};
use crate::cluster::step_down;
use crate::cluster::time;
use crate::config::{Config, DataplaneConfig, Profile};
use crate::eligibility::Fitness;
use crate::kernel::firewall_log::Logged;
use crate::kernel::geoip;
use crate::kernel::intergroup_routes;
use crate::kernel::links;
use crate::kernel::nat_sync::{self, Mappings};
use crate::kernel::programmer::Programmer;
use crate::kernel::repair;
use crate::kernel::vrid_conflicts::{self, Strangers};
use crate::lease;
use crate::peer::{self, NodeContext};
use crate::resync::Recheck;
use crate::routing::interfaces;
use crate::routing::uplinks::Uplinks;
use crate::services::Companions;
use crate::subscribers::access::{Access, EventCounters, Ports, follow_tags};
use crate::subscribers::counters::Traffic;
use crate::subscribers::counters::last::LastCounts;
use crate::subscribers::line_history::Lines;
use crate::subscribers::pending_hosts::{WaitingList, tell};
use crate::subscribers::radius::Radius;
use crate::supervisor;
use crate::vpn::wireguard::Tunnels;
use dataplane::{Dataplane, DataplaneError, Interfaces, Link, PacketSocket};
use futures::future::BoxFuture;
use model::{GroupId, NodeId, PortId, Revision, Tick};
use quorum_lease::Timing;
use raft_store::{ClusterCa, Identity, RaftTiming, Store, StoreConfig};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tracing::error;

/// How often a data plane is tried again that did not open.
const REOPEN_EVERY: Duration = Duration::from_secs(10);

/// Why a member could not start.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// The Raft store did not open.
    #[error(transparent)]
    Store(#[from] raft_store::OpenError),
    /// The packet side did not open.
    #[error(transparent)]
    Dataplane(#[from] dataplane::DataplaneError),
    /// The lease socket could not be bound.
    #[error("cannot listen for lease datagrams on {addr}: {source}")]
    Lease {
        /// Where.
        addr: SocketAddr,
        /// Why.
        source: std::io::Error,
    },
    /// An interface could not be read.
    #[error(
        "cannot open {interface} for control frames: {source}; does the interface exist, and has the daemon CAP_NET_RAW?"
    )]
    Socket {
        /// The interface.
        interface: String,
        /// Why.
        source: std::io::Error,
    },
}

/// Answers what other nodes ask about operators' requests: only the storey above knows what those mean.
pub type Above = Arc<
    dyn Fn(Arc<Member>, NodeId, peer::Request) -> BoxFuture<'static, Result<Vec<u8>, String>>
        + Send
        + Sync,
>;

/// The running parts that the API needs.
pub struct Member {
    /// What this node knows of itself.
    pub local: NodeContext,
    /// Decides ownership while this node leads.
    pub manager: Manager,
    /// Certificates of this node.
    pub identity: Identity,
    /// The cluster's authority; every member holds it, so that each can admit new ones.
    pub ca: OnceLock<ClusterCa>,
    /// Drop reasons and events of the access side.
    pub counters: Arc<EventCounters>,
    /// Packet counters of sessions.
    pub traffic: Arc<Traffic>,
    /// Their present rates, and the last day of each line.
    pub lines: Arc<Lines>,
    /// RADIUS servers of subscribers.
    pub radius: Arc<Radius>,
    /// Differences between kernel and state that were repaired.
    pub drift: watch::Receiver<u64>,
    /// Sources that wait to be let in.
    pub waiting: Arc<WaitingList>,
    /// Others who use the VRID of a group.
    pub strangers: Strangers,
    /// Asks for a comparison of the kernel with the replicated state.
    pub recheck: Recheck,
    /// Ports of subscribers behind NAT, for the other data nodes.
    pub mappings: Arc<Mappings>,
    /// Packets that rules have logged.
    pub logged: Logged,
    /// Tunnels that end here.
    pub tunnels: Tunnels,
    /// Ways out, and what probes say of them.
    pub uplinks: Uplinks,
    /// Daemons of others that run beside this one.
    pub companions: Companions,
}

/// Lease times of a profile.
#[must_use]
pub fn lease_timing(profile: Profile) -> Timing {
    match profile {
        Profile::Fast => Timing::FAST,
        Profile::Default => Timing::DEFAULT,
        Profile::Wan => Timing::WAN,
    }
}

/// Raft timers of a profile.
pub fn raft_timing(profile: Profile) -> RaftTiming {
    let ms = Duration::from_millis;
    match profile {
        Profile::Fast => {
            RaftTiming { heartbeat: ms(15), election_min: ms(60), election_max: ms(100) }
        }
        Profile::Default => {
            RaftTiming { heartbeat: ms(30), election_min: ms(120), election_max: ms(200) }
        }
        Profile::Wan => {
            RaftTiming { heartbeat: ms(150), election_min: ms(1000), election_max: ms(2000) }
        }
    }
}

/// Opens the store of this node under `identity`.
///
/// # Errors
/// [`MemberError::Store`].
pub async fn open_store(config: &Config, identity: &Identity) -> Result<Store, MemberError> {
    Ok(Store::open(store_config(config, identity)).await?)
}

/// How the store of this node is opened under `identity`.
pub fn store_config(config: &Config, identity: &Identity) -> StoreConfig {
    StoreConfig {
        node: identity.node,
        cluster_id: identity.cluster_id.clone(),
        data_dir: config.data_dir.join("raft"),
        key_file: config.storage_key.clone(),
        listen: config.raft_addr,
        identity: identity.clone(),
        timing: raft_timing(config.profile),
        engine: config.storage_engine,
        clock: Arc::new(clock::wall),
    }
}

/// The packet side as it opened, or why it did not: `None` without one.
pub struct Packets(Result<Option<(Arc<Dataplane>, GroupSockets)>, MemberError>);

impl Packets {
    /// Opens the data plane and the control sockets of its ports, if this node has any. Needs no store: fences stay as they are, and
    /// what the kernel holds is compared with the state when there is a member.
    pub async fn open(config: &Config) -> Self {
        Self(open_packets(config).await)
    }
}

/// What becomes of a member whose packet side does not open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PacketSide {
    /// It does not start, and who has just made it a member hears why.
    Needed,
    /// It votes and serves nobody: a member that starts again is needed for its vote, too.
    Missed,
}

impl Member {
    /// Starts everything on top of an open store.
    ///
    /// # Errors
    /// [`MemberError`].
    pub async fn start(
        config: &Config,
        identity: Identity,
        ca: Option<ClusterCa>,
        store: Store,
        (Packets(opened), side): (Packets, PacketSide),
        above: Above,
    ) -> Result<Arc<Self>, MemberError> {
        let opened = match opened {
            Err(error) if side == PacketSide::Missed && may_open_later(&error) => {
                error!(event = "TANDEM-DATAPLANE-FAILED", %error, "this node votes and owns no group; trying again every {} s", REOPEN_EVERY.as_secs());
                None
            }
            opened => opened?,
        };
        let (plane, sockets) = opened.unzip();
        let timing = lease_timing(config.profile);
        let lease = start_lease(config, &identity, timing, &store, plane.clone())?;
        let (programmed_tx, programmed) = watch::channel(Revision(0));
        let (drift_tx, drift) = watch::channel(0);
        let ports = ports_by_group(config);
        let local = NodeContext {
            me: identity.node,
            store: store.clone(),
            lease,
            programmed: plane.as_ref().map(|_| programmed),
            fitness: Fitness::default(),
            served: Arc::new(ports.keys().cloned().collect()),
            config: Arc::new(config.clone()),
            dataplane: plane.clone(),
        };
        let manager = Manager::new(local.clone(), timing);
        let counters = Arc::new(EventCounters::default());
        let ca = ca.map_or_else(OnceLock::new, OnceLock::from);
        let last = LastCounts::default();
        let noted = counters.clone();
        let lines = Lines::start(local.clone(), move || noted.take_echoes());
        let traffic = Traffic::start(local.clone(), last.clone(), lines.clone());
        let radius = Radius::start(local.clone(), traffic.clone(), last.clone(), counters.clone());
        let member = Arc::new(Self {
            local: local.clone(),
            manager: manager.clone(),
            identity,
            ca,
            counters,
            traffic,
            lines,
            radius,
            drift,
            waiting: Arc::default(),
            strangers: Strangers::default(),
            recheck: Recheck::default(),
            mappings: Arc::default(),
            logged: Logged::default(),
            tunnels: Tunnels::default(),
            uplinks: Uplinks::default(),
            companions: Companions::start(&local),
        });
        answers::answer_requests(&member, above);
        spawn_common(&local, manager);
        if let (Some(plane), Some(sockets)) = (plane, sockets) {
            tokio::spawn(repair::keep(plane.clone(), drift_tx.clone()));
            let programmer = Programmer {
                store,
                dataplane: plane,
                ports,
                programmed: programmed_tx,
                drift: drift_tx,
                fitness: local.fitness.clone(),
                recheck: member.recheck.clone(),
                last,
            };
            supervisor::keep(programmer.run());
            spawn_serving(&member, sockets);
        }
        Ok(member)
    }

    /// Waits until the packet side, which did not open, would do so: a card may come late. Does not end where nothing is
    /// missing.
    pub async fn is_mended(&self) {
        let config = &self.local.config;
        if config.dataplane.is_none() || self.local.dataplane.is_some() {
            return std::future::pending().await;
        }
        while open_packets(config).await.is_err() {
            clock::until(Some(clock::now() + REOPEN_EVERY)).await;
        }
    }
}

/// Whether a data plane that did not open may do so without a new start by an operator.
fn may_open_later(error: &MemberError) -> bool {
    match error {
        MemberError::Dataplane(DataplaneError::Privilege { .. })
        | MemberError::Store(_)
        | MemberError::Lease { .. } => false,
        MemberError::Dataplane(_) | MemberError::Socket { .. } => true,
    }
}

/// Opens the data plane and the control sockets of its ports, if this node has any.
async fn open_packets(
    config: &Config,
) -> Result<Option<(Arc<Dataplane>, GroupSockets)>, MemberError> {
    let Some(cfg) = &config.dataplane else { return Ok(None) };
    if cfg.simulated {
        return Ok(Some((Arc::new(Dataplane::simulated()), GroupSockets::new())));
    }
    let plane = open_dataplane(config, cfg).await?;
    Ok(Some((Arc::new(plane), open_sockets(cfg)?)))
}

/// Starts what a data node needs to own groups and serve them.
fn spawn_serving(member: &Arc<Member>, sockets: GroupSockets) {
    let Member { local, manager, .. } = &**member;
    local.lease.run_beside(ownership::follow(local.clone(), lease_timing(local.config.profile)));
    supervisor::keep(peer::watch_carrier(local.clone()));
    keep_links(local, &member.recheck, &sockets);
    supervisor::keep(drain::watch(local.clone(), manager.clone()));
    spawn_beside(member);
    supervisor::keep(step_down::watch(local.clone(), manager.clone()));
    supervisor::keep(serve_groups(member.clone(), sockets));
}

/// Starts what a data node does beside serving its groups.
fn spawn_beside(member: &Member) {
    let local = || member.local.clone();
    tokio::spawn(tell::run(local(), member.waiting.clone()));
    tokio::spawn(member.mappings.clone().run(local()));
    tokio::spawn(nat_sync::full::watch(local()));
    tokio::spawn(intergroup_routes::keep(local()));
    tokio::spawn(geoip::watch(local().store, member.recheck.clone()));
    tokio::spawn(member.logged.clone().run(local()));
    tokio::spawn(member.tunnels.clone().run(local()));
    tokio::spawn(member.uplinks.clone().run(local()));
    tokio::spawn(vrid_conflicts::watch(local(), member.strangers.clone()));
    tokio::spawn(ownership::tell_gaps(local()));
}

/// Starts what every member does, whether it forwards or only votes.
fn spawn_common(local: &NodeContext, manager: Manager) {
    let store = &local.store;
    supervisor::keep(ownership::feed_lease(local.clone()));
    supervisor::keep(manager.run());
    supervisor::keep(disk::watch(store.clone(), local.fitness.clone(), local.config.disk_slow));
    supervisor::keep(time::run(local.clone()));
    if local.has_kernel() {
        tokio::spawn(interfaces::keep(store.clone(), local.config.clone()));
    }
}

fn start_lease(
    config: &Config,
    identity: &Identity,
    timing: Timing,
    store: &Store,
    plane: Option<Arc<Dataplane>>,
) -> Result<lease::Handle, MemberError> {
    let fence: Arc<dyn Fn(GroupId, Tick) + Send + Sync> = Arc::new(move |group, until| {
        if let Some(plane) = &plane
            && let Err(error) = plane.set_fence(group, until)
        {
            error!(%group, %error, "the kernel's fence could not be moved");
        }
    });
    let settings = lease::Settings {
        me: identity.node,
        timing,
        listen: config.lease_addr,
        identity: identity.clone(),
        fence,
        logged_membership: store.logged_membership(),
    };
    lease::spawn(settings).map_err(|source| MemberError::Lease { addr: config.lease_addr, source })
}

/// Ports of each group that has one here, by group name.
fn ports_by_group(config: &Config) -> BTreeMap<String, Vec<PortId>> {
    let mut ports: BTreeMap<String, Vec<PortId>> = BTreeMap::new();
    for port in config.dataplane.iter().flat_map(|d| &d.access) {
        ports.entry(port.group.clone()).or_default().push(PortId(port.port));
    }
    ports
}

async fn open_dataplane(own: &Config, cfg: &DataplaneConfig) -> Result<Dataplane, DataplaneError> {
    let config = dataplane::Config {
        access: cfg.access_ports(),
        core: cfg.core.clone(),
        management: management(own, cfg).await?,
        xdp: cfg.xdp,
        fast: cfg.fast,
        shaper: cfg.shaper,
        pin_dir: Path::new("/sys/fs/bpf/tandem").join(&own.name),
    };
    Dataplane::open(config).await
}

/// The interface with the address that the other members use, unless subscribers' packets go there.
async fn management(own: &Config, cfg: &DataplaneConfig) -> Result<Option<String>, DataplaneError> {
    let address = own.raft_addr.ip();
    let links = Interfaces::open()?.there().await?;
    let has_it = |link: &Link| link.addresses.keys().any(|net| net.addr() == address);
    let name = links.into_iter().find(has_it).map(|link| link.name);
    let is_forwarding = |name: &String| {
        cfg.core.as_ref() == Some(name) || cfg.access.iter().any(|a| a.interface == *name)
    };
    Ok(name.filter(|name| name != "lo" && !is_forwarding(name)))
}

/// Follows what becomes of the interfaces, and how the access network marks its frames.
fn keep_links(local: &NodeContext, recheck: &Recheck, sockets: &GroupSockets) {
    supervisor::keep(links::keep(local.clone(), recheck.clone(), sockets.clone()));
    for ports in sockets.values().cloned() {
        supervisor::keep(follow_tags(local.clone(), recheck.clone(), ports));
    }
}

/// Control sockets of one group's ports, by group name.
type GroupSockets = BTreeMap<String, Ports>;

fn open_sockets(cfg: &DataplaneConfig) -> Result<GroupSockets, MemberError> {
    let failed = |interface: &str| {
        let interface = interface.to_owned();
        move |source| MemberError::Socket { interface, source }
    };
    let mut groups = GroupSockets::new();
    for port in &cfg.access {
        let socket = PacketSocket::open_access(&port.interface).map_err(failed(&port.interface))?;
        let core = match &cfg.core {
            Some(core) => Some(Arc::new(PacketSocket::open_core(core).map_err(failed(core))?)),
            None => None,
        };
        let ports =
            groups.entry(port.group.clone()).or_insert_with(|| Ports { core, ..Ports::default() });
        ports.access.insert(PortId(port.port), Arc::new(socket));
        ports.service_tags.extend(port.service_tag().map(|tag| (PortId(port.port), tag)));
        ports.vlans.extend(cfg.vlans_of(port).map(|vlans| (PortId(port.port), vlans)));
    }
    Ok(groups)
}

/// Serves each group with a port here, from when the log knows it until it is gone.
async fn serve_groups(member: Arc<Member>, sockets: GroupSockets) {
    let mut applied = member.local.store.applied();
    let mut served: BTreeMap<GroupId, (String, AbortHandle)> = BTreeMap::new();
    loop {
        applied.borrow_and_update();
        let state = member.local.store.state();
        // A group may also come again under the number of another one.
        served.retain(|id, (name, access)| {
            let is_there = state.group(*id).is_some_and(|group| group.name == *name);
            if !is_there {
                access.abort();
            }
            is_there
        });
        for group in state.groups() {
            if let Some(ports) =
                sockets.get(&group.name).filter(|_| !served.contains_key(&group.id))
            {
                let (local, counters) = (member.local.clone(), member.counters.clone());
                let (waiting, radius) = (member.waiting.clone(), member.radius.clone());
                let access = Access::new(local, group.id, ports.clone(), counters, waiting, radius);
                served.insert(group.id, (group.name.clone(), supervisor::keep(access.run())));
            }
        }
        if applied.changed().await.is_err() {
            return;
        }
    }
}
