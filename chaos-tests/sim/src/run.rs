//! One run: the cluster forms, suffers the faults of a plan, and must then recover.

use crate::availability::{self, Reference};
use crate::billing::{self, Billing};
use crate::checks::Checks;
use crate::cluster::Cluster;
use crate::scenario::Plan;
use crate::site::{Node, Site};
use crate::subscribers::Subscribers;
use crate::writes::{self, Writes};
use crate::{accounting, lac};
use anyhow::{Context as _, Result, ensure};
use context::settings::RUNNING;
use model::{Collection, Revision, UnixMs};
use platform::Bug;
use raft_store::{Command, DocKey, DocumentOp, Expect, State};
use rand_pcg::Pcg64;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// 2027-01-01, 00:00 UTC.
const MIDNIGHT: UnixMs = UnixMs(1_798_761_600_000);
/// Once the faults have ended, all groups must forward and writes must work within this time.
const RECOVERY_MAX: Duration = Duration::from_secs(2);
/// The longest pause of a store that has failed repeatedly, and one more test of its disk.
const REOPEN_MAX: Duration = Duration::from_millis(8_500);
const LOGIN_TIMEOUT: Duration = Duration::from_secs(3);
/// Limit for everything else that the run waits for. A store that failed repeatedly pauses for 8 s.
const PATIENCE: Duration = Duration::from_secs(20);
/// The client gives up a request after a minute, and avoids a silent server for half of one.
const ACCOUNTING_MAX: Duration = Duration::from_secs(90);
/// A call whose CDN a failover has lost ends when its LCP echoes fail. That takes five intervals of 30 s: one that may
/// still have traffic, one until the first echo, and one for each of three echoes.
const STALE_CALL_MAX: Duration = Duration::from_secs(160);
/// After an action with at least this pause, a random run waits until the service is as good as it can be. Shorter pauses
/// let the next fault hit a failover in progress.
const SETTLING_PAUSE_MS: u64 = 300;
/// The faults of a random run stay for this long after the last action: enough for a hold to start.
const LAST_PAUSE_MS: u64 = 1_600;
/// Terms and epochs must stand still for this long at the end.
const STEADY: Duration = Duration::from_secs(1);

pub(crate) struct Run {
    pub(crate) cluster: Cluster,
    pub(crate) checks: Checks,
    /// The time from the end of the faults until the service was back.
    pub(crate) recovery: Duration,
    subscribers: Subscribers,
    writes: Writes,
    billing: Billing,
    reference: Reference,
    /// Whether writes are sent and subscribers come and go.
    is_loaded: bool,
    rng: Pcg64,
}

impl Run {
    pub(crate) fn new(plan: &Plan, bug: Option<Bug>, seed: u64, mut rng: Pcg64) -> Result<Self> {
        let wall = UnixMs(MIDNIGHT.0 - plan.midnight_ms);
        Ok(Self {
            cluster: Cluster::new(plan.site, wall, bug, &mut rng)?,
            checks: Checks::default(),
            recovery: Duration::ZERO,
            subscribers: Subscribers::new(&plan.site, seed),
            writes: Writes::default(),
            billing: Billing::default(),
            reference: Reference::default(),
            is_loaded: false,
            rng,
        })
    }

    /// Carries out the plan.
    ///
    /// # Errors
    /// The first violation.
    pub(crate) fn execute(&mut self, plan: &Plan) -> Result<()> {
        (self.reference.slack, self.checks.slack) = (plan.slack(), plan.slack());
        self.form()?;
        if plan.needs_two_paths {
            self.wait("the data nodes have two paths", PATIENCE, Self::has_all_paths)?;
            self.reference.on_core =
                plan.site.founders().filter(|n| !plan.site.is_witness(*n)).collect();
        }
        self.is_loaded = true;
        let mut victims = BTreeSet::new();
        for &(action, pause_ms) in &plan.steps {
            victims.extend(action.victims(&self.cluster));
            if victims.len() > 1 {
                self.billing.on_memory_lost();
            } else if action.is_unplanned() {
                self.billing.on_fault(self.cluster.now);
            }
            if action.is_unplanned() {
                self.subscribers.lac.on_fault(self.cluster.now);
            }
            self.checks.on_action();
            self.cluster.apply(action);
            self.reference.on_action(&self.cluster);
            self.pause(pause_ms, plan.waits_for_service && pause_ms >= SETTLING_PAUSE_MS)?;
        }
        if plan.waits_for_service {
            self.pause(LAST_PAUSE_MS, true)?;
        }
        self.recover()?;
        let gap = self.checks.longest_gap;
        ensure!(
            plan.gap_max.is_none_or(|most| gap <= most),
            "a group was not forwarded for {gap:?}"
        );
        self.connect_calls(true)?;
        self.settle()
    }

    fn pause(&mut self, ms: u64, waits_for_service: bool) -> Result<()> {
        (0..ms).try_for_each(|_| self.step())?;
        // The reference ends the run if this takes too long.
        while waits_for_service && !self.reference.is_met() {
            self.step()?;
        }
        Ok(())
    }

    /// Forms the cluster and brings the subscribers online.
    fn form(&mut self) -> Result<()> {
        let site = self.cluster.site;
        site.founders().for_each(|node| self.cluster.start(node));
        let founders = site.founders().count();
        self.wait("the daemons start", PATIENCE, |run| run.cluster.members().count() == founders)?;
        let bootstrap = site.bootstrap()?;
        let members: BTreeMap<_, _> = bootstrap.nodes.iter().map(|n| (n.id, n.raft_addr)).collect();
        self.cluster.spawn(Node(0), |member| async move {
            drop(member.context.store.initialize(members).await);
        });
        self.wait("a leader is elected", PATIENCE, |run| run.cluster.leader().is_some())?;
        self.cluster.propose(Command::Bootstrap(Box::new(bootstrap)));
        self.wait("all groups are forwarded", PATIENCE, Self::is_forwarding)?;
        self.cluster.propose(configuration(&site));
        self.wait("all nodes have the configuration", PATIENCE, |run| {
            let has_it = |state: &State| state.document(Collection::Config, RUNNING).is_some();
            run.cluster.members().all(|(_, member)| has_it(&member.context.store.state()))
        })?;
        self.subscribers.connect(&self.cluster, false)?;
        self.wait("the subscribers are online", PATIENCE, |run| run.subscribers.are_online(false))?;
        self.connect_calls(false)
    }

    /// Brings the L2TP subscribers online, and waits until LAC and cluster agree on their calls.
    fn connect_calls(&mut self, all: bool) -> Result<()> {
        let since = self.cluster.now;
        self.subscribers.place_calls(&self.cluster, all)?;
        loop {
            let may_be_stale = self.subscribers.lac.may_have_lost_message(&self.cluster);
            let limit = if may_be_stale { STALE_CALL_MAX } else { PATIENCE };
            let result = self.subscribers.check_calls(&self.cluster, all);
            if result.is_ok() || self.cluster.now >= since + limit {
                return result.with_context(|| format!("after {limit:?}"));
            }
            self.pause(20, false)?;
        }
    }

    /// Ends the faults, and waits for the service and for new logins.
    fn recover(&mut self) -> Result<()> {
        self.checks.on_action();
        self.cluster.heal();
        self.reference.on_action(&self.cluster);
        let (healed, limit) = (self.cluster.now, RECOVERY_MAX + self.checks.slack);
        // Writes need a majority of working stores. Forwarding gets no more time for that.
        self.checks.in_service_from = Some(healed + limit);
        self.wait("most stores reopen", REOPEN_MAX, |run| {
            let failed = run.cluster.members().filter(|(_, m)| m.context.store.failure().is_some());
            2 * failed.count() < run.cluster.site.founders().count()
        })?;
        self.wait("the service is back", limit, |run| {
            run.is_forwarding() && run.writes.work_since(healed)
        })?;
        self.recovery = self.cluster.now - healed;
        self.is_loaded = false;
        // A login that a failover interrupts waits for the client's timeout.
        for _ in 0..2 {
            self.subscribers.connect(&self.cluster, true)?;
            let timeout = self.cluster.now + LOGIN_TIMEOUT;
            while !self.subscribers.are_online(true) && self.cluster.now < timeout {
                self.step()?;
            }
        }
        ensure!(self.subscribers.are_online(true), "new subscribers cannot log in");
        Ok(())
    }

    /// Waits until all nodes have caught up and nothing changes any more, and checks the result.
    fn settle(&mut self) -> Result<()> {
        self.wait("all nodes catch up", PATIENCE, Self::has_converged)?;
        self.billing.on_recovered(&self.cluster);
        let since = self.cluster.now;
        self.wait("terms and epochs stand still", PATIENCE, |run| {
            let is_steady =
                run.cluster.now >= run.checks.changed_at.max(since) + STEADY + run.checks.slack / 4;
            is_steady && run.is_forwarding() && run.has_converged()
        })?;
        // Not earlier: a client repeats a renewal that a failover has lost only after minutes.
        let since = self.cluster.now;
        self.subscribers.renew(&self.cluster)?;
        self.wait("all leases are renewed", PATIENCE, |run| {
            run.subscribers.have_renewed(since) && run.has_converged()
        })?;
        self.wait("all accounting records are delivered", ACCOUNTING_MAX, |run| {
            run.cluster.state.accounting_len() == 0 && run.has_converged()
        })?;
        self.checks.states(&self.cluster, &self.writes)?;
        self.writes.check(&self.cluster.state, Node(0), Revision(u64::MAX))?;
        self.subscribers.check(&self.cluster)?;
        self.subscribers.check_calls(&self.cluster, true)?;
        self.billing.check(&self.cluster)
    }

    fn is_forwarding(&self) -> bool {
        self.cluster.site.group_ids().all(|group| self.cluster.forwarding(group).next().is_some())
    }

    fn has_all_paths(&self) -> bool {
        let site = self.cluster.site;
        let nodes = site.founders().count();
        let paths = (nodes - 1) + (nodes - usize::from(site.witnesses) - 1);
        self.cluster.members().filter(|(node, _)| !site.is_witness(*node)).all(|(_, member)| {
            let statuses = member.context.lease.paths().statuses(&self.cluster.state);
            statuses.iter().filter(|status| status.up).count() == paths
        })
    }

    /// Returns whether every node is a working voter, and has applied and programmed the newest revision.
    fn has_converged(&self) -> bool {
        let (nodes, newest) = (self.cluster.machines.len(), self.cluster.state.applied());
        let converged = self.cluster.members().filter(|(_, member)| {
            let context = &member.context;
            let status = context.store.status();
            matches!(&status.borrow().membership.voters[..], [voters] if voters.len() == nodes)
                && context.store.failure().is_none()
                && context.store.state().applied() == newest
                && context.programmed.as_ref().is_none_or(|at| *at.borrow() == newest)
        });
        converged.count() == nodes
    }

    fn wait(
        &mut self,
        what: &str,
        within: Duration,
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<()> {
        let deadline = self.cluster.now + within;
        while !is_done(self) {
            ensure!(self.cluster.now < deadline, "not within {within:?}: {what}");
            self.step()?;
        }
        tracing::warn!("{what}");
        Ok(())
    }

    fn step(&mut self) -> Result<()> {
        self.cluster.step()?;
        crate::trace::set_time(self.cluster.now);
        let Self { cluster, checks, subscribers, writes, billing, reference, rng, .. } = self;
        let every = |ms| cluster.now.as_millis().is_multiple_of(ms);
        checks.fences(cluster)?;
        subscribers.step(cluster)?;
        if self.is_loaded && every(writes::INTERVAL_MS) {
            writes.send(cluster, rng);
        }
        if self.is_loaded && every(availability::INTERVAL_MS) {
            reference.check(cluster, subscribers, writes)?;
        }
        if self.is_loaded && every(100) {
            subscribers.churn(cluster, rng)?;
        }
        if self.is_loaded && every(70) && cluster.site.has_lac {
            subscribers.churn_calls(cluster)?;
        }
        if every(billing::INTERVAL_MS) {
            billing.forward(cluster, subscribers);
            admit_spare(cluster)?;
        }
        if every(20) {
            checks.stability(cluster)?;
        }
        if every(1_000) {
            checks.states(cluster, writes)?;
        }
        Ok(())
    }
}

/// Returns the command that commits the site's configuration.
fn configuration(site: &Site) -> Command {
    let mut config = json!({"radius": accounting::configuration()});
    if site.has_lac {
        config["l2tp"] = lac::configuration();
    }
    let (collection, key) = (Collection::Config, DocKey::Named(RUNNING.into()));
    let value = json!({"config": config}).to_string().into_bytes();
    Command::Documents(vec![DocumentOp::Put { collection, key, value, expect: Expect::Any }].into())
}

/// Adds a running daemon to the cluster if it is not a member yet.
fn admit_spare(cluster: &Cluster) -> Result<()> {
    let is_new = |node: &Node| cluster.state.node(node.id()).is_none();
    if let Some(node) = cluster.members().map(|(node, _)| node).find(is_new)
        && cluster.state.cluster_id().is_some()
    {
        cluster.propose(Command::PutNode(cluster.site.record(node)?));
    }
    Ok(())
}
