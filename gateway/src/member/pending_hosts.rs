//! Who waits to be let in, from whichever node has heard it.

use super::Member;
use crate::clock;
use crate::peer::Request;
use crate::peer::waiting::Waiting;
use model::GroupId;
use std::time::Duration;

/// How long the owner may take to tell its list.
const ASK_TIMEOUT: Duration = Duration::from_millis(500);

impl Member {
    /// The sources that wait in a group, as its owner hears them.
    ///
    /// # Errors
    /// Why the owner could not be asked; nobody owns the group, for one.
    pub async fn waiting(&self, group: GroupId) -> Result<Vec<Waiting>, String> {
        let state = self.local.store.state();
        let owner = state.group(group).and_then(|g| g.owner);
        match owner {
            None => Err(format!("nobody owns group {group}")),
            Some(owner) if owner == self.local.me => self.waiting_here(group),
            Some(owner) => self.local.ask(owner, &Request::Waiting { group }, ASK_TIMEOUT).await,
        }
    }

    /// This node's own list; only the owner has one.
    ///
    /// # Errors
    /// When the fence is shut here, so that nothing is heard.
    pub fn waiting_here(&self, group: GroupId) -> Result<Vec<Waiting>, String> {
        if !self.local.lease.status().borrow().open.contains_key(&group) {
            return Err(format!("this node does not serve group {group} now"));
        }
        // A former owner may have told of one that was let in just then.
        let state = self.local.store.state();
        let mut all = self.waiting.list(group, clock::now());
        all.retain(|source| state.session_by_address(source.address).is_none());
        Ok(all)
    }
}
