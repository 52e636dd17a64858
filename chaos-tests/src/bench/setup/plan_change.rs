//! Measures how long a changed plan takes to reach all running sessions.

use super::SETTLE;
use crate::lab::cluster::Cluster;
use anyhow::{Result, ensure};
use api::types::ClusterStatus;
use api::types::config::{CommitRequest, SetRequest};
use dataplane::boottime_now;
use serde::Serialize;
use serde_json::{Value, json};

/// The result of the measurement.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct PlanChange {
    pub(super) sessions: usize,
    /// Time from the commit request until every data node has the new rates in its kernel.
    pub(super) ms: u128,
}

/// Commits the settings, and returns the milliseconds until all data nodes have programmed them.
async fn apply(cluster: &Cluster, settings: &[(&str, Value)]) -> Result<u128> {
    for (path, value) in settings {
        let request = SetRequest { path: (*path).to_owned(), value: value.clone() };
        cluster.request(async |c| c.config_set(&request).await).await?;
    }
    let (request, began) = (CommitRequest::default(), boottime_now());
    let version = cluster.request(async |c| c.config_commit(&request).await).await?.version;
    let is_programmed = |status: &ClusterStatus| {
        let mut nodes = status.groups.iter().flat_map(|group| &group.nodes);
        nodes.all(|node| node.programmed_revision.is_some_and(|revision| revision.0 >= version))
    };
    cluster.wait("all data nodes have programmed the commit", SETTLE, is_programmed).await?;
    Ok(boottime_now().since(began).as_millis())
}

/// Gives all pools a plan, and then changes its rate.
pub(super) async fn measure(cluster: &Cluster) -> Result<PlanChange> {
    let settings = [
        ("plans.home", json!({ "rate_down": "100M", "rate_up": "20M" })),
        ("pools.pppoe.plan", json!("home")),
        ("pools.dhcp.plan", json!("home")),
        ("pools.perf.plan", json!("home")),
    ];
    apply(cluster, &settings).await?;
    let ms = apply(cluster, &[("plans.home.rate_down", json!("200M"))]).await?;
    let list = cluster.request(async |c| c.plans().await).await?;
    let sessions: usize = list.plans.iter().map(|plan| plan.sessions).sum();
    ensure!(sessions > 0, "no session has the plan");
    Ok(PlanChange { sessions, ms })
}
