//! Expires the audit records of releases before 0.3.0.
//!
//! The state machine expires a collection's records when another one is written to it. Nothing is written to theirs any more.

use super::Journal;
use super::record::AuditDoc;
use crate::cluster::job::leader_turn;
use context::settings::document;
use context::{NodeContext, clock};
use model::{Collection, UnixMs};
use raft_store::{DocumentBatch, DocumentOp, Expect, State};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(3600);

/// Returns the operations that delete the expired records.
fn deletions(state: &State, now: UnixMs) -> Vec<DocumentOp> {
    let mut ops = Vec::new();
    for (key, stored) in state.documents(Collection::Audit) {
        if document::read::<AuditDoc>(stored)
            .is_some_and(|record| record.is_expired(stored.at, now))
        {
            ops.push(document::delete(Collection::Audit, key, Expect::Any));
        }
    }
    ops
}

/// Deletes each of those records when its retention period is over. Runs on every node.
pub async fn expire_oldest(context: NodeContext) {
    let journal = Journal::new(&context);
    let has_any = |state: &State| state.document_count(Collection::Audit) > 0;
    while let Some(state) = leader_turn(&context, &has_any).await {
        let now = context.store.now();
        let Ok(ops) = crate::scan(move || deletions(&state, now)).await else { return };
        for batch in ops.chunks(DocumentBatch::OPS_MAX) {
            // The next turn finds the records of a write that has failed.
            if journal.write(batch.to_vec()).await.is_err() {
                break;
            }
        }
        clock::until(Some(clock::now() + INTERVAL)).await;
    }
}
