//! Handles subscribers whose CGNAT ports are exhausted: gets them a further block if their pool allows it, and logs them.

use context::{NodeContext, clock};
use model::SessionId;
use raft_store::Command;
use std::collections::BTreeMap;
use std::time::Duration;
use tracing::{debug, info, warn};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const POLLS_PER_LOG: u32 = 20;
/// Maximum number of blocks requested per poll.
const REQUESTS_MAX: usize = 32;
/// Maximum number of subscribers logged at a time.
pub(super) const LOGGED_MAX: usize = 10;

/// Returns the packets dropped per session since the last poll, highest first.
pub(super) fn new_drops(
    before: &BTreeMap<SessionId, u64>,
    now: &[(SessionId, u64)],
) -> Vec<(SessionId, u64)> {
    let mut all: Vec<(SessionId, u64)> = Vec::new();
    for (id, packets) in now {
        let more = packets.saturating_sub(before.get(id).copied().unwrap_or(0));
        if more > 0 {
            all.push((*id, more));
        }
    }
    all.sort_by_key(|(id, packets)| (std::cmp::Reverse(*packets), *id));
    all
}

/// Polls for exhausted port blocks for the life of the daemon.
pub async fn watch(context: NodeContext) {
    let Some(plane) = context.dataplane.clone() else { return };
    // The counters outlive the daemon, so the first reading is only a baseline.
    let mut polled: BTreeMap<_, _> = plane.refused_ports().into_iter().collect();
    let mut logged = polled.clone();
    let mut extended = Vec::new();
    for poll in (1..=POLLS_PER_LOG).cycle() {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        // The poll locks the session table, which delays logins.
        if context.store.state().pools().all(|pool| pool.nat.is_none()) {
            continue;
        }
        let plane = plane.clone();
        let Ok(now) = platform::spawn_blocking(move || plane.refused_ports()).await else {
            return;
        };
        // The drops of a session that has just got a block may be from before that.
        let short = new_drops(&polled, &now).into_iter().map(|(id, _)| id);
        extended = add_blocks(&context, short.filter(|id| !extended.contains(id))).await;
        polled = now.iter().copied().collect();
        if poll == POLLS_PER_LOG {
            log(&context, &new_drops(&logged, &now));
            logged.clone_from(&polled);
        }
    }
}

/// Requests a further block for those of the sessions that can have one, and returns them.
async fn add_blocks(
    context: &NodeContext,
    sessions: impl Iterator<Item = SessionId>,
) -> Vec<SessionId> {
    let state = context.store.state();
    let sessions: Vec<_> = sessions
        .filter(|id| state.session(*id).is_some_and(|s| state.next_port_block(s).is_some()))
        .take(REQUESTS_MAX)
        .collect();
    let requests = sessions.iter().map(async |&session| {
        match context.store.propose(Command::AddPortBlock(session)).await {
            Ok(committed) if !matches!(committed.reply, raft_store::Reply::Refused(_)) => {
                info!(%session, "the subscriber ran out of CGNAT ports and got a further block");
            }
            result => debug!(%session, ?result, "cannot get a further CGNAT port block"),
        }
    });
    futures::future::join_all(requests).await;
    sessions
}

fn log(context: &NodeContext, drops: &[(SessionId, u64)]) {
    let state = context.store.state();
    for (id, packets) in drops.iter().take(LOGGED_MAX) {
        let Some(session) = state.session(*id) else { continue };
        warn!(
            event = "TANDEM-NAT-PORTS-FULL", session = %id, address = %session.address, packets,
            "the subscriber's CGNAT port block is exhausted; new connections fail"
        );
    }
    if drops.len() > LOGGED_MAX {
        warn!(
            event = "TANDEM-NAT-PORTS-FULL",
            more = drops.len() - LOGGED_MAX,
            "more subscribers have exhausted their port blocks"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_drops_are_reported_once_highest_first() {
        let id = SessionId;
        let before = BTreeMap::from([(id(1), 5), (id(2), 5), (id(3), 900)]);
        let now = [(id(1), 5), (id(2), 7), (id(3), 4), (id(4), 40)];
        assert_eq!(new_drops(&before, &now), [(id(4), 40), (id(2), 2)]);
        assert_eq!(new_drops(&now.into_iter().collect(), &now), []);
    }
}
