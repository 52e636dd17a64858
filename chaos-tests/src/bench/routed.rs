//! A routed core: two routers, BIRD and FRR, with point-to-point links to each data node. Measures the outage of each
//! fault with BGP, with OSPF, and with OSPF and two FRR routers, and compares it with a shared segment.

mod bad_neighbor;
mod faults;
pub(super) mod routers;

use super::hosts::{FORWARDED, Hosts, with_private_pool};
use crate::access::checks::{Checks, until};
use crate::access::ipv6;
use crate::lab::cluster::{
    DATA_NODES, GROUP, NodeName, Profile, Settings, eventually, pool, user_name,
};
use crate::lab::faults::Fault;
use crate::lab::netns::{ip_batch, run as run_tool};
use crate::lab::subscribers::Plan;
use crate::lab::topology::{Topology, node_ns};
use crate::scenario::Lab;
use anyhow::{Context as _, Result, ensure};
use api::types::config::{CommitRequest, SetRequest};
use api::types::local_user::LocalUserRequest;
use api::types::routing::RoutingProtocol;
use api::types::{FailoverRequest, GroupInit, InitRequest, NatInit};
use dataplane::boottime_now;
use faults::RoutedFault;
use routers::{ROUTERS, Routers};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

const PPPOE: usize = 8;
const DHCP: usize = 8;
/// The last PPPoE subscribers are behind CGNAT.
const PRIVATE: usize = 4;
/// One connection of each kind on each path, twice.
const CONNECTIONS: usize = 32;
const TIMEOUT: Duration = Duration::from_secs(90);
/// Required programs and their Debian packages.
const NEEDED: [(&str, &str); 3] = [
    ("/usr/sbin/bird", "bird2"),
    ("/usr/lib/frr/frr-reload.py", "frr-pythontools"),
    ("/usr/bin/fping", "fping"),
];
/// The first customer's own IPv4 network and IPv6 prefix, which are outside all pools.
const CUSTOMER_NETWORKS: [&str; 2] = ["192.0.2.64/28", "2001:db8:f000::/56"];
/// One network of each kind that the first group announces: a pool, a CGNAT range and an IPv6 range.
const GROUP_NETWORKS: [&str; 3] = ["100.64.0.0/16", "203.0.113.16/28", "2001:db8:7000::/40"];
/// The second group, its access port and its only subscriber.
const OTHER: &str = "g2";
const OTHER_ACCESS: &str =
    "\n[[dataplane.access]]\ninterface = \"acc2\"\ngroup = \"g2\"\nport = 2\n";
const OTHER_HOST: Ipv4Addr = Ipv4Addr::new(100, 72, 1, 1);

/// Command-line options of the scenario.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct RoutedArgs {
    /// How often each fault is injected with each protocol.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    pub runs: u8,
    /// Check function only: one run, slow timers, and no comparison with a shared segment. Without --only, each fault
    /// is injected with one of the protocols.
    #[arg(long)]
    pub quick: bool,
    /// Use only this protocol, without a comparison with a shared segment.
    #[arg(long)]
    only: Option<Protocol>,
    /// Number of further routes that BIRD announces over BGP. With any, OSPF is left out.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    pub routes: u32,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Protocol {
    Bgp,
    Ospf,
    /// OSPF with FRR on both routers.
    OspfFrr,
}

impl Protocol {
    /// Returns its name in the report.
    fn name(self) -> &'static str {
        if self == Self::OspfFrr { "ospf_frr" } else { self.section() }
    }

    /// Returns its section of the configuration.
    fn section(self) -> &'static str {
        if self == Self::Bgp { "bgp" } else { "ospf" }
    }

    fn settings(self) -> Value {
        let networks = json!({ format!("{FORWARDED}/32"): GROUP });
        match self {
            Self::Bgp => {
                json!({ "enabled": true, "asn": 65001, "neighbors": routers::bgp_neighbors(), "networks": networks })
            }
            Self::Ospf | Self::OspfFrr => {
                json!({ "enabled": true, "families": ["ipv4", "ipv6"], "hello_s": 1, "dead_s": 4, "networks": networks })
            }
        }
    }
}

/// The median, over the runs, of the longest outage of any session in milliseconds, by fault.
type Gaps = BTreeMap<&'static str, f64>;

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

struct Site {
    lab: Lab,
    routers: Routers,
    protocol: Protocol,
    args: RoutedArgs,
    /// Sessions and connections that a fault has ended.
    lost: usize,
}

fn adjust(request: &mut InitRequest) {
    with_private_pool(request);
    let nat = NatInit {
        public: "203.0.113.16-203.0.113.31".into(),
        ports_per_block: 1024,
        extra_blocks: 0,
    };
    request
        .pools
        .insert(2, api::types::PoolInit { nat: Some(nat), ..pool("private", "pppoe", 68) });
    for (n, pool) in (0..3).zip(&mut request.pools) {
        pool.ipv6 = Some(ipv6::config(n));
    }
    // The hosts' firewall rules name the link prefixes of the DHCP pool.
    let (pppoe, dhcp) = request.pools.split_at_mut(1);
    std::mem::swap(&mut pppoe[0].ipv6, &mut dhcp[0].ipv6);
    for user in request.subscribers.iter_mut().rev().take(PRIVATE) {
        user.pool = Some("private".into());
    }
}

fn adjust_routed(request: &mut InitRequest) {
    adjust(request);
    let first = &mut request.groups[0];
    first.core_address = "10.254.253.0/31".into();
    let other = GroupInit {
        name: OTHER.into(),
        vrid: first.vrid + 1,
        core_address: "10.254.253.2/31".into(),
        ..first.clone()
    };
    request.groups.push(other);
    request.pools.push(api::types::PoolInit { group: OTHER.into(), ..pool("other", "dhcp", 72) });
}

fn plan(args: RoutedArgs) -> Plan {
    let probe_interval = Duration::from_millis(if args.quick { 50 } else { 5 });
    Plan {
        private: PRIVATE,
        ipv6: true,
        is_realtime: !args.quick,
        probe_interval,
        ..Plan::new(PPPOE, DHCP)
    }
}

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if a step or a check does not succeed.
pub async fn run(args: RoutedArgs) -> Result<()> {
    let (mut checks, started) = (Checks::new(args.json), boottime_now());
    let mut result = Map::new();
    if let Some((_, package)) = NEEDED.iter().find(|(program, _)| !Path::new(program).exists()) {
        checks.skip("run", "all", &format!("package {package} is not installed"));
    } else {
        let outcome = scenario(args, &mut checks, &mut result).await;
        checks.note("run", "the scenario completed", outcome.map(|()| String::new()));
    }
    checks.report_with(result, boottime_now().since(started))
}

/// Measures the same subscribers on a shared segment, and leaves fresh nodes.
async fn on_shared_segment(args: RoutedArgs) -> Result<Gaps> {
    let settings = Settings { adjust, ..Settings::plain(PPPOE, 3600, "policer")? };
    let mut lab = Lab::start_connected(plan(args), settings, args.json).await?;
    let mut gaps = Gaps::new();
    for fault in [Fault::Planned, Fault::Kill] {
        let mut runs = Vec::new();
        for _ in 0..args.runs {
            runs.push(lab.measure(fault).await?.gap().max);
        }
        gaps.insert(fault.name(), median(runs));
    }
    drop(lab);
    Topology { nodes: DATA_NODES + 1 }.renew_nodes(DATA_NODES)?;
    Ok(gaps)
}

async fn scenario(
    args: RoutedArgs,
    checks: &mut Checks,
    result: &mut Map<String, Value>,
) -> Result<()> {
    if !args.quick && args.only.is_none() {
        result.insert("shared_gap_ms".into(), json!(on_shared_segment(args).await?));
    }
    let mut site = Site::start(args).await?;
    let hosts = Hosts::plug_in(&site.lab).await?;
    let mut worst = Gaps::new();
    let only = if args.routes > 0 { Some(Protocol::Bgp) } else { args.only };
    let mut all = vec![Protocol::Bgp, Protocol::Ospf];
    all.extend((!args.quick).then_some(Protocol::OspfFrr));
    for protocol in only.map_or(all, |only| vec![only]) {
        site.enable(protocol).await?;
        checks.note(
            protocol.name(),
            "both routers send every kind of network to the active node",
            site.settled().await,
        );
        checks.note(
            protocol.name(),
            "two groups on different nodes reach each other",
            site.two_groups(&hosts).await,
        );
        let (gaps, gaps6) = site.measure_all(&hosts, checks).await?;
        result.insert(format!("{}_ipv6_gap_ms", protocol.name()), json!(gaps6));
        for (fault, gap) in &gaps {
            worst.entry(fault).and_modify(|worst| *worst = worst.max(*gap)).or_insert(*gap);
        }
        result.insert(format!("{}_gap_ms", protocol.name()), json!(gaps));
        if protocol != Protocol::Bgp {
            let found = site.announces_link_loss().await;
            checks.note(protocol.name(), "the loss of a link changes the metric briefly", found);
        }
        if args.routes == 0 {
            site.check_bad_neighbors(checks).await;
        }
    }
    result.extend([("lost".into(), json!(site.lost)), ("gap_ms".into(), json!(worst))]);
    Ok(())
}

impl Site {
    async fn start(args: RoutedArgs) -> Result<Self> {
        let topology = Topology { nodes: DATA_NODES + 1 };
        topology.add_switch("acc2")?;
        for node in 0..DATA_NODES {
            topology.plug(&node_ns(node), "acc2", "acc2", &format!("acc2-{node}"))?;
        }
        let host = topology.add_host("acc2", "other", &format!("{OTHER_HOST}/16"))?;
        ip_batch(Some(&host), "route add default via 100.72.0.1\n")?;
        let routers = Routers::start(&topology, bfd_interval_ms(args), args.routes).await?;
        let settings = Settings {
            adjust: adjust_routed,
            is_routed: true,
            more_access: OTHER_ACCESS,
            profile: if args.quick { Profile::Wan } else { Profile::Default },
            ..Settings::plain(PPPOE, 3600, "policer")?
        };
        let lab = Lab::start(plan(args), settings, args.json).await?;
        // Before the daemons started, the kernel took a default route from FRR's router advertisements.
        for ns in (0..DATA_NODES).map(node_ns) {
            run_tool("ip", &["-n", &ns, "-6", "route", "flush", "proto", "ra"])?;
        }
        let [route, prefix] = CUSTOMER_NETWORKS.map(str::to_owned);
        let customer = LocalUserRequest {
            routes: Some(vec![route]),
            prefix: Some(prefix),
            ..LocalUserRequest::default()
        };
        lab.cluster.request(async |c| c.put_local_user(&user_name(0), &customer).await).await?;
        lab.cluster.request(async |c| c.allow(OTHER_HOST, true).await).await?;
        Ok(Self { lab, routers, protocol: Protocol::Bgp, args, lost: 0 })
    }

    async fn commit(&self, values: &[(&str, Value)]) -> Result<()> {
        // FRR's checks take longer than the lab's other requests may.
        let client = self.lab.cluster.slow_client().await?;
        for (path, value) in values {
            let request = SetRequest { path: (*path).to_owned(), value: value.clone() };
            client.config_set(&request).await?;
        }
        client.config_commit(&CommitRequest::default()).await?;
        Ok(())
    }

    /// Makes the nodes run only this protocol, and connects the subscribers.
    async fn enable(&mut self, protocol: Protocol) -> Result<()> {
        let is_committed = std::mem::replace(&mut self.protocol, protocol) == Protocol::Ospf;
        if protocol == Protocol::OspfFrr {
            self.routers.replace_bird(bfd_interval_ms(self.args)).await?;
        }
        if !is_committed {
            let bfd = json!({ "enabled": true, "interval_ms": bfd_interval_ms(self.args) });
            let settings = (protocol.section(), protocol.settings());
            self.commit(&[("bgp", json!({})), settings, ("bfd", bfd)]).await?;
        }
        self.all_neighbors_up().await?;
        self.routers.send_to(&GROUP_NETWORKS, &self.lab.cluster).await?;
        self.lab.connect_subscribers(PPPOE, DHCP, self.args.json).await
    }

    /// Waits until each node has both routers as neighbours for both families, with BFD, and uses both.
    async fn all_neighbors_up(&self) -> Result<()> {
        let within = TIMEOUT + Duration::from_millis(self.args.routes.into());
        eventually("all neighbours are up", within, || async {
            for node in self.lab.cluster.request(async |c| c.routing().await).await?.nodes {
                let all = node.routing.unwrap_or_default().neighbors;
                let is_wanted = |protocol| {
                    (protocol == RoutingProtocol::Bgp) == (self.protocol == Protocol::Bgp)
                };
                let up =
                    all.iter().filter(|one| one.is_settled() && is_wanted(one.protocol)).count();
                let received: u64 = all.iter().filter_map(|one| one.prefixes_received).sum();
                ensure!(
                    up == 2 * ROUTERS && received >= self.args.routes.into(),
                    "{}: {all:?}",
                    node.node
                );
            }
            Ok(())
        })
        .await?;
        until("the nodes use both routers", within, || {
            (0..DATA_NODES).try_for_each(|node| routers::has_installed(node, self.args.routes))?;
            self.routers.are_used()
        })
        .await
    }

    /// Injects every fault. Returns the outages of IPv4 and of IPv6.
    async fn measure_all(&mut self, hosts: &Hosts, checks: &mut Checks) -> Result<(Gaps, Gaps)> {
        let (protocol, args) = (self.protocol, self.args);
        let connections = hosts.connect(CONNECTIONS).await?;
        let (mut gaps, mut gaps6) = (Gaps::new(), Gaps::new());
        for &fault in RoutedFault::of(protocol, args) {
            let (mut runs, mut runs6, lost_before) = (Vec::new(), Vec::new(), self.lost);
            for _ in 0..if args.quick { 1 } else { args.runs } {
                let (mut longest, mut longest6) = (0.0_f64, 0.0_f64);
                // The routers converge at different speeds. A quick run uses one for each protocol.
                let usual = usize::from(protocol != Protocol::Bgp);
                let routers = (0..ROUTERS)
                    .filter(|router| *router == usual || (fault.hits_a_router() && !args.quick));
                for router in routers {
                    let measured = self.measure(fault, router, &connections).await;
                    let what = || format!("{}, fault {}", protocol.name(), fault.name());
                    let [ipv4, ipv6] = measured.with_context(what)?;
                    (longest, longest6) = (longest.max(ipv4), longest6.max(ipv6));
                }
                runs.push(longest);
                runs6.push(longest6);
            }
            let lost = self.lost - lost_before;
            let found = (lost == 0)
                .then(|| format!("{runs:?} ms, IPv6 {runs6:?} ms"))
                .with_context(|| format!("{lost} were lost"));
            let what = format!("sessions and connections survive: {}", fault.name());
            checks.note(protocol.name(), &what, found);
            gaps.insert(fault.name(), median(runs));
            gaps6.insert(fault.name(), median(runs6));
        }
        Ok((gaps, gaps6))
    }

    /// Waits until routing has converged and all subscribers carry traffic, with IPv6 too.
    async fn settled(&self) -> Result<String> {
        self.all_neighbors_up().await?;
        self.lab.wait_ready(TIMEOUT).await?;
        self.routers
            .send_to(&[&GROUP_NETWORKS[..], &CUSTOMER_NETWORKS].concat(), &self.lab.cluster)
            .await?;
        self.flowing().await.map(|()| String::new())
    }

    async fn flowing(&self) -> Result<()> {
        let since = boottime_now();
        let seen = &self.lab.subscribers.shared().seen;
        until("IPv6 flows", TIMEOUT, || {
            seen.iter().try_for_each(|seen| ipv6::flows(&seen.ipv6, since))
        })
        .await?;
        self.lab.flowing(since).await
    }

    /// Puts the groups on different nodes, and pings from the first, with and without CGNAT, to the second.
    async fn two_groups(&self, hosts: &Hosts) -> Result<String> {
        let cluster = &self.lab.cluster;
        let to = Some(NodeName(1 - cluster.owner().await?.0).to_string());
        if cluster
            .status()
            .await?
            .groups
            .iter()
            .any(|group| group.name == OTHER && group.owner != to)
        {
            let request = FailoverRequest { to, force: false };
            cluster
                .request_with_retry("the second group moves", async |c| {
                    c.failover(OTHER, &request).await
                })
                .await?;
        }
        let ping = |ns: &str, to: String| {
            run_tool(
                "nsenter",
                &[&format!("--net=/run/netns/{ns}"), "fping", "-q", "-r0", "-t300", "-b1400", &to],
            )
            .map(drop)
        };
        // A static subscriber is located by its first packet.
        until("the second group has traffic", TIMEOUT, || {
            ping("tdm-c-other", crate::lab::topology::TARGET.to_string())
        })
        .await?;
        for host in hosts.one_of_each() {
            until("the second group's host replies", TIMEOUT, || {
                ping(host, OTHER_HOST.to_string())
            })
            .await?;
        }
        Ok(String::new())
    }
}

fn bfd_interval_ms(args: RoutedArgs) -> u32 {
    if args.quick { 500 } else { 100 }
}
