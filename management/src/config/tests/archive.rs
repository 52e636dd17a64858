//! Tests of the archive: versions written by any build stay readable and are stored as deltas.

use super::*;
use crate::config::archive::{self, Archived};
use api::ApiError;
use std::assert_matches;
use std::sync::Arc;

/// Documents in the format of release 0.1.0.
const OLD: [(&str, &str); 2] = [
    (
        "00000000000000000000-0000",
        r#"{"tree":{"system":{"name":"v0"}},"author":"bootstrap","comment":"as the cluster was made","changed":0,"back_to":null}"#,
    ),
    (
        "00000000000000000001-0002",
        r#"{"tree":{"routes":{},"system":{"name":"v1"}},"author":"ann","comment":"","changed":1,"back_to":null}"#,
    ),
];

/// Returns a large tree that differs slightly for each version.
fn tree_of(version: u64) -> Value {
    let route = |n: u32| (format!("198.51.100.{n}/32"), json!({ "gateway": "192.0.2.9" }));
    let routes: serde_json::Map<_, _> = (0..200).map(route).collect();
    let mut tree = json!({ "routes": routes, "system": { "name": format!("v{version}") } });
    tree["routes"][format!("198.51.100.{}/32", version % 200)]["metric"] = json!(version);
    tree
}

/// Archives a tree; returns the size of the Raft command and the new version.
fn add(state: &mut State, before: &Value, tree: &Value, keep: usize) -> (usize, u64) {
    let (tree, before) = (Tree::from(tree.clone()), before.clone().into());
    let new = Arc::new(Archived::new(&tree, "ann", "a comment").unwrap());
    let ops = archive::add(state, &new, &before, keep).unwrap();
    let command = Command::Documents(ops.into());
    let bytes = command.encode().len();
    let reply = run(state, command);
    assert_matches!(reply, Reply::Documents { .. });
    (bytes, state.applied().0)
}

fn archived(state: &State, version: u64) -> Result<Value, ApiError> {
    archive::archived_tree(state, version).map(|tree| (&tree).into())
}

#[test]
fn versions_of_all_builds_stay_readable_and_are_stored_as_deltas() {
    let mut state = cluster();
    for (key, value) in OLD {
        let op = DocumentOp::Put {
            collection: Collection::ConfigArchive,
            key: DocKey::Named(key.to_owned()),
            value: value.as_bytes().to_vec(),
            expect: Expect::Absent,
        };
        run(&mut state, Command::Documents(vec![op].into()));
    }
    // An old version keeps the defaults of its release.
    let old_version = |name| {
        json!({
            "system": {"name": name}, "dhcp": {"customers_only": false},
            "firewall": {"isolate_nat": false}, "line_probes": {"interval_s": 0},
        })
    };
    let mut want = vec![(0, old_version("v0"))];
    // Its empty `routes` is the default, which a tree leaves out.
    want.push((1, old_version("v1")));
    let keep = 8;
    for n in 2..20 {
        let tree = tree_of(n);
        let before = want.last().unwrap().1.clone();
        let (bytes, version) = add(&mut state, &before, &tree, keep);
        let whole = tree.to_string().len();
        // The first large tree has nothing to be a patch of.
        assert_eq!(bytes < 2000, n > 2, "version {n} took {bytes} of {whole}");
        want.push((version, tree));
        let from = want.len().saturating_sub(keep);
        want.drain(..from);
        for (version, tree) in &want {
            assert_eq!(archived(&state, *version).as_ref(), Ok(tree), "{version}");
        }
        assert_eq!(state.document_count(Collection::ConfigArchive), want.len());
        assert_eq!(archive::tree_back(&state, 1), Ok(want[want.len() - 2].1.clone().into()));
    }
    let bytes = state.document_bytes(Collection::ConfigArchive);
    assert!(bytes < 2 * want[7].1.to_string().len() as u64, "{bytes} for {keep} versions");
}

#[test]
fn the_first_commit_archives_the_initial_configuration() {
    for keep in [50, 1] {
        let mut state = cluster();
        let (_, version) = add(&mut state, &tree_of(1), &tree_of(2), keep);
        assert_eq!(archived(&state, 0), Ok(tree_of(1)), "{keep}");
        assert_eq!(archived(&state, version), Ok(tree_of(2)), "{keep}");
        let (_, last) = add(&mut state, &tree_of(2), &tree_of(3), keep);
        assert_eq!(archived(&state, last), Ok(tree_of(3)), "{keep}");
        assert_eq!(archived(&state, version).is_ok(), keep > 1, "{keep}");
    }
}
