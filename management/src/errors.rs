//! Conversion of the errors of the store, the gateway and the host to API errors.

use api::ApiError;
use raft_store::{ProposeError, Refusal};
use services::Daemon;
use subscribers::pending_hosts::AllowError;

/// Converts the error of a failed proposal.
pub fn propose_error(error: &ProposeError) -> ApiError {
    match error {
        ProposeError::NoLeader { .. } => ApiError::NoLeader { retry_after_s: 1 },
        ProposeError::Timeout => ApiError::Timeout,
        ProposeError::Overloaded { .. } => ApiError::Overloaded { retry_after_s: 1 },
        ProposeError::DiskFull => ApiError::DiskFull,
        // Nothing was proposed yet; a stop after that yields a different error.
        ProposeError::Stopped => ApiError::Stopping,
    }
}

/// Converts a rejection by the state machine.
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
        | Refusal::ClusterFull
        | Refusal::SessionConflict { .. }
        | Refusal::SequenceTooOld
        | Refusal::DocumentConflict { .. }
        | Refusal::CollectionFull { .. }
        | Refusal::ApiUserConflict { .. } => ApiError::conflict(refusal.to_string()),
    }
}

/// Converts an internal error during bootstrap or join to a conflict that includes the cause. The cause is local (port
/// in use, full disk, missing interface), and the caller, who has the data directory's token, can fix it.
pub fn host_error(error: ApiError) -> ApiError {
    let ApiError::Internal { cause } = error else { return error };
    tracing::warn!(%cause, "failed to bootstrap or join a cluster");
    ApiError::conflict(format!("failed on this host: {cause}"))
}

/// Returns an internal error. The cause is logged, not sent to the client.
pub fn internal(cause: impl std::fmt::Display) -> ApiError {
    ApiError::internal(cause.to_string())
}

/// Wraps an error in stored configuration as an internal error, since only Tandem writes it.
pub fn unreadable(cause: impl std::fmt::Display) -> ApiError {
    ApiError::internal(format!("configuration: {cause}"))
}

/// Returns the error for a managed service whose package is missing.
#[must_use]
pub fn not_installed(daemon: &Daemon) -> ApiError {
    let program = daemon.program().to_owned();
    let package = daemon.tool.package.to_owned();
    ApiError::NotInstalled { program, package }
}

/// Converts the refusal to allow or block an IPoE address.
#[must_use]
pub fn not_allowed(error: AllowError) -> ApiError {
    match error {
        AllowError::NoSubscriber(address) => {
            ApiError::not_found(format!("IPoE subscriber {address}"))
        }
        AllowError::Pppoe(_) | AllowError::LeasedToOther(_) | AllowError::NoNetwork(_) => {
            ApiError::conflict(error.to_string())
        }
    }
}
