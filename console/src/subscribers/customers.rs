//! Customers that the cluster knows, online or not.

use super::given;
use crate::client::{Refused, User};
use crate::form::Sent;
use crate::layout::{Frame, html};
use api::types::local_user::{LocalUser, LocalUserList, UserState};
use askama::Template;
use axum::extract::Query;
use axum::response::Response;
use serde::Deserialize;

/// Which customers.
#[derive(Default, Deserialize)]
pub(super) struct Asked {
    #[serde(default)]
    search: String,
    /// `active`, `suspended`, or empty for all.
    #[serde(default)]
    state: String,
    /// The last one of the page before.
    after: Option<String>,
}

/// States to choose from.
const STATES: &[(&str, &str)] = &[("", "All"), ("active", "Active"), ("suspended", "Suspended")];

impl Asked {
    fn form(&self) -> Sent {
        [("search", self.search.clone()), ("state", self.state.clone())].into()
    }
}

#[derive(Template)]
#[template(path = "subscribers/customers.html")]
struct Page {
    frame: Frame,
    asked: Asked,
    customers: Vec<LocalUser>,
    next: Option<String>,
}

pub(super) async fn show(user: User, Query(asked): Query<Asked>) -> Result<Response, Refused> {
    let after = asked.after.as_deref().unwrap_or_default();
    let query = given([("search", asked.search.trim()), ("state", &asked.state), ("after", after)]);
    let list = format!("/api/v1/subscribers/users?limit=100{query}");
    let (frame, list) = tokio::join!(
        Frame::of(&user, "/subscribers", "Customers"),
        user.get::<LocalUserList>(&list),
    );
    let LocalUserList { users: customers, next, .. } = list?;
    Ok(html(&Page { frame, asked, customers, next }))
}
