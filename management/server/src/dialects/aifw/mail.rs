//! The SMTP section of the settings page.

use super::forms::{Form, extract, fields, secret, text, to_form};
use super::rules::non_empty;
use super::{AifwResult, Bare, Json, bad_request, read};
use crate::http::extract::{Body, NoQuery, OptionalBody};
use crate::http::router::App;
use crate::http::routes::{get, post, put};
use crate::operations::mail;
use api::types::config::{MailConfig, MailEvent};
use axum::Router;
use axum::extract::State;
use management::auth::caller::Caller;
use management::service::Api;
use serde_json::{Value, json};
use std::sync::Arc;

const SAME: [&str; 4] = ["enabled", "host", "port", "tls"];
/// The UI has no checkbox for the last two, and sends them back as it read them.
const EVENTS: [(&str, MailEvent); 4] = [
    ("s3_upload_ok", MailEvent::BackupDone),
    ("s3_upload_failed", MailEvent::BackupFailed),
    ("failover", MailEvent::Failover),
    ("alert", MailEvent::Alert),
];

fn form_of(config: &MailConfig) -> Bare<Form> {
    let events = EVENTS.iter().filter(|(_, event)| config.events.contains(event));
    let more = json!({
        "username": non_empty(config.username.clone()),
        "has_password": config.password.is_some(),
        "from_address": config.from,
        "recipients": config.to.join(", "),
        "enabled_events": Vec::from_iter(events.map(|(name, _)| name)),
    });
    Bare(to_form(config, &SAME, fields(more)))
}

async fn current(api: State<Arc<Api>>) -> AifwResult<MailConfig> {
    Ok(mail::show_mail(api, read(NoQuery {})).await?.0)
}

/// Returns the event that the UI calls `name`.
fn event(name: &Value) -> AifwResult<MailEvent> {
    let known = EVENTS.iter().find(|(known, _)| name == known).map(|(_, event)| *event);
    known.ok_or_else(|| bad_request(format!("enabled_events: there is no email for {name}")))
}

async fn settings_of(form: Form, api: State<Arc<Api>>) -> AifwResult<MailConfig> {
    let current = current(api).await?;
    let events = match form.get("enabled_events").and_then(Value::as_array) {
        Some(names) => names.iter().map(event).collect::<AifwResult<_>>()?,
        None => current.events,
    };
    let recipients = text(&form, "recipients");
    let recipients = recipients.split([',', ';', ' ', '\n']).filter(|one| !one.is_empty());
    Ok(MailConfig {
        ca_certificate: current.ca_certificate,
        username: text(&form, "username"),
        password: secret(&form, "password", current.password),
        from: text(&form, "from_address"),
        to: recipients.map(str::to_owned).collect(),
        events,
        ..extract(form, &SAME)?
    })
}

async fn show(api: State<Arc<Api>>) -> AifwResult<Bare<Form>> {
    Ok(form_of(&current(api).await?))
}

async fn set(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Bare<Form>> {
    let settings = settings_of(form, api.clone()).await?;
    Ok(form_of(&mail::set_mail(caller, api, Body(settings)).await?.0))
}

async fn test(
    caller: Caller,
    api: State<Arc<Api>>,
    OptionalBody(form): OptionalBody<Option<Form>>,
) -> AifwResult<Bare<Value>> {
    let settings = match form {
        Some(form) => Some(settings_of(form, api.clone()).await?),
        None => None,
    };
    Ok(Bare(match mail::test_mail(caller, api, OptionalBody(settings)).await {
        Ok(sent) => json!({ "ok": true, "message": format!("Sent to {}", sent.0.to.join(", ")) }),
        Err(error) => json!({ "ok": false, "message": error.to_string() }),
    }))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/notify/smtp/config", get(show).merge(put(set)))
        .route("/api/v1/notify/smtp/test", post(test))
}
