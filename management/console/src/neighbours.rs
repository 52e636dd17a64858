//! The table of BGP and OSPF neighbours, for the capacity page and the routing settings.

use crate::client::User;
use crate::text;
use api::types::routing::{RoutingNeighbor, RoutingStatus};
use askama::Template;

#[derive(Template)]
#[template(path = "neighbours.html")]
pub(crate) struct Neighbours {
    pub(crate) status: RoutingStatus,
}

impl Neighbours {
    /// Returns `None` if the role may not see them.
    pub(crate) async fn of(user: &User) -> Option<Self> {
        Some(Self { status: user.get("/api/v1/routing/status").await.ok()? })
    }
}

pub(crate) fn all_neighbours(status: &RoutingStatus) -> Vec<(&str, &RoutingNeighbor)> {
    let nodes =
        status.nodes.iter().filter_map(|node| Some((node.node.as_str(), node.routing.as_ref()?)));
    nodes.flat_map(|(node, routing)| routing.neighbors.iter().map(move |one| (node, one))).collect()
}

fn number(count: &Option<u64>) -> String {
    count.map(text::count).unwrap_or_default()
}

/// Formats the time that a neighbour has been in its current state.
pub(crate) fn period(neighbour: &RoutingNeighbor) -> String {
    match neighbour.uptime_s {
        0 if !neighbour.is_up => "not up".to_owned(),
        seconds => text::duration(seconds),
    }
}
