//! The consistency level of a read.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Consistency level of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ReadLevel {
    /// Reads the state that this node has applied; may be stale.
    Local,
    /// Includes everything committed before the request.
    #[default]
    Linearizable,
}
