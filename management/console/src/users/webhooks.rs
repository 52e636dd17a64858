//! Webhooks for session events, and their failed deliveries (dead letters).

use super::{SecretPage, finish};
use crate::client::{Console, RequestError, User};
use crate::form::FormData;
use crate::layout::{Layout, html, redirect};
use crate::text::url_encode;
use api::Permission;
use api::types::event::EventKind;
use api::types::webhook::{
    DeadLetter, DeadLetterList, Webhook, WebhookCreated, WebhookDeleted, WebhookRequest,
};
use askama::Template;
use axum::extract::Query;
use axum::http::Method;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Form, Router};
use serde::Deserialize;

fn event_label(event: EventKind) -> &'static str {
    match event {
        EventKind::SessionUp => "session started",
        EventKind::SessionChanged => "session changed",
        EventKind::SessionDown => "session stopped",
    }
}

/// Returns the value and label of each event checkbox.
pub(super) fn events() -> [(&'static str, &'static str); 3] {
    EventKind::ALL.map(|event| (event.label(), event_label(event)))
}

/// Table row for a webhook.
pub(super) struct WebhookRow {
    pub(super) id: String,
    pub(super) url: String,
    pub(super) events: String,
    pub(super) owner: String,
    /// The delivery error; empty while deliveries succeed.
    pub(super) failure: String,
    pub(super) undelivered: usize,
}

impl WebhookRow {
    pub(super) fn of(hook: Webhook, layout: &Layout) -> Self {
        let events: Vec<_> = hook.events.iter().map(|event| event_label(*event)).collect();
        let failing = hook.failing.map(|failing| {
            format!("failing since {}: {}", layout.clock.when(failing.since), failing.error)
        });
        Self {
            events: events.join(", "),
            owner: hook.created_by,
            failure: failing.unwrap_or_default(),
            undelivered: hook.dead_letters,
            id: hook.id,
            url: hook.url,
        }
    }
}

async fn create(user: &User, form: &FormData) -> Result<WebhookCreated, RequestError> {
    let events = form.all("events");
    let request = WebhookRequest {
        url: form.text("url").to_owned(),
        events: events.iter().filter_map(|event| event.parse().ok()).collect(),
        secret: None,
    };
    user.send(Method::POST, "/api/v1/webhooks", Some(&request)).await
}

async fn add(user: User, Form(form): Form<FormData>) -> Result<Response, RequestError> {
    match create(&user, &form).await {
        Ok(created) => {
            let title = format!("Signing secret for {}", created.url);
            let about = "The receiver uses it to verify each request: the header X-Tandem-Signature holds the HMAC-SHA256 of the body.";
            SecretPage::show(&user, title, about, created.secret).await
        }
        Err(refused) => finish::<()>(&user, "webhooks", form, Err(refused)).await,
    }
}

async fn remove(user: User, Form(form): Form<FormData>) -> Result<Response, RequestError> {
    let path = format!("/api/v1/webhooks/{}", url_encode(form.text("id")));
    let done = user.send::<WebhookDeleted>(Method::DELETE, &path, None::<&()>).await;
    finish(&user, "webhooks", FormData::default(), done).await
}

/// Table row for an event whose delivery failed for good.
struct FailedDelivery {
    id: String,
    when: String,
    to: String,
    what: String,
    tries: u32,
    error: String,
}

#[derive(Template)]
#[template(path = "users/undelivered.html")]
struct Undelivered {
    layout: Layout,
    letters: Vec<FailedDelivery>,
    next: Option<String>,
    denied: Option<String>,
}

#[derive(Deserialize)]
struct Before {
    before: Option<String>,
}

fn letter(letter: DeadLetter, layout: &Layout) -> FailedDelivery {
    let what =
        letter.event.map(|event| format!("{}: {}", event.data.username, event_label(event.event)));
    FailedDelivery {
        id: letter.id,
        when: layout.clock.when(letter.at),
        to: letter.webhook,
        what: what.unwrap_or_else(|| "lost before it could be read".to_owned()),
        tries: letter.attempts,
        error: letter.error,
    }
}

async fn undelivered(user: User, Query(query): Query<Before>) -> Result<Response, RequestError> {
    let before = query.before.map(|id| format!("?before={}", url_encode(&id))).unwrap_or_default();
    let path = format!("/api/v1/webhooks/dead-letters{before}");
    let list = user.get::<DeadLetterList>(&path).await?;
    let layout = Layout::of(&user, "/people", "Failed webhook deliveries").await;
    Ok(html(&Undelivered {
        letters: list.dead_letters.into_iter().map(|one| letter(one, &layout)).collect(),
        next: list.next,
        denied: user.missing_permission(Permission::WebhooksWrite),
        layout,
    }))
}

async fn dismiss(user: User, Form(form): Form<FormData>) -> Result<Response, RequestError> {
    let path = format!("/api/v1/webhooks/dead-letters/{}", url_encode(form.text("id")));
    user.send::<WebhookDeleted>(Method::DELETE, &path, None::<&()>).await?;
    Ok(redirect("/people/undelivered"))
}

pub(super) fn routes() -> Router<Console> {
    Router::new()
        .route("/people/webhooks/add", post(add))
        .route("/people/webhooks/remove", post(remove))
        .route("/people/undelivered", get(undelivered).post(dismiss))
}
