//! The error of one value, with its path.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A validation error in a request body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FieldError {
    /// Path of the invalid field, such as `pools[0].gateway`.
    pub path: String,
    /// Description of the problem.
    pub message: String,
}

impl FieldError {
    /// Creates an error for the field at `path`.
    pub fn new(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self { path: path.into(), message: message.into() }
    }
}
