//! Returns the further CGNAT port blocks that have been empty for some minutes.

use context::{NodeContext, clock};
use dataplane::EmptyBlock;
use model::Tick;
use raft_store::{Command, SessionBatch, SessionOp};
use std::collections::BTreeMap;
use std::time::Duration;
use tracing::{debug, info};

/// Short, because a connection that enters a block between the sweep and the return ends with it.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Longer than the 120 s for which a port must not be reused (RFC 6888 REQ-8), even if the block is taken again at once.
const EMPTY_FOR: Duration = Duration::from_secs(180);

/// The blocks that every sweep has found empty, each with the time of the first.
#[derive(Default)]
struct EmptySince(BTreeMap<EmptyBlock, Tick>);

impl EmptySince {
    /// Takes the result of a sweep, and returns the blocks that have been empty for long enough.
    fn on_sweep(&mut self, empty: &[EmptyBlock], now: Tick) -> Vec<EmptyBlock> {
        let before = std::mem::take(&mut self.0);
        let mut due = Vec::new();
        for block in empty {
            let since = before.get(block).copied().unwrap_or(now);
            self.0.insert(*block, since);
            if now.since(since) >= EMPTY_FOR {
                due.push(*block);
            }
        }
        due
    }
}

/// Returns empty blocks for the life of the daemon.
pub async fn watch(context: NodeContext) {
    let Some(plane) = context.dataplane.clone() else { return };
    let mut empty_since = EmptySince::default();
    loop {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        let Some(mut empty) = plane.take_empty_blocks() else { continue };
        let state = context.store.state();
        let open = context.lease.status().borrow().open.clone();
        let group_of = |block: &EmptyBlock| Some(state.session(block.session)?.group);
        // A standby lacks the short-lived mappings, so the time starts again after a takeover.
        empty.retain(|block| group_of(block).is_some_and(|group| open.contains_key(&group)));
        let due = empty_since.on_sweep(&empty, clock::now());

        for (&group, &epoch) in &open {
            let mut ops = Vec::new();
            for block in due.iter().filter(|block| group_of(block) == Some(group)) {
                let EmptyBlock { session, first_port } = *block;
                ops.push(SessionOp::ReturnPortBlock { session, first_port });
            }
            // The next sweep finds the others again.
            ops.truncate(SessionBatch::OPS_MAX);
            if !ops.is_empty() {
                propose(&context, SessionBatch { group, node: context.me, epoch, ops }).await;
            }
        }
    }
}

async fn propose(context: &NodeContext, batch: SessionBatch) {
    let blocks = batch.ops.len();
    let command = Command::Sessions(batch);
    // Without a quorum the entry could commit much later, when the block is in use again.
    if !context.store.has_leader() {
        return;
    }
    match context.store.propose(command).await {
        Ok(committed) if !matches!(committed.reply, raft_store::Reply::Refused(_)) => {
            info!(blocks, "returned empty CGNAT port blocks");
        }
        result => debug!(blocks, ?result, "cannot return empty CGNAT port blocks"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::SessionId;

    #[test]
    fn a_block_is_due_once_every_sweep_of_three_minutes_has_found_it_empty() {
        let quiet = EmptyBlock { session: SessionId(1), first_port: 2048 };
        let used = EmptyBlock { session: SessionId(1), first_port: 4096 };
        let mut empty_since = EmptySince::default();
        let mut first_due = BTreeMap::new();
        for now_s in (0..400).step_by(20) {
            let empty = if now_s == 100 { vec![quiet] } else { vec![quiet, used] };
            for block in empty_since.on_sweep(&empty, Tick::ZERO + Duration::from_secs(now_s)) {
                first_due.entry(block).or_insert(now_s);
            }
        }
        assert_eq!(first_due, BTreeMap::from([(quiet, 180), (used, 300)]));
    }
}
