//! What can be done about a subscriber.

use super::{Asked, Known, page};
use crate::client::{Refused, User};
use crate::firewall;
use crate::form::{Forms, Sent, answer, invalid};
use crate::layout::go_to;
use crate::text::encoded;
use api::types::local_user::{
    LocalUser, LocalUserRequest, StateChanged, StateRequest, UserState, customer_name,
};
use api::types::policy::BanChanged;
use api::types::{Disconnected, RateChanged, RateRequest};
use axum::Form;
use axum::extract::Path;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use model::{SessionId, parse_rate};
use std::net::Ipv4Addr;

/// A rate as people type it, to the last bit.
fn written(bps: u64) -> String {
    match bps {
        0 => "unlimited".to_owned(),
        _ if bps.is_multiple_of(1_000_000_000) => format!("{}G", bps / 1_000_000_000),
        _ if bps.is_multiple_of(1_000_000) => format!("{}M", bps / 1_000_000),
        _ if bps.is_multiple_of(1000) => format!("{}k", bps / 1000),
        _ => format!("{bps}bit"),
    }
}

/// What stands in the fields of the rate: what was refused just now, else the rate of the session, or that of the customer.
pub(super) fn rate_form(known: &Known, forms: &Forms) -> Sent {
    let refused = forms.get("rate");
    if refused.given("session").is_some() || refused.given("lasting").is_some() {
        return refused.clone();
    }
    let session = known.session.as_ref().map(|s| (s.rate_down_bps, s.rate_up_bps));
    let customer = known.customer.as_ref().and_then(|c| c.rate_down.zip(c.rate_up));
    match session.or(customer) {
        Some((down, up)) => Sent::from([("rate_down", written(down)), ("rate_up", written(up))]),
        None => Sent::default(),
    }
}

/// The page after something was done, or with the reason why it was not.
async fn after(
    user: &User,
    name: &str,
    what: &'static str,
    sent: Sent,
    done: Result<(), Refused>,
) -> Result<Response, Refused> {
    let session = session(&sent).ok();
    let of = session.map(|id| format!("&session={id}")).unwrap_or_default();
    let next = go_to(&format!("/customer/{}?done={what}{of}", encoded(name)));
    let same = async |forms| page(user, name, &Asked { session, done: None }, forms).await;
    answer(done, next, (what, sent), same).await
}

/// The session that a form is about.
fn session(sent: &Sent) -> Result<SessionId, Refused> {
    let id = sent.text("session").parse().map(SessionId);
    id.map_err(|_| invalid("session", "is no number of a session"))
}

/// The address that a form is about.
fn address(sent: &Sent) -> Result<Ipv4Addr, Refused> {
    sent.text("address").parse().map_err(|_| invalid("address", "is no IPv4 address"))
}

async fn end(user: &User, sent: &Sent) -> Result<(), Refused> {
    let path = format!("/api/v1/subscribers/{}", session(sent)?);
    match user.send::<Disconnected>(Method::DELETE, &path, None::<&()>).await {
        // It has ended by itself.
        Err(refused) if refused.status == StatusCode::NOT_FOUND => Ok(()),
        other => other.map(drop),
    }
}

pub(super) async fn disconnect(
    user: User,
    Path(name): Path<String>,
    Form(sent): Form<Sent>,
) -> Result<Response, Refused> {
    let done = end(&user, &sent).await;
    after(&user, &customer_name(&name), "disconnect", sent, done).await
}

/// Writes the rate into the customer's record, from which the next session has it. The rest of the record stays.
async fn keep_rate(user: &User, name: &str, rate: RateRequest) -> Result<(), Refused> {
    let path = format!("/api/v1/subscribers/users/{}", encoded(name));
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

async fn try_rate(user: &User, name: &str, sent: &Sent) -> Result<(), Refused> {
    let read = |field| parse_rate(sent.text(field)).map_err(|why| invalid(field, why.to_string()));
    let rate = RateRequest { rate_down: read("rate_down")?, rate_up: read("rate_up")? };
    if sent.has("lasting", "yes") {
        keep_rate(user, name, rate).await?;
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
    Form(sent): Form<Sent>,
) -> Result<Response, Refused> {
    let name = customer_name(&name);
    let done = try_rate(&user, &name, &sent).await;
    after(&user, &name, "rate", sent, done).await
}

pub(super) async fn set_state(
    user: User,
    Path(name): Path<String>,
    Form(sent): Form<Sent>,
) -> Result<Response, Refused> {
    let name = customer_name(&name);
    let is_active = sent.has("state", "active");
    let request =
        StateRequest { state: if is_active { UserState::Active } else { UserState::Suspended } };
    let path = format!("/api/v1/subscribers/users/{}/state", encoded(&name));
    let done = user.send::<StateChanged>(Method::PUT, &path, Some(&request)).await;
    after(&user, &name, "state", sent, done.map(drop)).await
}

async fn try_allowed(user: &User, sent: &Sent) -> Result<(), Refused> {
    firewall::set_allowed(user, address(sent)?, sent.has("allowed", "yes")).await
}

pub(super) async fn set_allowed(
    user: User,
    Path(name): Path<String>,
    Form(sent): Form<Sent>,
) -> Result<Response, Refused> {
    let done = try_allowed(&user, &sent).await;
    after(&user, &customer_name(&name), "allowed", sent, done).await
}

async fn try_ban(user: &User, sent: &Sent) -> Result<(), Refused> {
    let method = if sent.has("banned", "yes") { Method::PUT } else { Method::DELETE };
    let path = format!("/api/v1/policy/bans/all/{}", address(sent)?);
    user.send::<BanChanged>(method, &path, None::<&()>).await.map(drop)
}

pub(super) async fn ban(
    user: User,
    Path(name): Path<String>,
    Form(sent): Form<Sent>,
) -> Result<Response, Refused> {
    let done = try_ban(&user, &sent).await;
    after(&user, &customer_name(&name), "ban", sent, done).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_in_a_field_is_read_back_as_it_was() {
        for bps in [0, 1, 999, 1500, 64_000, 100_000_000, 1_500_000_000, 2_000_000_000, 12_345_678]
        {
            assert_eq!(parse_rate(&written(bps)), Ok(bps));
        }
    }
}
