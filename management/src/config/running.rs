//! All that runs as one tree, as operators see it.
//!
//! It is made of the one before: what has not changed since is neither put into JSON again nor copied, so that whoever
//! compares the two, or edits a copy, has to do with the differences alone.

use super::compile::{show_groups, show_pool};
use super::tree::{Members, Tree, delete, set};
use api::types::Configuration;
use api::types::config::{GroupConfig, ReservationConfig};
use api::types::firewall::{ById, FirewallConfig};
use gateway::settings::{self, Running};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use model::{GroupId, Pool};
use raft_store::State;
use serde_json::Result;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// What runs, and what it was made of.
#[derive(Default)]
pub(super) struct Shown {
    running: Arc<Running>,
    groups: BTreeMap<String, GroupConfig>,
    group_names: BTreeMap<GroupId, String>,
    pools: BTreeMap<String, Arc<Pool>>,
    pub(super) tree: Tree,
}

/// The one that was asked for last.
static LAST: Mutex<Option<Arc<Shown>>> = Mutex::new(None);

/// All that runs now, secrets included.
///
/// # Errors
/// That something of it is no JSON.
pub(super) fn tree(state: &State) -> Result<Tree> {
    let last = LAST.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let shown = Shown::new(state, &last.unwrap_or_default())?;
    let tree = shown.tree.clone();
    *LAST.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(shown));
    Ok(tree)
}

impl Shown {
    pub(super) fn new(state: &State, before: &Self) -> Result<Self> {
        let running = settings::running(state);
        let mut tree = if Arc::ptr_eq(&running, &before.running) {
            before.tree.clone()
        } else {
            settings(&running.config, before)?
        };
        let groups = show_groups(state);
        let shown = match before.tree.at(&["groups"]) {
            Some(shown) if groups == before.groups => shown.clone(),
            Some(_) | None => Tree::of(&groups)?,
        };
        put(&mut tree, &["groups"], shown);
        let group_names = state.groups().map(|group| (group.id, group.name.clone())).collect();
        let has_same_names = group_names == before.group_names;
        let pools: BTreeMap<_, _> =
            state.shared_pools().map(|pool| (pool.name.clone(), Arc::clone(pool))).collect();
        let mut shown = Members::new();
        for (name, pool) in &pools {
            let known = before.pools.get(name).zip(before.tree.at(&["pools", name]));
            let tree = match known {
                Some((old, tree)) if has_same_names && Arc::ptr_eq(old, pool) => tree.clone(),
                known => pool_tree(state, pool, known)?,
            };
            shown.insert(Arc::from(name.as_str()), tree);
        }
        put(&mut tree, &["pools"], shown.into());
        Ok(Self { running, groups, group_names, pools, tree })
    }
}

/// Puts a section at its place; there is none where it would hold nothing.
fn put(tree: &mut Tree, keys: &[&str], section: Tree) {
    let is_empty = section.members().is_none_or(Members::is_empty);
    // The way is one of sections, and what is not there need not go.
    let _ = if is_empty { delete(tree, keys) } else { set(tree, keys, section) };
}

/// All but groups and pools.
fn settings(config: &Configuration, before: &Shown) -> Result<Tree> {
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
    let mut tree = Tree::of(&show_pool(state, pool))?;
    let old = before.and_then(|(old, tree)| Some((&old.reservations, tree.at(&["reservations"])?)));
    let show = |reservation: &_| Tree::of(&ReservationConfig::from(reservation));
    put(&mut tree, &["reservations"], members(old, &pool.reservations, show)?);
    Ok(tree)
}

/// What a map is as a section: what is as it was before keeps the tree that it had.
fn members<K: Ord + ToString, V: PartialEq>(
    before: Option<(&OrdMap<K, V>, &Tree)>,
    now: &OrdMap<K, V>,
    show: impl Fn(&V) -> Result<Tree>,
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
                members.insert(Arc::from(key.to_string()), show(value)?)
            }
        };
    }
    Ok(members.into())
}
