//! Pending hosts: devices that use an address without being subscribers, until an operator allows them.

use super::ListParams;
use crate::client::{RequestError, User};
use crate::firewall::set_allowed;
use crate::form::Paged;
use crate::layout::{Layout, html, redirect, with_error_status};
use api::Permission;
use api::types::policy::{WaitingList, WaitingSource};
use askama::Template;
use axum::Form;
use axum::extract::Query;
use axum::response::Response;
use serde::Deserialize;
use std::net::Ipv4Addr;

#[derive(Template)]
#[template(path = "subscribers/waiting.html")]
struct Page {
    layout: Layout,
    sources: Paged<WaitingSource>,
    /// The error of the last attempt to allow a host.
    error: Option<String>,
    /// Set if the role may not allow hosts.
    denied: Option<String>,
}

/// Summarises the number of pending hosts.
pub(super) fn summary(waiting: usize) -> String {
    match waiting {
        0 => "No hosts pending approval".to_owned(),
        1 => "1 host pending approval".to_owned(),
        n => format!("{n} hosts pending approval"),
    }
}

async fn page(
    user: &User,
    page: Option<usize>,
    error: Option<String>,
) -> Result<Page, RequestError> {
    let (mut layout, list) = tokio::join!(
        Layout::of(user, "/subscribers", ""),
        user.get::<WaitingList>("/api/v1/policy/waiting"),
    );
    let sources = list?.sources;
    layout.title = format!("{}.", summary(sources.len()));
    let denied = user.missing_permission(Permission::PolicyWrite);
    Ok(Page { layout, sources: Paged::of(sources, page), error, denied })
}

pub(super) async fn show(
    user: User,
    Query(list_params): Query<ListParams>,
) -> Result<Response, RequestError> {
    Ok(html(&page(&user, list_params.page, None).await?))
}

#[derive(Deserialize)]
pub(super) struct Source {
    address: Ipv4Addr,
}

/// Makes the host a static subscriber and redirects to its page.
pub(super) async fn allow(
    user: User,
    Form(Source { address }): Form<Source>,
) -> Result<Response, RequestError> {
    match set_allowed(&user, address, true).await {
        Ok(()) => Ok(redirect(&format!("/customer/{address}"))),
        Err(refused) => {
            let error = Some(format!("{address} could not be allowed: {refused}."));
            Ok(with_error_status(&refused, &page(&user, None, error).await?))
        }
    }
}
