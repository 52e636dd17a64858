//! List of local customers, online or offline.

use super::query_params;
use crate::client::{RequestError, User};
use crate::form::FormData;
use crate::layout::{Layout, html};
use api::types::local_user::{LocalUser, LocalUserList, UserState};
use askama::Template;
use axum::extract::Query;
use axum::response::Response;
use serde::Deserialize;

/// Query parameters of the customer list.
#[derive(Default, Deserialize)]
pub(super) struct Params {
    #[serde(default)]
    search: String,
    /// `active`, `suspended`, or empty for all.
    #[serde(default)]
    state: String,
    /// Cursor: the last username of the previous page.
    after: Option<String>,
}

/// Options of the state filter.
const STATES: &[(&str, &str)] = &[("", "All"), ("active", "Active"), ("suspended", "Suspended")];

impl Params {
    fn form(&self) -> FormData {
        [("search", self.search.clone()), ("state", self.state.clone())].into()
    }
}

#[derive(Template)]
#[template(path = "subscribers/customers.html")]
struct Page {
    layout: Layout,
    params: Params,
    customers: Vec<LocalUser>,
    next: Option<String>,
}

pub(super) async fn show(
    user: User,
    Query(params): Query<Params>,
) -> Result<Response, RequestError> {
    let after = params.after.as_deref().unwrap_or_default();
    let query = query_params([
        ("search", params.search.trim()),
        ("state", &params.state),
        ("after", after),
    ]);
    let list = format!("/api/v1/subscribers/users?limit=100{query}");
    let (layout, list) = tokio::join!(
        Layout::of(&user, "/subscribers", "Customers"),
        user.get::<LocalUserList>(&list),
    );
    let LocalUserList { users: customers, next, .. } = list?;
    Ok(html(&Page { layout, params, customers, next }))
}
