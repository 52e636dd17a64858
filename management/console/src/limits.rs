//! Shared limits: the tree with each limit's load and congestion, and the page of one limit.

use crate::client::{Console, RequestError, User};
use crate::form::Paged;
use crate::layout::{Layout, html};
use crate::text::{self, plural, url_encode};
use crate::verdict::{Severity, Verdict};
use api::Permission;
use api::types::limits::{
    CONGESTION_DAYS, LimitDetail, LimitList, LimitMemberList, LimitStatus, LimitTraffic,
    UnknownLimit,
};
use askama::Template;
use axum::Router;
use axum::extract::{Path, Query};
use axum::response::Response;
use axum::routing::get;
use model::SessionId;
use serde::Deserialize;
use std::cmp::Reverse;

/// The path of the list.
pub(crate) const PATH: &str = "/limits";
/// Number of limits that a headline names.
const NAMED_MAX: usize = 5;
/// Number of limits whose warnings stand above the list.
const WARNINGS_MAX: usize = 10;
/// Number of members on a page.
const MEMBERS: u32 = 50;
const SECONDS_PER_DAY: u64 = 86_400;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Params {
    page: Option<usize>,
    /// List only the limits that have been full, the longest first.
    congested: bool,
    /// Text in the name or description.
    search: String,
    /// Whether a limit has just been saved.
    saved: bool,
    /// The last member of the previous page.
    after: Option<SessionId>,
}

#[derive(Template)]
#[template(path = "limits.html")]
struct ListPage {
    layout: Layout,
    verdict: Verdict,
    params: Params,
    /// Number of limits, including those that are not listed.
    count: usize,
    limits: Paged<LimitStatus>,
    /// The names of limits, each with a warning.
    warnings: Vec<(String, String)>,
    unknown: Vec<UnknownLimit>,
    unreachable: Vec<String>,
    may_edit: bool,
}

impl ListPage {
    /// Whether the rows are the whole tree, so that indentation shows their parents.
    fn is_tree(&self) -> bool {
        !self.params.congested && self.params.search.trim().is_empty()
    }

    fn pager(&self) -> String {
        let Params { congested, search, .. } = &self.params;
        format!("{PATH}?congested={congested}&search={}&page=", url_encode(search))
    }
}

#[derive(Template)]
#[template(path = "limits/limit.html")]
struct LimitPage {
    layout: Layout,
    verdict: Verdict,
    detail: LimitDetail,
    children: Paged<LimitStatus>,
    members: LimitMemberList,
    may_edit: bool,
}

impl LimitPage {
    /// Returns the label of each figure, with its download and upload value.
    fn figures(&self) -> Vec<(String, [String; 2])> {
        vec![
            self.figure("Members get", |one| format!("{} % of their rates", one.share_percent())),
            self.figure("Sum of the members' rates", subscribed),
            self.figure("Sum of their guarantees", |one| amount(one.guaranteed_bps)),
            self.figure("Full today", |one| hours(one.congested_today_s)),
            self.figure(&format!("Full in {CONGESTION_DAYS} days"), |one| hours(one.congested_s)),
            self.figure("Forwarded", |one| text::bytes(one.bytes)),
            self.figure("Dropped", |one| plural(one.dropped_packets, "packet")),
        ]
    }

    /// Formats one figure for both directions.
    fn figure(&self, label: &str, format: fn(&LimitTraffic) -> String) -> (String, [String; 2]) {
        let LimitStatus { down, up, .. } = &self.detail.limit;
        (label.to_owned(), [format(down), format(up)])
    }
}

/// Returns the load as a percentage of the rate, at most 100; `None` if the rate is unlimited.
fn percent(traffic: &LimitTraffic) -> Option<u64> {
    traffic.load_bps.saturating_mul(100).checked_div(traffic.rate_bps).map(|load| load.min(100))
}

/// Returns seconds as a percentage of a day, rounded up so that a short time is visible.
fn percent_of_day(seconds: u64) -> u64 {
    (seconds.min(SECONDS_PER_DAY) * 100).div_ceil(SECONDS_PER_DAY)
}

/// Formats a time of congestion, such as `12 min` or `3.5 h`.
fn hours(seconds: u64) -> String {
    match seconds {
        0 => "–".to_owned(),
        1..60 => format!("{seconds} s"),
        60..3600 => format!("{} min", seconds / 60),
        _ => format!("{}.{} h", seconds / 3600, seconds % 3600 / 360),
    }
}

/// Formats a sum of rates or a guarantee, where 0 is none.
pub(crate) fn amount(bps: u64) -> String {
    if bps == 0 { "none".to_owned() } else { text::rate(bps) }
}

/// Formats the sum of the members' rates with its oversubscription ratio.
fn subscribed(traffic: &LimitTraffic) -> String {
    let sum = amount(traffic.subscribed_bps);
    match traffic.subscribed_bps.saturating_mul(10).checked_div(traffic.rate_bps) {
        Some(tenths @ 10..) => format!("{sum} ({}.{} : 1)", tenths / 10, tenths % 10),
        _ => sum,
    }
}

fn is_full(limit: &LimitStatus) -> bool {
    limit.down.is_congested() || limit.up.is_congested()
}

fn congested_s(limit: &LimitStatus) -> u64 {
    limit.down.congested_s.max(limit.up.congested_s)
}

fn list_verdict(list: &LimitList) -> Verdict {
    let full = Vec::from_iter(list.limits.iter().filter(|one| is_full(one)).map(|one| &*one.name));
    let all = plural(list.count as u64, "shared limit");
    let (severity, summary, detail) = if list.limits.is_empty() {
        let detail = "A shared limit is the rate of a tower, a PON port or a VLAN. While it is full, its subscribers share it in \
                      proportion to their plans.";
        (Severity::Ok, "No shared limits yet.".to_owned(), detail.to_owned())
    } else if !full.is_empty() {
        let names = full[..full.len().min(NAMED_MAX)].join(", ");
        let more = if full.len() > NAMED_MAX { " and others" } else { "" };
        let verb = if full.len() == 1 { "is" } else { "are" };
        let detail = format!("Busy subscribers in {names}{more} get less than their plans.");
        (Severity::Warning, format!("{} of {all} {verb} full.", full.len()), detail)
    } else if !list.unreachable.is_empty() {
        (Severity::Warning, format!("The load of {all} is incomplete."), String::new())
    } else {
        let earlier = list.limits.iter().filter(|one| congested_s(one) > 0).count();
        let detail =
            format!("Full at some time in the last {CONGESTION_DAYS} days: {earlier} of {all}.");
        (Severity::Ok, "No shared limit is full.".to_owned(), detail)
    };
    Verdict { severity, summary, detail }
}

fn limit_verdict(limit: &LimitStatus) -> Verdict {
    let name = &limit.name;
    let mut shares = Vec::new();
    for (direction, traffic) in [("download", &limit.down), ("upload", &limit.up)] {
        if traffic.is_congested() {
            shares.push(format!("{} % of their {direction} rates", traffic.share_percent()));
        }
    }
    let online = format!("{} online.", plural(limit.members, "member"));
    if shares.is_empty() {
        return Verdict {
            severity: Severity::Ok,
            summary: format!("{name} is not full."),
            detail: online,
        };
    }
    let detail = format!(
        "{online} They get up to {}, or their guarantees if those are higher.",
        shares.join(" and ")
    );
    Verdict { severity: Severity::Warning, summary: format!("{name} is full."), detail }
}

fn may_edit(user: &User) -> bool {
    user.missing_permission(Permission::BackupWrite).is_none()
}

async fn list(user: User, Query(params): Query<Params>) -> Result<Response, RequestError> {
    let (mut layout, list) = tokio::join!(
        Layout::of(&user, PATH, "Shared limits"),
        user.get::<LimitList>("/api/v1/limits")
    );
    let list = list?;
    if params.saved {
        layout.done = Some(crate::settings::SAVED.to_owned());
    }
    let verdict = list_verdict(&list);
    let LimitList { mut limits, count, unknown, unreachable } = list;
    let warnings = limits.iter().filter(|one| !one.warnings.is_empty()).take(WARNINGS_MAX);
    let warnings = warnings.map(|one| (one.name.clone(), one.warnings.join("; "))).collect();
    let search = api::text::fold_letters(params.search.trim());
    limits.retain(|one| {
        api::text::fold_letters(&one.name).contains(&search)
            || api::text::fold_letters(&one.description).contains(&search)
    });
    if params.congested {
        limits.retain(|one| is_full(one) || congested_s(one) > 0);
        limits.sort_by_key(|one| Reverse(congested_s(one)));
    }
    let limits = Paged::of(limits, params.page);
    let may_edit = may_edit(&user);
    Ok(html(&ListPage {
        layout,
        verdict,
        params,
        count,
        limits,
        warnings,
        unknown,
        unreachable,
        may_edit,
    }))
}

async fn show(
    user: User,
    Path(name): Path<String>,
    Query(params): Query<Params>,
) -> Result<Response, RequestError> {
    let path = format!("/api/v1/limits/{}", url_encode(&name));
    let after = params.after.map(|id| format!("&after={id}")).unwrap_or_default();
    let members = format!("{path}/members?limit={MEMBERS}{after}");
    let (layout, detail, members) = tokio::join!(
        Layout::of(&user, PATH, format!("Shared limit {name}")),
        user.get::<LimitDetail>(&path),
        user.get::<LimitMemberList>(&members),
    );
    let mut detail = detail?;
    let members = members?;
    let children = Paged::of(std::mem::take(&mut detail.children), params.page);
    let verdict = limit_verdict(&detail.limit);
    let may_edit = may_edit(&user);
    Ok(html(&LimitPage { layout, verdict, detail, children, members, may_edit }))
}

pub(crate) fn routes() -> Router<Console> {
    Router::new().route(PATH, get(list)).route("/limits/{name}", get(show))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headlines_name_the_full_limits_and_their_share() {
        let idle = LimitTraffic { share_permille: 1000, ..LimitTraffic::default() };
        let calm = LimitStatus { name: "a".into(), down: idle, up: idle, ..LimitStatus::default() };
        let up = LimitTraffic { share_permille: 999, ..idle };
        let full = LimitStatus { name: "b".into(), up, ..calm.clone() };
        assert_eq!(limit_verdict(&calm).severity, Severity::Ok);
        assert!(limit_verdict(&full).detail.contains("up to 99 % of their upload rates, or"));
        let mut list = LimitList { limits: vec![calm, full], count: 2, ..LimitList::default() };
        assert_eq!(list_verdict(&list).summary, "1 of 2 shared limits is full.");
        list.limits.pop();
        assert_eq!(list_verdict(&list).severity, Severity::Ok);
        list.unreachable.push("bng2".into());
        assert_eq!(list_verdict(&list).severity, Severity::Warning, "its limits may be full");
    }

    #[test]
    fn figures_suit_their_size() {
        assert_eq!([0, 59, 3599, 12_600].map(hours), ["–", "59 s", "59 min", "3.5 h"]);
        let traffic = LimitTraffic {
            rate_bps: 200,
            load_bps: 204,
            subscribed_bps: 900,
            ..LimitTraffic::default()
        };
        assert_eq!((percent(&traffic), &*subscribed(&traffic)), (Some(100), "900 bit/s (4.5 : 1)"));
        assert_eq!(percent(&LimitTraffic { rate_bps: 0, ..traffic }), None);
    }
}
