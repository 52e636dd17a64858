//! Metrics of routing neighbours and of the relay.

use super::{Rows, Text, label, one};
use gateway::member::Member;

pub(super) fn write(text: &mut Text, member: &Member) {
    let routing = member.services.routing();
    let mut up = Rows::new();
    let mut received = Rows::new();
    let mut sent = Rows::new();
    for neighbor in &routing.neighbors {
        let labels = label("protocol", neighbor.protocol).and("neighbor", &neighbor.name);
        if let Some(count) = neighbor.prefixes_received {
            received.push((labels.clone(), count));
        }
        if let Some(count) = neighbor.prefixes_sent {
            sent.push((labels.clone(), count));
        }
        up.push((labels, u64::from(neighbor.is_up)));
    }
    text.gauge("tandem_routing_neighbor_up", "1 while a BGP or OSPF neighbour is up.", up);
    text.gauge(
        "tandem_routing_prefixes_received",
        "Routes accepted from a BGP neighbour.",
        received,
    );
    text.gauge("tandem_routing_prefixes_sent", "Routes announced to a BGP neighbour.", sent);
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
