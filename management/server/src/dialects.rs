//! Compatibility APIs: other products' REST dialects, mapped onto [`operations`](crate::operations) for their existing
//! clients.

pub(crate) mod aifw;
mod declined;
mod freeradius;
mod purenas;

pub(crate) use declined::{TAG as DECLINED, routes as declined, routes_except as declined_except};

use crate::http::routes::Routes;

/// Returns the routes of dialects that have their own credentials and error formats.
pub(crate) fn own_credentials() -> Routes {
    purenas::routes().merge(freeradius::routes())
}

/// Returns the query parameter that may carry the credential, if `path` belongs to such a dialect.
pub(crate) fn query_credential(path: &str) -> Option<&'static str> {
    if purenas::is_path(path) {
        Some("key")
    } else if freeradius::is_path(path) {
        Some("token")
    } else {
        None
    }
}
