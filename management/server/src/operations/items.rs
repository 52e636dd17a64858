//! Reads and writes one item of a map in the configuration.

use crate::http::extract::{ApiResult, Enveloped};
use crate::operations::config::amend;
use api::ApiError;
use api::types::config::path;
use api::types::{Configuration, Deleted};
use context::settings::running;
use management::auth::caller::{Caller, Meta};
use management::config::Amendment;
use management::service::Api;
use raft_store::State;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Number of random bytes in a new item's ID.
const ID_BYTES: usize = 8;
/// How much of an ID goes into a commit's comment.
const COMMENTED_BYTES_MAX: usize = 96;

/// Returns a new item ID, which is stable across retries with the same `Idempotency-Key`.
pub(super) fn new_id(api: &Api, caller: &Caller, label: &str) -> Result<String, ApiError> {
    let random = api.secret_for(caller, label)?;
    Ok(hex::encode(&random[..ID_BYTES]))
}

/// Returns the response to a deletion. If it made the configuration invalid, the errors are the item's references.
pub(super) fn deleted(id: String, outcome: Result<Meta, ApiError>) -> ApiResult<Deleted> {
    match outcome {
        Err(ApiError::Invalid { errors }) => {
            let paths: Vec<_> = errors.into_iter().map(|error| error.path).collect();
            Err(ApiError::conflict(format!("{id} is in use: {}", paths.join(", "))))
        }
        done => Ok(Enveloped(Deleted { id }, done?)),
    }
}

/// A map of items in the configuration, keyed by ID.
pub(crate) struct Items<T> {
    /// The name of one item in messages.
    pub(crate) noun: &'static str,
    /// Path of the map in the configuration tree.
    pub(crate) at: &'static [&'static str],
    pub(crate) of: fn(&Configuration) -> &BTreeMap<String, T>,
}

/// [`Items`] of any type, as JSON. The writes take this trait object, so that they are not compiled for each type.
pub(crate) trait AnyItems: Sync {
    fn noun(&self) -> &'static str;
    fn at(&self) -> &'static [&'static str];
    fn ids(&self, state: &State) -> Vec<String>;
    fn get(&self, state: &State, id: &str) -> Option<Value>;
}

impl<T: Serialize> AnyItems for Items<T> {
    fn noun(&self) -> &'static str {
        self.noun
    }

    fn at(&self) -> &'static [&'static str] {
        self.at
    }

    fn ids(&self, state: &State) -> Vec<String> {
        (self.of)(&running(state).config).keys().cloned().collect()
    }

    fn get(&self, state: &State, id: &str) -> Option<Value> {
        (self.of)(&running(state).config).get(id).map(|item| json!(item))
    }
}

/// Returns an item's new value, given the state that it will be written to.
type NewValue<'a> = dyn Fn(&State) -> Result<Value, ApiError> + Sync + 'a;

impl dyn AnyItems {
    /// Returns the path of an item in the configuration tree.
    pub(super) fn keys<'a>(&self, id: &'a str) -> Vec<&'a str> {
        [self.at(), &[id]].concat()
    }

    fn not_found(&self, id: &str) -> ApiError {
        ApiError::not_found(format!("{} {id}", self.noun()))
    }

    pub(super) fn find(&self, state: &State, id: &str) -> Result<Value, ApiError> {
        self.get(state, id).ok_or_else(|| self.not_found(id))
    }

    /// Creates the item `id`, or replaces the item `old` with it.
    pub(super) async fn write(
        &self,
        api: &Api,
        caller: &Caller,
        (old, id): (Option<&str>, &str),
        new: &NewValue<'_>,
    ) -> Result<Meta, ApiError> {
        let plan = |state: &State| {
            // The item to replace must exist.
            if let Some(old) = old {
                self.find(state, old)?;
            }
            if old != Some(id) && self.get(state, id).is_some() {
                return Err(ApiError::conflict(format!("{} {id} already exists", self.noun())));
            }
            let mut amendments = Vec::new();
            // A rename removes the item under its old ID.
            if let Some(old) = old
                && old != id
            {
                amendments.push(Amendment::remove(&self.keys(old)));
            }
            amendments.push(Amendment::put(&self.keys(id), &new(state)?)?);
            Ok(amendments)
        };
        let comment = self.comment(id, if old.is_some() { "changed" } else { "created" });
        amend(api, &comment, caller, &plan).await
    }

    pub(super) async fn remove(
        &self,
        api: &Api,
        id: &str,
        caller: &Caller,
    ) -> Result<Meta, ApiError> {
        let plan = |state: &State| {
            self.find(state, id)?;
            Ok(vec![Amendment::remove(&self.keys(id))])
        };
        amend(api, &self.comment(id, "removed"), caller, &plan).await
    }

    /// Returns the comment of a commit, whose length is limited.
    fn comment(&self, id: &str, verb: &str) -> String {
        let id = &id[..id.floor_char_boundary(COMMENTED_BYTES_MAX)];
        format!("{} {verb}", path(&self.keys(id)))
    }
}

impl<T: Clone + Serialize + Send + Sync + 'static> Items<T> {
    pub(super) fn any(&self) -> &(dyn AnyItems + 'static) {
        self
    }

    pub(super) fn put(&self, id: &str, item: &T) -> Result<Vec<Amendment>, ApiError> {
        Ok(vec![Amendment::put(&self.any().keys(id), item)?])
    }

    pub(super) fn all(&self, state: &State) -> BTreeMap<String, T> {
        (self.of)(&running(state).config).clone()
    }

    pub(super) fn one(&self, state: &State, id: &str) -> Result<T, ApiError> {
        let item = (self.of)(&running(state).config).get(id).cloned();
        item.ok_or_else(|| self.any().not_found(id))
    }

    /// Adds an item; returns its ID.
    pub(super) async fn add(
        &self,
        api: &Api,
        item: &T,
        caller: &Caller,
    ) -> Result<(String, Meta), ApiError> {
        let id = new_id(api, caller, self.at.last().unwrap_or(&""))?;
        let meta = self.any().write(api, caller, (None, &id), &|_| Ok(json!(item))).await?;
        Ok((id, meta))
    }

    /// Edits an existing item.
    pub(super) async fn edit(
        &self,
        api: &Api,
        id: &str,
        caller: &Caller,
        edit: &(dyn Fn(&mut T) -> Result<(), ApiError> + Sync),
    ) -> Result<Meta, ApiError> {
        let edited = |state: &State| {
            let mut item = self.one(state, id)?;
            edit(&mut item)?;
            Ok(json!(item))
        };
        self.any().write(api, caller, (Some(id), id), &edited).await
    }

    /// Replaces an existing item.
    pub(super) async fn replace(
        &self,
        api: &Api,
        id: &str,
        new: &T,
        caller: &Caller,
    ) -> Result<Meta, ApiError> {
        self.any().write(api, caller, (Some(id), id), &|_| Ok(json!(new))).await
    }

    pub(super) async fn remove(
        &self,
        api: &Api,
        id: &str,
        caller: &Caller,
    ) -> Result<Meta, ApiError> {
        self.any().remove(api, id, caller).await
    }
}
