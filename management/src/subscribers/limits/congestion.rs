//! The history of congestion: for how long each shared limit was full on each day.
//!
//! Each data node writes its own totals of a day to one replicated document, and readers add the nodes up. The history thus
//! survives a failover, and a write that is repeated counts nothing twice. The collection evicts the oldest documents.

use crate::audit::Journal;
use crate::cluster::job::next_turn;
use api::types::limits::{CONGESTION_DAYS, LimitDay};
use api::types::zone;
use context::peer::up_then_down::UpThenDown;
use context::settings::{document, running};
use context::{NodeContext, clock};
use model::{Collection, DownAndUp, LIMITS_MAX, NodeId, Tick, UnixMs};
use raft_store::{Document, DocumentOp, Expect, State};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use subscribers::limit_loads::{Congestion, LimitLoads};
use tracing::warn;

/// Minimum interval between a node's writes. A node that fails loses at most this much of the history.
const WRITE_INTERVAL: Duration = Duration::from_secs(60);

/// A node's totals of one day, as its document has them.
type Stored = BTreeMap<String, UpThenDown<u64>>;

fn to_stored(totals: &Congestion) -> Stored {
    totals.iter().map(|(name, ms)| (name.clone(), UpThenDown::from(*ms))).collect()
}

/// Returns the totals in a document, which are empty if it cannot be read.
fn read_stored(stored: &Document) -> Congestion {
    let totals: Stored = document::read(stored).unwrap_or_default();
    totals.into_iter().map(|(name, ms)| (name, DownAndUp::from(ms))).collect()
}

fn key(day: u32, node: NodeId) -> String {
    format!("{day}/{}", node.0)
}

fn local_day(state: &State, now: UnixMs) -> u32 {
    zone::local_day(&running(state).config.system.timezone, now)
}

fn add(totals: &mut Congestion, more: Congestion) {
    for (name, ms) in more {
        let total = totals.entry(name).or_default();
        *total = total.saturating_add(ms);
    }
}

/// The congestion on all nodes, for each of the last [`CONGESTION_DAYS`].
pub(super) struct History(BTreeMap<u32, Congestion>);

impl History {
    pub(super) fn read(state: &State, now: UnixMs) -> Self {
        let today = local_day(state, now);
        let days = today.saturating_sub(CONGESTION_DAYS - 1)..=today;
        let mut days = BTreeMap::from_iter(days.map(|day| (day, Congestion::new())));
        for (key, stored) in state.documents(Collection::Congestion) {
            let day = key.split_once('/').and_then(|(day, _)| day.parse::<u32>().ok());
            if let Some(totals) = day.and_then(|day| days.get_mut(&day)) {
                add(totals, read_stored(stored));
            }
        }
        Self(days)
    }

    /// Returns each day, oldest first, with the seconds for which a limit's upload and download were full.
    pub(super) fn of(&self, name: &str) -> impl Iterator<Item = (u32, DownAndUp<u64>)> {
        let seconds = move |totals: &Congestion| {
            totals.get(name).copied().unwrap_or_default().map(|ms| ms.div_ceil(1000))
        };
        self.0.iter().map(move |(day, totals)| (*day, seconds(totals)))
    }

    pub(super) fn days(&self, name: &str) -> Vec<LimitDay> {
        let day = |(day, seconds): (u32, DownAndUp<u64>)| LimitDay {
            date: zone::day_text(day),
            down_congested_s: seconds.down,
            up_congested_s: seconds.up,
        };
        self.of(name).map(day).collect()
    }
}

/// This node's totals of the days that it has yet to write, and of the latest day.
struct Ledger {
    node: NodeId,
    days: BTreeMap<u32, Congestion>,
    has_changes: bool,
    write_at: Tick,
}

impl Ledger {
    fn new(node: NodeId) -> Self {
        Self { node, days: BTreeMap::new(), has_changes: false, write_at: Tick::ZERO }
    }

    /// Adds to a day's totals. After a restart they continue from the stored ones.
    fn add(&mut self, state: &State, day: u32, congestion: Congestion) {
        if congestion.is_empty() {
            return;
        }
        let stored = state.document(Collection::Congestion, &key(day, self.node));
        let totals =
            self.days.entry(day).or_insert_with(|| stored.map(read_stored).unwrap_or_default());
        add(totals, congestion);
        // Deleted limits are dropped only to bound the document, since a rollback may restore them.
        if totals.len() > LIMITS_MAX {
            let limits = &running(state).config.limits;
            totals.retain(|name, _| limits.contains_key(name));
        }
        // This bounds the memory of a node that cannot write.
        self.days.retain(|other, _| other.abs_diff(day) <= 1);
        self.has_changes = true;
    }

    /// Returns the writes, if any are due.
    fn due(&mut self, now: Tick) -> Option<Vec<DocumentOp>> {
        if !self.has_changes || now < self.write_at {
            return None;
        }
        self.write_at = now + WRITE_INTERVAL;
        let put = |(day, totals): (&u32, &Congestion)| {
            let stored = to_stored(totals);
            document::put(Collection::Congestion, &key(*day, self.node), &stored, Expect::Any)
        };
        Some(self.days.iter().map(put).collect())
    }

    fn on_written(&mut self) {
        self.days = self.days.pop_last().into_iter().collect();
        self.has_changes = false;
    }
}

/// Reads a data node's limits every second and records their congestion, until the store stops. Sleeps without limits.
pub(crate) async fn record(context: NodeContext, loads: Arc<LimitLoads>) {
    let Some(plane) = context.dataplane.clone() else { return };
    let mut ledger = Ledger::new(context.me);
    let has_limits = |state: &State| !running(state).config.limits.is_empty();
    while let Some(state) = next_turn(&context, &has_limits).await {
        let congestion = loads.record(plane.shared_limit_loads(), clock::now());
        ledger.add(&state, local_day(&state, context.store.now()), congestion);
        drop(state);
        // Without a leader the write would only keep the next readings waiting.
        if !context.store.has_leader() {
            continue;
        }
        let Some(ops) = ledger.due(clock::now()) else { continue };
        match Journal::new(&context).write(ops).await {
            Ok(()) => ledger.on_written(),
            Err(error) => warn!(
                event = "TANDEM-LIMIT-HISTORY-UNSAVED",
                %error,
                "cannot store for how long shared limits were full; retrying in a minute"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tests::{cluster, run, write};
    use raft_store::{Command, Reply};
    use serde_json::json;
    use std::assert_matches;

    const DAY: u32 = 20_819;
    const NOW: UnixMs = UnixMs(DAY as u64 * 86_400_000);

    fn store(state: &mut State, ops: Option<Vec<DocumentOp>>) {
        let reply = run(state, Command::Documents(ops.expect("a write is due").into()));
        assert_matches!(reply, Reply::Documents { .. });
    }

    #[test]
    fn nodes_add_up_and_a_repeated_write_counts_once() {
        let mut state = cluster();
        write(&mut state, &json!({ "limits": { "pon": {} } }));
        let down = |ms| {
            Congestion::from([
                ("pon".to_owned(), DownAndUp { down: ms, up: 0 }),
                ("gone".to_owned(), DownAndUp::both(1)),
            ])
        };
        let (mut first, at) = (Ledger::new(NodeId(1)), Tick::from_ms);
        first.add(&state, DAY - 1, down(7_000));
        first.add(&state, DAY, down(1_000));
        // The write succeeds, but its reply is lost.
        store(&mut state, first.due(at(0)));
        first.add(&state, DAY, down(2_000));
        assert_eq!(first.due(at(59_999)), None);
        store(&mut state, first.due(at(60_000)));
        first.on_written();
        assert_eq!(first.due(at(200_000)), None, "nothing has changed");
        // Node 1 after a restart, node 2, and a day that is too old.
        for (node, day) in [(1, DAY), (2, DAY), (2, DAY - CONGESTION_DAYS)] {
            let mut ledger = Ledger::new(NodeId(node));
            ledger.add(&state, day, down(10_000));
            store(&mut state, ledger.due(at(0)));
        }
        let history = History::read(&state, NOW);
        let days = history.days("pon");
        let seconds = Vec::from_iter(days.iter().map(|day| day.down_congested_s));
        assert_eq!(seconds, [&[0; 12][..], &[7, 23]].concat());
        assert_eq!((&*days[13].date, days[13].up_congested_s), ("2027-01-01", 0));
        assert_eq!(history.of("gone").last(), Some((DAY, DownAndUp::both(1))));
        let deleted = (0..LIMITS_MAX).map(|n| (n.to_string(), DownAndUp::both(1)));
        first.add(&state, DAY, deleted.collect());
        assert_eq!(Vec::from_iter(first.days[&DAY].keys()), ["pon"]);
    }

    #[test]
    fn a_day_of_the_largest_tree_fits_one_document() {
        let all = (0..LIMITS_MAX).map(|n| (format!("{n:063}"), DownAndUp::both(90_000_000)));
        let bytes = serde_json::to_vec(&to_stored(&Congestion::from_iter(all))).unwrap().len();
        assert!(bytes <= Collection::Congestion.limits().value_octets_max, "{bytes} bytes");
    }
}
