//! Why packets were dropped, as the node that answers has counted them.

use crate::client::User;
use crate::text;

/// The counter in the text of `/metrics`.
const COUNTER: &str = "tandem_dataplane_dropped_total{reason=\"";

/// Packets of one reason.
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

/// What a reason means, and what to do.
fn words(reason: &str) -> (&str, &'static str) {
    match reason {
        "no_session" => (
            "No subscriber has the address",
            "A device whose session has ended logs in again by itself. One with a fixed address needs to be let in.",
        ),
        "spoofed_source" => (
            "The sender used an address that is not its own",
            "Look at the addresses that the subscriber's router has.",
        ),
        "fence_shut" => {
            ("They came to a node that does not serve them", "Normal on a node that stands by.")
        }
        "policed" => ("The subscriber's rate was used up", "Normal. The rate stands on its page."),
        "malformed" => ("They cannot be read", "Look for a broken cable or device on the line."),
        "other_mac" => ("They were for another device of the network", "Normal."),
        "not_ipv4" => ("They are neither IPv4 nor IPv6", "Normal."),
        "no_group" => (
            "No group serves the VLAN",
            "Compare the VLANs of the line with those in the file of the node.",
        ),
        "foreign_frame" => ("The node itself sent them, and no subscriber needs them", "Normal."),
        "segment_offload" | "no_room" => {
            ("The kernel could not wrap them", "Look into the log of the node's kernel.")
        }
        "stale_flow" => ("They were for whoever had the address before", "Normal."),
        "untranslated" => (
            "They cannot be translated",
            "Only TCP, UDP and ping pass from private addresses. Others need a public one.",
        ),
        "banned" => ("A ban", "The bans are below."),
        "disallowed" => ("The subscriber is kept out", "The subscribers are below."),
        "link_local" => ("Their IPv6 addresses are for the line alone", "Normal."),
        "no_mapping" => ("They came from outside to a port that nobody has open", "Normal."),
        "no_port" => (
            "The subscriber has used all its ports",
            "The log names the subscriber. A larger port block helps.",
        ),
        other => (other, ""),
    }
}

/// Reads the counters, the largest first.
fn read(metrics: &str) -> Vec<Dropped> {
    let read = |line: &str| {
        let (reason, count) = line.strip_prefix(COUNTER)?.split_once("\"} ")?;
        let count = count.split(' ').next()?.parse().ok().filter(|count| *count > 0)?;
        let (why, step) = words(reason);
        Some(Dropped { count, why: why.to_owned(), step })
    };
    let mut all: Vec<_> = metrics.lines().filter_map(read).collect();
    all.sort_by_key(|one| std::cmp::Reverse(one.count));
    all
}

/// What the node that answers has dropped; `None` when it does not say.
pub(super) async fn drops(user: &User) -> Option<Vec<Dropped>> {
    let metrics = user.metrics().await;
    (!metrics.is_empty()).then(|| read(&metrics))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_frequent_reason_comes_first_and_what_never_happened_not_at_all() {
        let metrics = "# TYPE tandem_dataplane_dropped_total counter\n\
                       tandem_dataplane_dropped_total{reason=\"banned\"} 3\n\
                       tandem_dataplane_dropped_total{reason=\"policed\"} 0\n\
                       tandem_dataplane_dropped_total{reason=\"new_one\"} 12\n\
                       tandem_sessions{type=\"dhcp\"} 9\n";
        let told: Vec<_> = read(metrics).into_iter().map(|drop| (drop.count, drop.why)).collect();
        assert_eq!(told, [(12, "new_one".to_owned()), (3, "A ban".to_owned())]);
    }
}
