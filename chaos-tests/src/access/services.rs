//! Managed services test: NTP and DNS as a subscriber sees them, before a failover, after it and after the failback,
//! plus daemon crashes and invalid settings. Also covers dynamic DNS, WireGuard and GeoIP.

pub mod addons;
pub mod billing;
pub mod core;
mod ddns;
mod dns_stream;
mod geoip;
pub mod noc;
mod wireguard;

use super::checks::Checks;
use super::clients::{Program, RealClient, inside, is_installed};
use crate::lab::cluster::{Cluster, DATA_NODES, NodeName, Profile, Settings, eventually};
use crate::lab::faults::Fault;
use crate::lab::netns::run as run_tool;
use crate::lab::topology::{Topology, node_ns};
use crate::scenario::spinner;
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use api::types::config::{CommitRequest, SetRequest};
use api::types::service::{NodeServices, ServiceInfo};
use axum::Router;
use axum::routing::get;
use dataplane::boottime_now;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, User};
use serde_json::{Value, json};
use std::time::Duration;

/// Gateway of the lab's DHCP pool.
const GATEWAY: &str = "100.65.0.1";
const LEASE_S: u32 = 600;
/// General timeout; much longer than a failover.
const TIMEOUT: Duration = Duration::from_secs(60);
/// System users that the Debian package creates.
const USERS: [&str; 3] = ["tandem-time", "tandem-dns", "tandem-ipsec"];
/// Required programs and their Debian packages.
const NEEDED: [(&str, &str); 7] = [
    ("chronyd", "chrony"),
    ("unbound", "unbound"),
    ("dig", "bind9-dnsutils"),
    ("udhcpc", "udhcpc"),
    ("knotd", "knot"),
    ("wg-quick", "wireguard-tools"),
    ("wireguard-go", "wireguard-go"),
];
/// A local DNS record and its address.
const PORTAL: (&str, &str) = ("portal.isp.example", "192.0.2.80");
/// Address on the management network where the lab serves a block list.
const LIST_HOST: &str = "10.255.0.254:0";
const LIST_NAMES: usize = 100_000;
/// The address returned for blocked names.
const BLOCKED: &str = "192.0.2.99";

/// A managed service and a query that tests it.
struct Service {
    name: &'static str,
    program: &'static str,
    query: fn(&RealClient) -> Result<()>,
}

const SERVICES: [Service; 2] = [
    Service { name: "time", program: "chronyd", query: query_ntp },
    Service { name: "dns", program: "unbound", query: query_dns },
];

/// Command-line options of the scenario.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct ServicesArgs {
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

struct Site {
    cluster: Cluster,
    client: RealClient,
}

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if a step or a check does not succeed.
pub async fn run(args: ServicesArgs) -> Result<()> {
    judge(args, &NEEDED, async |checks| scenario(checks, args.json).await).await
}

/// Runs a scenario, or skips it if a `needed` program is missing, and prints the results.
async fn judge(
    args: ServicesArgs,
    needed: &[(&str, &str)],
    scenario: impl AsyncFnOnce(&mut Checks) -> Result<()>,
) -> Result<()> {
    let mut checks = Checks::new(args.json);
    let started = boottime_now();
    let is_there = |program: &str| is_installed(program) || std::path::Path::new(program).is_file();
    if let Some((_, package)) = needed.iter().find(|(program, _)| !is_there(program)) {
        checks.skip("run", "all", &format!("package {package} is not installed"));
        return checks.report(boottime_now().since(started));
    }
    let outcome = scenario(&mut checks).await;
    checks.note("run", "the scenario completed", outcome.map(|()| String::new()));
    checks.report(boottime_now().since(started))
}

impl Site {
    /// Starts a cluster and one DHCP subscriber. These scenarios measure no outage and share the CPUs with other labs,
    /// so they use the slow timers.
    async fn start(settings: Settings, quiet: bool) -> Result<Self> {
        USERS.into_iter().try_for_each(add_user)?;
        let settings = Settings { profile: Profile::Wan, ..settings };
        let step = spinner(quiet, "cluster: starting 2 data nodes and a witness");
        let cluster = Cluster::start(Topology { nodes: DATA_NODES + 1 }, settings).await?;
        step.finish_with_message("cluster: 2 data nodes and a witness are up");
        let client = RealClient::start(cluster.topology(), Program::Udhcpc)?;
        let bound = || async { client.ping_at(GATEWAY.parse()?) };
        eventually("the subscriber has an address", TIMEOUT, bound).await?;
        Ok(Self { cluster, client })
    }
}

/// Sets and commits one value. Returns the warnings.
pub(crate) async fn commit(cluster: &Cluster, path: &str, value: Value) -> Result<Vec<String>> {
    let request = SetRequest { path: path.to_owned(), value };
    cluster.request(async |c| c.config_set(&request).await).await?;
    // Daemons take seconds to check their settings on a busy host.
    let request = CommitRequest::default();
    let done = cluster.request(async |c| c.with_timeout(TIMEOUT).config_commit(&request).await);
    Ok(done.await?.warnings.into_iter().map(|warning| warning.message).collect())
}

async fn scenario(checks: &mut Checks, quiet: bool) -> Result<()> {
    let settings = Settings { own_tunnels: true, ..Settings::plain(1, LEASE_S, "policer")? };
    let mut site = Site::start(settings, quiet).await?;
    site.check_closed(checks);
    site.check_rejected(checks).await;
    site.enable_services().await?;
    site.check_running(checks, "after enabling").await;
    site.check_answers(checks, "before the failover").await;
    site.check_blocked(checks).await;
    checks.note("dns", "a blocked query appears in the live stream", site.sees_block().await);
    let zone = site.check_zone(checks).await?;
    let peer = site.check_tunnel(checks).await?;

    let owner = site.cluster.owner().await?;
    Fault::Kill.inject(&mut site.cluster, owner).await?;
    site.check_answers(checks, "after the failover").await;
    site.check_blocked_still(checks);
    checks.note("vpn", "the peer stays reachable after the failover", peer.is_reachable().await);
    site.check_zone_still(checks, &zone).await;
    Fault::Kill.heal(&mut site.cluster, owner)?;
    site.cluster
        .wait("the cluster is healthy again", TIMEOUT, |s| site.cluster.is_ready(s))
        .await?;
    site.check_running(checks, "after the restart of a node").await;
    let through_tunnel = site.reaches_radius_through_tunnel().await;
    checks.note(
        "vpn",
        "a RADIUS server behind the tunnel works, and is no fault of the standby",
        through_tunnel,
    );
    site.cluster.planned().await?;
    site.set("radius", json!({})).await?;
    site.check_answers(checks, "after the failback").await;
    site.check_tunnel_ends(checks, peer).await;
    site.check_geoip(checks).await;

    site.check_restarts(checks).await;
    site.check_disabled(checks).await;
    Ok(())
}

/// Creates a system user as the Debian package would.
fn add_user(name: &str) -> Result<()> {
    if User::from_name(name)?.is_none() {
        run_tool("useradd", &["--system", "--no-create-home", name])?;
    }
    Ok(())
}

/// Sends an NTP query to the gateway without setting the clock.
fn query_ntp(client: &RealClient) -> Result<()> {
    let server = format!("server {GATEWAY} iburst maxsamples 1");
    let output = inside(&client.ns)
        .args(["chronyd", "-Q", "-u", "nobody", "-t", "3", "-f", "/dev/null", &server])
        .output()
        .context("cannot run chronyd")?;
    let text = String::from_utf8_lossy(&output.stderr);
    ensure!(text.contains("System clock wrong by"), "no reply: {text}");
    Ok(())
}

/// Resolves `name` at the gateway; empty if the answer has no address.
fn look_up(client: &RealClient, name: &str) -> Result<String> {
    let output = inside(&client.ns)
        .args(["dig", "+short", "+time=1", "+tries=1", &format!("@{GATEWAY}"), name])
        .output()
        .context("cannot run dig")?;
    let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    ensure!(output.status.success(), "no reply: {text}");
    Ok(text)
}

fn query_dns(client: &RealClient) -> Result<()> {
    let (name, address) = PORTAL;
    let resolved = look_up(client, name)?;
    ensure!(resolved == address, "{name} is {resolved:?}");
    Ok(())
}

/// Returns entry `i` of the block list.
fn listed(i: usize) -> String {
    format!("n{i}.ads.example")
}

/// Serves the block list over HTTP and returns its URL.
async fn serve_list() -> Result<String> {
    let listener = tokio::net::TcpListener::bind(LIST_HOST).await?;
    let url = format!("http://{}/", listener.local_addr()?);
    let names: String = (0..LIST_NAMES).map(|i| listed(i) + "\n").collect();
    let router = Router::new().route("/", get(move || async move { names }));
    tokio::spawn(async move { axum::serve(listener, router).await });
    Ok(url)
}

impl Site {
    /// Changes the running configuration; returns the warnings.
    async fn set(&self, path: &str, value: Value) -> Result<Vec<String>> {
        commit(&self.cluster, path, value).await
    }

    async fn enable_services(&self) -> Result<()> {
        // The nodes share the host's clock and must not adjust it.
        let time = json!({ "enabled": true, "clock_discipline": false, "local_stratum": 10 });
        let list = json!({
            "name": "lab", "url": serve_list().await?, "format": "domains",
            "action": "redirect", "redirect_ip": BLOCKED,
        });
        // The lab has no signed zones.
        let dns = json!({
            "enabled": true,
            "dnssec": false,
            "log_blocked": true,
            "hosts": { "portal": { "hostname": "portal", "domain": "isp.example", "value": PORTAL.1 } },
            "blocklists": { "lab": list },
            "whitelist": { listed(0): "" },
        });
        for (section, settings) in [("time", time), ("dns", dns)] {
            let warnings = self.set(section, settings).await?;
            ensure!(warnings.is_empty(), "{warnings:?}");
        }
        Ok(())
    }

    /// Checks that disabled services do not respond.
    fn check_closed(&self, checks: &mut Checks) {
        for Service { name, query, .. } in &SERVICES {
            let closed = match query(&self.client) {
                Ok(()) => Err(anyhow!("it replied")),
                Err(_) => Ok(String::new()),
            };
            checks.note(name, "no response while disabled", closed);
        }
    }

    /// Checks that settings which would keep a daemon from starting are rejected.
    async fn check_rejected(&self, checks: &mut Checks) {
        let sources = json!({ "a": { "address": "192.0.2.1\nallow all" } });
        let host = |kind: &str, value: &str| json!({ "hostname": "a", "domain": "b", "record_type": kind, "value": value });
        let hosts = json!({ "1": host("CNAME", "c.d"), "2": host("A", "192.0.2.1") });
        for (section, what, settings) in [
            ("time", "a line break in a source", json!({ "enabled": true, "sources": sources })),
            ("dns", "a CNAME with an A record", json!({ "enabled": true, "hosts": hosts })),
        ] {
            let refused = match self.set(section, settings).await {
                Ok(_) => Err(anyhow!("it was committed")),
                Err(error) => Ok(format!("{error:#}").chars().take(120).collect()),
            };
            let dropped = self.cluster.request(async |c| c.config_discard().await).await;
            checks.note(section, &format!("{what} is rejected"), dropped.and(refused));
        }
    }

    /// Returns the status of a service on each data node.
    async fn nodes(&self, service: &str) -> Result<Vec<(String, ServiceInfo)>> {
        let list = self.cluster.request(async |c| c.services().await).await?;
        let of_node = |node: NodeServices| {
            let found = node.services?.into_iter().find(|info| info.name == service)?;
            Some((node.node, found))
        };
        Ok(list.nodes.into_iter().filter_map(of_node).collect())
    }

    /// Checks that every data node runs the services, including the standby.
    async fn check_running(&self, checks: &mut Checks, when: &str) {
        for Service { name, .. } in &SERVICES {
            let running = eventually("both data nodes run it", TIMEOUT, || async {
                let nodes = self.nodes(name).await?;
                let running = nodes.iter().filter(|(_, info)| info.running).count();
                ensure!(running == DATA_NODES, "{nodes:?}");
                let version =
                    |(node, info): &(String, ServiceInfo)| format!("{node}: {}", info.version);
                Ok(nodes.iter().map(version).collect::<Vec<_>>().join(", "))
            });
            checks.note(name, &format!("both data nodes run it: {when}"), running.await);
        }
    }

    async fn check_answers(&self, checks: &mut Checks, when: &str) {
        let since = boottime_now();
        for Service { name, query, .. } in &SERVICES {
            let answer =
                eventually("the gateway replies", TIMEOUT, || async { query(&self.client) }).await;
            let took = format!("after {} ms", boottime_now().since(since).as_millis());
            let what = format!("a subscriber gets a response: {when}");
            checks.note(name, &what, answer.map(|()| took));
        }
    }

    /// Whether the last name of the block list is blocked.
    fn blocks(&self) -> Result<()> {
        let resolved = look_up(&self.client, &listed(LIST_NAMES - 1))?;
        ensure!(resolved == BLOCKED, "got {resolved:?}");
        Ok(())
    }

    async fn check_blocked(&self, checks: &mut Checks) {
        let since = boottime_now();
        let blocked = eventually("a name is blocked", TIMEOUT, || async { self.blocks() }).await;
        let took = format!("after {} ms", boottime_now().since(since).as_millis());
        checks.note("dns", &format!("{LIST_NAMES} names are blocked"), blocked.map(|()| took));
        // The lab has no upstream resolver, so a failed lookup also passes.
        let allowed = match look_up(&self.client, &listed(0)) {
            Ok(resolved) if resolved == BLOCKED => Err(anyhow!("name blocked")),
            Ok(_) | Err(_) => Ok(String::new()),
        };
        checks.note("dns", "an allowlisted name is not blocked", allowed);
    }

    fn check_blocked_still(&self, checks: &mut Checks) {
        let blocked = self.blocks().map(|()| String::new());
        checks.note("dns", "the same names are blocked after the failover", blocked);
    }

    /// Checks that a killed daemon is restarted and the restart is counted.
    async fn check_restarts(&self, checks: &mut Checks) {
        for service in &SERVICES {
            let again = self.kill(service).await.map(|()| String::new());
            checks.note(service.name, "a killed daemon is restarted", again);
        }
    }

    async fn at(&self, node: NodeName, service: &str) -> Result<ServiceInfo> {
        let nodes = self.nodes(service).await?;
        let there = nodes.into_iter().find(|(name, _)| *name == node.to_string());
        Ok(there.with_context(|| format!("{node} reports no status"))?.1)
    }

    async fn kill(&self, service: &Service) -> Result<()> {
        let owner = self.cluster.owner().await?;
        let before = self.at(owner, service.name).await?;
        kill_program(owner, service.program)?;
        eventually("a restart", TIMEOUT, || async {
            let now = self.at(owner, service.name).await?;
            ensure!(now.running && now.restarts > before.restarts, "{now:?}");
            Ok(())
        })
        .await?;
        // The resolver loads its block list before it responds.
        eventually("the gateway replies", TIMEOUT, || async { (service.query)(&self.client) }).await
    }

    async fn check_disabled(&self, checks: &mut Checks) {
        for Service { name, query, .. } in &SERVICES {
            let outcome = async {
                self.set(&format!("{name}.enabled"), json!(false)).await?;
                eventually("the daemon stops", TIMEOUT, || async {
                    let nodes = self.nodes(name).await?;
                    ensure!(nodes.iter().all(|(_, info)| !info.running), "{nodes:?}");
                    ensure!(query(&self.client).is_err(), "the gateway replies");
                    Ok(String::new())
                })
                .await
            };
            checks.note(name, "the daemon stops when disabled", outcome.await);
        }
    }
}

/// Kills the process `name` in a node's namespace.
fn kill_program(node: NodeName, name: &str) -> Result<()> {
    for pid in run_tool("ip", &["netns", "pids", &node_ns(node.0)])?.split_whitespace() {
        let command = std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        if command.trim() == name {
            return Ok(kill(Pid::from_raw(pid.parse()?), Signal::SIGKILL)?);
        }
    }
    bail!("{node} runs no {name}")
}
