//! Keeps the replicated plans in line with their schedules.
//!
//! A commit writes the plans itself. The state machine knows no time zones, so the leader writes them again whenever a
//! schedule begins or ends.

use crate::cluster::job::leads;
use context::NodeContext;
use context::settings::{RUNNING, running, version};
use model::Collection;
use raft_store::{Command, DocumentBatch, DocumentOp, Expect};
use std::time::Duration;
use tracing::debug;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the store stops.
pub(crate) async fn run(context: NodeContext) {
    let store = &context.store;
    let status = store.status();
    while status.has_changed().is_ok() {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if !leads(&context) {
            continue;
        }
        crate::config::upgrade::migrate_if_due(&context).await;
        let state = store.state();
        let Some(version) = version(&state) else { continue };
        let running = running(&state);
        let plans = state.storable_plans(running.config.plans_at(store.now()));
        if plans == *state.plans() || running.unsupported().is_some() {
            continue;
        }
        // A commit may get there first.
        let unchanged = DocumentOp::Check {
            collection: Collection::Config,
            key: RUNNING.to_owned(),
            expect: Expect::Revision(version),
        };
        let batch = DocumentBatch { ops: vec![unchanged], also: vec![Command::PutPlans(plans)] };
        if let Err(error) = store.propose(Command::Documents(batch)).await {
            debug!(%error, "cannot apply a plan's schedule; retrying");
        }
    }
}
