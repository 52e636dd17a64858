//! The page of one subscriber: is it online, and if not, whose fault is it? What has it, and who changed that?
//!
//! It goes by the name, as in tickets: a session ends with each call of the router, and the page stays.

mod actions;
mod changes;
mod charts;
mod details;
mod diagnosis;
mod history;
pub(crate) mod snapshot;
mod websocket;

use crate::chart::Curve;
use crate::client::{Console, Refused, User};
use crate::form::{Forms, Sent};
use crate::layout::{Frame, html};
use crate::live::Now;
use crate::text::encoded;
use api::Permission;
use api::types::local_user::{RefusedLogin, UsageDay, UsageList, customer_name};
use api::types::{AuditList, SubscriberDetail};
use askama::Template;
use axum::Router;
use axum::extract::{Path, Query};
use axum::response::{Redirect, Response};
use axum::routing::{get, post};
use changes::{Deed, deeds};
use details::{Fact, contract, ticket};
pub(crate) use details::{plan_rate, rates};
pub(crate) use history::why;
use history::{Strip, strip};
use model::SessionId;
use serde::Deserialize;
use snapshot::Known;
use websocket::present;

/// Refusals on the page.
const REFUSED: usize = 10;
/// Days of usage on the page.
const DAYS: usize = 14;

/// Which session of the subscriber, and what was done just now.
#[derive(Default, Deserialize)]
struct Asked {
    session: Option<SessionId>,
    done: Option<String>,
}

impl Asked {
    fn words(&self) -> Option<&'static str> {
        match self.done.as_deref()? {
            "disconnect" => {
                Some("The session has ended. Most routers log in again within a minute.")
            }
            "rate" => Some("The new rate holds."),
            "state" | "ban" | "allowed" => Some("Done."),
            _ => None,
        }
    }
}

#[derive(Template)]
#[template(path = "subscriber.html")]
struct Page {
    frame: Frame,
    known: Known,
    present: Now,
    strip: Strip,
    curves: Vec<Curve>,
    contract: Vec<Fact>,
    days: Vec<UsageDay>,
    /// None for a role that may not see what others did.
    deeds: Option<Vec<Deed>>,
    ticket: String,
    rate: Sent,
    forms: Forms,
    /// Why the role may not change sessions and customers.
    keeps: Option<String>,
    /// Why it may not change what addresses may do.
    keeps_policy: Option<String>,
}

impl Page {
    fn last_refused(&self) -> &[RefusedLogin] {
        &self.known.refused[..self.known.refused.len().min(REFUSED)]
    }
}

async fn days(user: &User, account: &str) -> Vec<UsageDay> {
    let path = format!("/api/v1/subscribers/usage?username={}", encoded(account));
    let mut days = user.get::<UsageList>(&path).await.map(|list| list.days).unwrap_or_default();
    days.reverse();
    days.truncate(DAYS);
    days
}

async fn page(user: &User, name: &str, asked: &Asked, forms: Forms) -> Result<Page, Refused> {
    let (mut frame, known) = tokio::join!(
        Frame::of(user, "/subscribers", ""),
        Known::of(user, name, asked.session, true)
    );
    let known = known?;
    let now_s = frame.clock.now.as_secs();
    let (curves, days, audit) = tokio::join!(
        charts::day(user, known.account(), (now_s.saturating_sub(history::DAY_S), now_s)),
        days(user, known.account()),
        user.get::<AuditList>("/api/v1/auth/audit?limit=1000"),
    );
    let present = present(&known, None, true, frame.clock.clone())?;
    let ticket = ticket(&known, &present.verdict, &frame.clock);
    frame.title.clone_from(&present.verdict.sentence);
    frame.done = asked.words().map(str::to_owned);
    Ok(Page {
        rate: actions::rate_form(&known, &forms),
        contract: known.customer.as_ref().map(contract).unwrap_or_default(),
        deeds: audit.ok().map(|list| deeds(list.audit, &known)),
        keeps: user.lacks(Permission::SubscribersWrite),
        keeps_policy: user.lacks(Permission::PolicyWrite),
        strip: strip(&known, frame.clock.now),
        frame,
        known,
        present,
        curves,
        days,
        ticket,
        forms,
    })
}

async fn show(
    user: User,
    Path(name): Path<String>,
    Query(asked): Query<Asked>,
) -> Result<Response, Refused> {
    let page = page(&user, &customer_name(&name), &asked, Forms::default()).await?;
    Ok(html(&page))
}

/// Lists know a session by its number.
async fn by_session(user: User, Path(id): Path<SessionId>) -> Result<Redirect, Refused> {
    let session = user.get::<SubscriberDetail>(&format!("/api/v1/subscribers/{id}")).await?;
    Ok(Redirect::to(&format!("/customer/{}?session={id}", encoded(&session.username))))
}

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/subscriber/{id}", get(by_session))
        .route("/customer/{name}", get(show))
        .route("/customer/{name}/live", get(websocket::open))
        .route("/customer/{name}/disconnect", post(actions::disconnect))
        .route("/customer/{name}/rate", post(actions::set_rate))
        .route("/customer/{name}/state", post(actions::set_state))
        .route("/customer/{name}/allowed", post(actions::set_allowed))
        .route("/customer/{name}/ban", post(actions::ban))
}
