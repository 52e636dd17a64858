//! Metrics of shared limits.

use super::{Rows, Text, label};
use context::NodeContext;
use context::settings::limit_tree;
use dataplane::LimitLoad;

pub(super) fn write(text: &mut Text, context: &NodeContext) {
    let Some(plane) = &context.dataplane else { return };
    let (tree, loads) = (limit_tree(&context.store.state()), plane.shared_limit_loads());
    let rows = |value: fn(&LimitLoad, u64) -> u64| {
        let mut rows = Rows::new();
        for limit in tree.limits() {
            let rates = [("up", limit.rate.up_bps), ("down", limit.rate.down_bps)];
            for (load, (direction, bps)) in loads.get(&limit.name).into_iter().flatten().zip(rates)
            {
                let labels = label("limit", &limit.name).and("direction", direction);
                rows.push((labels, value(load, bps)));
            }
        }
        rows
    };
    let help = "Configured rate of a shared limit; 0 is unlimited.";
    text.gauge("tandem_limit_rate_bits_per_second", help, rows(|_, bps| bps));
    let help = "Bytes that this node has forwarded for a shared limit's members.";
    text.counter("tandem_limit_bytes_total", help, rows(|load, _| load.bytes));
    let help = "Packets that this node has dropped because a shared limit was full.";
    text.counter("tandem_limit_dropped_total", help, rows(|load, _| load.dropped));
    let help = "Time for which a shared limit was full on this node.";
    text.counter(
        "tandem_limit_congested_milliseconds_total",
        help,
        rows(|load, _| load.congested_ms),
    );
    let help = "Thousandths of their rates that a shared limit leaves its members on this node.";
    text.gauge("tandem_limit_share_permille", help, rows(|load, _| load.share_permille.into()));
}
