//! The health checks. Their problems are part of the cluster status, and feed the console, email and metrics.
//!
//! Each node checks itself in the background ([`node`]). The rest is derived on request, from the members' statuses
//! ([`cluster`]) and from the replicated state ([`stored`]). A task can also report to `NodeContext::health` directly.

mod cluster;
mod node;
mod stored;

use crate::switchover::STATUS_TIMEOUT;
use crate::view;
use api::types::ClusterStatus;
use api::types::problem::{HealthCheck, Problem};
use gateway::clock;
use gateway::cluster::ownership;
use gateway::context::NodeContext;
use gateway::member::Member;
use gateway::peer::Status;
use model::NodeId;
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(5);

/// Returns all problems, the most urgent first.
pub(crate) fn problems(
    context: &NodeContext,
    status: &ClusterStatus,
    statuses: &BTreeMap<NodeId, Status>,
) -> Vec<Problem> {
    let state = context.store.state();
    let mut all = cluster::problems(status);
    all.extend(statuses.values().flat_map(|status| status.problems.iter().cloned()));
    all.extend(mixed_profiles(&state, statuses));
    all.extend(stored::problems(&state, context.store.now()));
    all.sort_by_key(|problem| (problem.severity, problem.check));
    all
}

fn mixed_profiles(state: &State, statuses: &BTreeMap<NodeId, Status>) -> Option<Problem> {
    let known = || {
        state
            .nodes()
            .filter_map(|node| Some((&node.name, statuses.get(&node.id)?.profile.as_ref()?)))
    };
    let distinct: BTreeSet<_> = known().map(|(_, profile)| profile).collect();
    (distinct.len() > 1).then(|| {
        let each: Vec<_> = known().map(|(name, profile)| format!("{name} has {profile}")).collect();
        let next_step =
            format!("{}. Set the same cluster.profile in every bngd.toml.", each.join(", "));
        HealthCheck::Timers.warning("The members have different timer profiles", next_step)
    })
}

/// Queries the members and returns the cluster's problems; `None` once the node has stopped.
pub(crate) async fn check_cluster(
    member: &Weak<Member>,
    context: &NodeContext,
) -> Option<Vec<Problem>> {
    let nodes = context.store.state().nodes().map(|node| node.id).collect();
    let statuses = ownership::statuses(context, nodes, STATUS_TIMEOUT).await;
    Some(view::cluster(&*member.upgrade()?, &statuses).problems)
}

/// Repeats the checks until the node stops.
pub(crate) async fn run(member: Weak<Member>, context: NodeContext) {
    loop {
        clock::until(Some(clock::now() + INTERVAL)).await;
        let Some(own) = member.upgrade().map(|member| node::problems(&member)) else { return };
        context.health.report("node", own);
        context.health.report("routes", node::missing_routes(&context).await);
        let Some(all) = check_cluster(&member, &context).await else { return };
        context.health.set_cluster_problems(all);
    }
}
