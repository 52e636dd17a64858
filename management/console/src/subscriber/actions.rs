//! Actions on a subscriber: disconnect, set the rate, suspend, block and ban.

use super::{Params, Snapshot, page};
use crate::client::{RequestError, User};
use crate::firewall;
use crate::form::{FormData, Forms, invalid, redirect_or_render};
use crate::layout::redirect;
use crate::text::{rate_input, url_encode};
use api::types::local_user::{
    LocalUser, LocalUserRequest, StateChanged, StateRequest, customer_name,
};
use api::types::policy::BanChanged;
use api::types::{Disconnected, RateChanged, RateRequest};
use axum::Form;
use axum::extract::Path;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use model::{SessionId, parse_rate};
use std::net::Ipv4Addr;

/// Fills the rate form with the rejected input, or else the session's rate, or else the customer's.
pub(super) fn rate_form(snapshot: &Snapshot, forms: &Forms) -> FormData {
    let refused = forms.get("rate");
    if refused.given("session").is_some() || refused.given("lasting").is_some() {
        return refused.clone();
    }
    let session = snapshot.session.as_ref().map(|s| (s.rate_down_bps, s.rate_up_bps));
    let customer = snapshot.customer.as_ref().and_then(|c| c.rate_down.zip(c.rate_up));
    match session.or(customer) {
        Some((down, up)) => {
            FormData::from([("rate_down", rate_input(down)), ("rate_up", rate_input(up))])
        }
        None => FormData::default(),
    }
}

/// Redirects on success; otherwise renders the page with the error.
async fn finish(
    user: &User,
    name: &str,
    action: &'static str,
    sent: FormData,
    done: Result<(), RequestError>,
) -> Result<Response, RequestError> {
    let session = session(&sent).ok();
    let session_param = session.map(|id| format!("&session={id}")).unwrap_or_default();
    let next = redirect(&format!("/customer/{}?done={action}{session_param}", url_encode(name)));
    let same =
        async |forms| page(user, name, &Params { session, ..Params::default() }, forms).await;
    redirect_or_render(done, next, action, sent, same).await
}

/// Parses the form's session id.
fn session(sent: &FormData) -> Result<SessionId, RequestError> {
    let id = sent.text("session").parse().map(SessionId);
    id.map_err(|_| invalid("session", "is not a session id"))
}

/// Parses the form's IP address.
fn address(sent: &FormData) -> Result<Ipv4Addr, RequestError> {
    sent.text("address").parse().map_err(|_| invalid("address", "is not an IPv4 address"))
}

async fn end_session(user: &User, sent: &FormData) -> Result<(), RequestError> {
    let path = format!("/api/v1/subscribers/{}", session(sent)?);
    match user.send::<Disconnected>(Method::DELETE, &path, None::<&()>).await {
        // The session has already ended.
        Err(refused) if refused.status == StatusCode::NOT_FOUND => Ok(()),
        other => other.map(drop),
    }
}

pub(super) async fn disconnect(
    user: User,
    Path(name): Path<String>,
    Form(sent): Form<FormData>,
) -> Result<Response, RequestError> {
    let done = end_session(&user, &sent).await;
    finish(&user, &customer_name(&name), "disconnect", sent, done).await
}

/// Stores the rate in the customer record. The other fields stay unchanged.
async fn store_rate(user: &User, name: &str, rate: RateRequest) -> Result<(), RequestError> {
    let path = format!("/api/v1/subscribers/users/{}", url_encode(name));
    let customer = user.get::<LocalUser>(&path).await?;
    let request = LocalUserRequest {
        rate_down: Some(rate.rate_down),
        rate_up: Some(rate.rate_up),
        address: customer.address.map(|address| address.to_string()),
        pool: customer.pool,
        ..LocalUserRequest::default()
    };
    user.send::<LocalUser>(Method::PUT, &path, Some(&request)).await.map(drop)
}

/// Parses one of the form's rates.
fn rate_field(sent: &FormData, field: &str) -> Result<u64, RequestError> {
    parse_rate(sent.text(field)).map_err(|why| invalid(field, why.to_string()))
}

async fn try_rate(user: &User, name: &str, sent: &FormData) -> Result<(), RequestError> {
    if sent.has("reset", "yes") {
        let path = format!("/api/v1/subscribers/{}/rate", session(sent)?);
        return user.send::<RateChanged>(Method::DELETE, &path, None::<&()>).await.map(drop);
    }
    let rate = RateRequest {
        rate_down: rate_field(sent, "rate_down")?,
        rate_up: rate_field(sent, "rate_up")?,
    };
    if sent.has("lasting", "yes") {
        store_rate(user, name, rate).await?;
    }
    if sent.given("session").is_none() {
        return Ok(());
    }
    let path = format!("/api/v1/subscribers/{}/rate", session(sent)?);
    user.send::<RateChanged>(Method::PUT, &path, Some(&rate)).await.map(drop)
}

pub(super) async fn set_rate(
    user: User,
    Path(name): Path<String>,
    Form(sent): Form<FormData>,
) -> Result<Response, RequestError> {
    let name = customer_name(&name);
    let done = try_rate(&user, &name, &sent).await;
    finish(&user, &name, "rate", sent, done).await
}

pub(super) async fn set_state(
    user: User,
    Path(name): Path<String>,
    Form(sent): Form<FormData>,
) -> Result<Response, RequestError> {
    let name = customer_name(&name);
    let request = StateRequest {
        state: sent.text("state").parse().map_err(|why: String| invalid("state", why))?,
    };
    let path = format!("/api/v1/subscribers/users/{}/state", url_encode(&name));
    let done = user.send::<StateChanged>(Method::PUT, &path, Some(&request)).await;
    finish(&user, &name, "state", sent, done.map(drop)).await
}

async fn try_allowed(user: &User, sent: &FormData) -> Result<(), RequestError> {
    firewall::set_allowed(user, address(sent)?, sent.has("allowed", "yes")).await
}

pub(super) async fn set_allowed(
    user: User,
    Path(name): Path<String>,
    Form(sent): Form<FormData>,
) -> Result<Response, RequestError> {
    let done = try_allowed(&user, &sent).await;
    finish(&user, &customer_name(&name), "allowed", sent, done).await
}

async fn try_ban(user: &User, sent: &FormData) -> Result<(), RequestError> {
    let method = if sent.has("banned", "yes") { Method::PUT } else { Method::DELETE };
    let path = format!("/api/v1/policy/bans/all/{}", address(sent)?);
    user.send::<BanChanged>(method, &path, None::<&()>).await.map(drop)
}

pub(super) async fn ban(
    user: User,
    Path(name): Path<String>,
    Form(sent): Form<FormData>,
) -> Result<Response, RequestError> {
    let done = try_ban(&user, &sent).await;
    finish(&user, &customer_name(&name), "ban", sent, done).await
}
