//! Says whose port block is full: that subscriber's new connections fail, and nobody else's.

use crate::clock;
use crate::peer::NodeContext;
use model::SessionId;
use std::collections::BTreeMap;
use std::time::Duration;
use tracing::warn;

const EVERY: Duration = Duration::from_secs(10);
/// Subscribers named after one look.
const NAMED: usize = 10;

/// What was refused since the last look, the most first.
fn more(before: &BTreeMap<SessionId, u64>, now: &[(SessionId, u64)]) -> Vec<(SessionId, u64)> {
    let of = |(id, packets): &(SessionId, u64)| {
        let more = packets.saturating_sub(before.get(id).copied().unwrap_or(0));
        (more > 0).then_some((*id, more))
    };
    let mut all: Vec<_> = now.iter().filter_map(of).collect();
    all.sort_by_key(|(id, packets)| (std::cmp::Reverse(*packets), *id));
    all
}

/// Looks for them, for the life of the daemon.
pub async fn watch(local: NodeContext) {
    let Some(plane) = local.dataplane.clone() else { return };
    let mut before = BTreeMap::new();
    loop {
        clock::until(Some(clock::now() + EVERY)).await;
        let plane = plane.clone();
        let Ok(now) = tokio::task::spawn_blocking(move || plane.refused_ports()).await else {
            return;
        };
        let state = local.store.state();
        let all = more(&before, &now);
        for (id, packets) in all.iter().take(NAMED) {
            let Some(session) = state.session(*id) else { continue };
            warn!(
                event = "TANDEM-NAT-PORTS-FULL", session = %id, address = %session.address, packets,
                "all ports of a subscriber behind NAT are taken; more of its connections fail"
            );
        }
        if all.len() > NAMED {
            warn!(
                event = "TANDEM-NAT-PORTS-FULL",
                more = all.len() - NAMED,
                "so it is with more subscribers"
            );
        }
        before = now.into_iter().collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_with_news_are_named_once_the_worst_first() {
        let id = SessionId;
        let before = BTreeMap::from([(id(1), 5), (id(2), 5), (id(3), 900)]);
        let now = [(id(1), 5), (id(2), 7), (id(3), 4), (id(4), 40)];
        assert_eq!(more(&before, &now), [(id(4), 40), (id(2), 2)]);
        assert_eq!(more(&now.into_iter().collect(), &now), []);
    }
}
