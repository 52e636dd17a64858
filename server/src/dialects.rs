//! Other products' words for what [`operations`](crate::operations) do, for the programs that were written for those products.

pub(crate) mod aifw;
mod declined;
mod freeradius;
mod purenas;

pub(crate) use declined::{TAG as DECLINED, routes as declined, routes_but as declined_but};

use crate::http::routes::Routes;

/// Dialects that have credentials and errors of their own.
pub(crate) fn own_credentials() -> Routes {
    purenas::routes().merge(freeradius::routes())
}

/// The parameter of the query in which clients of a dialect may put their credential.
pub(crate) fn query_credential(path: &str) -> Option<&'static str> {
    if purenas::is_path(path) { Some("key") } else { freeradius::is_path(path).then_some("token") }
}
