//! What all operations share: the state that they read, and the journal that they write through.

use crate::audit::{Act, Journal, Who, Write, WriteError};
use crate::caller::Caller;
use crate::errors::propose_error;
use crate::password::Hasher;
use crate::process::{Membership, Process};
use crate::radius::Recorder;
use crate::secret::{derive, same_secret};
use api::{ApiError, ReadLevel};
use gateway::clock;
use gateway::member::Member;
use model::{ClusterId, Secret, UnixMs};
use raft_store::{Command, Committed, State};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

/// The running daemon, as operations ask it.
pub struct Api {
    pub process: Arc<Process>,
    pub membership: Arc<dyn Membership>,
    pub hasher: Hasher,
    /// When this node last saw an API key, in seconds since 1970. It stays on this node: an entry
    /// of the log for each request would be more than the requests themselves.
    pub keys_used: Mutex<BTreeMap<String, u64>>,
    /// Starts with the first thing that a RADIUS server tells this node.
    recorder: OnceLock<Recorder>,
}

impl Api {
    /// The API of a process.
    #[must_use]
    pub fn new(process: Arc<Process>, membership: Arc<dyn Membership>) -> Self {
        Self {
            process,
            membership,
            hasher: Hasher::new(),
            keys_used: Mutex::default(),
            recorder: OnceLock::new(),
        }
    }

    /// The cluster's part of this node.
    ///
    /// # Errors
    /// What the node waits for, when it belongs to no cluster or cannot use its store.
    pub fn member(&self) -> Result<&Arc<Member>, ApiError> {
        self.process.member.get().ok_or_else(|| self.keyless())
    }

    /// The state to answer a read from.
    pub async fn read(&self, level: ReadLevel) -> Result<Arc<State>, ApiError> {
        let store = &self.member()?.local.store;
        if level == ReadLevel::Linearizable {
            store.read_index().await.map_err(|e| propose_error(&e))?;
        }
        Ok(store.state())
    }

    /// Keeps what RADIUS servers tell this node.
    pub fn recorder(&self) -> Result<&Recorder, ApiError> {
        let store = &self.member()?.local.store;
        Ok(self.recorder.get_or_init(|| Recorder::start(store.clone())))
    }

    /// What every write goes through.
    pub fn journal(&self) -> Result<Journal, ApiError> {
        if self.process.phase.is_stopping() {
            return Err(ApiError::Stopping);
        }
        Ok(Journal::new(&self.member()?.local))
    }

    /// Carries out a write together with its audit record.
    pub async fn commit(
        &self,
        who: &Who,
        write: impl Into<Write> + Send,
        act: Act,
    ) -> Result<Committed, WriteError> {
        self.journal().map_err(WriteError::Failed)?.commit(who, write, act).await
    }

    /// Proposes what is not worth a record.
    pub async fn propose(
        &self,
        command: Command,
        client: Option<(u64, u64)>,
    ) -> Result<Committed, WriteError> {
        self.journal().map_err(WriteError::Failed)?.propose(command, client).await
    }

    /// Does what is no entry of the log. Its record is there before, and then says what became of it.
    pub async fn noted<T: Send>(
        &self,
        who: &Who,
        act: Act,
        after: Value,
        work: impl Future<Output = Result<T, ApiError>> + Send,
    ) -> Result<T, ApiError> {
        let journal = self.journal()?;
        let note = journal.begin(who, act).await;
        let done = work.await;
        let outcome =
            done.as_ref().err().map_or_else(|| "done".to_owned(), |e| format!("refused: {e}"));
        journal.end(note, &outcome, after).await;
        done
    }

    /// Random octets; the same ones for the same `Idempotency-Key` of the same user, so that a
    /// repetition shows what was kept and not something new.
    pub fn secret_for(&self, caller: &Caller, label: &str) -> Result<[u8; 32], ApiError> {
        let state = self.member()?.local.store.state();
        Ok(match &caller.idempotency_key {
            Some(key) => derive(&state, label, &[&caller.username, key]),
            None => rand::random(),
        })
    }

    /// Replicated time, so that a token is good on every node, whatever their wall clocks say.
    pub fn now(&self) -> UnixMs {
        self.process.member.get().map_or_else(clock::wall, |m| m.local.store.now())
    }

    /// The key that signs tokens, the same on all nodes; `None` before init or join.
    pub fn jwt_secret(&self) -> Option<Secret> {
        let member = self.process.member.get()?;
        let given = self.process.api_secret.clone();
        given.or_else(|| member.local.store.state().jwt_secret().cloned())
    }

    /// The issuer of tokens; `None` before init or join.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.process.member.get().map(|m| m.identity.cluster_id.clone())
    }

    /// Why this node has no keys to check tokens with: it belongs to no cluster, or cannot use its store.
    pub fn keyless(&self) -> ApiError {
        self.process.phase.refusal()
    }

    /// Checks the one-time token from the data directory, in constant time.
    ///
    /// # Errors
    /// [`ApiError::AlreadyInitialised`] when the node belongs to a cluster,
    /// [`ApiError::Unauthorized`] when the token is wrong.
    pub fn check_bootstrap(&self, token: &str) -> Result<(), ApiError> {
        if self.process.belongs() {
            return Err(ApiError::AlreadyInitialised);
        }
        self.check_local(token)
    }

    /// Checks the same token, whether or not the node belongs to a cluster.
    ///
    /// # Errors
    /// [`ApiError::Unauthorized`].
    pub fn check_local(&self, token: &str) -> Result<(), ApiError> {
        let right = same_secret(token, self.process.bootstrap.expose());
        if right { Ok(()) } else { Err(ApiError::Unauthorized) }
    }
}
