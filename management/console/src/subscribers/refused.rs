//! List of refused logins with their reasons.

use super::{ListParams, query_params, recent_refusals};
use crate::client::{RequestError, User};
use crate::form::{FormData, Paged};
use crate::layout::{Layout, html};
use crate::text::url_encode;
use api::types::local_user::{RefusedList, RefusedLogin};
use askama::Template;
use axum::extract::Query;
use axum::response::Response;

#[derive(Template)]
#[template(path = "subscribers/refused.html")]
struct Page {
    layout: Layout,
    form: FormData,
    logins: Paged<RefusedLogin>,
}

impl Page {
    /// Returns the pager's URL, without the page number.
    fn link(&self) -> String {
        format!("/subscribers/refused?search={}&page=", url_encode(self.form.text("search")))
    }
}

pub(super) async fn show(
    user: User,
    Query(ListParams { search, page }): Query<ListParams>,
) -> Result<Response, RequestError> {
    let query = query_params([("search", search.trim())]);
    let list = format!("/api/v1/subscribers/refused?limit=1000{query}");
    let (mut layout, list) =
        tokio::join!(Layout::of(&user, "/subscribers", ""), user.get::<RefusedList>(&list));
    let refused = list?.refused;
    layout.title = match recent_refusals(&refused, layout.clock.now) {
        Some(summary) => format!("{summary}."),
        None => "No logins refused in the last 15 minutes.".to_owned(),
    };
    let form = [("search", search)].into();
    Ok(html(&Page { layout, form, logins: Paged::of(refused, page) }))
}
