//! What of a tree has to be checked. Filter rules and reservations are judged one by one, and there may be thousands: those
//! that run were judged when they came.

use super::compile::ReservationsGone;
use super::tree::{Members, Tree, set};
use api::types::firewall::{ById, FirewallConfig, RuleConfig};
use imbl::ordmap::DiffItem;
use raft_store::{LEVEL_PARTS, State};
use std::collections::BTreeMap;
use std::sync::Arc;

const RULES: [&str; 2] = ["firewall", "rules"];

/// A tree without the rules and reservations that run already.
pub(super) struct News {
    pub(super) tree: Tree,
    /// Reservations that go, by pool: of these pools, `tree` has only those that come or change.
    pub(super) reservations_gone: ReservationsGone,
    /// Ids of rules that go; `None` when `tree` has all.
    rules_gone: Option<Vec<Arc<str>>>,
}

impl News {
    pub(super) fn new(tree: &Tree, running: &Tree, state: &State) -> Self {
        let mut news =
            Self { tree: tree.clone(), reservations_gone: BTreeMap::new(), rules_gone: None };
        // What a rule says may depend on an alias.
        let aliases = |tree: &Tree| tree.at(&["firewall", "aliases"]).cloned();
        let rules = tree.at(&RULES).and_then(Tree::members).map_or(0, Members::len);
        if aliases(tree) == aliases(running) && rules <= FirewallConfig::ITEMS_MAX {
            news.rules_gone = news.leave_out(running, &RULES);
        }
        // Before, the log takes a pool only whole.
        if state.level() >= LEVEL_PARTS {
            for pool in state.pools() {
                if let Some(gone) = news.leave_out(running, &["pools", &pool.name, "reservations"])
                {
                    let gone = gone.iter().filter_map(|address| address.parse().ok()).collect();
                    news.reservations_gone.insert(pool.name.clone(), gone);
                }
            }
        }
        news
    }

    /// Takes out of a section what runs as it is; the keys of what runs and is no longer there. Nothing is taken out where one
    /// of both has no such section.
    fn leave_out(&mut self, running: &Tree, keys: &[&str]) -> Option<Vec<Arc<str>>> {
        let (before, now) = (running.at(keys)?.members()?, self.tree.at(keys)?.members()?);
        let (mut new, mut gone) = (Members::new(), Vec::new());
        for item in before.diff(now) {
            match item {
                DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } => {
                    new.insert(Arc::clone(key), value.clone());
                }
                DiffItem::Remove(key, _) => gone.push(Arc::clone(key)),
            }
        }
        set(&mut self.tree, keys, new.into()).ok()?;
        Some(gone)
    }

    /// All rules, when `new` has those of the tree and `running` is what runs.
    pub(super) fn rules(
        &self,
        running: &ById<RuleConfig>,
        new: ById<RuleConfig>,
    ) -> ById<RuleConfig> {
        let Some(gone) = &self.rules_gone else { return new };
        let mut all = running.clone();
        for id in gone {
            all.remove(&**id);
        }
        all.extend(new);
        all
    }
}
