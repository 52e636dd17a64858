//! Namespaces, bridges and addresses of a lab.

use super::netns::{self, ip_batch, run};
use super::{disk, wall_clock};
use anyhow::{Result, bail};
pub use generators::network::{TARGET, TARGET6};
use model::MacAddr;
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

/// Data directory of the lab's nodes, on a tmpfs.
pub const WORK_DIR: &str = "/run/tandem-lab";
/// Data directory of benchmarks; `/var/tmp` is persistent and therefore on a real disk.
pub const SCRATCH_DIR: &str = "/var/tmp/tandem-bench";
/// BPF objects of lab nodes.
pub const PIN_ROOT: &str = "/sys/fs/bpf/tandem";
/// The group's virtual IP address on the core network.
pub const CORE_VIP: Ipv4Addr = Ipv4Addr::new(10, 254, 0, 1);
/// IPv6 ranges of the lab's pools; the core routes them to the group.
const POOLS6: [&str; 2] = ["2001:db8::/48", "2001:db8:6000::/35"];
/// The core router's IPv6 address on the core network.
const CORE_ROUTER6: &str = "2001:db8:fe::fe";
/// Virtual router id of the lab's group.
pub const VRID: u8 = 51;

const ACCESS_MTU: u32 = 1600;
/// Offloads to disable. With them, veth passes partial checksums, oversized segments and out-of-band VLAN tags, which
/// XDP cannot see. A bridge moves every tag out of band.
const OFFLOADS: [&str; 6] = ["tx", "tso", "gso", "gro", "txvlan", "tx-vlan-stag-hw-insert"];

/// A built lab network.
pub struct Topology {
    /// Number of nodes; the last one is the witness.
    pub nodes: usize,
}

/// Management address of node `i`, from 0.
#[must_use]
pub fn mgmt(i: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 255, 0, u8::try_from(i + 1).unwrap_or(u8::MAX))
}

/// Loopback address of node `i` on a routed core.
#[must_use]
pub fn loopback(i: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 254, 255, u8::try_from(i + 1).unwrap_or(u8::MAX))
}

/// Name of node `i`, from 0.
#[must_use]
pub fn node_name(i: usize) -> String {
    format!("n{}", i + 1)
}

/// Namespace of node `i`, from 0.
#[must_use]
pub fn node_ns(i: usize) -> String {
    format!("tdm-n{}", i + 1)
}

/// Returns the `ip` commands that give node `i`, from 0, its addresses and default routes on the core network.
#[must_use]
pub fn core_addresses(i: usize, device: &str) -> String {
    let n = i + 1;
    format!(
        "addr add 10.254.0.{}/24 dev {device}\nroute add default via 10.254.0.254\n\
         addr add 2001:db8:fe::{n}/64 dev {device} nodad\nroute add ::/0 via {CORE_ROUTER6}\n",
        10 + n
    )
}

impl Topology {
    /// Builds the network for `data` data nodes and one witness. An old lab is removed first.
    ///
    /// # Errors
    /// Fails without root or on a kernel error.
    pub fn build(data: usize) -> Result<Self> {
        if !nix::unistd::geteuid().is_root() {
            bail!("the lab creates network namespaces and loads BPF programs: run it as root");
        }
        clean()?;
        mount_bpf()?;
        let lab = Self { nodes: data + 1 };
        let mut namespaces = String::new();
        for ns in lab.namespaces() {
            writeln!(namespaces, "netns add {ns}")?;
        }
        ip_batch(None, &namespaces)?;
        lab.switch()?;
        for i in 0..lab.nodes {
            lab.node(i, i < data)?;
        }
        lab.endpoints()?;
        std::fs::create_dir_all(WORK_DIR)?;
        // Use a tmpfs: on a shared disk, one I/O stall would stop all three nodes and lose the quorum.
        run("mount", &["-t", "tmpfs", "-o", "mode=755", "tandem-lab", WORK_DIR])?;
        Ok(lab)
    }

    /// Builds the network without nodes, for guests. Its namespaces are private to this process and vanish with it.
    /// Call before spawning threads.
    ///
    /// # Errors
    /// As [`build`](Self::build).
    pub fn build_private() -> Result<Self> {
        if !nix::unistd::geteuid().is_root() {
            bail!("guests need network namespaces and TAP devices: run this as root");
        }
        netns::hide(netns::NAMES)?;
        let lab = Self { nodes: 0 };
        let namespaces = lab.namespaces().into_iter().map(|ns| format!("netns add {ns}\n"));
        ip_batch(None, &namespaces.collect::<String>())?;
        lab.switch()?;
        lab.endpoints()?;
        Ok(lab)
    }

    fn namespaces(&self) -> Vec<String> {
        let fixed = ["tdm-sw", "tdm-sub", "tdm-core", "tdm-ops"];
        fixed.iter().map(|s| (*s).to_owned()).chain((0..self.nodes).map(node_ns)).collect()
    }

    /// Creates the access, core and management bridges as plain learning switches.
    fn switch(&self) -> Result<()> {
        ip_batch(Some("tdm-sw"), "link set lo up\n")?;
        for bridge in ["acc", "core", "mgmt"] {
            self.add_switch(bridge)?;
        }
        Ok(())
    }

    /// Adds an isolated bridge.
    ///
    /// # Errors
    /// Fails on a kernel error.
    pub fn add_switch(&self, bridge: &str) -> Result<()> {
        ip_batch(
            Some("tdm-sw"),
            &format!(
                "link add br-{bridge} type bridge stp_state 0 mcast_snooping 0 ageing_time 30000\n\
                 link set br-{bridge} mtu {ACCESS_MTU} up\n"
            ),
        )
    }

    /// Adds the namespace of node `i` to a private network, with only a management link.
    ///
    /// # Errors
    /// Fails on a kernel error.
    pub fn add_node(&self, i: usize) -> Result<()> {
        run("ip", &["netns", "add", &node_ns(i)])?;
        self.node(i, false)
    }

    /// Connects node `i` to the management network, and a data node also to the access and core networks.
    fn node(&self, i: usize, is_data_node: bool) -> Result<()> {
        let ns = node_ns(i);
        let n = i + 1;
        ip_batch(Some(&ns), "link set lo up\n")?;
        self.plug(&ns, "mgmt", "mgmt", &format!("mgmt-n{n}"))?;
        ip_batch(Some(&ns), &format!("addr add {}/24 dev mgmt\n", mgmt(i)))?;
        if is_data_node {
            self.add_data_ports(i)?;
        }
        Ok(())
    }

    /// Connects node `i` to the access and core networks.
    pub(crate) fn add_data_ports(&self, i: usize) -> Result<()> {
        let ns = node_ns(i);
        let name = node_name(i);
        self.plug(&ns, "acc", "acc", &format!("acc-{name}"))?;
        self.plug(&ns, "core", "core", &format!("core-{name}"))?;
        ip_batch(Some(&ns), &core_addresses(i, "core"))
    }

    /// Sets up the subscriber, core router and operator namespaces.
    fn endpoints(&self) -> Result<()> {
        for ns in ["tdm-sub", "tdm-core", "tdm-ops"] {
            ip_batch(Some(ns), "link set lo up\n")?;
        }
        self.plug("tdm-sub", "acc", "acc", "acc-sub")?;
        // Without a link-local address the namespace's kernel sends no router solicitations, so it does not become a
        // subscriber.
        let quiet = "link set acc down addrgenmode none\nlink set acc up\n";
        ip_batch(Some("tdm-sub"), quiet)?;
        self.plug("tdm-core", "core", "core", "core-r")?;
        self.plug("tdm-ops", "mgmt", "mgmt", "mgmt-ops")?;
        ip_batch(
            Some("tdm-core"),
            &format!(
                "addr add 10.254.0.254/24 dev core\naddr add {TARGET}/32 dev lo\n\
                 route add 100.64.0.0/10 via {CORE_VIP}\nroute add 203.0.113.0/24 via {CORE_VIP}\n\
                 addr add {CORE_ROUTER6}/64 dev core nodad\naddr add {TARGET6}/128 dev lo nodad\n"
            ),
        )?;
        let group = MacAddr::virtual_router(VRID).link_local();
        let routes = POOLS6.map(|net| format!("route add {net} via {group} dev core\n"));
        ip_batch(Some("tdm-core"), &routes.concat())?;
        ip_batch(Some("tdm-ops"), "addr add 10.255.0.254/24 dev mgmt\n")
    }

    /// Connects two interfaces through a switch of their own, whose ports are `NAME-a` and `NAME-b`. One end keeps its
    /// carrier when the other dies.
    ///
    /// # Errors
    /// Fails on a kernel error.
    pub fn add_link(&self, name: &str, ends: [(&str, &str); 2]) -> Result<()> {
        self.add_switch(name)?;
        for ((ns, inside), end) in ends.into_iter().zip(["a", "b"]) {
            self.plug(ns, inside, name, &format!("{name}-{end}"))?;
        }
        Ok(())
    }

    /// Connects a namespace to a lab switch with a veth pair.
    pub(crate) fn plug(&self, ns: &str, inside: &str, bridge: &str, outside: &str) -> Result<()> {
        self.cable((ns, inside), ("tdm-sw", outside), &format!("br-{bridge}"))
    }

    /// Connects a namespace to a bridge in another namespace with a veth pair.
    fn cable(
        &self,
        (ns, inside): (&str, &str),
        (switch, outside): (&str, &str),
        bridge: &str,
    ) -> Result<()> {
        ip_batch(
            None,
            &format!("link add {outside} netns {switch} type veth peer name {inside} netns {ns}\n"),
        )?;
        ip_batch(
            Some(switch),
            &format!("link set {outside} mtu {ACCESS_MTU} master {bridge} up\n"),
        )?;
        ip_batch(Some(ns), &format!("link set {inside} mtu {ACCESS_MTU} up\n"))?;
        for (place, dev) in [(switch, outside), (ns, inside)] {
            let net = format!("--net=/run/netns/{place}");
            let mut args = vec![net.as_str(), "ethtool", "-K", dev];
            for offload in OFFLOADS {
                args.extend([offload, "off"]);
            }
            run("nsenter", &args)?;
        }
        Ok(())
    }

    /// Adds a namespace for a third-party DHCP client, on an isolated port of the access switch. Returns its name.
    ///
    /// # Errors
    /// Fails on a kernel error.
    pub fn add_client(&self, name: &str, mac: MacAddr) -> Result<String> {
        let ns = self.add_namespace("acc", name)?;
        let apart = format!("link set acc-{name} type bridge_slave isolated on\n");
        ip_batch(Some("tdm-sw"), &apart)?;
        ip_batch(Some(&ns), &format!("link set acc down address {mac}\nlink set acc up\n"))?;
        Ok(ns)
    }

    /// Adds a router on the access switch with the given WAN address, LAN address and default gateway. Returns its
    /// namespace.
    ///
    /// # Errors
    /// Fails on a kernel error.
    pub fn add_router(
        &self,
        name: &str,
        mac: MacAddr,
        [outside, inside, gateway]: [&str; 3],
    ) -> Result<String> {
        let ns = self.add_client(name, mac)?;
        let lines = format!(
            "addr add {outside} dev acc\nroute add default via {gateway}\n\
             link add lan type bridge stp_state 0 mcast_snooping 0\nlink set lan up\n\
             addr add {inside} dev lan\n"
        );
        ip_batch(Some(&ns), &lines)?;
        let net = format!("--net=/run/netns/{ns}");
        run("nsenter", &[&net, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward"])?;
        Ok(ns)
    }

    /// Adds a namespace for a third-party DHCP client behind `router`. Returns its name.
    ///
    /// # Errors
    /// Fails on a kernel error.
    pub fn add_behind(&self, router: &str, name: &str, mac: MacAddr) -> Result<String> {
        let ns = format!("{}c-{name}", netns::PREFIX);
        ip_batch(None, &format!("netns add {ns}\n"))?;
        ip_batch(Some(&ns), "link set lo up\n")?;
        self.cable((&ns, "acc"), (router, &format!("lan{}", mac.0[5])), "lan")?;
        ip_batch(Some(&ns), &format!("link set acc down address {mac}\nlink set acc up\n"))?;
        Ok(ns)
    }

    /// Adds a namespace with a static address on `bridge`. Returns its name.
    ///
    /// # Errors
    /// Fails on a kernel error.
    pub fn add_host(&self, bridge: &str, name: &str, address: &str) -> Result<String> {
        let ns = self.add_namespace(bridge, name)?;
        ip_batch(Some(&ns), &format!("addr add {address} dev acc\n"))?;
        Ok(ns)
    }

    /// Adds a TAP device for a virtual machine to `bridge`.
    ///
    /// # Errors
    /// Fails on a kernel error.
    pub fn add_tap(&self, bridge: &str, name: &str) -> Result<()> {
        let lines = format!(
            "tuntap add dev {name} mode tap\nlink set {name} mtu {ACCESS_MTU} master br-{bridge} up\n"
        );
        ip_batch(Some("tdm-sw"), &lines)
    }

    /// Adds a namespace with one link, named `acc` inside it.
    fn add_namespace(&self, bridge: &str, name: &str) -> Result<String> {
        let ns = format!("{}c-{name}", netns::PREFIX);
        ip_batch(None, &format!("netns add {ns}\n"))?;
        ip_batch(Some(&ns), "link set lo up\n")?;
        self.plug(&ns, "acc", bridge, &format!("acc-{name}"))?;
        Ok(ns)
    }

    /// Replaces all nodes with empty ones, `data` of them data nodes. Processes and stored state are removed.
    ///
    /// # Errors
    /// Fails on a kernel error.
    pub fn renew_nodes(&self, data: usize) -> Result<()> {
        for i in 0..self.nodes {
            let ns = node_ns(i);
            let name = node_name(i);
            kill_processes(&ns)?;
            let cables: &[&str] = if i < data { &["mgmt", "acc", "core"] } else { &["mgmt"] };
            let gone = cables.iter().map(|cable| format!("link del {cable}-{name}\n"));
            ip_batch(Some("tdm-sw"), &gone.collect::<String>())?;
            run("ip", &["netns", "del", &ns])?;
            for dir in [self.data_dir(i), Path::new(PIN_ROOT).join(name)] {
                if dir.exists() {
                    std::fs::remove_dir_all(&dir)?;
                }
            }
            run("ip", &["netns", "add", &ns])?;
            self.node(i, i < data)?;
        }
        // Neighbour caches still hold the old MAC addresses.
        run("ip", &["-n", "tdm-ops", "neigh", "flush", "dev", "mgmt"])?;
        run("ip", &["-n", "tdm-core", "neigh", "flush", "dev", "core"])?;
        Ok(())
    }

    /// Data directory of node `i`.
    #[must_use]
    pub fn data_dir(&self, i: usize) -> PathBuf {
        PathBuf::from(WORK_DIR).join(format!("n{}", i + 1))
    }
}

/// Total bytes that the nodes have sent on the management network, from the switch's counters.
///
/// # Errors
/// Returns an error if `ip` fails.
pub fn mgmt_bytes() -> Result<u64> {
    let shown = run("ip", &["-n", "tdm-sw", "-s", "-j", "link", "show"])?;
    let links: Vec<serde_json::Value> = serde_json::from_str(&shown)?;
    let node_ports = links
        .iter()
        .filter(|link| link["ifname"].as_str().is_some_and(|name| name.starts_with("mgmt-n")));
    // What a node sends, its port on the switch receives.
    Ok(node_ports.filter_map(|link| link["stats64"]["rx"]["bytes"].as_u64()).sum())
}

/// Gives this process and its children their own `/run`, BPF file system and shared memory, so that several labs can run
/// at once. Call before any other thread runs.
///
/// # Errors
/// Fails if the process is not root.
pub fn isolate() -> Result<()> {
    netns::hide("/run")?;
    unshare(CloneFlags::CLONE_NEWIPC)?;
    run("mount", &["-t", "bpf", "bpf", "/sys/fs/bpf"]).map(drop)
}

fn mount_bpf() -> Result<()> {
    let mounts = std::fs::read_to_string("/proc/mounts")?;
    if !mounts.lines().any(|l| l.split(' ').nth(1) == Some("/sys/fs/bpf")) {
        run("mount", &["-t", "bpf", "bpf", "/sys/fs/bpf"])?;
    }
    Ok(())
}

/// Kills all processes in a lab namespace except this one.
fn kill_processes(ns: &str) -> Result<()> {
    let me = std::process::id();
    for pid in run("ip", &["netns", "pids", ns])?.split_whitespace() {
        let pid: u32 = pid.parse()?;
        if pid != me {
            let _ = kill(Pid::from_raw(i32::try_from(pid)?), Signal::SIGKILL);
        }
    }
    Ok(())
}

/// Removes every trace of a lab: processes in its namespaces, the namespaces, pinned objects, files.
///
/// # Errors
/// Fails if the cleanup is incomplete.
pub fn clean() -> Result<usize> {
    let namespaces = netns::existing()?;
    for ns in &namespaces {
        kill_processes(ns)?;
    }
    for ns in &namespaces {
        run("ip", &["netns", "del", ns])?;
    }
    disk::unmount(Path::new(WORK_DIR))?;
    wall_clock::clean_up()?;
    for dir in [WORK_DIR, PIN_ROOT, SCRATCH_DIR].map(PathBuf::from) {
        if dir.exists() {
            std::fs::remove_dir_all(&dir)?;
        }
    }
    Ok(namespaces.len())
}
