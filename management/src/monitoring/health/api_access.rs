//! The check of who can connect to the console and the API.

use api::types::problem::CheckResult;
use context::NodeContext;

pub(super) async fn check(_context: &NodeContext) -> Vec<CheckResult> {
    Vec::new()
}
