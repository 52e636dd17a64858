//! Webhooks: programs that are told of sessions, and what did not reach them.

use super::{Once, after};
use crate::client::{Console, Refused, User};
use crate::form::Sent;
use crate::layout::{Frame, go_to, html};
use crate::text::encoded;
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

fn words(event: EventKind) -> &'static str {
    match event {
        EventKind::SessionUp => "a session begins",
        EventKind::SessionChanged => "it changes",
        EventKind::SessionDown => "it ends",
    }
}

/// The events to tick, with their words.
pub(super) fn events() -> [(&'static str, &'static str); 3] {
    EventKind::ALL.map(|event| (event.label(), words(event)))
}

/// A webhook in the list.
pub(super) struct Hook {
    pub(super) id: String,
    pub(super) url: String,
    pub(super) events: String,
    pub(super) owner: String,
    /// Why nothing arrives; empty while all does.
    pub(super) trouble: String,
    pub(super) given_up: usize,
}

impl Hook {
    pub(super) fn of(hook: Webhook, frame: &Frame) -> Self {
        let events: Vec<_> = hook.events.iter().map(|event| words(*event)).collect();
        let failing = hook.failing.map(|failing| {
            format!("fails since {}: {}", frame.clock.when(failing.since), failing.error)
        });
        Self {
            events: events.join(", "),
            owner: hook.created_by,
            trouble: failing.unwrap_or_default(),
            given_up: hook.dead_letters,
            id: hook.id,
            url: hook.url,
        }
    }
}

async fn make(user: &User, form: &Sent) -> Result<WebhookCreated, Refused> {
    let events = form.all("events");
    let request = WebhookRequest {
        url: form.text("url").to_owned(),
        events: events.iter().filter_map(|event| event.parse().ok()).collect(),
        secret: None,
    };
    user.send(Method::POST, "/api/v1/webhooks", Some(&request)).await
}

async fn add(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    match make(&user, &form).await {
        Ok(made) => {
            let title = format!("The secret of {}", made.url);
            let about = "The program there checks with it that a message is from here: the header X-Tandem-Signature holds the HMAC-SHA256 of the body.";
            Once::show(&user, title, about, made.secret).await
        }
        Err(refused) => after::<()>(&user, ("webhooks", form), Err(refused)).await,
    }
}

async fn remove(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    let path = format!("/api/v1/webhooks/{}", encoded(form.text("id")));
    let done = user.send::<WebhookDeleted>(Method::DELETE, &path, None::<&()>).await;
    after(&user, ("webhooks", Sent::default()), done).await
}

/// A message that was given up.
struct Letter {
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
    frame: Frame,
    letters: Vec<Letter>,
    next: Option<String>,
    keeps: Option<String>,
}

#[derive(Deserialize)]
struct Before {
    before: Option<String>,
}

fn letter(letter: DeadLetter, frame: &Frame) -> Letter {
    let what = letter.event.map(|event| format!("{}: {}", event.data.username, words(event.event)));
    Letter {
        id: letter.id,
        when: frame.clock.when(letter.at),
        to: letter.webhook,
        what: what.unwrap_or_else(|| "lost before it could be read".to_owned()),
        tries: letter.attempts,
        error: letter.error,
    }
}

async fn undelivered(user: User, Query(query): Query<Before>) -> Result<Response, Refused> {
    let before = query.before.map(|id| format!("?before={}", encoded(&id))).unwrap_or_default();
    let path = format!("/api/v1/webhooks/dead-letters{before}");
    let list = user.get::<DeadLetterList>(&path).await?;
    let frame = Frame::of(&user, "/people", "Messages that did not arrive").await;
    Ok(html(&Undelivered {
        letters: list.dead_letters.into_iter().map(|one| letter(one, &frame)).collect(),
        next: list.next,
        keeps: user.lacks(Permission::WebhooksWrite),
        frame,
    }))
}

async fn forget(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    let path = format!("/api/v1/webhooks/dead-letters/{}", encoded(form.text("id")));
    user.send::<WebhookDeleted>(Method::DELETE, &path, None::<&()>).await?;
    Ok(go_to("/people/undelivered"))
}

pub(super) fn routes() -> Router<Console> {
    Router::new()
        .route("/people/webhooks/add", post(add))
        .route("/people/webhooks/remove", post(remove))
        .route("/people/undelivered", get(undelivered).post(forget))
}
