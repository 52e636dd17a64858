//! Batches of users: more than an entry of the log holds, and still all or none.
//!
//! A batch begins with its document, which takes its name. Then come the users, a part in each entry, and each part is
//! refused when the batch was begun anew meanwhile. The last entry says that the batch is complete, and only then
//! may its users come in. Whoever finds a batch that nobody completed begins it anew; users that belong
//! to no batch any more count as not there.

use super::shown;
use crate::audit::{Act, Journal, Who, Write, WriteError};
use crate::caller::Meta;
use crate::errors::propose_error;
use crate::version::Subject;
use api::ApiError;
use api::types::radius::{
    BatchRequest, BatchUsers, NewRadiusUser, RadiusBatch, RadiusRemoved, RadiusUser,
};
use api::types::timestamp;
use gateway::settings::document;
use gateway::settings::scan;
use gateway::settings::users::{BatchDoc, UserDoc, find};
use model::{Collection, Revision, Secret};
use raft_store::{Command, Committed, DocumentBatch, DocumentOp, Expect, Refusal, State, Store};
use rand::Rng as _;
use rand::distr::Alphanumeric;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Users in one entry, beside the check that the batch is still the same.
const PART_MAX: usize = DocumentBatch::OPS_MAX - 1;
/// How often a part is written anew, because somebody else took one of its names.
const ATTEMPTS_MAX: usize = 5;
/// Characters of a password that is made up.
const PASSWORD_CHARS: usize = 8;

/// Makes and removes batches.
pub struct Maker {
    pub journal: Journal,
    pub store: Store,
}

/// Finds free names.
#[derive(Default)]
struct Names {
    taken: BTreeSet<String>,
    /// The number to try next behind each wish, so that a thousand equal ones do not take a million looks.
    next: BTreeMap<String, u64>,
}

impl Names {
    /// The name as it was wished, unless `numbered`; else with the first number that makes it free.
    fn choose(&mut self, state: &State, wish: &str, numbered: bool) -> String {
        let is_free = |name: &str| {
            !self.taken.contains(name)
                && find(state, name).is_none()
                && state.subscriber(name).is_none()
        };
        let mut name = wish.to_owned();
        if numbered || !is_free(&name) {
            let next = self.next.entry(wish.to_owned()).or_insert(1);
            loop {
                name = format!("{wish}{next}");
                *next += 1;
                if is_free(&name) {
                    break;
                }
            }
        }
        self.taken.insert(name.clone());
        name
    }

    /// Takes back names that were not written after all.
    fn release(&mut self, users: &[(RadiusUser, Secret)]) {
        for (user, _) in users {
            self.taken.remove(&user.username);
        }
    }
}

fn taken_name() -> ApiError {
    ApiError::invalid("name", "radius batch with this name already exists.")
}

/// Somebody repeated the request, and this one must not go on: another node has the answer.
fn begun_anew() -> ApiError {
    ApiError::conflict("the batch was begun anew by another request")
}

impl Maker {
    /// This node's state, as new as everything that was committed before.
    async fn fresh(&self) -> Result<Arc<State>, ApiError> {
        self.store.read_index().await.map_err(|e| propose_error(&e))?;
        Ok(self.store.state())
    }

    /// Makes a batch with its users.
    ///
    /// # Errors
    /// [`ApiError::Invalid`] by the fields of the dialect when the name is taken, or the users do not fit. After any other
    /// error the batch can be made again under the same name.
    pub async fn make(
        &self,
        request: BatchRequest,
        who: &Who,
    ) -> Result<(RadiusBatch, Meta), ApiError> {
        let BatchRequest { name, expiration_date, users } = request;
        let (strategy, file, prefix, wishes) = match users {
            BatchUsers::Csv { file, rows } => ("csv", Some(file), None, rows),
            BatchUsers::Prefix { prefix, count } => {
                let wish = NewRadiusUser { username: prefix.clone(), ..NewRadiusUser::default() };
                ("prefix", None, Some(prefix), vec![wish; count])
            }
        };
        let mut batch = BatchDoc {
            strategy: strategy.to_owned(),
            file,
            prefix,
            expiration_date,
            users: wishes.len(),
            is_complete: false,
        };
        let begun = self.begin(&name, &batch, who).await?;
        let mut names = Names::default();
        let (mut users, mut user_credentials) = (Vec::new(), Vec::new());
        for part in wishes.chunks(PART_MAX) {
            let written = self.write(&name, begun, part, batch.prefix.is_some(), &mut names).await;
            let written = match written {
                Err(WriteError::Refused(Refusal::CollectionFull { .. })) => {
                    self.remove(&name, who).await?;
                    return Err(ApiError::invalid("", "there is no room for so many users"));
                }
                written => written?,
            };
            for ((user, password), wish) in written.into_iter().zip(part) {
                if wish.password.is_none() {
                    let made_up = (user.username.clone(), password.expose().to_owned());
                    user_credentials.push(made_up);
                }
                users.push(user);
            }
        }
        batch.is_complete = true;
        let op = document::put(Collection::RadiusBatch, &name, &batch, Expect::Revision(begun));
        let done = self.journal.propose(Command::Documents(vec![op].into()), None).await;
        let revision = done.map_err(not_ours)?.revision;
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

    /// Takes the name; returns the revision that this batch is known by from then on.
    async fn begin(&self, name: &str, batch: &BatchDoc, who: &Who) -> Result<Revision, ApiError> {
        let state = self.fresh().await?;
        let mut ops = Vec::new();
        if let Some(old) = state.document(Collection::RadiusBatch, name) {
            if document::read::<BatchDoc>(old).is_none_or(|old| old.is_complete) {
                return Err(taken_name());
            }
            let expect = Expect::Revision(old.modified);
            ops.push(document::delete(Collection::RadiusBatch, name, expect));
        }
        ops.push(document::put(Collection::RadiusBatch, name, batch, Expect::Absent));
        let act = Act::new("radius.batch_create", format!("radius_batch/{name}"));
        let act = act.after(batch.record());
        match self.journal.commit(who, ops, act).await {
            Ok(Committed { revision, .. }) => Ok(revision),
            Err(error) if error.is_conflict() => Err(taken_name()),
            Err(error) => Err(error.into()),
        }
    }

    /// Writes a part of the users, with passwords where they have none.
    async fn write(
        &self,
        batch: &str,
        begun: Revision,
        part: &[NewRadiusUser],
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
            let mut users = Vec::with_capacity(part.len());
            for wish in part {
                let username = names.choose(&state, &wish.username, numbered);
                let password = wish.password.clone().unwrap_or_else(made_up);
                let user = UserDoc {
                    password: password.clone(),
                    email: wish.email.clone(),
                    first_name: wish.first_name.clone(),
                    last_name: wish.last_name.clone(),
                    is_active: true,
                    batch: batch.to_owned(),
                    begun,
                };
                let left_over = state.document(Collection::RadiusUser, &username);
                let expect =
                    left_over.map_or(Expect::Absent, |user| Expect::Revision(user.modified));
                ops.push(document::put(Collection::RadiusUser, &username, &user, expect));
                users.push((shown(&username, user), password));
            }
            match self.journal.propose(Command::Documents(ops.into()), None).await {
                Ok(_) => return Ok(users),
                Err(WriteError::Refused(Refusal::DocumentConflict {
                    collection: Collection::RadiusUser,
                    ..
                })) => names.release(&users),
                Err(error) if error.is_conflict() => return Err(WriteError::Failed(begun_anew())),
                Err(error) => return Err(error),
            }
        }
        Err(WriteError::Failed(ApiError::Overloaded { retry_after_s: 1 }))
    }

    /// Removes a batch. Its users may not come in from the first entry on; their documents follow.
    ///
    /// # Errors
    /// [`ApiError::NotFound`], or why the log did not take it.
    pub async fn remove(&self, name: &str, who: &Who) -> Result<(RadiusRemoved, Meta), ApiError> {
        let unknown = || ApiError::not_found(format!("batch {name}"));
        let state = self.fresh().await?;
        let stored = state.document(Collection::RadiusBatch, name);
        if stored.is_none() && !who.may_repeat() {
            return Err(unknown());
        }
        let batch: Option<BatchDoc> = stored.and_then(document::read);
        let act = Act::new("radius.batch_remove", format!("radius_batch/{name}"));
        let act = act.before(batch.map_or(Value::Null, |batch| batch.record()));
        let op = document::delete(Collection::RadiusBatch, name, Expect::Present);
        let write = Write::from(vec![op]).about(Subject::document(Collection::RadiusBatch, name));
        let removed = self.journal.commit(who, write, act).await;
        let removed =
            removed.map_err(|error| if error.is_unknown() { unknown() } else { error.into() })?;
        let state = self.fresh().await?;
        let left_over = scan(move || users_without_batch(&state)).await?;
        for part in left_over.chunks(DocumentBatch::OPS_MAX) {
            let delete = |(name, modified): &(String, Revision)| {
                document::delete(Collection::RadiusUser, name, Expect::Revision(*modified))
            };
            let ops: Vec<_> = part.iter().map(delete).collect();
            match self.journal.propose(Command::Documents(ops.into()), None).await {
                Ok(_) => {}
                // Another batch took one of the names: the next removal finds the rest.
                Err(error) if error.is_conflict() => break,
                Err(error) => return Err(error.into()),
            }
        }
        let meta = Meta::at(removed.revision);
        Ok((RadiusRemoved { name: name.to_owned() }, meta))
    }
}

fn not_ours(error: WriteError) -> ApiError {
    if error.is_conflict() { begun_anew() } else { error.into() }
}

fn made_up() -> Secret {
    let random = rand::rng().sample_iter(Alphanumeric).take(PASSWORD_CHARS);
    Secret::new(random.map(char::from).collect::<String>())
}

/// Users whose batch is not there any more, each with its revision.
fn users_without_batch(state: &State) -> Vec<(String, Revision)> {
    let all = state.documents(Collection::RadiusUser);
    let left_over = all.filter(|(name, _)| find(state, name).is_none());
    left_over.map(|(name, user)| (name.to_owned(), user.modified)).collect()
}
