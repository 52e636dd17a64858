//! Background work that one node does for the whole cluster, such as sending an email.
//!
//! The Raft leader claims a run in a replicated document before it starts, so a change of leader does not repeat the run.
//! If that node dies, its claim expires and the run is repeated.

use crate::audit::Journal;
use api::types::Configuration;
use context::settings::{RUNNING, document, replaced, running, version};
use context::{NodeContext, clock};
use model::Collection;
use raft_store::{Expect, State};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

/// A leader counts as one only if a quorum confirmed it within this time.
const QUORUM_FRESH: Duration = Duration::from_secs(2);
/// Interval between checks for work, and between attempts to store a result.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const STORE_ATTEMPTS: u32 = 10;

/// A job whose progress has the type `T`.
pub(crate) struct Job<T> {
    key: &'static str,
    is_enabled: fn(&Configuration) -> bool,
    progress: PhantomData<fn() -> T>,
}

#[derive(Default, Serialize, Deserialize)]
struct Stored<T> {
    progress: T,
    /// No run begins before this time, in Unix seconds.
    wait_until: u64,
    /// For a wait after a run: the configuration's version. A commit ends that wait.
    #[serde(default)]
    wait_version: Option<u64>,
}

/// Returns the revision of the latest commit.
pub(crate) fn config_version(state: &State) -> u64 {
    state.document(Collection::Config, RUNNING).map_or(0, |document| document.modified.0)
}

/// Whether this node is the Raft leader, and its state is current.
pub(crate) fn leads(context: &NodeContext) -> bool {
    let status = context.store.status();
    let status = status.borrow();
    status.is_caught_up_leader() && status.leads_within(QUORUM_FRESH)
}

/// Waits for a second, and then until there is work. Without work it sleeps until the next commit. Returns `None` when
/// the store stops.
pub(crate) async fn next_turn(
    context: &NodeContext,
    has_work: &(dyn Fn(&State) -> bool + Sync),
) -> Option<Arc<State>> {
    while context.store.status().has_changed().is_ok() {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        let state = context.store.state();
        if has_work(&state) {
            return Some(state);
        }
        let seen = version(&state);
        drop(state);
        let _stopped = replaced(&context.store, seen).await;
    }
    None
}

/// Like [`next_turn`], and waits until this node is the leader.
pub(crate) async fn leader_turn(
    context: &NodeContext,
    has_work: &(dyn Fn(&State) -> bool + Sync),
) -> Option<Arc<State>> {
    loop {
        let state = next_turn(context, has_work).await?;
        if leads(context) {
            return Some(state);
        }
    }
}

impl<T: Default + Serialize + DeserializeOwned> Job<T> {
    pub(crate) const fn new(key: &'static str, is_enabled: fn(&Configuration) -> bool) -> Self {
        Self { key, is_enabled, progress: PhantomData }
    }

    fn stored(&self, state: &State) -> Stored<T> {
        state.document(Collection::Config, self.key).and_then(document::read).unwrap_or_default()
    }

    /// Returns what the latest run has stored.
    pub(crate) fn progress(&self, state: &State) -> T {
        self.stored(state).progress
    }

    /// Waits until the job is enabled and this node may run it. Returns `None` when the store stops.
    pub(crate) async fn turn(&self, context: &NodeContext) -> Option<Arc<State>> {
        loop {
            let state =
                leader_turn(context, &|state| (self.is_enabled)(&running(state).config)).await?;
            let Stored { wait_until, wait_version, .. } = self.stored(&state);
            // A commit ends the pause after a run, but not the claim of a run in progress, which has no version.
            let must_wait = context.store.now().as_secs() < wait_until
                && wait_version.is_none_or(|version| version == config_version(&state));
            if !must_wait {
                return Some(state);
            }
        }
    }

    /// Claims a run of at most `duration`. Fails if the job has changed since `state`.
    pub(crate) async fn claim(
        &self,
        context: &NodeContext,
        state: &State,
        duration: Duration,
    ) -> bool {
        let wait_until = context.store.now().as_secs() + duration.as_secs();
        let claim = Stored { wait_until, wait_version: None, ..self.stored(state) };
        let current = state.document(Collection::Config, self.key);
        let expect = current.map_or(Expect::Absent, |document| Expect::Revision(document.modified));
        let op = document::put(Collection::Config, self.key, &claim, expect);
        Journal::new(context).write(vec![op]).await.is_ok()
    }

    /// Ends a run that began at `state`. The next one begins after `pause`, or after a commit.
    pub(crate) async fn finish(
        &self,
        context: &NodeContext,
        state: &State,
        progress: T,
        pause: Duration,
    ) {
        let wait_until = context.store.now().as_secs() + pause.as_secs();
        let stored = Stored { progress, wait_until, wait_version: Some(config_version(state)) };
        let op = document::put(Collection::Config, self.key, &stored, Expect::Any);
        for _ in 0..STORE_ATTEMPTS {
            if Journal::new(context).write(vec![op.clone()]).await.is_ok() {
                return;
            }
            clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        }
    }
}
