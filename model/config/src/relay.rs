//! Trusted DHCP relay agents of a pool.

use crate::FieldError;
use model::Relay;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Attachment point of a DHCP relay agent. `giaddr` can be spoofed, so the agent is identified by its port and MAC
/// address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RelayConfig {
    /// Access port with VLAN tags, as in a session's `interface`.
    #[schema(example = "port1.200")]
    pub interface: String,
    /// Source MAC address of the relay agent. Omit it only if no other host is on that port and VLAN.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "02:00:00:00:00:01")]
    pub mac: Option<String>,
}

impl RelayConfig {
    /// Converts the relay agent to the domain type.
    ///
    /// # Errors
    /// The first invalid field.
    pub(super) fn plan(&self) -> Result<Relay, FieldError> {
        let line = self
            .interface
            .parse()
            .map_err(|e: model::ParseLineError| FieldError::new("interface", e.to_string()))?;
        let mac = self.mac.as_ref().map(|mac| mac.parse()).transpose();
        let mac = mac.map_err(|e: model::ParseMacError| FieldError::new("mac", e.to_string()))?;
        Ok(Relay { line, mac })
    }
}

impl From<&Relay> for RelayConfig {
    fn from(relay: &Relay) -> Self {
        Self { interface: relay.line.to_string(), mac: relay.mac.map(|mac| mac.to_string()) }
    }
}
