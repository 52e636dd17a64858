//! The shared limits of the running configuration.

use super::{RUNNING, parsed, running};
use config::LimitTree;
use model::Collection;
use raft_store::State;
use std::sync::{Arc, LazyLock};

/// Returns the tree of shared limits. It is compiled once for each version of the configuration.
#[must_use]
pub fn limit_tree(state: &State) -> Arc<LimitTree> {
    static EMPTY: LazyLock<Arc<LimitTree>> = LazyLock::new(Arc::default);
    let limits = &running(state).config.limits;
    if limits.is_empty() {
        return Arc::clone(&EMPTY);
    }
    let Some(document) = state.document(Collection::Config, RUNNING) else {
        return Arc::clone(&EMPTY);
    };
    // The errors are ignored, because a commit refuses a tree that has any.
    let compile = |_: &[u8]| Ok::<_, !>(LimitTree::compile(limits).0);
    let Ok(tree) = parsed::read(&document.value, compile);
    tree
}
