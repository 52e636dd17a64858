//! Topology diagram of the overview: one path from access to core per group and node, thick for the active node and
//! dashed for standbys.

use crate::cluster::takeovers::gap;
use api::types::past::Takeover;
use api::types::{ClusterStatus, GroupStatus};
use model::{Fence, NodeRole, UnixMs};

/// Height of one node's path, in SVG units.
const ROW: u32 = 42;
/// Height of a group's heading.
const HEAD: u32 = 24;
/// Time for which a path stays marked after a failover, in seconds.
const MARKED_S: u64 = 60;

/// The forwarding path through one node.
pub(crate) struct NodePath {
    pub(crate) y: u32,
    pub(crate) node: String,
    /// Text next to the name: the node's role, or the reason why it is ineligible.
    pub(crate) about: String,
    /// CSS class: `owner`, `ready` or `away`.
    pub(crate) class: &'static str,
    /// The outage, if the group has just failed over to this node.
    pub(crate) moved: Option<String>,
}

/// One group with its paths.
pub(crate) struct Band {
    pub(crate) name: String,
    pub(crate) y: u32,
    pub(crate) paths: Vec<NodePath>,
}

/// The whole diagram.
pub(crate) struct Diagram {
    pub(crate) height: u32,
    pub(crate) bands: Vec<Band>,
    /// State of the witness nodes.
    pub(crate) witnesses: String,
    /// Text alternative for screen readers.
    pub(crate) alt_text: String,
}

/// Returns the outage of the group's last failover, for one minute after it.
fn moved(group: &GroupStatus, takeovers: &[Takeover], now: UnixMs) -> Option<String> {
    let last = takeovers.iter().find(|one| one.group == group.name)?;
    let is_fresh = last.at + MARKED_S > now.as_secs();
    let is_first_assignment = last.from.is_none();
    if !is_fresh || is_first_assignment {
        return None;
    }
    Some(gap(last).unwrap_or_else(|| "just now".to_owned()))
}

fn paths(group: &GroupStatus, moved: Option<&String>, top: u32) -> Vec<NodePath> {
    let mut nodes: Vec<_> = group.nodes.iter().collect();
    // Sort by name, so that a failover moves the thick line instead of reordering the rows.
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    let paths = nodes.into_iter().zip(0..).map(|(node, n)| {
        let is_owner = group.owner.as_ref() == Some(&node.name);
        let (class, about) = match (is_owner, node.fence, node.eligible) {
            (true, Some(Fence::Open), _) => ("owner", "active, forwarding".to_owned()),
            (true, _, _) => ("away", "assigned, but fenced".to_owned()),
            (false, _, true) => ("ready", "standby, ready".to_owned()),
            (false, _, false) => {
                ("away", node.reason.clone().unwrap_or_else(|| "not ready".to_owned()))
            }
        };
        let moved = if is_owner { moved.cloned() } else { None };
        NodePath { y: top + n * ROW, node: node.name.clone(), about, class, moved }
    });
    paths.collect()
}

/// Lays out the diagram. `takeovers` is sorted newest first.
pub(crate) fn draw(status: &ClusterStatus, takeovers: &[Takeover], now: UnixMs) -> Diagram {
    let mut bands = Vec::new();
    let mut y = 0;
    for group in &status.groups {
        let moved = moved(group, takeovers, now);
        let paths = paths(group, moved.as_ref(), y + HEAD);
        let height = HEAD + ROW * u32::try_from(paths.len()).unwrap_or(0);
        bands.push(Band { name: group.name.clone(), y, paths });
        y += height;
    }
    let alt_text = bands.iter().flat_map(|band| {
        band.paths.iter().map(|path| {
            let moved = path.moved.as_ref().map(|outage| format!(", failed over here: {outage}"));
            format!("{}: {} {}{}.", band.name, path.node, path.about, moved.unwrap_or_default())
        })
    });
    let witnesses = status.nodes.iter().filter(|node| node.role == NodeRole::Witness).map(|node| {
        format!(
            "Witness {} {}",
            node.name,
            if node.reachable { "is online" } else { "is unreachable" }
        )
    });
    Diagram {
        height: y.max(ROW),
        alt_text: alt_text.collect::<Vec<_>>().join(" "),
        witnesses: witnesses.collect::<Vec<_>>().join(", "),
        bands,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::takeovers::example::takeover;
    use serde_json::json;

    #[test]
    fn a_recent_failover_is_marked_on_the_new_active_node() {
        let node = |name: &str, fence: &str| json!({ "name": name, "programmed_revision": 9, "eligible": true, "reason": null, "fence": fence });
        let status = json!({
            "cluster_id": "c", "leader": "n2", "term": 1, "revision": 9, "nodes": [],
            "groups": [{
                "id": 1, "name": "south", "vrid": 51, "virtual_mac": "00:00:5e:00:01:33", "owner": "n2", "epoch": 5,
                "fence": "open", "revision": 9, "sessions": { "pppoe": 1, "dhcp": 0 },
                "nodes": [node("n1", "shut"), node("n2", "open")]
            }]
        });
        let status = serde_json::from_value(status).unwrap();
        let marks = |takeover| -> Vec<Option<String>> {
            let diagram = draw(&status, &[takeover], UnixMs(1_000_000));
            diagram.bands[0].paths.iter().map(|path| path.moved.clone()).collect()
        };
        let gap = Some((14, 204));
        assert_eq!(
            marks(takeover(941, "owner_lost", gap)),
            [None, Some("14 to 204 ms".to_owned())]
        );
        assert_eq!(marks(takeover(990, "operator", None)), [None, Some("just now".to_owned())]);
        assert_eq!(marks(takeover(940, "owner_lost", gap)), [None, None], "a minute ago");
        assert_eq!(marks(takeover(990, "no_owner", None)), [None, None], "a new group");
    }
}
