//! The journal as a table for spreadsheets.

use super::timeline::{Entry, Place, Wanted, read};
use super::{Asked, SEARCHED};
use crate::client::{Console, Refused, User};
use crate::clock::Clock;
use crate::download;
use axum::Router;
use axum::extract::Query;
use axum::response::Response;
use axum::routing::get;
use model::UnixMs;

const TITLES: [&str; 8] = ["time", "who", "what", "name", "result", "from", "before", "after"];

fn row(entry: &Entry, clock: &Clock) -> String {
    let time = clock.exact(UnixMs(entry.at_s * 1000));
    let Entry { who, text, name, result, from, before, after, .. } = entry;
    download::row(&[&time, who, text, name, result, from, before, after])
}

/// Everything that a filter lets through.
async fn send(user: User, Query(asked): Query<Asked>) -> Result<Response, Refused> {
    let wanted = Wanted { records: SEARCHED, most: usize::MAX, ..asked.wanted() };
    let clock = user.clock().await;
    let shown = clock.clone();
    let rows = move |place| {
        let (user, wanted, clock) = (user.clone(), wanted.clone(), shown.clone());
        async move {
            let part = read(&user, &wanted, place).await?;
            Ok((part.entries.iter().map(|entry| row(entry, &clock)).collect(), part.next))
        }
    };
    download::table("journal", &clock, &TITLES, Place::default(), rows).await
}

pub(super) fn routes() -> Router<Console> {
    Router::new().route("/journal/export.csv", get(send))
}
