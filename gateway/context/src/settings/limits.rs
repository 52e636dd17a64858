//! The shared limits of the running configuration.

use super::{RUNNING, parsed, running};
use config::LimitTree;
use model::Collection;
use raft_store::State;
use std::convert::Infallible;
use std::sync::{Arc, LazyLock};

/// Returns the tree of shared limits. It is compiled once for each version of the configuration.
#[must_use]
pub fn limit_tree(state: &State) -> Arc<LimitTree> {
    static EMPTY: LazyLock<Arc<LimitTree>> = LazyLock::new(Arc::default);
    let limits = &running(state).config.limits;
    let document = state.document(Collection::Config, RUNNING).filter(|_| !limits.is_empty());
    // The commit has refused a tree with errors.
    let compile = |_: &[u8]| Ok::<_, Infallible>(LimitTree::compile(limits).0);
    let cached = document.map(|document| parsed::read(&document.value, compile));
    cached.and_then(Result::ok).unwrap_or_else(|| Arc::clone(&EMPTY))
}
