//! Protobuf conversions for Raft messages. Input is validated: a missing required field is an error, not a default.

use super::{
    CommittedLeaderId, LogEntry, LogId, LogPayload, Membership, Payload, StoredMembership, Vote,
};
use openraft::raft::{AppendEntriesRequest, AppendError, VoteRequest, VoteResponse};
use openraft::vote::RaftLeaderId as _;
use openraft::{BasicNode, EntryPayload};
use std::collections::{BTreeMap, BTreeSet};

/// Generated from `proto/raft.proto`.
pub(crate) mod proto {
    #![allow(
        clippy::all,
        clippy::too_many_lines,
        missing_docs,
        unreachable_pub,
        reason = "generated code: its documentation is the .proto file"
    )]

    include!("../../proto/generated/tandem.raft.v1.rs");
}

pub(crate) type AppendResult = openraft::raft::AppendResult<super::TypeConfig>;

/// A message is incomplete or inconsistent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    #[error("the message has no {0}")]
    Missing(&'static str),
    #[error("membership: {0}")]
    Membership(String),
    #[error("message: {0}")]
    Decode(#[from] prost::DecodeError),
}

pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId { leader_id: CommittedLeaderId { term }, index }
}

impl From<LogId> for proto::LogId {
    fn from(id: LogId) -> Self {
        Self { term: id.leader_id.term, index: id.index }
    }
}

impl From<proto::LogId> for LogId {
    fn from(id: proto::LogId) -> Self {
        log_id(id.term, id.index)
    }
}

impl From<Vote> for proto::Vote {
    fn from(vote: Vote) -> Self {
        let leader = vote.leader_id;
        Self { term: leader.term, node: leader.voted_for, committed: vote.committed }
    }
}

impl From<proto::Vote> for Vote {
    fn from(vote: proto::Vote) -> Self {
        let leader_id = super::LeaderId::new(vote.term, vote.node);
        Self { leader_id, committed: vote.committed }
    }
}

pub(crate) fn need_vote(vote: Option<proto::Vote>) -> Result<Vote, WireError> {
    vote.map(Into::into).ok_or(WireError::Missing("vote"))
}

fn voter_set(voters: &BTreeSet<u64>) -> proto::VoterSet {
    proto::VoterSet { ids: voters.iter().copied().collect() }
}

impl From<&Membership> for proto::Membership {
    fn from(m: &Membership) -> Self {
        Self {
            configs: m.get_joint_config().iter().map(voter_set).collect(),
            members: m
                .nodes()
                .map(|(id, node)| proto::Member { id: *id, addr: node.addr.clone() })
                .collect(),
        }
    }
}

impl TryFrom<proto::Membership> for Membership {
    type Error = WireError;

    fn try_from(m: proto::Membership) -> Result<Self, WireError> {
        // The empty membership, as in a backup, has no voters to validate.
        if m.configs.is_empty() && m.members.is_empty() {
            return Ok(Self::default());
        }
        let nodes: BTreeMap<u64, BasicNode> =
            m.members.into_iter().map(|n| (n.id, BasicNode::new(n.addr))).collect();
        let configs = m.configs.into_iter().map(|set| set.ids.into_iter().collect()).collect();
        Self::new(configs, nodes).map_err(|e| WireError::Membership(e.to_string()))
    }
}

impl From<&StoredMembership> for proto::StoredMembership {
    fn from(m: &StoredMembership) -> Self {
        Self { id: m.log_id().map(Into::into), membership: Some(m.membership().into()) }
    }
}

impl TryFrom<proto::StoredMembership> for StoredMembership {
    type Error = WireError;

    fn try_from(m: proto::StoredMembership) -> Result<Self, WireError> {
        let membership = m.membership.ok_or(WireError::Missing("membership"))?.try_into()?;
        Ok(Self::new(m.id.map(Into::into), membership))
    }
}

impl From<LogEntry> for proto::LogEntry {
    fn from(entry: LogEntry) -> Self {
        let payload = match entry.payload {
            EntryPayload::Blank => None,
            EntryPayload::Normal(Payload(bytes)) => {
                Some(proto::log_entry::Payload::Normal(bytes.to_vec()))
            }
            EntryPayload::Membership(m) => Some(proto::log_entry::Payload::Membership((&m).into())),
        };
        Self { id: Some(entry.log_id.into()), payload }
    }
}

impl proto::LogEntry {
    /// Converts to an openraft entry. `TryFrom` would conflict with openraft's blanket conversion.
    pub(crate) fn into_entry(self) -> Result<LogEntry, WireError> {
        let log_id = self.id.ok_or(WireError::Missing("log id"))?.into();
        let payload = match self.payload {
            None => LogPayload::Blank,
            Some(proto::log_entry::Payload::Normal(bytes)) => {
                LogPayload::Normal(Payload(bytes.into()))
            }
            Some(proto::log_entry::Payload::Membership(m)) => LogPayload::Membership(m.try_into()?),
        };
        Ok(LogEntry { log_id, payload })
    }
}

impl From<AppendEntriesRequest<super::TypeConfig>> for proto::AppendRequest {
    fn from(request: AppendEntriesRequest<super::TypeConfig>) -> Self {
        Self {
            vote: Some(request.vote.into()),
            prev: request.prev_log_id.map(Into::into),
            entries: request.entries.into_iter().map(Into::into).collect(),
            commit: request.leader_commit.map(Into::into),
            ..Self::default()
        }
    }
}

impl TryFrom<proto::AppendRequest> for AppendEntriesRequest<super::TypeConfig> {
    type Error = WireError;

    fn try_from(request: proto::AppendRequest) -> Result<Self, WireError> {
        Ok(Self {
            vote: need_vote(request.vote)?,
            prev_log_id: request.prev.map(Into::into),
            entries: request
                .entries
                .into_iter()
                .map(proto::LogEntry::into_entry)
                .collect::<Result<_, _>>()?,
            leader_commit: request.commit.map(Into::into),
        })
    }
}

#[expect(clippy::needless_pass_by_value, reason = "passed to map")]
pub(crate) fn append_reply(result: AppendResult) -> proto::AppendReply {
    use proto::append_reply::Result as R;
    let result = match result {
        Ok(id) => R::Matched(proto::Matched { id: id.map(Into::into) }),
        // Without the hint, the leader finds the matching entry by a binary search.
        Err(AppendError::Conflict { log_id, hint: _ }) => R::Conflict(log_id.into()),
        Err(AppendError::HigherVote(vote)) => R::HigherVote(vote.into()),
    };
    proto::AppendReply { result: Some(result) }
}

pub(crate) fn append_result(reply: proto::AppendReply) -> Result<AppendResult, WireError> {
    use proto::append_reply::Result as R;
    Ok(match reply.result.ok_or(WireError::Missing("result"))? {
        R::Matched(m) => Ok(m.id.map(Into::into)),
        R::Conflict(id) => Err(AppendError::Conflict { log_id: id.into(), hint: None }),
        R::HigherVote(vote) => Err(AppendError::HigherVote(vote.into())),
    })
}

impl From<VoteRequest<super::TypeConfig>> for proto::VoteRequest {
    fn from(request: VoteRequest<super::TypeConfig>) -> Self {
        Self {
            vote: Some(request.vote.into()),
            last: request.last_log_id.map(Into::into),
            leadership_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

impl proto::VoteRequest {
    /// Converts the request for a voter whose current vote is `own`.
    ///
    /// A voter ignores its leader's lease only for an election that this very leader has asked for. The wire does not
    /// name that leader, but it led the term before the candidate's, and a term has only one leader.
    pub(crate) fn into_request(
        self,
        own: Vote,
    ) -> Result<VoteRequest<super::TypeConfig>, WireError> {
        let vote = need_vote(self.vote)?;
        let mut request = VoteRequest::new(vote, self.last.map(Into::into));
        let follows_own_term = vote.leader_id.term.checked_sub(1) == Some(own.leader_id.term);
        if self.leadership_transfer && follows_own_term {
            request.leadership_transfer_from = Some(own);
        }
        Ok(request)
    }
}

impl From<VoteResponse<super::TypeConfig>> for proto::VoteReply {
    fn from(reply: VoteResponse<super::TypeConfig>) -> Self {
        Self {
            vote: Some(reply.vote.into()),
            granted: reply.vote_granted,
            last: reply.last_log_id.map(Into::into),
        }
    }
}

impl TryFrom<proto::VoteReply> for VoteResponse<super::TypeConfig> {
    type Error = WireError;

    fn try_from(reply: proto::VoteReply) -> Result<Self, WireError> {
        let vote = need_vote(reply.vote)?;
        Ok(Self::new(vote, reply.last.map(Into::into), reply.granted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message as _;
    use std::assert_matches;

    #[test]
    fn a_transfer_overrides_only_the_lease_of_the_leader_that_asked_for_it() {
        let leader = Vote::new_committed(3, 1);
        let ordinary = VoteRequest::new(Vote::new(4, 2), None);
        let transfer = VoteRequest { leadership_transfer_from: Some(leader), ..ordinary.clone() };
        let received = |sent: &VoteRequest<_>, own| {
            proto::VoteRequest::from(sent.clone()).into_request(own).unwrap()
        };
        assert_eq!(received(&transfer, leader), transfer);
        assert_eq!(received(&ordinary, leader), ordinary);
        // The request was delayed, or this voter has missed a term.
        for other_leader in [Vote::new_committed(4, 3), Vote::new_committed(2, 3)] {
            assert_eq!(received(&transfer, other_leader), ordinary);
        }
    }

    #[test]
    fn an_append_request_round_trips() {
        let voters = BTreeSet::from([1, 2, 3]);
        let nodes: BTreeMap<u64, BasicNode> =
            (1..=4).map(|n| (n, BasicNode::new(format!("10.0.0.{n}:7000")))).collect();
        let joint = Membership::new(vec![voters, BTreeSet::from([1, 2, 4])], nodes).unwrap();
        let entries: Vec<LogEntry> = vec![
            LogEntry { log_id: log_id(2, 5), payload: LogPayload::Blank },
            LogEntry {
                log_id: log_id(3, 6),
                payload: LogPayload::Normal(Payload(b"bytes".as_slice().into())),
            },
            LogEntry { log_id: log_id(3, 7), payload: LogPayload::Membership(joint) },
        ];
        let request = AppendEntriesRequest::<super::super::TypeConfig> {
            vote: Vote::new_committed(3, 1),
            prev_log_id: Some(log_id(2, 4)),
            entries: entries.clone(),
            leader_commit: None,
        };
        let bytes = proto::AppendRequest::from(request.clone()).encode_to_vec();
        let back: AppendEntriesRequest<_> =
            proto::AppendRequest::decode(bytes.as_slice()).unwrap().try_into().unwrap();
        assert_eq!(back.vote, request.vote);
        assert_eq!(back.prev_log_id, request.prev_log_id);
        assert_eq!(back.leader_commit, None);
        assert_eq!(format!("{:?}", back.entries), format!("{entries:?}"));
    }

    #[test]
    fn an_incomplete_message_is_rejected() {
        let empty = proto::AppendRequest::default();
        let refused = AppendEntriesRequest::try_from(empty).unwrap_err();
        assert_eq!(refused, WireError::Missing("vote"));
        let unknown_voter = proto::Membership {
            configs: vec![proto::VoterSet { ids: vec![1, 2] }],
            members: vec![proto::Member { id: 1, addr: String::new() }],
        };
        assert_matches!(Membership::try_from(unknown_voter), Err(WireError::Membership(_)));
        assert!(append_result(proto::AppendReply::default()).is_err());
    }
}
