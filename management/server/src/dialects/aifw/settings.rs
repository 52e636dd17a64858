//! The small sections of the settings page.

use super::forms::{Form, check, fields, text};
use super::rows::Node;
use super::{AifwResult, Bare, Done, Json, bad_request, read};
use crate::http::extract::{Body, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{get, put};
use crate::operations::objects::Section;
use crate::operations::settings::{self, ALERTS, HISTORY, TLS, VALKEY};
use api::{ApiError, ReadLevel};
use axum::Router;
use management::auth::caller::Caller;
use serde_json::{Value, json};
use std::sync::atomic::Ordering;

/// Approximate number of seconds of history in one megabyte.
const SECONDS_PER_MB: u32 = 1000;

async fn view(api: &Node, section: &Section) -> AifwResult<Value> {
    Ok(section.view(&*api.read(ReadLevel::default()).await?).into())
}

/// Changes those settings of a section that are not `null`.
async fn change(
    api: &Node,
    caller: &Caller,
    section: &Section,
    changes: Value,
) -> AifwResult<Done> {
    let mut changes = fields(changes);
    changes.retain(|_, value| !value.is_null());
    section.change(api, caller, changes).await?;
    Ok(Done("Settings applied".to_owned()))
}

/// The node always refuses expired certificates and weak keys of the servers that it connects to.
fn fixed_tls() -> Form {
    fields(json!({ "block_expired": true, "block_weak_keys": true }))
}

async fn tls(api: Node) -> AifwResult<Bare<Form>> {
    let mut form = fields(view(&api, &TLS).await?);
    form.extend(fixed_tls());
    Ok(Bare(form))
}

async fn set_tls(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Done> {
    check(&form, &fixed_tls())?;
    change(&api, &caller, &TLS, json!({ "min_version": form.get("min_version") })).await
}

async fn valkey(api: Node) -> AifwResult<Bare<Value>> {
    let own = view(&api, &VALKEY).await?;
    let is_enabled = own["valkey_enabled"] == true;
    let is_connected = api.process.live.is_in_valkey.load(Ordering::Relaxed);
    let status = match (is_enabled, is_connected) {
        (false, _) => "disabled",
        (true, false) => "disconnected",
        (true, true) => "connected",
    };
    let minutes = own["history_s"].as_u64().map(|seconds| seconds / 60);
    Ok(Bare(
        json!({ "enabled": own["valkey_enabled"], "url": own["valkey_url"], "retention_minutes": minutes, "status": status }),
    ))
}

async fn set_valkey(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Bare<Value>> {
    let seconds = form
        .get("retention_minutes")
        .and_then(Value::as_u64)
        .map(|minutes| minutes.saturating_mul(60));
    let changes = json!({
        "valkey_enabled": form.get("enabled"), "valkey_url": form.get("url"), "history_s": seconds,
    });
    let Done(message) = change(&api, &caller, &VALKEY, changes).await?;
    let Bare(now) = valkey(api).await?;
    Ok(Bare(json!({ "message": message, "status": now["status"] })))
}

async fn history(api: Node) -> AifwResult<Bare<Value>> {
    let seconds = view(&api, &HISTORY).await?["history_s"].take();
    let megabytes = seconds.as_f64().unwrap_or(0.0) / f64::from(SECONDS_PER_MB);
    let entries = api.process.live.trace_history().len();
    Ok(Bare(
        json!({ "history_seconds": seconds, "current_entries": entries, "estimated_ram_mb": megabytes, "mode": "duration", "ram_limit_mb": 2 }),
    ))
}

async fn set_history(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Bare<Value>> {
    if text(&form, "mode") == "ram" {
        return Err(bad_request("mode: choose a duration; the longest history takes about 2 MB"));
    }
    let done = change(&api, &caller, &HISTORY, json!({ "history_s": form.get("history_seconds") }))
        .await?;
    let mut now = history(api).await?;
    now.0["message"] = json!(done.0);
    Ok(now)
}

async fn alerts(api: Node) -> AifwResult<Bare<Value>> {
    let own = view(&api, &ALERTS).await?;
    Ok(Bare(json!({ "max_mb": own["alerts_max_mb"], "max_age_secs": own["alert_retention_s"] })))
}

async fn set_alerts(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Done> {
    let changes = json!({
        "alerts_max_mb": form.get("max_mb"), "alert_retention_s": form.get("max_age_secs"),
    });
    change(&api, &caller, &ALERTS, changes).await
}

/// Returns a section with its values as texts. An unknown one is empty.
async fn section(api: Node, name: PathArg<String>) -> AifwResult<Bare<Form>> {
    let mut values = match settings::show_section(api, name, read(NoQuery {})).await {
        Err(ApiError::NotFound { .. }) => Form::new(),
        other => fields(other?.0),
    };
    for value in values.values_mut() {
        if !value.is_string() {
            *value = Value::String(value.to_string());
        }
    }
    Ok(Bare(values))
}

async fn set_section(
    caller: Caller,
    api: Node,
    name: PathArg<String>,
    Json(form): Json<Form>,
) -> AifwResult<Done> {
    match settings::change_section(caller, api, name, Body(form)).await {
        Err(error @ ApiError::NotFound { .. }) => Err(bad_request(error.to_string())),
        Err(error) => Err(error.into()),
        Ok(_) => Ok(Done("Settings applied".to_owned())),
    }
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/settings/tls", get(tls).merge(put(set_tls)))
        .route("/api/v1/settings/valkey", get(valkey).merge(put(set_valkey)))
        .route("/api/v1/settings/dashboard-history", get(history).merge(put(set_history)))
        .route("/api/v1/settings/ids-alerts", get(alerts).merge(put(set_alerts)))
        .route("/api/v1/settings/{section}", get(section).merge(put(set_section)))
}
