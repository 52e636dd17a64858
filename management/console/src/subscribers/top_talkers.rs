//! Top talkers: the customers with the most traffic today.

use crate::client::{RequestError, User};
use crate::layout::{Layout, html};
use crate::text::{bytes, url_encode};
use api::types::local_user::{UsageDay, UsageList};
use askama::Template;
use axum::response::Response;
use std::cmp::Reverse;

/// Number of customers shown.
const SHOWN: usize = 50;
/// Most API pages of usage to read, at 1,000 customers each.
const API_PAGES_MAX: usize = 20;

#[derive(Template)]
#[template(path = "subscribers/top_talkers.html")]
struct Page {
    layout: Layout,
    days: Vec<UsageDay>,
    /// The last username read, if the usage list is truncated.
    up_to: Option<String>,
}

/// Keeps the customers with the most traffic, sorted by volume.
fn keep_top(days: &mut Vec<UsageDay>) {
    days.sort_by_key(|day| Reverse(day.octets_down.saturating_add(day.octets_up)));
    days.truncate(SHOWN);
}

/// Fetches the top talkers of a day. If the usage list is too long to read, also returns the last username read.
async fn top_talkers(
    user: &User,
    day: &str,
) -> Result<(Vec<UsageDay>, Option<String>), RequestError> {
    let path = format!("/api/v1/subscribers/usage?limit=1000&from={day}&to={day}");
    let mut days = Vec::new();
    let mut after: Option<String> = None;
    for _ in 0..API_PAGES_MAX {
        let cursor = after.map(|name| format!("&after={}", url_encode(&name))).unwrap_or_default();
        let list = user.get::<UsageList>(&format!("{path}{cursor}")).await?;
        days.extend(list.days);
        keep_top(&mut days);
        after = list.next;
        if after.is_none() {
            break;
        }
    }
    Ok((days, after))
}

pub(super) async fn show(user: User) -> Result<Response, RequestError> {
    let mut layout = Layout::of(&user, "/subscribers", "").await;
    let (days, up_to) = top_talkers(&user, &layout.clock.today()).await?;
    layout.title = match days.first() {
        Some(first) => {
            let volume = bytes(first.octets_down.saturating_add(first.octets_up));
            format!("Top talker today: {} with {volume}.", first.username)
        }
        None => "No traffic recorded today.".to_owned(),
    };
    Ok(html(&Page { layout, days, up_to }))
}
