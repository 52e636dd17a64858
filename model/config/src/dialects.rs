//! The section `api`: who may connect, the dialects, and the TLS policy.

use crate::{FieldError, Network, Section, is_default};
use ipnet::IpNet;
use model::{Permission, Secret};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[
    Section { errors: |config, _| config.api.errors(), ..Section::new("api") },
    Section { level: 14, permissions: &[Permission::SettingsWrite], ..Section::new("api.allowed") },
    Section {
        level: 8,
        // A listener that accepts logins, possibly without TLS.
        permissions: &[Permission::SettingsWrite],
        ..Section::new("api.aifw")
    },
    Section {
        // A dialect's key is an API key: it needs the permission to create keys, and those that the key exercises.
        permissions: &[Permission::UsersWrite, Permission::RadiusRead, Permission::RadiusWrite],
        ..Section::new("api.freeradius")
    },
    Section {
        permissions: &[Permission::UsersWrite, Permission::PolicyRead, Permission::PolicyWrite],
        ..Section::new("api.purenas")
    },
    Section { level: 9, permissions: &[Permission::SettingsWrite], ..Section::new("api.tls") },
];

/// Access to the API, and the compatibility APIs (dialects) that emulate other products.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ApiConfig {
    /// The addresses and networks that may connect to the web console, the API, its dialects and `/metrics`. Default:
    /// the private networks (RFC 1918, RFC 4193). Loopback and the cluster's members always may.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, format = "network", max_items = 64, example = json!(["192.0.2.0/28"]))]
    pub allowed: Vec<Network>,
    /// PureNAS dialect, under `/api/{subscriber,ban,unban,system}`.
    #[serde(skip_serializing_if = "is_default")]
    pub purenas: PurenasConfig,
    /// django-freeradius dialect, under `/api/v1/{authorize,accounting,postauth,batch}`.
    #[serde(skip_serializing_if = "is_default")]
    pub freeradius: FreeradiusConfig,
    /// AiFw dialect, for AiFw's web interface and scripts. It has its own listen address.
    #[serde(skip_serializing_if = "is_default")]
    pub aifw: AifwConfig,
    /// TLS policy of the API and the web console.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: ApiTlsConfig,
}

/// TLS policy of the API and the web console.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ApiTlsConfig {
    /// The oldest protocol version that clients may use.
    pub min_version: TlsVersion,
}

/// A TLS protocol version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum TlsVersion {
    /// TLS 1.2.
    #[default]
    Tls12,
    /// TLS 1.3.
    Tls13,
}

/// PureNAS dialect. Disabled until a key is set: unlike PureNAS, it never serves unauthenticated requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PurenasConfig {
    /// Shared key that clients pass as `?key=`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, min_length = 15, max_length = 255)]
    pub key: Option<Secret>,
    /// Allowed source networks; all if empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, format = "network", max_items = 64)]
    pub allowed: Vec<Network>,
}

/// FreeRADIUS dialect. Disabled until a token is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FreeradiusConfig {
    /// Shared token that clients pass as a bearer token or as `?token=`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, min_length = 15, max_length = 255)]
    pub token: Option<Secret>,
    /// Respond to a rejected user with 401 and `Reject` instead of an empty 200.
    pub authorize_reject: bool,
}

/// AiFw dialect. It shares users, permissions and lockout with the main API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AifwConfig {
    /// Listen address and port, the same on every node; disabled if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "0.0.0.0:8080", max_length = 64)]
    pub address: Option<String>,
    /// Serve TLS with the API's certificate. Without TLS, passwords cross the network in clear text. Default: true,
    /// except on a loopback address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<bool>,
}

impl AifwConfig {
    /// Returns the listen address, if one is set and valid.
    #[must_use]
    pub fn listen(&self) -> Option<SocketAddr> {
        self.address.as_ref()?.parse().ok()
    }

    /// Returns whether the listener serves TLS.
    #[must_use]
    pub fn uses_tls(&self) -> bool {
        let is_loopback = self.listen().is_some_and(|address| address.ip().is_loopback());
        self.tls.unwrap_or(!is_loopback)
    }
}

impl ApiConfig {
    /// The networks that may connect while `allowed` is empty. The shared addresses of RFC 6598 are subscribers'.
    pub const PRIVATE_NETWORKS: [IpNet; 4] = [
        IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 0)), 8),
        IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(172, 16, 0, 0)), 12),
        IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(192, 168, 0, 0)), 16),
        IpNet::new_assert(IpAddr::V6(Ipv6Addr::new(0xfc00, 0, 0, 0, 0, 0, 0, 0)), 7),
    ];

    /// The networks that admit any host.
    pub const ALL_NETWORKS: [IpNet; 2] = [
        IpNet::new_assert(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0),
        IpNet::new_assert(IpAddr::V6(Ipv6Addr::UNSPECIFIED), 0),
    ];

    /// Returns the networks that may connect.
    #[must_use]
    pub fn allowed_networks(&self) -> Vec<IpNet> {
        if self.allowed.is_empty() {
            return Self::PRIVATE_NETWORKS.into();
        }
        self.allowed.iter().filter_map(Network::get).collect()
    }

    fn errors(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        for network in &self.allowed {
            let fault = match network.get() {
                None => "is not an IP address or network",
                // Clients are compared by their IPv4 address, so such an entry would match nobody.
                Some(IpNet::V6(v6)) if v6.addr().to_ipv4_mapped().is_some() => {
                    "must be written in IPv4 notation"
                }
                Some(_) => continue,
            };
            let why = format!("has {:?}, which {fault}", network.as_str());
            errors.push(FieldError::new("api.allowed", why));
        }
        for (i, network) in self.purenas.allowed.iter().enumerate() {
            if network.get().is_none() {
                let path = format!("api.purenas.allowed[{i}]");
                errors.push(FieldError::new(path, "is not an address or network"));
            }
        }
        if self.aifw.address.is_some() && self.aifw.listen().is_none() {
            let why = "is not an address with a port, such as 0.0.0.0:8080";
            errors.push(FieldError::new("api.aifw.address", why));
        }
        errors
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_aifw_listener_uses_tls_except_on_loopback_or_by_choice() {
        for (address, tls, want) in [
            ("0.0.0.0:8080", None, true),
            ("[2001:db8::1]:8080", None, true),
            ("127.0.0.1:8080", None, false),
            ("[::1]:8080", None, false),
            ("127.0.0.1:8080", Some(true), true),
            ("0.0.0.0:8080", Some(false), false),
        ] {
            let config = AifwConfig { address: Some(address.to_owned()), tls };
            assert_eq!(config.uses_tls(), want, "{config:?}");
        }
    }
}
