//! Subscriber page (`/customer/{name}`): status and diagnosis, session details, history, and actions.
//!
//! The URL has the username, not the session id, so a link in a ticket stays valid when the router reconnects.

mod actions;
mod changes;
pub(crate) mod charts;
mod details;
mod diagnosis;
mod history;
mod rate_drops;
pub(crate) mod snapshot;
mod troubleshoot;
mod websocket;
mod whereabouts;

use crate::chart::{Axis, Chart, PeriodParam};
use crate::client::{Console, RequestError, User};
use crate::form::{FormData, Forms};
use crate::layout::{Layout, html};
use crate::live::LiveView;
use crate::text::url_encode;
use api::Permission;
use api::types::local_user::{RefusedLogin, UsageDay, UsageList, customer_name};
use api::types::{AuditList, SubscriberDetail};
use askama::Template;
use axum::Router;
use axum::extract::{Path, Query};
use axum::response::{Redirect, Response};
use axum::routing::{get, post};
use changes::{Change, changes};
pub(crate) use details::plan_rate;
use details::{Detail, customer_details, ticket};
pub(crate) use history::why;
use history::{Timeline, timeline};
use model::SessionId;
use serde::Deserialize;
use snapshot::Snapshot;
use websocket::render_live;

/// Number of refused logins shown.
const REFUSED: usize = 10;
/// Number of days of usage shown.
const DAYS: usize = 14;

/// Query parameters: the session to show, and the action just completed.
#[derive(Default, Deserialize)]
struct Params {
    session: Option<SessionId>,
    done: Option<String>,
    period: Option<u64>,
}

impl Params {
    fn success_message(&self) -> Option<&'static str> {
        match self.done.as_deref()? {
            "disconnect" => Some("Session disconnected. Most routers reconnect within a minute."),
            "saved" => Some(
                "Saved. The plan, rates, routes and state apply at once, the rest from the next login.",
            ),
            "rate" => Some("Rate changed."),
            "state" | "ban" | "allowed" => Some("Done."),
            _ => None,
        }
    }
}

#[derive(Template)]
#[template(path = "subscriber.html")]
struct Page {
    layout: Layout,
    snapshot: Snapshot,
    live: LiveView,
    timeline: Timeline,
    period_s: u64,
    charts: Vec<Chart>,
    customer_details: Vec<Detail>,
    days: Vec<UsageDay>,
    /// `None` if the role may not read the audit log.
    changes: Option<Vec<Change>>,
    ticket: String,
    rate: FormData,
    forms: Forms,
    /// Set if the role may not disconnect sessions and change rates.
    denied: Option<String>,
    /// Set if the role may not suspend and reactivate customers.
    state_denied: Option<String>,
    /// Set if the role may not block or ban addresses.
    policy_denied: Option<String>,
}

impl Page {
    /// Returns this page's URL up to its next query parameter.
    fn link(&self) -> String {
        let session = self.snapshot.session.as_ref().map(|one| format!("session={}&", one.id));
        format!("/customer/{}?{}", url_encode(&self.snapshot.name), session.unwrap_or_default())
    }

    fn last_refused(&self) -> &[RefusedLogin] {
        &self.snapshot.refused[..self.snapshot.refused.len().min(REFUSED)]
    }
}

async fn days(user: &User, account: &str) -> Vec<UsageDay> {
    let path = format!("/api/v1/subscribers/usage?username={}", url_encode(account));
    let mut days = user.get::<UsageList>(&path).await.map(|list| list.days).unwrap_or_default();
    days.reverse();
    days.truncate(DAYS);
    days
}

async fn page(
    user: &User,
    name: &str,
    params: &Params,
    forms: Forms,
) -> Result<Page, RequestError> {
    let (mut layout, snapshot) = tokio::join!(
        Layout::of(user, "/subscribers", ""),
        Snapshot::of(user, name, params.session, true)
    );
    let snapshot = snapshot?;
    let (line, days, audit) = tokio::join!(
        charts::load(user, snapshot.account()),
        days(user, snapshot.account()),
        user.get::<AuditList>("/api/v1/auth/audit?kind=subscriber&limit=1000"),
    );
    // The default period is the shortest that shows all that is known, so that a new line is not a stripe at the edge.
    let recorded_s = history::recorded_s(&snapshot, line.as_ref(), layout.clock.now);
    let period_s = PeriodParam { period: params.period }.or_default(charts::PERIODS, recorded_s);
    let axis = Axis::of(user, &layout.clock, period_s).await;
    let charts = line.as_ref().map(|line| charts::charts(line, &axis)).unwrap_or_default();
    let live = render_live(&snapshot, true, layout.clock.clone())?;
    let ticket = ticket(&snapshot, &live.verdict, &layout.clock);
    layout.title.clone_from(&live.verdict.summary);
    layout.done = params.success_message().map(str::to_owned);
    Ok(Page {
        rate: actions::rate_form(&snapshot, &forms),
        customer_details: snapshot.customer.as_ref().map(customer_details).unwrap_or_default(),
        changes: audit.ok().map(|list| changes(list.audit, &snapshot)),
        denied: user.missing_permission(Permission::SubscribersWrite),
        state_denied: user.missing_customer_permission(),
        policy_denied: user.missing_permission(Permission::PolicyWrite),
        timeline: timeline(&snapshot, layout.clock.now, period_s),
        layout,
        snapshot,
        live,
        period_s,
        charts,
        days,
        ticket,
        forms,
    })
}

async fn show(
    user: User,
    Path(name): Path<String>,
    Query(params): Query<Params>,
) -> Result<Response, RequestError> {
    let page = page(&user, &customer_name(&name), &params, Forms::default()).await?;
    Ok(html(&page))
}

/// Redirects from a session id, which some lists link to, to the subscriber's page.
async fn by_session(user: User, Path(id): Path<SessionId>) -> Result<Redirect, RequestError> {
    let session = user.get::<SubscriberDetail>(&format!("/api/v1/subscribers/{id}")).await?;
    Ok(Redirect::to(&format!("/customer/{}?session={id}", url_encode(&session.username))))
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
        .route("/customer/{name}/troubleshoot", get(troubleshoot::show))
        .route("/customer/{name}/trace", post(troubleshoot::trace))
        .route("/customer/{name}/capture", post(troubleshoot::capture))
}
