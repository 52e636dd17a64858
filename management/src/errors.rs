//! What callers are told when the log, or this machine, does not do what they want.

use api::ApiError;
use raft_store::{ProposeError, Refusal};

/// What becomes of a write that the log did not take.
pub fn propose_error(error: &ProposeError) -> ApiError {
    match error {
        ProposeError::NoLeader { .. } => ApiError::NoLeader { retry_after_s: 1 },
        ProposeError::Timeout => ApiError::Timeout,
        ProposeError::Overloaded { .. } => ApiError::Overloaded { retry_after_s: 1 },
        ProposeError::DiskFull => ApiError::DiskFull,
        // Nothing was proposed: after that, the error is another one.
        ProposeError::Stopped => ApiError::Stopping,
    }
}

/// What becomes of a write that the replicated state refuses.
pub fn refused(refusal: &Refusal) -> ApiError {
    match refusal {
        Refusal::UnknownSession => ApiError::not_found("subscriber"),
        Refusal::UnknownGroup => ApiError::not_found("group"),
        Refusal::UnknownPool => ApiError::not_found("pool"),
        Refusal::UnknownNode => ApiError::not_found("member"),
        Refusal::UnknownStatic => ApiError::not_found("static subscriber"),
        Refusal::UnknownBan => ApiError::not_found("ban"),
        Refusal::UnknownSubscriber | Refusal::UnknownApiUser => ApiError::not_found("user"),
        Refusal::DocumentUnknown { collection, .. } => ApiError::not_found(collection.label()),
        Refusal::InvalidToken => ApiError::Unauthorized,
        Refusal::AlreadyBootstrapped => ApiError::AlreadyInitialised,
        Refusal::NotBootstrapped => ApiError::NotInitialised,
        Refusal::Invalid(message) => ApiError::invalid("", message.clone()),
        Refusal::StaleEpoch { .. }
        | Refusal::PoolExhausted { .. }
        | Refusal::NatExhausted { .. }
        | Refusal::AddressTaken
        | Refusal::AddressOutsidePool
        | Refusal::SessionIdTaken
        | Refusal::NotADataNode
        | Refusal::LevelTooLow
        | Refusal::InUse(_)
        | Refusal::BoundElsewhere
        | Refusal::TooManySessions
        | Refusal::SessionConflict { .. }
        | Refusal::SequenceTooOld
        | Refusal::DocumentConflict { .. }
        | Refusal::CollectionFull { .. }
        | Refusal::ApiUserConflict { .. } => ApiError::conflict(refusal.to_string()),
    }
}

/// Why this node could not found or enter a cluster. Whatever is wrong then is the machine's: a port in use, a full disk, an interface that is
/// missing. Who asks has the token of the data directory, and can mend it.
pub fn refused_here(error: ApiError) -> ApiError {
    let ApiError::Internal { cause } = error else { return error };
    tracing::warn!(%cause, "this node could not found or enter a cluster");
    ApiError::conflict(format!("this machine does not allow it: {cause}"))
}

/// A fault of this node; the cause goes to the log.
pub fn internal(cause: impl std::fmt::Display) -> ApiError {
    ApiError::internal(cause.to_string())
}
