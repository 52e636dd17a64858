//! Operators' login by RADIUS.

use super::RadiusServerConfig;
use super::problems::Problems;
use crate::{FieldError, Section};
use model::Permission;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 13,
    // The RADIUS server can log anybody in with any role.
    permissions: Permission::ALL,
    errors: |config, _| config.operator_login.errors(),
    ..Section::new("operator_login")
}];

/// A login must end within the timeout of its HTTP request.
const TOTAL_TIMEOUT_S: usize = 120;

/// Operators' login by RADIUS, for the web console, the API and `bngctl`. Every member is a client of the servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OperatorLoginConfig {
    /// Servers by name; at most 4. They are tried in name order until one responds. Without any, this login is disabled.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub servers: BTreeMap<String, RadiusServerConfig>,
    /// Seconds to wait for each server; at most 120 for all together. An approval by push notification needs about 60.
    #[schema(minimum = 2, maximum = 120)]
    pub timeout_s: u8,
    /// The first match gives the user's role. Without a match the login is refused.
    #[schema(max_items = 64)]
    pub roles: Vec<OperatorRoleConfig>,
    /// Refuse an Access-Accept without a Service-Type. Disable this only if no subscriber can have a value of `roles`.
    pub require_service_type: bool,
}

impl Default for OperatorLoginConfig {
    fn default() -> Self {
        Self {
            servers: BTreeMap::new(),
            timeout_s: 4,
            roles: Vec::new(),
            require_service_type: true,
        }
    }
}

/// Gives a role to the operators whose Access-Accept has a value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OperatorRoleConfig {
    /// The attribute's name, its number, or `26.VENDOR.NUMBER`.
    #[schema(min_length = 1, max_length = 64, example = "Mikrotik-Group")]
    pub attribute: String,
    /// Its whole text, or its number.
    #[schema(min_length = 1, max_length = 253, example = "full")]
    pub value: String,
    /// The role.
    #[schema(min_length = 1, max_length = 64, example = "engineer")]
    pub role: String,
}

impl OperatorLoginConfig {
    /// The default port of a server.
    pub const PORT: u16 = 1812;
    /// The longest that a login can take: all timeouts, a test of each silent server, and the start of the session.
    pub const LOGIN_TIME_MAX: Duration = Duration::from_secs(140);

    /// Whether operators can log in by RADIUS.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.servers.is_empty()
    }

    fn total_timeout_s(&self) -> usize {
        // The limit also applies before the first server is added.
        self.servers.len().max(1) * usize::from(self.timeout_s)
    }

    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut problems = Problems::new("operator_login");
        problems.names("servers", &self.servers, 4);
        for (name, server) in &self.servers {
            problems.require(
                server.socket(Self::PORT).is_some(),
                &["servers", name, "address"],
                "is not a unicast IP address",
            );
        }
        problems.require(
            self.total_timeout_s() <= TOTAL_TIMEOUT_S,
            &["timeout_s"],
            &format!("must be at most {TOTAL_TIMEOUT_S} s for all servers together"),
        );
        problems.into_errors()
    }
}
