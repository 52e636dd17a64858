//! The walled garden.

use super::is_default;
use super::problems::Problems;
use crate::{FieldError, Network, Section};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 9,
    errors: |config, _| config.walled_garden.errors(),
    ..Section::new("walled_garden")
}];

/// The destinations that restricted subscribers can reach. Everything else is rejected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct WalledGardenConfig {
    /// The page to which HTTP requests are redirected. Put its server in `allowed`.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(example = "https://pay.example.net/", max_length = 255)]
    pub url: String,
    /// The captive portal API (RFC 8908) that DHCP and router advertisements announce; none if empty.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(max_length = 255)]
    pub api_url: String,
    /// Addresses and networks that stay reachable. Those on inside networks are thereby open to all subscribers.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(value_type = Vec<String>, format = "network", max_items = 4096)]
    pub allowed: Vec<Network>,
    /// The DNS servers that stay reachable, and answer the queries for all others. Default: those that the pools and RADIUS give to subscribers.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(value_type = Vec<String>, format = "network", max_items = 64)]
    pub dns_servers: Vec<Network>,
    /// Filter names, as in Filter-Id or Mikrotik-Address-List, that restrict a session.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(max_items = 64)]
    pub filters: Vec<String>,
}

impl WalledGardenConfig {
    /// Returns `allowed` and `dns_servers` as networks.
    #[must_use]
    pub fn networks(&self) -> [BTreeSet<IpNet>; 2] {
        [&self.allowed, &self.dns_servers]
            .map(|list| list.iter().filter_map(Network::exact).collect())
    }

    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut problems = Problems::new("walled_garden");
        for (key, url) in [("url", &self.url), ("api_url", &self.api_url)] {
            let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"));
            // The URL goes into an HTTP header as it is.
            let is_url = rest
                .is_some_and(|rest| !rest.is_empty() && rest.bytes().all(|c| c.is_ascii_graphic()));
            if !url.is_empty() && !is_url {
                let why = "is not an http:// or https:// URL in ASCII without spaces";
                problems.reject(&[key], why);
            }
        }
        for (key, list) in [("allowed", &self.allowed), ("dns_servers", &self.dns_servers)] {
            for (i, network) in list.iter().enumerate() {
                if network.exact().is_none() {
                    let why = "is not an address or a network with zero host bits; host names are not resolved";
                    problems.reject(&[&format!("{key}[{i}]")], why);
                }
            }
        }
        if !self.url.is_empty() && self.allowed.is_empty() {
            let why = "must list the server of walled_garden.url, or the redirect would loop";
            problems.reject(&["allowed"], why);
        }
        problems.into_errors()
    }
}
