//! The page of one RADIUS server. It changes or removes the server's entries for all purposes in one commit.

use super::radius::ROLES;
use super::{commit, running};
use crate::client::{RequestError, User};
use crate::form::{FormData, invalid};
use crate::layout::{Layout, html, redirect, with_error_status};
use crate::text::url_encode;
use api::types::config::{RadiusConfig, RadiusEndpoint, SetRequest};
use api::{ApiError, Permission};
use askama::Template;
use axum::Form;
use axum::extract::Query;
use axum::response::Response;
use serde::Deserialize;
use serde_json::{Value, json};

const LIST: &str = "/settings?at=radius";

#[derive(Deserialize)]
pub(super) struct Params {
    #[serde(default)]
    name: String,
}

#[derive(Template)]
#[template(path = "settings/radius_server.html")]
struct Page {
    layout: Layout,
    name: String,
    form: FormData,
    denied: Option<String>,
}

pub(super) fn link(name: &str) -> String {
    format!("/settings/radius-server?name={}", url_encode(name))
}

/// Returns the address that the form shows: with the authentication port, if the server has that purpose.
fn shown_address(name: &str, tree: &Value) -> Result<String, RequestError> {
    let [authentication, others @ ..] = ROLES else { return Ok(String::new()) };
    if let Some(entry) = authentication.entries(tree).get(name) {
        return Ok(authentication.address(entry));
    }
    match others.iter().find_map(|role| role.entries(tree).get(name)) {
        Some(entry) => Ok(super::form::text(&entry["address"])),
        None => Err(ApiError::not_found(format!("RADIUS server {name}")).into()),
    }
}

async fn page(user: &User, name: String, form: FormData) -> Page {
    let layout = Layout::of(user, LIST, format!("RADIUS server {name}")).await;
    Page { layout, name, form, denied: user.missing_permission(Permission::BackupWrite) }
}

pub(super) async fn show(
    user: User,
    Query(Params { name }): Query<Params>,
) -> Result<Response, RequestError> {
    let address = shown_address(&name, &running(&user).await?)?;
    Ok(html(&page(&user, name, FormData::default().with("address", address)).await))
}

/// Returns the changes for what was edited. The rest may differ between the purposes, and stays.
fn changes(name: &str, sent: &FormData, tree: &Value) -> Result<Vec<SetRequest>, RequestError> {
    let typed = sent.text("address").parse::<RadiusEndpoint>();
    let new = typed.map_err(|error| invalid("address", error.to_string()))?;
    let old = shown_address(name, tree)?.parse::<RadiusEndpoint>().ok();
    let has_new_address = old.is_none_or(|old| old.address != new.address);
    let has_new_port = old.is_none_or(|old| old.port != new.port);

    let mut changes = Vec::new();
    let ports = [Some(new.port), Some(new.accounting_port()), None];
    for (role, port) in ROLES.iter().zip(ports) {
        if role.entries(tree).get(name).is_none() {
            continue;
        }
        if has_new_address {
            changes.push(role.set(name, "address", json!(new.address)));
        }
        if has_new_port && let Some(port) = port {
            changes.push(role.set(name, "port", json!(port)));
        }
        if let Some(secret) = sent.secret("secret") {
            changes.push(role.set(name, "secret", secret.expose().into()));
        }
    }
    Ok(changes)
}

fn removal(name: &str, tree: &Value) -> Result<Vec<SetRequest>, RequestError> {
    let radius = RadiusConfig::deserialize(&tree["radius"]);
    let radius = radius.map_err(|error| invalid("", error.to_string()))?;
    let removal = radius.removal_of(name).map_err(|error| invalid("", error.to_string()))?;
    Ok(removal.values.into_iter().map(|(path, value)| SetRequest { path, value }).collect())
}

pub(super) async fn save(
    user: User,
    Query(Params { name }): Query<Params>,
    Form(sent): Form<FormData>,
) -> Result<Response, RequestError> {
    let tree = running(&user).await?;
    let shown = shown_address(&name, &tree)?;
    let (verb, changes) = if sent.has("delete", "yes") {
        ("removed", removal(&name, &tree))
    } else {
        ("changed", changes(&name, &sent, &tree))
    };
    let done = match changes {
        Ok(changes) => commit(&user, format!("RADIUS server {name} {verb}"), changes).await,
        Err(refused) => Err(refused),
    };
    match done {
        Ok(_) => Ok(redirect(&format!("{LIST}&saved=true"))),
        Err(refused) => {
            let form = sent.with("address", shown).refused(&refused);
            Ok(with_error_status(&refused, &page(&user, name, form).await))
        }
    }
}
