//! Protobuf conversions for replies.

use super::super::document::collection;
use super::super::proto::{self, op_reply, reply};
use super::super::{CommandError, OpReply, Refusal, Reply};
use super::{decode_all, encode_all};
use model::{Collection, Epoch, GroupId, NodeId, Revision};
use std::sync::Arc;

impl From<&Reply> for proto::Reply {
    fn from(reply: &Reply) -> Self {
        let kind = match reply {
            Reply::Done => reply::Kind::Done(proto::Done {}),
            Reply::Acquired { group, owner, epoch, previous } => {
                reply::Kind::Acquired(proto::Acquired {
                    group: group.0,
                    owner: owner.0,
                    epoch: epoch.0,
                    previous: previous.map(|id| id.0),
                })
            }
            Reply::Sessions(replies) => {
                reply::Kind::Sessions(proto::SessionReplies { replies: encode_all(replies) })
            }
            Reply::NodeId(id) => reply::Kind::NodeId(id.0),
            Reply::Documents { keys } => {
                reply::Kind::Documents(proto::DocumentReplies { keys: keys.clone() })
            }
            Reply::Refused(refusal) => reply::Kind::Refused(refusal.into()),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<proto::Reply> for Reply {
    type Error = CommandError;

    fn try_from(reply: proto::Reply) -> Result<Self, CommandError> {
        let kind = reply.kind.ok_or(CommandError::UnknownVariant("reply"))?;
        Ok(match kind {
            reply::Kind::Done(proto::Done {}) => Self::Done,
            reply::Kind::Acquired(acquired) => Self::Acquired {
                group: GroupId(acquired.group),
                owner: NodeId(acquired.owner),
                epoch: Epoch(acquired.epoch),
                previous: acquired.previous.map(NodeId),
            },
            reply::Kind::Sessions(proto::SessionReplies { replies }) => {
                Self::Sessions(decode_all(replies)?)
            }
            reply::Kind::NodeId(id) => Self::NodeId(NodeId(id)),
            reply::Kind::Documents(proto::DocumentReplies { keys }) => Self::Documents { keys },
            reply::Kind::Refused(refusal) => Self::Refused(refusal.try_into()?),
        })
    }
}

impl From<&OpReply> for proto::OpReply {
    fn from(reply: &OpReply) -> Self {
        let kind = match reply {
            OpReply::Session(session) => op_reply::Kind::Session((&**session).into()),
            OpReply::Done => op_reply::Kind::Done(proto::Done {}),
            OpReply::Refused(refusal) => op_reply::Kind::Refused(refusal.into()),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<proto::OpReply> for OpReply {
    type Error = CommandError;

    fn try_from(reply: proto::OpReply) -> Result<Self, CommandError> {
        let kind = reply.kind.ok_or(CommandError::UnknownVariant("op_reply"))?;
        Ok(match kind {
            op_reply::Kind::Session(session) => Self::Session(Arc::new(session.try_into()?)),
            op_reply::Kind::Done(proto::Done {}) => Self::Done,
            op_reply::Kind::Refused(refusal) => Self::Refused(refusal.try_into()?),
        })
    }
}

impl From<&Refusal> for proto::Refusal {
    fn from(refusal: &Refusal) -> Self {
        use proto::RefusalKind as K;

        // All refusals share one message. Its kind decides what the number, the text and the revision mean; 0 and ""
        // fill the fields that a kind does not use. In a conflict, `modified` is the object's current revision (the log
        // index of its last change), or `None` if the object does not exist.
        let mut modified = None;
        let (kind, number, text) = match refusal {
            Refusal::StaleEpoch { current } => (K::StaleEpoch, current.0, ""),
            Refusal::PoolExhausted { pool } => (K::PoolExhausted, 0, pool.as_str()),
            Refusal::NatExhausted { pool } => (K::NatExhausted, 0, pool.as_str()),
            Refusal::AddressTaken => (K::AddressTaken, 0, ""),
            Refusal::AddressOutsidePool => (K::AddressOutsidePool, 0, ""),
            Refusal::SessionIdTaken => (K::SessionIdTaken, 0, ""),
            Refusal::UnknownSession => (K::UnknownSession, 0, ""),
            Refusal::UnknownGroup => (K::UnknownGroup, 0, ""),
            Refusal::UnknownPool => (K::UnknownPool, 0, ""),
            Refusal::UnknownNode => (K::UnknownNode, 0, ""),
            Refusal::UnknownSubscriber => (K::UnknownSubscriber, 0, ""),
            Refusal::UnknownApiUser => (K::UnknownApiUser, 0, ""),
            Refusal::AlreadyBootstrapped => (K::AlreadyBootstrapped, 0, ""),
            Refusal::NotBootstrapped => (K::NotBootstrapped, 0, ""),
            Refusal::InvalidToken => (K::InvalidToken, 0, ""),
            Refusal::NotADataNode => (K::NotADataNode, 0, ""),
            Refusal::LevelTooLow => (K::LevelTooLow, 0, ""),
            Refusal::InUse(by) => (K::InUse, 0, by.as_str()),
            Refusal::SequenceTooOld => (K::SequenceTooOld, 0, ""),
            Refusal::Invalid(why) => (K::Invalid, 0, why.as_str()),
            Refusal::DocumentConflict { collection, key, revision } => {
                modified = revision.map(|revision| revision.0);
                (K::DocumentConflict, collection.number().into(), key.as_str())
            }
            Refusal::DocumentUnknown { collection, key } => {
                (K::DocumentUnknown, collection.number().into(), key.as_str())
            }
            Refusal::CollectionFull { collection } => {
                (K::CollectionFull, collection.number().into(), "")
            }
            Refusal::ApiUserConflict { revision } => {
                modified = revision.map(|revision| revision.0);
                (K::ApiUserConflict, 0, "")
            }
            Refusal::UnknownStatic => (K::UnknownStatic, 0, ""),
            Refusal::UnknownBan => (K::UnknownBan, 0, ""),
            Refusal::BoundElsewhere => (K::BoundElsewhere, 0, ""),
            Refusal::TooManySessions => (K::TooManySessions, 0, ""),
            Refusal::ClusterFull => (K::ClusterFull, 0, ""),
            Refusal::SessionConflict { revision } => {
                modified = Some(revision.0);
                (K::SessionConflict, 0, "")
            }
        };
        Self { kind: kind.into(), number, text: text.to_owned(), revision: modified }
    }
}

/// Decodes the collection that a refusal carries in its `number` field.
fn refused_collection(value: u64) -> Result<Collection, CommandError> {
    let field = "refusal.number";
    let number = u32::try_from(value).map_err(|_| CommandError::OutOfRange { field, value })?;
    collection(number, field)
}

impl TryFrom<proto::Refusal> for Refusal {
    type Error = CommandError;

    fn try_from(refusal: proto::Refusal) -> Result<Self, CommandError> {
        use proto::RefusalKind as K;
        let proto::Refusal { kind: number, number: value, text, revision } = refusal;
        let unknown = CommandError::UnknownNumber { field: "refusal.kind", number };
        let kind = K::try_from(number).map_err(|_| unknown.clone())?;

        Ok(match kind {
            // This is protobuf's default for a missing field, and no refusal is encoded with it.
            K::Unspecified => return Err(unknown),
            K::StaleEpoch => Self::StaleEpoch { current: Epoch(value) },
            K::PoolExhausted => Self::PoolExhausted { pool: text },
            K::NatExhausted => Self::NatExhausted { pool: text },
            K::AddressTaken => Self::AddressTaken,
            K::AddressOutsidePool => Self::AddressOutsidePool,
            K::SessionIdTaken => Self::SessionIdTaken,
            K::UnknownSession => Self::UnknownSession,
            K::UnknownGroup => Self::UnknownGroup,
            K::UnknownPool => Self::UnknownPool,
            K::UnknownNode => Self::UnknownNode,
            K::UnknownSubscriber => Self::UnknownSubscriber,
            K::UnknownApiUser => Self::UnknownApiUser,
            K::AlreadyBootstrapped => Self::AlreadyBootstrapped,
            K::NotBootstrapped => Self::NotBootstrapped,
            K::InvalidToken => Self::InvalidToken,
            K::NotADataNode => Self::NotADataNode,
            K::LevelTooLow => Self::LevelTooLow,
            K::InUse => Self::InUse(text),
            K::SequenceTooOld => Self::SequenceTooOld,
            K::Invalid => Self::Invalid(text),
            K::DocumentConflict => Self::DocumentConflict {
                collection: refused_collection(value)?,
                key: text,
                revision: revision.map(Revision),
            },
            K::DocumentUnknown => {
                Self::DocumentUnknown { collection: refused_collection(value)?, key: text }
            }
            K::CollectionFull => Self::CollectionFull { collection: refused_collection(value)? },
            K::ApiUserConflict => Self::ApiUserConflict { revision: revision.map(Revision) },
            K::UnknownStatic => Self::UnknownStatic,
            K::UnknownBan => Self::UnknownBan,
            K::BoundElsewhere => Self::BoundElsewhere,
            K::TooManySessions => Self::TooManySessions,
            K::ClusterFull => Self::ClusterFull,
            K::SessionConflict => {
                // The field is optional only for the other kinds; the encoder always sets it for this one.
                Self::SessionConflict { revision: Revision(revision.unwrap_or_default()) }
            }
        })
    }
}
