//! Test lab of three network namespaces: subscriber, node and core router.

pub(crate) mod bill;
mod maps;
pub(crate) mod pair;

use dataplane::{
    AccessPort, Config, Dataplane, GroupConfig, Networks6, PacketSocket, PoolRoute, SessionChange,
    SessionEntry, Shaper, XdpMode, boottime_now,
};
use model::firewall::{ClusterAccess, Firewall};
use model::{
    Attachment, DownAndUp, GroupId, MacAddr, NatPool, PortId, Rate, SessionId, Tick, UnixMs, Vlans,
};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use std::fs::File;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{LazyLock, Mutex, Once, PoisonError};
use std::time::Duration;

use crate::frame::{Encap, Udp, read_udp};

pub(crate) const GROUP: GroupId = GroupId(1);
pub(crate) const PORT: PortId = PortId(3);
pub(crate) const VMAC: MacAddr = MacAddr::virtual_router(51);
pub(crate) const CLIENT_MAC: MacAddr = MacAddr([2, 0, 0, 0, 0, 0x11]);
pub(crate) const ROUTER_MAC: MacAddr = MacAddr([2, 0, 0, 0, 0, 0xfe]);
pub(crate) const ADDRESS: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 9);
pub(crate) const GATEWAY: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 1);
pub(crate) const SERVER: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 7);
pub(crate) const CORE_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
pub(crate) const ROUTER: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 254);
pub(crate) const NODE_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 11);

/// Timeout for a condition or a frame.
const WAIT: Duration = Duration::from_secs(5);
/// Poll interval.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
static HAS_NFTABLES: LazyLock<bool> = LazyLock::new(|| {
    let probe = Command::new("unshare").args(["--net", "nft", "add table inet probe"]).output();
    probe.is_ok_and(|out| out.status.success())
});

/// Uses the eBPF objects in `TANDEM_EBPF_DIR`, if it is set. `cargo xtask kernel` sets it after an edit of only those.
fn choose_ebpf_objects() {
    static CHOSEN: Once = Once::new();
    CHOSEN.call_once(|| {
        if let Some(dir) = std::env::var_os("TANDEM_EBPF_DIR") {
            dataplane::use_ebpf_objects(dir.as_ref()).unwrap();
        }
    });
}

/// Whether the kernel has the BTF that tracepoint programs need.
pub(crate) fn can_trace() -> bool {
    std::path::Path::new("/sys/kernel/btf/vmlinux").exists()
}

/// Lab options.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    pub(crate) xdp: XdpMode,
    pub(crate) shaper: Shaper,
    pub(crate) service_tag: Option<bool>,
    /// Whether the fast path is enabled.
    pub(crate) fast: bool,
    /// Transmit queues of each of the node's ports.
    pub(crate) tx_queues: u32,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            xdp: XdpMode::Generic,
            shaper: Shaper::Policer,
            service_tag: None,
            fast: true,
            tx_queues: 1,
        }
    }
}

pub(crate) struct Lab {
    names: Names,
    pub(crate) cfg: Config,
    pub(crate) client: PacketSocket,
    pub(crate) core: PacketSocket,
    pub(crate) dp: Option<Dataplane>,
}

/// The lab's namespaces and pin directory, removed on drop.
struct Names {
    client: String,
    node: String,
    core: String,
    pins: PathBuf,
}

impl Drop for Names {
    fn drop(&mut self) {
        // Deleting a name is enough; the namespace goes with its last user.
        for name in [&self.client, &self.node, &self.core] {
            let _ = Command::new("ip").args(["netns", "del", name]).output();
        }
        let _ = std::fs::remove_dir_all(&self.pins);
    }
}

pub(crate) fn ip(args: &str) -> Result<(), String> {
    let out = Command::new("ip").args(args.split(' ')).output().map_err(|e| e.to_string())?;
    if out.status.success() {
        return Ok(());
    }
    Err(format!("ip {args}: {}", String::from_utf8_lossy(&out.stderr)))
}

pub(crate) fn enter(name: &str) {
    let ns = File::open(format!("/run/netns/{name}")).unwrap();
    setns(ns, CloneFlags::CLONE_NEWNET).unwrap();
}

/// Binds this thread to a CPU. The node receives the frames that the thread sends on the same one.
pub(crate) fn pin_to(cpu: usize) {
    let mut only = nix::sched::CpuSet::new();
    only.set(cpu).unwrap();
    nix::sched::sched_setaffinity(nix::unistd::Pid::from_raw(0), &only).unwrap();
}

/// Keeps the kernel of this namespace from looking for IPv6 routers and neighbours.
fn disable_ipv6() {
    std::fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "1").unwrap();
}

impl Names {
    fn make(test: &str, tx_queues: u32) -> Result<Self, String> {
        if !nix::unistd::geteuid().is_root() {
            return Err("not root".to_owned());
        }
        choose_ebpf_objects();
        let part = |what: &str| format!("tdp-{}-{test}-{what}", std::process::id());
        let names = Self {
            client: part("c"),
            node: part("n"),
            core: part("r"),
            pins: format!("/sys/fs/bpf/{}", part("pins")).into(),
        };
        let Self { client, node, core, .. } = &names;
        for name in [client, node, core] {
            ip(&format!("netns add {name}"))?;
        }
        for (ours, theirs, other) in [("acc0", "sub0", client), ("core0", "net0", core)] {
            ip(&format!(
                "link add {ours} netns {node} numtxqueues {tx_queues} type veth \
                 peer name {theirs} netns {other} numtxqueues 1"
            ))?;
            for (ns, link) in [(node, ours), (other, theirs)] {
                ip(&format!("-n {ns} link set {link} mtu 1600 up"))?;
            }
        }
        ip(&format!("-n {node} addr add {NODE_ADDRESS}/24 dev core0"))?;
        ip(&format!("-n {node} route add default via 192.0.2.254"))?;
        ip(&format!(
            "-n {node} neigh add 192.0.2.254 lladdr {ROUTER_MAC} dev core0 nud permanent"
        ))?;
        Ok(names)
    }
}

/// Runs a test in its own lab and thread, or prints why it was skipped.
pub(crate) fn run<F>(test: &str, setup: Setup, body: F)
where
    F: AsyncFnOnce(&mut Lab) + Send + 'static,
{
    if nix::unistd::geteuid().is_root() && !*HAS_NFTABLES {
        println!("SKIPPED: this kernel has no nftables");
    } else {
        run_nft_optional(test, setup, body);
    }
}

/// Runs a test with and without the fast path. The observable behaviour must be the same.
pub(crate) fn run_both_paths<F>(test: &str, setup: Setup, body: F)
where
    F: AsyncFn(&mut Lab) + Copy + Send + 'static,
{
    for fast in [true, false] {
        println!("fast: {fast}");
        run(test, Setup { fast, ..setup }, body);
    }
}

/// Like [`run_both_paths`], for tests that do not need nftables.
pub(crate) fn run_nft_optional_both_paths<F>(test: &str, setup: Setup, body: F)
where
    F: AsyncFn(&mut Lab) + Copy + Send + 'static,
{
    for fast in [true, false] {
        println!("fast: {fast}");
        run_nft_optional(test, Setup { fast, ..setup }, body);
    }
}

/// Like [`run`], for tests that do not need nftables.
pub(crate) fn run_nft_optional<F>(test: &str, setup: Setup, body: F)
where
    F: AsyncFnOnce(&mut Lab) + Send + 'static,
{
    run_in_namespaces(test, setup.tx_queues, async move |names| {
        enter(&names.node);
        shrink_memory();
        if !*HAS_NFTABLES {
            stub_nft();
        }
        let mut lab = Lab::open(names, setup).await;
        body(&mut lab).await;
    });
}

/// Replaces `nft`, for this thread and its children, with a stub that accepts every script and lists nothing.
fn stub_nft() {
    const TAKES_ALL: &str = r#"#!/bin/sh
case "$*" in
*list*) ;;
*) cat > /dev/null ;;
esac
"#;
    replace_file("/usr/sbin/nft", TAKES_ALL);
}

/// Shows this thread 1 GiB of RAM. The data plane sizes its maps by that, and large ones take long to allocate.
fn shrink_memory() {
    replace_file("/proc/meminfo", "MemTotal: 1048576 kB\n");
}

/// Replaces a file for this thread and its children.
fn replace_file(path: &str, content: &str) {
    let file = format!("/run/tdp-{}-replacement", std::process::id());
    std::fs::write(&file, content).unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o755)).unwrap();
    let none: Option<&str> = None;
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    mount(none, "/", none, MsFlags::MS_SLAVE | MsFlags::MS_REC, none).unwrap();
    mount(Some(file.as_str()), path, none, MsFlags::MS_BIND, none).unwrap();
    std::fs::remove_file(file).unwrap();
}

/// Runs a test in the node's namespace without a data plane.
pub(crate) fn run_bare<F>(test: &str, body: F)
where
    F: AsyncFnOnce() + Send + 'static,
{
    run_in_namespaces(test, 1, async move |names| {
        enter(&names.node);
        body().await;
    });
}

fn run_in_namespaces<F>(test: &str, tx_queues: u32, body: F)
where
    F: AsyncFnOnce(Names) + Send + 'static,
{
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let names = match Names::make(test, tx_queues) {
        Ok(names) => names,
        Err(why) => {
            println!("SKIPPED: {why}");
            return;
        }
    };
    let thread = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(body(names));
    });
    if let Err(panic) = thread.join() {
        std::panic::resume_unwind(panic);
    }
}

impl Lab {
    async fn open(names: Names, setup: Setup) -> Self {
        enter(&names.client);
        disable_ipv6();
        let client = PacketSocket::open_all("sub0").unwrap();
        enter(&names.core);
        disable_ipv6();
        let core = PacketSocket::open_all("net0").unwrap();
        enter(&names.node);
        let cfg = Config {
            access: vec![AccessPort {
                port: PORT,
                interface: "acc0".into(),
                service_tag: setup.service_tag,
                ..AccessPort::default()
            }],
            core: dataplane::Core::Shared("core0".into()),
            management: None,
            xdp: setup.xdp,
            shaper: setup.shaper,
            fast: setup.fast,
            pin_dir: names.pins.clone(),
        };
        let mut lab = Self { names, cfg, client, core, dp: None };
        lab.reopen().await;
        lab.set_empty_firewall().await;
        // Discard frames that the kernels sent while the links came up.
        drain(&lab.client);
        drain(&lab.core);
        lab
    }

    /// Simulates a daemon restart: drops the handle and opens a new one.
    pub(crate) async fn reopen(&mut self) {
        self.dp = None;
        let dp = Dataplane::open(self.cfg.clone()).await.unwrap();
        dp.put_group(&group(None)).await.unwrap();
        if can_trace() {
            dp.trace_drops().unwrap();
        }
        self.dp = Some(dp);
    }

    /// Sets an empty firewall, as the daemon does at each start.
    pub(crate) async fn set_empty_firewall(&self) {
        let (rules, members) = (Firewall::default(), ClusterAccess::default());
        self.dp().set_firewall(&rules, &members, UnixMs(0)).await.unwrap();
    }

    /// Enables native XDP redirect on the veth pairs, which needs GRO on the far end.
    pub(crate) async fn enable_xdp_redirect(&mut self) {
        for (namespace, link) in [(&self.names.client, "sub0"), (&self.names.core, "net0")] {
            ip(&format!("netns exec {namespace} ethtool -K {link} gro on")).unwrap();
        }
        self.reopen().await;
    }

    /// Sets the MTU of both ends of both links.
    pub(crate) fn set_mtu(&self, bytes: u32) {
        let Names { client, node, core, .. } = &self.names;
        for (namespace, link) in [(node, "acc0"), (node, "core0"), (client, "sub0"), (core, "net0")]
        {
            ip(&format!("-n {namespace} link set {link} mtu {bytes}")).unwrap();
        }
    }

    /// Configures both ends as real IP hosts: an IPoE subscriber, and a server whose packets are delayed by `delay`.
    /// Returns their namespaces.
    pub(crate) fn make_hosts(&self, delay: Option<&str>) -> Result<[String; 2], String> {
        let Names { client, core, .. } = &self.names;
        let hosts = [
            (client, "sub0", CLIENT_MAC, ADDRESS, 16, GATEWAY, "default"),
            (core, "net0", ROUTER_MAC, ROUTER, 24, CORE_ADDRESS, "100.64.0.0/16"),
        ];
        for (host, link, mac, address, len, gateway, network) in hosts {
            ip(&format!("-n {host} link set {link} address {mac} mtu 1492 gso_max_segs 1"))?;
            ip(&format!("-n {host} addr add {address}/{len} dev {link}"))?;
            ip(&format!("-n {host} neigh add {gateway} lladdr {VMAC} dev {link} nud permanent"))?;
            ip(&format!("-n {host} route add {network} via {gateway}"))?;
        }
        ip(&format!("-n {core} addr add {SERVER}/32 dev net0"))?;
        if let Some(delay) = delay {
            ip(&format!(
                "netns exec {core} tc qdisc add dev net0 root netem delay {delay} limit 10000"
            ))?;
        }
        Ok([client.clone(), core.clone()])
    }

    /// Gives the group a second access port; returns its subscribers' end.
    pub(crate) async fn add_port(&mut self, port: PortId) -> PacketSocket {
        let other = self.names.client.clone();
        self.node_command("ip", &format!("link add acc1 type veth peer name sub1 netns {other}"));
        self.node_command("ip", "link set acc1 mtu 1600 up");
        ip(&format!("-n {other} link set sub1 mtu 1600 up")).unwrap();
        enter(&other);
        let client = PacketSocket::open_all("sub1").unwrap();
        enter(&self.names.node);
        let interface = "acc1".into();
        self.cfg.access.push(AccessPort { port, interface, ..AccessPort::default() });
        self.reopen().await;
        let both = GroupConfig { ports: vec![PORT, port], ..group(None) };
        self.dp().put_group(&both).await.unwrap();
        client
    }

    /// Makes the core a routed one with a second link and equal-cost default routes; returns that link's far end.
    pub(crate) async fn make_routed(&mut self) -> PacketSocket {
        let other = self.names.core.clone();
        for command in [
            &format!("link add core1 type veth peer name net1 netns {other}"),
            &format!("-n {other} link set net1 mtu 1600 up"),
            "link set core1 mtu 1600 up",
            "addr add 198.18.0.1/31 dev core1",
            &format!("neigh add 198.18.0.0 lladdr {ROUTER_MAC} dev core1 nud permanent"),
            &format!("route replace default nexthop via {ROUTER} nexthop via 198.18.0.0"),
        ] {
            self.node_command("ip", command);
        }
        enter(&other);
        let far_end = PacketSocket::open_all("net1").unwrap();
        enter(&self.names.node);
        self.cfg.core = dataplane::Core::Routed(vec!["core0".into(), "core1".into()]);
        self.reopen().await;
        self.set_empty_firewall().await;
        far_end
    }

    pub(crate) fn dp(&self) -> &Dataplane {
        self.dp.as_ref().unwrap()
    }

    pub(crate) fn open_fence(&self) {
        self.dp().set_fence(GROUP, boottime_now() + Duration::from_secs(60)).unwrap();
    }

    pub(crate) async fn put(&self, entry: SessionEntry) {
        self.apply(&[SessionChange::Put(entry)]).await;
    }

    pub(crate) async fn apply(&self, changes: &[SessionChange]) {
        self.dp().apply(changes).await.unwrap();
    }

    pub(crate) fn dropped(&self, reason: &str) -> u64 {
        self.dp().drops().iter().find(|(name, _)| *name == reason).unwrap().1
    }

    /// Returns the fast path packet counts.
    pub(crate) fn fast(&self) -> DownAndUp<u64> {
        self.dp().fast_packets()
    }

    /// Waits until `reason` has been counted `more` times since it stood at `before`.
    pub(crate) async fn wait_dropped(&self, reason: &str, before: u64, more: u64) {
        self.wait(&format!("{more} drops: {reason}"), || self.dropped(reason) >= before + more)
            .await;
    }

    pub(crate) async fn wait(&self, what: &str, mut condition: impl FnMut() -> bool) {
        let waiting = async {
            while !condition() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let done = tokio::time::timeout(WAIT, waiting).await;
        assert!(done.is_ok(), "not within {WAIT:?}: {what}; drops {:?}", self.dp().drops());
    }

    /// Returns the MAC address of the access interface.
    pub(crate) fn access_mac(&self) -> MacAddr {
        let shown = self.node_command("ip", "-o link show acc0");
        shown.split("link/ether ").nth(1).unwrap()[..17].parse().unwrap()
    }

    /// Returns the pin path of a map. There is only one layout directory.
    pub(crate) fn pin(&self, map: &str) -> String {
        let layout = std::fs::read_dir(&self.cfg.pin_dir).unwrap().next().unwrap().unwrap();
        layout.path().join(map).display().to_string()
    }

    /// Runs a command in the core router's namespace.
    pub(crate) fn router_command(&self, command: &str) {
        ip(&format!("netns exec {} {command}", self.names.core)).unwrap();
    }

    /// Returns the name of the data plane's nftables table. Its firewall has another one.
    pub(crate) fn own_table(&self) -> String {
        let tables = self.node_command("nft", "list tables");
        let is_own = |word: &&str| word.starts_with("tandem_") && !word.ends_with("_firewall");
        tables.split_whitespace().find(is_own).unwrap().to_owned()
    }

    /// Runs a program in the node's namespace and returns what it printed.
    pub(crate) fn node_command(&self, program: &str, args: &str) -> String {
        // This thread is in the node's namespace, and children inherit it.
        let out = Command::new(program).args(args.split(' ')).output().unwrap();
        assert!(
            out.status.success(),
            "{program} {args} in {}: {}",
            self.names.node,
            String::from_utf8_lossy(&out.stderr)
        );
        String::from_utf8_lossy_owned(out.stdout)
    }
}

/// Reconciles and returns the number of changed objects. Ignores missing ones, since rules are always missing without
/// nftables.
pub(crate) async fn changed(lab: &Lab, entry: SessionEntry) -> u64 {
    lab.dp().reconcile(&[entry]).await.unwrap().changed
}

/// Receives until a frame satisfies `wanted`; other frames are ignored.
pub(crate) async fn receive(
    socket: &PacketSocket,
    what: &str,
    wanted: impl Fn(&[u8]) -> bool,
) -> (Vec<u8>, Tick) {
    let mut buf = vec![0; 2048];
    let receiving = async {
        loop {
            let got = socket.recv(&mut buf).await.unwrap();
            if wanted(&buf[..got.len]) {
                return (buf[..got.len].to_vec(), got.at.unwrap_or_default());
            }
        }
    };
    match tokio::time::timeout(WAIT, receiving).await {
        Ok(frame) => frame,
        Err(_) => panic!("not received within {WAIT:?}: {what}"),
    }
}

/// Takes every frame that is queued and returns the UDP ones.
pub(crate) fn drain_udp(socket: &PacketSocket) -> Vec<Udp> {
    drain(socket).iter().filter_map(|f| read_udp(f)).collect()
}

/// Takes every frame that is queued.
pub(crate) fn drain(socket: &PacketSocket) -> Vec<Vec<u8>> {
    let mut buf = vec![0; 2048];
    let mut frames = Vec::new();
    while let Ok(got) = socket.try_recv(&mut buf) {
        frames.push(buf[..got.len].to_vec());
    }
    frames
}

pub(crate) fn group(nat: Option<NatPool>) -> GroupConfig {
    GroupConfig {
        id: GROUP,
        vmac: VMAC,
        core_address: CORE_ADDRESS,
        core_prefix_len: 24,
        ports: vec![PORT],
        gateways: vec![GATEWAY],
        pools: vec![PoolRoute {
            network: Ipv4Addr::new(100, 64, 0, 0),
            prefix_len: 16,
            port: PORT,
            mtu: 1492,
            nat,
        }],
        ipv6: vec![],
    }
}

/// The session of the one subscriber.
pub(crate) fn session(encap: Encap) -> SessionEntry {
    SessionEntry {
        id: SessionId(1001),
        group: GROUP,
        attachment: Attachment { port: PORT, vlans: encap.vlans, mac: CLIENT_MAC },
        address: ADDRESS,
        networks6: Networks6::default(),
        encapsulation: encap.encapsulation(),
        mtu: None,
        s_tag: encap.outer_tpid == 0x88a8,
        rate: Rate::default(),
        nat: None,
        extra_blocks: [0; 3],
        allowed: true,
        burst: None,
        limit: None,
        guaranteed: Rate::default(),
        is_restricted: false,
        is_inspected: false,
    }
}

pub(crate) const fn vlans(outer: u16, inner: u16) -> Vlans {
    Vlans { outer, inner }
}
