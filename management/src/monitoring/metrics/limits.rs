//! Metrics of shared limits.

use super::{Rows, Text, label};
use context::NodeContext;
use context::settings::limit_tree;
use model::Direction;

pub(super) fn write(text: &mut Text, context: &NodeContext) {
    let Some(plane) = &context.dataplane else { return };
    let tree = limit_tree(&context.store.state());
    let loads = plane.shared_limit_loads();
    let mut rates = Rows::new();
    let mut bytes = Rows::new();
    let mut dropped = Rows::new();
    let mut congested = Rows::new();
    let mut shares = Rows::new();
    for limit in tree.limits() {
        let Some(loads) = loads.get(&limit.name) else { continue };
        for (name, direction) in [("up", Direction::Up), ("down", Direction::Down)] {
            let load = loads[direction];
            let labels = label("limit", &limit.name).and("direction", name);
            rates.push((labels.clone(), limit.rate.bps(direction)));
            bytes.push((labels.clone(), load.bytes));
            dropped.push((labels.clone(), load.dropped));
            congested.push((labels.clone(), load.congested_ms));
            shares.push((labels, load.share_permille.into()));
        }
    }
    let help = "Configured rate of a shared limit; 0 is unlimited.";
    text.gauge("tandem_limit_rate_bits_per_second", help, rates);
    let help = "Bytes that this node has forwarded for a shared limit's members.";
    text.counter("tandem_limit_bytes_total", help, bytes);
    let help = "Packets that this node has dropped because a shared limit was full.";
    text.counter("tandem_limit_dropped_total", help, dropped);
    let help = "Time for which a shared limit was full on this node.";
    text.counter("tandem_limit_congested_milliseconds_total", help, congested);
    let help = "Thousandths of their rates that a shared limit leaves its members on this node.";
    text.gauge("tandem_limit_share_permille", help, shares);
}
