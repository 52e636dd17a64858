//! The contract of the HTTP API: types, permissions, typed client. No server: `management` has that.

mod client;
mod error;
mod permission;
mod read;
pub mod table;
mod ticket;
pub mod types;

pub use client::{
    Answer, BackupDownload, Client, ClientConfig, ClientError, EventFollower, TlsTrust,
};
pub use error::ApiError;
pub use permission::{
    BuiltinRole, Permission, PermissionSet, UnknownPermission, builtin_role, builtin_roles,
    support_role,
};
pub use read::{OctetStream, ReadLevel, octets_of};
pub use table::safe_cell;
pub use ticket::{JoinTicket, TicketError};

/// The types of the domain that stand in requests and answers.
pub use model;

/// Carries the revision of an answer.
pub const REVISION_HEADER: &str = "X-Tandem-Revision";
/// Carries the caller's key for doing a write once.
pub const IDEMPOTENCY_HEADER: &str = "Idempotency-Key";
/// Carries the key of a backup that is restored.
pub const BACKUP_KEY_HEADER: &str = "Tandem-Backup-Key";
/// What the text of every API key begins with.
pub const API_KEY_MARK: &str = "tdm_";
/// How many hexadecimal digits behind the mark are the key's id.
pub const API_KEY_ID_DIGITS: usize = 16;
/// Carries the id of a request, the caller's or a new one.
pub const REQUEST_ID_HEADER: &str = "X-Request-Id";
