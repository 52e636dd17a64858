//! Capacity page: pool usage and forecast, link state of ports, and routing neighbours.

mod usage;

use crate::client::{Console, RequestError, User};
use crate::clock::now;
use crate::form::Paged;
use crate::layout::{Layout, html};
use crate::neighbours::{Neighbours, all_neighbours, period};
use crate::text;
use crate::verdict::{Severity, Verdict};
use api::Permission;
use api::types::address::{PoolInfo, PoolList};
use api::types::interface::{InterfaceDetail, InterfaceDetailList};
use api::types::routing::RoutingStatus;
use api::types::status::Series;
use api::types::{ClusterStatus, NodeStatus};
use askama::Template;
use axum::Router;
use axum::extract::Query;
use axum::response::Response;
use axum::routing::get;
use futures::future::join_all;
use model::NodeRole;
use serde::Deserialize;
use std::cmp::Reverse;
use usage::Usage;

/// Number of other nearly full pools that the summary names.
const POOLS_NAMED: usize = 5;
/// Cache lifetime of the growth rate, in seconds.
const GROWTH_TTL_S: u64 = 600;

/// An access or core port of a data node.
struct Port {
    node: String,
    port: InterfaceDetail,
}

impl Port {
    fn is_up(&self) -> bool {
        self.port.interface.status == "up"
    }

    fn errors(&self) -> u64 {
        self.port.interface.errors_in + self.port.interface.errors_out
    }
}

#[derive(Template)]
#[template(path = "capacity.html")]
struct Page {
    layout: Layout,
    verdict: Verdict,
    usages: Option<Paged<Usage>>,
    growth: Option<f64>,
    ports: Option<Vec<Port>>,
    /// Nodes that did not report their ports.
    unresponsive: Vec<String>,
    routing: Option<Neighbours>,
}

/// Sorts by usage, fullest first.
fn sorted(mut usages: Vec<Usage>) -> Vec<Usage> {
    usages.sort_by(|a, b| b.percent().cmp(&a.percent()).then_with(|| a.pool.cmp(&b.pool)));
    usages
}

/// Describes the fullest pool and when it will be exhausted.
fn fullest(usages: &[Usage], growth: Option<f64>) -> Option<(Severity, String)> {
    let top = usages.first()?;
    let others = usages.iter().skip(1).filter(|usage| usage.is_almost_full());
    let others: Vec<_> = others.take(POOLS_NAMED).map(|other| other.pool.as_str()).collect();
    let others = if others.is_empty() {
        String::new()
    } else {
        format!(" Also nearly full: {}.", others.join(", "))
    };
    let Usage { pool, resource, .. } = top;
    if top.free() == 0 {
        return Some((Severity::Critical, format!("Pool {pool} has no {resource} left.{others}")));
    }
    if top.is_almost_full() {
        let full_in = top.full_in(growth);
        let when = if full_in.is_empty() { full_in } else { format!(", full in {full_in}") };
        let free = text::count(top.free());
        let finding = format!("Pool {pool} has {free} {resource} left{when}.{others}");
        return Some((Severity::Warning, finding));
    }
    let top = format!("the fullest is {pool} with {} % of its {resource} in use", top.percent());
    Some((Severity::Ok, format!("No pool is near exhaustion: {top}.")))
}

fn links(ports: &[Port]) -> Option<(Severity, String)> {
    let down = ports.iter().filter(|port| !port.is_up());
    let down: Vec<_> = down.map(|p| format!("{} on {}", p.port.interface.name, p.node)).collect();
    if ports.is_empty() {
        None
    } else if down.is_empty() {
        Some((Severity::Ok, "All links are up.".to_owned()))
    } else {
        Some((Severity::Warning, format!("Link down: {}.", down.join(", "))))
    }
}

fn neighbours(status: &RoutingStatus) -> Option<(Severity, String)> {
    let all = all_neighbours(status);
    let down = all.iter().filter(|(_, one)| !one.is_up);
    let down: Vec<_> = down
        .map(|(node, one)| format!("{} {} of {node} ({})", one.protocol, one.name, period(one)))
        .collect();
    if all.is_empty() {
        None
    } else if down.is_empty() {
        Some((Severity::Ok, "All routing neighbours are up.".to_owned()))
    } else {
        Some((Severity::Warning, format!("Neighbours down: {}.", down.join(", "))))
    }
}

/// Combines the findings, most severe first; equally severe ones keep their order.
fn verdict(mut findings: Vec<(Severity, String)>) -> Verdict {
    findings.sort_by_key(|(severity, _)| Reverse(*severity));
    let mut findings = findings.into_iter();
    let Some((severity, summary)) = findings.next() else {
        let detail = "There are no pools, ports or routing neighbours that your role may see.";
        let summary = "No capacity data yet.".to_owned();
        return Verdict { severity: Severity::Ok, summary, detail: detail.to_owned() };
    };
    let rest: Vec<_> = findings.map(|(_, finding)| finding).collect();
    Verdict { severity, summary, detail: rest.join(" ") }
}

/// Reads IPv6 prefix usage, which only the metrics have; empty if they are unavailable.
async fn prefixes(user: &User, pools: &[PoolInfo]) -> Vec<Usage> {
    usage::of_metrics(&user.metrics().await, pools)
}

async fn usages(user: &User) -> Option<Vec<Usage>> {
    let pools = user.get::<PoolList>("/api/v1/pools?consistency=local").await.ok()?.pools;
    let own = pools.iter().flat_map(usage::of_pool);
    Some(sorted(own.chain(prefixes(user, &pools).await).collect()))
}

/// Returns the daily growth of the session count as a fraction. Cached, because it reads a month of samples.
pub(crate) async fn growth(user: &User) -> Option<f64> {
    let read = async {
        let path = "/api/v1/metrics/series?name=sessions.total&range_secs=2592000";
        let sessions = user.get::<Series>(path).await?;
        Ok::<_, RequestError>(usage::growth(&sessions.points, now().as_secs()))
    };
    user.console.growth.get(user.permissions(), GROWTH_TTL_S, read).await.ok().flatten()
}

/// Returns an alert text if a pool is nearly full.
pub(crate) fn almost_full(pools: &[PoolInfo], growth: Option<f64>) -> Option<String> {
    let usages = sorted(pools.iter().flat_map(usage::of_pool).collect());
    let (severity, text) = fullest(&usages, growth)?;
    if severity == Severity::Ok {
        return None;
    }
    Some(text.trim_end_matches('.').to_owned())
}

/// Fetches the interfaces of a node. The error is the node's name.
async fn interfaces_of(user: &User, node: &NodeStatus) -> Result<InterfaceDetailList, String> {
    let path = format!("/api/v1/interfaces/detailed?node={}", text::url_encode(&node.name));
    user.get::<InterfaceDetailList>(&path).await.map_err(|_| node.name.clone())
}

/// Returns the ports of all reachable data nodes, and the names of the nodes that did not respond.
async fn ports(user: &User) -> Option<(Vec<Port>, Vec<String>)> {
    if !user.permissions().contains(Permission::InterfacesRead) {
        return None;
    }
    let status = user.get::<ClusterStatus>("/api/v1/cluster").await.ok()?;
    let data = status.nodes.iter().filter(|node| node.role == NodeRole::Data);
    let (reachable, unreachable): (Vec<_>, Vec<_>) = data.partition(|node| node.reachable);
    let mut unresponsive: Vec<_> = unreachable.iter().map(|node| node.name.clone()).collect();
    let mut ports = Vec::new();
    let mut requests = Vec::new();
    for node in reachable {
        requests.push(interfaces_of(user, node));
    }
    for response in join_all(requests).await {
        match response {
            Ok(list) => {
                for port in list.interfaces {
                    if matches!(port.interface.role.as_str(), "access" | "core") {
                        ports.push(Port { node: list.node.clone(), port });
                    }
                }
            }
            Err(name) => unresponsive.push(name),
        }
    }
    Some((ports, unresponsive))
}

#[derive(Deserialize)]
struct Params {
    page: Option<String>,
}

async fn show(user: User, Query(params): Query<Params>) -> Result<Response, RequestError> {
    let (layout, usages, growth, ports, routing) = tokio::join!(
        Layout::of(&user, "/capacity", "Capacity"),
        usages(&user),
        growth(&user),
        ports(&user),
        Neighbours::of(&user),
    );
    let (ports, unresponsive) = ports.unzip();
    let findings = [
        usages.as_ref().and_then(|usages| fullest(usages, growth)),
        ports.as_ref().and_then(|ports| links(ports)),
        routing.as_ref().and_then(|routing| neighbours(&routing.status)),
    ];
    let page = params.page.and_then(|page| page.parse().ok());
    Ok(html(&Page {
        layout,
        verdict: verdict(findings.into_iter().flatten().collect()),
        usages: usages.map(|usages| Paged::of(usages, page)),
        growth,
        ports,
        unresponsive: unresponsive.unwrap_or_default(),
        routing,
    }))
}

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/capacity", get(show))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_names_the_fullest_pool_and_its_free_count() {
        let usage = |pool: &str, used, total| Usage {
            pool: pool.to_owned(),
            group: String::new(),
            resource: "addresses",
            range: String::new(),
            used,
            total,
        };
        let describe = |usages| fullest(&sorted(usages), Some(0.01));
        assert_eq!(describe(vec![]), None);
        let (severity, text) = describe(vec![usage("a", 1, 10), usage("b", 5, 10)]).unwrap();
        assert_eq!(
            (severity, text.ends_with("the fullest is b with 50 % of its addresses in use.")),
            (Severity::Ok, true)
        );
        let (severity, text) = describe(vec![usage("a", 95, 100), usage("b", 100, 110)]).unwrap();
        assert_eq!(severity, Severity::Warning);
        assert_eq!(text, "Pool a has 5 addresses left, full in about 5 days. Also nearly full: b.");
        let (severity, text) = describe(vec![usage("a", 10, 10), usage("b", 1, 10)]).unwrap();
        assert_eq!((severity, &*text), (Severity::Critical, "Pool a has no addresses left."));
    }

    #[test]
    fn a_neighbour_that_is_down_is_named_with_its_node() {
        let neighbour = |name: &str, is_up: bool| serde_json::json!({ "protocol": "bgp", "name": name, "state": "", "is_up": is_up, "uptime_s": 7200 });
        let status = |neighbors: &[serde_json::Value]| -> RoutingStatus {
            let routing = serde_json::json!({ "neighbors": neighbors, "announced": [], "rejected_routes": 0, "warnings": [] });
            serde_json::from_value(
                serde_json::json!({ "nodes": [{ "node": "n1", "routing": routing }], "count": 1 }),
            )
            .unwrap()
        };
        let (severity, text) =
            neighbours(&status(&[neighbour("192.0.2.1", true), neighbour("192.0.2.2", false)]))
                .unwrap();
        assert_eq!(
            (severity, &*text),
            (Severity::Warning, "Neighbours down: BGP 192.0.2.2 of n1 (2 hours).")
        );
        assert_eq!(neighbours(&status(&[])), None);
    }
}
