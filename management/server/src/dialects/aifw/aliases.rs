//! Firewall aliases.

use super::interfaces::MessageError;
use super::rules::{address, non_empty};
use super::{Created, Data, Done, Json, bad_request, read, time};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::config::configuration;
use crate::operations::firewall::named;
use api::types::firewall::{
    Alias, AliasConfig, AliasRequest, AliasType, FirewallConfig, change_item, rename_alias,
};
use axum::Router;
use axum::extract::{DefaultBodyLimit, State};
use management::auth::caller::Caller;
use management::service::Api;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Serialize)]
struct Record {
    id: String,
    name: String,
    alias_type: AliasType,
    entries: Vec<String>,
    description: Option<String>,
    enabled: bool,
    /// Not stored; always the Unix epoch.
    created_at: String,
    updated_at: String,
}

impl From<Alias> for Record {
    fn from(alias: Alias) -> Self {
        Self {
            id: alias.id,
            name: alias.name,
            alias_type: alias.alias_type,
            entries: alias.entries,
            description: non_empty(alias.description),
            enabled: alias.enabled,
            created_at: time(0),
            updated_at: time(0),
        }
    }
}

#[derive(Deserialize)]
struct Form {
    name: String,
    alias_type: String,
    entries: Vec<String>,
    description: Option<String>,
    enabled: Option<bool>,
}

impl Form {
    fn request(self) -> Result<AliasRequest, MessageError> {
        let alias_type = match self.alias_type.to_lowercase().as_str() {
            "host" => AliasType::Host,
            "network" => AliasType::Network,
            "port" => AliasType::Port,
            "url_table" | "urltable" | "url" => AliasType::UrlTable,
            _ => return Err(bad_request("alias_type must be host, network or port").into()),
        };
        let entry = |entry: String| match alias_type {
            AliasType::Network => address(Some(&entry)),
            AliasType::Host | AliasType::Port | AliasType::UrlTable => entry,
        };
        Ok(AliasRequest {
            name: Some(self.name),
            alias_type: Some(alias_type),
            entries: Some(self.entries.into_iter().map(entry).collect()),
            description: Some(self.description.unwrap_or_default()),
            enabled: Some(self.enabled.unwrap_or(true)),
        })
    }
}

async fn list(api: State<Arc<Api>>) -> Result<Data<Vec<Record>>, MessageError> {
    let Enveloped(list, _) = named::list_aliases(api, read(NoQuery {})).await?;
    Ok(Data(list.aliases.into_iter().map(Into::into).collect()))
}

async fn show(api: State<Arc<Api>>, id: PathArg<String>) -> Result<Data<Record>, MessageError> {
    let Enveloped(alias, _) = named::show_alias(api, id, read(NoQuery {})).await?;
    Ok(Data(alias.into()))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> Result<Created<Record>, MessageError> {
    let request = Body(form.request()?);
    let (_, Enveloped(alias, _)) = named::create_alias(caller, api, request).await?;
    Ok(Created(alias.into()))
}

/// Updates an alias. Its ID is its name, so a rename changes the ID.
async fn change(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Json(form): Json<Form>,
) -> Result<Data<Record>, MessageError> {
    let name = form.name.clone();
    let request = form.request()?;
    let edit = |firewall: &mut FirewallConfig| {
        if name != id {
            rename_alias(firewall, &id, &name)?;
        }
        change_item::<AliasConfig>(firewall, &name, request.clone())
    };
    let what = format!("alias {id} changed");
    let (alias, _) = configuration(&api)?.change_firewall(&what, &(&caller).into(), edit).await?;
    Ok(Data(alias.into()))
}

async fn remove(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
) -> Result<Done, MessageError> {
    let done = named::delete_alias(caller, api, id).await?;
    Ok(Done(done.0.to_owned()))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/aliases", get(list).merge(post(add)))
        .route("/api/v1/aliases/{id}", get(show).merge(put(change)).merge(delete(remove)))
        .layer(DefaultBodyLimit::max(named::ALIAS_BYTES_MAX))
}
