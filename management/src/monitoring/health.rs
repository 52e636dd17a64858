//! The health checks. Their problems are part of the cluster status, and feed the console, email and metrics.
//!
//! Each node checks itself in the background ([`node`]). The rest is derived on request, from the members' statuses
//! ([`cluster`]) and from the replicated state ([`stored`]). A task can also report to `NodeContext::health` directly.

pub mod acknowledgements;
mod api_access;
mod cluster;
pub mod doctor;
mod forwarding;
mod host;
mod l2tp;
mod migration;
mod node;
mod operator_login;
mod ports;
mod radius;
mod snmp;
mod source_nat;
mod stored;
pub(crate) mod unknown_names;

use crate::cluster::switchover::STATUS_TIMEOUT;
use crate::monitoring::{resources, view};
use api::types::ClusterStatus;
use api::types::problem::{HealthCheck, Problem};
use context::peer::Status;
use context::{NodeContext, clock};
use failover::ownership;
use failover::raft_membership::has_one_voter;
use futures::future::join_all;
use gateway::member::Member;
use model::NodeId;
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(5);
/// Timeout of a status request to a member that is known to run.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between two runs of the active checks.
const ACTIVE_INTERVAL: Duration = Duration::from_secs(15);

/// Returns all problems, the most urgent first, with their IDs and acknowledgements.
pub(crate) fn problems(
    context: &NodeContext,
    status: &ClusterStatus,
    statuses: &BTreeMap<NodeId, Status>,
) -> Vec<Problem> {
    let state = context.store.state();
    let mut all = cluster::problems(status, has_one_voter(&state));
    let is_core_congested = statuses.values().any(|status| status.is_core_congested);
    all.extend(cluster::failed_paths(status, is_core_congested));
    all.extend(statuses.values().flat_map(|status| status.problems.iter().cloned()));
    all.extend(mixed_profiles(&state, statuses));
    all.extend(ports::unequal(&state, statuses));
    all.extend(stored::problems(&state, context.store.now()));
    all.extend(resources::cluster_problems(context));
    all.extend(operator_login::problems(&state));
    all.sort_by_key(|problem| (problem.severity, problem.check));
    acknowledgements::attach(&mut all, &acknowledgements::in_force(&state, context.store.now()));
    all
}

/// Reports members whose timer profiles differ.
fn mixed_profiles(state: &State, statuses: &BTreeMap<NodeId, Status>) -> Option<Problem> {
    let profiles: Vec<_> = state
        .nodes()
        .filter_map(|node| Some((&node.name, statuses.get(&node.id)?.profile.as_ref()?)))
        .collect();
    let distinct: BTreeSet<_> = profiles.iter().map(|(_, profile)| profile).collect();
    if distinct.len() <= 1 {
        return None;
    }
    let each: Vec<_> =
        profiles.iter().map(|(name, profile)| format!("{name} has {profile}")).collect();
    let next_step =
        format!("{}. Set the same cluster.profile in every bngd.toml.", each.join(", "));
    Some(HealthCheck::Timers.warning("The members have different timer profiles", next_step))
}

/// Requests the status of every member. Omits those that do not respond.
pub async fn statuses(context: &NodeContext) -> BTreeMap<NodeId, Status> {
    let nodes: Vec<NodeId> = context.store.state().nodes().map(|node| node.id).collect();
    let requests = nodes.into_iter().map(|node| {
        // A member whose lease connection is open is only busy. It would be reported as dead, and its groups as down.
        let is_alive = context.lease.paths().is_connected(node);
        let timeout = if is_alive { BUSY_TIMEOUT } else { STATUS_TIMEOUT };
        ownership::statuses(context, vec![node], timeout)
    });
    join_all(requests).await.into_iter().flatten().collect()
}

/// Returns the cluster's problems, the most urgent first, and then its acknowledged warnings.
fn of_cluster(member: &Member, statuses: &BTreeMap<NodeId, Status>) -> Vec<Problem> {
    let status = view::cluster(member, statuses);
    [status.problems, status.acknowledged].concat()
}

/// Repeats the checks until the node stops.
pub(crate) async fn run(member: Weak<Member>, context: NodeContext) {
    let repeat_active = async {
        let mut schedule = doctor::Schedule::default();
        loop {
            clock::until(Some(clock::now() + ACTIVE_INTERVAL)).await;
            let Some(member) = member.upgrade() else { return };
            schedule.run_due(&member).await;
        }
    };
    tokio::select! {
        () = repeat_active => {}
        () = repeat_passive(&member, &context) => {}
    }
}

async fn repeat_passive(member: &Weak<Member>, context: &NodeContext) {
    let mut logins = node::Logins::default();
    loop {
        clock::until(Some(clock::now() + INTERVAL)).await;
        let Some(own) = member.upgrade() else { return };
        context.health.report("node", node::problems(&own));
        context.health.report("logins", logins.problems(&own));
        node::record_services(&own, node::SERVICE_HOLD_DOWN);
        radius::record(&own);
        drop(own);
        context.health.report("l2tp", l2tp::core_problems(context).await);
        let statuses = statuses(context).await;
        let Some(own) = member.upgrade() else { return };
        let mut all = of_cluster(&own, &statuses);
        // Mail, traps and metrics read this list, and an ordinary `commit-confirm` is no reason for an alert.
        all.retain(|problem| !resources::is_unconfirmed_commit(problem));
        context.health.set_cluster_problems(all);
    }
}
