//! `lab l2tp`: the L2TP network server with l2tpns and a simulated LAC, compared with PPPoE across takeovers.
//!
//! The subscribers are, in order: PPPoE, those of l2tpns, and those of the simulated LAC. All but the first few of the
//! latter log in at FreeRADIUS and are behind CGNAT.

mod aaa;
mod capture;
mod control;
mod features;
mod only_tunnels;
mod takeovers;
mod traffic;

use super::routed::routers::{self, ROUTERS, Routers};
use crate::access::checks::{Checks, until};
use crate::access::ipv6;
use crate::access::services::commit;
use crate::lab::cluster::{DATA_NODES, Profile, Settings, pool, user_name};
use crate::lab::freeradius::FreeRadius;
use crate::lab::netns::{ip_batch, run as run_tool};
use crate::lab::subscribers::{Plan, SubscriberState, Wholesale};
use crate::lab::topology::node_ns;
use crate::lab::{Topology, wholesale};
use crate::scenario::Lab;
use anyhow::{Context as _, Result, ensure};
use api::ReadLevel;
use api::types::{InitRequest, NatInit, PoolInit, SubscriberQuery, SubscriberSummary};
use capture::Capture;
use dataplane::boottime_now;
use serde_json::{Map, Value, json};
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

/// Number of PPPoE subscribers and of those of l2tpns. As many of the simulated LAC are measured and dual stack.
const EACH: usize = 4;
/// The first subscriber of the simulated LAC, which is a local customer with a public address.
const PUBLIC: usize = 2 * EACH;
/// The first subscriber that logs in at FreeRADIUS and is behind CGNAT.
const PRIVATE: usize = PUBLIC + EACH / 2;
const CHURNERS: usize = 40;
/// An endpoint outside the core network.
const ROUTED_ENDPOINT: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);
const TIMEOUT: Duration = Duration::from_secs(30);
const PROGRAMS: [&str; 5] = [
    "/usr/sbin/l2tpns",
    "/usr/bin/tshark",
    "/usr/bin/fping",
    "/usr/sbin/freeradius",
    "/usr/bin/radclient",
];

/// The core network's path to the endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Core {
    /// The endpoint is in the shared core network.
    Shared,
    /// A static route to the group's core address.
    Static,
    /// A routed core, to which the nodes announce it.
    Bgp,
}

/// Command-line options of the scenario.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct L2tpArgs {
    /// Sessions of the simulated LAC that stay up.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(8..=30_000))]
    sessions: u16,
    /// Tunnels of the simulated LAC.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=256))]
    tunnels: u16,
    /// Number of takeovers: planned, kill and power in turn.
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u16).range(3..))]
    takeovers: u16,
    /// The core network's path to the endpoint.
    #[arg(long, value_enum, default_value_t = Core::Shared)]
    core: Core,
    /// Check only that nodes without an access port serve a few calls and take them over.
    #[arg(long)]
    only_tunnels: bool,
    /// Check function only: slow timers, and no limit on the gaps.
    #[arg(long)]
    quick: bool,
    /// Print only a final line of JSON.
    #[arg(long)]
    json: bool,
}

impl L2tpArgs {
    fn endpoint(self) -> Ipv4Addr {
        if self.core == Core::Shared { wholesale::SHARED_ENDPOINT } else { ROUTED_ENDPOINT }
    }

    fn plan(self) -> Plan {
        let (simulated, tunnels) = (usize::from(self.sessions) + CHURNERS, self.tunnels);
        Plan {
            wholesale: Some(Wholesale {
                lns: self.endpoint(),
                l2tpns: EACH,
                simulated,
                tunnels,
                uses_proxy: true,
            }),
            private: PUBLIC + simulated - PRIVATE,
            churners: CHURNERS,
            connects_per_s: 150,
            measured_each: EACH,
            probed_each: EACH,
            ipv6: true,
            ipv6_each: EACH,
            is_realtime: !self.quick,
            probe_interval: Duration::from_millis(if self.quick { 50 } else { 5 }),
            ..Plan::new(PUBLIC + simulated, 0)
        }
    }
}

struct Site {
    lab: Lab,
    args: L2tpArgs,
    radius: FreeRadius,
    routers: Option<Routers>,
}

fn adjust(request: &mut InitRequest) {
    let nat = NatInit {
        public: "203.0.113.128-203.0.113.255".into(),
        ports_per_block: 256,
        extra_blocks: 0,
    };
    request.pools.push(PoolInit { nat: Some(nat), ..pool("private", "pppoe", 68) });
    for (n, pool) in (0..).zip(&mut request.pools) {
        pool.ipv6 = Some(ipv6::config(n));
    }
}

fn adjust_routed(request: &mut InitRequest) {
    adjust(request);
    request.groups[0].core_address = "10.254.253.0/31".into();
}

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if a step or a check does not succeed.
pub async fn run(args: L2tpArgs) -> Result<()> {
    ensure!(args.tunnels <= args.sessions, "--tunnels must not exceed --sessions");
    let (mut checks, mut result, started) = (Checks::new(args.json), Map::new(), boottime_now());
    if let Some(program) = PROGRAMS.iter().find(|program| !Path::new(program).exists()) {
        checks.skip("run", "all", &format!("{program} is not installed"));
    } else {
        let outcome = if args.only_tunnels {
            only_tunnels::scenario(args, &mut checks).await
        } else {
            scenario(args, &mut checks, &mut result).await
        };
        checks.note("run", "the scenario completed", outcome.map(|()| String::new()));
    }
    checks.report_with(result, boottime_now().since(started))
}

async fn scenario(
    args: L2tpArgs,
    checks: &mut Checks,
    result: &mut Map<String, Value>,
) -> Result<()> {
    wholesale::build()?;
    let l2tpns = wholesale::start_l2tpns(args.endpoint())?;
    let capture = Capture::start().await?;
    let mut site = Site::start(args).await?;
    checks.note("control", "no port is open before L2TP is enabled", control::no_port());
    commit(&site.lab.cluster, "l2tp", wholesale::settings(args.endpoint())).await?;
    site.settled().await?;
    l2tpns.wait_for("declaring myself the master").await?;
    site.lab.connect_subscribers(args.plan().steady(), 0, args.json).await?;
    checks.note("login", "proxy LCP and authentication are accepted if the MRU fits", site.proxy());
    checks.note("traffic", "SLAAC, DHCPv6 and delegated prefixes work", site.ipv6().await);
    let hosts = site.add_hosts()?;
    site.check_traffic(&hosts, checks).await;
    checks.note("control", "an unknown LAC gets no reply and no state", site.unknown_lac().await);
    checks.note("control", "a LAC without the secret is refused", site.missing_secret().await);
    checks.note(
        "control",
        "a standby without the UDP port is not eligible",
        site.occupied_port().await,
    );
    checks.note(
        "radius",
        "a test login that failed earlier does not block a failover",
        site.failover_after_outage().await,
    );
    site.take_over(&hosts, checks, result).await?;
    checks.note("traffic", "IPv6 works after the takeovers", site.ipv6().await);
    checks.note(
        "login",
        "both LACs place calls, and no call is left over",
        site.calls_agree().await,
    );
    site.check_features(&hosts[1..2], checks).await;
    checks.note("radius", "CoA and Disconnect-Request", site.coa().await);
    checks.note("control", "a drained tunnel closes after its last call", site.drain().await);
    checks.note("control", "closing the tunnels ends their sessions", site.close_all().await);
    checks.note(
        "radius",
        "each session has a Start and a Stop with its tunnel",
        site.accounting().await,
    );
    checks.note("control", "tshark decodes every control message", capture.decode());
    if args.core == Core::Shared {
        checks.note(
            "control",
            "a node's or the router's address is refused",
            site.taken_addresses().await,
        );
    }
    commit(&site.lab.cluster, "l2tp", json!({})).await?;
    let closed = until("the port closes", TIMEOUT, || control::no_port().map(drop)).await;
    checks.note("control", "disabling L2TP closes the port", closed.map(|()| String::new()));
    Ok(())
}

impl Site {
    async fn start(args: L2tpArgs) -> Result<Self> {
        let (is_routed, bfd_ms) = (args.core == Core::Bgp, if args.quick { 500 } else { 100 });
        let (radius, mut routers) = (aaa::start_server()?, None);
        if is_routed {
            routers = Some(Routers::start(&Topology { nodes: DATA_NODES + 1 }, bfd_ms, 0).await?);
            for router in 0..ROUTERS {
                let route =
                    format!("route add {} via 10.254.4.{}\n", wholesale::NETWORK, 2 * router + 1);
                ip_batch(Some(&routers::router_ns(router)), &route)?;
            }
        }
        let settings = Settings {
            adjust: if is_routed { adjust_routed } else { adjust },
            is_routed,
            profile: if args.quick { Profile::Wan } else { Profile::Default },
            ..Settings::plain(PRIVATE, 3600, "policer")?
        };
        let lab = Lab::start(args.plan(), settings, args.json).await?;
        if is_routed {
            for ns in (0..DATA_NODES).map(node_ns) {
                // Before the daemons started, the kernel took a default route from FRR's router advertisements.
                run_tool("ip", &["-n", &ns, "-6", "route", "flush", "proto", "ra"])?;
            }
            let bgp =
                json!({ "enabled": true, "asn": 65001, "neighbors": routers::bgp_neighbors() });
            commit(&lab.cluster, "bgp", bgp).await?;
            commit(&lab.cluster, "bfd", json!({ "enabled": true, "interval_ms": bfd_ms })).await?;
        }
        commit(&lab.cluster, "radius", aaa::settings()).await?;
        commit(&lab.cluster, "firewall", traffic::firewall()).await?;
        until("FreeRADIUS is ready", TIMEOUT, || radius.ready()).await?;
        Ok(Self { lab, args, radius, routers })
    }

    /// Waits until routing has converged and the active node listens.
    async fn settled(&self) -> Result<()> {
        if let Some(routers) = &self.routers {
            until("the nodes use both routers", 3 * TIMEOUT, || routers.are_used()).await?;
        }
        self.lab.wait_ready(TIMEOUT).await?;
        wholesale::wait_for_port(&self.lab.cluster).await
    }

    fn subscriber(&self, i: usize) -> &SubscriberState {
        &self.lab.subscribers.shared().seen[i]
    }

    async fn session(&self, i: usize) -> Result<SubscriberSummary> {
        let query = SubscriberQuery { username: Some(user_name(i)), ..SubscriberQuery::default() };
        let list = self
            .lab
            .cluster
            .request(async |c| c.subscribers(&query, ReadLevel::Linearizable).await);
        list.await?.sessions.pop().with_context(|| format!("subscriber {i} has no session"))
    }

    /// Returns a counter of `tandem_access_events_total` on the active node.
    async fn events(&self, what: &str, reason: &str) -> Result<u64> {
        let metrics = self.lab.cluster.client(self.lab.cluster.owner().await?).metrics().await?;
        let labels = [format!("what=\"{what}\""), format!("reason=\"{reason}\"")];
        let lines = metrics.lines().filter(|line| labels.iter().all(|label| line.contains(label)));
        Ok(lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum())
    }
}
