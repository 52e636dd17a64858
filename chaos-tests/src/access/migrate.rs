//! Migration test: 200 subscribers move from another gateway as the manual describes it.
//!
//! The clients are the judge. Each gateway has networks of its own, so a client's address shows who serves it.

mod old_gateway;

use super::Bngctl;
use super::checks::{Checks, until};
use super::clients::{Program, RealClient, is_installed};
use super::services::{ServicesArgs, commit};
use crate::lab::cluster::{Cluster, DATA_NODES, GROUP, Profile, Settings, eventually, user_name};
use crate::lab::faults;
use crate::lab::subscribers::{Plan, Subscribers, index_of, mac_of};
use crate::lab::topology::{TARGET, Topology, VRID, WORK_DIR};
use crate::lab::wholesale::Process;
use anyhow::{Context as _, Result, ensure};
use api::ReadLevel;
use api::types::config::SetRequest;
use api::types::{SubscriberQuery, SubscriberSummary};
use dataplane::boottime_now;
use model::{Attachment, MacAddr, ServedHosts};
use old_gateway::{DHCP_GATEWAY, DHCP_RANGE, OldGateway, RADIUS_SERVER, SECRET, is_old};
use serde::Serialize;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

const PROGRAMS: [&str; 7] =
    ["dnsmasq", "l2tpns", "tcpdump", "freeradius", "udhcpc", "dhclient", "fping"];
const PPPOE: usize = 100;
const DHCP: usize = 100;
const TIMEOUT: Duration = Duration::from_secs(40);

/// The run's result. Each figure must be 0.
#[derive(Default, Serialize)]
struct Figures {
    /// Hosts that are with the wrong gateway, or to which Tandem has sent a frame although they are not chosen.
    wrong_hosts: usize,
    /// Probes that the old gateway's hosts have lost.
    others_lost: u64,
    /// Sessions whose terms differ from the rehearsal's.
    mispredicted: usize,
    /// DHCP clients that have another address after the last step.
    addresses_changed: usize,
}

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if a step or a check does not succeed.
pub async fn run(args: ServicesArgs) -> Result<()> {
    let started = boottime_now();
    let mut checks = Checks::new(args.json);
    let mut figures = Map::new();
    if let Some(program) = PROGRAMS.into_iter().find(|program| !is_installed(program)) {
        checks.skip("run", "all", &format!("{program} is not installed"));
    } else {
        // The figures of an unfinished run are left out, since their zeros would mean nothing.
        let outcome = scenario(&mut checks).await.and_then(|found| {
            figures = serde_json::from_value(json!(found))?;
            Ok(String::new())
        });
        checks.note("run", "the scenario completed", outcome);
    }
    checks.report_with(figures, boottime_now().since(started))
}

async fn scenario(checks: &mut Checks) -> Result<Figures> {
    let topology = Topology { nodes: DATA_NODES + 1 };
    let _radius = old_gateway::start_radius(PPPOE).await?;
    let old = OldGateway::start(&topology).await?;
    let settings = Settings { profile: Profile::Wan, ..Settings::plain(0, 3600, "policer")? };
    let cluster = Cluster::start(topology, settings).await?;
    let plan = Plan {
        probe_interval: Duration::from_millis(200),
        measured_each: PPPOE,
        connects_per_s: 100,
        hears_broadcasts: true,
        ..Plan::new(PPPOE, DHCP)
    };
    let mut site = Site {
        bngctl: Bngctl::login(&cluster)?,
        cluster,
        subscribers: Subscribers::start(plan)?,
        chosen: BTreeSet::new(),
        figures: Figures::default(),
    };

    let rehearsal = site.rehearse(checks).await?;
    for percent in [0, 10, 50, 0, 100] {
        site.check_share(checks, percent).await?;
    }
    checks.note(
        "rehearse",
        "every session has the predicted terms",
        site.compare(&rehearsal).await,
    );
    // The last step needs clients that have leases of the old gateway.
    site.check_share(checks, 0).await?;
    site.check_last_step(checks, old).await?;
    Ok(site.figures)
}

struct Site {
    cluster: Cluster,
    bngctl: Bngctl,
    subscribers: Subscribers,
    /// The subscribers in the current share.
    chosen: BTreeSet<usize>,
    figures: Figures,
}

fn none_of(what: &str, hosts: &BTreeSet<usize>) -> Result<String> {
    ensure!(hosts.is_empty(), "{what}: {hosts:?}");
    Ok(String::new())
}

/// Starts tcpdump in a namespace, and waits until it captures.
async fn start_capture(namespace: &str, name: &str, options: &[&str]) -> Result<Process> {
    // In immediate mode, each packet takes the whole snapshot length in the buffer. The defaults hold only a few.
    let tcpdump = ["tcpdump", "--immediate-mode", "-s", "2048", "-B", "16384"];
    let capture = Process::start(namespace, name, &[&tcpdump, options].concat())?;
    capture.wait_for("listening on").await?;
    Ok(capture)
}

impl Site {
    /// Changes the candidate.
    async fn set(&self, path: &str, value: Value) -> Result<()> {
        let request = SetRequest { path: path.to_owned(), value };
        self.cluster.request(async |c| c.config_set(&request).await).await.map(drop)
    }

    async fn sessions(&self) -> Result<Vec<SubscriberSummary>> {
        let query = SubscriberQuery { limit: Some(1000), ..SubscriberQuery::default() };
        let list =
            self.cluster.request(async |c| c.subscribers(&query, ReadLevel::default()).await);
        Ok(list.await?.sessions)
    }

    fn address(&self, host: usize) -> Option<Ipv4Addr> {
        self.subscribers.shared().seen[host].address()
    }

    async fn wait_for_traffic(&self) -> Result<()> {
        let since = boottime_now();
        until("all subscribers have traffic", TIMEOUT, || {
            let up = self.subscribers.up();
            ensure!(up == (PPPOE, DHCP), "{up:?} have an address");
            let silent = self.subscribers.silent(since);
            ensure!(silent.is_empty(), "{silent:?} have none");
            Ok(())
        })
        .await
    }

    /// Records the logins at the old gateway, completes the configuration, and returns the rehearsal's report.
    async fn rehearse(&self, checks: &mut Checks) -> Result<Value> {
        let server = json!({ "servers": { "a": { "address": RADIUS_SERVER, "secret": SECRET } } });
        self.set("radius", json!({ "login": "radius", "authentication": server })).await?;
        self.set("pools.pppoe.beside", json!(true)).await?;
        self.set("pools.dhcp.beside", json!(true)).await?;
        commit(&self.cluster, &format!("groups.{GROUP}.serve"), json!({ "percent": 0 })).await?;

        let options = ["-i", "any", "-U", "-w", "-", "udp port 1812"];
        let capture = start_capture("tdm-core", "radius", &options).await?;
        self.subscribers.probe(true);
        self.subscribers.connect_all();
        self.wait_for_traffic().await?;
        drop(capture);

        let file = format!("{WORK_DIR}/radius.out");
        let rehearse = ["--json", "radius", "rehearse", &file];
        let failure = self.bngctl.run(&rehearse).err().map(|error| error.to_string());
        let failure = failure.filter(|text| text.contains("has found problems"));
        let failed = failure.map(|_| String::new()).context("it does not");
        checks.note("rehearse", "it fails while a plan, a pool and a filter are missing", failed);

        self.set("plans.gold", json!({ "rate_down": "100M", "rate_up": "20M" })).await?;
        // The debtors' probes have to pass too.
        self.set("walled_garden", json!({ "filters": ["unpaid"], "allowed": [TARGET] })).await?;
        let business = json!({
            "group": GROUP, "service": "pppoe", "range": "100.66.0.2-100.66.0.250", "prefix_len": 24,
            "gateway": "100.66.0.1", "on_request": true, "beside": true,
        });
        self.set("pools.business", business).await?;
        let report: Value = serde_json::from_str(&self.bngctl.run(&rehearse)?)?;
        Ok(report["data"].clone())
    }

    /// Compares the PPPoE sessions with the outcomes of the rehearsal.
    async fn compare(&mut self, report: &Value) -> Result<String> {
        let outcomes = report["outcomes"].as_array().context("the report has no outcomes")?;
        let sessions = self.sessions().await?;
        let mut differences = Vec::new();
        for user in (0..PPPOE).map(user_name) {
            let found = sessions.iter().find(|session| session.username == user);
            let id = found.with_context(|| format!("{user} has no session"))?.id;
            let session = self
                .cluster
                .request(async |c| c.subscriber(id, ReadLevel::default()).await)
                .await?;
            let result = if session.restricted.is_some() { "restricted" } else { "online" };
            let real = json!([
                result,
                session.rate_down_bps,
                session.rate_up_bps,
                session.plan,
                session.pool
            ]);

            let row = outcomes.iter().find(|row| {
                row["users"]["first"].as_array().is_some_and(|names| names.contains(&json!(user)))
            });
            let predicted = row.map(|row| {
                json!([row["result"], row["rate_down"], row["rate_up"], row["plan"], row["pool"]])
            });
            if predicted.as_ref() != Some(&real) {
                differences.push(format!("{user} has {real} instead of {}", json!(predicted)));
            }
        }
        self.figures.mispredicted = differences.len();
        ensure!(differences.is_empty(), "{}", differences.join("; "));
        Ok(format!("{PPPOE} sessions with {} different outcomes", outcomes.len()))
    }

    /// Returns the hosts that are not with the gateway that the share gives them, by their addresses or Tandem's sessions.
    async fn misplaced(&self) -> Result<BTreeSet<usize>> {
        let sessions = self.sessions().await?;
        let known = BTreeSet::from_iter(
            sessions.iter().filter_map(|session| index_of(session.mac_address)),
        );
        let mut wrong = &known ^ &self.chosen;
        for host in 0..PPPOE + DHCP {
            let belongs_to_old = !self.chosen.contains(&host);
            if self.address(host).map(is_old) != Some(belongs_to_old) {
                wrong.insert(host);
            }
        }
        Ok(wrong)
    }

    /// Commits a share, and moves only the hosts that it concerns.
    async fn move_to(&mut self, percent: u8) -> Result<()> {
        let share = ServedHosts { percent, ..ServedHosts::default() };
        let before = std::mem::take(&mut self.chosen);
        for host in 0..PPPOE + DHCP {
            if share.contains(&Attachment { mac: mac_of(host), ..Attachment::UNKNOWN }) {
                self.chosen.insert(host);
            }
        }
        commit(&self.cluster, &format!("groups.{GROUP}.serve.percent"), json!(percent)).await?;
        for host in &self.chosen - &before {
            self.subscribers.disconnect(host);
            self.subscribers.connect(host);
        }
        self.bngctl.run(&["session", "disconnect", "--unserved"])?;
        for host in &before - &self.chosen {
            self.subscribers.renew(host);
        }
        eventually("the hosts have moved", TIMEOUT, || async {
            none_of("left", &self.misplaced().await?)
        })
        .await?;
        self.wait_for_traffic().await
    }

    async fn fail_over(&mut self) -> Result<()> {
        let killed = faults::kill_active(&mut self.cluster, TIMEOUT).await?;
        faults::restart(&mut self.cluster, killed, TIMEOUT).await?;
        self.wait_for_traffic().await
    }

    async fn check_share(&mut self, checks: &mut Checks, percent: u8) -> Result<()> {
        let before = self.chosen.clone();
        let mark = self.subscribers.mark();
        self.move_to(percent).await?;
        let frames = FramesToHosts::record().await?;
        if percent == 50 {
            self.fail_over().await?;
        }

        let mut disturbed = BTreeSet::new();
        for host in 0..PPPOE + DHCP {
            let seen = &self.subscribers.shared().seen[host];
            let lost = seen.up.lost() + seen.down.lost();
            let has_stayed = !before.contains(&host) && !self.chosen.contains(&host);
            if has_stayed && (lost > 0 || !self.subscribers.is_kept(&mark, host)) {
                self.figures.others_lost += lost.max(1);
                disturbed.insert(host);
            }
        }
        let name = format!("at {percent} %, the others lose nothing");
        checks.note("share", &name, none_of("disturbed", &disturbed));

        self.subscribers.power_cut().await?;
        self.wait_for_traffic().await?;
        let mut wrong = self.misplaced().await?;
        wrong.extend(&frames.hosts()? - &self.chosen);
        self.figures.wrong_hosts += wrong.len();
        let name =
            format!("at {percent} %, only the chosen hosts hear from Tandem when all redial");
        let found = none_of("wrong", &wrong).map(|_| format!("{} hosts", self.chosen.len()));
        checks.note("share", &name, found);
        Ok(())
    }

    /// Switches the old gateway off, and takes over its DHCP pool.
    async fn check_last_step(&mut self, checks: &mut Checks, old: OldGateway) -> Result<()> {
        let mut clients = Vec::new();
        for program in [Program::Udhcpc, Program::Dhclient] {
            let client = RealClient::start(self.cluster.topology(), program)?;
            until("a real client is online", TIMEOUT, || client.ping()).await?;
            clients.push(client);
        }
        let before = Vec::from_iter((0..PPPOE + DHCP).map(|host| self.address(host)));

        old.retire()?;
        self.bngctl.run(&["config", "delete", &format!("groups.{GROUP}.serve")])?;
        let homes = json!({
            "group": GROUP, "service": "dhcp", "range": DHCP_RANGE.join("-"), "prefix_len": 24,
            "gateway": DHCP_GATEWAY, "first_packet": "dhcp",
        });
        commit(&self.cluster, "pools.homes", homes).await?;
        let committed = boottime_now();
        let online = until("the DHCP clients are online", Duration::from_secs(20), || {
            let silent = self.subscribers.silent(committed);
            ensure!(silent.iter().all(|host| *host < PPPOE), "{silent:?} have no traffic");
            clients.iter().try_for_each(RealClient::ping)
        });
        let took = online.await.map(|()| format!("after {:.1?}", boottime_now().since(committed)));
        checks.note("last", "DHCP clients are online before their renewal", took);

        for host in 0..PPPOE {
            self.subscribers.vanish(host).await?;
            self.subscribers.connect(host);
        }
        (PPPOE..PPPOE + DHCP).for_each(|host| self.subscribers.renew(host));
        clients[0].renew()?;
        until("udhcpc has renewed", TIMEOUT, || {
            ensure!(clients[0].renewals() > 0, "{}", clients[0].events());
            Ok(())
        })
        .await?;
        self.wait_for_traffic().await?;

        let sessions = self.sessions().await?;
        let leased = |mac| {
            sessions
                .iter()
                .find(|session| session.mac_address == mac)
                .map(|session| session.ip_address)
        };
        let mut changed = Vec::new();
        for (host, &address) in before.iter().enumerate().skip(PPPOE) {
            if self.address(host) != address || leased(mac_of(host)) != address {
                changed.push(mac_of(host));
            }
        }
        for client in &clients {
            let events = client.events();
            let used =
                BTreeSet::from_iter(events.split_whitespace().filter_map(|word| word.parse().ok()));
            if used != BTreeSet::from_iter(leased(client.mac)) {
                changed.push(client.mac);
            }
        }
        self.figures.addresses_changed = changed.len();
        let kept = if changed.is_empty() {
            Ok(String::new())
        } else {
            Err(anyhow::anyhow!("not {changed:?}"))
        };
        checks.note("last", "DHCP clients keep their addresses", kept);
        Ok(())
    }
}

/// A capture of the frames that Tandem addresses to the simulated subscribers.
struct FramesToHosts(Process);

impl FramesToHosts {
    async fn record() -> Result<Self> {
        let filter = format!("ether src {} and not ether multicast", MacAddr::virtual_router(VRID));
        let options = ["-i", "acc-sub", "-lneqt", &filter];
        Ok(Self(start_capture("tdm-sw", "frames", &options).await?))
    }

    /// Ends the capture, and returns the receivers.
    fn hosts(self) -> Result<BTreeSet<usize>> {
        drop(self.0);
        let mut hosts = BTreeSet::new();
        // A line begins with "SOURCE > DESTINATION,".
        for line in std::fs::read_to_string(format!("{WORK_DIR}/frames.out"))?.lines() {
            if let Some(mac) = line.split([' ', ',']).nth(2).and_then(|word| word.parse().ok()) {
                hosts.extend(index_of(mac));
            }
        }
        Ok(hosts)
    }
}
