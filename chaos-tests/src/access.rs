//! Access network test: VLANs and QinQ, CGNAT, both shapers, third-party DHCP clients and BGP to the core, checked
//! before a failover, after it, and after the failback.

pub(crate) mod checks;
pub(crate) mod clients;
mod dhclient6;
mod dhcp;
mod host6;
pub(crate) mod ipv6;
mod leader_pause;
pub mod migrate;
mod nat;
pub mod quality;
mod relayed;
mod reserved;
mod routing;
pub mod services;
mod shaping;
mod tap;
mod two_groups;
mod vlans;

use crate::lab::cluster::{
    ADMIN, Cluster, DATA_NODES, GROUP, NodeName, Settings, mgmt_urls, sibling, user_name,
};
use crate::lab::faults::Fault;
use crate::lab::subscribers::{Addresses, Plan, Tagging};
use crate::lab::topology::WORK_DIR;
use crate::scenario::{Lab, Measured};
use anyhow::{Context as _, Result, anyhow, ensure};
use api::ReadLevel;
use api::types::{InitRequest, NatInit, PoolInit, RateInit, SubscriberDetail, SubscriberQuery};
use checks::Checks;
use dataplane::boottime_now;
use model::NatBlock;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;
use tap::Tap;

/// Numbers of simulated subscribers; the last PPPoE ones are behind CGNAT.
const PPPOE: usize = 18;
const DHCP: usize = 12;
pub(crate) const PRIVATE: usize = 6;
/// Probe interval; coarse, because this test does not measure outages.
const PROBE_INTERVAL: Duration = Duration::from_millis(20);
/// Short enough to be renewed after the failover, long enough to outlast it.
const LEASE_S: u32 = 24;
/// A different shaper on each data node, so that a session passes through both.
const SHAPERS: [&str; DATA_NODES] = ["policer", "htb"];

/// Leading bytes of the private pool and of its public CGNAT range.
const PRIVATE_NET: &[u8] = &[100, 66];
const PUBLIC_NET: &[u8] = &[203, 0, 113];
pub(crate) const PRIVATE_POOL: &str = "private";
const PUBLIC_RANGE: &str = "203.0.113.8-203.0.113.9";
const PORTS_PER_BLOCK: u32 = 1024;

/// Command-line options of the scenario.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct AccessArgs {
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// The running lab and the state of all checks.
struct Site {
    lab: Lab,
    tap: Tap,
    bngctl: Bngctl,
    clients: Vec<dhcp::TestClient>,
    /// The DHCP client with a reservation.
    reserved: Option<clients::RealClient>,
    routing: Option<routing::Routing>,
    /// Port block of each private subscriber, as first seen.
    blocks: BTreeMap<usize, NatBlock>,
    /// IPv6 addresses of each subscriber, as first seen.
    ipv6: Vec<Addresses>,
    dhclient6: Vec<(dhclient6::Dhclient6, &'static str)>,
    /// DHCP relay agents for the clients behind a router.
    relays: Vec<relayed::Relay>,
    host6: Option<host6::Host6>,
}

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if a step or a check does not succeed.
pub async fn run(args: AccessArgs) -> Result<()> {
    let mut checks = Checks::new(args.json);
    let started = boottime_now();
    let outcome = scenario(&mut checks, args.json).await;
    checks.note("run", "the scenario completed", outcome.map(|()| String::new()));
    let outcome = two_groups::run(&mut checks, args.json).await;
    checks.note("groups", "the two-group scenario completed", outcome.map(|()| String::new()));
    checks.report(boottime_now().since(started))
}

/// Connects all kinds of subscribers, and checks them at first, after a failover and after the failback.
async fn scenario(checks: &mut Checks, quiet: bool) -> Result<()> {
    let plan = Plan {
        tagging: Tagging::Mixed,
        private: PRIVATE,
        ipv6: true,
        probe_interval: PROBE_INTERVAL,
        ..Plan::new(PPPOE, DHCP)
    };
    let settings = Settings {
        shapers: SHAPERS,
        adjust: with_extra_ranges,
        frr_socket: Some(routing::socket_of),
        ..Settings::plain(PPPOE, LEASE_S, "policer")?
    };
    let lab = Lab::start_connected(plan, settings, quiet).await?;
    let bngctl = Bngctl::login(&lab.cluster)?;
    let mut site = Site {
        lab,
        tap: Tap::start()?,
        bngctl,
        clients: Vec::new(),
        reserved: None,
        routing: None,
        blocks: BTreeMap::new(),
        ipv6: Vec::new(),
        dhclient6: Vec::new(),
        relays: Vec::new(),
        host6: None,
    };

    site.start_routing(checks).await?;
    site.start_reserved(checks).await?;
    site.start_clients(checks)?;
    site.start_relayed(checks).await?;
    site.start_host6(checks)?;
    site.check_initial(checks).await;

    let killed = site.fail_over(checks, Fault::Kill).await?;
    site.check_ipv6(checks, "after the failover").await;
    site.check_host6(checks, "after the failover").await;
    site.check_announced(checks, &killed).await;
    site.check_blocks(checks, "after the failover").await;
    site.check_extra_block(checks, "after the failover").await;
    site.check_clients_ping(checks, "after the failover").await;
    site.check_rates(checks, &shaping::BEFORE).await;
    site.limit_by_hand(checks, &shaping::AFTER).await;
    site.check_rates(checks, &shaping::AFTER).await;
    site.check_clients_renew(checks).await;
    site.check_forced_renew(checks).await;
    site.check_other_gateway(checks).await;
    site.check_ipv6_renews(checks).await;
    site.check_reserved(checks, "after the failover").await;
    site.check_router_without(checks, killed.to).await;
    // A failover to a node whose BGP session is still down would rightly be refused.
    site.check_routing(checks, "after the restart of FRR").await;

    let moved = site.fail_over(checks, Fault::Planned).await?;
    site.check_ipv6(checks, "after the failback").await;
    site.check_host6(checks, "after the failback").await;
    site.check_announced(checks, &moved).await;
    site.check_blocks(checks, "after the failback").await;
    site.check_clients_ping(checks, "after the failback").await;
    site.check_rates(checks, &shaping::AFTER).await;
    site.check_routing(checks, "after the failback").await;
    site.check_clients_release(checks).await;
    site.check_wire(checks);
    Ok(())
}

impl Site {
    async fn check_initial(&mut self, checks: &mut Checks) {
        self.check_flows(checks, "after connecting").await;
        self.check_blocks(checks, "after connecting").await;
        self.check_strays(checks).await;
        self.check_extra_block(checks, "when its block is full").await;
        self.limit_by_hand(checks, &shaping::BEFORE).await;
        self.check_rates(checks, &shaping::BEFORE).await;
        self.check_clients_bound(checks).await;
        self.check_ipv6_first(checks).await;
        self.check_host6(checks, "after link up").await;
        self.check_reserved(checks, "after connecting").await;
        self.check_routing(checks, "after connecting").await;
        self.check_static_route(checks).await;
        self.check_leader_pause(checks).await;
    }
}

/// Adds a CGNAT pool for the last users, IPv6 for all pools, and a rate for the first shaped user.
pub(crate) fn adjust(request: &mut InitRequest) {
    let net = PRIVATE_NET.iter().map(u8::to_string).collect::<Vec<_>>().join(".");
    request.pools.push(PoolInit {
        name: PRIVATE_POOL.into(),
        group: GROUP.into(),
        service: "pppoe".into(),
        range: format!("{net}.0.2-{net}.255.254"),
        extra_ranges: Vec::new(),
        prefix_len: 16,
        gateway: format!("{net}.0.1"),
        dns: vec![],
        lease_s: LEASE_S,
        nat: Some(NatInit {
            public: PUBLIC_RANGE.into(),
            ports_per_block: PORTS_PER_BLOCK,
            extra_blocks: 1,
        }),
        rate: None,
        ipv6: None,
    });
    for (n, pool) in (0..).zip(&mut request.pools) {
        pool.ipv6 = Some(ipv6::config(n));
    }
    for user in request.subscribers.iter_mut().rev().take(PRIVATE) {
        user.pool = Some(PRIVATE_POOL.into());
    }
    let shaped = user_name(shaping::BY_USER);
    if let Some(user) = request.subscribers.iter_mut().find(|u| u.username == shaped) {
        let model::Rate { down_bps, up_bps } = shaping::BEFORE.rates[0];
        user.rate = Some(RateInit { down_bps, up_bps });
    }
}

/// Like [`adjust`], but leaves only the first address in the main range of the DHCP and CGNAT pools, and gives each pool
/// an extra range. The extra range of the CGNAT pool lies outside the pool's network.
fn with_extra_ranges(request: &mut InitRequest) {
    adjust(request);
    for pool in &mut request.pools {
        let has_nat = pool.nat.is_some();
        if pool.service != "dhcp" && !has_nat {
            continue;
        }
        let Ok(model::Ipv4Range { first, last }) = pool.range.parse() else { continue };
        let skipped = if has_nat { 256 } else { 1 };
        let second = std::net::Ipv4Addr::from_bits(first.to_bits() + skipped);
        pool.range = format!("{first}-{first}");
        pool.extra_ranges = vec![format!("{second}-{last}")];
        if has_nat {
            pool.prefix_len = 24;
        }
    }
}

/// A completed failover.
struct Takeover {
    what: &'static str,
    /// Time just before the fault.
    since: model::Tick,
    to: NodeName,
}

impl Site {
    /// Injects a fault on the active node and checks that every session survives.
    async fn fail_over(&mut self, checks: &mut Checks, fault: Fault) -> Result<Takeover> {
        let since = boottime_now();
        let from = self.lab.cluster.owner().await?;
        let measured = self.lab.measure(fault).await.map_err(|e| e.context("taking over"))?;
        let to = self.lab.cluster.owner().await?;
        let what = match fault {
            Fault::Planned => "the failback",
            Fault::Kill | Fault::Pause | Fault::Power | Fault::Partition | Fault::SilentPort => {
                "the failover"
            }
        };
        checks.note("vlans", &format!("every session survives {what}"), kept(&measured, from, to));
        self.check_flows(checks, what).await;
        Ok(Takeover { what, since, to })
    }

    /// Returns the active node's shaper.
    async fn shaper(&self) -> Result<&'static str> {
        let owner = self.lab.cluster.owner().await?;
        SHAPERS.get(owner.0).copied().with_context(|| format!("{owner} has no shaper"))
    }

    /// Returns the API's session details for a simulated subscriber.
    async fn detail_of(&self, i: usize) -> Result<SubscriberDetail> {
        let seen = &self.lab.subscribers.shared().seen[i];
        let ip = seen.address().with_context(|| format!("subscriber {i} has no address"))?;
        let query = SubscriberQuery { ip: Some(ip), ..SubscriberQuery::default() };
        self.find(&query).await?.with_context(|| format!("the API has no session for {ip}"))
    }

    /// Returns the session that matches `query`, and fails if several match.
    async fn find(&self, query: &SubscriberQuery) -> Result<Option<SubscriberDetail>> {
        let level = ReadLevel::Linearizable;
        let list = self.lab.cluster.request(async |c| c.subscribers(query, level).await).await?;
        ensure!(list.count <= 1, "{} sessions for {query:?}", list.count);
        let Some(session) = list.sessions.first() else { return Ok(None) };
        let detail =
            self.lab.cluster.request(async |c| c.subscriber(session.id, level).await).await?;
        Ok(Some(detail))
    }
}

/// Checks that every session has survived and that the group has moved. Returns the details for the report.
fn kept(measured: &Measured, from: NodeName, to: NodeName) -> Result<String> {
    let kept = measured.kept;
    ensure!(kept.kept == PPPOE + DHCP, "{} of {} kept: {kept:?}", kept.kept, PPPOE + DHCP);
    ensure!(from != to, "{from} is still active");
    let gap = measured.gap();
    Ok(format!("{}/{}, from {from} to {to}, longest gap {} ms", kept.kept, kept.sessions, gap.max))
}

/// A logged-in `bngctl`.
pub(crate) struct Bngctl {
    program: PathBuf,
}

impl Bngctl {
    pub(crate) fn login(cluster: &Cluster) -> Result<Self> {
        let this = Self { program: sibling("bngctl")? };
        let urls = mgmt_urls(cluster.nodes()).join(",");
        this.run(&["--insecure", "--url", &urls, "login", "--username", ADMIN.0])?;
        Ok(this)
    }

    /// Runs `bngctl` and returns its output.
    pub(crate) fn run(&self, args: &[&str]) -> Result<String> {
        let out = Command::new(&self.program)
            .args(args)
            .env("XDG_CONFIG_HOME", WORK_DIR)
            .env("BNGCTL_PASSWORD", ADMIN.1)
            .stdin(Stdio::null())
            .output()
            .with_context(|| format!("cannot run {}", self.program.display()))?;
        if out.status.success() {
            return Ok(String::from_utf8_lossy_owned(out.stdout));
        }
        let stderr = String::from_utf8_lossy(&out.stderr);
        Err(anyhow!("bngctl {}: {}", args.join(" "), stderr.trim()))
    }
}
