//! Metrics of routing neighbours and of the relay.

use super::{Rows, Text, label, one};
use api::types::routing::RoutingNeighbor;
use gateway::member::Member;

pub(super) fn write(text: &mut Text, member: &Member) {
    let routing = member.services.routing();
    let rows = |value: fn(&RoutingNeighbor) -> Option<u64>| -> Rows {
        let row = |one: &RoutingNeighbor| {
            Some((label("protocol", one.protocol).and("neighbor", &one.name), value(one)?))
        };
        routing.neighbors.iter().filter_map(row).collect()
    };
    text.gauge(
        "tandem_routing_neighbor_up",
        "1 while a BGP or OSPF neighbour is up.",
        rows(|one| Some(one.is_up.into())),
    );
    text.gauge(
        "tandem_routing_prefixes_received",
        "Routes accepted from a BGP neighbour.",
        rows(|one| one.prefixes_received),
    );
    text.gauge(
        "tandem_routing_prefixes_sent",
        "Routes announced to a BGP neighbour.",
        rows(|one| one.prefixes_sent),
    );
    text.counter(
        "tandem_routing_rejected_routes_total",
        "BGP routes into subscriber or management networks that were rejected.",
        one(routing.rejected_routes),
    );
    if let Some(plane) = &member.context.dataplane {
        text.counter(
            "tandem_dataplane_relayed_packets_total",
            "Packets from a routed core that were relayed to the active node.",
            one(plane.relayed_packets()),
        );
    }
}
