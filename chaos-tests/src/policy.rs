//! Policy enforcement test: static subscribers, MAC bindings, allow lists, pending hosts, bans, rate limits and the
//! firewall, before and after a failover.

mod dhcp_host;
mod disallowed_lease;
mod endpoints;
mod firewall;

use crate::lab::cluster::{Cluster, NodeName, Profile, Settings, eventually, pause};
use crate::lab::faults::Fault;
use crate::lab::outcome::end_check;
use crate::lab::topology::Topology;
use crate::lab::wire::Watcher;
use crate::scenario::{DATA_NODES, judge, spinner};
use anyhow::{Result, anyhow, ensure};
use api::types::RateRequest;
use api::types::policy::WaitingSource;
use dataplane::boottime_now;
use endpoints::{Channel, Endpoints, Host, LARGE_PACKET_BYTES, Shared, TARGET_2};
use model::{BanScope, Ipv4Net, MacAddr, Rate};
use serde_json::json;
use std::net::Ipv4Addr;
use std::time::Duration;

/// Timeout for a change to take effect and for a failover to complete.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Number of reference packets that must pass while a blocked host stays silent.
const WITNESSED: u64 = 15;
/// Rate limit of the shaped host; low enough to measure on a busy machine.
const RATE: Rate = Rate { down_bps: 400_000, up_bps: 400_000 };
/// Measurement window; long compared with the policer's burst.
const RATE_WINDOW: Duration = Duration::from_millis(1500);
/// The policer's burst: ten full-size packets, or 100 ms.
const BURST_BYTES: u64 = 15_140;

/// Command-line options of the policy run.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct PolicyArgs {
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

const ALICE: usize = 0;
const BOB: usize = 1;
const THIEF: usize = 2;
const CAROL: usize = 3;
const DAVE: usize = 4;
const ERIN: usize = 5;
const FRANK: usize = 6;
const GINA: usize = 7;
const HENRY: usize = 8;
const ZOE: usize = 9;
const IVAN: usize = 10;
const KATE: usize = 11;
const LEO: usize = 12;
const MONA: usize = 13;
const YANN: usize = 14;

/// Traffic that is blocked after setup; no packet may pass, even during the failover.
const BLOCKED: [(usize, Channel); 20] = [
    (THIEF, Channel::Up),
    (CAROL, Channel::Up),
    (CAROL, Channel::Down),
    (CAROL, Channel::Ping),
    (ERIN, Channel::Up),
    (ERIN, Channel::Down),
    (ERIN, Channel::Gateway),
    (FRANK, Channel::Up),
    (FRANK, Channel::Down),
    (GINA, Channel::Ping),
    (ALICE, Channel::Up2),
    (ZOE, Channel::Up),
    (ZOE, Channel::Down),
    (IVAN, Channel::Up),
    (IVAN, Channel::Down),
    (KATE, Channel::Ping),
    (LEO, Channel::Up),
    (MONA, Channel::Up),
    (MONA, Channel::Down),
    (MONA, Channel::Ping),
];

fn hosts() -> Vec<Host> {
    let rows = [
        ("alice", [10, 1], true),
        ("bob", [10, 2], true),
        ("thief", [10, 2], false),
        ("carol", [10, 3], true),
        ("dave", [10, 4], true),
        ("erin", [10, 5], true),
        ("frank", [12, 6], true),
        ("gina", [10, 7], true),
        ("henry", [10, 8], true),
        ("zoe", [10, 9], true),
        ("ivan", [10, 10], true),
        ("kate", [10, 11], true),
        // No inbound traffic: this host must open its flows itself for source NAT to apply.
        ("leo", [10, 12], false),
        ("mona", [10, 13], true),
        ("yann", [10, 14], false),
    ];
    (1_u8..)
        .zip(rows)
        .map(|(n, (name, [net, host], is_called))| Host {
            name,
            address: Ipv4Addr::new(100, 65, net, host),
            mac: MacAddr([0x02, 0x75, 0, 0, 0, n]),
            is_called,
            has_dhcp: name == "mona",
        })
        .collect()
}

/// One line of the table.
struct Row {
    what: &'static str,
    before: Option<String>,
    after: Option<String>,
}

/// The lab of a policy run.
struct Run {
    /// Declared first so that it is dropped before the nodes that it monitors.
    watcher: Watcher,
    endpoints: Endpoints,
    cluster: Cluster,
    rows: Vec<Row>,
    quiet: bool,
}

/// Runs every check on the lab network.
///
/// # Errors
/// Fails if a check does not pass or the lab cannot start.
pub async fn run(args: PolicyArgs) -> Result<()> {
    let started = boottime_now();
    let mut run = Run::start(args.json).await?;
    run.set_up().await?;
    run.checks(false).await;
    let leaked = run.take_over().await?;
    run.checks(true).await;
    run.row("no blocked traffic leaked in the failover", true, leaked);
    let counted = run.count_hits().await;
    run.row("rules report hit counters", true, counted);
    let kept = run.keep_hits().await;
    run.row("a reservation keeps the hit counters", true, kept);
    let lifted = run.remove_policy().await;
    run.row("policy removed on the new active node", true, lifted);
    let shut = run.block_everything().await;
    run.row("a block-all rule spares cluster traffic", true, shut);
    let owners = run.watcher.owners_max();
    let one = ensure_one(owners);
    run.row("one active node at a time", true, one);

    if args.json {
        println!("{}", run.line(owners, boottime_now().since(started)));
    } else {
        println!("\n{}", run.table());
    }
    let checks: Vec<_> = run.rows.iter().map(|r| (&r.what, r.failure())).collect();
    judge(&checks)
}

fn ensure_one(owners: usize) -> Result<()> {
    ensure!(owners == 1, "{owners} nodes sent from the virtual MAC at the same time");
    Ok(())
}

impl Row {
    /// Returns the first failure, before or after the failover.
    fn failure(&self) -> Option<String> {
        [&self.before, &self.after].into_iter().flatten().find(|cell| *cell != "ok").cloned()
    }
}

impl Run {
    async fn start(quiet: bool) -> Result<Self> {
        let settings = Settings { profile: Profile::Wan, ..Settings::plain(0, 3600, "policer")? };
        let step = spinner(quiet, "cluster: starting 2 data nodes and a witness");
        let cluster = Cluster::start(Topology { nodes: DATA_NODES + 1 }, settings).await?;
        step.finish_with_message("cluster: 2 data nodes and a witness are up");
        let watcher = Watcher::start(DATA_NODES)?;
        let endpoints = Endpoints::start(hosts())?;
        Ok(Self { watcher, endpoints, cluster, rows: Vec::new(), quiet })
    }

    fn shared(&self) -> &Shared {
        &self.endpoints.shared
    }

    fn host(&self, i: usize) -> Host {
        self.shared().hosts[i]
    }

    async fn allow(&self, i: usize, allowed: bool) -> Result<()> {
        let address = self.host(i).address;
        self.cluster.request(async |c| c.allow(address, allowed).await).await?;
        Ok(())
    }

    async fn ban(&self, (network, scope): (Ipv4Net, BanScope), banned: bool) -> Result<()> {
        self.cluster.request(async |c| c.ban(network, scope, banned).await).await?;
        Ok(())
    }

    /// Returns the pending hosts as reported by `node`, which need not be active.
    async fn waiting(&self, node: NodeName) -> Result<Vec<WaitingSource>> {
        Ok(self.cluster.client(node).waiting().await?.data.sources)
    }

    /// Allows all known hosts and waits for their traffic before applying the policy, so that the policy hits
    /// established flows.
    async fn set_up(&mut self) -> Result<()> {
        let known = [ALICE, BOB, CAROL, ERIN, FRANK, GINA, HENRY, KATE];
        for i in known {
            self.allow(i, true).await?;
        }
        let (bob, henry) = (self.host(BOB), self.host(HENRY).address);
        self.cluster.request(async |c| c.bind(bob.address, Some(bob.mac)).await).await?;
        let rate = RateRequest { rate_down: RATE.down_bps, rate_up: RATE.up_bps };
        self.cluster.request(async |c| c.shape(henry, &rate).await).await?;
        for i in known {
            for channel in [Channel::Up, Channel::Down, Channel::Ping, Channel::Gateway] {
                self.flows(i, channel).await?;
            }
        }
        self.flows(ALICE, Channel::Up2).await?;
        self.allow_pending().await?;
        self.allow(CAROL, false).await?;
        self.lease_and_disallow().await?;
        for ban in self.bans() {
            self.ban(ban, true).await?;
        }
        self.add_rules().await?;
        for (i, channel) in BLOCKED {
            self.blocked(i, channel).await?;
        }
        Ok(())
    }

    fn bans(&self) -> [(Ipv4Net, BanScope); 4] {
        let frank = Ipv4Net::new(Ipv4Addr::new(100, 65, 12, 0), 24);
        [
            (Ipv4Net::host(self.host(ERIN).address), BanScope::All),
            (frank.expect("host bits are zero"), BanScope::All),
            (Ipv4Net::host(self.host(GINA).address), BanScope::Icmp),
            (Ipv4Net::host(TARGET_2), BanScope::All),
        ]
    }

    /// Checks that Dave is listed as pending, then allows him.
    async fn allow_pending(&self) -> Result<()> {
        let owner = self.cluster.owner().await?;
        let dave = self.host(DAVE);
        let seen = eventually("dave is pending", TIMEOUT, || async {
            let waiting = self.waiting(owner).await?;
            waiting.into_iter().find(|w| w.ip_address == dave.address).ok_or_else(|| anyhow!("no"))
        })
        .await?;
        ensure!(seen.mac_address == dave.mac, "dave is at {}", seen.mac_address);
        self.blocked(DAVE, Channel::Up).await?;
        self.allow(DAVE, true).await?;
        self.flows(DAVE, Channel::Up).await
    }

    /// Runs all checks in the state left by [`Run::set_up`], and restores that state.
    async fn checks(&mut self, after: bool) {
        let step = spinner(self.quiet, "checking");
        let all = |i, channels: &'static [Channel]| channels.iter().map(move |c| (i, *c));
        let up_down = &[Channel::Up, Channel::Down];
        let outcome = self.all_flow(all(ALICE, up_down)).await;
        self.row("static subscriber, both ways", after, outcome);
        let outcome = self.mixed(all(BOB, up_down), all(THIEF, &[Channel::Up])).await;
        self.row("address bound to a MAC", after, outcome);
        let dropped = all(CAROL, &[Channel::Up, Channel::Down, Channel::Ping]);
        let outcome = self.all_blocked(dropped).await;
        self.row("subscriber not allowed", after, outcome);
        let outcome = self.leased().await;
        self.row("DHCP client, not allowed and allowed", after, outcome);
        let outcome = self.check_pending().await;
        self.row("unknown hosts are listed as pending", after, outcome);
        let outcome = self.all_flow(all(DAVE, up_down)).await;
        self.row("pending host allowed", after, outcome);
        let dropped = all(ERIN, &[Channel::Up, Channel::Down, Channel::Gateway]);
        let outcome = self.all_blocked(dropped).await;
        self.row("ban of an address, node included", after, outcome);
        let outcome = self.all_blocked(all(FRANK, up_down)).await;
        self.row("ban of a network", after, outcome);
        let outcome = self.mixed(all(GINA, up_down), all(GINA, &[Channel::Ping])).await;
        self.row("ban of ICMP only", after, outcome);
        let outcome = self.mixed(all(ALICE, up_down), all(ALICE, &[Channel::Up2])).await;
        self.row("ban of a remote address", after, outcome);
        let outcome = self.rate().await;
        self.row("rate, both ways", after, outcome);
        let outcome = self.mixed(all(KATE, up_down), all(KATE, &[Channel::Ping])).await;
        self.row("firewall rule", after, outcome);
        let outcome = self.all_blocked(all(IVAN, up_down)).await;
        self.row("firewall rules with an alias", after, outcome);
        let outcome = self.mixed(all(LEO, &[Channel::Translated]), all(LEO, &[Channel::Up])).await;
        self.row("source NAT rule", after, outcome);
        step.finish_and_clear();
    }

    fn row(&mut self, what: &'static str, after: bool, outcome: Result<()>) {
        let outcome = end_check(outcome);
        let cell = Some(outcome.map_or_else(|error| format!("{error:#}"), |()| "ok".to_owned()));
        match self.rows.iter_mut().find(|row| row.what == what) {
            Some(row) if after => row.after = cell,
            Some(row) => row.before = cell,
            None if after => self.rows.push(Row { what, before: None, after: cell }),
            None => self.rows.push(Row { what, before: cell, after: None }),
        }
    }

    async fn all_flow(&self, which: impl Iterator<Item = (usize, Channel)>) -> Result<()> {
        for (i, channel) in which {
            self.flows(i, channel).await?;
        }
        Ok(())
    }

    async fn all_blocked(&self, which: impl Iterator<Item = (usize, Channel)>) -> Result<()> {
        for (i, channel) in which {
            self.blocked(i, channel).await?;
        }
        Ok(())
    }

    async fn mixed(
        &self,
        flowing: impl Iterator<Item = (usize, Channel)>,
        blocked: impl Iterator<Item = (usize, Channel)>,
    ) -> Result<()> {
        self.all_flow(flowing).await?;
        self.all_blocked(blocked).await
    }

    /// Waits until packets of a host pass.
    async fn flows(&self, i: usize, channel: Channel) -> Result<()> {
        let before = self.shared().count(i, channel);
        let what = format!("{} passes: {channel:?}", self.host(i).name);
        eventually(&what, TIMEOUT, || async {
            self.endpoints.check()?;
            let more = self.shared().count(i, channel) - before;
            ensure!(more >= 2, "{more} packets");
            Ok(())
        })
        .await
    }

    /// Waits until a host's traffic is blocked while Alice's passes on the same channel, which rules out a stalled lab.
    async fn blocked(&self, i: usize, channel: Channel) -> Result<()> {
        // For the banned remote address, the reference is Alice's traffic to the other one.
        let by = if channel == Channel::Up2 { Channel::Up } else { channel };
        let what = format!("{} is dropped: {channel:?}", self.host(i).name);
        eventually(&what, TIMEOUT, || async {
            let (passed, alice) = (self.shared().count(i, channel), self.shared().count(ALICE, by));
            eventually("alice's traffic passes", TIMEOUT, || async {
                self.endpoints.check()?;
                ensure!(self.shared().count(ALICE, by) >= alice + WITNESSED, "too few packets");
                Ok(())
            })
            .await?;
            let more = self.shared().count(i, channel) - passed;
            ensure!(more == 0, "{more} packets passed");
            Ok(())
        })
        .await
    }

    /// Checks that every running node lists exactly the unknown hosts. After the failover, one of them was seen only by
    /// the former active node.
    async fn check_pending(&mut self) -> Result<()> {
        let want = [ZOE, YANN].map(|i| (self.host(i).address, self.host(i).mac));
        for node in (0..self.cluster.nodes()).map(NodeName) {
            if !self.cluster.is_running(node) {
                continue;
            }
            eventually(&format!("{node} lists the pending hosts"), TIMEOUT, || async {
                let waiting = self.waiting(node).await?;
                let listed: Vec<_> =
                    waiting.iter().map(|w| (w.ip_address, w.mac_address)).collect();
                ensure!(listed == want, "pending: {listed:?}");
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// Checks that an overloaded host is limited to its rate plus the burst.
    async fn rate(&self) -> Result<()> {
        self.shared().enlarge(Some(HENRY));
        let measured = self.measure_rate().await;
        self.shared().enlarge(None);
        measured
    }

    async fn measure_rate(&self) -> Result<()> {
        // Drain the burst before measuring.
        pause(RATE_WINDOW / 3).await;
        let counts = || [Channel::Up, Channel::Down].map(|c| self.shared().count(HENRY, c));
        let (before, since) = (counts(), boottime_now());
        pause(RATE_WINDOW).await;
        let (after, window) = (counts(), boottime_now().since(since));
        for (name, (before, after), bps) in [
            ("up", (before[0], after[0]), RATE.up_bps),
            ("down", (before[1], after[1]), RATE.down_bps),
        ] {
            // Upstream counts one of the two targets; traffic to the other is banned before the policer.
            let bytes = (after - before) * LARGE_PACKET_BYTES;
            let window_us = u64::try_from(window.as_micros())?;
            let allowed = bps * window_us / 8_000_000;
            let most = allowed + allowed / 10 + BURST_BYTES;
            ensure!(
                (allowed / 2..=most).contains(&bytes),
                "{name}: {bytes} bytes in {window:?}, the rate allows {allowed}"
            );
        }
        Ok(())
    }

    /// Kills the active node. The inner result fails if blocked traffic leaked before, during or after the failover.
    async fn take_over(&mut self) -> Result<Result<()>> {
        let owner = self.cluster.owner().await?;
        // From here on the standby knows this host only through replication.
        self.shared().mute(YANN);
        let counts = |run: &Self| BLOCKED.map(|(i, channel)| run.shared().count(i, channel));
        let before = counts(self);
        let step = spinner(self.quiet, "killing the active node");
        Fault::Kill.inject(&mut self.cluster, owner).await?;
        eventually("another node is active", TIMEOUT, || async {
            let status = self.cluster.status().await?;
            let group = status.groups.first().ok_or_else(|| anyhow!("no group"))?;
            ensure!(group.fence == Some(model::Fence::Open), "the fence is shut");
            ensure!(group.owner.as_deref() != Some(&owner.to_string()), "{owner} is still active");
            Ok(())
        })
        .await?;
        step.finish_with_message(format!("killed the active node, {owner}"));
        self.all_flow([ALICE, BOB, DAVE, HENRY].into_iter().map(|i| (i, Channel::Up))).await?;
        self.blocked(CAROL, Channel::Up).await?;
        let after = counts(self);
        let leaked: Vec<String> = BLOCKED
            .iter()
            .zip(before.iter().zip(after))
            .filter(|(_, (before, after))| *before != after)
            .map(|((i, channel), (before, after))| {
                format!("{} {channel:?}: {}", self.host(*i).name, after - before)
            })
            .collect();
        Ok(if leaked.is_empty() { Ok(()) } else { Err(anyhow!("{}", leaked.join(", "))) })
    }

    /// Removes the policy on the new active node.
    async fn remove_policy(&self) -> Result<()> {
        self.allow(CAROL, true).await?;
        self.allow(MONA, true).await?;
        for ban in self.bans() {
            self.ban(ban, false).await?;
        }
        for i in [CAROL, ERIN, FRANK, MONA] {
            self.all_flow([Channel::Up, Channel::Down].map(|c| (i, c)).into_iter()).await?;
        }
        self.flows(GINA, Channel::Ping).await?;
        self.flows(ALICE, Channel::Up2).await?;
        for id in ["from", "to"] {
            self.cluster.request(async |c| c.delete_rule(id).await).await?;
        }
        self.all_flow([Channel::Up, Channel::Down].map(|c| (IVAN, c)).into_iter()).await?;
        let frank = self.host(FRANK).address;
        self.cluster.request(async |c| c.remove_static(frank).await).await?;
        self.blocked(FRANK, Channel::Up).await
    }

    fn table(&self) -> String {
        let mut out = format!("{:<42} {:<8} AFTER FAILOVER\n", "CHECK", "BEFORE");
        for row in &self.rows {
            let cell = |cell: &Option<String>| cell.clone().unwrap_or_else(|| "-".to_owned());
            out += &format!("{:<42} {:<8} {}\n", row.what, cell(&row.before), cell(&row.after));
        }
        out
    }

    fn line(&self, owners: usize, took: Duration) -> String {
        let rows: Vec<_> = self
            .rows
            .iter()
            .map(|r| json!({"check": r.what, "before": r.before, "after": r.after}))
            .collect();
        let failed = self.rows.iter().filter(|r| r.failure().is_some()).count();
        let took_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        json!({"checks": rows, "failed": failed, "owners_on_wire_max": owners, "took_ms": took_ms})
            .to_string()
    }
}
