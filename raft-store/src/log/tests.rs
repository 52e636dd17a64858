//! Runs the conformance tests against each log engine.

use super::Done;
use crate::vault::Vault;
use model::ClusterId;
use std::io;
use std::sync::Arc;
use tokio::sync::oneshot;

mod segments;
mod sled;

pub(super) fn cluster() -> ClusterId {
    ClusterId("lab".to_owned())
}

pub(super) fn vault() -> Arc<Vault> {
    Arc::new(Vault::new(&[7; 32]))
}

/// Returns a completion callback and the receiver of its result.
pub(super) fn waiter() -> (Done, oneshot::Receiver<io::Result<()>>) {
    let (tx, rx) = oneshot::channel();
    (Box::new(move |r| drop(tx.send(r))), rx)
}
