//! The part of a tree that needs validation. There may be thousands of firewall rules and reservations. Each is
//! validated independently, so unchanged ones are skipped.

use super::compile::RemovedReservations;
use super::tree::{Members, Tree, set};
use api::types::firewall::{ById, FirewallConfig, RuleConfig};
use imbl::ordmap::DiffItem;
use raft_store::State;
use std::collections::BTreeMap;
use std::sync::Arc;

const RULES: [&str; 2] = ["firewall", "rules"];
const ALIASES: [&str; 2] = ["firewall", "aliases"];

/// A tree without its unchanged firewall rules and reservations.
pub(super) struct Delta {
    pub(super) tree: Tree,
    /// Deleted reservations by pool. For these pools, `tree` has only added and changed reservations.
    pub(super) removed_reservations: RemovedReservations,
    /// IDs of deleted rules; `None` if `tree` has all rules.
    removed_rules: Option<Vec<Arc<str>>>,
}

impl Delta {
    pub(super) fn new(tree: &Tree, running: &Tree, state: &State) -> Self {
        let mut delta =
            Self { tree: tree.clone(), removed_reservations: BTreeMap::new(), removed_rules: None };
        // Rules may reference aliases, so a changed alias revalidates all of them.
        let has_same_aliases = tree.at(&ALIASES) == running.at(&ALIASES);
        // With too many rules, the validation must see all of them to report that.
        let rules = tree.at(&RULES).and_then(Tree::members).map_or(0, Members::len);
        if has_same_aliases && rules <= FirewallConfig::ITEMS_MAX {
            delta.removed_rules = delta.strip_unchanged(running, &RULES);
        }
        for pool in state.pools() {
            if let Some(removed) =
                delta.strip_unchanged(running, &["pools", &pool.name, "reservations"])
            {
                let removed = removed.iter().filter_map(|address| address.parse().ok()).collect();
                delta.removed_reservations.insert(pool.name.clone(), removed);
            }
        }
        delta
    }

    /// Strips the unchanged entries from a section; returns the keys of the deleted ones. Does nothing if either tree
    /// lacks the section.
    fn strip_unchanged(&mut self, running: &Tree, keys: &[&str]) -> Option<Vec<Arc<str>>> {
        let before = running.at(keys)?.members()?;
        let now = self.tree.at(keys)?.members()?;
        let mut new = Members::new();
        let mut removed = Vec::new();
        for item in before.diff(now) {
            match item {
                DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } => {
                    new.insert(Arc::clone(key), value.clone());
                }
                DiffItem::Remove(key, _) => removed.push(Arc::clone(key)),
            }
        }
        set(&mut self.tree, keys, new.into()).ok()?;
        Some(removed)
    }

    /// Merges the delta's rules, `new`, into the `running` ones; returns the full rule set.
    pub(super) fn rules(
        &self,
        running: &ById<RuleConfig>,
        new: ById<RuleConfig>,
    ) -> ById<RuleConfig> {
        let Some(removed) = &self.removed_rules else { return new };
        let mut all = running.clone();
        for id in removed {
            all.remove(&**id);
        }
        all.extend(new);
        all
    }
}
