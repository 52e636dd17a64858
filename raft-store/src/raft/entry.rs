//! Guards against entries that cannot be decoded or applied.
//!
//! Such an entry stops every node at each start once it is committed. So a follower decodes an entry before it appends
//! it, and an entry that fails nevertheless is reported with its revision.

use super::TypeConfig;
use super::machine::Published;
use crate::command::Entry;
use model::Revision;
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::PoisonError;

/// Runs `apply`, which applies the entry at `revision`.
///
/// # Errors
/// The reason and the remedy if it panics. The state is then half changed and must not be used.
pub(crate) fn catch_panic<T>(revision: Revision, apply: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(apply)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic");
        format!(
            "the entry at revision {revision} cannot be applied: {text}. This is a defect; install a version that \
             fixes it. {}",
            recovery_advice(revision)
        )
    })
}

/// Returns the remedy for a cluster that cannot get past the entry at `revision`.
pub(crate) fn recovery_advice(revision: Revision) -> String {
    format!(
        "If every node stops at this entry, stop bngd on all but one and run `bngctl cluster recover --up-to {}` there",
        revision.0.saturating_sub(1)
    )
}

impl Published {
    /// Decides whether a leader's append request or heartbeat may reach Raft.
    ///
    /// A leader never withdraws an entry, so a leader that sends an undecodable entry can commit nothing more. Its
    /// later heartbeats are refused too, so that the followers elect another leader, which overwrites the entry.
    ///
    /// # Errors
    /// The reason for the refusal. If a quorum has accepted the entry, this build is too old and the store fails.
    pub(crate) fn admit(&self, request: &AppendEntriesRequest<TypeConfig>) -> Result<(), String> {
        // This refuses a leader that has committed other entries than this node has applied, which can happen after
        // members' disks were reverted.
        self.check_history(request)?;
        let undecodable = request.entries.iter().find_map(|entry| match &entry.payload {
            EntryPayload::Normal(payload) => {
                Entry::decode(&payload.0).err().map(|error| (entry.log_id.index, error))
            }
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        });

        let leader = &request.vote.leader_id;
        let mut refused = self.refused_term.lock().unwrap_or_else(PoisonError::into_inner);
        let is_refused = *refused == Some(leader.term);
        if let Some((revision, error)) = undecodable {
            // Followers accept only what they can decode. So if the entry is committed, other nodes understand it: the
            // fault is this build's and not the leader's, and an election would not help.
            let is_committed = request.leader_commit.is_some_and(|id| id.index >= revision);
            if is_committed {
                let what = format!("entry {revision} cannot be decoded by this build: {error}");
                return Err(self.too_old(&what).to_string());
            }
            // Remember the term, so that this leader's later requests are refused too and the refusal is logged once. A
            // delayed request of an older leader must not replace a newer term.
            if *refused < Some(leader.term) {
                *refused = Some(leader.term);
                tracing::error!(
                    event = "TANDEM-ENTRY-REFUSED", revision, leader = leader.voted_for, %error,
                    "the leader sent an entry that cannot be decoded; this node no longer follows it"
                );
            }
        } else if !is_refused {
            return Ok(());
        }
        Err("this node cannot decode an entry of this leader".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::wire::log_id;
    use crate::raft::{LeaderId, LogEntry, Payload, Vote};
    use std::sync::Arc;

    #[test]
    fn a_panic_names_the_revision_and_the_recovery_command() {
        assert_eq!(catch_panic(Revision(42), || 7), Ok(7));
        let reason = catch_panic::<()>(Revision(42), || panic!("pool {} is gone", 3)).unwrap_err();
        for part in ["revision 42 ", "pool 3 is gone", "`bngctl cluster recover --up-to 41`"] {
            assert!(reason.contains(part), "{part:?} is not in: {reason}");
        }
    }

    #[test]
    fn a_leader_is_refused_for_its_term_and_a_committed_entry_fails_the_store() {
        let opening = tokio::sync::watch::Sender::default();
        let published = Published::new(model::NodeId(1), Arc::default(), opening);
        // term, whether entry 5 is sent, commit index, admitted, store failed
        let rows = [
            (2, false, 4, true, false),
            (2, true, 4, false, false),
            (2, false, 4, false, false),
            (3, false, 4, true, false),
            (3, true, 5, false, true),
        ];
        for row @ (term, has_entry, commit, is_admitted, has_failed) in rows {
            let payload = EntryPayload::Normal(Payload(vec![0xff; 3].into()));
            let entry = LogEntry { log_id: log_id(2, 5), payload };
            let request = AppendEntriesRequest {
                vote: Vote { leader_id: LeaderId { term, voted_for: 2 }, committed: true },
                prev_log_id: Some(log_id(2, 4)),
                entries: has_entry.then_some(entry).into_iter().collect(),
                leader_commit: Some(log_id(2, commit)),
            };
            assert_eq!(published.admit(&request).is_ok(), is_admitted, "{row:?}");
            assert_eq!(published.fatal.reason().is_some(), has_failed, "{row:?}");
        }
    }
}
