//! Taking back a commit that nobody confirmed, on whichever node leads when its time comes.

use super::commit::{Plan, delete_confirm};
use super::interfaces::owner;
use super::store::ConfigStore;
use super::stored::{self, CANDIDATE, CONFIRM, Confirm};
use super::tree::Tree;
use crate::audit::{Act, Who};
use crate::version::Subject;
use api::ApiError;
use api::types::Configuration;
use gateway::clock;
use gateway::peer::NodeContext;
use gateway::settings;
use gateway::settings::document;
use ipnet::IpNet;
use model::Collection;
use raft_store::{Expect, Role, State};
use std::time::Duration;
use tracing::{error, warn};

/// How often the leader looks at the deadline.
const LOOK: Duration = Duration::from_millis(500);

/// Runs on every node: each looks whether it understands what runs, and the leader takes back what nobody has confirmed.
pub async fn watch(local: NodeContext) {
    let store = ConfigStore::new(local);
    loop {
        settings::watch(&store.local);
        clock::until(Some(clock::now() + LOOK)).await;
        if store.local.store.status().borrow().role != Role::Leader {
            continue;
        }
        match store.take_back_if_due().await {
            Ok(None) => {}
            Ok(Some(version)) => warn!(
                event = "TANDEM-CONFIG-REVERTED",
                version, "a commit was not confirmed in time and was taken back"
            ),
            // Another leader was faster, or there is none now: look again.
            Err(ApiError::Conflict { .. } | ApiError::NoLeader { .. } | ApiError::Timeout) => {}
            Err(cause) => error!(
                event = "TANDEM-CONFIG-REVERT-FAILED",
                %cause, "an unconfirmed commit could not be taken back; trying again"
            ),
        }
    }
}

/// A tree that ran once, without what belongs to members that have gone since and without addresses that are now those
/// of other members: nobody would be there to take that out.
///
/// # Errors
/// [`ApiError::Internal`] when this build cannot read the tree.
pub(super) fn as_of_today(tree: &Tree, state: &State) -> Result<Tree, ApiError> {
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
    /// Takes the waiting commit back when its deadline has passed; returns the version that came
    /// back.
    ///
    /// # Errors
    /// What the log or a data node refuses.
    pub(super) async fn take_back_if_due(&self) -> Result<Option<u64>, ApiError> {
        let state = self.local.store.state();
        let Some((waiting, revision)) =
            stored::load::<Confirm>(&state, Collection::Config, CONFIRM)?
        else {
            return Ok(None);
        };
        if self.local.store.now().0 < waiting.deadline_ms {
            return Ok(None);
        }
        let mut ops = vec![delete_confirm(Expect::Revision(revision))];
        let who = Who::system();
        if stored::version(&state) == waiting.previous_version {
            // A window in which nothing was changed.
            let act = Act::new("config.window_closed", "config/running");
            self.commit_as(&who, ops, act).await?;
            return Ok(None);
        }
        // A candidate that was begun on the commit which now goes away would bring it back.
        if state.document(Collection::Config, CANDIDATE).is_some() {
            ops.push(document::delete(Collection::Config, CANDIDATE, Expect::Any));
        }
        let comment = format!("changes since {} not confirmed in time", waiting.author);
        let back_to = Some(waiting.previous_version);
        let (tree, subject) = (as_of_today(&waiting.previous, &state)?, Subject::New);
        let plan = Plan { tree, who: &who, comment: &comment, ops, attempt: 0, subject };
        let (response, _) = self.carry_out_back_to(&state, plan, back_to).await?;
        Ok(Some(response.version))
    }
}
