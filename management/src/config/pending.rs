//! Summary of uncommitted changes, as a value and as a stream.

use super::store::ConfigStore;
use super::stored::{self, CANDIDATE, CONFIRM, Confirm, running_tree};
use super::tree;
use api::ApiError;
use api::types::history::Pending;
use context::clock;
use context::settings::RUNNING;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use model::{Collection, Revision};
use raft_store::{RaftStatus, State};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::watch;

/// Minimum time between two checks: a busy Raft log has thousands of entries per second.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

impl ConfigStore {
    /// Summarizes the differences between the running and the candidate configuration.
    ///
    /// # Errors
    /// [`ApiError::Internal`] if a stored tree cannot be parsed.
    pub fn pending(&self, state: &State) -> Result<Pending, ApiError> {
        let running = running_tree(state)?;
        let candidate = stored::candidate(state);
        let confirm = stored::load::<Confirm>(state, Collection::Config, CONFIRM)?;
        let changes =
            candidate.as_ref().map(|c| tree::differences(&running, &c.tree)).unwrap_or_default();
        let paths: Vec<&[String]> = changes.iter().map(|change| &*change.keys).collect();
        let in_firewall = |path: &[String]| path.first().is_some_and(|key| key == "firewall");
        let is_nat = |path: &[String]| path.get(1).is_some_and(|key| key == "nat");
        let sections: BTreeSet<String> =
            paths.iter().filter_map(|path| path.first().cloned()).collect();
        let author = match &candidate {
            Some(candidate) if !changes.is_empty() => Some(candidate.author.clone()),
            Some(_) | None => None,
        };
        Ok(Pending {
            firewall: paths.iter().any(|path| in_firewall(path) && !is_nat(path)),
            nat: paths.iter().any(|path| in_firewall(path) && is_nat(path)),
            // Includes the DNS servers that pools assign to subscribers.
            dns: paths.iter().any(|path| path.iter().any(|key| key == "dns")),
            pending: !changes.is_empty(),
            sections: sections.into_iter().collect(),
            count: changes.len(),
            author,
            version: stored::version(state),
            confirm_deadline: confirm.map(|(c, _)| c.deadline_ms / 1000),
        })
    }

    /// Streams [`ConfigStore::pending`]: the current value, then each change, until the node stops.
    pub fn follow_pending(self) -> BoxStream<'static, Pending> {
        let watcher = Watcher {
            applied: self.context.store.applied(),
            raft: self.context.store.status(),
            config: self,
            seen: None,
            last_sent: None,
        };
        let states = futures::stream::unfold(watcher, async |mut watcher| {
            let pending = watcher.next().await?;
            Some((pending, watcher))
        });
        states.boxed()
    }
}

/// Revisions of the candidate, running and confirmation documents.
type Revisions = [Option<Revision>; 3];

struct Watcher {
    config: ConfigStore,
    applied: watch::Receiver<Revision>,
    raft: watch::Receiver<RaftStatus>,
    seen: Option<Revisions>,
    last_sent: Option<Pending>,
}

impl Watcher {
    async fn next(&mut self) -> Option<Pending> {
        loop {
            self.applied.borrow_and_update();
            let state = self.config.context.store.state();
            let written = |key| Some(state.document(Collection::Config, key)?.modified);
            let seen = Some([CANDIDATE, RUNNING, CONFIRM].map(written));
            if seen != self.seen {
                self.seen = seen;
                // End the stream if this node cannot parse the tree.
                let pending = self.config.pending(&state).ok()?;
                if self.last_sent.as_ref() != Some(&pending) {
                    self.last_sent = Some(pending.clone());
                    return Some(pending);
                }
            }
            tokio::select! {
                changed = self.applied.changed() => changed.ok()?,
                // This returns only when the store stops and closes the channel.
                _ = self.raft.wait_for(|_| false) => return None,
            }
            clock::until(Some(clock::now() + CHECK_INTERVAL)).await;
        }
    }
}
