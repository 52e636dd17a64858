//! The audit of the host against what `bngctl setup` has recorded.

use api::types::problem::CheckResult;
use context::NodeContext;

pub(super) async fn check(_context: &NodeContext) -> Vec<CheckResult> {
    Vec::new()
}
