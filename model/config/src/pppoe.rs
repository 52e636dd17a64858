//! PPPoE and PPP configuration.

use super::is_default;
use crate::{FieldError, Section};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] =
    &[Section { errors: |config, _| config.pppoe.errors(), ..Section::new("pppoe") }];

/// PPPoE and PPP settings for all groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PppoeConfig {
    /// Seconds between LCP Echo-Requests to an idle peer; 0 disables them.
    #[schema(maximum = 3600)]
    pub lcp_echo_interval: u32,
    /// Number of unanswered Echo-Requests after which the session is terminated.
    #[schema(minimum = 1, maximum = 100)]
    pub lcp_echo_failure: u8,
    /// Authentication protocols in order of preference. The first is proposed; the others are fallbacks for clients
    /// that reject it.
    #[schema(min_items = 1, max_items = 3)]
    #[serde(skip_serializing_if = "is_default_auth")]
    pub auth: Vec<PppAuth>,
    /// Service-Names to offer. If empty, any name is accepted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 16)]
    pub services: Vec<String>,
    /// Reject clients that send an empty Service-Name.
    #[serde(skip_serializing_if = "is_default")]
    pub refuse_blank_service: bool,
    /// Maximum PPP payload in bytes for clients that request more than 1492 (PPP-Max-Payload, RFC 4638). Also limited
    /// by the MTU of the access ports.
    #[serde(skip_serializing_if = "is_default_payload")]
    #[schema(minimum = 1492, maximum = 1500)]
    pub max_payload: u16,
    /// The largest MTU and MRU of new sessions, for an access network that cannot carry 1492 bytes.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(minimum = 576, maximum = 1500)]
    pub mtu: Option<u16>,
    /// PADI rate limits.
    #[serde(skip_serializing_if = "is_default")]
    pub calls: CallLimits,
    /// Session limits.
    #[serde(skip_serializing_if = "is_default")]
    pub sessions: SessionBounds,
    /// MAC address filter.
    #[serde(skip_serializing_if = "is_default")]
    pub hosts: HostLists,
    /// PADO delay by session count, to balance subscribers between clusters on the same access network. List the steps
    /// in ascending order of `sessions`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 16)]
    pub pado_delay: Vec<PadoDelay>,
}

/// PPP payload on an Ethernet with an MTU of 1508 bytes.
const MAX_PAYLOAD: u16 = 1500;

fn is_default_payload(octets: &u16) -> bool {
    *octets == MAX_PAYLOAD
}

impl Default for PppoeConfig {
    fn default() -> Self {
        Self {
            lcp_echo_interval: 30,
            lcp_echo_failure: 3,
            auth: vec![PppAuth::ChapMd5, PppAuth::MsChapV2, PppAuth::Pap],
            services: Vec::new(),
            refuse_blank_service: false,
            max_payload: MAX_PAYLOAD,
            mtu: None,
            calls: CallLimits::default(),
            sessions: SessionBounds::default(),
            hosts: HostLists::default(),
            pado_delay: Vec::new(),
        }
    }
}

/// A PPP authentication protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PppAuth {
    /// CHAP with MD5, RFC 1994.
    ChapMd5,
    /// MS-CHAPv2, RFC 2759.
    #[serde(rename = "ms-chapv2")]
    MsChapV2,
    /// PAP (clear-text password), RFC 1334.
    Pap,
}

/// The default is not serialised, because nodes on an older build do not know this key.
fn is_default_auth(auth: &[PppAuth]) -> bool {
    auth == PppoeConfig::default().auth
}

/// PADI rate limits, per second. Excess PADIs are dropped and the client retries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CallLimits {
    /// PADIs per second per MAC address.
    #[schema(minimum = 1, maximum = 255)]
    pub per_host: u8,
    /// PADIs per second per VLAN; unlimited if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 100_000)]
    pub per_vlan: Option<u32>,
    /// PADIs per second per access port; bursts of twice this number are allowed.
    #[schema(minimum = 1, maximum = 100_000)]
    pub per_port: u32,
}

impl Default for CallLimits {
    fn default() -> Self {
        Self { per_host: 3, per_vlan: None, per_port: 2000 }
    }
}

/// PPPoE session limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SessionBounds {
    /// Maximum sessions per MAC address on one port and VLAN. A new session always replaces the oldest.
    #[schema(minimum = 1, maximum = 1000)]
    pub per_host: u16,
    /// Maximum sessions per port and VLAN; unlimited if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 10_000)]
    pub per_vlan: Option<u16>,
    /// Maximum sessions per user across the cluster, unless the customer has its own `max_sessions`. If absent, a local
    /// login has 1, and RADIUS decides about the others.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 10_000)]
    pub per_user: Option<u16>,
    /// Action when a new session would exceed `per_vlan` or `per_user`: `replace` terminates the oldest session,
    /// `deny` rejects the new one.
    pub beyond: Beyond,
    /// Maximum sessions per group. At the limit the group sends no PADO, leaving clients to other clusters. Unlimited
    /// if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 65_534)]
    pub per_group: Option<u32>,
}

impl Default for SessionBounds {
    fn default() -> Self {
        let beyond = Beyond::Replace;
        Self { per_host: 1, per_vlan: None, per_user: None, beyond, per_group: None }
    }
}

/// Action when a new session would exceed a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Beyond {
    /// Terminate the oldest session.
    #[default]
    Replace,
    /// Reject the new session.
    Deny,
}

/// PPPoE client filter by MAC address or prefix, such as `00:1b:21`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HostLists {
    /// Allowed MAC addresses or prefixes; all if empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 4096)]
    pub allow: Vec<String>,
    /// Denied MAC addresses or prefixes; overrides `allow`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 4096)]
    pub deny: Vec<String>,
}

/// One step of the PADO delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PadoDelay {
    /// Number of PPPoE sessions in the group from which this delay applies.
    #[schema(minimum = 0, maximum = 65_534)]
    pub sessions: u32,
    /// PADO delay in milliseconds.
    #[schema(minimum = 0, maximum = 5000)]
    pub delay_ms: u16,
}

/// Parses a MAC address or a prefix of one.
#[must_use]
pub fn mac_prefix(text: &str) -> Option<Vec<u8>> {
    const MAC_OCTETS: usize = 6;
    let mut octets = Vec::new();
    for part in text.split(':') {
        // `from_str_radix` alone would accept a single digit or a plus sign.
        if part.len() != 2 || !part.bytes().all(|b| b.is_ascii_hexdigit()) {
            return None;
        }
        octets.push(u8::from_str_radix(part, 16).ok()?);
    }
    (octets.len() <= MAC_OCTETS).then_some(octets)
}

impl PppoeConfig {
    /// Checks the constraints that the schema cannot express.
    pub(super) fn errors(&self) -> Vec<FieldError> {
        /// Maximum length of a Service-Name, in bytes: several must fit into one PADO.
        const SERVICE_OCTETS_MAX: usize = 64;
        let mut errors = Vec::new();
        for (i, service) in self.services.iter().enumerate() {
            let path = format!("pppoe.services[{i}]");
            if service.is_empty() || service.len() > SERVICE_OCTETS_MAX {
                errors.push(FieldError::new(path, "must be 1 to 64 bytes long"));
            } else if self.services[..i].contains(service) {
                errors.push(FieldError::new(path, "is a duplicate"));
            }
        }
        for (name, list) in [("allow", &self.hosts.allow), ("deny", &self.hosts.deny)] {
            for (i, host) in list.iter().enumerate() {
                if mac_prefix(host).is_none() {
                    let message = format!("{host:?} is not a MAC address or prefix");
                    errors.push(FieldError::new(format!("pppoe.hosts.{name}[{i}]"), message));
                }
            }
        }
        for (i, pair) in self.pado_delay.windows(2).enumerate() {
            if pair[0].sessions >= pair[1].sessions {
                let path = format!("pppoe.pado_delay[{}].sessions", i + 1);
                errors.push(FieldError::new(path, "must be greater than in the previous step"));
            }
        }
        errors
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Configuration;
    use serde_json::{Value, json};

    fn paths(pppoe: &Value) -> Vec<String> {
        let errors = Configuration::check(&json!({ "pppoe": pppoe })).err().unwrap_or_default();
        errors.into_iter().map(|error| error.path).collect()
    }

    #[test]
    fn invalid_settings_are_reported_with_their_paths() {
        let good = json!({
            "services": ["internet", "voice"], "max_payload": 1492, "calls": {"per_vlan": 10},
            "sessions": {"per_user": 1, "beyond": "deny"}, "hosts": {"deny": ["00:1b:21"]},
            "pado_delay": [{"sessions": 0, "delay_ms": 0}, {"sessions": 100, "delay_ms": 50}],
        });
        assert_eq!(paths(&good), [""; 0]);
        let bad = json!({
            "services": ["a", "", "a"], "hosts": {"allow": ["02:00", "x", "02:00:00:00:00:00:01"]},
            "pado_delay": [{"sessions": 5, "delay_ms": 0}, {"sessions": 5, "delay_ms": 50}],
        });
        let want = [
            "pppoe.services[1]",
            "pppoe.services[2]",
            "pppoe.hosts.allow[1]",
            "pppoe.hosts.allow[2]",
            "pppoe.pado_delay[1].sessions",
        ];
        assert_eq!(paths(&bad), want);
        assert_eq!(paths(&json!({"max_payload": 9000})), ["pppoe.max_payload"]);
        assert_eq!(paths(&json!({"sessions": {"per_host": 0}})), ["pppoe.sessions.per_host"]);
    }

    #[test]
    fn defaults_are_not_serialised() {
        let written = serde_json::to_value(PppoeConfig::default()).unwrap();
        assert_eq!(written, json!({"lcp_echo_interval": 30, "lcp_echo_failure": 3}));
    }

    #[test]
    fn a_mac_prefix_ends_on_an_octet_boundary() {
        assert_eq!(mac_prefix("00:1B:21"), Some(vec![0, 0x1b, 0x21]));
        assert_eq!(mac_prefix("02"), Some(vec![2]));
        for bad in ["", "0", "001b21", "00:1b:2", "00-1b", "+1", "00:1b:21:"] {
            assert_eq!(mac_prefix(bad), None, "{bad:?}");
        }
    }
}
