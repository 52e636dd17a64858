//! CSV export of the session list.

use super::Params;
use crate::client::{RequestError, User};
use crate::clock::Clock;
use crate::download;
use api::types::{SubscriberList, SubscriberSummary};
use axum::extract::Query;
use axum::response::Response;
use model::UnixMs;

const TITLES: [&str; 15] = [
    "name",
    "address",
    "mac address",
    "port and vlans",
    "kind",
    "group",
    "state",
    "online since",
    "rate down",
    "rate up",
    "octets down",
    "octets up",
    "customer",
    "plan",
    "restricted by",
];

fn row(session: &SubscriberSummary, clock: &Clock) -> String {
    download::row(&[
        session.name().to_owned(),
        session.ip_address.to_string(),
        session.mac_address.to_string(),
        session.interface.clone(),
        session.session_type.to_string(),
        session.group.clone(),
        session.state.clone(),
        clock.exact(UnixMs(session.started_at * 1000)),
        session.rate_down.to_string(),
        session.rate_up.to_string(),
        session.bytes_out.to_string(),
        session.bytes_in.to_string(),
        session.full_name.clone().unwrap_or_default(),
        session.plan.clone().unwrap_or_default(),
        session.restricted.clone().unwrap_or_default(),
    ])
}

/// Streams all sessions that match the filter.
pub(super) async fn send(
    user: User,
    Query(params): Query<Params>,
) -> Result<Response, RequestError> {
    let clock = user.clock().await;
    let row_clock = clock.clone();
    let rows = move |after| {
        let user = user.clone();
        let clock = row_clock.clone();
        let path =
            format!("/api/v1/subscribers?limit=1000{}", Params { after, ..params.clone() }.query());
        async move {
            let list = user.get::<SubscriberList>(&path).await?;
            let rows = list.sessions.iter().map(|one| row(one, &clock)).collect();
            Ok((rows, list.next.map(Some)))
        }
    };
    download::table("subscribers", &clock, &TITLES, None, rows).await
}
