//! RADIUS client test: a real FreeRADIUS handles authentication, accounting and CoA while the active node fails and the
//! server goes down.

mod fake_server;
pub(crate) mod server;

use crate::access::checks::until;
use crate::lab::cluster::{Cluster, NodeName, Profile, Settings, eventually, user_name};
use crate::lab::faults::Fault;
use crate::lab::freeradius::{FreeRadius, radclient};
use crate::lab::outcome::end_check;
use crate::lab::subscribers::{AuthMode, Mark, Plan, Subscribers};
use crate::lab::topology::{self, Topology, mgmt};
use crate::scenario::{DATA_NODES, judge, spinner};
use anyhow::{Context as _, Result, ensure};
use api::ReadLevel;
use api::types::config::{CommitRequest, SetRequest};
use api::types::{SubscriberQuery, SubscriberSummary};
use dataplane::boottime_now;
use fake_server::FakeServer;
use serde_json::json;
use server::{audit, read_records};
use std::net::Ipv4Addr;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Number of PPPoE subscribers: three each use PAP, CHAP and MS-CHAPv2, and one is unknown to the server.
const PPPOE: usize = 10;
/// Index of the subscriber that the server rejects.
const UNKNOWN: usize = PPPOE - 1;
/// Index of a DHCP client that authenticates by MAC address.
const IPOE: usize = PPPOE;
/// Subscribers addressed from the server's SQL pool, which is keyed by NAS-Port.
const POOLED: [usize; 2] = [6, 8];
/// The subscriber whose Access-Accept has a Filter-Id.
const FILTERED: usize = 7;
/// Number of sessions after all subscribers have connected.
const STARTED: usize = UNKNOWN + 1;
/// Lease time in seconds, sent by the server as Session-Timeout.
const LEASE_S: u64 = 600;
/// RADIUS shared secret.
pub(crate) const SECRET: &str = "shared-in-the-lab";
/// The Class attribute set by CoA, as it appears in the server's detail file.
const COA_CLASS: &str = "0x6d6f766564";
/// General timeout: the server delays a reject by a second, and accounting retries take several.
const TIMEOUT: Duration = Duration::from_secs(25);

/// Timeout for detecting that a dead server is back; it is probed every 30 s.
const REVIVE_TIMEOUT: Duration = Duration::from_secs(40);

/// Time without traffic after which packets count as blocked.
const BLOCKED_FOR: Duration = Duration::from_secs(1);

/// Command-line options of the run.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct AaaArgs {
    /// Also check that nodes detect the recovery of a dead server (takes almost a minute).
    #[arg(long)]
    pub long: bool,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// Framed-IP-Address of subscriber `i`.
fn framed(i: usize) -> Ipv4Addr {
    let net = if i == IPOE { 65 } else { 64 };
    Ipv4Addr::new(100, net, 9, u8::try_from(10 + i).unwrap_or(u8::MAX))
}

/// Downstream and upstream rate of subscriber `i`.
fn rates(i: usize) -> (u64, u64) {
    let n = u64::try_from(i).unwrap_or(0) + 1;
    (n * 10_000_000, n * 1_000_000)
}

struct Run {
    subscribers: Subscribers,
    server: FreeRadius,
    cluster: Cluster,
    checks: Vec<(&'static str, Option<String>)>,
    quiet: bool,
}

/// Runs every check on the lab network.
///
/// # Errors
/// Fails if a check does not pass or the lab cannot start.
pub async fn run(args: AaaArgs) -> Result<()> {
    let started = boottime_now();
    let mut run = Run::start(args.json).await?;
    let outcome = run.log_in().await;
    run.note("PAP, CHAP and MS-CHAPv2 logins get their address and rates", outcome);
    let outcome = run.wait_accounted(STARTED, 0).await;
    run.note("each session sends one Accounting-Start", outcome);
    let outcome = run.take_over().await;
    run.note("a failover is invisible to the server", outcome);
    let outcome = run.server_outage().await;
    run.note("accounting records survive a server outage and a node failure", outcome);
    let outcome = run.vendor_changes().await;
    run.note("a CoA-Request may use other vendors' attributes", outcome);
    let outcome = run.change().await;
    run.note("any node accepts a CoA-Request", outcome);
    let outcome = run.disconnect().await;
    run.note("any node accepts a Disconnect-Request", outcome);
    let outcome = run.filter().await;
    run.note("Filter-Id selects a firewall alias", outcome);
    if args.long {
        let outcome = run.server_recovery().await;
        run.note("nodes detect that a dead server has recovered", outcome);
    }

    let failed = run.checks.iter().filter(|(_, error)| error.is_some()).count();
    if args.json {
        let rows: Vec<_> =
            run.checks.iter().map(|(what, error)| json!({"check": what, "error": error})).collect();
        let took_ms = u64::try_from(boottime_now().since(started).as_millis())?;
        println!("{}", json!({"checks": rows, "failed": failed, "took_ms": took_ms}));
    }
    judge(&run.checks)
}

impl Run {
    async fn start(quiet: bool) -> Result<Self> {
        let step = spinner(quiet, "cluster: starting 2 data nodes and a witness");
        let settings = Settings { profile: Profile::Wan, ..Settings::plain(0, 3600, "policer")? };
        let cluster = Cluster::start(Topology { nodes: DATA_NODES + 1 }, settings).await?;
        step.finish_with_message("cluster: 2 data nodes and a witness are up");
        let server = json!({"address": "10.255.0.254", "secret": SECRET});
        let value = json!({
            "login": "radius",
            "dhcp": "mac",
            "nas_identifier": "lab",
            // The alias `walled` is added later.
            "ignored": ["home", "walled"],
            "nas_address": topology::CORE_VIP,
            "authentication": {"servers": {"a": server}, "status_server": true},
            "accounting": {"servers": {"a": server}, "timeout_s": 3, "status_server": true},
            "coa": {"senders": {"a": server}},
        });
        let set = SetRequest { path: "radius".into(), value };
        cluster.request(async |c| c.config_set(&set).await).await?;
        cluster.request(async |c| c.config_commit(&CommitRequest::default()).await).await?;
        let server = server::start()?;
        eventually("freeradius is ready", TIMEOUT, || async { server.ready() }).await?;
        let plan = Plan { auth: AuthMode::Mixed, ..Plan::light(PPPOE, 1) };
        let subscribers = Subscribers::start(plan)?;
        Ok(Self { subscribers, server, cluster, checks: Vec::new(), quiet })
    }

    /// Records the result of a check.
    fn note(&mut self, what: &'static str, outcome: Result<()>) {
        let error = end_check(outcome).err().map(|error| format!("{error:#}"));
        if !self.quiet {
            println!("{what:<70} {}", error.as_deref().unwrap_or("ok"));
        }
        self.checks.push((what, error));
    }

    fn address(&self, i: usize) -> Option<Ipv4Addr> {
        self.subscribers.shared().seen[i].address()
    }

    async fn session(&self, i: usize) -> Result<SubscriberSummary> {
        let query = SubscriberQuery { username: Some(user_name(i)), ..SubscriberQuery::default() };
        let list = self
            .cluster
            .request(async |c| c.subscribers(&query, ReadLevel::Linearizable).await)
            .await?;
        list.sessions.into_iter().next().with_context(|| format!("{} has no session", user_name(i)))
    }

    async fn log_in(&self) -> Result<()> {
        self.subscribers.connect_all();
        eventually("all known subscribers are up", TIMEOUT, || async {
            self.subscribers.check()?;
            for i in (0..UNKNOWN).chain([IPOE]) {
                let address = self.address(i);
                let is_right = match address {
                    Some(address) if POOLED.contains(&i) => address.octets()[..3] == [100, 64, 10],
                    address => address == Some(framed(i)),
                };
                ensure!(is_right, "{} has {address:?}", user_name(i));
            }
            let [one, other] = POOLED.map(|i| self.address(i));
            ensure!(one != other, "two sessions share the address {one:?}");
            Ok(())
        })
        .await?;
        for i in 0..UNKNOWN {
            let session = self.session(i).await?;
            let have = (session.rate_down, session.rate_up);
            ensure!(have == rates(i), "{} has the rates {have:?}", session.username);
        }
        let query = SubscriberQuery { ip: Some(framed(IPOE)), ..SubscriberQuery::default() };
        let level = ReadLevel::Linearizable;
        let list = self.cluster.request(async |c| c.subscribers(&query, level).await).await?;
        let id = list.sessions.first().context("the DHCP client has no session")?.id;
        let lease = self.cluster.request(async |c| c.subscriber(id, level).await).await?;
        let lease_s = lease.lease_expires_at.unwrap_or(0).saturating_sub(lease.started_at);
        ensure!(lease_s.abs_diff(LEASE_S) <= 1, "the lease lasts {lease_s} s");
        eventually("the unknown user is rejected", TIMEOUT, || async {
            self.counted("auth", "radius_rejected", 0).await
        })
        .await?;
        ensure!(self.address(UNKNOWN).is_none(), "a user unknown to the server got a session");
        self.subscribers.disconnect(UNKNOWN);
        self.subscribers.probe(true);
        Ok(())
    }

    /// Returns an access event counter, summed over the data nodes.
    async fn count(&self, what: &str, reason: &str) -> u64 {
        let name = format!("tandem_access_events_total{{what=\"{what}\",reason=\"{reason}\"}} ");
        let mut total = 0;
        for node in (0..DATA_NODES).map(NodeName) {
            let metrics = self.cluster.client(node).metrics().await.unwrap_or_default();
            let counts = metrics.lines().filter_map(|line| line.strip_prefix(&name));
            total += counts.filter_map(|count| count.parse::<u64>().ok()).sum::<u64>();
        }
        total
    }

    /// Fails unless that counter exceeds `before`.
    async fn counted(&self, what: &str, reason: &str, before: u64) -> Result<()> {
        let count = self.count(what, reason).await;
        ensure!(count > before, "{what} {reason} was counted {count} times");
        Ok(())
    }

    /// Waits until the server has this many Start and Stop records and no record is queued.
    async fn wait_accounted(&self, started: usize, stopped: usize) -> Result<()> {
        eventually("all accounting records are delivered", TIMEOUT, || async {
            let status = self.cluster.request(async |c| c.radius_status().await).await?;
            let counts = audit(&read_records(self.server.dir())?)?;
            ensure!(
                counts == (started, stopped),
                "{counts:?} sessions started and stopped, expected {:?}",
                (started, stopped)
            );
            ensure!(status.waiting == 0 && status.lost == 0, "{status:?}");
            Ok(())
        })
        .await
    }

    /// Kills the active node and waits until the other one forwards traffic.
    async fn kill_owner(&mut self) -> Result<NodeName> {
        let owner = self.cluster.owner().await?;
        Fault::Kill.inject(&mut self.cluster, owner).await?;
        eventually("another node is active", TIMEOUT, || async {
            let now = self.cluster.owner().await?;
            ensure!(now != owner, "{owner} is still active");
            Ok(())
        })
        .await?;
        self.flowing().await?;
        Ok(owner)
    }

    async fn flowing(&self) -> Result<()> {
        let since = boottime_now();
        eventually("every session flows", TIMEOUT, || async {
            ensure!(self.subscribers.all_flowing(since), "some sessions carry no traffic");
            Ok(())
        })
        .await
    }

    async fn heal(&mut self, node: NodeName) -> Result<()> {
        Fault::Kill.heal(&mut self.cluster, node)?;
        self.cluster
            .wait("the cluster is healthy again", TIMEOUT, |s| self.cluster.is_ready(s))
            .await
            .map(drop)
    }

    /// Checks that all sessions except `gone` survived.
    fn kept(&self, mark: &Mark, gone: &[usize]) -> Result<()> {
        for i in (0..UNKNOWN).filter(|i| !gone.contains(i)) {
            ensure!(self.subscribers.is_kept(mark, i), "{} has lost its session", user_name(i));
        }
        Ok(())
    }

    async fn take_over(&mut self) -> Result<()> {
        self.flowing().await?;
        let mark = self.subscribers.mark();
        let killed = self.kill_owner().await?;
        self.subscribers.disconnect(0);
        self.wait_accounted(STARTED, 1).await?;
        let stop = read_records(self.server.dir())?.into_iter().find(|record| record.is("Stop"));
        let stop = stop.context("no Stop record")?;
        ensure!(stop.octets() > 0, "the Stop has zero octets");
        ensure!(
            stop.get("Acct-Terminate-Cause") == "User-Request",
            "{}",
            stop.get("Acct-Terminate-Cause")
        );
        self.kept(&mark, &[0])?;
        self.heal(killed).await
    }

    async fn server_outage(&mut self) -> Result<()> {
        let mark = self.subscribers.mark();
        self.server.stop()?;
        let fake_server = FakeServer::start().await?;
        self.subscribers.disconnect(1);
        self.subscribers.disconnect(2);
        eventually("both Stop records are queued", TIMEOUT, || async {
            let status = self.cluster.request(async |c| c.radius_status().await).await?;
            ensure!(status.waiting == 2, "{status:?}");
            Ok(())
        })
        .await?;
        // A subscriber that disconnects before its Access-Request is answered.
        self.subscribers.connect(0);
        let held = fake_server.hold().await?;
        let before = self.count("pppoe_down", "user_request").await;
        self.subscribers.disconnect(0);
        eventually("the subscriber is gone", TIMEOUT, || async {
            self.counted("pppoe_down", "user_request", before).await
        })
        .await?;
        eventually("the late response is dropped", TIMEOUT, || async {
            fake_server.answer(&held).await?;
            self.counted("radius_authentication_drop", "late", 0).await
        })
        .await?;
        eventually("forged responses are dropped", TIMEOUT, || async {
            self.counted("radius_accounting_drop", "forged", 0).await
        })
        .await?;
        let status = self.cluster.request(async |c| c.radius_status().await).await?;
        ensure!(status.waiting == 2, "{status:?}");
        let killed = self.kill_owner().await?;
        drop(fake_server);
        self.server.resume()?;
        self.wait_accounted(STARTED, 3).await?;
        let late = read_records(self.server.dir())?;
        let late = late.iter().filter(|r| r.is("Stop") && r.get("Acct-Delay-Time") != "0").count();
        ensure!(late >= 2, "only {late} records have an Acct-Delay-Time");
        self.kept(&mark, &[0, 1, 2])?;
        self.heal(killed).await
    }

    /// Changes a rate in each vendor's form, with the attribute numbers of FreeRADIUS's dictionaries.
    async fn vendor_changes(&self) -> Result<()> {
        let coa = |change: &str| {
            let request = format!(
                "User-Name = \"{}\", NAS-IP-Address = {}, {change}\n",
                user_name(3),
                mgmt(1)
            );
            radclient(&format!("{}:3799", mgmt(0)), "coa", SECRET, &request)
        };
        let changes = [
            r#"Filter-Id = "11000/1000", Session-Timeout = 0"#,
            "RP-Downstream-Speed-Limit = 12000, RP-Upstream-Speed-Limit = 2000",
            "Huawei-Output-Peak-Rate = 13000000, Huawei-Input-Average-Rate = 3000000",
            "NetElastic-Output-Average-Rate = 14000000, NetElastic-Input-Average-Rate = 4000000",
            r#"Cisco-Account-Info = "QU;5000000;D;15000000""#,
        ];
        for (n, change) in (1..).zip(changes) {
            let answer = coa(change)?;
            let SubscriberSummary { rate_down, rate_up, .. } = self.session(3).await?;
            ensure!(
                [rate_down, rate_up] == [10 + n, n].map(|mbps| mbps * 1_000_000),
                "{change}: {rate_down}/{rate_up}, {answer}"
            );
        }
        // An unknown list may be a block. Only a CoA with the same attribute lifts it.
        for (change, restricted) in [
            (r#"Mikrotik-Address-List = "unknown""#, Some("unusable")),
            (r#"Filter-Id = "11000/1000""#, Some("unusable")),
            (r#"Mikrotik-Address-List = "home""#, None),
        ] {
            let answer = coa(change)?;
            ensure!(answer.contains("Received CoA-ACK"), "{change}: {answer}");
            let id = self.session(3).await?.id;
            let level = api::ReadLevel::Linearizable;
            let session = self.cluster.request(async |c| c.subscriber(id, level).await).await?;
            ensure!(
                session.restricted.as_deref() == restricted,
                "{change}: {:?}",
                session.restricted
            );
        }
        Ok(())
    }

    async fn change(&self) -> Result<()> {
        for (node, down) in [(0, 7_000_000), (1, 8_000_000)] {
            let to = format!("{}:3799", mgmt(node));
            let change = format!(
                "User-Name = \"{}\", WISPr-Bandwidth-Max-Down = {down}, Class = \"moved\"\n",
                user_name(3)
            );
            let answer = radclient(&to, "coa", SECRET, &change)?;
            ensure!(answer.contains("Received CoA-ACK"), "{answer}");
            let have = self.session(3).await?.rate_down;
            ensure!(have == down, "the rate is {have}");
            let unknown_user = "User-Name = \"nobody\", Session-Timeout = 60\n";
            let answer = radclient(&to, "coa", SECRET, unknown_user)?;
            ensure!(answer.contains("Error-Cause = Session-Context-Not-Found"), "{answer}");
        }
        self.subscribers.disconnect(3);
        self.wait_accounted(STARTED, 4).await?;
        let records = read_records(self.server.dir())?;
        let mut stops = records.iter().filter(|record| record.is("Stop"));
        let moved = stops.any(|record| record.get("Class") == COA_CLASS);
        ensure!(moved, "no Stop has the Class set by CoA");
        Ok(())
    }

    async fn disconnect(&self) -> Result<()> {
        for (node, i) in [(0, 4), (1, 5)] {
            let came_up = || self.subscribers.shared().seen[i].came_up.load(Ordering::Acquire);
            let before = came_up();
            let request = format!("Framed-IP-Address = {}\n", framed(i));
            let to = format!("{}:3799", mgmt(node));
            let answer = radclient(&to, "disconnect", SECRET, &request)?;
            ensure!(answer.contains("Received Disconnect-ACK"), "{answer}");
            eventually("the subscriber reconnects", TIMEOUT, || async {
                ensure!(came_up() > before, "{} came up {before} times", user_name(i));
                Ok(())
            })
            .await?;
        }
        // Two new sessions, and two more that ended by Disconnect-Request.
        self.wait_accounted(STARTED + 2, 6).await?;
        let records = read_records(self.server.dir())?;
        let reset = records.iter().filter(|r| r.get("Acct-Terminate-Cause") == "Admin-Reset");
        ensure!(reset.count() == 2, "wrong Acct-Terminate-Cause");
        Ok(())
    }

    /// Blocks subscribers by Filter-Id, then changes one subscriber's filter by CoA.
    async fn filter(&self) -> Result<()> {
        let alias = json!({"alias_type": "host", "entries": []});
        // Block both directions; otherwise replies to inbound flows would pass.
        let rules = json!({
            "out": {"action": "block", "src_addr": "walled"},
            "in": {"action": "block", "dst_addr": "walled"},
        });
        let value = json!({"aliases": {"walled": alias}, "rules": rules});
        let set = SetRequest { path: "firewall".into(), value };
        self.cluster.request(async |c| c.config_set(&set).await).await?;
        self.cluster.request(async |c| c.config_commit(&CommitRequest::default()).await).await?;
        // Established flows keep passing, so force a new session.
        let to = format!("{}:3799", mgmt(0));
        let request = format!("Framed-IP-Address = {}\n", framed(FILTERED));
        let answer = radclient(&to, "disconnect", SECRET, &request)?;
        ensure!(answer.contains("Received Disconnect-ACK"), "{answer}");
        let seen = &self.subscribers.shared().seen;
        let silent = || boottime_now().since(seen[FILTERED].up.last()) > BLOCKED_FOR;
        eventually("the filter drops it", TIMEOUT, || async {
            ensure!(self.address(FILTERED).is_some(), "no session yet");
            ensure!(silent(), "traffic passes");
            ensure!(
                boottime_now().since(seen[6].up.last()) < BLOCKED_FOR,
                "other subscribers are blocked too"
            );
            Ok(())
        })
        .await?;
        let becomes = |what, is_blocked| {
            until(what, TIMEOUT, move || {
                ensure!(silent() == is_blocked, "not yet");
                Ok(())
            })
        };
        for (filter, is_blocked) in [("home", false), ("walled", true)] {
            let request =
                format!("Framed-IP-Address = {}, Filter-Id = \"{filter}\"\n", framed(FILTERED));
            let answer = radclient(&to, "coa", SECRET, &request)?;
            ensure!(answer.contains("Received CoA-ACK"), "{answer}");
            becomes("traffic follows the new filter", is_blocked).await?;
        }
        let set =
            SetRequest { path: "firewall.aliases.walled.enabled".into(), value: json!(false) };
        self.cluster.request(async |c| c.config_set(&set).await).await?;
        self.cluster.request(async |c| c.config_commit(&CommitRequest::default()).await).await?;
        becomes("a disabled alias blocks nothing", false).await
    }

    /// Returns the purposes of the servers that any node has marked dead.
    async fn dead_servers(&self) -> Result<Vec<String>> {
        let status = self.cluster.request(async |c| c.radius_status().await).await?;
        let servers = status.nodes.into_iter().flat_map(|node| node.servers.unwrap_or_default());
        Ok(servers.filter(|server| !server.up).map(|server| server.purpose).collect())
    }

    /// Has logins mark the server dead, then checks that Status-Server probes alone revive it.
    async fn server_recovery(&mut self) -> Result<()> {
        self.server.stop()?;
        // These subscribers disconnected earlier.
        (0..4).for_each(|i| self.subscribers.connect(i));
        eventually("the server is marked dead", TIMEOUT, || async {
            let purposes = self.dead_servers().await?;
            ensure!(purposes.iter().any(|purpose| purpose == "authentication"), "{purposes:?}");
            Ok(())
        })
        .await?;
        (0..4).for_each(|i| self.subscribers.disconnect(i));
        self.server.resume()?;
        eventually("every node marks the server up", REVIVE_TIMEOUT, || async {
            let purposes = self.dead_servers().await?;
            ensure!(purposes.is_empty(), "still dead for {purposes:?}");
            Ok(())
        })
        .await
    }
}
