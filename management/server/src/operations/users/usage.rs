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
use model::{Node, NodeRole, UnixMs, fold_name};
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

/// The stored usage of all users, and that of their running sessions.
struct Ledger<'a> {
    state: &'a raft_store::State,
    today: u32,
    /// The usage of running sessions since their last report, by folded and then by exact name.
    open: BTreeMap<String, BTreeMap<&'a str, DayUsage>>,
}

impl<'a> Ledger<'a> {
    fn new(state: &'a raft_store::State, traffic: &Traffic, now: UnixMs, today: u32) -> Self {
        let mut open: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for session in state.sessions() {
            let name = session.account();
            let unbooked =
                state.usage_mark(session).since(usage(traffic.known(session.id)), now, today);
            let of_user = open.entry(fold_name(name).into_owned()).or_default();
            of_user
                .entry(name)
                .or_insert(DayUsage { day: today, ..DayUsage::default() })
                .add(&unbooked);
        }
        Self { state, today, open }
    }

    /// Returns a user's usage under each spelling of its name. Usage is kept under the name of each login.
    fn by_spelling(&self, user: &str) -> BTreeMap<String, Vec<DayUsage>> {
        let folded = fold_name(user);
        let mut all = BTreeMap::new();
        for name in self.state.usage_spellings(&folded) {
            all.insert(name.to_owned(), self.state.usage_of(name).to_vec());
        }
        for (name, today) in self.open.get(&*folded).into_iter().flatten() {
            all.entry((*name).to_owned()).or_default().push(*today);
        }
        all.retain(|name, days| !days.is_empty() && self.state.is_same_user(user, name));
        all
    }

    /// Returns the first spelling of each user that comes after the cursor `after`, in name order.
    fn users_after(&self, after: Option<&str>, limit: usize) -> Vec<&'a str> {
        let is_first =
            |name: &&str| self.by_spelling(name).keys().next().is_some_and(|first| first == name);
        let stored = self.state.usage_after(after).map(|(name, _)| name).filter(is_first);
        let mut running: Vec<&str> = self.open.values().flat_map(BTreeMap::keys).copied().collect();
        running.retain(|name| after.is_none_or(|after| *name > after));
        running.sort_unstable();

        let mut users: Vec<&str> = stored.take(limit).collect();
        users.extend(running.into_iter().filter(is_first).take(limit));
        users.sort_unstable();
        users.dedup();
        users.truncate(limit);
        users
    }

    /// Returns one row for each day of a user, under the name of its customer record if it has one.
    fn rows(&self, user: &str, wanted: &RangeInclusive<u32>) -> Vec<UsageDay> {
        let by_spelling = self.by_spelling(user);
        let Some(first) = by_spelling.keys().next() else { return Vec::new() };
        let username = match self.state.customer(first) {
            Some(customer) if self.state.is_same_user(first, &customer.username) => {
                &customer.username
            }
            Some(_) | None => first,
        };
        let mut days = BTreeMap::new();
        for usage in by_spelling.values().flatten().filter(|usage| wanted.contains(&usage.day)) {
            days.entry(usage.day).or_insert_with(DayUsage::default).add(usage);
        }
        let rows = days.into_iter().map(|(day, usage)| UsageDay {
            username: username.clone(),
            day: day_text(day),
            octets_down: usage.octets_down,
            octets_up: usage.octets_up,
            seconds: usage.seconds,
        });
        rows.collect()
    }

    /// Returns a page of the matching users' daily usage.
    fn page(&self, query: &UsageQuery, wanted: &RangeInclusive<u32>) -> UsageList {
        let limit = page_size(query.limit);
        let mut next = None;
        let users = if let Some(only) = &query.username {
            vec![only.as_str()]
        } else {
            let users = self.users_after(query.after.as_deref(), limit);
            if users.len() == limit {
                next = users.last().map(|name| (*name).to_owned());
            }
            users
        };
        let days: Vec<_> = users.into_iter().flat_map(|user| self.rows(user, wanted)).collect();
        let kept_from = Some(day_text(DayUsage::first_kept_day(self.today)));
        UsageList { count: days.len(), days, kept_from, next }
    }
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
/// Bytes and online time per customer and day, summed over all sessions and failovers, for the last 63 days.
/// Before you bill a total, check that `from` is not before the response's `kept_from`.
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
    let page = move || Ledger::new(&state, &traffic, now, today).page(&query, &(from..=to));
    let list = scan(page).await?;
    Ok(Enveloped(list, meta))
}

pub(super) fn routes() -> Routes {
    routes![refused_logins, subscriber_usage]
}
