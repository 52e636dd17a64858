//! Finds who had an address and port at a given time.

use super::files::{self, Segment};
use super::record::{Kind, Line, Record, Resource};
use super::{nat_rules, parts};
use crate::scan;
use api::ApiError;
use api::types::address::{NatHolder, NatHolders, NatRuleUse};
use context::NodeContext;
use context::peer::request::Assignments as Query;
use failover::time::Offsets;
use futures::future::join_all;
use model::{Revision, UnixMs};
use raft_store::State;
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// How far the last mark may lag behind the state. The state's own history covers that time.
const LAG_MS_MAX: u64 = 10_000;
/// How far the clock of whoever asks may be ahead.
const FUTURE_S_MAX: u64 = 60;
/// From this value on, a time is probably in milliseconds. It is in 2001 if so, and beyond the year 9999 in seconds.
const LIKELY_MILLISECONDS: u64 = 1_000_000_000_000;
/// The most inside addresses of NAT rules whose holders one lookup finds.
const INSIDE_MAX: usize = 16;

/// Whether an assignment existed during any part of the second asked for.
fn overlaps(query: Query, from: UnixMs, until: Option<UnixMs>) -> bool {
    query.at.is_none_or(|at| {
        from.as_secs() <= at && until.is_none_or(|until| at.saturating_mul(1000) < until.0)
    })
}

fn holder(record: &Record, resource: Resource, until: Option<UnixMs>) -> NatHolder {
    let (first_port, last_port) = match resource {
        Resource::Ports(block) => (block.first_port, block.last_port),
        Resource::Network(_) => (0, u16::MAX),
    };
    NatHolder {
        id: record.id,
        username: record.username.clone(),
        mac_address: record.mac,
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

/// The results of a query in consecutive files.
#[derive(Default)]
struct Scan {
    found: Vec<(Record, Resource, Option<UnixMs>)>,
    /// The NAT rules that covered it, and the latest ones with their start.
    nat_rules: Vec<NatRuleUse>,
    latest_rules: (UnixMs, Vec<NatRuleUse>),
    marked_at: Option<UnixMs>,
    has_gap: bool,
}

impl Scan {
    /// Reads a file. A damaged one counts as a gap, so that the other files still answer.
    fn read(&mut self, segment: &Segment, query: Query) {
        let found = self.found.clone();
        if let Err(error) = self.read_lines(segment, query) {
            tracing::warn!(%error, file = %segment.path.display(), "cannot read a file of the assignment log");
            (self.found, self.has_gap) = (found, true);
        }
    }

    fn read_lines(&mut self, segment: &Segment, query: Query) -> io::Result<()> {
        let is_wanted = |resource: &Resource| resource.contains(query.address, query.port);
        let mut reader = segment.read()?;
        while let Some(text) = reader.next_text()? {
            // Most lines are about other addresses, and need no full parse.
            let mut resources = Record::resources_in(text);
            if !text.starts_with(['m', 'g', 'n']) && !resources.any(|resource| is_wanted(&resource))
            {
                continue;
            }
            match Line::parse(text) {
                Some(Line::Mark { at, .. }) => self.marked_at = Some(at),
                Some(Line::Gap(from, until)) => self.has_gap |= overlaps(query, from, Some(until)),
                Some(Line::Nat(at, rules)) => {
                    self.end_rules(query, Some(at));
                    self.latest_rules = (at, nat_rules::uses(&rules, query.address, query.port));
                }
                Some(Line::Record(record)) => {
                    let resources = record.resources.iter().copied().filter(is_wanted);
                    resources.for_each(|resource| self.note(&record, resource));
                }
                None => self.has_gap = true,
            }
        }
        Ok(())
    }

    fn note(&mut self, record: &Record, resource: Resource) {
        let is_open = |(held, own, until): &&mut (Record, _, Option<_>)| {
            held.session == record.session && *own == resource && until.is_none()
        };
        match (self.found.iter_mut().find(is_open), record.kind) {
            (Some((.., until)), Kind::Release) => *until = Some(record.at),
            (None, Kind::Assign | Kind::Hold) => self.found.push((record.clone(), resource, None)),
            (Some(_), Kind::Assign | Kind::Hold) | (None, Kind::Release) => {}
        }
    }

    fn end_rules(&mut self, query: Query, until: Option<UnixMs>) {
        let (from, uses) = std::mem::take(&mut self.latest_rules);
        if overlaps(query, from, until) {
            self.nat_rules.extend(uses);
        }
    }

    /// Returns the result. `now` is the state's time.
    fn finish(mut self, query: Query, now: UnixMs) -> NatHolders {
        self.end_rules(query, None);
        let Self { mut found, nat_rules, marked_at, has_gap, .. } = self;
        found.retain(|(record, _, until)| overlaps(query, record.at, *until));
        let holder = |(record, resource, until): &(Record, _, Option<_>)| NatHolder {
            lasted_longer: until.is_none(),
            ..holder(record, *resource, until.or(marked_at))
        };
        let holders: Vec<_> = found.iter().rev().take(NatHolders::MAX).map(holder).collect();
        let covers =
            |(second, at): (u64, UnixMs)| second < at.as_secs() || now.0 <= at.0 + LAG_MS_MAX;
        let complete = query.at.zip(marked_at).is_some_and(covers) && !has_gap;
        NatHolders { count: holders.len(), holders, nat_rules, complete, ..NatHolders::default() }
    }
}

/// Searches the files in `directory`, and returns the time of the last mark that was read. `now` is the state's time. Blocks.
pub(super) fn search_files(
    directory: &Path,
    query: Query,
    now: UnixMs,
) -> io::Result<(NatHolders, Option<UnixMs>)> {
    let (all, copies) = (files::list(directory)?, parts::copies(directory)?);
    let second = query.at.unwrap_or(u64::MAX);
    // The second in which a file starts is partly in the one before.
    let first = all.iter().rposition(|segment| segment.start.as_secs() < second).unwrap_or(0);
    let mut scans = vec![Scan::default()];
    for segment in all.iter().skip(first).take_while(|segment| segment.start.as_secs() <= second) {
        scans[0].read(segment, query);
    }
    for copy in copies.iter().filter(|copy| (copy.start..=copy.until).contains(&second)) {
        let mut scan = Scan::default();
        scan.read(&parts::segment(directory, copy), query);
        scans.push(scan);
    }
    let marked_at = scans.iter().filter_map(|scan| scan.marked_at).max();
    let mut logs: Vec<_> = scans.into_iter().map(|s| (s.has_gap, s.finish(query, now))).collect();
    let complete = logs.iter().any(|(_, log)| log.complete);
    logs.retain(|(has_gap, _)| !(complete && *has_gap));
    let starts =
        all.iter().map(|own| own.start.as_secs()).chain(copies.iter().map(|copy| copy.start));
    let found = union(logs.into_iter().map(|(_, log)| log).collect());
    Ok((NatHolders { logged_since: starts.min(), ..found }, marked_at))
}

/// Adds a holder, or corrects the times of one that is known.
fn add(holders: &mut Vec<NatHolder>, new: NatHolder, is_certain: bool) {
    let has_room = holders.len() < 4 * NatHolders::MAX;
    // A session can get the same ports again after it had others.
    let end = |one: &NatHolder| one.until.filter(|_| !one.lasted_longer).unwrap_or(u64::MAX);
    let is_same = |known: &&mut NatHolder| {
        (known.id, &known.assigned) == (new.id, &new.assigned)
            && new.from <= end(known)
            && known.from <= end(&new)
    };
    match holders.iter_mut().find(is_same) {
        Some(known) => {
            // The state, and a log that began later, date an assignment from the start of its session.
            if new.from <= known.until.unwrap_or(u64::MAX)
                && new.until.is_none_or(|until| known.from <= until)
            {
                known.from = known.from.max(new.from);
            }
            if known.lasted_longer && !new.lasted_longer {
                (known.until, known.lasted_longer) = (new.until, false);
            }
        }
        None => holders.extend((is_certain && has_room).then_some(new)),
    }
}

fn union(logs: Vec<NatHolders>) -> NatHolders {
    let mut all = NatHolders::default();
    for log in logs {
        log.holders.into_iter().for_each(|new| add(&mut all.holders, new, true));
        all.nat_rules.extend(log.nat_rules);
        all.complete |= log.complete;
    }
    all.count = all.holders.len();
    all
}

/// Searches this node's log.
///
/// # Errors
/// A file cannot be read.
pub async fn search_here(context: &NodeContext, query: Query) -> Result<NatHolders, String> {
    search_own_files(context, query).await.map(|(found, _)| found)
}

async fn search_own_files(
    context: &NodeContext,
    query: Query,
) -> Result<(NatHolders, Option<UnixMs>), String> {
    let (directory, now) = (super::directory(context), context.store.state().time());
    super::writer::blocking(move || search_files(&directory, query, now))
        .await
        .map_err(|error| error.to_string())
}

/// Searches the running sessions, and the ended ones that the state still has.
fn search_state(state: &State, query: Query) -> Vec<NatHolder> {
    let mut found = Vec::new();
    for session in state.sessions() {
        for resource in Resource::all_of(session)
            .into_iter()
            .filter(|one| one.contains(query.address, query.port))
        {
            let block =
                session.port_blocks().find(|(block, _)| resource == Resource::Ports(*block));
            let from = block.map_or(session.started_at, |(_, since)| since);
            let record = Record::assign(session, Vec::new(), from, Revision(0));
            found.extend(overlaps(query, from, None).then(|| holder(&record, resource, None)));
        }
    }
    let IpAddr::V4(address) = query.address else { return found };
    let past = |id,
                username: &str,
                mac_address,
                private_ip,
                resource: Resource,
                (from, until): (UnixMs, UnixMs)| {
        let (first_port, last_port) = if let Resource::Ports(block) = resource {
            (block.first_port, block.last_port)
        } else {
            (0, u16::MAX)
        };
        let circuit_id = state
            .past_sessions_of(username)
            .find(|past| past.id == id)
            .map(|past| past.circuit_id.to_string());
        overlaps(query, from, Some(until)).then(|| NatHolder {
            id,
            username: username.to_owned(),
            mac_address,
            private_ip,
            first_port,
            last_port,
            from: from.as_secs(),
            until: Some(until.as_secs()),
            lasted_longer: false,
            assigned: resource.to_string(),
            circuit_id: circuit_id.unwrap_or_default(),
            remote_id: String::new(),
        })
    };
    let blocks = state.nat_history(address, query.port, None);
    found.extend(blocks.filter_map(|r| {
        past(r.session, &r.username, r.mac, r.address, Resource::Ports(r.block), (r.from, r.until))
    }));
    let (resource, at_ms) =
        (Resource::Network(query.address.into()), query.at.map_or(0, |at| at.saturating_mul(1000)));
    let sessions = state
        .past_sessions(None)
        .take_while(|(_, s)| s.ended_at.0 > at_ms)
        .filter(|(_, s)| s.address == address);
    found.extend(sessions.filter_map(|(name, s)| {
        past(s.id, name, s.attachment.mac, address, resource, (s.began_at, s.ended_at))
    }));
    found
}

/// Explains the refusal of a time in the future.
fn future_message(at: u64) -> &'static str {
    if at >= LIKELY_MILLISECONDS {
        "is in the future; give a time in seconds since 1970, not milliseconds"
    } else {
        "is in the future"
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
    let end = context.store.now().plus_secs(FUTURE_S_MAX);
    let offset_ms =
        |at: u64| Offsets::of(&state).at_wall_time(UnixMs(at.saturating_mul(1000)), end);
    let offset_s = query.at.map_or(0, |at| offset_ms(at).saturating_add(500).div_euclid(1000));
    query.at = query.at.map(|at| at.saturating_add_signed(-offset_s));
    if let Some(at) = query.at
        && at > end.as_secs()
    {
        return Err(ApiError::invalid("at", future_message(at)));
    }
    let mut found = search_address(context, state.clone(), query).await?;
    let mut inside: Vec<_> = found.nat_rules.iter().filter_map(|rule| rule.inside).collect();
    inside.sort();
    inside.dedup();
    // Of several rules for one port, the protocol and the source decide.
    found.complete &= inside.len() <= if query.port.is_some() { 1 } else { INSIDE_MAX }
        && found.nat_rules.iter().all(|r| r.inside.is_some());
    if query.port.is_some() && !inside.is_empty() {
        found.displaced = found.holders.extract_if(.., |holder| holder.first_port > 0).collect();
    }
    for address in inside.into_iter().take(INSIDE_MAX) {
        let behind =
            search_address(context, state.clone(), Query { address, port: None, ..query }).await?;
        found.complete &= behind.complete;
        // Without a time only today's rules are known, which may be younger than an ended session.
        let holders =
            behind.holders.into_iter().filter(|new| query.at.is_some() || new.until.is_none());
        holders.for_each(|new| add(&mut found.holders, new, true));
    }
    found.displaced.retain(|other| found.holders.iter().all(|holder| holder.id != other.id));
    found.holders.truncate(NatHolders::MAX);
    for holder in found.holders.iter_mut().chain(&mut found.displaced) {
        holder.from = holder.from.saturating_add_signed(offset_s);
        holder.until = holder.until.map(|until| until.saturating_add_signed(offset_s));
    }
    let clock_offset_s = Some(offset_s).filter(|s| *s != 0);
    let complete = found.complete && offset_s == 0;
    Ok(NatHolders { count: found.holders.len(), complete, clock_offset_s, ..found })
}

/// Searches the state and every node's log. After a disk was reverted, even a complete one may lack what another has.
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
    let here = here.inspect_err(|error| tracing::warn!(error, "cannot search the assignment log"));
    let (here, marked_at) = here.ok().unzip();
    let mut logs = Vec::from_iter(here);
    if query.at.is_some() {
        let others = state.nodes().filter(|node| node.id != context.me);
        logs.extend(
            join_all(others.map(|node| context.request(node.id, &query, PEER_TIMEOUT)))
                .await
                .into_iter()
                .flatten(),
        );
    }
    Ok(merge((logs, marked_at.flatten()), in_state?, query, &state))
}

/// Like [`search`], for a node without peers whose log is in `directory`. Blocks.
///
/// # Errors
/// A file cannot be read.
pub fn search_alone(directory: &Path, state: &State, query: Query) -> io::Result<NatHolders> {
    let (log, marked_at) = search_files(directory, query, state.time())?;
    Ok(merge((vec![log], marked_at), search_state(state, query), query, state))
}

/// Combines the logs, of which this node's has reached the time `marked_at`, with what the state knows.
fn merge(
    (mut logs, marked_at): (Vec<NatHolders>, Option<UnixMs>),
    in_state: Vec<NatHolder>,
    query: Query,
    state: &State,
) -> NatHolders {
    let (complete, logged_since) =
        (logs.iter().any(|log| log.complete), logs.iter().filter_map(|log| log.logged_since).min());
    // A log with a gap has only estimated times.
    logs.retain(|log| log.complete == complete);
    let NatHolders { mut holders, mut nat_rules, .. } = union(logs);
    // The state dates a route or prefix from the start of its session. What a complete log lacks has begun after its end.
    let logged_until = marked_at.unwrap_or(UnixMs(state.time().0.saturating_sub(LAG_MS_MAX)));
    let is_recent = overlaps(query, logged_until, None);
    in_state.into_iter().for_each(|new| add(&mut holders, new, !complete || is_recent));
    query.at.into_iter().for_each(|at| keep_longest_prefix(&mut holders, at));
    holders
        .sort_by_key(|holder| std::cmp::Reverse((holder.until.is_none(), holder.until, holder.id)));
    holders.truncate(NatHolders::MAX);
    if query.at.is_none() {
        nat_rules.clear();
    }
    if is_recent {
        nat_rules.extend(nat_rules::uses(&nat_rules::of(state), query.address, query.port));
    }
    nat_rules.sort();
    nat_rules.dedup();
    let known_since = state.nat_history_since().map(UnixMs::as_secs).filter(|_| !complete);
    let count = holders.len();
    NatHolders {
        count,
        holders,
        known_since,
        logged_since,
        complete,
        nat_rules,
        ..NatHolders::default()
    }
}

/// Removes the holders of networks from which another session had a smaller one for the whole of `second`.
fn keep_longest_prefix(holders: &mut Vec<NatHolder>, second: u64) {
    let length = |holder: &NatHolder| match Resource::parse(&holder.assigned)? {
        Resource::Network(network) => Some(network.prefix_len()),
        Resource::Ports(_) => None,
    };
    let lasts = |holder: &&NatHolder| {
        holder.from < second
            && (holder.lasted_longer || holder.until.is_none_or(|until| until > second))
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
