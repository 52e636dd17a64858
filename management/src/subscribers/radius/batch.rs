//! Atomic creation of user batches that are too large for one Raft log entry.
//!
//! The batch document is written first and reserves the name. The users follow in chunks, one per entry; a chunk is
//! rejected if the batch was restarted in the meantime. The last entry marks the batch complete, and only then can its
//! users log in. A request that finds an incomplete batch restarts it. Users without a batch are treated as absent.

use super::to_api;
use crate::audit::{Actor, AuditEvent, Journal, Write, WriteError};
use crate::auth::caller::Meta;
use crate::cluster::version::Subject;
use crate::errors::propose_error;
use crate::scan;
use api::ApiError;
use api::types::radius::{
    BatchRequest, BatchUsers, NewRadiusUser, RadiusBatch, RadiusRemoved, RadiusUser,
};
use api::types::timestamp;
use context::settings::document;
use context::settings::users::{BatchDoc, UserDoc, find};
use model::{Collection, Revision, Secret};
use raft_store::{Command, Committed, DocumentBatch, DocumentOp, Expect, Refusal, State, Store};
use rand::RngExt as _;
use rand::distr::Alphanumeric;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Users per entry; one operation is reserved for the check of the batch's revision.
const CHUNK_MAX: usize = DocumentBatch::OPS_MAX - 1;
/// Maximum attempts to write a chunk when a concurrent write takes one of its names.
const ATTEMPTS_MAX: usize = 5;
/// Length of a generated password.
const PASSWORD_CHARS: usize = 8;

/// Creates and removes batches.
pub struct BatchWriter {
    /// Journal for the writes.
    pub journal: Journal,
    /// This node's store.
    pub store: Store,
}

/// Allocates unused usernames.
#[derive(Default)]
struct Names {
    taken: BTreeSet<String>,
    /// Next suffix to try for each requested name, which avoids quadratic time for many equal names.
    next: BTreeMap<String, u64>,
}

impl Names {
    /// Returns `requested` if it is free and not `numbered`; otherwise appends the first free number.
    fn choose(&mut self, state: &State, requested: &str, numbered: bool) -> String {
        let is_free = |name: &str| {
            !self.taken.contains(name)
                && find(state, name).is_none()
                && state.subscriber(name).is_none()
        };
        let mut name = requested.to_owned();
        if numbered || !is_free(&name) {
            let next = self.next.entry(requested.to_owned()).or_insert(1);
            loop {
                name = format!("{requested}{next}");
                *next += 1;
                if is_free(&name) {
                    break;
                }
            }
        }
        self.taken.insert(name.clone());
        name
    }

    /// Releases names whose write failed.
    fn release(&mut self, users: &[(RadiusUser, Secret)]) {
        for (user, _) in users {
            self.taken.remove(&user.username);
        }
    }
}

fn taken_name() -> ApiError {
    ApiError::invalid("name", "radius batch with this name already exists.")
}

/// Returns the error for a request whose batch was restarted by a retry, possibly on another node.
fn restarted() -> ApiError {
    ApiError::conflict("the batch was restarted by another request")
}

impl BatchWriter {
    /// Returns the state after a linearizable read barrier.
    async fn fresh(&self) -> Result<Arc<State>, ApiError> {
        self.store.read_index().await.map_err(|e| propose_error(&e))?;
        Ok(self.store.state())
    }

    /// Creates a batch and its users.
    ///
    /// # Errors
    /// [`ApiError::Invalid`], with the dialect's field names, if the name is taken or the users exceed the limit. After
    /// any other error the batch can be created again under the same name.
    pub async fn make(
        &self,
        request: BatchRequest,
        actor: &Actor,
    ) -> Result<(RadiusBatch, Meta), ApiError> {
        let BatchRequest { name, expiration_date, users } = request;
        let (strategy, file, prefix, requests) = match users {
            BatchUsers::Csv { file, rows } => ("csv", Some(file), None, rows),
            BatchUsers::Prefix { prefix, count } => {
                let requested =
                    NewRadiusUser { username: prefix.clone(), ..NewRadiusUser::default() };
                ("prefix", None, Some(prefix), vec![requested; count])
            }
        };
        let mut batch = BatchDoc {
            strategy: strategy.to_owned(),
            file,
            prefix,
            expiration_date,
            users: requests.len(),
            is_complete: false,
        };

        let begun = self.begin(&name, &batch, actor).await?;
        let mut names = Names::default();
        let mut users = Vec::new();
        let mut user_credentials = Vec::new();
        for chunk in requests.chunks(CHUNK_MAX) {
            let written = self.write(&name, begun, chunk, batch.prefix.is_some(), &mut names).await;
            let written = match written {
                Err(WriteError::Refused(Refusal::CollectionFull { .. })) => {
                    // The batch can never be complete, so the users that are already written must go.
                    self.remove(&name, actor).await?;
                    return Err(ApiError::invalid(
                        "",
                        "the batch would exceed the maximum number of users",
                    ));
                }
                written => written?,
            };
            for ((user, password), requested) in written.into_iter().zip(chunk) {
                // Only this response ever has a generated password.
                if requested.password.is_none() {
                    user_credentials.push((user.username.clone(), password.expose().to_owned()));
                }
                users.push(user);
            }
        }

        // The users can log in from this entry on.
        batch.is_complete = true;
        let op = document::put(Collection::RadiusBatch, &name, &batch, Expect::Revision(begun));
        let done = self.journal.propose(Command::Documents(vec![op].into()), None).await;
        let revision = done.map_err(restarted_on_conflict)?.revision;
        let now = timestamp(self.store.now());
        let BatchDoc { strategy, file, prefix, expiration_date, .. } = batch;
        let made = RadiusBatch {
            id: begun.0,
            created: now.clone(),
            modified: now,
            strategy,
            name,
            csvfile: file,
            prefix,
            pdf: None,
            expiration_date,
            users,
            user_credentials,
        };
        Ok((made, Meta::at(revision)))
    }

    /// Reserves the batch name; returns the revision that identifies this batch.
    async fn begin(
        &self,
        name: &str,
        batch: &BatchDoc,
        actor: &Actor,
    ) -> Result<Revision, ApiError> {
        let state = self.fresh().await?;
        let mut ops = Vec::new();
        if let Some(old) = state.document(Collection::RadiusBatch, name) {
            // Only an incomplete batch may be restarted.
            if document::read::<BatchDoc>(old).is_none_or(|old| old.is_complete) {
                return Err(taken_name());
            }
            let expect = Expect::Revision(old.modified);
            ops.push(document::delete(Collection::RadiusBatch, name, expect));
        }
        ops.push(document::put(Collection::RadiusBatch, name, batch, Expect::Absent));
        let audit = AuditEvent::new("radius.batch_create", format!("radius_batch/{name}"));
        let audit = audit.after(batch.record());
        match self.journal.commit(actor, ops, audit).await {
            Ok(Committed { revision, .. }) => Ok(revision),
            Err(error) if error.is_conflict() => Err(taken_name()),
            Err(error) => Err(error.into()),
        }
    }

    /// Writes a chunk of users, generating missing passwords.
    async fn write(
        &self,
        batch: &str,
        begun: Revision,
        chunk: &[NewRadiusUser],
        numbered: bool,
        names: &mut Names,
    ) -> Result<Vec<(RadiusUser, Secret)>, WriteError> {
        for _ in 0..ATTEMPTS_MAX {
            let state = self.fresh().await.map_err(WriteError::Failed)?;
            let mut ops = vec![DocumentOp::Check {
                collection: Collection::RadiusBatch,
                key: batch.to_owned(),
                expect: Expect::Revision(begun),
            }];
            let mut users = Vec::with_capacity(chunk.len());
            for requested in chunk {
                let username = names.choose(&state, &requested.username, numbered);
                let password = requested.password.clone().unwrap_or_else(generate_password);
                let user = UserDoc {
                    password: password.clone(),
                    email: requested.email.clone(),
                    first_name: requested.first_name.clone(),
                    last_name: requested.last_name.clone(),
                    is_active: true,
                    batch: batch.to_owned(),
                    begun,
                };
                // A free name may still have the document of a user whose batch is gone.
                let orphaned = state.document(Collection::RadiusUser, &username);
                let expect =
                    orphaned.map_or(Expect::Absent, |user| Expect::Revision(user.modified));
                ops.push(document::put(Collection::RadiusUser, &username, &user, expect));
                users.push((to_api(&username, user), password));
            }

            match self.journal.propose(Command::Documents(ops.into()), None).await {
                Ok(_) => return Ok(users),
                // A concurrent write has taken one of the names. The next attempt chooses them again.
                Err(WriteError::Refused(Refusal::DocumentConflict {
                    collection: Collection::RadiusUser,
                    ..
                })) => names.release(&users),
                // Any other conflict is that of the batch's revision.
                Err(error) if error.is_conflict() => return Err(WriteError::Failed(restarted())),
                Err(error) => return Err(error),
            }
        }
        Err(WriteError::Failed(ApiError::Overloaded { retry_after_s: 1 }))
    }

    /// Removes a batch. The first entry disables its users; later entries delete their documents.
    ///
    /// # Errors
    /// [`ApiError::NotFound`], or the error of the Raft write.
    pub async fn remove(
        &self,
        name: &str,
        actor: &Actor,
    ) -> Result<(RadiusRemoved, Meta), ApiError> {
        let unknown = || ApiError::not_found(format!("batch {name}"));
        let state = self.fresh().await?;
        let stored = state.document(Collection::RadiusBatch, name);
        // An idempotent request may be a retry of the request that removed the batch.
        if stored.is_none() && !actor.is_idempotent() {
            return Err(unknown());
        }
        let batch: Option<BatchDoc> = stored.and_then(document::read);
        let audit = AuditEvent::new("radius.batch_remove", format!("radius_batch/{name}"));
        let audit = audit.before(batch.map_or(Value::Null, |batch| batch.record()));
        let op = document::delete(Collection::RadiusBatch, name, Expect::Present);
        let write = Write::from(vec![op]).about(Subject::document(Collection::RadiusBatch, name));
        let removed = self.journal.commit(actor, write, audit).await;
        let removed =
            removed.map_err(|error| if error.is_unknown() { unknown() } else { error.into() })?;

        let state = self.fresh().await?;
        let scanned = state.clone();
        let orphaned = scan(move || users_without_batch(&scanned)).await?;
        for chunk in orphaned.chunks(DocumentBatch::OPS_MAX) {
            let delete = |(name, modified): &(String, Revision)| {
                document::delete(Collection::RadiusUser, name, Expect::Revision(*modified))
            };
            let ops: Vec<_> = chunk.iter().map(delete).collect();
            let names = chunk.iter().map(|(name, _)| name.clone()).collect();
            let batch = DocumentBatch { ops, also: Vec::from_iter(state.dismissal(names)) };
            match self.journal.propose(Command::Documents(batch), None).await {
                Ok(_) => {}
                // Another batch took one of the names; the next removal deletes the rest.
                Err(error) if error.is_conflict() => break,
                Err(error) => return Err(error.into()),
            }
        }
        let meta = Meta::at(removed.revision);
        Ok((RadiusRemoved { name: name.to_owned() }, meta))
    }
}

fn restarted_on_conflict(error: WriteError) -> ApiError {
    if error.is_conflict() { restarted() } else { error.into() }
}

fn generate_password() -> Secret {
    let random = rand::rng().sample_iter(Alphanumeric).take(PASSWORD_CHARS);
    Secret::new(random.map(char::from).collect::<String>())
}

/// Returns the users whose batch does not exist, with their revisions.
fn users_without_batch(state: &State) -> Vec<(String, Revision)> {
    let all = state.documents(Collection::RadiusUser);
    let orphaned = all.filter(|(name, _)| find(state, name).is_none());
    orphaned.map(|(name, user)| (name.to_owned(), user.modified)).collect()
}
