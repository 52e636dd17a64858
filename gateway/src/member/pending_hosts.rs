//! Lists the hosts awaiting admission, querying the group's active node if needed.

use super::Member;
use context::clock;
use context::peer::pending_hosts::PendingHost;
use context::peer::{RequestError, request};
use model::GroupId;
use std::time::Duration;

/// Timeout for the active node's response.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// A failure to list a group's pending hosts.
#[derive(Debug, thiserror::Error)]
pub enum PendingHostsError {
    /// The group has no active node.
    #[error("group {0} has no active node")]
    NoOwner(GroupId),
    /// The group's fence is closed on this node.
    #[error("this node does not serve group {0} now")]
    NotOwner(GroupId),
    /// The request to the active node failed.
    #[error(transparent)]
    Request(RequestError),
}

impl Member {
    /// Returns a group's pending hosts, as seen by its active node.
    ///
    /// # Errors
    /// The group has no active node, or that node did not respond.
    pub async fn pending_hosts(
        &self,
        group: GroupId,
    ) -> Result<Vec<PendingHost>, PendingHostsError> {
        let state = self.context.store.state();
        let owner = state.group(group).and_then(|g| g.owner);
        match owner {
            None => Err(PendingHostsError::NoOwner(group)),
            Some(owner) if owner == self.context.me => self.local_pending_hosts(group),
            Some(owner) => {
                let request = request::PendingHosts { group };
                let response = self.context.request(owner, &request, REQUEST_TIMEOUT).await;
                response.map_err(PendingHostsError::Request)
            }
        }
    }

    /// Returns this node's own list of pending hosts. Only the active node has one.
    ///
    /// # Errors
    /// The group's fence is closed on this node.
    pub fn local_pending_hosts(
        &self,
        group: GroupId,
    ) -> Result<Vec<PendingHost>, PendingHostsError> {
        if !self.context.lease.status().borrow().open.contains_key(&group) {
            return Err(PendingHostsError::NotOwner(group));
        }
        // A previous owner may have reported a host that has been admitted since.
        let state = self.context.store.state();
        let mut all = self.pending_hosts.list(group, clock::now());
        all.retain(|source| state.session_by_address(source.address).is_none());
        Ok(all)
    }
}
