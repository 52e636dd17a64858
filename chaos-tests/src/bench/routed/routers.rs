//! The core routers: `r1` runs BIRD and `r2` FRR. Both speak BGP and OSPF, with each other too, and announce a default
//! route. The servers behind them use both. A second FRR can take the place of BIRD, for OSPF only.
//!
//! Links have a /31 and link-local addresses only.

use super::TIMEOUT;
use crate::lab::cluster::{Cluster, DATA_NODES, eventually};
use crate::lab::frr::Frr;
use crate::lab::netns::{ip_batch, run};
use crate::lab::topology::{TARGET, TARGET6, Topology, WORK_DIR, loopback, node_name, node_ns};
use anyhow::{Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Map, Value, json};
use std::fmt::Write as _;
use std::io::{BufRead as _, BufReader};
use std::net::Ipv4Addr;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command};

pub(in crate::bench) const ROUTERS: usize = 2;
const SERVERS: &str = "tdm-core";
/// The first of the further routes; they are /24s, up to 26.66.63.0.
const FIRST_ROUTE: Ipv4Addr = Ipv4Addr::new(11, 0, 0, 0);
const SAMPLED_ROUTES: usize = 200;
/// Longer than the retransmit interval of 5 s, and than the longest hold time between route calculations.
const QUIET_S: u64 = 8;

/// Returns a router's namespace.
pub(in crate::bench) fn router_ns(router: usize) -> String {
    format!("tdm-r{}", router + 1)
}

/// Returns the name of the link between a node and a router. Its end `a` is the node's.
pub(super) fn link(node: usize, router: usize) -> String {
    format!("n{}r{}", node + 1, router + 1)
}

/// Returns the addresses of that link: the router's and the node's.
pub(super) fn addresses(node: usize, router: usize) -> [String; 2] {
    [0, 1].map(|end| format!("10.254.{}.{}", router + 1, 2 * node + end))
}

/// Returns the value of `bgp.neighbors`: an IPv4 and an IPv6 session on each link. BIRD has a link-local address, and FRR
/// is unnumbered.
pub(in crate::bench) fn bgp_neighbors() -> Value {
    let mut all = Map::new();
    for (router, r) in (0..ROUTERS).zip(1..) {
        let address = (r == 1).then_some("fe80::1");
        let ipv6 = json!({ "address": address, "interface": format!("core{r}"), "asn": 65000, "families": ["ipv6"] });
        all.insert(format!("r{r}"), ipv6);
        for node in 0..DATA_NODES {
            let [address, _] = addresses(node, router);
            let ipv4 = json!({ "address": address, "asn": 65000, "node": node_name(node), "communities": ["65001:7"] });
            all.insert(link(node, router), ipv4);
        }
    }
    all.into()
}

/// Adds a link. Each end is a namespace, an interface, an IPv4 address and the host part of a link-local address.
fn connect(topology: &Topology, name: &str, ends: [[&str; 4]; 2]) -> Result<()> {
    topology.add_link(name, ends.map(|[ns, interface, ..]| (ns, interface)))?;
    ends.into_iter().try_for_each(|[ns, interface, ipv4, host]| {
        let lines = format!(
            "link set {interface} addrgenmode none\naddr flush dev {interface}\n\
             addr add {ipv4}/31 dev {interface}\naddr add fe80::{host}/64 dev {interface} nodad\n"
        );
        ip_batch(Some(ns), &lines)
    })
}

fn sysctl(ns: &str, settings: &[&str]) -> Result<()> {
    let script: String =
        settings.iter().map(|name| format!("echo 1 > /proc/sys/net/{name}; ")).collect();
    run("nsenter", &[&format!("--net=/run/netns/{ns}"), "sh", "-ec", &script]).map(drop)
}

fn build(topology: &Topology) -> Result<()> {
    // There is no shared segment.
    ip_batch(Some(SERVERS), "link set core down\n")?;
    for node in 0..DATA_NODES {
        ip_batch(
            Some(&node_ns(node)),
            &format!(
                "link set core down\naddr flush dev core\naddr add {}/32 dev lo\n",
                loopback(node)
            ),
        )?;
    }
    let (mut hops, mut hops6) = (String::new(), String::new());
    for (router, r) in (0..ROUTERS).zip(1..) {
        let (ns, host) = (router_ns(router), r.to_string());
        ip_batch(None, &format!("netns add {ns}\n"))?;
        ip_batch(Some(&ns), "link set lo up\n")?;
        sysctl(&ns, &["ipv4/ip_forward", "ipv6/conf/all/forwarding"])?;
        sysctl(
            &ns,
            &[
                "ipv4/conf/all/ignore_routes_with_linkdown",
                "ipv6/conf/all/ignore_routes_with_linkdown",
            ],
        )?;
        for node in 0..DATA_NODES {
            let [own, theirs] = addresses(node, router);
            let node_end =
                [&*node_ns(node), &format!("core{r}"), &theirs, &format!("a{}", node + 1)];
            connect(
                topology,
                &link(node, router),
                [node_end, [&ns, &node_name(node), &own, &host]],
            )?;
        }
        let [own, theirs] = [0, 1].map(|end| format!("10.254.4.{}", 2 * router + end));
        connect(
            topology,
            &format!("up{r}"),
            [[SERVERS, &format!("r{r}"), &theirs, "99"], [&ns, "srv", &own, &host]],
        )?;
        ip_batch(
            Some(&ns),
            &format!("route add {TARGET} via {theirs}\nroute add {TARGET6} via fe80::99 dev srv\n"),
        )?;
        write!(hops, " nexthop via {own}")?;
        write!(hops6, " nexthop via fe80::{r} dev r{r}")?;
        sysctl(
            SERVERS,
            &[4, 6]
                .map(|v| format!("ipv{v}/conf/r{r}/ignore_routes_with_linkdown"))
                .each_ref()
                .map(String::as_str),
        )?;
    }
    connect(
        topology,
        "r1r2",
        [[&router_ns(0), "core", "10.254.3.0", "1"], [&router_ns(1), "core", "10.254.3.1", "2"]],
    )?;
    ip_batch(
        Some(SERVERS),
        &format!("route add 0.0.0.0/0 src {TARGET}{hops}\nroute add ::/0{hops6}\n"),
    )
}

fn further_route(n: u32) -> Ipv4Addr {
    Ipv4Addr::from(FIRST_ROUTE.to_bits() + (n << 8))
}

fn bird_config(bfd_ms: u32, routes: u32) -> Result<String> {
    let mut text = format!(
        "router id 10.254.254.1;\nlog stderr {{ warning, error }};\nprotocol device {{}}\n\
         protocol bfd {{ interface \"*\" {{ interval {bfd_ms} ms; multiplier 3; }}; }}\n\
         template bgp session {{ local as 65000; direct; bfd on; connect delay time 1; connect retry time 2; error wait time 1, 1; }}\n"
    );
    for (v, ospf, default, peer) in
        [(4, 2, "0.0.0.0/0", "10.254.3.1"), (6, 3, "::/0", "fe80::2%core")]
    {
        writeln!(text, "protocol static {{ ipv{v}; route {default} unreachable; }}")?;
        writeln!(
            text,
            "protocol kernel {{ merge paths; ipv{v} {{ export where source != RTS_STATIC && net.len > 0; }}; }}"
        )?;
        writeln!(
            text,
            "protocol bgp from session {{ neighbor {peer} as 65000; ipv{v} {{ import all; export where source = RTS_BGP; next hop self; }}; }}"
        )?;
        for node in 0..DATA_NODES {
            let [_, ipv4] = addresses(node, 0);
            let address = if v == 4 { ipv4 } else { format!("fe80::a{0}%n{0}", node + 1) };
            writeln!(
                text,
                "protocol bgp from session {{ neighbor {address} as 65001; ipv{v} {{ import all; export where source = RTS_STATIC; }}; }}"
            )?;
        }
        writeln!(
            text,
            "protocol ospf v{ospf} {{ ipv{v} {{ import all; export filter {{ if source != RTS_STATIC || net.len > 0 then reject; ospf_metric2 = 1; accept; }}; }};\n\
             area 0 {{ interface \"n*\", \"core\" {{ type ptp; hello 1; dead 4; retransmit 2; bfd on; }}; }}; }}"
        )?;
    }
    text += "protocol static { ipv4;\n";
    for n in 0..routes {
        writeln!(text, "route {}/24 unreachable;", further_route(n))?;
    }
    Ok(text + "}\n")
}

/// FRR also announces the blackhole routes in its kernel, which lets the lab make it misbehave.
fn frr_config(bfd_ms: u32) -> Result<String> {
    let mut text = frr_ospf_config(1, bfd_ms)?
        + "ip prefix-list NETWORKS permit 0.0.0.0/0 le 31\nroute-map NETWORKS permit 1\n match ip address prefix-list NETWORKS\nexit\n\
           router ospf\n redistribute kernel route-map NETWORKS\nexit\n\
           router bgp 65000\n bgp router-id 10.254.254.2\n no bgp ebgp-requires-policy\n no bgp default ipv4-unicast\n";
    let nodes = (0..DATA_NODES)
        .map(|node| (node_name(node), addresses(node, 1)[1].clone(), node_name(node), 65001));
    let links: Vec<_> =
        nodes.chain([("core".into(), "10.254.3.0".into(), "fe80::1".into(), 65000)]).collect();
    for (interface, ipv4, ipv6, asn) in &links {
        for (v, peer) in [(4, ipv4), (6, ipv6)] {
            let unnumbered = if peer == interface { "interface v6only " } else { "" };
            writeln!(text, " neighbor {peer} {unnumbered}remote-as {asn}")?;
            if v == 6 && peer != interface {
                writeln!(text, " neighbor {peer} interface {interface}")?;
            }
            let role = if *asn == 65000 { "next-hop-self" } else { "default-originate" };
            writeln!(text, " neighbor {peer} timers connect 1\n neighbor {peer} bfd profile lab")?;
            writeln!(
                text,
                " address-family ipv{v} unicast\n  neighbor {peer} activate\n  neighbor {peer} {role}\n exit-address-family"
            )?;
        }
    }
    Ok(
        text + " address-family ipv4 unicast\n  redistribute kernel route-map NETWORKS\n exit-address-family\nexit\n"
    )
}

/// Returns the configuration of zebra, BFD and OSPF. The timers for LSAs and route calculation are FRR's defaults, except
/// the one that the manual asks for.
fn frr_ospf_config(router: usize, bfd_ms: u32) -> Result<String> {
    let mut text = format!(
        "no zebra nexthop kernel enable\nbfd\n profile lab\n  transmit-interval {bfd_ms}\n  receive-interval {bfd_ms}\n exit\nexit\n"
    );
    for (ip, ospf) in [("ip", "ospf"), ("ipv6", "ospf6")] {
        writeln!(
            text,
            "router {ospf}\n {ospf} router-id 10.254.254.{}\n default-information originate always metric 1\nexit",
            router + 1
        )?;
        for interface in (0..DATA_NODES).map(node_name).chain(["core".into()]) {
            writeln!(text, "interface {interface}")?;
            for setting in [
                "area 0.0.0.0",
                "network point-to-point",
                "hello-interval 1",
                "dead-interval 4",
                "cost 10",
                "bfd",
                "bfd profile lab",
            ] {
                writeln!(text, " {ip} {ospf} {setting}")?;
            }
            text += "exit\n";
        }
    }
    Ok(text + "router ospf\n timers lsa min-arrival 0\nexit\n")
}

/// Returns the numbers under `key`, at any depth.
fn numbers(value: &Value, key: &str) -> Vec<u64> {
    let members = value.as_object().into_iter().flat_map(Map::values);
    let below = members.chain(value.as_array().into_iter().flatten());
    value[key].as_u64().into_iter().chain(below.flat_map(|inner| numbers(inner, key))).collect()
}

/// The running routers, killed on drop.
pub(in crate::bench) struct Routers {
    bird: Child,
    /// The FRR that has replaced BIRD.
    second_frr: Option<Frr>,
    pub(super) frr: Frr,
}

impl Drop for Routers {
    fn drop(&mut self) {
        let _ = self.bird.kill();
        let _ = self.bird.wait();
    }
}

/// Returns a namespace's route to a network, as `ip` shows it.
pub(super) fn route(ns: &str, network: &str) -> String {
    let address = network.split('/').next().unwrap_or_default();
    // `route show` would read the whole IPv4 table.
    let query = if network.contains(':') {
        ["-6", "route", "show", "exact", network]
    } else {
        ["-4", "route", "get", "fibmatch", address]
    };
    run("ip", &[&["-n", ns], &query[..]].concat()).unwrap_or_default()
}

/// Checks that a node's kernel has a sample of BIRD's further routes. FRR installs them long after it has received
/// them. Counting all would keep a CPU in the kernel for so long that BFD sessions fail.
pub(super) fn has_installed(node: usize, routes: u32) -> Result<()> {
    let sample = (0..routes).step_by(routes as usize / SAMPLED_ROUTES + 1);
    for network in sample.map(|n| format!("{}/24", further_route(n))) {
        let found = route(&node_ns(node), &network);
        ensure!(found.starts_with(&network), "{} has no route to {network}", node_name(node));
    }
    Ok(())
}

impl Routers {
    pub(in crate::bench) async fn start(
        topology: &Topology,
        bfd_ms: u32,
        routes: u32,
    ) -> Result<Self> {
        build(topology)?;
        let (dir, daemons) = (Path::new(WORK_DIR), ["zebra", "bfdd", "bgpd", "ospfd", "ospf6d"]);
        let frr =
            Frr::start_with(&daemons, &router_ns(1), &dir.join("frr-core"), &frr_config(bfd_ms)?)
                .await?;
        let (config, socket) = (dir.join("bird.conf"), dir.join("bird.ctl"));
        std::fs::write(&config, bird_config(bfd_ms, routes)?)?;
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net=/run/netns/{}", router_ns(0)))
            .args(["bird", "-f", "-c"])
            .arg(config)
            .arg("-s")
            .arg(socket);
        Ok(Self {
            bird: command.stderr(std::fs::File::create(dir.join("bird.out"))?).spawn()?,
            second_frr: None,
            frr,
        })
    }

    /// Stops BIRD, and runs OSPF on its router with FRR.
    pub(super) async fn replace_bird(&mut self, bfd_ms: u32) -> Result<()> {
        // Only SIGTERM makes it remove its routes.
        kill(Pid::from_raw(self.bird.id().try_into()?), Signal::SIGTERM)?;
        self.bird.wait()?;
        let (dir, config) = (Path::new(WORK_DIR).join("frr-second"), frr_ospf_config(0, bfd_ms)?);
        let daemons = ["zebra", "bfdd", "ospfd", "ospf6d"];
        self.second_frr = Some(Frr::start_with(&daemons, &router_ns(0), &dir, &config).await?);
        Ok(())
    }

    /// Queries the daemon's own socket, since vtysh can take a second to start on a busy host.
    fn ospf_numbers(&self, command: &str, daemon: &str, key: &str) -> Result<Vec<u64>> {
        let mut socket = UnixStream::connect(format!("{}/{daemon}.vty", self.frr.socket()))?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        std::io::Write::write_all(&mut socket, format!("{command}\0").as_bytes())?;
        let mut output = Vec::new();
        BufReader::new(socket).read_until(0, &mut output)?;
        output.pop();
        Ok(numbers(&serde_json::from_slice(&output)?, key))
    }

    /// Waits until no LSA is recent. After a change, timers that still run make the next one faster or slower.
    pub(super) async fn quiet(&self) -> Result<()> {
        eventually("OSPF is quiet", TIMEOUT, || async {
            let mut ages = self.ospf_numbers("show ip ospf database json", "ospfd", "lsaAge")?;
            ages.extend(self.ospf_numbers("show ipv6 ospf6 database json", "ospf6d", "age")?);
            let newest_s = ages.into_iter().min().unwrap_or_default();
            ensure!(newest_s >= QUIET_S, "an LSA is {newest_s} s old");
            Ok(())
        })
        .await
    }

    /// Returns the best metric that FRR has from OSPFv2 for a network.
    pub(super) fn ospf_metric(&self, network: &str) -> Result<Option<u64>> {
        let address = network.split('/').next().unwrap_or_default();
        let command = format!("show ip ospf database external {address} json");
        Ok(self.ospf_numbers(&command, "ospfd", "metric")?.into_iter().min())
    }

    /// Checks that each node's default routes lead to both routers, that both reach its loopback address directly, and that
    /// FRR's BFD sessions are up.
    pub(in crate::bench) fn are_used(&self) -> Result<()> {
        for (node, to) in (0..DATA_NODES)
            .flat_map(|node| [TARGET.to_string(), "::/0".to_owned()].map(|to| (node, to)))
        {
            let route = route(&node_ns(node), &to);
            ensure!(
                route.contains("core1") && route.contains("core2"),
                "{}: {route}",
                node_name(node)
            );
        }
        for (router, node) in
            (0..ROUTERS).flat_map(|router| (0..DATA_NODES).map(move |node| (router, node)))
        {
            let route = route(&router_ns(router), &loopback(node).to_string());
            let is_direct = route.contains(&format!(" dev {} ", node_name(node)));
            ensure!(is_direct, "r{} to {}: {route}", router + 1, node_name(node));
        }
        let peers: Vec<Value> =
            serde_json::from_str(&self.frr.show("show bfd peers json", "bfdd")?)?;
        let up = peers.iter().filter(|peer| peer["status"] == "up").count();
        ensure!(up >= 2 * (DATA_NODES + 1), "{up} of {} BFD sessions are up", peers.len());
        Ok(())
    }

    /// Waits until both routers send these networks straight to the first group's active node.
    pub(super) async fn send_to(&self, networks: &[&str], cluster: &Cluster) -> Result<()> {
        eventually("the routers prefer the active node", TIMEOUT, || async {
            let wanted = format!(" dev {} ", cluster.owner().await?);
            for (router, network) in (0..ROUTERS)
                .flat_map(|router| networks.iter().map(move |network| (router, network)))
            {
                let route = route(&router_ns(router), network);
                let is_direct = route.starts_with(network)
                    && route.contains(&wanted)
                    && route.matches(" dev ").count() == 1;
                ensure!(
                    is_direct,
                    "r{} has no route to {network} with{wanted}: {route}",
                    router + 1
                );
            }
            Ok(())
        })
        .await
    }
}
