//! The effect of a shared limit on a session.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A full limit that holds a session below its own rate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LimitedBy {
    /// The limit: the session's own, or one above it.
    pub limit: String,
    /// The rate that the session can get now, in bits per second.
    pub rate_bps: u64,
}
