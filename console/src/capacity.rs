//! What runs full and when, which port has no link, and which neighbour is down.

mod usage;

use crate::client::{Console, Refused, User};
use crate::clock::now;
use crate::form::Part;
use crate::layout::{Frame, html};
use crate::text;
use crate::verdict::{Verdict, Worry};
use api::Permission;
use api::types::address::{PoolInfo, PoolList};
use api::types::interface::{InterfaceDetail, InterfaceDetailList};
use api::types::network::{BgpNeighborInfo, BgpStatus};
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

/// Further pools that are named when they are almost full.
const NAMED: usize = 5;
/// For how long a growth holds, in seconds.
const GROWTH_S: u64 = 600;
/// The state of a neighbour with which routes are exchanged.
const ESTABLISHED: &str = "Established";

/// An access or core port of a data node.
struct Port {
    node: String,
    port: InterfaceDetail,
}

impl Port {
    fn is_up(&self) -> bool {
        self.port.interface.status == "up"
    }

    fn faults(&self) -> u64 {
        self.port.interface.errors_in + self.port.interface.errors_out
    }
}

#[derive(Template)]
#[template(path = "capacity.html")]
struct Page {
    frame: Frame,
    verdict: Verdict,
    usages: Option<Part<Usage>>,
    growth: Option<f64>,
    ports: Option<Vec<Port>>,
    /// Nodes that did not tell their ports.
    silent: Vec<String>,
    bgp: Option<BgpStatus>,
}

fn is_up(neighbour: &BgpNeighborInfo) -> bool {
    neighbour.state == ESTABLISHED
}

/// How long a neighbour has been in its state.
fn period(neighbour: &BgpNeighborInfo) -> String {
    match neighbour.uptime_s {
        0 if !is_up(neighbour) => "always".to_owned(),
        seconds => text::ago(seconds),
    }
}

/// The fullest first.
fn sorted(mut usages: Vec<Usage>) -> Vec<Usage> {
    usages.sort_by(|a, b| b.percent().cmp(&a.percent()).then_with(|| a.pool.cmp(&b.pool)));
    usages
}

/// What runs full, and when.
fn fullest(usages: &[Usage], growth: Option<f64>) -> Option<(Worry, String)> {
    let most = usages.first()?;
    let others = usages.iter().skip(1).filter(|usage| usage.is_almost_full());
    let others: Vec<_> = others.take(NAMED).map(|other| other.pool.as_str()).collect();
    let others = match others.join(", ") {
        none if none.is_empty() => none,
        names => format!(" Almost full as well: {names}."),
    };
    let (pool, what) = (&most.pool, most.what);
    let full_in = most.full_in(growth);
    Some(match (most.free(), most.is_almost_full()) {
        (0, _) => (Worry::Now, format!("Pool {pool} has no {what} left.{others}")),
        (free, true) => {
            let when = if full_in.is_empty() { full_in } else { format!(", full in {full_in}") };
            let free = text::count(free);
            (Worry::Next, format!("Pool {pool} has {free} {what} left{when}.{others}"))
        }
        (_, false) => {
            let most = format!("the fullest is {pool} with {} % of its {what}", most.percent());
            (Worry::None, format!("No pool is about to run full: {most}."))
        }
    })
}

fn links(ports: &[Port]) -> Option<(Worry, String)> {
    let down = ports.iter().filter(|port| !port.is_up());
    let down: Vec<_> = down.map(|p| format!("{} of {}", p.port.interface.name, p.node)).collect();
    if ports.is_empty() {
        None
    } else if down.is_empty() {
        Some((Worry::None, "All ports have a link.".to_owned()))
    } else {
        Some((Worry::Next, format!("No link: {}.", down.join(", "))))
    }
}

fn neighbours(bgp: &BgpStatus) -> Option<(Worry, String)> {
    let down = bgp.neighbors.iter().filter(|neighbour| !is_up(neighbour));
    let down: Vec<_> = down.map(|n| format!("{} ({})", n.address, period(n))).collect();
    if bgp.neighbors.is_empty() {
        None
    } else if down.is_empty() {
        Some((Worry::None, format!("All BGP neighbours of {} are up.", bgp.node)))
    } else {
        Some((
            Worry::Next,
            format!("BGP neighbours of {} that are down: {}.", bgp.node, down.join(", ")),
        ))
    }
}

/// The worst comes first; otherwise the answers keep the order of the questions.
fn verdict(mut answers: Vec<(Worry, String)>) -> Verdict {
    answers.sort_by_key(|(worry, _)| Reverse(*worry));
    let mut answers = answers.into_iter();
    let Some((worry, sentence)) = answers.next() else {
        let next =
            "Pools, ports and BGP neighbours would be here, as far as your role may see them.";
        let sentence = "Nothing to count yet.".to_owned();
        return Verdict { worry: Worry::None, sentence, next: next.to_owned() };
    };
    let rest: Vec<_> = answers.map(|(_, answer)| answer).collect();
    Verdict { worry, sentence, next: rest.join(" ") }
}

/// IPv6 prefixes stand in the metrics alone. Without them the page has the rest.
async fn prefixes(user: &User, pools: &[PoolInfo]) -> Vec<Usage> {
    usage::of_metrics(&user.metrics().await, pools)
}

async fn usages(user: &User) -> Option<Vec<Usage>> {
    let pools = user.get::<PoolList>("/api/v1/pools?consistency=local").await.ok()?.pools;
    let own = pools.iter().flat_map(usage::of_pool);
    Some(sorted(own.chain(prefixes(user, &pools).await).collect()))
}

/// By which part of itself the number of sessions grows a day. A month of it is read for this, but not for everybody who looks.
pub(crate) async fn growth(user: &User) -> Option<f64> {
    let read = async {
        let path = "/api/v1/metrics/series?name=sessions.total&range_secs=2592000";
        let sessions = user.get::<Series>(path).await?;
        Ok::<_, Refused>(usage::growth(&sessions.points, now().as_secs()))
    };
    user.console.growth.get(user.may(), GROWTH_S, read).await.ok().flatten()
}

/// The pools that somebody has to enlarge soon, in words.
pub(crate) fn almost_full(pools: &[PoolInfo], growth: Option<f64>) -> Option<String> {
    let usages = sorted(pools.iter().flat_map(usage::of_pool).collect());
    let (worry, text) = fullest(&usages, growth)?;
    (worry != Worry::None).then(|| text.trim_end_matches('.').to_owned())
}

/// The ports of all data nodes that answer, and the names of those that do not.
async fn ports(user: &User) -> Option<(Vec<Port>, Vec<String>)> {
    if !user.may().contains(Permission::InterfacesRead) {
        return None;
    }
    let status = user.get::<ClusterStatus>("/api/v1/cluster").await.ok()?;
    let one = async |node: &NodeStatus| {
        let path = format!("/api/v1/interfaces/detailed?node={}", text::encoded(&node.name));
        let told = user.get::<InterfaceDetailList>(&path).await;
        told.map_err(|_| node.name.clone())
    };
    let data = status.nodes.iter().filter(|node| node.role == NodeRole::Data);
    let (there, away): (Vec<_>, Vec<_>) = data.partition(|node| node.reachable);
    let mut silent: Vec<_> = away.iter().map(|node| node.name.clone()).collect();
    let mut ports = Vec::new();
    for told in join_all(there.into_iter().map(one)).await {
        match told {
            Ok(list) => ports.extend(list.interfaces.into_iter().filter_map(|port| {
                let is_ours = matches!(port.interface.role.as_str(), "access" | "core");
                is_ours.then(|| Port { node: list.node.clone(), port })
            })),
            Err(name) => silent.push(name),
        }
    }
    Some((ports, silent))
}

#[derive(Deserialize)]
struct Asked {
    page: Option<String>,
}

async fn show(user: User, Query(asked): Query<Asked>) -> Result<Response, Refused> {
    let (frame, usages, growth, ports, bgp) = tokio::join!(
        Frame::of(&user, "/capacity", "Capacity"),
        usages(&user),
        growth(&user),
        ports(&user),
        user.get::<BgpStatus>("/api/v1/routing/bgp/summary"),
    );
    let bgp = bgp.ok();
    let (ports, silent) = ports.unzip();
    let answers = [
        usages.as_ref().and_then(|usages| fullest(usages, growth)),
        ports.as_ref().and_then(|ports| links(ports)),
        bgp.as_ref().and_then(neighbours),
    ];
    let page = asked.page.and_then(|page| page.parse().ok());
    Ok(html(&Page {
        frame,
        verdict: verdict(answers.into_iter().flatten().collect()),
        usages: usages.map(|usages| Part::of(usages, page)),
        growth,
        ports,
        silent: silent.unwrap_or_default(),
        bgp,
    }))
}

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/capacity", get(show))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fullest_pool_is_named_with_what_is_left() {
        let usage = |pool: &str, used, total| Usage {
            pool: pool.to_owned(),
            group: String::new(),
            what: "addresses",
            range: String::new(),
            used,
            total,
        };
        let told = |usages| fullest(&sorted(usages), Some(0.01));
        assert_eq!(told(vec![]), None);
        let (worry, text) = told(vec![usage("a", 1, 10), usage("b", 5, 10)]).unwrap();
        assert_eq!(
            (worry, text.ends_with("the fullest is b with 50 % of its addresses.")),
            (Worry::None, true)
        );
        let (worry, text) = told(vec![usage("a", 95, 100), usage("b", 100, 110)]).unwrap();
        assert_eq!(worry, Worry::Next);
        assert_eq!(
            text,
            "Pool a has 5 addresses left, full in about 5 days. Almost full as well: b."
        );
        let (worry, text) = told(vec![usage("a", 10, 10), usage("b", 1, 10)]).unwrap();
        assert_eq!((worry, &*text), (Worry::Now, "Pool a has no addresses left."));
    }

    #[test]
    fn a_neighbour_is_up_only_when_it_is_established() {
        let neighbour = |address: &str, state: &str| BgpNeighborInfo {
            address: address.to_owned(),
            remote_as: 64_500,
            state: state.to_owned(),
            uptime_s: 7200,
            prefixes_received: 0,
            prefixes_sent: 0,
        };
        let neighbors = vec![neighbour("192.0.2.1", ESTABLISHED), neighbour("192.0.2.2", "Active")];
        let bgp = BgpStatus { node: "n1".to_owned(), neighbors, ..BgpStatus::default() };
        let (worry, text) = neighbours(&bgp).unwrap();
        assert_eq!(
            (worry, &*text),
            (Worry::Next, "BGP neighbours of n1 that are down: 192.0.2.2 (2 hours).")
        );
        assert_eq!(neighbours(&BgpStatus::default()), None);
    }
}
