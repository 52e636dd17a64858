//! Operations that are the same for many parts of the configuration. A module declares a [`Kind`] of named objects or
//! a [`Section`] of settings, and gets their routes and OpenAPI entries.
//!
//! Values pass through as JSON, because the commit validates them against the configuration's types.

mod document;

pub(crate) use document::{Schemas, schema};

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, delete, get, post, put};
use crate::operations::config::configuration;
use crate::operations::dhcp::caught_up;
use crate::operations::items::{AnyItems, deleted, new_id};
use api::types::config::{ApplyRequest, SetRequest, path};
use api::types::object::ObjectList;
use api::types::{Configuration, Deleted};
use api::{ApiError, Permission};
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use context::settings::running;
use management::auth::caller::{Caller, Meta};
use management::config::{masked, meta_of_running, unmasked};
use management::service::Api;
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// The fields of a JSON object.
pub(crate) type Fields = Map<String, Value>;

/// The OpenAPI tag and the permissions that the operations on one subject share.
pub(crate) struct Subject {
    pub(crate) tag: &'static str,
    pub(crate) reads: Permission,
    pub(crate) writes: Permission,
}

/// A map of named objects in the configuration. The API shows each with its `id`, and with its `status` if it has one.
pub(crate) struct Kind {
    pub(crate) subject: &'static Subject,
    /// The path of the list below `/api/v1`.
    pub(crate) path: &'static str,
    pub(crate) items: &'static dyn AnyItems,
    pub(crate) schema: Schemas,
    pub(crate) status: Option<fn(&Api, &raft_store::State, &str) -> Value>,
}

/// Declares a [`Kind`] for the map `section.map` of the configuration, whose values have the type `config`.
macro_rules! kind {
    ($subject:ident, $path:literal, $noun:literal, $section:ident.$map:ident: $config:ty) => {
        $crate::operations::objects::Kind {
            subject: &$subject,
            path: $path,
            items: &$crate::operations::items::Items::<$config> {
                noun: $noun,
                at: &[stringify!($section), stringify!($map)],
                of: |config| &config.$section.$map,
            },
            schema: $crate::operations::objects::schema::<$config>,
            status: None,
        }
    };
}
pub(crate) use kind;

impl Kind {
    fn view(&self, api: &Api, state: &raft_store::State, id: &str, stored: Value) -> Value {
        let mut view = masked(&self.items.keys(id), stored);
        view["id"] = json!(id);
        if let Some(status) = self.status {
            view["status"] = status(api, state, id);
        }
        view
    }

    /// Returns all objects, with their secrets masked.
    pub(crate) fn all(&self, api: &Api, state: &raft_store::State) -> Vec<Value> {
        self.items.ids(state).iter().filter_map(|id| self.one(api, state, id).ok()).collect()
    }

    /// Returns one object, with its secrets masked.
    pub(crate) fn one(
        &self,
        api: &Api,
        state: &raft_store::State,
        id: &str,
    ) -> Result<Value, ApiError> {
        Ok(self.view(api, state, id, self.items.find(state, id)?))
    }

    /// Replaces the object `old`, or creates one. The field `id` names the result, and so can rename it.
    pub(crate) async fn write(
        &self,
        api: &Api,
        caller: &Caller,
        old: Option<&str>,
        mut fields: Fields,
    ) -> ApiResult<Value> {
        // A client may send back what it has read, including the status, which is not stored.
        fields.retain(|key, value| key != "status" && !value.is_null());
        let id = match (fields.remove("id"), old) {
            (Some(Value::String(id)), _) => id,
            (Some(_), _) => return Err(ApiError::invalid("id", "must be a string")),
            (None, Some(old)) => old.to_owned(),
            (None, None) => new_id(api, caller, self.items.at()[1])?,
        };
        if !api::types::config::is_plain_name(&id) {
            return Err(ApiError::invalid("id", api::types::config::NOT_A_NAME));
        }
        let new = |state: &raft_store::State| {
            let before = old.and_then(|old| self.items.get(state, old)).unwrap_or_default();
            unmasked(&caller.into(), &self.items.keys(&id), &fields.clone().into(), &before)
        };
        let meta = self.items.write(api, caller, (old, &id), &new).await?;
        let state = caught_up(api, meta).await?;
        Ok(Enveloped(self.one(api, &state, &id)?, meta))
    }

    /// Deletes an object that nothing refers to.
    pub(crate) async fn remove(
        &self,
        api: &Api,
        caller: &Caller,
        id: String,
    ) -> ApiResult<Deleted> {
        let outcome = self.items.remove(api, &id, caller).await;
        deleted(id, outcome)
    }

    /// Returns the operations list, create, show, replace and delete.
    pub(crate) fn routes(&'static self) -> Routes {
        type Node = State<Arc<Api>>;
        let list = async |State(api): Node, read: Read<NoQuery>| -> ApiResult<ObjectList<Value>> {
            let state = api.read(read.level).await?;
            let items = self.all(&api, &state);
            Ok(Enveloped(ObjectList { count: items.len(), items }, meta_of_running(&state)))
        };
        let create = async |caller: Caller, State(api): Node, Body(fields): Body<Fields>| {
            self.write(&api, &caller, None, fields)
                .await
                .map(|created| (StatusCode::CREATED, created))
        };
        let show = async |State(api): Node,
                          PathArg(id): PathArg<String>,
                          read: Read<NoQuery>|
               -> ApiResult<Value> {
            let state = api.read(read.level).await?;
            Ok(Enveloped(self.one(&api, &state, &id)?, meta_of_running(&state)))
        };
        let replace = async |caller: Caller,
                             State(api): Node,
                             PathArg(id): PathArg<String>,
                             Body(fields): Body<Fields>| {
            self.write(&api, &caller, Some(&id), fields).await
        };
        let remove = async |caller: Caller, State(api): Node, PathArg(id): PathArg<String>| {
            self.remove(&api, &caller, id).await
        };
        let router = Router::new()
            .route(&format!("/api/v1/{}", self.path), get(list).merge(post(create)))
            .route(
                &format!("/api/v1/{}/{{id}}", self.path),
                get(show).merge(put(replace)).merge(delete(remove)),
            );
        Routes { router, document: document::of_kind(self) }
    }
}

/// Some settings of one section of the configuration.
pub(crate) struct Section {
    pub(crate) subject: &'static Subject,
    /// Its path below `/api/v1`.
    pub(crate) path: &'static str,
    /// The name of the settings in messages.
    pub(crate) noun: &'static str,
    /// The path of the section in the configuration.
    pub(crate) at: &'static [&'static str],
    /// Returns the section as JSON.
    pub(crate) of: fn(&Configuration) -> Value,
    pub(crate) schema: Schemas,
    /// The keys that are shown and can be changed; all if empty.
    pub(crate) fields: &'static [&'static str],
}

/// Declares a [`Section`] for the `fields` at a path of the configuration, which has the type `config`.
macro_rules! section {
    ($subject:ident, $path:literal, $noun:literal, $($key:ident).+: $config:ty, [$($field:ident),*]) => {
        $crate::operations::objects::Section {
            subject: &$subject,
            path: $path,
            noun: $noun,
            at: &[$(stringify!($key)),+],
            of: |config| serde_json::json!(config.$($key).+),
            schema: $crate::operations::objects::schema::<$config>,
            fields: &[$(stringify!($field)),*],
        }
    };
}
pub(crate) use section;

impl Section {
    fn has(&self, key: &str) -> bool {
        self.fields.is_empty() || self.fields.contains(&key)
    }

    /// Returns the settings, with their secrets masked.
    pub(crate) fn view(&self, state: &raft_store::State) -> Fields {
        let Value::Object(mut all) = masked(self.at, (self.of)(&running(state).config)) else {
            return Fields::new();
        };
        all.retain(|key, _| self.has(key));
        all
    }

    /// Changes the given settings. `null` restores a default, and a masked secret is kept.
    pub(crate) async fn change(
        &self,
        api: &Api,
        caller: &Caller,
        fields: Fields,
    ) -> ApiResult<Fields> {
        if let Some(other) = fields.keys().find(|key| !self.has(key)) {
            return Err(ApiError::invalid(
                other,
                format!("is not one of {}", self.fields.join(", ")),
            ));
        }
        let (state, meta) = change_keys(api, caller, self.at, fields).await?;
        Ok(Enveloped(self.view(&state), meta))
    }

    /// Returns the operations show and change.
    pub(crate) fn routes(&'static self) -> Routes {
        let show = async |State(api): State<Arc<Api>>, read: Read<NoQuery>| -> ApiResult<Fields> {
            let state = api.read(read.level).await?;
            Ok(Enveloped(self.view(&state), meta_of_running(&state)))
        };
        let change =
            async |caller: Caller, State(api): State<Arc<Api>>, Body(fields): Body<Fields>| {
                self.change(&api, &caller, fields).await
            };
        let router =
            Router::new().route(&format!("/api/v1/{}", self.path), get(show).merge(put(change)));
        Routes { router, document: document::of_section(self) }
    }
}

/// Sets keys below `at` in one commit, and returns the updated state.
pub(crate) async fn change_keys(
    api: &Api,
    caller: &Caller,
    at: &[&str],
    fields: Fields,
) -> Result<(Arc<raft_store::State>, Meta), ApiError> {
    let changes = fields
        .into_iter()
        .map(|(key, value)| SetRequest { path: path(&[at, &[&key]].concat()), value })
        .collect();
    let (_, meta) = configuration(api)?
        .apply_values(&ApplyRequest { changes, comment: String::new() }, &caller.into())
        .await?;
    Ok((caught_up(api, meta).await?, meta))
}
