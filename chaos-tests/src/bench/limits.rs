//! `lab limits`: subscribers with two plans overload a shared limit with real TCP and UDP, over a 20 ms round trip.

mod delay;

use crate::access::checks::{Checks, until};
use crate::access::clients::{inside, is_installed};
use crate::access::services::commit;
use crate::lab::Topology;
use crate::lab::cluster::{Cluster, DATA_NODES, Profile, Settings, eventually, pause, pool};
use crate::lab::netns::{ip_batch, run as run_tool, within};
use crate::lab::wholesale::Process;
use anyhow::{Context as _, Result, ensure};
use api::types::{InitRequest, NatInit, PoolInit, RateInit};
use dataplane::boottime_now;
use delay::DelayLine;
use model::MacAddr;
use serde::Serialize;
use serde_json::json;
use std::net::Ipv4Addr;
use std::time::Duration;
use testbed::track::precise;

/// The last subscriber is the light user.
const SUBSCRIBERS: u8 = 20;
/// The second byte of each pool's network, and its plan. The first pool has CGNAT.
const POOLS: [(u8, u64); 2] = [(66, 50_000_000), (67, 20_000_000)];
const SITE_BPS: u64 = 100_000_000;
/// The nested limit, and how many of the first subscribers are in it.
const SECTOR_BPS: u64 = 25_000_000;
const SECTOR_MEMBERS: usize = 9;
const SERVER: &str = "198.51.100.130";
/// The core router's address towards the server.
const ROUTER: &str = "198.51.100.129";
const ONE_WAY: Duration = Duration::from_millis(10);
/// A measurement begins this long after a change.
const SETTLE: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(60);
const ETHERNET_BYTES: u64 = 14;

/// Command-line options of the scenario.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct LimitsArgs {
    /// Check function only: shorter measurements, and bounds that a busy host meets.
    #[arg(long)]
    quick: bool,
    /// Print only a final line of JSON.
    #[arg(long)]
    json: bool,
}

/// A subscriber with a static address.
#[derive(Clone, Copy)]
struct Subscriber(u8);

impl Subscriber {
    fn heavy() -> impl Iterator<Item = Self> {
        (1..SUBSCRIBERS).map(Self)
    }

    fn pool(self) -> (u8, u64) {
        POOLS[usize::from(self.0) % POOLS.len()]
    }

    fn address(self) -> Ipv4Addr {
        Ipv4Addr::new(100, self.pool().0, 1, self.0)
    }

    fn name(self) -> String {
        format!("s{}", self.0)
    }

    fn namespace(self) -> String {
        format!("tdm-c-{}", self.name())
    }

    /// Returns the flags of iperf3 for its download.
    fn traffic(self) -> &'static str {
        match (self.uses_udp(), self.0 % 3) {
            (true, _) => "-u -b 55M -l 1400",
            (false, 0) => "-C cubic -P 8",
            (false, _) => "-C cubic",
        }
    }

    fn uses_udp(self) -> bool {
        self.0 % 7 == 1
    }
}

/// The result of a measurement.
#[derive(Clone, Copy, Debug, Serialize)]
struct Sharing {
    /// The load relative to the limit; of several, the one furthest from 1.
    utilisation: f64,
    /// Jain's index of rate divided by plan; of several limits, the lowest.
    fairness: f64,
    light_loss_percent: f64,
}

impl Sharing {
    fn worst(self, other: Self) -> Self {
        let is_further = (other.utilisation - 1.0).abs() > (self.utilisation - 1.0).abs();
        Self {
            utilisation: if is_further { other.utilisation } else { self.utilisation },
            fairness: self.fairness.min(other.fairness),
            light_loss_percent: self.light_loss_percent.max(other.light_loss_percent),
        }
    }

    fn judge(self, is_quick: bool) -> Result<String> {
        let Self { utilisation, fairness, light_loss_percent: loss } = self;
        let (load, fairness_min, loss_max) =
            if is_quick { (0.5..=1.2, 0.7, 10.0) } else { (0.9..=1.02, 0.95, 0.1) };
        let text = format!(
            "utilisation {utilisation:.3}, fairness {fairness:.3}, the light user loses {loss:.2} %"
        );
        ensure!(load.contains(&utilisation) && fairness >= fairness_min && loss <= loss_max, text);
        Ok(text)
    }
}

fn jain_index(values: impl Iterator<Item = f64>) -> f64 {
    let (count, sum, squares) =
        values.fold((0.0, 0.0, 0.0), |(n, sum, squares), x| (n + 1.0, sum + x, squares + x * x));
    sum * sum / (count * squares).max(f64::MIN_POSITIVE)
}

fn add_pools(request: &mut InitRequest) {
    let nat = NatInit {
        public: "203.0.113.8-203.0.113.15".into(),
        ports_per_block: 1024,
        extra_blocks: 0,
    };
    for ((network, bps), nat) in POOLS.into_iter().zip([Some(nat), None]) {
        let rate = Some(RateInit { down_bps: bps, up_bps: bps });
        request.pools.push(PoolInit {
            nat,
            rate,
            ..pool(&format!("plan{network}"), "dhcp", network)
        });
    }
}

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if a step or a check does not succeed.
pub async fn run(args: LimitsArgs) -> Result<()> {
    let (mut checks, mut measured, started) = (Checks::new(args.json), Vec::new(), boottime_now());
    if let Some(program) = ["iperf3", "fping"].into_iter().find(|program| !is_installed(program)) {
        checks.skip("run", "all", &format!("package {program} is not installed"));
    } else {
        let outcome = scenario(args, &mut checks, &mut measured).await;
        checks.note("run", "the scenario completed", outcome.map(|()| String::new()));
    }
    let worst = json!(measured.into_iter().reduce(Sharing::worst));
    checks
        .report_with(worst.as_object().cloned().unwrap_or_default(), boottime_now().since(started))
}

async fn scenario(
    args: LimitsArgs,
    checks: &mut Checks,
    measured: &mut Vec<Sharing>,
) -> Result<()> {
    let plain = Settings::plain(1, 3600, "policer")?;
    let settings = Settings { adjust: add_pools, profile: Profile::Wan, ..plain };
    let cluster = Cluster::start(Topology { nodes: DATA_NODES + 1 }, settings).await?;
    let (server, _delay) = add_server(cluster.topology())?;
    add_subscribers(&cluster).await?;
    let networks = POOLS.map(|(network, _)| format!("100.{network}.0.0/16"));
    let site = json!({ "rate_down": SITE_BPS.to_string(), "networks": networks });
    commit(&cluster, "limits", json!({ "site": site })).await?;
    let _traffic = start_downloads(&server).await?;
    let mut check = async |name, sector_members| {
        pause(SETTLE).await;
        let sharing = measure(sector_members, args.quick).await?;
        checks.note("limits", name, sharing.judge(args.quick));
        measured.push(sharing);
        anyhow::Ok(())
    };
    if !args.quick {
        check("one limit", 0).await?;
    }
    let members = Vec::from_iter(Subscriber::heavy().take(SECTOR_MEMBERS).map(Subscriber::address));
    let sector =
        json!({ "parent": "site", "rate_down": SECTOR_BPS.to_string(), "networks": members });
    commit(&cluster, "limits", json!({ "site": site, "sector": sector })).await?;
    check("a limit inside another", SECTOR_MEMBERS).await?;
    cluster.planned().await?;
    check("the same, 2 s after a takeover", SECTOR_MEMBERS).await
}

/// Adds a server behind the core router and the delay. Returns its namespace.
fn add_server(topology: &Topology) -> Result<(String, DelayLine)> {
    ["near", "far"].into_iter().try_for_each(|switch| topology.add_switch(switch))?;
    topology.plug("tdm-core", "near", "near", "near-r")?;
    ip_batch(Some("tdm-core"), &format!("addr add {ROUTER}/25 dev near\n"))?;
    within("tdm-core", || testbed::netns::sysctl("net/ipv4/ip_forward", "1"))?;
    let server = topology.add_host("far", "server", &format!("{SERVER}/25"))?;
    ip_batch(Some(&server), &format!("link set acc mtu 1500\nroute add default via {ROUTER}\n"))?;
    Ok((server, DelayLine::start(["near-r", "acc-server"], ONE_WAY)?))
}

async fn add_subscribers(cluster: &Cluster) -> Result<()> {
    for subscriber in (1..=SUBSCRIBERS).map(Subscriber) {
        let (address, (network, _)) = (subscriber.address(), subscriber.pool());
        cluster.request(async |c| c.allow(address, true).await).await?;
        let mac = MacAddr([0x02, 0x64, 0, 0, 0, subscriber.0]);
        let namespace = cluster.topology().add_client(&subscriber.name(), mac)?;
        let lines =
            format!("addr add {address}/16 dev acc\nroute add default via 100.{network}.0.1\n");
        ip_batch(Some(&namespace), &lines)?;
    }
    for namespace in (1..=SUBSCRIBERS).map(|n| Subscriber(n).namespace()) {
        let ping = ["netns", "exec", &namespace, "fping", "-r0", "-t200", SERVER];
        until("a subscriber reaches the server", TIMEOUT, || run_tool("ip", &ping).map(drop))
            .await?;
    }
    Ok(())
}

async fn start_downloads(server: &str) -> Result<Vec<Process>> {
    let start = |namespace: &str, name: String, flags: String| {
        Process::start(namespace, &name, &Vec::from_iter(format!("iperf3 {flags}").split(' ')))
    };
    let port = |subscriber: Subscriber| 5200 + u16::from(subscriber.0);
    // UDP does not react to delay. On a slow host it would overload the delay line, and starve TCP before the node.
    let source = |subscriber: Subscriber| match subscriber.uses_udp() {
        true => ("tdm-core", ROUTER),
        false => (server, SERVER),
    };
    let mut processes = Vec::new();
    for subscriber in Subscriber::heavy() {
        let ((namespace, address), port) = (source(subscriber), port(subscriber));
        let flags = format!("-s -1 -i 0 -B {address} -p {port}");
        processes.push(start(namespace, format!("to-{}", subscriber.name()), flags)?);
    }
    until("the servers listen", TIMEOUT, || {
        let count = |ns| anyhow::Ok(run_tool("ss", &["-N", ns, "-Hltn"])?.lines().count());
        let listeners = count(server)? + count("tdm-core")?;
        ensure!(listeners == processes.len(), "{listeners} do");
        Ok(())
    })
    .await?;
    for subscriber in Subscriber::heavy() {
        let ((_, address), port) = (source(subscriber), port(subscriber));
        let flags = format!("-c {address} -p {port} -R -i 0 -t 300 {}", subscriber.traffic());
        processes.push(start(&subscriber.namespace(), subscriber.name(), flags)?);
    }
    eventually("all downloads run", TIMEOUT, || async {
        let bytes = delivered()?;
        ensure!(bytes.iter().all(|bytes| *bytes > 100_000), "{bytes:?}");
        Ok(())
    })
    .await?;
    Ok(processes)
}

/// Returns the IP bytes that the access switch has sent to each heavy user.
fn delivered() -> Result<Vec<u64>> {
    let all = within("tdm-sw", || Ok(std::fs::read_to_string("/proc/thread-self/net/dev")?))?;
    let of = |subscriber: Subscriber| {
        let port = format!("acc-{}:", subscriber.name());
        let counts = all.lines().find_map(|line| line.trim().strip_prefix(&port))?;
        let mut sent = counts.split_whitespace().skip(8).map(str::parse::<u64>);
        Some(sent.next()?.ok()? - ETHERNET_BYTES * sent.next()?.ok()?)
    };
    Subscriber::heavy().map(|subscriber| of(subscriber).context("no switch port")).collect()
}

/// Measures the rates while the light user sends 200 pings a second.
async fn measure(sector_members: usize, is_quick: bool) -> Result<Sharing> {
    let pings: u64 = if is_quick { 300 } else { 1000 };
    let mut fping = tokio::process::Command::from(inside(&Subscriber(SUBSCRIBERS).namespace()));
    fping.args(format!("fping -q -C {pings} -i 1 -p 5 -t 500 -b 200 {SERVER}").split(' '));
    let (before, since) = (delivered()?, boottime_now());
    let times = String::from_utf8(fping.output().await?.stderr)?;
    let (after, seconds) = (delivered()?, boottime_now().since(since).as_secs_f64());
    let answered = times.lines().last().unwrap_or_default().split(' ').flat_map(str::parse::<f64>);
    let lost = pings.saturating_sub(answered.count().try_into()?);
    let bps =
        after.iter().zip(before).map(|(after, before)| 8.0 * precise(after - before) / seconds);
    let rates = Vec::from_iter(Subscriber::heavy().zip(bps));
    let sharing = |members: &[(Subscriber, f64)], all: &[(Subscriber, f64)], limit_bps| Sharing {
        utilisation: all.iter().map(|(_, bps)| bps).sum::<f64>() / precise(limit_bps),
        fairness: jain_index(members.iter().map(|(member, bps)| bps / precise(member.pool().1))),
        light_loss_percent: 100.0 * precise(lost) / precise(pings),
    };
    let (sector, others) = rates.split_at(sector_members);
    let site = sharing(others, &rates, SITE_BPS);
    Ok(if sector.is_empty() { site } else { site.worst(sharing(sector, sector, SECTOR_BPS)) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jains_index_is_the_share_of_members_that_get_anything() {
        for (rates, index) in
            [([2.0, 2.0, 2.0, 2.0], 1.0), ([3.0, 0.0, 0.0, 0.0], 0.25), ([0.0; 4], 0.0)]
        {
            assert!((jain_index(rates.into_iter()) - index).abs() < 1e-9, "{rates:?}");
        }
    }
}
