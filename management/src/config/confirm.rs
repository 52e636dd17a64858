//! Automatic rollback of unconfirmed commits, done by the node that is the leader at the deadline.

use super::commit::{Plan, delete_confirm};
use super::interfaces::owner;
use super::permissions::rollback_tree;
use super::store::ConfigStore;
use super::stored::{self, CANDIDATE, CONFIRM, Confirm, running_tree};
use super::tree::Tree;
use crate::audit::{Actor, AuditEvent};
use crate::cluster::version::Subject;
use api::ApiError;
use api::types::Configuration;
use gateway::clock;
use gateway::context::NodeContext;
use gateway::settings;
use gateway::settings::document;
use ipnet::IpNet;
use model::Collection;
use raft_store::{Expect, Role, State};
use std::time::Duration;
use tracing::{error, warn};

/// Interval at which the leader checks the deadline.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Checks that this build understands the running configuration and, on the leader, rolls back unconfirmed commits.
/// Runs on every node.
pub async fn watch(context: NodeContext) {
    let store = ConfigStore::new(context);
    loop {
        settings::watch(&store.context);
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        if store.context.store.status().borrow().role != Role::Leader {
            continue;
        }
        match store.roll_back_if_due().await {
            Ok(None) => {}
            Ok(Some(version)) => warn!(
                event = "TANDEM-CONFIG-REVERTED",
                version, "commit not confirmed in time; rolled back"
            ),
            // Another leader did it first, or there is no leader: retry at the next poll.
            Err(ApiError::Conflict { .. } | ApiError::NoLeader { .. } | ApiError::Timeout) => {}
            Err(cause) => error!(
                event = "TANDEM-CONFIG-REVERT-FAILED",
                %cause, "failed to roll back an unconfirmed commit; retrying"
            ),
        }
    }
}

/// Adapts an old tree to the current membership: drops the settings of removed members, and addresses that now belong
/// to other members. An automatic rollback has no operator to fix these.
///
/// # Errors
/// [`ApiError::Internal`] if this build cannot parse the tree.
pub(super) fn for_current_members(tree: &Tree, state: &State) -> Result<Tree, ApiError> {
    let mut config: Configuration =
        serde_json::from_value(tree.into()).map_err(settings::unreadable)?;
    let is_member = |name: &String| state.nodes().any(|node| node.name == *name);
    for group in config.groups.values_mut() {
        group.preferred.retain(is_member);
    }
    config.nodes.retain(|name, _| is_member(name));
    for (name, node) in &mut config.nodes {
        let is_free = |text: &String| {
            let net = text.parse::<IpNet>();
            net.is_ok_and(|net| owner(state, name, net.addr()).is_none())
        };
        for interface in node.interfaces.values_mut() {
            interface.addresses.retain(is_free);
        }
    }
    Tree::of(&config).map_err(settings::unreadable)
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
        // A candidate based on the rolled-back commit would reapply it.
        if state.document(Collection::Config, CANDIDATE).is_some() {
            ops.push(document::delete(Collection::Config, CANDIDATE, Expect::Any));
        }
        let comment = format!("rollback: changes by {} not confirmed in time", pending.author);
        let back_to = Some(pending.previous_version);
        let previous = rollback_tree(&pending, &running_tree(&state)?);
        let (tree, subject) = (for_current_members(&previous, &state)?, Subject::New);
        let plan = Plan { tree, actor: &actor, comment: &comment, ops, attempt: 0, subject };
        let (response, _) = self.execute_with_rollback(&state, plan, back_to).await?;
        Ok(Some(response.version))
    }
}
