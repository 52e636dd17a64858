//! `bngd dev`: a single unprivileged node with simulated sessions and no data plane. The API and CLI work in full.

mod provider;

use crate::daemon::{Daemon, DaemonError};
use anyhow::{Context as _, Result, bail};
use api::types::{AdminInit, GroupInit, InitRequest, PoolInit};
use context::clock;
use context::node_config::{Config, DataplaneConfig, Profile};
use management::system::process::Membership as _;
use model::{Attachment, Epoch, MacAddr, NodeRole, PortId, Secret, Vlans};
use raft_store::{LeaseGrant, OpReply, PppUp, SessionOp};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use subscribers::proposer::{OpOutcome, Proposer};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

/// Timeout for the node to become active for its group.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between readiness checks.
const READY_POLL: Duration = Duration::from_millis(10);
const GROUP: &str = "dev";
/// Number of simulated sessions proposed at once; it must fit the proposer's queue.
const BATCH_SIZE: usize = 1024;

/// The subscribers that the node simulates.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scene {
    /// Sessions without customers or traffic.
    BareSessions,
    Provider,
}

/// Options of a development node.
#[derive(Clone, Debug, clap::Args)]
pub struct DevArgs {
    /// Listen address of the API. The node also binds the next two ports on 127.0.0.1: TCP for Raft, then UDP for the
    /// quorum lease.
    #[arg(long, default_value = "127.0.0.1:8443")]
    pub listen: SocketAddr,
    /// Data directory. By default a temporary directory, which is removed on exit.
    #[arg(long)]
    pub data_dir: Option<PathBuf>,
    /// Number of simulated PPPoE and DHCP sessions; at most 120,000.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(..=120_000))]
    pub sessions: u32,
    /// Password of the user `admin`.
    #[arg(long, env = "BNGD_DEV_PASSWORD", default_value = "tandem-dev")]
    pub password: String,
}

/// The options of `bngd dev`, with those that only the command has.
#[derive(Clone, Debug, clap::Args)]
pub struct DevCommand {
    #[command(flatten)]
    node: DevArgs,
    /// Simulate a small provider: customers with names and plans, towers, traffic and a few faults.
    #[arg(long)]
    provider: bool,
}

/// Runs until Ctrl-C or SIGTERM.
///
/// # Errors
/// If the node cannot start.
pub async fn run(DevCommand { node: args, provider }: DevCommand) -> Result<()> {
    let scene = if provider { Scene::Provider } else { Scene::BareSessions };
    let temporary = args.data_dir.is_none();
    let data_dir = match args.data_dir.clone() {
        Some(dir) => dir,
        None => std::env::temp_dir().join(format!("bngd-dev-{}", std::process::id())),
    };
    let ended = run_in(&args, scene, data_dir.clone()).await;
    if temporary {
        std::fs::remove_dir_all(&data_dir).with_context(|| data_dir.display().to_string())?;
    }
    ended
}

async fn run_in(args: &DevArgs, scene: Scene, data_dir: PathBuf) -> Result<()> {
    let (_, served) = serve(args, scene, data_dir).await?;
    let url = format!("https://{}", args.listen);
    println!(
        "Tandem development node (no data plane): {url} (documentation: {url}/api/docs)\n\n  \
         bngctl --insecure --url {url} login --username admin --password {}\n  bngctl session list\n\nPress Ctrl-C to stop.",
        args.password
    );
    Ok(served.await??)
}

/// Starts the node in the background, and waits until it is active and has its sessions.
///
/// # Errors
/// If the node cannot start.
pub async fn start(args: &DevArgs, data_dir: PathBuf) -> Result<Arc<Daemon>> {
    serve(args, Scene::BareSessions, data_dir).await.map(|(daemon, _)| daemon)
}

/// Like [`start`], but simulates a small provider.
///
/// # Errors
/// If the node cannot start.
pub async fn start_provider(args: &DevArgs, data_dir: PathBuf) -> Result<Arc<Daemon>> {
    serve(args, Scene::Provider, data_dir).await.map(|(daemon, _)| daemon)
}

/// Like [`start`], but also returns the task that runs the node.
async fn serve(
    args: &DevArgs,
    scene: Scene,
    data_dir: PathBuf,
) -> Result<(Arc<Daemon>, JoinHandle<Result<(), DaemonError>>)> {
    let daemon = Daemon::prepare(config(args, data_dir)).await?;
    let mut served = tokio::spawn(daemon.clone().run());
    let ready = async {
        set_scene(&daemon, args, scene).await?;
        // Callers connect as soon as this returns, so wait for the listener.
        while TcpStream::connect(args.listen).await.is_err() {
            clock::until(Some(clock::now() + READY_POLL)).await;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        ready = ready => ready?,
        ended = &mut served => bail!("the node exited: {:?}", ended?),
    }
    Ok((daemon, served))
}

/// Returns the configuration of a development node.
#[must_use]
pub fn config(args: &DevArgs, data_dir: PathBuf) -> Config {
    let loopback = IpAddr::V4(Ipv4Addr::LOCALHOST);
    let port = args.listen.port();
    Config {
        name: "dev".into(),
        role: NodeRole::Data,
        storage_key: data_dir.join("storage.key"),
        storage_engine: raft_store::Engine::default(),
        data_dir,
        raft_addr: SocketAddr::new(loopback, port.wrapping_add(1)),
        lease_addr: SocketAddr::new(loopback, port.wrapping_add(2)),
        profile: Profile::Default,
        hold: context::node_config::HoldConfig::default(),
        disk_slow: Profile::Default.disk_slow(),
        api_listen: args.listen,
        api_addr: args.listen,
        api_tls: None,
        auto_rejoin: false,
        additional_addresses: context::node_config::AdditionalAddressConfig::Core,
        dataplane: Some(DataplaneConfig {
            simulated: true,
            test_routes: false,
            isolate_management: true,
            access: vec![context::node_config::AccessConfig {
                interface: "sim0".into(),
                group: GROUP.into(),
                port: 1,
                outer_tpid: None,
                probes: true,
                vlans: model::VlanSet::default(),
            }],
            core: Default::default(),
            xdp: dataplane::XdpMode::Auto,
            fast: true,
            shaper: dataplane::Shaper::Policer,
            frr_socket: None,
        }),
    }
}

/// Returns the pool 100.`net`.0.0/16, which has the name of the service that it is for.
fn pool(name: &str, net: u8) -> PoolInit {
    PoolInit {
        name: name.into(),
        group: GROUP.into(),
        service: name.into(),
        range: format!("100.{net}.0.2-100.{net}.255.254"),
        extra_ranges: Vec::new(),
        prefix_len: 16,
        gateway: format!("100.{net}.0.1"),
        dns: vec!["192.0.2.53".into()],
        lease_s: 86_400,
        nat: None,
        rate: None,
        ipv6: None,
    }
}

/// Returns the request for a cluster with one group, and a pool each for PPPoE and DHCP.
fn init_request(args: &DevArgs) -> InitRequest {
    InitRequest {
        config: None,
        cluster_name: "dev".into(),
        admin: AdminInit { username: "admin".into(), password: Secret::new(args.password.clone()) },
        groups: vec![GroupInit {
            name: GROUP.into(),
            vrid: 1,
            core_address: "10.0.0.1/24".into(),
            ac_name: "tandem-dev".into(),
            services: vec!["pppoe".into(), "dhcp".into()],
            preferred: vec![],
        }],
        pools: vec![pool("pppoe", 64), pool("dhcp", 65)],
        subscribers: vec![],
    }
}

/// Bootstraps the cluster and creates the simulated sessions, unless they already exist.
///
/// # Errors
/// If the node does not become active or a session does not come up.
pub async fn begin(daemon: &Arc<Daemon>, args: &DevArgs) -> Result<()> {
    set_scene(daemon, args, Scene::BareSessions).await
}

async fn set_scene(daemon: &Arc<Daemon>, args: &DevArgs, scene: Scene) -> Result<()> {
    let deadline = clock::now() + START_TIMEOUT;
    if !daemon.config.data_dir.join("identity").exists() {
        let mut request = init_request(args);
        if scene == Scene::Provider {
            request = InitRequest {
                config: Some(provider::config()),
                groups: vec![],
                pools: vec![],
                ..request
            };
        }
        let plan = request.plan().map_err(|e| anyhow::anyhow!("{e:?}"))?;
        daemon.init(plan).await?;
    }

    // Sessions are proposed with the group's epoch, which is known once the node has opened the group's fence.
    let (member, group, epoch) = loop {
        if let Some(member) = daemon.member.get() {
            let open = member.context.lease.status().borrow().open.clone();
            if let Some((&group, &epoch)) = open.iter().next() {
                break (member.clone(), group, epoch);
            }
        }
        if clock::now() >= deadline {
            bail!(
                "the node did not become active for its group within {} s",
                START_TIMEOUT.as_secs()
            );
        }
        clock::until(Some(clock::now() + READY_POLL)).await;
    };

    let proposer = Proposer::start(member.context.store.clone(), member.context.me, group);
    // A data directory from an earlier run already has its sessions.
    if member.context.store.state().sessions().len() == 0 {
        match scene {
            Scene::BareSessions => {
                log_in(&proposer, epoch, (0..args.sessions).map(simulated).collect()).await?
            }
            Scene::Provider => {
                provider::add_customers(&member, args.sessions).await?;
                let logins = provider::logins(args.sessions, &member.context.store.state());
                log_in(&proposer, epoch, logins).await?;
            }
        }
    }
    if scene == Scene::Provider {
        tokio::spawn(provider::simulate(member.clone(), proposer, epoch, args.sessions));
        let daemon = daemon.clone();
        tokio::task::spawn_blocking(move || provider::add_past(&daemon, &member)).await?;
    }
    Ok(())
}

async fn log_in(proposer: &Proposer, epoch: Epoch, logins: Vec<SessionOp>) -> Result<()> {
    for batch in logins.chunks(BATCH_SIZE) {
        let proposed = batch.iter().map(|login| proposer.propose(epoch, login.clone()));
        let waiting: Option<Vec<_>> = proposed.collect();
        for outcome in waiting.context("the queue of session changes is full")? {
            match outcome.await? {
                OpOutcome::Committed(OpReply::Session(_)) => {}
                OpOutcome::Committed(reply) => {
                    bail!("a simulated session did not come up: {reply:?}")
                }
                OpOutcome::Unknown => bail!("the outcome of a simulated session is unknown"),
            }
        }
    }
    Ok(())
}

/// Returns the login of simulated subscriber `i`: PPPoE for even numbers, DHCP for odd numbers.
fn simulated(i: u32) -> SessionOp {
    let [_, a, b, c] = i.to_be_bytes();
    let attachment = Attachment {
        port: PortId(1),
        vlans: Vlans { outer: 100, inner: 0 },
        mac: MacAddr([0x02, 0, 0, a, b, c]),
    };
    if i.is_multiple_of(2) {
        let sid = u16::try_from(i / 2 + 1).unwrap_or(u16::MAX);
        SessionOp::PppUp(PppUp::new(attachment, sid, format!("user{i}@dev")))
    } else {
        SessionOp::LeaseGrant(LeaseGrant {
            hostname: format!("cpe{i}"),
            ..LeaseGrant::new(attachment, 86_400)
        })
    }
}
