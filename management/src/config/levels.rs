//! Configuration keys that wait for a cluster level.
//!
//! An older node cannot read a key that it does not know, and any node may be rolled back until the level is raised.

use super::tree::Tree;
use api::types::FieldError;
use api::types::config::{Section, path};
use raft_store::{LEVEL_OLDEST, State};
use serde_json::Value;

/// Returns an error for each key of `tree` that is above the cluster level. The tree is stored as it is, so a key counts
/// even if it has its default value.
pub(super) fn level_errors(tree: &Tree, state: &State) -> Vec<FieldError> {
    // An older store is raised before anything is written to it.
    let current = state.level().max(LEVEL_OLDEST);
    let mut errors = Vec::new();
    for &Section { key, level, .. } in Section::all() {
        if level <= current {
            continue;
        }
        let message = format!(
            "needs cluster level {level}, and the cluster is at level {current}: finish the upgrade of all nodes first"
        );
        for place in find(tree, key) {
            errors.push(FieldError::new(place, &message));
        }
    }
    errors
}

/// Returns the paths in `tree` that match a [`Section::key`].
pub(super) fn find(tree: &Tree, pattern: &str) -> Vec<String> {
    let pattern: Vec<&str> = pattern.split('.').collect();
    let mut found = Vec::new();
    walk(tree, &pattern, &[], &mut found);
    found
}

/// Appends to `found` the paths that match `pattern` in the subtree at the path `keys`. In a pattern, `*` matches any
/// key or item, and `=word` matches that value.
fn walk(tree: &Tree, pattern: &[&str], keys: &[&str], found: &mut Vec<String>) {
    let Some((&segment, rest)) = pattern.split_first() else {
        found.push(path(keys));
        return;
    };
    match tree {
        Tree::Section(_) => {
            for (key, member) in tree.members().into_iter().flatten() {
                let key: &str = key;
                if segment == "*" || segment == key {
                    walk(member, rest, &[keys, &[key]].concat(), found);
                }
            }
        }
        // Errors name a list as a whole.
        Tree::Value(Value::Array(items)) if segment == "*" => {
            for item in items {
                walk(&item.clone().into(), rest, keys, found);
            }
        }
        Tree::Value(Value::String(word)) if segment.strip_prefix('=') == Some(word) => {
            found.push(path(keys));
        }
        Tree::Value(_) => {}
    }
}
