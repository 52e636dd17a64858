//! Two labs side by side, for tests of an active node and its standby.

use super::{HAS_NFTABLES, Lab, Names, ONE_AT_A_TIME, Setup, enter};
use std::sync::PoisonError;
use tokio::runtime::Runtime;

/// A lab with a runtime of its own, whose threads all stay in the node's namespace.
pub(crate) struct Node {
    pub(crate) lab: Lab,
    runtime: Runtime,
}

impl Node {
    /// Runs `work` in the node's namespace.
    pub(crate) fn run<T>(&mut self, work: impl AsyncFnOnce(&mut Lab) -> T) -> T {
        self.enter();
        self.runtime.block_on(work(&mut self.lab))
    }

    /// Moves this thread to the node's namespace.
    pub(crate) fn enter(&self) -> &Lab {
        enter(&self.lab.names.node);
        &self.lab
    }
}

/// Runs a test with two nodes in its own thread, or prints why it was skipped.
pub(crate) fn run(test: &str, setup: Setup, body: impl FnOnce([Node; 2]) + Send + 'static) {
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let names = match [1, 2].map(|n| Names::make(&format!("{test}{n}"), setup.tx_queues)) {
        [Err(why), _] | [_, Err(why)] => return println!("SKIPPED: {why}"),
        _ if !*HAS_NFTABLES => return println!("SKIPPED: this kernel has no nftables"),
        [Ok(first), Ok(second)] => [first, second],
    };
    let open = move |names| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        Node { lab: runtime.block_on(Lab::open(names, setup)), runtime }
    };
    let thread = std::thread::spawn(move || {
        super::shrink_memory();
        body(names.map(open));
    });
    if let Err(panic) = thread.join() {
        std::panic::resume_unwind(panic);
    }
}
