//! Membership changes and leadership transfer. The leader runs them one at a time, because overlapping changes can
//! leave openraft in a joint configuration.

use super::{Inner, MemberError, RaftStatus, Role, TransferError};
use crate::net::Lane;
use crate::raft::TypeConfig;
use crate::raft::wire::proto;
use model::NodeId;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::ClientWriteResponse;
use openraft::{BasicNode, ChangeMembers};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Maximum lag, in entries, of a learner that is promoted or a follower that takes over leadership.
const LAG_MAX: u64 = 100;
/// Timeout for a change, including the wait for earlier ones.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which the leader checks for an abandoned joint configuration, which blocks all other changes.
const JOINT_CHECK_EVERY: Duration = Duration::from_millis(100);

/// An administrative operation that runs on the leader.
#[derive(Clone, Debug)]
pub(super) enum AdminOp {
    AddLearner(NodeId, SocketAddr),
    Promote(NodeId),
    Remove(NodeId),
    TransferLeader(NodeId),
}

/// The result of an [`AdminOp`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AdminOutcome {
    Done,
    NotLeader,
    Refused(String),
    Timeout,
}

impl From<AdminOutcome> for proto::AdminReply {
    fn from(outcome: AdminOutcome) -> Self {
        use proto::admin_reply::Outcome as Out;
        let (outcome, reason) = match outcome {
            AdminOutcome::Done => (Out::Done, String::new()),
            AdminOutcome::NotLeader => (Out::NotLeader, String::new()),
            AdminOutcome::Refused(reason) => (Out::Refused, reason),
            AdminOutcome::Timeout => (Out::Timeout, String::new()),
        };
        Self { outcome: outcome.into(), reason }
    }
}

impl From<proto::AdminReply> for AdminOutcome {
    fn from(reply: proto::AdminReply) -> Self {
        use proto::admin_reply::Outcome as Out;
        match reply.outcome() {
            Out::Done => Self::Done,
            Out::NotLeader => Self::NotLeader,
            Out::Refused => Self::Refused(reply.reason),
            Out::Timeout | Out::Unspecified => Self::Timeout,
        }
    }
}

impl From<AdminOutcome> for Result<(), MemberError> {
    fn from(outcome: AdminOutcome) -> Self {
        match outcome {
            AdminOutcome::Done => Ok(()),
            AdminOutcome::NotLeader => Err(MemberError::NoLeader),
            AdminOutcome::Refused(reason) => Err(MemberError::Refused(reason)),
            AdminOutcome::Timeout => Err(MemberError::Timeout),
        }
    }
}

impl From<AdminOutcome> for Result<(), TransferError> {
    fn from(outcome: AdminOutcome) -> Self {
        match outcome {
            AdminOutcome::Done => Ok(()),
            AdminOutcome::NotLeader => Err(TransferError::NoLeader),
            AdminOutcome::Refused(reason) => Err(TransferError::Refused(reason)),
            AdminOutcome::Timeout => Err(TransferError::Timeout),
        }
    }
}

fn to_proto(op: &AdminOp) -> proto::AdminRequest {
    use proto::admin_request::Op;
    let op = match op {
        AdminOp::AddLearner(node, addr) => {
            Op::AddLearner(proto::Member { id: node.0, addr: addr.to_string() })
        }
        AdminOp::Promote(node) => Op::Promote(node.0),
        AdminOp::Remove(node) => Op::Remove(node.0),
        AdminOp::TransferLeader(node) => Op::TransferLeader(node.0),
    };
    proto::AdminRequest { op: Some(op) }
}

fn from_proto(request: proto::AdminRequest) -> Result<AdminOp, String> {
    use proto::admin_request::Op;
    match request.op {
        Some(Op::AddLearner(m)) => {
            let addr = m.addr.parse().map_err(|_| format!("{:?} is not an address", m.addr))?;
            Ok(AdminOp::AddLearner(NodeId(m.id), addr))
        }
        Some(Op::Promote(node)) => Ok(AdminOp::Promote(NodeId(node))),
        Some(Op::Remove(node)) => Ok(AdminOp::Remove(NodeId(node))),
        Some(Op::TransferLeader(node)) => Ok(AdminOp::TransferLeader(NodeId(node))),
        None => Err("unknown operation".to_owned()),
    }
}

impl Inner {
    /// Runs the operation locally on the leader, or forwards it to the leader once.
    pub(super) async fn admin(&self, op: AdminOp) -> AdminOutcome {
        let until = Instant::now() + self.leader_wait();
        let Some(leader) = self.leader(until).await else { return AdminOutcome::NotLeader };
        if leader == self.node {
            return self.run_as_leader(op).await;
        }
        let Ok(mut client) = self.client(leader, Lane::Forward) else {
            return AdminOutcome::NotLeader;
        };
        match timeout(CHANGE_TIMEOUT, client.admin(to_proto(&op))).await {
            Ok(Ok(reply)) => reply.into_inner().into(),
            Ok(Err(status)) if crate::net::was_never_sent(&status) => AdminOutcome::NotLeader,
            Ok(Err(_)) | Err(_) => AdminOutcome::Timeout,
        }
    }

    pub(crate) async fn serve_admin(&self, request: proto::AdminRequest) -> AdminOutcome {
        match from_proto(request) {
            Ok(op) => self.run_as_leader(op).await,
            Err(reason) => AdminOutcome::Refused(reason),
        }
    }

    async fn run_as_leader(&self, op: AdminOp) -> AdminOutcome {
        let work = async {
            let _guard = self.admin_lock.lock().await;
            if self.status.borrow().role != Role::Leader {
                return AdminOutcome::NotLeader;
            }
            match op {
                AdminOp::AddLearner(node, addr) => self.add_learner(node, addr).await,
                AdminOp::Promote(node) => self.promote(node).await,
                AdminOp::Remove(node) => self.remove(node).await,
                AdminOp::TransferLeader(node) => self.transfer(node).await,
            }
        };
        timeout(CHANGE_TIMEOUT, work).await.unwrap_or(AdminOutcome::Timeout)
    }

    async fn add_learner(&self, node: NodeId, addr: SocketAddr) -> AdminOutcome {
        let members = self.status.borrow().membership.addresses.clone();
        let addr = addr.to_string();
        if members.get(&node).is_some_and(|known| *known == addr) {
            return AdminOutcome::Done;
        }
        if members.contains_key(&node) {
            return AdminOutcome::Refused(format!("node {node} is a member with another address"));
        }
        if members.values().any(|known| *known == addr) {
            return AdminOutcome::Refused(format!("{addr} is the address of another member"));
        }
        to_outcome(self.raft().add_learner(node.0, BasicNode::new(addr), false).await)
    }

    async fn promote(&self, node: NodeId) -> AdminOutcome {
        let status = self.status.borrow().clone();
        // In a joint configuration, the promotion is complete only if both voter sets have the node.
        if status.membership.voters.iter().all(|set| set.contains(&node)) {
            return AdminOutcome::Done;
        }
        if let Err(reason) = check_lag(&status, node) {
            return AdminOutcome::Refused(reason);
        }
        let change = ChangeMembers::AddVoterIds(BTreeSet::from([node.0]));
        to_outcome(self.raft().change_membership(change, true).await)
    }

    pub(super) async fn demote(&self, node: NodeId) -> AdminOutcome {
        if node == self.node {
            return AdminOutcome::Refused("the leader must vote".to_owned());
        }
        let work = async {
            let _guard = self.admin_lock.lock().await;
            let change = ChangeMembers::RemoveVoters(BTreeSet::from([node.0]));
            to_outcome(self.raft().change_membership(change, true).await)
        };
        timeout(CHANGE_TIMEOUT, work).await.unwrap_or(AdminOutcome::Timeout)
    }

    /// Changes a member's address.
    ///
    /// An address cannot make one node pass for another, since TLS verifies the node ID.
    pub(super) async fn set_address(&self, node: NodeId, addr: SocketAddr) -> AdminOutcome {
        let work = async {
            let _guard = self.admin_lock.lock().await;
            if !self.is_member(node) {
                return AdminOutcome::Refused(format!("node {node} is not a member"));
            }
            let change = ChangeMembers::SetNodes(BTreeMap::from([(node.0, BasicNode::new(addr))]));
            to_outcome(self.raft().change_membership(change, true).await)
        };
        timeout(CHANGE_TIMEOUT, work).await.unwrap_or(AdminOutcome::Timeout)
    }

    async fn remove(&self, node: NodeId) -> AdminOutcome {
        let membership = self.status.borrow().membership.clone();
        if !membership.addresses.contains_key(&node) {
            return AdminOutcome::Done;
        }
        let ids = BTreeSet::from([node.0]);
        let is_voter = membership.voters.iter().any(|set| set.contains(&node));
        if !is_voter {
            return to_outcome(
                self.raft().change_membership(ChangeMembers::RemoveNodes(ids), false).await,
            );
        }
        if membership.voters.iter().any(|set| set.len() <= 1) {
            return AdminOutcome::Refused(format!("node {node} is the last voter"));
        }
        to_outcome(self.raft().change_membership(ChangeMembers::RemoveVoters(ids), false).await)
    }

    async fn transfer(&self, node: NodeId) -> AdminOutcome {
        if node == self.node {
            return AdminOutcome::Done;
        }
        let status = self.status.borrow().clone();
        if !status.membership.voters.iter().any(|set| set.contains(&node)) {
            return AdminOutcome::Refused(format!("node {node} is not a voter"));
        }
        // Check the target first: openraft steps down even if the target cannot take over.
        if let Err(reason) = check_lag(&status, node) {
            return AdminOutcome::Refused(reason);
        }
        let has_quorum = status.quorum_acked_age.is_some_and(|age| age <= self.timing.election_max);
        if !has_quorum {
            return AdminOutcome::Refused("this leader has no quorum".to_owned());
        }

        if self.raft().trigger().transfer_leader(node.0).await.is_err() {
            return AdminOutcome::NotLeader;
        }
        let mut status = self.status.subscribe();
        let taken_over = status.wait_for(|s| s.leader == Some(node));
        match timeout(self.leader_wait(), taken_over).await {
            Ok(Ok(_)) => AdminOutcome::Done,
            Ok(Err(_)) | Err(_) => AdminOutcome::Timeout,
        }
    }
}

fn check_lag(status: &RaftStatus, node: NodeId) -> Result<(), String> {
    match status.peers.get(&node) {
        None => Err(format!("node {node} is not a member")),
        Some(None) => Err(format!("node {node} has not replicated any of the Raft log yet")),
        Some(Some(matched)) if matched + LAG_MAX < status.last_log => Err(format!(
            "node {node} is {} entries behind, at most {LAG_MAX} are allowed",
            status.last_log - matched
        )),
        Some(Some(_)) => Ok(()),
    }
}

type ChangeResult =
    Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

fn to_outcome(result: ChangeResult) -> AdminOutcome {
    match result {
        Ok(_) => AdminOutcome::Done,
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => AdminOutcome::NotLeader,
        Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) | RaftError::Fatal(_)) => {
            AdminOutcome::Timeout
        }
        Err(RaftError::APIError(
            e @ (ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_)),
        )) => AdminOutcome::Refused(e.to_string()),
    }
}

/// Completes a voter change that a leader failure interrupted. Otherwise the joint configuration would need two
/// majorities indefinitely.
pub(super) async fn run(inner: Arc<Inner>) {
    // Only the first of a series of failed attempts is logged.
    let mut is_first_attempt = true;
    loop {
        tokio::select! {
            () = inner.stop.cancelled() => return,
            () = tokio::time::sleep(JOINT_CHECK_EVERY) => {}
        }
        // `voters` is a list of voter sets. A joint configuration has two: the old set and the new set.
        let leads_joint_config = {
            let status = inner.status.borrow();
            status.role == Role::Leader && status.membership.voters.len() > 1
        };
        if !leads_joint_config {
            is_first_attempt = true;
            continue;
        }

        // Every voter change passes through a joint configuration. If the lock is held, this leader's own change is
        // still in progress and will leave it.
        if let Ok(_guard) = inner.admin_lock.try_lock() {
            // A change that adds no voter does nothing but leave the joint configuration. `true` is openraft's
            // `retain`: a voter that is not in the new set stays as a learner.
            let change = ChangeMembers::AddVoters(BTreeMap::new());
            let raft = inner.raft();
            let finish = timeout(CHANGE_TIMEOUT, raft.change_membership(change, true));
            let outcome = finish.await.map_or(AdminOutcome::Timeout, to_outcome);
            if matches!(outcome, AdminOutcome::Done) {
                tracing::info!("completed an interrupted voter change");
            } else if is_first_attempt {
                tracing::warn!(?outcome, "cannot complete an interrupted voter change yet");
            }
            is_first_attempt = false;
        }
    }
}
