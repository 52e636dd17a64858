//! PPPoE session limits, and the protobuf conversions for limits and access line identifiers.

use super::field::Field;
use super::{CommandError, proto};
use model::AgentIds;

/// Limits on concurrent PPPoE sessions, including the new one. 0 means unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionLimits {
    /// Limit per host (port, VLANs and MAC address). Reaching it always replaces the oldest session, since the host
    /// itself has reconnected.
    pub per_host: u16,
    /// Limit per access line (port and VLANs).
    pub per_line: u16,
    /// Limit per user, across all groups.
    pub per_user: u16,
    /// Whether reaching the line or user limit refuses the new session instead of replacing the oldest.
    pub deny: bool,
}

impl Default for SessionLimits {
    fn default() -> Self {
        Self { per_host: 1, per_line: 0, per_user: 0, deny: false }
    }
}

impl Field<Option<proto::SessionLimits>> for SessionLimits {
    /// Omits the default so that the encoding matches older builds.
    fn to_wire(&self) -> Option<proto::SessionLimits> {
        if *self == Self::default() {
            return None;
        }
        Some(proto::SessionLimits {
            per_host: self.per_host.into(),
            per_line: self.per_line.into(),
            per_user: self.per_user.into(),
            deny: self.deny,
        })
    }

    /// Saturates values above 16 bits. No writer produces them, and such a limit could not be reached.
    fn read(
        message: Option<proto::SessionLimits>,
        _field: &'static str,
    ) -> Result<Self, CommandError> {
        let Some(message) = message else { return Ok(Self::default()) };
        let bound = |n: u32| u16::try_from(n).unwrap_or(u16::MAX);
        Ok(Self {
            per_host: bound(message.per_host),
            per_line: bound(message.per_line),
            per_user: bound(message.per_user),
            deny: message.deny,
        })
    }
}

impl Field<Option<proto::AgentIds>> for AgentIds {
    /// Omits empty identifiers so that the encoding matches older builds.
    fn to_wire(&self) -> Option<proto::AgentIds> {
        let Self { circuit_id, remote_id, line, tunnel } = self;
        if *self == Self::default() {
            return None;
        }
        Some(proto::AgentIds {
            circuit_id: circuit_id.clone(),
            remote_id: remote_id.clone(),
            line: line.clone(),
            tunnel: tunnel.as_deref().map(|line| Box::new(line.into())),
        })
    }

    fn read(message: Option<proto::AgentIds>, _field: &'static str) -> Result<Self, CommandError> {
        let proto::AgentIds { circuit_id, remote_id, line, tunnel } = message.unwrap_or_default();
        let tunnel = tunnel.map(|line| (*line).try_into().map(Box::new)).transpose()?;
        Ok(Self { circuit_id, remote_id, line, tunnel })
    }
}
