//! Logs subscribers whose CGNAT port block is exhausted. Only their own new connections fail.

use crate::clock;
use crate::context::NodeContext;
use model::SessionId;
use std::collections::BTreeMap;
use std::time::Duration;
use tracing::warn;

const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of subscribers logged per poll.
const LOGGED_MAX: usize = 10;

/// Returns the packets dropped per session since the last poll, highest first.
fn new_drops(before: &BTreeMap<SessionId, u64>, now: &[(SessionId, u64)]) -> Vec<(SessionId, u64)> {
    let of = |(id, packets): &(SessionId, u64)| {
        let more = packets.saturating_sub(before.get(id).copied().unwrap_or(0));
        (more > 0).then_some((*id, more))
    };
    let mut all: Vec<_> = now.iter().filter_map(of).collect();
    all.sort_by_key(|(id, packets)| (std::cmp::Reverse(*packets), *id));
    all
}

/// Polls for exhausted port blocks for the life of the daemon.
pub async fn watch(context: NodeContext) {
    let Some(plane) = context.dataplane.clone() else { return };
    let mut before = BTreeMap::new();
    loop {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        let plane = plane.clone();
        let Ok(now) = platform::spawn_blocking(move || plane.refused_ports()).await else {
            return;
        };
        let state = context.store.state();
        let all = new_drops(&before, &now);
        for (id, packets) in all.iter().take(LOGGED_MAX) {
            let Some(session) = state.session(*id) else { continue };
            warn!(
                event = "TANDEM-NAT-PORTS-FULL", session = %id, address = %session.address, packets,
                "the subscriber's CGNAT port block is exhausted; new connections fail"
            );
        }
        if all.len() > LOGGED_MAX {
            warn!(
                event = "TANDEM-NAT-PORTS-FULL",
                more = all.len() - LOGGED_MAX,
                "more subscribers have exhausted their port blocks"
            );
        }
        before = now.into_iter().collect();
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
