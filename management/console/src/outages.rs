//! Outages page (`/disturbances`): subscribers who dropped in the last hour, by port and VLAN, and how many are back
//! online.
//!
//! The API calls a mass outage a disturbance.

mod loss;

use crate::client::{Console, RequestError, User};
use crate::clock::Clock;
use crate::form;
use crate::layout::{Layout, html};
use crate::text::{count, plural, url_encode};
use crate::verdict::{Severity, Verdict};
use api::ApiError;
use api::types::past::{Disturbance, DisturbanceList, PastList, PastSession};
use askama::Template;
use axum::Router;
use axum::extract::Query;
use axum::response::Response;
use axum::routing::get;
pub(crate) use loss::lost_and_back;
use loss::{Loss, losses};
use serde::Deserialize;

/// Time window of the page, in seconds.
pub(crate) const WINDOW_S: u64 = 3600;
/// Most API pages of ended sessions to read, at 1,000 sessions each.
const API_PAGES_MAX: usize = 10;

/// Fetches the sessions that ended since `since`, newest first, and whether the list is truncated.
async fn ended(user: &User, since: u64) -> Result<(Vec<PastSession>, bool), RequestError> {
    let path = format!("/api/v1/subscribers/past?consistency=local&limit=1000&since={since}");
    let mut sessions = Vec::new();
    let mut after = String::new();
    for _ in 0..API_PAGES_MAX {
        let list = user.get::<PastList>(&format!("{path}{after}")).await?;
        sessions.extend(list.sessions);
        match list.next {
            Some(next) => after = format!("&after={}", url_encode(&next)),
            None => return Ok((sessions, false)),
        }
    }
    Ok((sessions, true))
}

/// Groups the sessions that dropped since `since`. Also returns whether the list is truncated.
async fn read(user: &User, since: u64) -> Result<(Vec<Loss>, bool), RequestError> {
    let path = format!("/api/v1/subscribers/disturbances?consistency=local&since={since}");
    let (list, ended) = tokio::join!(user.get::<DisturbanceList>(&path), ended(user, since));
    let (ended, is_truncated) = ended?;
    Ok((losses(list?.disturbances, ended), is_truncated))
}

/// Summarises the mass outages in `all`, which is sorted newest first.
fn summarise(all: &[&Disturbance], clock: &Clock) -> Verdict {
    let lost: usize = all.iter().map(|one| one.lost).sum();
    let back: usize = all.iter().map(|one| one.back).sum();
    let subscribers = plural(lost as u64, "subscriber");
    let summary = match all {
        [] => "No mass outages in the last hour.".to_owned(),
        [one] => {
            let at = clock.when(one.started_at);
            format!("{subscribers} dropped on {} at {at}.", one.interface)
        }
        [.., first] => {
            let times = all.len();
            let since = clock.when(first.started_at);
            format!("{subscribers} dropped in {times} outages since {since}.")
        }
    };
    let offline = lost.saturating_sub(back);
    let (severity, detail) = match (lost, offline) {
        (0, _) => (Severity::Ok, "For a slow sector or line, see Line quality.".to_owned()),
        (_, 0) => (Severity::Ok, "All are back online.".to_owned()),
        (_, offline) => {
            let severity = if offline > back { Severity::Critical } else { Severity::Warning };
            let back = count(back as u64);
            let offline = count(offline as u64);
            (severity, format!("Back online: {back}. Still offline: {offline}."))
        }
    };
    Verdict { severity, summary, detail }
}

#[derive(Deserialize)]
struct Params {
    page: Option<usize>,
}

#[derive(Template)]
#[template(path = "outages.html")]
struct Page {
    layout: Layout,
    verdict: Verdict,
    since: u64,
    mass: Vec<Loss>,
    isolated: form::Paged<Loss>,
    is_truncated: bool,
}

async fn show(user: User, Query(params): Query<Params>) -> Result<Response, RequestError> {
    let mut layout = Layout::of(&user, "/disturbances", "").await;
    let since = layout.clock.now.as_secs().saturating_sub(WINDOW_S);
    let (losses, is_truncated) = read(&user, since).await?;
    let (mass, isolated): (Vec<_>, _) = losses.into_iter().partition(|loss| loss.mass.is_some());
    let all: Vec<_> = mass.iter().filter_map(|loss| loss.mass.as_ref()).collect();
    let verdict = summarise(&all, &layout.clock);
    layout.title.clone_from(&verdict.summary);
    let isolated = form::Paged::of(isolated, params.page);
    Ok(html(&Page { layout, verdict, since, mass, isolated, is_truncated }))
}

/// Query parameters that select one outage. `since` comes from the linking page, so that sessions are grouped the same
/// way.
#[derive(Deserialize)]
struct OutageParams {
    since: u64,
    place: String,
    at: Option<u64>,
    page: Option<usize>,
}

#[derive(Template)]
#[template(path = "outages/affected.html")]
struct AffectedPage {
    layout: Layout,
    /// The pager's URL, without the page number.
    link: String,
    sessions: form::Paged<PastSession>,
    is_truncated: bool,
}

async fn list(user: User, Query(wanted): Query<OutageParams>) -> Result<Response, RequestError> {
    let (mut layout, losses) =
        tokio::join!(Layout::of(&user, "/disturbances", ""), read(&user, wanted.since));
    let (losses, is_truncated) = losses?;
    let found = losses.into_iter().find(|loss| {
        // Isolated drops have no start time, and neither has the link to them.
        let at = loss.mass.as_ref().map(|outage| outage.started_at);
        loss.place == wanted.place && at == wanted.at
    });
    let Some(loss) = found else {
        return Err(ApiError::not_found("an outage on that interface at that time").into());
    };
    layout.title = loss.summary(&layout.clock);
    let link = format!("{}&page=", loss.link(wanted.since));
    let sessions = form::Paged::of(loss.sessions, wanted.page);
    Ok(html(&AffectedPage { layout, link, sessions, is_truncated }))
}

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/disturbances", get(show)).route("/disturbances/lost", get(list))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber::snapshot::example::NOW;

    pub(super) fn clock() -> Clock {
        Clock::new("", NOW)
    }

    /// Returns an outage that began `ago_s` seconds ago, with no subscriber back online.
    pub(super) fn disturbance(interface: &str, ago_s: u64, lost: usize) -> Disturbance {
        let started_at = NOW.as_secs() - ago_s;
        Disturbance {
            interface: interface.to_owned(),
            started_at,
            seconds: 20,
            lost,
            back: 0,
            timed_out_at: None,
        }
    }

    #[test]
    fn the_summary_counts_dropped_and_recovered_subscribers() {
        let describe = |all: &[&Disturbance]| {
            let Verdict { severity, summary, detail } = summarise(all, &clock());
            (severity, format!("{summary} {detail}"))
        };
        assert_eq!(describe(&[]).0, Severity::Ok);
        let vlan = Disturbance { back: 290, ..disturbance("port1.100", 600, 312) };
        let want =
            "312 subscribers dropped on port1.100 at 13:50. Back online: 290. Still offline: 22.";
        assert_eq!(describe(&[&vlan]), (Severity::Warning, want.to_owned()));
        let other = disturbance("port2", 60, 400);
        let (severity, text) = describe(&[&other, &vlan]);
        assert_eq!(severity, Severity::Critical);
        assert!(text.starts_with("712 subscribers dropped in 2 outages since 13:50."), "{text}");
        let over = Disturbance { back: 312, ..vlan };
        assert!(describe(&[&over]).1.ends_with("All are back online."));
    }
}
