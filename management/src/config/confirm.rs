//! Automatic rollback of unconfirmed commits, done by the node that is the leader at the deadline.

use super::Amendment;
use super::commit::{Plan, delete_confirm, dry_run};
use super::interfaces::owner;
use super::permissions::rollback_tree;
use super::store::ConfigStore;
use super::stored::{self, CANDIDATE, CONFIRM, Candidate, Confirm, running_tree};
use super::tree::{self, Tree};
use crate::audit::{Actor, AuditEvent};
use crate::cluster::version::Subject;
use crate::errors::unreadable;
use api::ApiError;
use api::types::Configuration;
use api::types::config::{InterfaceAddress, path};
use api::types::problem::{Affected, HealthCheck, Problem};
use context::settings::document;
use context::{NodeContext, clock, settings};
use model::{Collection, UnixMs};
use raft_store::{DocumentOp, Expect, State};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;
use tracing::{error, warn};

const CLOCK_TOLERANCE_S: u64 = 2;
/// Interval at which the leader checks the deadline.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A rollback that has not happened this long after its deadline is reported.
const OVERDUE_MS: u64 = 30_000;
/// Maximum number of dry runs in [`keep_pools_in_use`].
const KEEP_ROUNDS_MAX: usize = 4;

/// Checks that this build understands the running configuration and, on the leader, rolls back unconfirmed commits.
/// Runs on every node.
pub async fn watch(context: NodeContext) {
    let store = ConfigStore::new(context);
    let mut logged: Option<String> = None;
    loop {
        settings::watch(&store.context);
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        if !crate::cluster::job::leads(&store.context) {
            continue;
        }
        match store.roll_back_if_due().await {
            Ok(None) => logged = None,
            Ok(Some(version)) => warn!(
                event = "TANDEM-CONFIG-REVERTED",
                version, "commit not confirmed in time; rolled back"
            ),
            // Another leader did it first, or there is no leader: retry at the next poll.
            Err(ApiError::Conflict { .. } | ApiError::NoLeader { .. } | ApiError::Timeout) => {}
            Err(cause) => {
                // The rollback is retried at every poll, so a cause is logged only when it changes.
                let text = Some(cause.to_string());
                if logged != text {
                    logged = text;
                    error!(
                        event = "TANDEM-CONFIG-REVERT-FAILED",
                        %cause, "failed to roll back an unconfirmed commit; retrying"
                    );
                }
            }
        }
    }
}

/// Adapts an old tree to the current membership: drops the settings of removed members, and addresses that now belong
/// to other members. An automatic rollback has no operator to fix these.
///
/// # Errors
/// [`ApiError::Internal`] if this build cannot parse the tree.
pub(super) fn for_current_members(tree: &Tree, state: &State) -> Result<Tree, ApiError> {
    let mut config: Configuration = serde_json::from_value(tree.into()).map_err(unreadable)?;
    let is_member = |name: &String| state.nodes().any(|node| node.name == *name);
    for group in config.groups.values_mut() {
        group.preferred.retain(is_member);
    }
    config.nodes.retain(|name, _| is_member(name));
    for (name, node) in &mut config.nodes {
        let is_free = |address: &InterfaceAddress| {
            address.get().is_some_and(|net| owner(state, name, net.addr()).is_none())
        };
        for interface in node.interfaces.values_mut() {
            interface.addresses.retain(is_free);
        }
    }
    Tree::of(&config).map_err(unreadable)
}

/// Returns the settings that a pool keeps if sessions or customers prevent its rollback: its CGNAT if that has changed, and
/// otherwise all. A new pool takes no further subscribers.
fn kept_pool(name: &str, previous: &Tree, running: &Tree) -> Option<Value> {
    let mut kept = Value::from(running.at(&["pools", name])?);
    match previous.at(&["pools", name]).map(Value::from) {
        Some(mut old) if old["nat"] != kept["nat"] => {
            old["nat"] = kept["nat"].take();
            kept = old;
        }
        Some(_) => {}
        None => kept["on_request"] = true.into(),
    }
    // The pool cannot keep referring to a plan or a pool that the rollback removes.
    kept.as_object_mut()?.retain(|key, value| match key.as_str() {
        "plan" => previous.at(&["plans", value.as_str().unwrap_or_default()]).is_some(),
        "next" => previous.at(&["pools", value.as_str().unwrap_or_default()]).is_some(),
        _ => !value.is_null(),
    });
    Some(kept)
}

/// Adapts `previous` so that pools in use do not prevent the rollback of the rest. Returns the names of those pools.
pub(super) fn keep_pools_in_use(
    previous: &mut Tree,
    running: &Tree,
    state: &State,
) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    // Keeping one pool's CGNAT may require the same of those that share it.
    for _ in 0..KEEP_ROUNDS_MAX {
        let Err(errors) = dry_run(previous, state) else { break };
        for name in state.pools().map(|pool| &pool.name) {
            let places = [format!("pools.{name}"), path(&["pools", name, "nat"])];
            let is_refused = errors.iter().any(|error| places.contains(&error.path));
            if !is_refused {
                continue;
            }
            let Some(kept) = kept_pool(name, previous, running) else { continue };
            let group = ["groups", kept["group"].as_str().unwrap_or_default()];
            // A pool needs its group, so a new group stays too. The commit reports what cannot be set.
            if previous.at(&group).is_none()
                && let Some(new) = running.at(&group)
            {
                let _ = tree::set(previous, &group, new.clone());
            }
            let _ = tree::set(previous, &["pools", name.as_str()], kept.into());
            names.insert(name.clone());
        }
    }
    names
}

/// Returns the operation that moves the candidate's edits from `running` to `restored`. Otherwise its commit would bring
/// back what is rolled back.
fn rebased_candidate(
    state: &State,
    running: &Tree,
    restored: &Tree,
) -> Result<Option<DocumentOp>, ApiError> {
    let Some(old) = stored::candidate(state) else {
        let is_unreadable = state.document(Collection::Config, CANDIDATE).is_some();
        if is_unreadable {
            return Ok(Some(document::delete(Collection::Config, CANDIDATE, Expect::Any)));
        }
        return Ok(None);
    };
    let mut new = Candidate { tree: restored.clone(), ..Candidate::clone(&old) };
    for edit in Amendment::between(running, &old.tree) {
        // It fails only if what it deletes is gone already.
        let _ = edit.apply(&mut new.tree);
    }
    let expect = stored::unchanged_since(state, CANDIDATE);
    if new.tree == *restored {
        return Ok(Some(document::delete(Collection::Config, CANDIDATE, expect)));
    }
    new.into_op(state, expect).map(Some)
}

/// A commit, or a confirmation window, that is rolled back unless an operator confirms it.
pub(crate) struct Unconfirmed {
    pub(crate) author: String,
    pub(crate) deadline: UnixMs,
    pub(crate) how_to_confirm: &'static str,
}

/// Returns what awaits confirmation.
pub(crate) fn unconfirmed(state: &State) -> Option<Unconfirmed> {
    let (pending, _) = stored::load::<Confirm>(state, Collection::Config, CONFIRM).ok()??;
    // A plain commit leaves a confirmation window open.
    let how_to_confirm = if pending.window {
        "send `POST /api/v1/config/commit-confirm/confirm`"
    } else {
        "run `bngctl config commit`"
    };
    Some(Unconfirmed {
        author: pending.author.clone(),
        deadline: UnixMs(pending.deadline_ms),
        how_to_confirm,
    })
}

/// Returns the problem if a rollback is overdue.
pub(crate) fn problem(state: &State, now: UnixMs) -> Option<Problem> {
    let pending = unconfirmed(state)?;
    if now.0 <= pending.deadline.0 + OVERDUE_MS {
        return None;
    }
    let cause = format!("The unconfirmed commit by {} cannot be rolled back", pending.author);
    let next_step = "The leader's log has the reason (TANDEM-CONFIG-REVERT-FAILED). Remove it, or correct the configuration and commit.";
    let problem = HealthCheck::Services.warning(cause, next_step).critical_if(true);
    // If the commit has cut subscribers off, another check reports whom.
    Some(problem.affecting(Affected::Nobody))
}

/// Returns whether the time to confirm a commit is over, so that the next commit is its rollback.
pub(super) fn is_rolling_back(state: &State) -> bool {
    let pending = stored::load::<Confirm>(state, Collection::Config, CONFIRM).ok().flatten();
    // The nodes' clocks may differ a little, and each node checks the commit.
    let now = state.time().max(clock::wall()).plus_secs(CLOCK_TOLERANCE_S);
    pending.is_some_and(|(pending, _)| pending.deadline_ms <= now.0)
}

impl ConfigStore {
    /// Rolls back the pending commit if its deadline has passed; returns the version that the rollback created.
    ///
    /// # Errors
    /// Fails if the Raft write fails or a data node rejects the tree.
    pub(super) async fn roll_back_if_due(&self) -> Result<Option<u64>, ApiError> {
        let state = self.context.store.state();
        let Some((pending, revision)) =
            stored::load::<Confirm>(&state, Collection::Config, CONFIRM)?
        else {
            return Ok(None);
        };
        if self.context.store.now().0 < pending.deadline_ms {
            return Ok(None);
        }
        let mut ops = vec![delete_confirm(Expect::Revision(revision))];
        let actor = Actor::system();
        if stored::version(&state) == pending.previous_version {
            // The confirmation window expired without any change.
            let audit = AuditEvent::new("config.window_closed", "config/running");
            self.commit_as(&actor, ops, audit).await?;
            return Ok(None);
        }
        let back_to = Some(pending.previous_version);
        let running = running_tree(&state)?;
        let mut tree = for_current_members(&rollback_tree(&pending, &running), &state)?;
        let mut kept = super::references::keep_names_in_use(&mut tree, &running, &state);
        kept.extend(keep_pools_in_use(&mut tree, &running, &state));
        let kept = Vec::from_iter(kept).join(", ");
        let but = if kept.is_empty() {
            String::new()
        } else {
            format!("; those in use keep changes: {kept}")
        };
        let comment = format!("rollback: changes by {} not confirmed in time{but}", pending.author);
        let subject = Subject::New;
        if let Some(op) = rebased_candidate(&state, &running, &tree)? {
            ops.push(op);
        }
        let plan = Plan {
            tree,
            actor: &actor,
            comment: &comment,
            ops,
            attempt: 0,
            subject,
            needs_confirmation: false,
        };
        let (response, _) = self.execute_with_rollback(&state, plan, back_to).await?;
        Ok(Some(response.version))
    }
}
