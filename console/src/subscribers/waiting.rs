//! Devices that use an address without being subscribers, and wait until somebody lets them in.

use super::Listed;
use crate::client::{Refused, User};
use crate::firewall::set_allowed;
use crate::form::Part;
use crate::layout::{Frame, again, go_to, html};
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
    frame: Frame,
    sources: Part<WaitingSource>,
    /// Why the last one was not let in.
    wrong: Option<String>,
    /// Why the role may let nobody in.
    keeps: Option<String>,
}

/// How many wait.
pub(super) fn words(waiting: usize) -> String {
    match waiting {
        0 => "Nobody waits to be let in".to_owned(),
        1 => "1 device waits to be let in".to_owned(),
        n => format!("{n} devices wait to be let in"),
    }
}

async fn page(user: &User, page: Option<usize>, wrong: Option<String>) -> Result<Page, Refused> {
    let (mut frame, list) = tokio::join!(
        Frame::of(user, "/subscribers", ""),
        user.get::<WaitingList>("/api/v1/policy/waiting"),
    );
    let sources = list?.sources;
    frame.title = format!("{}.", words(sources.len()));
    let keeps = user.lacks(Permission::PolicyWrite);
    Ok(Page { frame, sources: Part::of(sources, page), wrong, keeps })
}

pub(super) async fn show(user: User, Query(listed): Query<Listed>) -> Result<Response, Refused> {
    Ok(html(&page(&user, listed.page, None).await?))
}

#[derive(Deserialize)]
pub(super) struct Source {
    address: Ipv4Addr,
}

/// Makes it a static subscriber, whose page is next.
pub(super) async fn let_in(
    user: User,
    Form(Source { address }): Form<Source>,
) -> Result<Response, Refused> {
    match set_allowed(&user, address, true).await {
        Ok(()) => Ok(go_to(&format!("/customer/{address}"))),
        Err(refused) => {
            let wrong = Some(format!("{address} was not let in: {refused}."));
            Ok(again(&refused, &page(&user, None, wrong).await?))
        }
    }
}
