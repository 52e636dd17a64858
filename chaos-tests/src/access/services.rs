//! The services beside `bngd`, as a subscriber's machine finds them at its gateway: before a takeover, after it, and after the way
//! back; and what becomes of one that dies, and of settings that it would not start with. Likewise names in a zone, tunnels and countries.

pub mod core;
mod countries;
mod stream;
mod tunnel;
mod zone;

use super::checks::Checks;
use super::clients::{Program, RealClient, inside, is_installed};
use crate::lab::cluster::{Cluster, DATA_NODES, NodeName, Settings, eventually};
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
/// How long anything here may take; a takeover takes much less.
const PATIENCE: Duration = Duration::from_secs(20);
/// Users that the Debian package makes.
const USERS: [&str; 3] = ["tandem-time", "tandem-dns", "tandem-ipsec"];
/// Programs, and the packages that have them.
const NEEDED: [(&str, &str); 7] = [
    ("chronyd", "chrony"),
    ("unbound", "unbound"),
    ("dig", "bind9-dnsutils"),
    ("udhcpc", "udhcpc"),
    ("knotd", "knot"),
    ("wg-quick", "wireguard-tools"),
    ("wireguard-go", "wireguard-go"),
];
/// A name of the gateway's own, and its address.
const PORTAL: (&str, &str) = ("portal.isp.example", "192.0.2.80");
/// Where the lab serves a block list: on the management network.
const LIST_HOST: &str = "10.255.0.254:0";
const LIST_NAMES: usize = 100_000;
/// The address that the lab's block list gives to its names.
const BLOCKED: &str = "192.0.2.99";

/// A service, as a subscriber uses it.
struct Service {
    name: &'static str,
    program: &'static str,
    ask: fn(&RealClient) -> Result<()>,
}

const SERVICES: [Service; 2] = [
    Service { name: "time", program: "chronyd", ask: ask_time },
    Service { name: "dns", program: "unbound", ask: ask_portal },
];

/// Flags of the scenario.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct CompanionsArgs {
    /// Print nothing but one line of JSON at the end.
    #[arg(long)]
    pub json: bool,
}

struct Site {
    cluster: Cluster,
    client: RealClient,
}

/// Runs the scenario on a built network.
///
/// # Errors
/// What failed, or how many checks did.
pub async fn run(args: CompanionsArgs) -> Result<()> {
    judge(args, &NEEDED, async |checks| scenario(checks, args.json).await).await
}

/// Runs a scenario that needs these programs, and tells its checks.
async fn judge(
    args: CompanionsArgs,
    needed: &[(&str, &str)],
    scenario: impl AsyncFnOnce(&mut Checks) -> Result<()>,
) -> Result<()> {
    let mut checks = Checks::new(args.json);
    let started = boottime_now();
    let is_there = |program: &str| is_installed(program) || std::path::Path::new(program).is_file();
    if let Some((_, package)) = needed.iter().find(|(program, _)| !is_there(program)) {
        checks.skip("run", "all", &format!("package {package} is not installed"));
        return checks.tell(boottime_now().since(started));
    }
    let outcome = scenario(&mut checks).await;
    checks.note("run", "the scenario ran to its end", outcome.map(|()| String::new()));
    checks.tell(boottime_now().since(started))
}

impl Site {
    /// A cluster, and a subscriber that has its address.
    async fn start(settings: Settings, quiet: bool) -> Result<Self> {
        USERS.into_iter().try_for_each(add_user)?;
        let step = spinner(quiet, "cluster: starting 2 data nodes and a witness");
        let cluster = Cluster::start(Topology { nodes: DATA_NODES + 1 }, settings).await?;
        step.finish_with_message("cluster: 2 data nodes and a witness");
        let client = RealClient::start(cluster.topology(), Program::Udhcpc)?;
        let bound = || async { client.ping_at(GATEWAY.parse()?) };
        eventually("the subscriber has an address", PATIENCE, bound).await?;
        Ok(Self { cluster, client })
    }
}

async fn scenario(checks: &mut Checks, quiet: bool) -> Result<()> {
    let settings = Settings { own_tunnels: true, ..Settings::plain(1, LEASE_S, "policer")? };
    let mut site = Site::start(settings, quiet).await?;
    site.check_closed(checks);
    site.check_refused(checks).await;
    site.switch_on().await?;
    site.check_running(checks, "switched on").await;
    site.check_answers(checks, "before the takeover").await;
    site.check_blocked(checks).await;
    checks.note("dns", "a blocked name is told live", site.sees_block().await);
    let zone = site.check_zone(checks).await?;
    let peer = site.check_tunnel(checks).await?;

    let owner = site.cluster.owner().await?;
    Fault::Kill.strike(&mut site.cluster, owner).await?;
    site.check_answers(checks, "after the takeover").await;
    site.check_blocked_still(checks);
    checks.note("vpn", "the peer goes on after the takeover", peer.is_answered().await);
    site.check_zone_still(checks, &zone).await;
    Fault::Kill.heal(&mut site.cluster, owner)?;
    site.cluster.wait("whole again", PATIENCE, |s| site.cluster.is_ready(s)).await?;
    site.check_running(checks, "after the restart of a node").await;
    site.cluster.planned().await?;
    site.check_answers(checks, "after the way back").await;
    site.check_tunnel_ends(checks, peer).await;
    site.check_countries(checks).await;

    site.check_deaths(checks).await;
    site.check_off(checks).await;
    Ok(())
}

/// Makes a user that the Debian package would make.
fn add_user(name: &str) -> Result<()> {
    if User::from_name(name)?.is_none() {
        run_tool("useradd", &["--system", "--no-create-home", name])?;
    }
    Ok(())
}

/// Asks the gateway for the time, as a client does that sets no clock.
fn ask_time(client: &RealClient) -> Result<()> {
    let server = format!("server {GATEWAY} iburst maxsamples 1");
    let asked = inside(&client.ns)
        .args(["chronyd", "-Q", "-t", "3", "-f", "/dev/null", &server])
        .output()
        .context("cannot run chronyd")?;
    let said = String::from_utf8_lossy(&asked.stderr);
    ensure!(said.contains("System clock wrong by"), "no answer: {said}");
    Ok(())
}

/// The address that the gateway tells for a name; empty when it tells none.
fn look_up(client: &RealClient, name: &str) -> Result<String> {
    let asked = inside(&client.ns)
        .args(["dig", "+short", "+time=1", "+tries=1", &format!("@{GATEWAY}"), name])
        .output()
        .context("cannot run dig")?;
    let said = String::from_utf8_lossy(&asked.stdout).trim().to_owned();
    ensure!(asked.status.success(), "no answer: {said}");
    Ok(said)
}

fn ask_portal(client: &RealClient) -> Result<()> {
    let (name, address) = PORTAL;
    let told = look_up(client, name)?;
    ensure!(told == address, "{name} is {told:?}");
    Ok(())
}

/// A name of the lab's block list.
fn listed(i: usize) -> String {
    format!("n{i}.ads.example")
}

/// Serves the block list; returns where.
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
        let request = SetRequest { path: path.to_owned(), value };
        self.cluster.ask(async |c| c.config_set(&request).await).await?;
        let done = self.cluster.ask(async |c| c.config_commit(&CommitRequest::default()).await);
        Ok(done.await?.warnings.into_iter().map(|warning| warning.message).collect())
    }

    async fn switch_on(&self) -> Result<()> {
        // The nodes of the lab share one clock, which is not theirs.
        let time = json!({ "enabled": true, "clock_discipline": false, "local_stratum": 10 });
        let list = json!({
            "name": "lab", "url": serve_list().await?, "format": "domains",
            "action": "redirect", "redirect_ip": BLOCKED,
        });
        // Nobody signs anything here.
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

    /// A service that is off has no open port.
    fn check_closed(&self, checks: &mut Checks) {
        for Service { name, ask, .. } in &SERVICES {
            let closed = match ask(&self.client) {
                Ok(()) => Err(anyhow!("it answers")),
                Err(_) => Ok(String::new()),
            };
            checks.note(name, "nobody answers while it is off", closed);
        }
    }

    /// Settings with which a daemon would not start change nothing.
    async fn check_refused(&self, checks: &mut Checks) {
        let sources = json!({ "a": { "address": "192.0.2.1\nallow all" } });
        let host = |kind: &str, value: &str| json!({ "hostname": "a", "domain": "b", "record_type": kind, "value": value });
        let hosts = json!({ "1": host("CNAME", "c.d"), "2": host("A", "192.0.2.1") });
        for (section, what, settings) in [
            ("time", "a line break in a source", json!({ "enabled": true, "sources": sources })),
            ("dns", "an alias with an address", json!({ "enabled": true, "hosts": hosts })),
        ] {
            let refused = match self.set(section, settings).await {
                Ok(_) => Err(anyhow!("it was committed")),
                Err(error) => Ok(format!("{error:#}").chars().take(120).collect()),
            };
            let dropped = self.cluster.ask(async |c| c.config_discard().await).await;
            checks.note(section, &format!("{what} is refused"), dropped.and(refused));
        }
    }

    /// How a service is on each data node.
    async fn nodes(&self, service: &str) -> Result<Vec<(String, ServiceInfo)>> {
        let list = self.cluster.ask(async |c| c.services().await).await?;
        let of_node = |node: NodeServices| {
            let found = node.services?.into_iter().find(|info| info.name == service)?;
            Some((node.node, found))
        };
        Ok(list.nodes.into_iter().filter_map(of_node).collect())
    }

    /// Every data node runs the services, the standby too.
    async fn check_running(&self, checks: &mut Checks, when: &str) {
        for Service { name, .. } in &SERVICES {
            let running = eventually("both data nodes run it", PATIENCE, || async {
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
        for Service { name, ask, .. } in &SERVICES {
            let answer =
                eventually("the gateway answers", PATIENCE, || async { ask(&self.client) }).await;
            let took = format!("after {} ms", boottime_now().since(since).as_millis());
            let what = format!("a subscriber is answered: {when}");
            checks.note(name, &what, answer.map(|()| took));
        }
    }

    /// Whether the last name of the block list is blocked.
    fn blocks(&self) -> Result<()> {
        let told = look_up(&self.client, &listed(LIST_NAMES - 1))?;
        ensure!(told == BLOCKED, "it is {told:?}");
        Ok(())
    }

    async fn check_blocked(&self, checks: &mut Checks) {
        let since = boottime_now();
        let blocked = eventually("a name is blocked", PATIENCE, || async { self.blocks() }).await;
        let took = format!("after {} ms", boottime_now().since(since).as_millis());
        checks.note("dns", &format!("{LIST_NAMES} names are blocked"), blocked.map(|()| took));
        // The lab has no servers that know it: no answer is right, too.
        let allowed = match look_up(&self.client, &listed(0)) {
            Ok(told) if told == BLOCKED => Err(anyhow!("it is blocked")),
            Ok(_) | Err(_) => Ok(String::new()),
        };
        checks.note("dns", "an allowed name is not", allowed);
    }

    fn check_blocked_still(&self, checks: &mut Checks) {
        let blocked = self.blocks().map(|()| String::new());
        checks.note("dns", "the same names are blocked after the takeover", blocked);
    }

    /// A daemon that dies is started again, and counted.
    async fn check_deaths(&self, checks: &mut Checks) {
        for service in &SERVICES {
            let again = self.kill(service).await.map(|()| String::new());
            checks.note(service.name, "a daemon that dies is started again", again);
        }
    }

    async fn at(&self, node: NodeName, service: &str) -> Result<ServiceInfo> {
        let nodes = self.nodes(service).await?;
        let there = nodes.into_iter().find(|(name, _)| *name == node.to_string());
        Ok(there.with_context(|| format!("{node} is silent"))?.1)
    }

    async fn kill(&self, service: &Service) -> Result<()> {
        let owner = self.cluster.owner().await?;
        let before = self.at(owner, service.name).await?;
        end_program(owner, service.program)?;
        eventually("it runs again", PATIENCE, || async {
            let now = self.at(owner, service.name).await?;
            ensure!(now.running && now.restarts > before.restarts, "{now:?}");
            Ok(())
        })
        .await?;
        // It reads its names first.
        eventually("the gateway answers", PATIENCE, || async { (service.ask)(&self.client) }).await
    }

    async fn check_off(&self, checks: &mut Checks) {
        for Service { name, ask, .. } in &SERVICES {
            let outcome = async {
                self.set(&format!("{name}.enabled"), json!(false)).await?;
                eventually("it ends", PATIENCE, || async {
                    let nodes = self.nodes(name).await?;
                    ensure!(nodes.iter().all(|(_, info)| !info.running), "{nodes:?}");
                    ensure!(ask(&self.client).is_err(), "the gateway answers");
                    Ok(String::new())
                })
                .await
            };
            checks.note(name, "it ends when it is switched off", outcome.await);
        }
    }
}

/// Kills a program of a node.
fn end_program(node: NodeName, name: &str) -> Result<()> {
    for pid in run_tool("ip", &["netns", "pids", &node_ns(node.0)])?.split_whitespace() {
        let command = std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        if command.trim() == name {
            return Ok(kill(Pid::from_raw(pid.parse()?), Signal::SIGKILL)?);
        }
    }
    bail!("{node} runs no {name}")
}
