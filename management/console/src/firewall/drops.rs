//! Drop counters of the local node, with an explanation of each reason.

use crate::client::User;
use crate::text;

/// Prefix of the counter's lines in `/metrics`.
const COUNTER: &str = "tandem_dataplane_dropped_total{reason=\"";

/// The suggested action for frames that are lost inside the node.
const LOSS: &str = "See TandemPacketLoss in the runbook.";

/// The drop count for one reason.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Dropped {
    pub(super) count: u64,
    pub(super) why: String,
    pub(super) step: &'static str,
}

impl Dropped {
    pub(super) fn counted(&self) -> String {
        text::count(self.count)
    }
}

/// Returns the description of a drop reason and the suggested action.
fn explain(reason: &str) -> (&str, &'static str) {
    match reason {
        "no_session" => (
            "No session for the address",
            "A device whose session has ended reconnects automatically. A static address must be allowed first.",
        ),
        "spoofed_source" => {
            ("Spoofed source address", "Check the addresses configured on the subscriber's router.")
        }
        "fence_shut" => {
            ("Received by a node that is not active for the group", "Normal on a standby node.")
        }
        "policed" => ("Rate limit exceeded", "Normal. The subscriber's page shows the limit."),
        "shared_limit" => {
            ("Shared limit full", "Normal at busy times. The limits' page shows its load.")
        }
        "malformed" => ("Malformed packet", "Check the access line for a faulty cable or device."),
        "other_mac" => ("Addressed to another MAC address", "Normal."),
        "not_ipv4" => ("Neither IPv4 nor IPv6", "Normal."),
        "no_group" => (
            "VLAN belongs to no group",
            "Compare the access line's VLANs with those in the node's bngd.toml.",
        ),
        "foreign_frame" => ("Sent by the node itself and not meant for a subscriber", "Normal."),
        "segment_offload" | "no_room" => ("Encapsulation failed", "Check the node's kernel log."),
        "stale_flow" => ("Stale flow of the address's previous holder", "Normal."),
        "stale_route" => {
            ("Between two subscribers, before the routes followed a failover", "Normal.")
        }
        "untranslated" => (
            "Not supported by CGNAT",
            "CGNAT translates only TCP, UDP and ping. Other protocols need a public address.",
        ),
        "banned" => ("Banned address", "See the bans on this page."),
        "disallowed" => ("Blocked subscriber", "See the blocked subscribers on this page."),
        "cluster_port" => ("Sent to a cluster port by a host that is not a member", "Normal."),
        "link_local" => ("Link-local IPv6 address", "Normal."),
        "no_mapping" => ("Inbound packet without a NAT mapping", "Normal."),
        "no_port" => (
            "NAT port block exhausted",
            "The node log names the subscriber. Use a larger port block.",
        ),
        "shaped" => {
            ("Rate limit exceeded, in the queue", "Normal. The subscriber's page shows the limit.")
        }
        "firewall" => ("Firewall rule", "See the rules on this page."),
        "no_route" => ("No route to the destination", "Check the node's routes."),
        "no_neighbour" => ("The next hop does not respond", "Check the link to the core router."),
        "too_big" => ("Larger than the MTU", "Normal. The sender gets an ICMP error."),
        "ip_header" => ("Expired TTL or invalid IP header", "Normal with traceroute."),
        "ip_stack" => ("Discard route, or a closed port of the node", "Normal."),
        "rx_ring_full" => ("Lost: the NIC's receive ring was full", LOSS),
        "cpu_queue_full" => ("Lost: a CPU's queue was full", LOSS),
        "tx_ring_full" | "tx_queue_full" => ("Lost: a port could not send fast enough", LOSS),
        "redirect_failed" => ("Lost: the driver refused an XDP redirect", LOSS),
        "unprocessed" => ("Lost: the kernel did not run the XDP program", LOSS),
        other => (other, ""),
    }
}

/// Parses a line of the metrics; `None` unless it is a drop counter above zero.
fn read_line(line: &str) -> Option<Dropped> {
    let (reason, value) = line.strip_prefix(COUNTER)?.split_once("\"} ")?;
    let count: u64 = value.split(' ').next()?.parse().ok()?;
    if count == 0 {
        return None;
    }
    let (why, step) = explain(reason);
    Some(Dropped { count, why: why.to_owned(), step })
}

/// Parses the non-zero counters, largest first.
fn read(metrics: &str) -> Vec<Dropped> {
    let mut all: Vec<_> = metrics.lines().filter_map(read_line).collect();
    all.sort_by_key(|one| std::cmp::Reverse(one.count));
    all
}

/// Returns the local node's drop counters; `None` if its metrics are unavailable.
pub(super) async fn drops(user: &User) -> Option<Vec<Dropped>> {
    let metrics = user.metrics().await;
    if metrics.is_empty() { None } else { Some(read(&metrics)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_sorted_by_count_and_zero_counts_are_omitted() {
        let metrics = "# TYPE tandem_dataplane_dropped_total counter\n\
                       tandem_dataplane_dropped_total{reason=\"banned\"} 3\n\
                       tandem_dataplane_dropped_total{reason=\"policed\"} 0\n\
                       tandem_dataplane_dropped_total{reason=\"new_one\"} 12\n\
                       tandem_sessions{type=\"dhcp\"} 9\n";
        let drops_found: Vec<_> =
            read(metrics).into_iter().map(|drop| (drop.count, drop.why)).collect();
        assert_eq!(drops_found, [(12, "new_one".to_owned()), (3, "Banned address".to_owned())]);
    }
}
