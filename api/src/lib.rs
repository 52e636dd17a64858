//! The contract of the HTTP API: its bodies, errors and permissions. The crate `server` implements it, and `client` calls it.

mod error;
mod read;
pub mod text;
mod ticket;
pub mod types;
pub mod url_mask;

pub use error::ApiError;
pub use model::{
    BuiltinRole, Permission, PermissionSet, UnknownPermission, builtin_role, builtin_roles,
    support_role,
};
pub use read::{ByteStream, file_stream};
pub use status::{ReadLevel, refusal, service::install_advice};
pub use text::safe_cell;
pub use ticket::{JoinTicket, TicketError};

/// Domain types used in requests and responses.
pub use model;

/// Response header with the revision that was read or written.
pub const REVISION_HEADER: &str = "X-Tandem-Revision";
/// Request header with the caller's idempotency key.
pub const IDEMPOTENCY_HEADER: &str = "Idempotency-Key";
/// Request header with the key of a backup to restore.
pub const BACKUP_KEY_HEADER: &str = "Tandem-Backup-Key";
/// Prefix of every API key.
pub const API_KEY_PREFIX: &str = "tdm_";
/// Number of hexadecimal digits after the prefix that form the key's ID.
pub const API_KEY_ID_DIGITS: usize = 16;
/// Header with the request ID, supplied by the caller or generated.
pub const REQUEST_ID_HEADER: &str = "X-Request-Id";
/// Media type of a stream with one JSON object on each line.
pub const JSON_LINES: &str = "application/x-ndjson";
