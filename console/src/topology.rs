//! The drawing of the first page: for each group the way from access to core, thick through its owner, dashed through those who are ready.

use crate::cluster::takeovers::gap;
use api::types::past::Takeover;
use api::types::{ClusterStatus, GroupStatus};
use model::{Fence, NodeRole, UnixMs};

/// Height of one node's way, in units of the picture.
const ROW: u32 = 42;
/// Height of a group's name.
const HEAD: u32 = 24;
/// For how long a way is marked after its group has moved to it, in seconds.
const MARKED_S: u64 = 60;

/// The way through one node.
pub(crate) struct Way {
    pub(crate) y: u32,
    pub(crate) node: String,
    /// Beside the name: what it is, or what it lacks.
    pub(crate) about: String,
    /// `owner`, `ready` or `away`, for the style sheet.
    pub(crate) class: &'static str,
    /// What it cost that the group has moved here a moment ago.
    pub(crate) moved: Option<String>,
}

/// One group with its ways.
pub(crate) struct Band {
    pub(crate) name: String,
    pub(crate) y: u32,
    pub(crate) ways: Vec<Way>,
}

/// The whole picture.
pub(crate) struct Drawing {
    pub(crate) height: u32,
    pub(crate) bands: Vec<Band>,
    /// The members without a packet side.
    pub(crate) witnesses: String,
    /// The same in words, for those who do not see it.
    pub(crate) words: String,
}

/// What the last move of a group cost, for a minute.
fn moved(group: &GroupStatus, takeovers: &[Takeover], now: UnixMs) -> Option<String> {
    let last = takeovers.iter().find(|one| one.group == group.name)?;
    let is_fresh = last.at + MARKED_S > now.as_secs() && last.from.is_some();
    is_fresh.then(|| gap(last).unwrap_or_else(|| "just now".to_owned()))
}

fn ways(group: &GroupStatus, moved: Option<&String>, top: u32) -> Vec<Way> {
    let mut nodes: Vec<_> = group.nodes.iter().collect();
    let is_owner = |name: &str| group.owner.as_deref() == Some(name);
    // The order stays the same in a takeover, so that the thick way is seen to move.
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    let ways = nodes.into_iter().zip(0..).map(|(node, n)| {
        let (class, about) = match (is_owner(&node.name), node.fence, node.eligible) {
            (true, Some(Fence::Open), _) => ("owner", format!("serves {}", group.name)),
            (true, _, _) => ("away", "owner, but its fence is shut".to_owned()),
            (false, _, true) => ("ready", "ready to take over".to_owned()),
            (false, _, false) => {
                ("away", node.reason.clone().unwrap_or_else(|| "not ready".to_owned()))
            }
        };
        let moved = moved.filter(|_| is_owner(&node.name)).cloned();
        Way { y: top + n * ROW, node: node.name.clone(), about, class, moved }
    });
    ways.collect()
}

/// Draws a cluster, of which the newest takeover comes first.
pub(crate) fn draw(status: &ClusterStatus, takeovers: &[Takeover], now: UnixMs) -> Drawing {
    let mut bands = Vec::new();
    let mut y = 0;
    for group in &status.groups {
        let moved = moved(group, takeovers, now);
        let ways = ways(group, moved.as_ref(), y + HEAD);
        let height = HEAD + ROW * u32::try_from(ways.len()).unwrap_or(0);
        bands.push(Band { name: group.name.clone(), y, ways });
        y += height;
    }
    let words = bands.iter().flat_map(|band| {
        band.ways.iter().map(|way| {
            let moved = way.moved.as_ref().map(|cost| format!(", moved here: {cost}"));
            format!("{}: {} {}{}.", band.name, way.node, way.about, moved.unwrap_or_default())
        })
    });
    let witnesses = status.nodes.iter().filter(|node| node.role == NodeRole::Witness).map(|node| {
        format!("{} {}", node.name, if node.reachable { "votes" } else { "is not heard" })
    });
    Drawing {
        height: y.max(ROW),
        words: words.collect::<Vec<_>>().join(" "),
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
    fn a_group_that_has_just_moved_is_marked_where_it_is_now() {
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
            let drawing = draw(&status, &[takeover], UnixMs(1_000_000));
            drawing.bands[0].ways.iter().map(|way| way.moved.clone()).collect()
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
