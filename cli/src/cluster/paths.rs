//! `bngctl cluster paths`: the network paths between members.

use crate::format::yes_no;
use crate::output;
use api::types::ClusterStatus;

/// Formats all paths, as the member at the start of each reports it.
pub(super) fn text(status: &ClusterStatus) -> String {
    let mut table = output::table(&["FROM", "TO", "KIND", "LOCAL", "REMOTE", "STATE", "RAFT"]);
    for node in &status.nodes {
        for path in &node.paths {
            table.add_row([
                node.name.clone(),
                path.to.clone(),
                path.kind.to_string(),
                path.local_address.to_string(),
                path.remote_address.to_string(),
                if path.up { "up" } else { "down" }.to_owned(),
                yes_no(path.carries_raft).to_owned(),
            ]);
        }
    }
    output::rows(&table)
}

/// Returns a paragraph for `cluster status` if any path is down, otherwise nothing.
pub(super) fn warning(status: &ClusterStatus) -> String {
    let paths: Vec<_> = status.nodes.iter().flat_map(|node| &node.paths).collect();
    let down = paths.iter().filter(|path| !path.up).count();
    if down == 0 {
        return String::new();
    }
    format!("paths down: {down} of {}; see `bngctl cluster paths`\n\n", paths.len())
}
