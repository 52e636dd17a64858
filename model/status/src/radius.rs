//! The state of RADIUS servers, and what a local user gets from one.

use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use utoipa::ToSchema;

/// A RADIUS server as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RadiusServerStatus {
    /// `authentication` or `accounting`.
    #[schema(example = "authentication")]
    pub purpose: String,
    /// Server address and port.
    #[schema(example = "192.0.2.10:1812")]
    pub address: String,
    /// False after several unanswered requests, until the server responds again.
    pub up: bool,
    /// It is not down, but has sent this node no valid response yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub untested: bool,
}

/// Attributes that the RADIUS server should add to its Access-Accept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccessAccept {
    /// The user's fixed address.
    #[serde(rename = "reply:Framed-IP-Address", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub address: Option<Ipv4Addr>,
    /// Seconds until the user expires.
    #[serde(rename = "reply:Session-Timeout", skip_serializing_if = "Option::is_none")]
    pub session_timeout_s: Option<u32>,
}
