//! The order in which a group uses its pools: oldest first, whatever their names.

use context::settings::document;
use model::{Collection, Ipv4Range, Pool};
use raft_store::{Command, DocumentOp, Expect, State};
use serde::{Deserialize, Serialize};

/// Key of the deleted pools in [`Collection::Config`].
const KEY: &str = "deleted-pools";
/// How many deleted pools are remembered.
const DELETED_MAX: usize = 256;

/// The position of a deleted pool, which a rollback restores.
#[derive(Serialize, Deserialize)]
struct Deleted {
    name: String,
    range: Ipv4Range,
    order: u32,
}

/// Returns the deleted pools, newest first.
fn deleted(state: &State) -> Vec<Deleted> {
    state.document(Collection::Config, KEY).and_then(document::read).unwrap_or_default()
}

/// Returns the pool with its position.
pub(super) fn with_order(mut pool: Pool, state: &State) -> Pool {
    pool.options.order = of(&pool, state);
    pool
}

/// Returns a pool's position. A new one comes behind the others, so that it does not become the default by its name.
pub(super) fn of(pool: &Pool, state: &State) -> u32 {
    if let Some(old) = state.pool(&pool.name) {
        return old.options.order;
    }
    let deleted = deleted(state);
    let restored = deleted.iter().find(|old| old.name == pool.name && old.range == pool.range);
    if let Some(restored) = restored {
        return restored.order;
    }
    // The positions of deleted pools stay reserved, since a rollback may restore them.
    let others = state.pools_of(pool.group, pool.service).map(|other| other.options.order);
    let last = others.chain(deleted.iter().map(|old| old.order)).max();
    last.map_or(0, |last| last.saturating_add(1))
}

/// Returns the operation that remembers the pools that `commands` delete.
pub(super) fn remember(commands: &[Command], state: &State) -> Option<DocumentOp> {
    let removed = commands.iter().filter_map(|command| {
        let Command::RemovePool(name) = command else { return None };
        let pool = state.pool(name)?;
        Some(Deleted { name: name.clone(), range: pool.range, order: pool.options.order })
    });
    let mut all = Vec::from_iter(removed);
    if all.is_empty() {
        return None;
    }
    all.extend(deleted(state));
    all.truncate(DELETED_MAX);
    Some(document::put(Collection::Config, KEY, &all, Expect::Any))
}
