//! CSV export of the audit log.

use super::timeline::{Cursor, Entry, Filter, read};
use super::{Params, RECORDS_SCANNED};
use crate::client::{Console, RequestError, User};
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

/// Streams all entries that match the filter.
async fn send(user: User, Query(params): Query<Params>) -> Result<Response, RequestError> {
    let filter = Filter { records: RECORDS_SCANNED, entries_max: usize::MAX, ..params.filter() };
    let clock = user.clock().await;
    let row_clock = clock.clone();
    let rows = move |cursor| {
        let user = user.clone();
        let filter = filter.clone();
        let clock = row_clock.clone();
        async move {
            let part = read(&user, &filter, cursor).await?;
            Ok((part.entries.iter().map(|entry| row(entry, &clock)).collect(), part.next))
        }
    };
    download::table("journal", &clock, &TITLES, Cursor::default(), rows).await
}

pub(super) fn routes() -> Router<Console> {
    Router::new().route("/journal/export.csv", get(send))
}
