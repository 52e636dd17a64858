//! Cluster fixture: two data nodes and a witness in one process, on loopback, with simulated data planes.

use crate::support::ports::free;
use api::types::{AdminInit, GroupInit, InitRequest, JoinTokenRequest, LoginRequest, PoolInit};
use axum::extract::State;
use context::clock;
use context::eligibility::Fault;
use context::node_config::{AccessConfig, Config, DataplaneConfig, Profile};
use gateway::member::Member;
use management::service::Api;
use management::system::process::Membership as _;
use model::{GroupId, NodeId, NodeRole, Secret};
use node::daemon::{Daemon, DaemonError};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

const GROUP: &str = "g1";
/// Timeout for a condition to become true.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Polls until `check` returns a value, and panics on timeout.
pub(crate) async fn eventually<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let deadline = clock::now() + TIMEOUT;
    loop {
        if let Some(value) = check() {
            return value;
        }
        assert!(clock::now() < deadline, "timed out: {what}");
        clock::until(Some(clock::now() + Duration::from_millis(10))).await;
    }
}

pub(crate) fn config(name: &str, role: NodeRole, dir: &std::path::Path) -> Config {
    let api = free(1);
    let dataplane = DataplaneConfig {
        simulated: true,
        test_routes: false,
        isolate_management: true,
        access: vec![AccessConfig {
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
    };
    Config {
        name: name.into(),
        role,
        data_dir: dir.join(name),
        storage_key: dir.join(name).join("storage.key"),
        storage_engine: raft_store::Engine::default(),
        raft_addr: free(1),
        lease_addr: free(1),
        // Use long timers, since the test machine may be busy.
        profile: Profile::Wan,
        hold: context::node_config::HoldConfig::default(),
        disk_slow: Duration::from_secs(60),
        api_listen: api,
        api_addr: api,
        api_tls: None,
        auto_rejoin: false,
        additional_addresses: context::node_config::AdditionalAddressConfig::Core,
        dataplane: (role == NodeRole::Data).then_some(dataplane),
    }
}

pub(crate) fn init_request() -> InitRequest {
    InitRequest {
        config: None,
        cluster_name: "test".into(),
        admin: AdminInit { username: "admin".into(), password: Secret::new("test-password") },
        groups: vec![GroupInit {
            name: GROUP.into(),
            vrid: 1,
            core_address: "10.0.0.1/24".into(),
            ac_name: "test".into(),
            services: vec!["pppoe".into()],
            preferred: vec![],
        }],
        pools: vec![PoolInit {
            name: "p".into(),
            group: GROUP.into(),
            service: "pppoe".into(),
            range: "100.64.0.2-100.64.0.254".into(),
            extra_ranges: Vec::new(),
            prefix_len: 24,
            gateway: "100.64.0.1".into(),
            dns: vec![],
            lease_s: 600,
            nat: None,
            rate: None,
            ipv6: None,
        }],
        subscribers: vec![],
    }
}

/// A node on its own Tokio runtime. Shutting the runtime down stops all its tasks at once, like a power failure.
pub(crate) struct Machine {
    pub(crate) daemon: Arc<Daemon>,
    runtime: Option<Runtime>,
    ended: JoinHandle<Result<(), DaemonError>>,
}

impl Machine {
    pub(crate) async fn start(config: Config) -> Self {
        raft_store::crypto_provider();
        if let Ok(filter) = std::env::var("RUST_LOG") {
            let lines = tracing_subscriber::fmt().with_writer(std::io::stderr);
            drop(lines.with_env_filter(filter).try_init());
        }
        let runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = { runtime }.worker_threads(2).enable_all().build().unwrap();
        let daemon = runtime.spawn(Daemon::prepare(config)).await.unwrap().unwrap();
        let ended = runtime.spawn(daemon.clone().run());
        let address = daemon.config.api_addr;
        eventually("its API listens", || std::net::TcpStream::connect(address).ok()).await;
        Self { daemon, runtime: Some(runtime), ended }
    }

    /// Runs `work` on the node's runtime, so that the tasks it spawns stop with the node.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        self.runtime.as_ref().unwrap().spawn(work).await.unwrap()
    }

    /// Waits for the daemon to exit and returns its result.
    pub(crate) async fn ended(&mut self) -> Result<(), DaemonError> {
        tokio::time::timeout(TIMEOUT, &mut self.ended).await.expect("the daemon ends").unwrap()
    }

    /// Stops the node abruptly, waits until its ports are free, and returns its configuration for a restart.
    pub(crate) async fn crash(mut self) -> Config {
        let config = self.daemon.config.clone();
        self.runtime.take().unwrap().shutdown_background();
        drop(self);
        eventually("its addresses are free", || {
            let tcp = [config.api_addr, config.raft_addr];
            let free = tcp.iter().all(|addr| std::net::TcpListener::bind(addr).is_ok());
            (free && std::net::UdpSocket::bind(config.lease_addr).is_ok()).then_some(())
        })
        .await;
        config
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which is not allowed in an async task.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// A three-node cluster.
pub(crate) struct Trio {
    pub(crate) daemons: Vec<Arc<Daemon>>,
    machines: Vec<Machine>,
    token: Secret,
}

/// Returns a client for one node.
pub(crate) fn client(daemon: &Daemon, token: Option<Secret>) -> client::Client {
    client::Client::new(client::ClientConfig {
        urls: vec![format!("https://{}", daemon.config.api_addr)],
        token,
        trust: client::TlsTrust::Insecure,
        timeout: TIMEOUT,
    })
    .unwrap()
}

/// Joins a new node to the cluster.
pub(crate) async fn join(client: &client::Client, machine: &Machine) {
    let role = Some(machine.daemon.config.role);
    let request = JoinTokenRequest { role, ..JoinTokenRequest::default() };
    let token = client.join_token(&request).await.unwrap().data.token;
    let (ticket, daemon) =
        (api::JoinTicket::decode(token.expose()).unwrap(), machine.daemon.clone());
    machine.run(async move { daemon.join(ticket).await }).await.unwrap();
}

impl Trio {
    pub(crate) async fn start(dir: &std::path::Path) -> Self {
        Self::start_with(dir, |config| config).await
    }

    /// Starts a cluster whose nodes' configuration is changed by `adjust`.
    pub(crate) async fn start_with(dir: &std::path::Path, adjust: fn(Config) -> Config) -> Self {
        let plan = [("n1", NodeRole::Data), ("n2", NodeRole::Data), ("n3", NodeRole::Witness)];
        let mut machines = Vec::new();
        for (name, role) in plan {
            machines.push(Machine::start(adjust(config(name, role, dir))).await);
        }
        let first = machines[0].daemon.clone();
        let init = async move { first.init(init_request().plan().unwrap()).await };
        machines[0].run(init).await.unwrap();
        let client = client(&machines[0].daemon, None);
        let login =
            LoginRequest { username: "admin".into(), password: Secret::new("test-password") };
        let token = client.login(&login).await.unwrap().data.access_token;
        let client = client.with_token(token.clone());
        for machine in &machines[1..] {
            join(&client, machine).await;
        }
        let daemons = machines.iter().map(|m| m.daemon.clone()).collect();
        let this = Self { daemons, machines, token };
        this.all_vote().await;
        this
    }

    pub(crate) async fn all_vote(&self) {
        eventually("all vote", || {
            let status = self.any().context.store.status().borrow().clone();
            let voters = status.membership.voters;
            (voters.len() == 1 && voters[0].len() == 3).then_some(())
        })
        .await;
    }

    /// Stops a node abruptly.
    pub(crate) async fn crash(&mut self, index: usize) -> Config {
        // Drop this reference too, so that the node's files and sockets are closed.
        self.daemons.remove(index);
        self.machines.remove(index).crash().await
    }

    /// Starts a stopped or new node and appends it to the list.
    pub(crate) async fn restart(&mut self, config: Config) {
        let machine = Machine::start(config).await;
        self.daemons.push(machine.daemon.clone());
        self.machines.push(machine);
    }

    pub(crate) fn machine(&mut self, index: usize) -> &mut Machine {
        &mut self.machines[index]
    }

    pub(crate) fn any(&self) -> &Arc<Member> {
        self.daemons[0].member.get().unwrap()
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.daemons.iter().map(|d| d.member.get().unwrap())
    }

    pub(crate) fn member(&self, id: NodeId) -> &Arc<Member> {
        self.members().find(|m| m.context.me == id).unwrap()
    }

    /// Returns a client for one node, logged in as administrator.
    pub(crate) fn client(&self, index: usize) -> client::Client {
        client(&self.daemons[index], Some(self.token.clone()))
    }

    /// Returns a client for all nodes, which tries node `first` first.
    pub(crate) fn client_of_all(&self, first: usize) -> client::Client {
        let mut urls: Vec<_> =
            self.daemons.iter().map(|d| format!("https://{}", d.config.api_addr)).collect();
        urls.rotate_left(first);
        let (token, trust) = (Some(self.token.clone()), client::TlsTrust::Insecure);
        client::Client::new(client::ClientConfig { urls, token, trust, timeout: TIMEOUT }).unwrap()
    }

    /// Returns the state argument of one node's API handlers.
    pub(crate) fn api(&self, index: usize) -> State<Arc<Api>> {
        State(self.daemons[index].api())
    }

    pub(crate) fn group(&self) -> GroupId {
        self.any().context.store.state().groups().next().unwrap().id
    }

    /// Returns the active node once its fence is open at the group's current epoch.
    pub(crate) fn serving(&self) -> Option<NodeId> {
        let state = self.any().context.store.state();
        let group = state.groups().next()?;
        let owner = group.owner?;
        // A crashed node is not in the list.
        let member = self.members().find(|member| member.context.me == owner)?;
        let open = member.context.lease.status().borrow().open.get(&group.id).copied();
        (open == Some(group.epoch)).then_some(owner)
    }

    pub(crate) async fn wait_for_active(
        &self,
        what: &str,
        good: impl Fn(NodeId) -> bool,
    ) -> NodeId {
        eventually(what, || self.serving().filter(|owner| good(*owner))).await
    }

    /// Waits until a node has known the members for a lease. Before that, it refuses a planned failover.
    pub(crate) async fn wait_until_settled(&self, node: NodeId) {
        let lease = self.member(node).context.lease.status();
        eventually("the node's lease has settled", || lease.borrow().settled.then_some(())).await;
    }

    pub(crate) fn leader(&self) -> Option<NodeId> {
        let status = |m: &Arc<Member>| m.context.store.status().borrow().clone();
        self.members().map(status).find(|s| s.leads_within(TIMEOUT)).map(|s| s.node)
    }

    /// Returns the other data node.
    pub(crate) fn standby_of(&self, owner: NodeId) -> NodeId {
        let data = self.members().filter(|m| m.context.programmed.is_some());
        data.map(|m| m.context.me).find(|n| *n != owner).unwrap()
    }

    pub(crate) fn set(&self, node: NodeId, fault: Fault, reason: Option<&str>) {
        self.member(node).context.eligibility.set(fault, reason.map(str::to_owned));
    }
}
