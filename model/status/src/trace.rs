//! Troubleshooting of one subscriber: login traces, packet captures and RADIUS test logins.

use config::FieldError;
use model::Secret;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;
use utoipa::ToSchema;

/// Allowed duration of a trace or capture, in seconds.
pub const SECONDS: RangeInclusive<u32> = 1..=3600;
/// Maximum length of a subscriber's name, that of User-Name.
const NAME_BYTES_MAX: usize = 253;

fn range_error(field: &str, value: u32, range: &RangeInclusive<u32>) -> Option<FieldError> {
    if range.contains(&value) {
        return None;
    }
    Some(FieldError::new(field, format!("must be {} to {}", range.start(), range.end())))
}

fn name_error(field: &str, name: &str) -> Option<FieldError> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) {
        return None;
    }
    Some(FieldError::new(field, format!("must be 1 to {NAME_BYTES_MAX} bytes long")))
}

/// Starts a trace of a subscriber's logins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TraceRequest {
    /// A username or MAC address, online or not, or the IPv4 address of a session.
    #[schema(example = "alice@example.net")]
    pub name: String,
    /// Duration; default 300.
    #[serde(default = "TraceRequest::default_seconds")]
    #[schema(minimum = 1, maximum = 3600, example = 1)]
    pub seconds: u32,
}

impl TraceRequest {
    /// A trace ends after this many events.
    pub const EVENTS_MAX: usize = 10_000;

    /// Returns the default duration.
    #[must_use]
    pub const fn default_seconds() -> u32 {
        300
    }

    /// Returns the validation errors.
    #[must_use]
    pub fn errors(&self) -> Vec<FieldError> {
        let errors =
            [name_error("name", &self.name), range_error("seconds", self.seconds, &SECONDS)];
        errors.into_iter().flatten().collect()
    }
}

/// The direction of a message, as the node sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Direction {
    /// Received from the subscriber or from a RADIUS server.
    In,
    /// Sent by the node.
    Out,
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::In => "in",
            Self::Out => "out",
        })
    }
}

/// One step of a login.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TraceEvent {
    /// Time (Unix milliseconds).
    pub at_ms: u64,
    /// The node that handled it.
    pub node: String,
    /// Null for a decision of the node.
    pub direction: Option<Direction>,
    /// The protocol; `session` for a decision, or `trace` for a remark about the trace itself.
    #[schema(example = "LCP")]
    pub protocol: String,
    /// The subscriber's port, VLANs and MAC address, or the RADIUS server's address.
    pub peer: String,
    /// The message with its options or attributes. Secrets are masked.
    #[schema(example = "Configure-Request id 1: MRU 1492")]
    pub message: String,
}

/// Starts a capture of a subscriber's frames on the access port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CaptureRequest {
    /// A username or MAC address, online or not, or the IPv4 address of a session.
    #[schema(example = "alice@example.net")]
    pub name: String,
    /// Duration; default 60.
    #[serde(default = "CaptureRequest::default_seconds")]
    #[schema(minimum = 1, maximum = 3600, example = 1)]
    pub seconds: u32,
    /// Stop at this size, in MB; default 100.
    #[serde(default = "CaptureRequest::default_megabytes")]
    #[schema(minimum = 1, maximum = 1000)]
    pub megabytes: u32,
    /// Bytes to keep of each frame; default 1600.
    #[serde(default = "CaptureRequest::default_snap_bytes")]
    #[schema(minimum = 64, maximum = 1600)]
    pub snap_bytes: u32,
}

impl CaptureRequest {
    /// Returns the default duration.
    #[must_use]
    pub const fn default_seconds() -> u32 {
        60
    }

    /// Returns the default size limit.
    #[must_use]
    pub const fn default_megabytes() -> u32 {
        100
    }

    /// Returns the default and maximum of `snap_bytes`.
    #[must_use]
    pub const fn default_snap_bytes() -> u32 {
        1600
    }

    /// Returns the validation errors.
    #[must_use]
    pub fn errors(&self) -> Vec<FieldError> {
        let errors = [
            name_error("name", &self.name),
            range_error("seconds", self.seconds, &SECONDS),
            range_error("megabytes", self.megabytes, &(1..=1000)),
            range_error("snap_bytes", self.snap_bytes, &(64..=Self::default_snap_bytes())),
        ];
        errors.into_iter().flatten().collect()
    }
}

/// A test login at a RADIUS server, with PAP. It creates no session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RadiusTestRequest {
    /// The server's name in the configuration; default: the first.
    #[serde(default)]
    pub server: Option<String>,
    /// User-Name.
    #[schema(example = "alice@example.net")]
    pub username: String,
    /// User-Password.
    #[schema(value_type = String, format = Password, example = "secret")]
    pub password: Secret,
}

impl RadiusTestRequest {
    /// Returns the validation errors.
    #[must_use]
    pub fn errors(&self) -> Vec<FieldError> {
        name_error("username", &self.username).into_iter().collect()
    }
}

/// How a test login ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RadiusTestOutcome {
    /// Access-Accept.
    Accepted,
    /// Access-Reject.
    Rejected,
    /// No valid response.
    NoResponse,
}

/// Result of a test login.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RadiusTest {
    /// The outcome.
    pub outcome: RadiusTestOutcome,
    /// The outcome in words, and what to check or change.
    pub remarks: Vec<String>,
    /// The packets that were sent and received.
    pub exchange: Vec<TraceEvent>,
}
