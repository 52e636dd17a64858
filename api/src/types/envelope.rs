//! Response envelopes and the error body.

use super::FieldError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The constant `ok`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum OkStatus {
    /// The request succeeded.
    #[default]
    Ok,
}

/// The constant `error`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ErrorStatus {
    /// The request was refused or failed.
    #[default]
    Error,
}

/// Envelope of every successful response except the login: `{"status":"ok","data":{...}}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Envelope<T> {
    /// Always `ok`.
    pub status: OkStatus,
    /// The payload. Always an object: lists appear under a named key, next to their count.
    pub data: T,
}

impl<T> Envelope<T> {
    /// Wraps a payload.
    pub fn new(data: T) -> Self {
        Self { status: OkStatus::Ok, data }
    }
}

/// Response to an action: an [`Envelope`] with a human-readable message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ActionAnswer<T> {
    /// Always `ok`.
    pub status: OkStatus,
    /// Result of the action.
    pub data: T,
    /// Human-readable description of the result.
    pub message: String,
}

/// Body of every error response. The text is repeated as `message`, `error` and `detail`, because clients of different
/// dialects expect different keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ErrorBody {
    /// Always `error`.
    pub status: ErrorStatus,
    /// Human-readable error message.
    pub message: String,
    /// Same as `message`.
    pub error: String,
    /// Same as `message`.
    pub detail: String,
    /// Stable, machine-readable error code.
    #[schema(example = "not_found")]
    pub code: String,
    /// Validation errors, if the request body was rejected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<FieldError>,
    /// With the code `forbidden`, the permission that the caller lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "subscribers:write")]
    pub permission: Option<String>,
}
