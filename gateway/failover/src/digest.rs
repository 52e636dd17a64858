//! Compares this node's replicated state with the leader's.
//!
//! Raft keeps the replicas equal only while no disk loses what it has acknowledged. After a disk was reverted, members can
//! reach the same revision with different contents.

use context::peer::{self, RequestError, request};
use context::{NodeContext, clock};
use model::{NodeId, Revision};
use raft_store::{AccountingUpdate, Command, Remedy, State};
use status::problem::HealthCheck;
use std::sync::Arc;
use std::time::Duration;
use tracing::{error, info};

/// A digest encodes the whole state, so comparisons are rare unless the term has changed.
const INTERVAL: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(30);
/// Another release may encode the same state differently.
const RELEASE: &str = env!("CARGO_PKG_VERSION");
const SOURCE: &str = "digest";

/// Returns whether this node's data is known to differ from the leader's.
#[must_use]
pub fn differs(context: &NodeContext) -> bool {
    context.health.has(SOURCE)
        || context.store.failure().is_some_and(|failure| failure.remedy == Remedy::Compare)
}

/// Runs on every node until the store stops.
pub async fn run(context: NodeContext) {
    record_start(&context).await;
    let mut compared = None;
    while context.store.status().has_changed().is_ok() {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        let raft = context.store.status().borrow().clone();
        let Some(leader) = raft.leader.filter(|leader| *leader != context.me) else { continue };
        if let Some((term, at)) = compared
            && term == raft.term
            && clock::now() < at + INTERVAL
        {
            continue;
        }
        match compare(&context, leader).await {
            Ok(Some((revision, is_equal))) => report(&context, leader, revision, is_equal),
            // The leader runs an older release, so an early retry would not help.
            Err(RequestError::Unsupported) => {}
            Ok(None) | Err(_) => continue,
        }
        compared = Some((raft.term, clock::now()));
    }
}

/// Commits an entry that changes nothing. Even in an idle cluster, the others can then tell that a copy of this node's
/// disk from before the start is old.
async fn record_start(context: &NodeContext) {
    let is_member = context.store.state().node(context.me).is_some();
    while is_member && context.store.status().has_changed().is_ok() {
        let nothing = Command::Account(AccountingUpdate::default());
        if context.store.has_leader() && context.store.propose(nothing).await.is_ok() {
            return;
        }
        clock::until(Some(clock::now() + RETRY_INTERVAL)).await;
    }
}

/// Returns a revision that both nodes have, and whether their states are equal at it.
async fn compare(
    context: &NodeContext,
    leader: NodeId,
) -> Result<Option<(Revision, bool)>, RequestError> {
    let states = context.store.comparable_states();
    let revisions = states.iter().map(|state| state.applied()).collect();
    let request = request::Digest { revisions, release: RELEASE.to_owned() };
    let Some(theirs) = context.request(leader, &request, TIMEOUT).await? else { return Ok(None) };
    let own = digest_at(states, &[theirs.revision]).await;
    Ok(own.map(|own| (own.revision, own == theirs)))
}

fn report(context: &NodeContext, leader: NodeId, revision: Revision, is_equal: bool) {
    let problem = HealthCheck::Replicas.warning(
        format!("{} and the leader have different data", context.config.name),
        "A disk was probably reverted to a snapshot. See TANDEM-STATE-DIFFERS in the runbook.",
    );
    let problem = if is_equal { None } else { Some(problem) };
    let had_differed = context.health.report(SOURCE, problem);
    if !is_equal {
        error!(event = "TANDEM-STATE-DIFFERS", %leader, %revision, "this node and the leader have different data at the same revision");
    } else if had_differed {
        info!(%leader, %revision, "this node and the leader have the same data");
    }
}

/// Returns the digest of the first of `states` that is at one of `revisions`.
async fn digest_at(states: [Arc<State>; 2], revisions: &[Revision]) -> Option<peer::Digest> {
    let state = states
        .into_iter()
        .find(|state| state.applied() > Revision(0) && revisions.contains(&state.applied()))?;
    platform::spawn_blocking(move || peer::Digest {
        revision: state.applied(),
        sha256: state.digest(),
    })
    .await
    .ok()
}

/// Handles a [`request::Digest`].
pub async fn respond(context: &NodeContext, request: &request::Digest) -> Option<peer::Digest> {
    let revisions = if request.release == RELEASE { &request.revisions[..] } else { &[] };
    digest_at(context.store.comparable_states(), revisions).await
}
