//! CRUD helpers for maps of items in the configuration.

use crate::http::extract::{ApiResult, Enveloped};
use crate::operations::config::amend;
use api::ApiError;
use api::types::{Configuration, Deleted};
use gateway::settings::running;
use management::auth::caller::{Caller, Meta};
use management::config::Amendment;
use management::service::Api;
use raft_store::State;
use serde::Serialize;
use std::collections::BTreeMap;

/// Number of random bytes in a new item's ID.
const ID_BYTES: usize = 8;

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
pub(super) struct Items<T> {
    /// Path of the map in the configuration tree.
    pub(super) at: &'static [&'static str],
    pub(super) of: fn(&Configuration) -> &BTreeMap<String, T>,
}

impl<T: Clone + Serialize + Send + Sync> Items<T> {
    fn name(&self, id: &str) -> String {
        format!("{}.{id}", self.at.join("."))
    }

    pub(super) fn put(&self, id: &str, item: &T) -> Result<Vec<Amendment>, ApiError> {
        Ok(vec![Amendment::put(&[self.at, &[id]].concat(), item)?])
    }

    pub(super) fn all(&self, state: &State) -> BTreeMap<String, T> {
        (self.of)(&running(state).config).clone()
    }

    pub(super) fn one(&self, state: &State, id: &str) -> Result<T, ApiError> {
        let item = (self.of)(&running(state).config).get(id).cloned();
        item.ok_or_else(|| ApiError::not_found(self.name(id)))
    }

    /// Adds an item; returns its ID.
    pub(super) async fn add(
        &self,
        api: &Api,
        item: &T,
        caller: &Caller,
    ) -> Result<(String, Meta), ApiError> {
        let id = new_id(api, caller, self.at.last().unwrap_or(&""))?;
        let meta =
            amend(api, &format!("{} created", self.name(&id)), caller, &|_| self.put(&id, item))
                .await?;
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
        let plan = |state: &State| {
            let mut item = self.one(state, id)?;
            edit(&mut item)?;
            self.put(id, &item)
        };
        amend(api, &format!("{} changed", self.name(id)), caller, &plan).await
    }

    /// Replaces an existing item.
    pub(super) async fn replace(
        &self,
        api: &Api,
        id: &str,
        new: &T,
        caller: &Caller,
    ) -> Result<Meta, ApiError> {
        let edit = |item: &mut T| {
            item.clone_from(new);
            Ok(())
        };
        self.edit(api, id, caller, &edit).await
    }

    pub(super) async fn remove(
        &self,
        api: &Api,
        id: &str,
        caller: &Caller,
    ) -> Result<Meta, ApiError> {
        let plan = |state: &State| {
            self.one(state, id).map(|_| vec![Amendment::remove(&[self.at, &[id]].concat())])
        };
        amend(api, &format!("{} removed", self.name(id)), caller, &plan).await
    }
}
