//! Keeps customers' contact details out of the audit log, so that they end with the customer's record.

use super::Journal;
use super::record::{AuditDoc, collection};
use crate::cluster::job::leader_turn;
use api::types::AuditKind;
use context::NodeContext;
use context::settings::document;
use model::Collection;
use raft_store::{DocKey, DocumentBatch, DocumentOp, Expect, LEVEL_SUPPORTED, State};
use serde_json::Value;

/// The fields of customers and of batch users that describe a person. A note may hold any of the others.
const FIELDS: [&str; 7] =
    ["full_name", "first_name", "last_name", "phone", "email", "street_address", "note"];
const MASK: &str = "***";
const CHANGED_MASK: &str = "*** (changed)";

/// Masks the contact details in the snapshots of a customer, and marks those that differ. Returns whether there were any.
pub(super) fn mask(before: &mut Value, after: &mut Value) -> bool {
    let mut had_any = false;
    for field in FIELDS {
        let is_changed = before.is_object() && before.get(field) != after.get(field);
        had_any |= replace(before, field, MASK);
        had_any |= replace(after, field, if is_changed { CHANGED_MASK } else { MASK });
    }
    had_any
}

/// Replaces a field's text, unless it is empty or masked. Returns whether it did.
fn replace(snapshot: &mut Value, field: &str, mask: &str) -> bool {
    let Some(Value::String(text)) = snapshot.get_mut(field) else { return false };
    if ["", MASK, CHANGED_MASK].contains(&text.as_str()) {
        return false;
    }
    mask.clone_into(text);
    true
}

/// Returns the operations that mask the stored records with contact details.
fn erasures(state: &State) -> Vec<DocumentOp> {
    let mut ops = Vec::new();
    for of in [collection(AuditKind::Subscriber), collection(AuditKind::Refused), Collection::Audit]
    {
        for (key, stored) in state.documents(of) {
            let Some(mut record) = document::read::<AuditDoc>(stored) else { continue };
            if record.mask_contact() {
                let key = DocKey::Named(key.to_owned());
                ops.push(record.dated(stored.at).put(of, key, Expect::Revision(stored.modified)));
            }
        }
    }
    ops
}

/// Erases the contact details that releases up to 0.5.0 have stored. Runs on every node until that is done.
pub async fn erase_stored(context: NodeContext) {
    let journal = Journal::new(&context);
    while let Some(state) = leader_turn(&context, &|_| true).await {
        // Until all members are upgraded, one of them may write further such records.
        if state.level() < LEVEL_SUPPORTED {
            continue;
        }
        let Ok(ops) = crate::scan(move || erasures(&state)).await else { return };
        if ops.is_empty() {
            return;
        }
        for batch in ops.chunks(DocumentBatch::OPS_MAX) {
            // The next turn finds the records of a write that has failed.
            if journal.write(batch.to_vec()).await.is_err() {
                break;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_changed_field_is_marked_and_masking_again_changes_nothing() {
        let mut before = json!({ "full_name": "Ann", "phone": "1", "email": "a@b", "plan": "x" });
        let mut after = json!({ "full_name": "Ann", "phone": "2", "email": "", "note": "gate" });
        for had_any in [true, false] {
            assert_eq!(mask(&mut before, &mut after), had_any);
            assert_eq!(
                before,
                json!({ "full_name": MASK, "phone": MASK, "email": MASK, "plan": "x" })
            );
            let want = json!({ "full_name": MASK, "phone": CHANGED_MASK, "email": "", "note": CHANGED_MASK });
            assert_eq!(after, want);
        }
    }
}
