//! Everything that runs out: addresses, port blocks, sessions, disk space, certificates, API keys and backups.
//!
//! Each is a [`Resource`] with an amount that is left, a deadline, or both. One rule, [`Resource::problem`], decides when
//! it needs an operator, and the metrics report the same list. Those of the cluster follow from the replicated state,
//! and are judged at every status request. Each node judges its own in the background.

mod credentials;
mod customers;
mod deadlines;
mod node;
mod pools;
mod supply;
#[cfg(test)]
mod tests;

use api::types::problem::{CheckResult, HealthCheck, Problem};
use api::types::timestamp;
use context::NodeContext;
use gateway::member::Member;
use model::UnixMs;
use raft_store::State;
use std::collections::BTreeSet;

const HOUR_S: u64 = 3600;
const DAY_S: u64 = 24 * HOUR_S;

/// The kind of a [`Resource`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Sessions,
    PppoeSessionIds,
    Addresses,
    PortBlocks,
    Prefixes,
    /// The room for further customers.
    Customers,
    Backup,
    Confirmation,
    Certificate,
    ApiKey,
    Disk,
    Flows,
}

impl Kind {
    /// Returns the name in metrics.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Sessions => "sessions",
            Self::PppoeSessionIds => "pppoe_session_ids",
            Self::Addresses => "addresses",
            Self::PortBlocks => "port_blocks",
            Self::Prefixes => "prefixes",
            Self::Customers => "customers",
            Self::Backup => "backup",
            Self::Confirmation => "confirmation",
            Self::Certificate => "certificate",
            Self::ApiKey => "api_key",
            Self::Disk => "disk",
            Self::Flows => "flows",
        }
    }

    fn check(self) -> HealthCheck {
        match self {
            Self::Sessions
            | Self::PppoeSessionIds
            | Self::Addresses
            | Self::PortBlocks
            | Self::Prefixes
            | Self::Customers => HealthCheck::Pools,
            Self::Backup => HealthCheck::Backups,
            Self::Confirmation => HealthCheck::Services,
            Self::Certificate | Self::ApiKey => HealthCheck::Certificates,
            Self::Disk => HealthCheck::Disk,
            Self::Flows => HealthCheck::Dataplane,
        }
    }
}

/// How much of a resource is left.
#[derive(Clone, Copy, Debug)]
pub(super) struct Amount {
    pub(super) left: i64,
    /// Less than this is a problem.
    needed: i64,
}

impl Amount {
    fn new(left: u64, needed: u64) -> Self {
        Self { left: signed(left), needed: signed(needed) }
    }

    /// Returns an amount that is a problem once 90 % of `total` are in use.
    fn of_total(left: u64, total: u64) -> Self {
        Self::new(left, total / 10 + 1)
    }

    /// Returns the same amount, for the metrics only.
    fn without_warning(self) -> Self {
        Self { needed: 0, ..self }
    }
}

/// When a resource runs out.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadline {
    /// In Unix seconds.
    pub(super) at: u64,
    /// How long before that it is a problem.
    notice_s: u64,
    /// Whether it follows from a trend, and so varies.
    is_forecast: bool,
}

impl Deadline {
    fn fixed(at: u64, notice_s: u64) -> Self {
        Self { at, notice_s, is_forecast: false }
    }
}

/// Something that runs out.
#[derive(Clone, Debug)]
pub(super) struct Resource {
    pub(super) kind: Kind,
    /// Tells it from the others of its kind.
    pub(super) name: String,
    pub(super) amount: Option<Amount>,
    pub(super) deadline: Option<Deadline>,
    /// The texts of its problem, should it have one.
    cause: String,
    next_step: String,
}

impl Resource {
    /// Returns the problem if the resource is running out.
    ///
    /// A problem that `is_raised` ends only with half as much again as raised it. Otherwise it would come and go with
    /// every login near the threshold.
    fn problem(&self, now: u64, is_raised: bool) -> Option<Problem> {
        let mut is_short = false;
        if let Some(Amount { left, needed }) = self.amount {
            let margin = if is_raised { needed / 2 } else { 0 };
            is_short = left < needed.saturating_add(margin);
        }
        let mut is_due = false;
        if let Some(Deadline { at, notice_s, is_forecast }) = self.deadline {
            let margin_s = if is_raised && is_forecast { notice_s / 2 } else { 0 };
            is_due = at.saturating_sub(now) <= notice_s.saturating_add(margin_s);
        }
        if !is_short && !is_due {
            return None;
        }
        let mut problem = self.kind.check().warning(&self.cause, &self.next_step);
        problem.runs_out_at = self.deadline.map(|deadline| deadline.at);
        Some(problem)
    }
}

/// Returns the problems of `resources`, given those that were found `before`.
fn problems(resources: &[Resource], before: &[Problem], now: u64) -> Vec<Problem> {
    let mut causes = BTreeSet::new();
    let mut all = Vec::new();
    for resource in resources {
        let is_raised = before.iter().any(|problem| problem.cause == resource.cause);
        // Pools that share their public addresses run out of port blocks together, which is one problem.
        if let Some(problem) = resource.problem(now, is_raised)
            && causes.insert(&resource.cause)
        {
            all.push(problem);
        }
    }
    all
}

fn of_cluster(state: &State, now: u64) -> Vec<Resource> {
    let mut all = pools::resources(state);
    all.extend(customers::resources(state));
    all.extend(credentials::of_cluster(state, now));
    all.push(deadlines::backup(state, now));
    all.extend(deadlines::confirmation(state, now));
    all
}

/// Returns the resources of the cluster and of this node.
pub(super) fn all(member: &Member) -> Vec<Resource> {
    let store = &member.context.store;
    let now = store.now().as_secs();
    let mut all = of_cluster(&store.state(), now);
    all.extend(node::resources(member, now));
    all
}

/// Returns the problems with the cluster's resources.
pub(super) fn cluster_problems(context: &NodeContext) -> Vec<Problem> {
    let now = context.store.now().as_secs();
    let before = context.health.cluster_problems().unwrap_or_default();
    problems(&of_cluster(&context.store.state(), now), &before, now)
}

/// Returns whether a problem only reports a commit that awaits confirmation. That is part of an operator's normal work,
/// so it shows in the status but raises no alert.
pub(super) fn is_unconfirmed_commit(problem: &Problem) -> bool {
    problem.check == Kind::Confirmation.check() && problem.runs_out_at.is_some()
}

/// Measures this node's resources, and judges them.
pub(super) async fn check_node(member: &Member) -> Vec<CheckResult> {
    let now = member.context.store.now().as_secs();
    let mut results = node::observe(member, now).await;
    let before = member.context.health.problems();
    let found = problems(&node::resources(member, now), &before, now);
    results.extend(found.into_iter().map(CheckResult::Bad));
    results
}

fn signed(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Formats a time that is given in Unix seconds.
fn time(at: u64) -> String {
    timestamp(UnixMs(at.saturating_mul(1000)))
}
