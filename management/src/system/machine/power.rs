//! Reboot, shutdown, restart and automatic package upgrade of a node: drained first, and one node at a time. The lock
//! is stored in the Raft log, so it survives the reboot.

use super::jobs;
use crate::audit::{Actor, AuditEvent, Journal, Write};
use crate::cluster::switchover::STATUS_TIMEOUT;
use crate::errors::propose_error;
use api::ApiError;
use context::settings::document;
use context::verdict::{Candidate, Move, Purpose};
use context::{NodeContext, clock};
use failover::ownership::statuses;
use model::{Collection, GroupId, NodeId, NodeRole, Revision};
use raft_store::{Command, Expect, State};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::LazyLock;
use std::time::Duration;
use tracing::info;

/// Key of the lock in [`Collection::Config`].
const KEY: &str = "power";
/// The job that upgrades packages.
pub(super) const INSTALL: &str = "install";
/// Timeout for moving the groups to other nodes.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(8);
/// How long the other nodes may take to respond, and to become able to take over.
const CANDIDATE_TIMEOUT: Duration = Duration::from_secs(3);
/// A node that is still running after this time did not go down, and releases the lock.
const LOCK_TIMEOUT_S: u64 = 300;
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Random ID that distinguishes this process from earlier ones.
static PROCESS: LazyLock<u64> = LazyLock::new(rand::random);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct PowerLock {
    node: NodeId,
    process: u64,
    /// Whether an operator had already drained the node, in which case it stays drained.
    was_drained: bool,
}

/// Returns the lock, if it is held, with its revision and its age in seconds.
fn held_lock(context: &NodeContext, state: &State) -> Option<(PowerLock, Revision, u64)> {
    let document = state.document(Collection::Config, KEY)?;
    let age_s = context.store.now().as_secs().saturating_sub(document.at.as_secs());
    Some((document::read(document)?, document.modified, age_s))
}

/// Returns the reason why this node cannot go down now, if any.
async fn blocker(context: &NodeContext, state: &State) -> Option<String> {
    if let Some(other) = held_lock(context, state).and_then(|(lock, ..)| state.node(lock.node)) {
        return Some(format!("node {} is restarting; wait until it is back", other.name));
    }

    let others: Vec<_> = state.nodes().filter(|node| node.id != context.me).collect();
    let responses =
        statuses(context, others.iter().map(|node| node.id).collect(), CANDIDATE_TIMEOUT).await;
    if let Some(unresponsive) = others.iter().find(|node| !responses.contains_key(&node.id)) {
        return Some(format!("node {} does not respond", unresponsive.name));
    }
    let has_failed = |id| responses.get(&id).is_some_and(|status| status.store_failure.is_some());
    if let Some(failed) = others.iter().find(|node| has_failed(node.id)) {
        return Some(format!("the store of node {} has failed; repair it first", failed.name));
    }
    // A single-node cluster needs no further checks.
    if others.is_empty() {
        return None;
    }

    // A set of one or two voters has no majority without this node. During a membership change there are two sets.
    let voters = context.store.status().borrow().membership.voters.clone();
    if voters.iter().any(|set| set.contains(&context.me) && set.len() < 3) {
        return Some("the other nodes would lose quorum".to_owned());
    }
    for group in state.groups().filter(|group| group.owner == Some(context.me)) {
        if let Err(why) = wait_for_candidate(context, state, group.id).await {
            return Some(format!("no other node can take over group {} ({why})", group.name));
        }
    }
    None
}

/// Waits until another data node can take over a group, since a busy one may refuse for a moment. The error has each
/// node's reason.
async fn wait_for_candidate(
    context: &NodeContext,
    state: &State,
    group: GroupId,
) -> Result<(), String> {
    let deadline = clock::now() + CANDIDATE_TIMEOUT;
    loop {
        // The drain before the reboot gets the same verdicts.
        let own = context.candidate_now(group, Revision(0));
        let drain = Move { state, group, purpose: Purpose::Maintenance, active: Some(&own) };
        let mut reasons = Vec::new();
        for node in
            state.nodes().filter(|node| node.id != context.me && node.role == NodeRole::Data)
        {
            let response = context.query_candidate(node.id, group, state.applied()).await;
            let candidate =
                response.unwrap_or_else(|error| Candidate::unreachable(error.to_string()));
            match drain.verdict(&candidate).reason() {
                Some(why) => reasons.push(format!("{}: {why}", node.name)),
                None => return Ok(()),
            }
        }
        if reasons.is_empty() {
            return Err("there is no other data node".to_owned());
        }
        if clock::now() >= deadline {
            return Err(reasons.join("; "));
        }
        clock::until(Some(clock::now() + STATUS_TIMEOUT)).await;
    }
}

/// Releases the lock and restores the node's earlier drain state.
async fn release(context: &NodeContext, lock: PowerLock, at: Revision) -> Result<(), ApiError> {
    let ops = vec![document::delete(Collection::Config, KEY, Expect::Revision(at))];
    let also = vec![Command::DrainNode { node: lock.node, drained: lock.was_drained }];
    let audit = AuditEvent::new("machine.back", format!("machine/{}", context.config.name));
    Journal::new(context)
        .commit(&Actor::system(), Write { ops, also, ..Write::default() }, audit)
        .await?;
    Ok(())
}

/// Drains this node, then schedules `action` a few seconds later: `reboot` or `shutdown` of the host, or `restart` of
/// the daemon.
pub async fn take_down(
    context: NodeContext,
    actor: Actor,
    action: &'static str,
    force: bool,
) -> Result<(), ApiError> {
    drain_and_run(&context, actor, action, force).await?;
    info!(event = "TANDEM-MACHINE-POWER", action, "node drained; going down");
    Ok(())
}

/// Drains this node, upgrades its packages and returns it to service.
pub(super) async fn install_drained(context: &NodeContext) -> Result<(), ApiError> {
    let (lock, at) = drain_and_run(context, Actor::system(), INSTALL, false).await?;
    while jobs::is_running(INSTALL).await {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
    }
    release(context, lock, at).await
}

/// Takes the lock, drains this node and starts a job. The lock stays held unless that fails.
async fn drain_and_run(
    context: &NodeContext,
    actor: Actor,
    action: &'static str,
    force: bool,
) -> Result<(PowerLock, Revision), ApiError> {
    jobs::check_available(context)?;
    context.store.read_index().await.map_err(|e| propose_error(&e))?;
    let state = context.store.state();
    let name = &context.config.name;
    let refusal = |why: &str| {
        ApiError::conflict(format!("node {name} stays up: {why}; set `force` to override"))
    };
    if !force && let Some(why) = blocker(context, &state).await {
        return Err(refusal(&why));
    }

    // With `force`, the lock may be held already.
    let before = held_lock(context, &state);
    let was_drained = match before {
        // This node has drained itself for that lock, so only the lock knows whether an operator had drained it before.
        Some((lock, ..)) if lock.node == context.me => lock.was_drained,
        Some(_) | None => state.is_drained(context.me),
    };
    let lock = PowerLock { node: context.me, process: *PROCESS, was_drained };
    let expect = before.map_or(Expect::Absent, |(_, at, _)| Expect::Revision(at));
    let ops = vec![document::put(Collection::Config, KEY, &lock, expect)];
    let also = vec![Command::DrainNode { node: context.me, drained: true }];
    let audit = AuditEvent::new("machine.power", format!("machine/{name}"))
        .after(json!({ "action": action, "force": force }));
    let at = match Journal::new(context)
        .commit(&actor, Write { ops, also, ..Write::default() }, audit)
        .await
    {
        Err(error) if error.is_conflict() => {
            return Err(refusal("another node started a restart first"));
        }
        committed => committed?.revision,
    };

    // Wait until the groups have moved. A single node has nowhere to move them.
    let is_alone = state.nodes().count() == 1;
    drop(state);
    let is_active = || context.store.state().groups().any(|group| group.owner == Some(context.me));
    let drained =
        async { context.store.applied().wait_for(|_| is_alone || !is_active()).await.is_ok() };
    let done = match tokio::time::timeout(DRAIN_TIMEOUT, drained).await {
        Err(_) if !force => Err(refusal("its groups have not moved")),
        Ok(_) | Err(_) => jobs::run(context, action, &[]).await.map(drop),
    };
    if done.is_err() {
        // If this fails, `watch` releases the lock later.
        drop(release(context, lock, at).await);
    }
    done.map(|()| (lock, at))
}

/// Releases this node's lock after its restart. Runs until the store stops.
pub(crate) async fn watch(context: NodeContext) {
    while context.store.status().has_changed().is_ok() {
        let own = held_lock(&context, &context.store.state())
            .filter(|(lock, ..)| lock.node == context.me);
        // A lock of an earlier process means that the restart has happened, and an old lock that it never will. A package
        // upgrade keeps the lock for as long as it runs.
        if let Some((lock, at, age_s)) = own
            && (lock.process != *PROCESS || age_s > LOCK_TIMEOUT_S)
            && !jobs::is_running(INSTALL).await
        {
            // Fails without a leader or on a stale state; retried at the next poll.
            drop(release(&context, lock, at).await);
        }
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
    }
}
