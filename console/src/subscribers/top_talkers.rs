//! Who has carried most today.

use crate::client::{Refused, User};
use crate::layout::{Frame, html};
use crate::text::{encoded, octets};
use api::types::local_user::{UsageDay, UsageList};
use askama::Template;
use axum::response::Response;
use std::cmp::Reverse;

/// Customers on the page.
const SHOWN: usize = 50;
/// Parts of the usage that are read for it, each of a thousand customers.
const PARTS: usize = 20;

#[derive(Template)]
#[template(path = "subscribers/top_talkers.html")]
struct Page {
    frame: Frame,
    days: Vec<UsageDay>,
    /// The last name that was looked at, when there are more.
    up_to: Option<String>,
}

/// Keeps those who have carried most.
fn keep_most(days: &mut Vec<UsageDay>) {
    days.sort_by_key(|day| Reverse(day.octets_down.saturating_add(day.octets_up)));
    days.truncate(SHOWN);
}

async fn most(user: &User, day: &str) -> Result<(Vec<UsageDay>, Option<String>), Refused> {
    let path = format!("/api/v1/subscribers/usage?limit=1000&from={day}&to={day}");
    let (mut days, mut after) = (Vec::new(), None::<String>);
    for _ in 0..PARTS {
        let after_it = after.map(|name| format!("&after={}", encoded(&name))).unwrap_or_default();
        let list = user.get::<UsageList>(&format!("{path}{after_it}")).await?;
        days.extend(list.days);
        keep_most(&mut days);
        after = list.next;
        if after.is_none() {
            break;
        }
    }
    Ok((days, after))
}

pub(super) async fn show(user: User) -> Result<Response, Refused> {
    let mut frame = Frame::of(&user, "/subscribers", "").await;
    let (days, up_to) = most(&user, &frame.clock.today()).await?;
    frame.title = match days.first() {
        Some(first) => {
            let carried = octets(first.octets_down.saturating_add(first.octets_up));
            format!("{} has carried most today: {carried}.", first.username)
        }
        None => "Nobody has carried anything today.".to_owned(),
    };
    Ok(html(&Page { frame, days, up_to }))
}
