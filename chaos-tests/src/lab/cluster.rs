//! Runs one `bngd` process per node namespace and forms a cluster through the API.

mod config;
mod members;
mod profile;

use super::topology::{Topology, mgmt, node_name, node_ns};
use super::{disk, netns, wall_clock};
use anyhow::{Context as _, Result, anyhow, bail};
use api::types::{ClusterStatus, FailoverRequest, InitRequest, RaftState};
pub use generators::network::{PASSWORD, user_name};
pub use generators::wait::{eventually, pause};
pub(crate) use members::pool;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
pub use profile::Profile;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Name of the lab's group, or of the first one.
pub const GROUP: &str = "g1";
/// API administrator of the lab.
pub const ADMIN: (&str, &str) = ("admin", "lab-admin-password");

/// Number of data nodes; a lab also has one witness.
pub const DATA_NODES: usize = 2;

/// Request timeout before the next node is tried.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a read from a healthy cluster, retries included.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for cluster init and join.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// A client of one node.
///
/// # Errors
/// Fails if TLS cannot be set up.
pub fn client_of(node: usize, timeout: Duration) -> Result<client::Client> {
    Ok(client::Client::new(client::ClientConfig {
        urls: vec![format!("https://{}:8443", mgmt(node))],
        token: None,
        trust: client::TlsTrust::Insecure,
        timeout,
    })?)
}

/// Returns the API URL of each node.
#[must_use]
pub fn mgmt_urls(nodes: usize) -> Vec<String> {
    (0..nodes).map(|node| format!("https://{}:8443", mgmt(node))).collect()
}

/// A node, identified by its zero-based index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeName(pub usize);

impl std::fmt::Display for NodeName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&node_name(self.0))
    }
}

/// Settings of a lab cluster.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The daemon to run.
    pub bngd: PathBuf,
    /// PPPoE users to create.
    pub users: usize,
    /// DHCP lease time in seconds.
    pub lease_s: u32,
    /// `policer` or `htb`, for each data node. Further data nodes repeat the list.
    pub shapers: [&'static str; DATA_NODES],
    /// Whether the last node is a witness.
    pub has_witness: bool,
    /// Timers.
    pub profile: Profile,
    /// Whether each node keeps its data on a separate small file system; see [`disk`].
    pub own_disks: bool,
    /// Size of a separate tmpfs for each node's data, which is as fast as the shared one but can be filled.
    pub tmpfs_bytes: Option<u64>,
    /// Whether each node has a separate wall clock; see [`wall_clock`].
    pub own_clocks: bool,
    /// Returns the FRR socket directory of a data node, if the lab runs FRR.
    pub frr_socket: Option<fn(usize) -> PathBuf>,
    /// TOML appended to each data node's configuration, for additional access ports.
    pub more_access: &'static str,
    /// Whether the data nodes have a second access port, `acc2`, to a switch without subscribers.
    pub has_second_switch: bool,
    /// Whether the data nodes serve the group by L2TP alone, without an access port.
    pub has_only_tunnels: bool,
    /// Whether the nodes have `without_quorum = "continue"`.
    pub continues: bool,
    /// Whether each daemon gets a private `/run/wireguard` for the sockets of `wireguard-go`.
    pub own_tunnels: bool,
    /// Whether the daemons see the host's real RAM, and not 1 GiB. They size their BPF maps by it, and on a kernel without
    /// preemption the allocation of a large map stalls the other nodes, which share the CPUs.
    pub sees_real_memory: bool,
    /// Whether the data nodes use the links `core1` and `core2` of a routed core, and their loopback address.
    pub is_routed: bool,
    /// Number of data nodes, from the first, that have a simulated data plane and only the management network.
    pub simulated: usize,
    /// Hook that edits the default `cluster init` request (two plain pools and the users).
    pub adjust: fn(&mut InitRequest),
}

impl Settings {
    /// Returns default settings: two plain pools, the users, and the same shaper on each node.
    ///
    /// # Errors
    /// Fails if the daemon was not built.
    pub fn plain(users: usize, lease_s: u32, shaper: &'static str) -> Result<Self> {
        Ok(Self {
            bngd: sibling("bngd")?,
            users,
            lease_s,
            shapers: [shaper; DATA_NODES],
            has_witness: true,
            profile: Profile::Default,
            own_disks: false,
            tmpfs_bytes: None,
            own_clocks: false,
            frr_socket: None,
            more_access: "",
            has_second_switch: false,
            has_only_tunnels: false,
            continues: false,
            own_tunnels: false,
            sees_real_memory: false,
            is_routed: false,
            simulated: 0,
            adjust: |_| {},
        })
    }
}

/// A running cluster. Dropping it kills its processes.
pub struct Cluster {
    topology: Topology,
    settings: Settings,
    children: Vec<Option<Child>>,
    clients: Vec<client::Client>,
    /// Index of the node that responded last.
    preferred: AtomicUsize,
    /// Number of starts of each daemon.
    starts: Arc<Vec<AtomicUsize>>,
}

impl Cluster {
    /// Starts all nodes, bootstraps the cluster on the first and joins the others.
    ///
    /// # Errors
    /// The first failure; the logs stay in the lab directory until the next cleanup.
    pub async fn start(topology: Topology, settings: Settings) -> Result<Self> {
        let clients = (0..topology.nodes)
            .map(|i| client_of(i, settings.profile.request_timeout()))
            .collect::<Result<_>>()?;
        let children = (0..topology.nodes).map(|_| None).collect();
        let starts = Arc::new((0..topology.nodes).map(|_| AtomicUsize::new(0)).collect());
        let preferred = AtomicUsize::new(0);
        let mut this = Self { topology, settings, children, clients, preferred, starts };
        if this.settings.has_second_switch {
            this.topology.add_switch("acc2")?;
            for node in (0..DATA_NODES).map(NodeName) {
                this.topology.plug(&node_ns(node.0), "acc2", "acc2", &format!("acc2-{node}"))?;
            }
        }
        for node in (0..this.topology.nodes).map(NodeName) {
            this.write_config(node)?;
            if this.settings.own_disks {
                let image = this.topology.data_dir(node.0).join("disk.img");
                disk::mount(&image, &this.data(node))?;
            } else if let Some(bytes) = this.settings.tmpfs_bytes {
                disk::mount_tmpfs(&this.data(node), bytes)?;
            }
            this.set_clock(node, 0)?;
            this.spawn(node)?;
        }
        this.form().await?;
        Ok(this)
    }

    /// The API of one node, logged in as administrator.
    #[must_use]
    pub fn client(&self, node: NodeName) -> &client::Client {
        &self.clients[node.0]
    }

    /// Sends a request to the node that responded last, then to the others. A hung node costs the request timeout.
    /// A write is applied once, also if a node has applied it without responding.
    ///
    /// # Errors
    /// The error of each node.
    pub async fn request<T>(
        &self,
        call: impl AsyncFn(&client::Client) -> Result<client::Answer<T>, client::ClientError>,
    ) -> Result<T> {
        let start = self.preferred.load(Ordering::Relaxed);
        // Every node gets the same idempotency key, so that the cluster recognises a repeated write.
        let key = format!("lab-{:016x}", rand::random::<u64>());
        let mut errors = Vec::new();
        for turn in 0..self.nodes() {
            let at = (start + turn) % self.nodes();
            match call(&self.clients[at].with_idempotency_key(&key)).await {
                Ok(answer) => {
                    self.preferred.store(at, Ordering::Relaxed);
                    return Ok(answer.data);
                }
                Err(error) => errors.push(format!("{}: {error}", NodeName(at))),
            }
        }
        Err(anyhow!(errors.join("; ")))
    }

    /// Like [`Cluster::request`], with retries: even a healthy cluster may change its leader.
    ///
    /// # Errors
    /// The last error of each node.
    pub async fn request_with_retry<T>(
        &self,
        what: &str,
        call: impl AsyncFn(&client::Client) -> Result<client::Answer<T>, client::ClientError>,
    ) -> Result<T> {
        eventually(what, READ_TIMEOUT, || self.request(&call)).await
    }

    /// Returns the cluster status from the first node that responds.
    ///
    /// # Errors
    /// Fails if no node responds.
    pub async fn status(&self) -> Result<ClusterStatus> {
        self.request(async |c| c.cluster().await).await
    }

    /// Number of starts of each daemon, by node.
    #[must_use]
    pub fn starts(&self) -> Arc<Vec<AtomicUsize>> {
        self.starts.clone()
    }

    /// The network.
    #[must_use]
    pub fn topology(&self) -> &Topology {
        &self.topology
    }

    /// Number of nodes.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.topology.nodes
    }

    /// Selects the daemon that nodes run from their next start.
    pub fn set_bngd(&mut self, bngd: PathBuf) {
        self.settings.bngd = bngd;
    }

    /// Starts the daemon of a node.
    ///
    /// # Errors
    /// Fails if the process cannot be started.
    pub fn spawn(&mut self, node: NodeName) -> Result<()> {
        let dir = self.topology.data_dir(node.0);
        let log = File::options().create(true).append(true).open(dir.join("bngd.log"))?;
        // `nsenter`, not `ip netns exec`: the latter mounts a fresh /sys, which hides pinned BPF objects.
        let mut command = Command::new("nsenter");
        if self.settings.own_clocks {
            wall_clock::preload(&mut command, &dir.join("clock"))?;
        }
        command.arg(format!("--net=/run/netns/{}", node_ns(node.0)));
        if self.settings.own_tunnels {
            let script = "mount --mkdir -t tmpfs tmpfs /run/wireguard && exec \"$@\"";
            command.args(["unshare", "--mount", "sh", "-c", script, "sh"]);
        }
        if !self.settings.sees_real_memory {
            let meminfo = dir.join("meminfo");
            std::fs::write(&meminfo, "MemTotal: 1048576 kB\nMemAvailable: 786432 kB\n")?;
            let script = "mount --bind \"$0\" /proc/meminfo && exec \"$@\"";
            command.args(["unshare", "--mount", "sh", "-c", script]).arg(meminfo);
        }
        let child = command
            .arg(&self.settings.bngd)
            .arg("--config")
            .arg(dir.join("bngd.toml"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .with_context(|| format!("cannot start {}", self.settings.bngd.display()))?;
        self.children[node.0] = Some(child);
        self.starts[node.0].fetch_add(1, Ordering::AcqRel);
        Ok(())
    }

    /// Steps a node's wall clock to real time plus `offset_s`. The daemon need not be running.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn set_clock(&self, node: NodeName, offset_s: i64) -> Result<()> {
        wall_clock::set(&self.topology.data_dir(node.0).join("clock"), offset_s)
    }

    /// The last node is the witness, unless the cluster has none or the node is one of the simulated data nodes.
    fn is_witness(&self, node: NodeName) -> bool {
        let is_last = node.0 + 1 == self.nodes();
        let is_simulated = node.0 < self.settings.simulated;
        self.settings.has_witness && is_last && !is_simulated
    }

    /// Data directory of a node's daemon.
    #[must_use]
    pub fn data(&self, node: NodeName) -> PathBuf {
        self.topology.data_dir(node.0).join("data")
    }

    /// Whether every node votes, the group's fence is open, and every data node is eligible.
    #[must_use]
    pub fn is_ready(&self, status: &ClusterStatus) -> bool {
        self.missing(status).is_empty()
    }

    /// Lists the reasons why the cluster is not ready.
    #[must_use]
    pub fn missing(&self, status: &ClusterStatus) -> Vec<String> {
        let mut missing = Vec::new();
        if status.nodes.len() != self.nodes() {
            missing.push(format!("{} of {} members", status.nodes.len(), self.nodes()));
        }
        if status.leader.is_none() {
            missing.push("no leader".to_owned());
        }
        for node in &status.nodes {
            if !node.voter || !node.reachable {
                missing.push(format!("{} is not a voter or is unreachable", node.name));
            } else if node.raft_state == RaftState::Unknown {
                missing.push(format!("the store of {} has failed", node.name));
            }
        }
        for group in &status.groups {
            if group.fence != Some(model::Fence::Open) {
                missing.push(format!("the fence of {} is not open", group.name));
            }
            for node in group.nodes.iter().filter(|n| !n.eligible) {
                let why = node.reason.as_deref().unwrap_or_default();
                missing.push(format!("{} is not eligible for {}: {why}", node.name, group.name));
            }
        }
        missing
    }

    /// The daemon's log.
    #[must_use]
    pub fn log_path(&self, node: NodeName) -> PathBuf {
        self.topology.data_dir(node.0).join("bngd.log")
    }

    /// Waits until the cluster's own status satisfies `good`.
    ///
    /// # Errors
    /// Fails on timeout; the error includes the last status.
    pub async fn wait(
        &self,
        what: &str,
        within: Duration,
        good: impl Fn(&ClusterStatus) -> bool,
    ) -> Result<ClusterStatus> {
        eventually(what, within, || async {
            let status = self.status().await?;
            if good(&status) {
                Ok(status)
            } else {
                Err(anyhow!("last status: {}", serde_json::to_string(&status)?))
            }
        })
        .await
    }

    /// Returns the active node of the group.
    ///
    /// # Errors
    /// Fails if no node responds or none is active.
    pub async fn owner(&self) -> Result<NodeName> {
        let status = self.status().await?;
        let group = status.groups.iter().find(|g| g.name == GROUP).context("the group is gone")?;
        let name = group.owner.as_deref().context("the group has no active node")?;
        self.by_name(name)
    }

    /// A node by the name that the API shows.
    ///
    /// # Errors
    /// Fails if there is no such node.
    pub fn by_name(&self, name: &str) -> Result<NodeName> {
        (0..self.nodes())
            .map(NodeName)
            .find(|n| n.to_string() == name)
            .with_context(|| format!("no node {name}"))
    }

    /// Runs a planned failover to the other data node and returns its duration in milliseconds.
    ///
    /// # Errors
    /// Fails if any node refuses. A scenario must first wait until the standby is ready, so that a refusal is false.
    pub async fn planned(&self) -> Result<u64> {
        // The request names the target, so that a retry after a lost response does not move the group back.
        let owner = self.owner().await?;
        let standby = (0..DATA_NODES).map(NodeName).find(|node| *node != owner);
        let request = FailoverRequest { to: standby.map(|node| node.to_string()), force: false };
        // `request` tries the next node after any error. A refusal is kept, so that a later success does not hide it.
        let refusal = OnceLock::new();
        let call = async |client: &client::Client| {
            let answer = client.failover(GROUP, &request).await;
            if let Err(error) = &answer
                && error.code() == Some("not_eligible")
            {
                refusal.get_or_init(|| error.to_string());
            }
            answer
        };
        let moved = self.request(call).await;
        if let Some(refusal) = refusal.get() {
            bail!("the planned failover was refused: {refusal}");
        }
        Ok(moved?.took_ms)
    }

    /// Returns the process of a node's daemon.
    fn child(&self, node: NodeName) -> Result<&Child> {
        self.children[node.0].as_ref().with_context(|| format!("{node} is not running"))
    }

    /// Sends a signal to a node's daemon.
    ///
    /// # Errors
    /// Fails if the process is not running.
    pub fn signal(&self, node: NodeName, signal: Signal) -> Result<()> {
        let child = self.child(node)?;
        kill(Pid::from_raw(i32::try_from(child.id())?), signal)?;
        Ok(())
    }

    /// Kills a node's daemon and waits until it is gone.
    ///
    /// # Errors
    /// Fails if the process is not running.
    pub fn kill(&mut self, node: NodeName) -> Result<()> {
        self.signal(node, Signal::SIGKILL)?;
        if let Some(mut child) = self.children[node.0].take() {
            child.wait()?;
        }
        Ok(())
    }

    /// Kills a node's daemon, but lets its managed services run on as they do under systemd. They stop when the
    /// returned pipes are closed.
    ///
    /// # Errors
    /// Fails if the daemon is not running.
    pub fn kill_without_services(&mut self, node: NodeName) -> Result<Vec<std::fs::File>> {
        let process = self.children[node.0].as_ref().context("it is not running")?.id();
        let mut pipes = Vec::new();
        for descriptor in std::fs::read_dir(format!("/proc/{process}/fd"))?.flatten() {
            let path = descriptor.path();
            let is_pipe =
                path.read_link().is_ok_and(|target| target.to_string_lossy().starts_with("pipe:"));
            if is_pipe && let Ok(pipe) = File::options().read(true).write(true).open(&path) {
                pipes.push(pipe);
            }
        }
        self.kill(node)?;
        Ok(pipes)
    }

    /// Starts a node's daemon. A previous process gets 2 s to exit and is then killed.
    ///
    /// # Errors
    /// Fails if the daemon cannot be started.
    pub fn ensure_running(&mut self, node: NodeName) -> Result<()> {
        if let Some(mut child) = self.children[node.0].take() {
            // A paused daemon must run again before it can exit by itself.
            let _ = kill(Pid::from_raw(i32::try_from(child.id())?), Signal::SIGCONT);
            for _ in 0..40 {
                if child.try_wait()?.is_some() {
                    break;
                }
                let (_keep, never) = std::sync::mpsc::channel::<()>();
                let _ = never.recv_timeout(Duration::from_millis(50));
            }
            let _ = child.kill();
            child.wait()?;
        }
        self.spawn(node)
    }

    /// Detaches the daemons; they run until the lab is cleaned.
    pub fn leave_running(mut self) {
        self.children.clear();
    }

    /// Whether a node's daemon still runs.
    pub fn is_running(&mut self, node: NodeName) -> bool {
        self.children[node.0].as_mut().is_some_and(|c| matches!(c.try_wait(), Ok(None)))
    }

    /// Exit status of a daemon that exited by itself; `None` if it is running or the lab killed it.
    pub fn ended(&mut self, node: NodeName) -> Option<ExitStatus> {
        let child = self.children[node.0].as_mut()?;
        child.try_wait().ok()?
    }

    /// Memory use of a node's daemon in bytes, by proc(5) field: `VmRSS` (current) or `VmHWM` (peak). Excludes eBPF
    /// maps.
    ///
    /// # Errors
    /// Fails if the process is not running.
    pub fn memory_bytes(&self, node: NodeName, what: &str) -> Result<u64> {
        let child = self.child(node)?;
        let status = std::fs::read_to_string(format!("/proc/{}/status", child.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix(what)?.strip_prefix(':'));
        let kib = line.and_then(|rest| rest.trim().strip_suffix(" kB"));
        let kib: u64 = kib.with_context(|| format!("{node} has no {what}"))?.parse()?;
        Ok(kib * 1024)
    }

    /// Number of open file descriptors of a node's daemon.
    ///
    /// # Errors
    /// Fails if the process is not running.
    pub fn descriptors(&self, node: NodeName) -> Result<usize> {
        Ok(std::fs::read_dir(format!("/proc/{}/fd", self.child(node)?.id()))?.count())
    }

    /// Process state of a node's daemon, the letter of proc(5): `T` is stopped by a signal.
    #[must_use]
    pub fn process_state(&self, node: NodeName) -> Option<char> {
        let pid = self.children[node.0].as_ref()?.id();
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        // The command name is in parentheses and may contain any character.
        stat.rsplit_once(") ")?.1.chars().next()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in self.children.iter_mut().flatten() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Returns the path of a binary in the same directory as this executable.
///
/// # Errors
/// Fails if the binary was not built.
pub fn sibling(name: &str) -> Result<PathBuf> {
    let me = std::env::current_exe()?;
    let path = me.parent().unwrap_or(Path::new(".")).join(name);
    if path.exists() {
        Ok(path)
    } else {
        bail!("{} is missing: cargo build --workspace --bins", path.display())
    }
}

/// Enters the operator namespace, `tdm-ops`. Call before spawning threads.
///
/// # Errors
/// Fails if there is no lab.
pub fn enter_ops() -> Result<()> {
    netns::enter("tdm-ops")
}
