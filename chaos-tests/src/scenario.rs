//! Shared scenario steps: start a cluster, connect subscribers, inject a fault and measure the outage.

pub use crate::lab::cluster::DATA_NODES;
use crate::lab::cluster::{Cluster, NodeName, Settings, eventually, pause};
use crate::lab::faults::Fault;
use crate::lab::outcome::end_check;
use crate::lab::probe::{Gap, Percentiles};
use crate::lab::subscribers::{Kept, Plan, Subscribers};
use crate::lab::wire::Watcher;
use crate::lab::{cluster, topology};
use anyhow::{Result, anyhow, ensure};
use dataplane::boottime_now;
use indicatif::{ProgressBar, ProgressStyle};
use model::Tick;
use std::fmt;
use std::time::Duration;

/// Timeout for all probed sessions to carry traffic again after a fault.
const RECOVER: Duration = Duration::from_secs(15);
/// Timeout for a node to become a standby again after a fault.
const REJOIN: Duration = Duration::from_secs(30);
/// A restarted node replays each login and compares each session with its kernel. A debug build that shares two cores
/// with the rest of the lab takes about 3 ms for both.
const REJOIN_PER_SESSION: Duration = Duration::from_millis(5);
/// Timeout for probing every session.
const PROBE_ALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Further time for each session: two rounds at 4,000 probes a second, since a stall of the host can lose a probe.
const PROBE_ALL_PER_SESSION: Duration = Duration::from_micros(500);
/// Probing time before a fault, so that every session has carried traffic.
pub(crate) const WARM_UP: Duration = Duration::from_millis(400);
/// Duration of the `pause` fault.
const PAUSE: Duration = Duration::from_secs(5);

/// A running lab. Dropping it stops processes and threads; [`topology::clean`] removes the rest.
pub struct Lab {
    /// Declared first so that it is dropped before the nodes that it monitors.
    pub watcher: Watcher,
    /// The subscribers.
    pub subscribers: Subscribers,
    /// The nodes.
    pub cluster: Cluster,
}

/// Fails if any check failed. The error names each one, because CI often keeps only the last line of a run.
///
/// # Errors
/// The failed checks and their reasons.
pub(crate) fn judge<S: fmt::Display>(checks: &[(S, Option<String>)]) -> Result<()> {
    let mut failed = Vec::new();
    for (what, error) in checks {
        if let Some(error) = error {
            failed.push(format!("{what}: {error}"));
        }
    }
    ensure!(
        failed.is_empty(),
        "{} of {} checks failed: {}",
        failed.len(),
        checks.len(),
        failed.join("; ")
    );
    Ok(())
}

/// One measured fault.
#[derive(Clone, Debug)]
pub struct Measured {
    /// The node that was active.
    pub node: NodeName,
    /// Whether that node was also the Raft leader.
    pub led: bool,
    /// Upstream outage of each measured session.
    pub up: Vec<Gap>,
    /// Downstream outage of each measured session.
    pub down: Vec<Gap>,
    /// Session survival counts.
    pub kept: Kept,
    /// Time from the end of the fault until the cluster was healthy.
    pub recovery: Duration,
}

impl Measured {
    /// Outage percentiles over all measured sessions and both directions.
    #[must_use]
    pub fn gap(&self) -> Percentiles {
        Percentiles::of_gaps(&[&self.up, &self.down])
    }
}

impl Lab {
    /// Starts the cluster and connects all subscribers.
    ///
    /// # Errors
    /// The first failure.
    pub async fn start_plain(
        plan: Plan,
        shaper: &'static str,
        lease_s: u32,
        quiet: bool,
    ) -> Result<Self> {
        Self::start_connected(plan, Settings::plain(plan.pppoe, lease_s, shaper)?, quiet).await
    }

    /// Like [`Lab::start_plain`], with custom cluster settings.
    ///
    /// # Errors
    /// The first failure.
    pub async fn start_connected(plan: Plan, settings: Settings, quiet: bool) -> Result<Self> {
        let lab = Self::start(plan, settings, quiet).await?;
        lab.connect_subscribers(plan.pppoe, plan.dhcp, quiet).await?;
        Ok(lab)
    }

    /// Like [`Lab::start_connected`], but connects no subscribers.
    ///
    /// # Errors
    /// The first failure.
    pub async fn start(plan: Plan, settings: Settings, quiet: bool) -> Result<Self> {
        let step = spinner(quiet, "cluster: starting 2 data nodes and a witness");
        let cluster =
            Cluster::start(topology::Topology { nodes: DATA_NODES + 1 }, settings).await?;
        step.finish_with_message("cluster: up with an active node, a standby and a witness");
        let watcher = Watcher::start(DATA_NODES)?;
        let subscribers = Subscribers::start(plan)?;
        Ok(Self { watcher, subscribers, cluster })
    }

    /// Connects the first `pppoe` and `dhcp` subscribers that are not yet up, and waits until they carry traffic.
    ///
    /// # Errors
    /// Fails if a subscriber does not connect in time.
    pub async fn connect_subscribers(&self, pppoe: usize, dhcp: usize, quiet: bool) -> Result<()> {
        let total = u64::try_from(pppoe + dhcp)?;
        let bar = if quiet { ProgressBar::hidden() } else { ProgressBar::new(total) };
        bar.set_style(ProgressStyle::with_template("subscribers: {bar:40} {pos}/{len} {msg}")?);
        // The subscribers are numbered with all PPPoE ones first.
        let first_dhcp = self.subscribers.plan().pppoe;
        for i in (0..pppoe).chain(first_dhcp..first_dhcp + dhcp) {
            if self.subscribers.shared().seen[i].address().is_none() {
                self.subscribers.connect(i);
            }
        }
        let within = Duration::from_secs(60) + Duration::from_millis(10) * u32::try_from(total)?;
        eventually("all subscribers are up", within, || async {
            self.subscribers.check()?;
            let (pppoe_up, dhcp_up) = self.subscribers.up();
            bar.set_position(u64::try_from(pppoe_up + dhcp_up)?);
            let are_all_up = pppoe_up == pppoe && dhcp_up == dhcp;
            ensure!(are_all_up, "{pppoe_up} PPPoE and {dhcp_up} DHCP are up");
            Ok(())
        })
        .await?;
        bar.finish_with_message("up");
        self.subscribers.probe(true);
        self.wait_ready(Duration::from_secs(20)).await?;
        end_check(self.flowing(boottime_now()).await)
    }

    /// Waits until every probed session has carried traffic in both directions after `since`.
    ///
    /// # Errors
    /// Fails if a session carries no traffic.
    pub async fn flowing(&self, since: Tick) -> Result<()> {
        eventually("every probed session carries traffic in both directions", RECOVER, || async {
            ensure!(self.subscribers.all_flowing(since), "{}", self.describe_silence(since));
            Ok(())
        })
        .await
    }

    /// Waits until every session carries traffic in both directions, including those not probed continuously.
    ///
    /// # Errors
    /// Fails if a session carries no traffic.
    pub async fn probe_all(&self) -> Result<()> {
        let since = boottime_now();
        let sessions = u32::try_from(self.subscribers.plan().total())?;
        self.subscribers.probe_all(true);
        let outcome = eventually(
            "every session carries traffic in both directions",
            PROBE_ALL_TIMEOUT + PROBE_ALL_PER_SESSION * sessions,
            || async {
                let silent = self.subscribers.silent(since);
                let first = &silent[..silent.len().min(10)];
                ensure!(silent.is_empty(), "{} are silent, such as {first:?}", silent.len());
                Ok(())
            },
        )
        .await;
        self.subscribers.probe_all(false);
        outcome
    }

    /// Says how many of the probed sessions have carried no traffic after `since`.
    fn describe_silence(&self, since: Tick) -> String {
        let online: Vec<_> = self.subscribers.probed().filter(|s| s.address().is_some()).collect();
        let up = online.iter().filter(|s| s.up.last() <= since).count();
        let down = online.iter().filter(|s| s.down.last() <= since).count();
        format!("no traffic: {up} upstream, {down} downstream, of {} sessions", online.len())
    }

    /// Waits until the cluster is healthy.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn wait_ready(&self, within: Duration) -> Result<()> {
        self.cluster.wait("the cluster is healthy", within, |s| self.cluster.is_ready(s)).await?;
        Ok(())
    }

    /// Injects `fault` on the active node, measures the outage, heals the fault and waits for a healthy cluster.
    ///
    /// # Errors
    /// Fails if the sessions do not flow again or the cluster does not recover.
    pub async fn measure(&mut self, fault: Fault) -> Result<Measured> {
        let node = self.cluster.owner().await?;
        // Sessions must survive from the first mark on, but gaps count only from the second.
        let before_warm_up = self.subscribers.mark();
        self.flowing(boottime_now() + WARM_UP).await?;
        let after_warm_up = self.subscribers.mark();
        let leader = self.cluster.status().await?.leader;
        let led = leader.is_some_and(|leader| leader == node.to_string());

        let injected_at = boottime_now();
        fault.inject(&mut self.cluster, node).await?;
        // The kernel of a dead daemon forwards until its fence expires, so only traffic after the ownership change
        // proves that the new active node works.
        let new_owner = self.changed_owner(node, RECOVER).await;
        self.flowing(boottime_now())
            .await
            .map_err(|e| e.context(format!("after {fault} of {node}")))?;
        new_owner?;
        if fault == Fault::Pause {
            pause(PAUSE.saturating_sub(boottime_now().since(injected_at))).await;
        }
        let (up, down) = self.subscribers.gaps(&after_warm_up);

        let healed_at = boottime_now();
        fault.heal(&mut self.cluster, node)?;
        let sessions = u32::try_from(self.subscribers.plan().total())?;
        self.wait_ready(REJOIN + REJOIN_PER_SESSION * sessions).await?;
        let recovery = boottime_now().since(healed_at);
        self.probe_all().await?;
        let kept = self.subscribers.kept(&before_warm_up);
        end_check(Ok(Measured { node, led, up, down, kept, recovery }))
    }

    async fn changed_owner(&self, from: NodeName, within: Duration) -> Result<NodeName> {
        eventually("another node is active", within, || async {
            let status = self.cluster.status().await?;
            let group = status.groups.first().ok_or_else(|| anyhow!("no group"))?;
            ensure!(group.fence == Some(model::Fence::Open), "the fence is not open: {group:?}");
            let owner = self.cluster.by_name(group.owner.as_deref().unwrap_or_default())?;
            ensure!(owner != from, "{from} is still active");
            Ok(owner)
        })
        .await
    }
}

/// Returns a progress spinner, hidden if `quiet`.
#[must_use]
pub fn spinner(quiet: bool, text: &str) -> ProgressBar {
    let bar = if quiet { ProgressBar::hidden() } else { ProgressBar::new_spinner() };
    bar.set_message(text.to_owned());
    bar.enable_steady_tick(Duration::from_millis(100));
    bar
}

/// Formats the cluster status as a table.
#[must_use]
pub fn cluster_table(status: &api::types::ClusterStatus) -> String {
    let mut out = String::from("NODE  ROLE     RAFT      REVISION  STATE    FENCE  PROGRAMMED\n");
    let group = status.groups.first();
    for node in &status.nodes {
        let role = match node.role {
            model::NodeRole::Data => "data",
            model::NodeRole::Witness => "witness",
        };
        let applied = or_dash(node.applied);
        let in_group = group.and_then(|g| g.nodes.iter().find(|n| n.name == node.name));
        let is_active = group.is_some_and(|g| g.owner.as_deref() == Some(&node.name));
        let fence = match in_group.and_then(|n| n.fence) {
            Some(model::Fence::Open) => "open",
            Some(model::Fence::Shut) => "shut",
            None => "-",
        };
        let programmed = or_dash(in_group.and_then(|n| n.programmed_revision));
        let state = match node.role {
            _ if is_active => "active",
            model::NodeRole::Data => "standby",
            model::NodeRole::Witness => "-",
        };
        out += &format!(
            "{:<5} {role:<8} {:<9} {applied:<9} {state:<8} {fence:<6} {programmed}\n",
            node.name,
            node.raft_state.to_string()
        );
    }
    let epoch = group.map_or(0, |g| g.epoch.0);
    out + &format!(
        "cluster {}, group {} at epoch {epoch}, revision {}\n",
        status.cluster_id,
        cluster::GROUP,
        status.revision
    )
}

/// Formats a table cell that may have no value.
fn or_dash(value: Option<impl fmt::Display>) -> String {
    match value {
        Some(value) => value.to_string(),
        None => "-".to_owned(),
    }
}
