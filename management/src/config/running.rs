//! Builds the complete running configuration as one tree.
//!
//! The tree is built incrementally from the previous one. Unchanged subtrees are shared instead of serialized or
//! copied, so the cost of a diff or an edit depends only on the size of the change.

use super::compile::{group_configs, pool_config};
use super::tree::{Members, Tree, delete, set};
use api::types::Configuration;
use api::types::config::{BitRate, GroupConfig, ReservationConfig};
use api::types::firewall::{ById, FirewallConfig};
use context::settings::{self, Running};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use model::{GroupId, Pool};
use raft_store::State;
use serde_json::Result;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The running tree and the inputs that it was built from.
#[derive(Default)]
pub(super) struct RunningTree {
    running: Arc<Running>,
    groups: BTreeMap<String, GroupConfig>,
    group_names: BTreeMap<GroupId, String>,
    pools: BTreeMap<String, Arc<Pool>>,
    pub(super) tree: Tree,
}

/// The most recently built tree.
static LAST: Mutex<Option<Arc<RunningTree>>> = Mutex::new(None);

/// Returns the running tree, including secrets.
///
/// # Errors
/// Fails if a value cannot be serialized as JSON.
pub(super) fn tree(state: &State) -> Result<Tree> {
    let last = LAST.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let built = RunningTree::new(state, &last.unwrap_or_default())?;
    let tree = built.tree.clone();
    *LAST.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(built));
    Ok(tree)
}

/// Returns a committed tree as it would appear while running, so that a comparison shows no defaults and no other
/// spellings. A tree that this build cannot parse is returned unchanged.
pub(super) fn normalised(tree: Tree) -> Tree {
    let Ok(mut config) = serde_json::from_value::<Configuration>((&tree).into()) else {
        return tree;
    };
    let pools = config.pools.values_mut();
    for rate in pools.flat_map(|pool| [&mut pool.rate_down, &mut pool.rate_up]) {
        if let Some(bps) = rate.as_ref().and_then(BitRate::get) {
            *rate = Some(bps.into());
        }
    }
    Tree::of(&config).unwrap_or(tree)
}

impl RunningTree {
    pub(super) fn new(state: &State, before: &Self) -> Result<Self> {
        let running = settings::running(state);
        let mut tree = if Arc::ptr_eq(&running, &before.running) {
            before.tree.clone()
        } else {
            settings(&running.config, before)?
        };
        let groups = group_configs(state);
        let section = match before.tree.at(&["groups"]) {
            Some(section) if groups == before.groups => section.clone(),
            Some(_) | None => Tree::of(&groups)?,
        };
        put(&mut tree, &["groups"], section);
        let group_names = state.groups().map(|group| (group.id, group.name.clone())).collect();
        let has_same_names = group_names == before.group_names;
        let pools: BTreeMap<_, _> =
            state.shared_pools().map(|pool| (pool.name.clone(), Arc::clone(pool))).collect();
        let mut section = Members::new();
        for (name, pool) in &pools {
            let previous = before.pools.get(name).zip(before.tree.at(&["pools", name]));
            let tree = match previous {
                Some((old, tree)) if has_same_names && Arc::ptr_eq(old, pool) => tree.clone(),
                previous => pool_tree(state, pool, previous)?,
            };
            section.insert(Arc::from(name.as_str()), tree);
        }
        put(&mut tree, &["pools"], section.into());
        Ok(Self { running, groups, group_names, pools, tree })
    }
}

/// Sets the section at the path `keys`, or removes it if it is empty.
fn put(tree: &mut Tree, keys: &[&str], section: Tree) {
    let is_empty = section.members().is_none_or(Members::is_empty);
    // The path leads through sections only, and deleting an absent key is harmless.
    let _ = if is_empty { delete(tree, keys) } else { set(tree, keys, section) };
}

/// Builds the tree of everything except groups and pools.
fn settings(config: &Configuration, before: &RunningTree) -> Result<Tree> {
    let firewall = FirewallConfig { rules: ById::new(), ..config.firewall.clone() };
    let mut tree = Tree::of(&Configuration { firewall, ..config.clone() })?;
    let old = before
        .tree
        .at(&["firewall", "rules"])
        .map(|tree| (&before.running.config.firewall.rules, tree));
    put(&mut tree, &["firewall", "rules"], members(old, &config.firewall.rules, Tree::of)?);
    Ok(tree)
}

fn pool_tree(state: &State, pool: &Pool, before: Option<(&Arc<Pool>, &Tree)>) -> Result<Tree> {
    let mut tree = Tree::of(&pool_config(state, pool))?;
    let old = before.and_then(|(old, tree)| Some((&old.reservations, tree.at(&["reservations"])?)));
    let to_tree = |reservation: &_| Tree::of(&ReservationConfig::from(reservation));
    put(&mut tree, &["reservations"], members(old, &pool.reservations, to_tree)?);
    Ok(tree)
}

/// Converts a map to a section, reusing the subtrees of unchanged entries.
fn members<K: Ord + ToString, V: PartialEq>(
    before: Option<(&OrdMap<K, V>, &Tree)>,
    now: &OrdMap<K, V>,
    to_tree: impl Fn(&V) -> Result<Tree>,
) -> Result<Tree> {
    let none = OrdMap::new();
    let (before, mut members) = match before {
        Some((before, tree)) => (before, tree.members().cloned().unwrap_or_default()),
        None => (&none, Members::new()),
    };
    for item in before.diff(now) {
        match item {
            DiffItem::Remove(key, _) => members.remove(&*key.to_string()),
            DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } => {
                members.insert(Arc::from(key.to_string()), to_tree(value)?)
            }
        };
    }
    Ok(members.into())
}
