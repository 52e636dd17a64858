//! Daily usage of customers, and rejected logins.

use super::page_size;
use crate::http::extract::{ApiResult, Enveloped, Read, check_limit};
use crate::http::routes::{Routes, routes};
use api::ApiError;
use api::types::local_user::{
    LocalUserQuery, RefusedList, RefusedLogin, RefusedQuery, UsageDay, UsageList, UsageQuery,
};
use api::types::zone::{day_text, local_day};
use api::types::{Envelope, parse_timestamp};
use axum::extract::State;
use context::peer;
use context::settings::running;
use futures::future::join_all;
use gateway::member::Member;
use management::auth::caller::Meta;
use management::scan;
use management::service::Api;
use model::{Node, NodeRole, UnixMs};
use raft_store::DayUsage;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use subscribers::counters::Traffic;
use subscribers::radius::usage;

/// Timeout for another node to report its rejected logins.
const PEER_TIMEOUT: Duration = Duration::from_millis(500);
/// Milliseconds per day.
const DAY_MS: u64 = 86_400_000;

/// Parses a date into days since the Unix epoch.
fn day(field: &str, text: Option<&str>) -> Result<Option<u32>, ApiError> {
    let Some(text) = text else { return Ok(None) };
    // `parse_timestamp` also accepts a time of day, which is not wanted here.
    let is_date_only = text.trim().len() == "2026-12-24".len();
    match parse_timestamp(text) {
        Some(at) if is_date_only => Ok(u32::try_from(at.0 / DAY_MS).ok()),
        Some(_) | None => Err(ApiError::invalid(field, "must be a date such as 2026-12-24")),
    }
}

/// Returns the usage of active sessions since their last checkpoint, by user.
fn open_usage(
    state: &raft_store::State,
    traffic: &Traffic,
    now: UnixMs,
    today: u32,
    is_wanted: impl Fn(&str) -> bool,
) -> BTreeMap<String, DayUsage> {
    let mut open = BTreeMap::new();
    for session in state.sessions().filter(|session| is_wanted(session.account())) {
        let usage = usage(traffic.known(session.id));
        let all = open.entry(session.account().to_owned());
        all.or_insert(DayUsage { day: today, ..DayUsage::default() })
            .add(&state.usage_mark(session).since(usage, now, today));
    }
    open
}

/// Adds the usage of active sessions to a user's stored days.
fn with_open(stored: &[DayUsage], open: Option<&DayUsage>) -> Vec<DayUsage> {
    let mut days = stored.to_vec();
    if let Some(open) = open {
        match days.iter_mut().find(|day| day.day == open.day) {
            Some(today) => today.add(open),
            None => days.push(*open),
        }
    }
    days
}

/// Returns whether the usage under `name` belongs to `customer`, whose folded name is `folded`. Usage is kept under the
/// name of each login, which may be another spelling of the customer's name.
fn belongs_to(state: &raft_store::State, name: &str, customer: &str, folded: &str) -> bool {
    if name == customer {
        return true;
    }
    model::fold_name(name) == folded
        && state.customer(name).is_some_and(|found| found.username == customer)
}

/// Returns a page of the matching customers' daily usage.
fn page(
    state: &raft_store::State,
    traffic: &Traffic,
    query: &UsageQuery,
    wanted: &RangeInclusive<u32>,
    now: UnixMs,
    today: u32,
) -> UsageList {
    let limit = page_size(query.limit);
    let after = query.after.as_deref();
    let folded = model::fold_name(query.username.as_deref().unwrap_or_default());
    let open = open_usage(state, traffic, now, today, |name| match &query.username {
        Some(only) => belongs_to(state, name, only, &folded),
        None => after.is_none_or(|after| name > after),
    });
    let mut names: Vec<&str> = match &query.username {
        Some(only) => state
            .usage_spellings(&folded)
            .chain(open.keys().map(String::as_str))
            .filter(|name| belongs_to(state, name, only, &folded))
            .collect(),
        None => {
            let stored = state.usage_after(after).map(|(name, _)| name).take(limit);
            stored.chain(open.keys().map(String::as_str).take(limit)).collect()
        }
    };
    names.sort_unstable();
    names.dedup();
    names.truncate(limit);
    let is_full = query.username.is_none() && names.len() == limit;
    let next = if is_full { names.last().map(|name| (*name).to_owned()) } else { None };
    let mut days = Vec::new();
    for name in names {
        let all = with_open(state.usage_of(name), open.get(name));
        days.extend(all.into_iter().filter(|day| wanted.contains(&day.day)).map(|day| UsageDay {
            username: name.to_owned(),
            day: day_text(day.day),
            octets_down: day.octets_down,
            octets_up: day.octets_up,
            seconds: day.seconds,
        }));
    }
    UsageList { count: days.len(), days, next }
}

/// Returns the logins that one node has rejected; none if it does not respond.
async fn refused_on(member: &Member, node: &Node) -> Vec<RefusedLogin> {
    let context = &member.context;
    let refused = if node.id == context.me {
        member.counters.refused.list()
    } else {
        context.request(node.id, &peer::request::Refusals, PEER_TIMEOUT).await.unwrap_or_default()
    };
    refused
        .into_iter()
        .map(|refused| RefusedLogin {
            at: refused.at.as_secs(),
            times: refused.times,
            username: refused.username,
            mac_address: refused.mac,
            interface: refused.interface,
            circuit_id: refused.circuit_id,
            reason: refused.reason,
            node: node.name.clone(),
        })
        .collect()
}

/// List recently rejected logins
///
/// From all nodes, newest first, with the reason, such as a wrong password, a RADIUS reject or an address conflict.
#[utoipa::path(
    get, path = "/api/v1/subscribers/refused", tag = "subscribers", params(RefusedQuery),
    responses((status = 200, description = "Newest first", body = Envelope<RefusedList>)),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn refused_logins(
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<RefusedQuery>,
) -> ApiResult<RefusedList> {
    check_limit(query.limit, LocalUserQuery::LIMIT_MAX)?;
    let member = api.member()?;
    let context = &member.context;
    let state = context.store.state();
    let data = state.nodes().filter(|node| node.role == NodeRole::Data || node.id == context.me);
    let lists = data.map(|node| refused_on(member, node));
    let mut refused = join_all(lists).await.concat();
    if let Some(wanted) = query.search.map(|text| text.to_lowercase()) {
        refused.retain(|login| {
            let mac = login.mac_address.to_string();
            let texts = [&login.username, &login.circuit_id, &login.interface, &mac];
            texts.iter().any(|text| text.to_lowercase().contains(&wanted))
        });
    }
    refused.sort_by_key(|login| std::cmp::Reverse(login.at));
    refused.truncate(page_size(query.limit));
    Ok(Enveloped(RefusedList { count: refused.len(), refused }, Meta::at(state.applied())))
}

/// Show daily customer usage
///
/// Bytes and online time per customer and day, summed over all sessions and failovers, for at least the last 63
/// days.
#[utoipa::path(
    get, path = "/api/v1/subscribers/usage", tag = "subscribers", params(UsageQuery),
    responses((status = 200, description = "Sorted by name, then by day", body = Envelope<UsageList>)),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn subscriber_usage(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<UsageQuery>,
) -> ApiResult<UsageList> {
    check_limit(query.limit, LocalUserQuery::LIMIT_MAX)?;
    let state = api.read(level).await?;
    let member = api.member()?;
    let now = member.context.store.now();
    let today = local_day(&running(&state).config.system.timezone, now);
    let from = day("from", query.from.as_deref())?.unwrap_or(0);
    let to = day("to", query.to.as_deref())?.unwrap_or(u32::MAX);
    if from > to {
        return Err(ApiError::invalid("to", "is earlier than from"));
    }
    let meta = Meta::at(state.applied());
    let traffic = member.traffic.clone();
    let list = scan(move || page(&state, &traffic, &query, &(from..=to), now, today)).await?;
    Ok(Enveloped(list, meta))
}

pub(super) fn routes() -> Routes {
    routes![refused_logins, subscriber_usage]
}
