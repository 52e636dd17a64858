//! `lab n-plus-one`: three data nodes without a witness serve two groups. The active nodes are killed in turn, and each
//! time the spare node must take over while the other group notices nothing. At the end two nodes fail.

use crate::access::checks::Checks;
use crate::lab::cluster::{Cluster, GROUP, NodeName, Profile, Settings, eventually};
use crate::lab::subscribers::{Mark, Plan, Subscribers, Tagging};
use crate::lab::topology::Topology;
use crate::lab::two_groups::{self, HOLD_DOWN_S, OTHER, OTHER_ACCESS, groups, is_other, owned};
use crate::lab::wire::{Scope, Watcher};
use crate::scenario::{Lab, WARM_UP};
use anyhow::{Context as _, Result, ensure};
use api::types::{ClusterStatus, ExtendHoldRequest};
use dataplane::boottime_now;
use serde_json::json;
use std::time::Duration;

const NODES: usize = 3;
/// Number of PPPoE and of DHCP subscribers. All of them are measured, and a third belong to the second group.
const EACH: usize = 6;
/// A takeover may last this much longer than the quorum lease of the killed node.
const TAKEOVER_MAX: Duration = Duration::from_millis(300);
/// Timeout for a restarted node to become eligible and lead. After transfers that failed while the node was down, the
/// leader waits for up to 30 s.
const REJOIN_MAX: Duration = Duration::from_secs(75);
/// Timeout for a group to be forwarded again.
const RESUME_MAX: Duration = Duration::from_secs(15);
/// Timeout for the holds, which begin when a voter has been silent for a minute.
const HOLDS_MAX: Duration = Duration::from_secs(90);

/// Command-line options of the scenario.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct NPlusOneArgs {
    /// Number of kills of an active node. Six give each node each role.
    #[arg(long, value_name = "N", default_value_t = 6)]
    pub kills: usize,
    /// Timer profile of the cluster.
    #[arg(long, value_enum, default_value_t)]
    pub profile: Profile,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// One of the two groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Group {
    First,
    Second,
}

impl Group {
    fn name(self) -> &'static str {
        match self {
            Self::First => GROUP,
            Self::Second => OTHER,
        }
    }

    fn other(self) -> Self {
        match self {
            Self::First => Self::Second,
            Self::Second => Self::First,
        }
    }

    /// Returns the indexes of its subscribers.
    fn subscribers(self) -> impl Iterator<Item = usize> {
        (0..2 * EACH).filter(move |i| is_other(*i) == (self == Self::Second))
    }
}

/// The role of each node.
#[derive(Clone, Copy, Debug)]
struct Roles {
    first: NodeName,
    second: NodeName,
    spare: NodeName,
}

impl Roles {
    /// Returns the roles after the active node of `group` has failed and come back.
    fn after_failure(self, group: Group) -> Self {
        match group {
            Group::First => Self { first: self.spare, spare: self.first, ..self },
            Group::Second => Self { second: self.spare, spare: self.second, ..self },
        }
    }
}

/// The effect of a fault on the subscribers of one group.
#[derive(Default)]
struct Outage {
    longest_gap: Duration,
    lost_probes: u64,
}

struct Run {
    /// The lab's own watcher has the first group.
    second_watcher: Watcher,
    lab: Lab,
    roles: Roles,
    gap_max: Duration,
}

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if a check fails, or on a lab error.
pub async fn run(args: NPlusOneArgs) -> Result<()> {
    let started = boottime_now();
    let mut checks = Checks::new(args.json);
    let mut run = Run::start(args).await?;
    for group in [Group::First, Group::Second].into_iter().cycle().take(args.kills) {
        let name = format!("{} takes over {}", run.roles.spare, group.name());
        checks.note("kill", &name, run.kill_active(group).await);
        run.restart_spare().await?;
    }
    checks.note("kill", "the spare's failure costs no packet", run.kill_spare().await);
    checks.note("quorum", "a second failure spares the last node's group", run.kill_second().await);
    checks.note("quorum", "an operator resumes the other group there", run.resume_first().await);
    for (group, watcher) in [(GROUP, &run.lab.watcher), (OTHER, &run.second_watcher)] {
        checks.note("wire", &format!("{group} has one active node"), judge_wire(watcher));
    }
    checks.report(boottime_now().since(started))
}

fn judge_wire(watcher: &Watcher) -> Result<String> {
    watcher.check()?;
    let senders = watcher.owners_max();
    ensure!(senders == 1, "{senders} nodes sent from the virtual MAC address at once");
    let report = watcher.frame_report();
    report.verdict()?;
    Ok(format!("{} frames", report.tally.legal.values().sum::<u64>()))
}

impl Run {
    async fn start(args: NPlusOneArgs) -> Result<Self> {
        // The lab network has been built with a witness as its last node.
        let topology = Topology { nodes: NODES };
        topology.add_data_ports(NODES - 1)?;
        two_groups::add_routes()?;
        let settings = Settings {
            profile: args.profile,
            has_witness: false,
            more_access: OTHER_ACCESS,
            adjust: two_groups::adjust,
            ..Settings::plain(EACH, 3600, "policer")?
        };
        let cluster = Cluster::start(topology, settings).await?;
        let roles = Roles { first: NodeName(0), second: NodeName(1), spare: NodeName(2) };
        two_groups::set(&cluster, "hold_down_s", json!(HOLD_DOWN_S)).await?;
        owned(&cluster, [roles.first, roles.second]).await?;
        // Once the roles have rotated, a preferred node may be busy with the other group.
        two_groups::set(&cluster, "preferred", json!([])).await?;

        let watcher = Watcher::start_for(NODES, Scope::OneOfSeveral { slot: 0 })?;
        let second_watcher = Watcher::start_for(NODES, Scope::OneOfSeveral { slot: 1 })?;
        let plan = Plan { tagging: Tagging::Mixed, ..Plan::new(EACH, EACH) };
        let lab = Lab { watcher, subscribers: Subscribers::start(plan)?, cluster };
        lab.connect_subscribers(EACH, EACH, args.json).await?;
        let run = Self { second_watcher, lab, roles, gap_max: args.profile.lease() + TAKEOVER_MAX };
        run.wait_for_spare().await?;
        Ok(run)
    }

    /// Waits until all nodes are eligible, and the Raft leadership has moved to the one without a group.
    async fn wait_for_spare(&self) -> Result<()> {
        let cluster = &self.lab.cluster;
        let spare = Some(self.roles.spare.to_string());
        let is_settled =
            |status: &ClusterStatus| cluster.is_ready(status) && status.leader == spare;
        cluster.wait("the spare is eligible, and leads", REJOIN_MAX, is_settled).await?;
        Ok(())
    }

    /// Starts the killed node again. Without `preempt`, its group must not return.
    async fn restart_spare(&mut self) -> Result<()> {
        self.lab.cluster.ensure_running(self.roles.spare)?;
        self.wait_for_spare().await?;
        owned(&self.lab.cluster, [self.roles.first, self.roles.second]).await?;
        Ok(())
    }

    /// Begins a measurement, once every session carries traffic.
    async fn mark(&self) -> Result<Mark> {
        self.lab.flowing(boottime_now() + WARM_UP).await?;
        Ok(self.lab.subscribers.mark())
    }

    /// Returns the outage of a group since `mark`. Fails if one of its sessions has ended.
    fn outage(&self, group: Group, mark: &Mark) -> Result<Outage> {
        let (up, down) = self.lab.subscribers.gaps(mark);
        let mut outage = Outage::default();
        for i in group.subscribers() {
            ensure!(self.lab.subscribers.is_kept(mark, i), "subscriber {i} lost its session");
            for gaps in [&up, &down] {
                let gap = gaps.get(i).context("a subscriber was offline before the fault")?;
                outage.longest_gap = outage.longest_gap.max(gap.silence);
                outage.lost_probes += gap.lost;
            }
        }
        Ok(outage)
    }

    /// Fails if a group has lost a session or a probe since `mark`.
    fn ensure_undisturbed(&self, group: Group, mark: &Mark) -> Result<()> {
        let lost = self.outage(group, mark)?.lost_probes;
        ensure!(lost == 0, "{} lost {lost} probes", group.name());
        Ok(())
    }

    /// Waits until every session of a group has carried traffic in both directions after `delay` from now.
    async fn flowing(&self, group: Group, delay: Duration) -> Result<()> {
        let since = boottime_now() + delay;
        let what = format!("{} carries traffic", group.name());
        eventually(&what, delay + RESUME_MAX, || async {
            let silent = self.lab.subscribers.silent(since);
            ensure!(!group.subscribers().any(|i| silent.contains(&i)), "{silent:?} are silent");
            Ok(())
        })
        .await
    }

    /// Kills the active node of a group, which must move to the spare.
    async fn kill_active(&mut self, group: Group) -> Result<String> {
        let mark = self.mark().await?;
        self.roles = self.roles.after_failure(group);
        let killed = self.roles.spare;
        self.lab.cluster.kill(killed)?;
        owned(&self.lab.cluster, [self.roles.first, self.roles.second]).await?;
        self.lab.flowing(boottime_now()).await?;

        self.ensure_undisturbed(group.other(), &mark)?;
        let gap = self.outage(group, &mark)?.longest_gap;
        ensure!(gap <= self.gap_max, "the gap was {gap:?}, more than {:?}", self.gap_max);
        Ok(format!("killed {killed}, gap {} ms", gap.as_millis()))
    }

    /// Kills the spare, which is the Raft leader, and waits until both active nodes have a hold.
    async fn kill_spare(&mut self) -> Result<String> {
        let mark = self.mark().await?;
        self.lab.cluster.kill(self.roles.spare)?;
        eventually("both groups have a hold", HOLDS_MAX, || async {
            for group in groups(&self.lab.cluster).await? {
                ensure!(group.hold.is_some(), "{} has none", group.name);
            }
            Ok(())
        })
        .await?;
        self.lab.flowing(boottime_now()).await?;
        self.ensure_undisturbed(Group::First, &mark)?;
        self.ensure_undisturbed(Group::Second, &mark)?;
        Ok("both groups have a hold".to_owned())
    }

    /// Kills the first group's active node while the spare is down. That costs the quorum.
    async fn kill_second(&mut self) -> Result<String> {
        let mark = self.mark().await?;
        self.lab.cluster.kill(self.roles.first)?;
        // Without its hold, the last node would stop after one quorum lease.
        self.flowing(Group::Second, 3 * self.gap_max).await?;
        self.ensure_undisturbed(Group::Second, &mark)?;
        let gap = self.outage(Group::First, &mark)?.longest_gap;
        ensure!(gap > self.gap_max, "{GROUP} is forwarded without a quorum");
        Ok(String::new())
    }

    /// Runs `bngctl group hold extend` for the first group on the last node.
    async fn resume_first(&self) -> Result<String> {
        let mark = self.lab.subscribers.mark();
        let client = self.lab.cluster.client(self.roles.second).with_timeout(RESUME_MAX);
        // The node refuses until it has missed the port probes of the killed node.
        eventually("the last node accepts the hold", RESUME_MAX, || async {
            Ok(client.extend_hold(GROUP, ExtendHoldRequest { duration_s: 600 }).await?)
        })
        .await?;
        self.flowing(Group::First, Duration::ZERO).await?;
        let gap = self.outage(Group::First, &mark)?.longest_gap;
        self.ensure_undisturbed(Group::Second, &mark)?;
        Ok(format!("all sessions kept, after {} ms", gap.as_millis()))
    }
}
