//! State shared by all API operations: access to the replicated state and to audited writes.

use crate::audit::{Actor, AuditEvent, Journal, Write, WriteError};
use crate::auth::caller::Caller;
use crate::auth::password::Hasher;
use crate::auth::secret::{derive, same_secret};
use crate::errors::propose_error;
use crate::subscribers::radius::Recorder;
use crate::system::process::{Membership, Process};
use api::{ApiError, ReadLevel};
use context::clock;
use futures::future::BoxFuture;
use gateway::member::Member;
use model::{ClusterId, Secret, UnixMs};
use raft_store::{Command, Committed, RequestId, State};
use serde_json::Value;
use std::sync::{Arc, OnceLock};

/// The daemon's services, as API operations use them.
pub struct Api {
    /// Process-wide state.
    pub process: Arc<Process>,
    /// Bootstrap, join and recovery.
    pub membership: Arc<dyn Membership>,
    /// Password hasher.
    pub hasher: Hasher,
    /// The built-in plugins.
    pub plugins: crate::addons::plugins::Plugins,
    /// Started by the first report from a RADIUS server.
    recorder: OnceLock<Recorder>,
}

impl Api {
    /// Creates the API state of a process.
    #[must_use]
    pub fn new(process: Arc<Process>, membership: Arc<dyn Membership>) -> Self {
        Self {
            process,
            membership,
            hasher: Hasher::default(),
            plugins: crate::addons::plugins::Plugins::default(),
            recorder: OnceLock::new(),
        }
    }

    /// Returns the running cluster member.
    ///
    /// # Errors
    /// The node's phase, if it is not a member or cannot use its store.
    pub fn member(&self) -> Result<&Arc<Member>, ApiError> {
        self.process.member.get().ok_or_else(|| self.unavailable())
    }

    /// Returns the state at the requested consistency level.
    pub async fn read(&self, level: ReadLevel) -> Result<Arc<State>, ApiError> {
        let store = &self.member()?.context.store;
        if level == ReadLevel::Linearizable {
            store.read_index().await.map_err(|e| propose_error(&e))?;
        }
        Ok(store.state())
    }

    /// Returns the recorder for reports from RADIUS servers.
    pub fn recorder(&self) -> Result<&Recorder, ApiError> {
        let store = &self.member()?.context.store;
        Ok(self.recorder.get_or_init(|| Recorder::start(store.clone())))
    }

    /// Returns the journal for writes; fails while the node is stopping.
    pub fn journal(&self) -> Result<Journal, ApiError> {
        if self.process.phase.is_stopping() {
            return Err(ApiError::Stopping);
        }
        Ok(Journal::new(&self.member()?.context))
    }

    /// Commits a write together with its audit record.
    pub fn commit<'a>(
        &'a self,
        actor: &'a Actor,
        write: impl Into<Write>,
        audit: AuditEvent,
    ) -> BoxFuture<'a, Result<Committed, WriteError>> {
        self.commit_boxed(actor, write.into(), audit)
    }

    /// Non-generic body of [`Api::commit`], boxed so that it is compiled once.
    fn commit_boxed<'a>(
        &'a self,
        actor: &'a Actor,
        write: Write,
        audit: AuditEvent,
    ) -> BoxFuture<'a, Result<Committed, WriteError>> {
        Box::pin(async move {
            self.journal().map_err(WriteError::Failed)?.commit(actor, write, audit).await
        })
    }

    /// Proposes a command without an audit record.
    pub async fn propose(
        &self,
        command: Command,
        client: Option<RequestId>,
    ) -> Result<Committed, WriteError> {
        self.journal().map_err(WriteError::Failed)?.propose(command, client).await
    }

    /// Runs an action that is not a Raft log entry. Writes its audit record first and adds the outcome afterwards.
    pub async fn audited<T: Send>(
        &self,
        actor: &Actor,
        audit: AuditEvent,
        after: Value,
        work: impl Future<Output = Result<T, ApiError>> + Send,
    ) -> Result<T, ApiError> {
        let journal = self.journal()?;
        let record = journal.begin(actor, audit).await;
        let done = work.await;
        let outcome = match &done {
            Ok(_) => "done".to_owned(),
            Err(error) => format!("refused: {error}"),
        };
        journal.end(record, &outcome, after).await;
        done
    }

    /// Returns 32 random bytes. With an `Idempotency-Key` they are derived from user and key, so that a retry returns
    /// the secret that was stored.
    pub fn secret_for(&self, caller: &Caller, label: &str) -> Result<[u8; 32], ApiError> {
        let state = self.member()?.context.store.state();
        Ok(match &caller.idempotency_key {
            Some(key) => derive(&state, label, &[&caller.username, key]),
            None => rand::random(),
        })
    }

    /// Returns the cluster time, so that tokens are valid on every node regardless of its system clock.
    pub fn now(&self) -> UnixMs {
        self.process.member.get().map_or_else(clock::wall, |m| m.context.store.now())
    }

    /// The key that signs tokens, the same on all nodes; `None` before init or join.
    pub fn jwt_secret(&self) -> Option<Secret> {
        let member = self.process.member.get()?;
        let given = self.process.api_secret.clone();
        given.or_else(|| member.context.store.state().jwt_secret().cloned())
    }

    /// The issuer of tokens; `None` before init or join.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.process.member.get().map(|m| m.identity.cluster_id.clone())
    }

    /// Returns the error for a node without token keys, which is not a member or cannot use its store.
    pub fn unavailable(&self) -> ApiError {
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

    /// Checks the data directory's token, whether or not the node belongs to a cluster.
    ///
    /// # Errors
    /// [`ApiError::Unauthorized`].
    pub fn check_local(&self, token: &str) -> Result<(), ApiError> {
        let is_valid = same_secret(token, self.process.bootstrap.expose());
        if is_valid { Ok(()) } else { Err(ApiError::Unauthorized) }
    }
}
