//! Finds who had an address and port in a given period.
//!
//! Each source yields assignments: every node's [`log`], and the replicated [`state`]. A log also knows the time that it
//! covers ([`interval`]). The logs that cover the period asked for decide, and the others count only if there is none.

mod interval;
mod log;
mod state;

pub(super) use log::search_files;

use super::nat_rules;
use super::record::{Record, Resource};
use crate::scan;
use api::ApiError;
use api::types::address::{LookupPeriod, NatHolder, NatHolders, NatRuleUse};
use context::NodeContext;
use context::peer::request::Assignments as Query;
use failover::time::Offsets;
use futures::future::join_all;
use interval::{Coverage, Interval};
use model::UnixMs;
use raft_store::State;
use state::search_state;
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// How far the clock of whoever asks may be ahead.
const FUTURE_S_MAX: u64 = 60;
/// From this value on, a time is probably in milliseconds. It is in 2001 if so, and beyond the year 9999 in seconds.
const LIKELY_MILLISECONDS: u64 = 1_000_000_000_000;
/// The most inside addresses of NAT rules whose holders one lookup finds.
const INSIDE_MAX: usize = 16;
/// The most holders that a search collects. It is more than an answer lists, since some are removed at the end.
const COLLECTED_MAX: usize = 2 * NatHolders::MAX;

fn ports_of(resource: Resource) -> (u16, u16) {
    match resource {
        Resource::Ports(block) => (block.first_port, block.last_port),
        Resource::Network(_) => (0, u16::MAX),
    }
}

fn holder(record: &Record, resource: Resource, until: Option<UnixMs>) -> NatHolder {
    let (first_port, last_port) = ports_of(resource);
    NatHolder {
        id: record.id,
        username: record.username.clone(),
        mac_address: record.mac,
        is_l2tp: model::l2tp::is_call(&record.line),
        private_ip: record.address,
        first_port,
        last_port,
        from: record.at.as_secs(),
        until: until.map(UnixMs::as_secs),
        lasted_longer: false,
        assigned: resource.to_string(),
        circuit_id: record.circuit_id.clone(),
        remote_id: record.remote_id.clone(),
    }
}

/// Returns whether two sources describe one assignment. A session can get the same ports again after it had others.
fn is_same_assignment(one: &NatHolder, other: &NatHolder) -> bool {
    let ends_before = |first: &NatHolder, second: &NatHolder| {
        !first.lasted_longer && first.until.is_some_and(|until| until < second.from)
    };
    one.id == other.id
        && one.assigned == other.assigned
        && !ends_before(one, other)
        && !ends_before(other, one)
}

/// Corrects the times of a holder that is known from another source. Returns false if it is not known.
fn refine(holders: &mut [NatHolder], new: &NatHolder) -> bool {
    let Some(known) = holders.iter_mut().find(|known| is_same_assignment(known, new)) else {
        return false;
    };
    // The state, and a log that began later, date an assignment from the start of its session.
    let overlaps = known.until.is_none_or(|until| new.from <= until)
        && new.until.is_none_or(|until| known.from <= until);
    if overlaps {
        known.from = known.from.max(new.from);
    }
    if known.lasted_longer && !new.lasted_longer {
        known.until = new.until;
        known.lasted_longer = false;
    }
    true
}

fn add(found: &mut NatHolders, new: NatHolder) {
    if refine(&mut found.holders, &new) {
        return;
    }
    if found.holders.len() < COLLECTED_MAX {
        found.holders.push(new);
    } else {
        found.truncated = true;
    }
}

/// Cuts the list of holders to the length of an answer.
fn cut_to_length(found: &mut NatHolders) {
    found.truncated |= found.holders.len() > NatHolders::MAX;
    found.holders.truncate(NatHolders::MAX);
    found.count = found.holders.len();
}

/// Joins the answers of the logs that cover the time, or of all if none does. The others have only estimated times.
/// Even a log that covers the time may lack what another has, if its disk was reverted.
fn best_of(logs: Vec<NatHolders>) -> NatHolders {
    let mut all = NatHolders {
        complete: logs.iter().any(|log| log.complete),
        logged_since: logs.iter().filter_map(|log| log.logged_since).min(),
        ..NatHolders::default()
    };
    for log in logs {
        if log.complete == all.complete {
            for holder in log.holders {
                add(&mut all, holder);
            }
            all.truncated |= log.truncated;
            all.nat_rules.extend(log.nat_rules);
        }
    }
    all.count = all.holders.len();
    all
}

/// Searches this node's log.
///
/// # Errors
/// A file cannot be read.
pub async fn search_here(context: &NodeContext, query: Query) -> Result<NatHolders, String> {
    let (mut found, _) = search_own_files(context, query).await?;
    cut_to_length(&mut found);
    Ok(found)
}

async fn search_own_files(
    context: &NodeContext,
    query: Query,
) -> Result<(NatHolders, Option<UnixMs>), String> {
    let directory = super::directory(context);
    let now = context.store.state().time();
    super::writer::blocking(move || search_files(&directory, query, now))
        .await
        .map_err(|error| error.to_string())
}

/// Explains the refusal of a time in the future.
fn future_message(at: u64) -> &'static str {
    if at >= LIKELY_MILLISECONDS {
        "is in the future; give a time in seconds since 1970, not milliseconds"
    } else {
        "is in the future"
    }
}

/// A lookup's period, and the same period by the cluster time, which the logs use.
struct LoggedPeriod {
    /// The period by the members' clocks. One that is not over yet ends now.
    asked: LookupPeriod,
    logged: LookupPeriod,
    /// Seconds by which the clocks were ahead of the cluster time.
    offset_s: i64,
}

impl LoggedPeriod {
    fn new(state: &State, asked: LookupPeriod, now: UnixMs) -> Result<Self, ApiError> {
        let end = now.plus_secs(FUTURE_S_MAX);
        let offsets = Offsets::of(state);
        let [at_first_s, at_last_s] = [asked.first, asked.last].map(|at| {
            let offset_ms = offsets.at_wall_time(UnixMs(at.saturating_mul(1000)), end);
            offset_ms.saturating_add(500).div_euclid(1000)
        });
        let first = asked.first.saturating_add_signed(-at_first_s);
        if first > end.as_secs() {
            return Err(ApiError::invalid("at", future_message(first)));
        }
        let last = asked.last.saturating_add_signed(-at_last_s).min(now.as_secs()).max(first);
        let asked_last = last.saturating_add_signed(at_last_s).clamp(asked.first, asked.last);
        Ok(Self {
            asked: LookupPeriod { last: asked_last, ..asked },
            logged: LookupPeriod { first, last },
            offset_s: if at_first_s == 0 { at_last_s } else { at_first_s },
        })
    }
}

/// Finds the holders by the members' clocks, and behind NAT rules.
///
/// # Errors
/// The time is in the future, or the search of the state panicked.
pub async fn search(
    context: &NodeContext,
    state: Arc<State>,
    mut query: Query,
) -> Result<NatHolders, ApiError> {
    let mut searched = None;
    let mut offset_s = 0;
    if let Some(asked) = query.period() {
        let period = LoggedPeriod::new(&state, asked, context.store.now())?;
        query = Query::new(query.address, query.port, Some(period.logged));
        searched = Some(period.asked);
        offset_s = period.offset_s;
    }
    let mut found = search_address(context, state.clone(), query).await?;
    let mut is_logged = found.complete;

    let inside = BTreeSet::from_iter(found.nat_rules.iter().filter_map(|rule| rule.inside));
    if query.port.is_some() && !inside.is_empty() {
        found.displaced = found.holders.extract_if(.., |holder| holder.first_port > 0).collect();
    }
    for &address in inside.iter().take(INSIDE_MAX) {
        let behind =
            search_address(context, state.clone(), Query { address, port: None, ..query }).await?;
        is_logged &= behind.complete;
        found.truncated |= behind.truncated;
        for holder in behind.holders {
            // Without a time only today's rules are known, which may be younger than an ended session.
            if query.at.is_some() || holder.until.is_none() {
                add(&mut found, holder);
            }
        }
    }
    found.displaced.retain(|other| found.holders.iter().all(|holder| holder.id != other.id));
    cut_to_length(&mut found);

    for holder in found.holders.iter_mut().chain(&mut found.displaced) {
        holder.from = holder.from.saturating_add_signed(offset_s);
        holder.until = holder.until.map(|until| until.saturating_add_signed(offset_s));
    }
    found.clock_offset_s = if offset_s == 0 { None } else { Some(offset_s) };
    found.searched = searched;
    let names_all = !found.truncated && names_all_hosts(&found.nat_rules, &inside, query);
    found.complete = is_logged && offset_s == 0 && names_all;
    Ok(found)
}

/// Returns whether the `inside` addresses of these NAT rules show who was behind them.
fn names_all_hosts(rules: &[NatRuleUse], inside: &BTreeSet<IpAddr>, query: Query) -> bool {
    // Source NAT has no inside address. Of several rules for one port, the protocol and the source decide.
    let inside_max = if query.port.is_some() { 1 } else { INSIDE_MAX };
    inside.len() <= inside_max && rules.iter().all(|rule| rule.inside.is_some())
}

/// Searches the state and every node's log.
async fn search_address(
    context: &NodeContext,
    state: Arc<State>,
    query: Query,
) -> Result<NatHolders, ApiError> {
    let in_state = scan({
        let state = state.clone();
        move || search_state(&state, query)
    });
    let (in_state, here) = tokio::join!(in_state, search_own_files(context, query));
    let mut logs = Vec::new();
    let mut marked_at = None;
    match here {
        Ok((log, at)) => {
            logs.push(log);
            marked_at = at;
        }
        Err(error) => tracing::warn!(error, "cannot search the assignment log"),
    }
    if query.at.is_some() {
        let others = state.nodes().filter(|node| node.id != context.me);
        let answers = join_all(others.map(|node| context.request(node.id, &query, PEER_TIMEOUT)));
        for mut log in answers.await.into_iter().flatten() {
            // During an upgrade, a node of the former release searches only the first second, and names no period.
            if query.last.is_some() && log.searched.is_none() {
                log.complete = false;
            }
            logs.push(log);
        }
    }
    Ok(with_state(best_of(logs), marked_at, in_state?, query, &state))
}

/// Like [`search`], for a node without peers whose log is in `directory`. Blocks.
///
/// # Errors
/// A file cannot be read.
pub fn search_alone(directory: &Path, state: &State, query: Query) -> io::Result<NatHolders> {
    let (log, marked_at) = search_files(directory, query, state.time())?;
    Ok(with_state(log, marked_at, search_state(state, query), query, state))
}

/// Adds what the state knows to the answer of the logs, of which this node's has reached the time `marked_at`.
fn with_state(
    mut found: NatHolders,
    marked_at: Option<UnixMs>,
    in_state: Vec<NatHolder>,
    query: Query,
    state: &State,
) -> NatHolders {
    let lag_start = UnixMs(state.time().0.saturating_sub(Coverage::LAG_MS_MAX));
    let is_recent = Interval::since(marked_at.unwrap_or(lag_start)).touches(query.period());
    for holder in in_state {
        // The state dates a route or prefix from the start of its session. So what a log lacks although it covers the
        // time has begun later.
        if is_recent || !found.complete {
            add(&mut found, holder);
        } else {
            refine(&mut found.holders, &holder);
        }
    }
    if let Some(period) = query.period() {
        keep_longest_prefix(&mut found.holders, period);
    }
    found
        .holders
        .sort_by_key(|holder| std::cmp::Reverse((holder.until.is_none(), holder.until, holder.id)));
    cut_to_length(&mut found);

    if query.at.is_none() {
        found.nat_rules.clear();
    }
    if is_recent {
        found.nat_rules.extend(nat_rules::uses(&nat_rules::of(state), query.address, query.port));
    }
    found.nat_rules.sort();
    found.nat_rules.dedup();
    if !found.complete {
        found.known_since = state.nat_history_since().map(UnixMs::as_secs);
    }
    found
}

/// Removes the holders of networks from which another session had a smaller one for the whole period.
fn keep_longest_prefix(holders: &mut Vec<NatHolder>, period: LookupPeriod) {
    let length = |holder: &NatHolder| match Resource::parse(&holder.assigned)? {
        Resource::Network(network) => Some(network.prefix_len()),
        Resource::Ports(_) => None,
    };
    let lasts = |holder: &&NatHolder| {
        holder.from < period.first
            && (holder.lasted_longer || holder.until.is_none_or(|until| until > period.last))
    };
    let longest = holders.iter().filter(lasts).filter_map(length).max();
    holders.retain(|holder| length(holder).is_none() || length(holder) >= longest);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_time_in_milliseconds_gets_advice_about_its_unit() {
        // 2099-01-01 in seconds, and 2026-01-01 in milliseconds.
        assert_eq!(future_message(4_070_908_800), "is in the future");
        assert!(future_message(1_767_225_600_000).ends_with("not milliseconds"));
    }
}
