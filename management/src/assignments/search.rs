//! Finds who had an address and port at a given time.

use super::files;
use super::record::{Kind, Line, Record, Resource};
use api::ApiError;
use api::types::address::{NatHolder, NatHolders};
use futures::future::join_all;
use gateway::context::NodeContext;
use gateway::peer::request::Assignments as Query;
use gateway::settings::scan;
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
        id: record.session_id(),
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

/// Searches the files in `directory`, and returns the time of the last mark that was read. `now` is the state's time. Blocks.
pub(super) fn search_files(
    directory: &Path,
    query: Query,
    now: UnixMs,
) -> io::Result<(NatHolders, Option<UnixMs>)> {
    let all = files::list(directory)?;
    let second = query.at.unwrap_or(u64::MAX);
    // The second in which a file starts is partly in the one before.
    let first = all.iter().rposition(|segment| segment.start.as_secs() < second).unwrap_or(0);
    let segments = all.iter().skip(first).take_while(|segment| segment.start.as_secs() <= second);
    let is_wanted = |resource: &Resource| resource.contains(query.address, query.port);
    let (mut found, mut marked_at, mut has_gap) =
        (Vec::<(Record, Resource, Option<UnixMs>)>::new(), None, false);
    for segment in segments {
        let mut reader = segment.read()?;
        while let Some(text) = reader.next_text()? {
            // Most lines are about other addresses, and need no full parse.
            let mut resources =
                text.rsplit('\t').next().unwrap_or_default().split(' ').filter_map(Resource::parse);
            if !text.starts_with(['m', 'g']) && !resources.any(|resource| is_wanted(&resource)) {
                continue;
            }
            match Line::parse(text) {
                Some(Line::Mark(at, _)) => marked_at = Some(at),
                Some(Line::Gap(from, until)) => has_gap |= overlaps(query, from, Some(until)),
                Some(Line::Record(record)) => {
                    record.resources.iter().copied().filter(is_wanted).for_each(|resource| {
                        let is_open = |(held, own, until): &&mut (Record, _, Option<_>)| {
                            held.session == record.session && *own == resource && until.is_none()
                        };
                        match (found.iter_mut().find(is_open), record.kind) {
                            (Some((.., until)), Kind::Release) => *until = Some(record.at),
                            (None, Kind::Assign | Kind::Hold) => {
                                found.push((record.clone(), resource, None))
                            }
                            (Some(_), Kind::Assign | Kind::Hold) | (None, Kind::Release) => {}
                        }
                    })
                }
                None => has_gap = true,
            }
        }
    }
    found.retain(|(record, _, until)| overlaps(query, record.at, *until));
    let holder = |(record, resource, until): &(Record, _, Option<_>)| NatHolder {
        lasted_longer: until.is_none(),
        ..holder(record, *resource, until.or(marked_at))
    };
    let holders: Vec<_> = found.iter().rev().take(NatHolders::MAX).map(holder).collect();
    let is_covered =
        marked_at.is_some_and(|at| second < at.as_secs() || now.0 <= at.0 + LAG_MS_MAX);
    let logged_since = all.first().map(|segment| segment.start.as_secs());
    let complete = query.at.is_some() && is_covered && !has_gap;
    Ok((
        NatHolders { count: holders.len(), holders, known_since: None, logged_since, complete },
        marked_at,
    ))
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

/// Searches the state and every node's log. After a disk was reverted, even a complete one may lack what another has.
///
/// # Errors
/// The time is in the future, or the search of the state panicked.
pub async fn search(
    context: &NodeContext,
    state: Arc<State>,
    query: Query,
) -> Result<NatHolders, ApiError> {
    if query.at.is_some_and(|at| at > context.store.now().as_secs() + FUTURE_S_MAX) {
        return Err(ApiError::invalid(
            "at",
            "is in the future; give a time in seconds since 1970, not milliseconds",
        ));
    }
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
    // A complete log has the exact times.
    logs.sort_by_key(|log| !log.complete);
    let (complete, logged_since) =
        (logs.iter().any(|log| log.complete), logs.iter().filter_map(|log| log.logged_since).min());
    let mut holders: Vec<NatHolder> = Vec::new();
    // The state dates a route or prefix from the start of its session. What a complete log lacks has begun after its end.
    let logged_until = marked_at.unwrap_or(UnixMs(state.time().0.saturating_sub(LAG_MS_MAX)));
    let may_be_unlogged = !complete || overlaps(query, logged_until, None);
    let logged = logs.into_iter().flat_map(|log| log.holders).map(|holder| (holder, true));
    for (new, is_certain) in
        logged.chain(in_state.into_iter().map(|holder| (holder, may_be_unlogged)))
    {
        match holders
            .iter_mut()
            .find(|known| (known.id, &known.assigned) == (new.id, &new.assigned))
        {
            Some(known) if known.lasted_longer && !new.lasted_longer => {
                (known.until, known.lasted_longer) = (new.until, false)
            }
            Some(_) => {}
            None => holders.extend(is_certain.then_some(new)),
        }
        if holders.len() >= 4 * NatHolders::MAX {
            break;
        }
    }
    holders
        .sort_by_key(|holder| std::cmp::Reverse((holder.until.is_none(), holder.until, holder.id)));
    holders.truncate(NatHolders::MAX);
    let known_since = state.nat_history_since().map(UnixMs::as_secs).filter(|_| !complete);
    NatHolders { count: holders.len(), holders, known_since, logged_since, complete }
}
