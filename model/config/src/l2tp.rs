//! L2TP network server configuration.

#[cfg(test)]
mod tests;

use super::problems::Problems;
use super::{Configuration, GroupConfig, ServiceName};
use crate::{FieldError, Network, Section};
use ipnet::IpNet;
use model::{Pool, Secret};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 12,
    errors: |config, pools| config.l2tp_errors(pools),
    ..Section::new("l2tp")
}];

/// L2TP network server (LNS). Its subscribers use the group's PPPoE pools, and the PPP settings under `pppoe`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct L2tpConfig {
    /// Endpoint address that LACs connect to; L2TP is disabled if absent. Use a free address of the core network, or one
    /// that is routed to the group as the pools are. Do not assign it to an interface.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Ipv4, example = "203.0.113.251")]
    pub address: Option<Ipv4Addr>,
    /// Redundancy group that the tunnels follow; default: the first group. It must serve PPPoE.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Host Name that is sent to LACs; default: the group's AC name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 63)]
    pub host_name: Option<String>,
    /// The largest MTU and MRU of new sessions. The path to the LACs must carry 38 bytes more.
    #[schema(minimum = 1280, maximum = 1500)]
    pub mtu: u16,
    /// Seconds without a control message after which a Hello is sent.
    #[schema(minimum = 1, maximum = 3600)]
    pub hello_interval: u16,
    /// Access concentrators (LACs) that may open tunnels, by name; at most 256.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub lacs: BTreeMap<String, LacConfig>,
}

impl Default for L2tpConfig {
    fn default() -> Self {
        Self {
            address: None,
            group: None,
            host_name: None,
            mtu: 1460,
            hello_interval: 60,
            lacs: BTreeMap::new(),
        }
    }
}

/// One L2TP access concentrator (LAC), or a network of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LacConfig {
    /// IPv4 address or network that its tunnels come from. The longest matching prefix applies.
    #[schema(value_type = String, format = "network", max_length = 64, example = "198.51.100.0/28")]
    pub address: Network,
    /// Shared secret for tunnel authentication and hidden AVPs. Without it, only the address is checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, min_length = 1, max_length = 128)]
    pub secret: Option<Secret>,
    /// Maximum tunnels from one address.
    #[serde(default = "default_max_tunnels")]
    #[schema(minimum = 1, maximum = 65_535, default = 256)]
    pub max_tunnels: u16,
    /// Maximum sessions in one tunnel.
    #[serde(default = "default_max_sessions")]
    #[schema(minimum = 1, maximum = 65_535, default = 32_000)]
    pub max_sessions: u16,
    /// Gives its subscribers the pools that have this name in `service_names`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 63)]
    pub service_name: Option<String>,
}

fn default_max_tunnels() -> u16 {
    256
}

fn default_max_sessions() -> u16 {
    32_000
}

impl Default for LacConfig {
    fn default() -> Self {
        let (max_tunnels, max_sessions) = (default_max_tunnels(), default_max_sessions());
        Self {
            address: Network::default(),
            secret: None,
            max_tunnels,
            max_sessions,
            service_name: None,
        }
    }
}

impl LacConfig {
    /// Parses `address`, and clears its host bits.
    #[must_use]
    pub fn network(&self) -> Option<IpNet> {
        self.address.get().filter(|network| network.addr().is_ipv4())
    }
}

impl L2tpConfig {
    /// Maximum number of entries in `lacs`.
    pub const LACS_MAX: usize = 256;

    /// Returns the entry that applies to a LAC's address, and its name.
    #[must_use]
    pub fn lac(&self, address: IpAddr) -> Option<(&String, &LacConfig)> {
        let all = self.lacs.iter().filter_map(|entry| Some((entry.1.network()?, entry)));
        let matching = all.filter(|(network, _)| network.contains(&address));
        matching.max_by_key(|(network, _)| network.prefix_len()).map(|(_, entry)| entry)
    }
}

fn is_unicast(address: Ipv4Addr) -> bool {
    !address.is_loopback() && (1..224).contains(&address.octets()[0])
}

impl Configuration {
    /// Returns why an address cannot be the endpoint.
    fn l2tp_address_error(&self, address: Ipv4Addr, pools: &[Pool]) -> Option<String> {
        if !is_unicast(address) {
            return Some("is not a unicast address".to_owned());
        }
        let of_group = self.groups.iter().filter_map(|(name, group)| {
            let core = group.core_address.ipv4()?;
            if core.addr() == address {
                return Some(format!("is the core address of group {name}"));
            }
            let is_reserved =
                core.prefix_len() < 31 && [core.network(), core.broadcast()].contains(&address);
            is_reserved.then(|| format!("is not a host address of {}", core.trunc()))
        });
        let of_pool = pools.iter().filter(|pool| {
            pool.gateway == address
                || pool.ip_networks().any(|network| network.contains(&IpAddr::V4(address)))
                || pool
                    .nat
                    .iter()
                    .any(|nat| (nat.public.first..=nat.public.last).contains(&address))
        });
        let others = [
            ("radius.nas_address", self.radius.nas_address()),
            ("vpn.address", self.vpn.address),
            ("proxy.address", self.proxy.address),
        ];
        let same = others.iter().filter(|(_, other)| *other == Some(address));
        let own = Some(IpNet::from(IpAddr::V4(address)));
        let of_lac = self.l2tp.lacs.iter().filter(|(_, lac)| lac.network() == own);
        let conflict = of_group
            .chain(of_pool.map(|pool| format!("belongs to pool {}", pool.name)))
            .chain(same.map(|(key, _)| format!("is also {key}")))
            .chain(of_lac.map(|(name, _)| format!("is the address of LAC {name}")))
            .next()?;
        Some(format!("{conflict}: L2TP needs an address of its own"))
    }

    fn l2tp_group_error(&self) -> Option<&'static str> {
        let serves = |group: &GroupConfig| group.services.contains(&ServiceName::Pppoe);
        match self.l2tp.group.as_ref().map(|name| self.groups.get(name)) {
            Some(None) => Some("is not a redundancy group"),
            _ if self.l2tp.address.is_none() => None,
            Some(Some(group)) => (!serves(group))
                .then_some("must have pppoe in its `services`, since L2TP uses its PPPoE pools"),
            // The first group is the oldest, which the tree does not show.
            None => (self.groups.is_empty() || !self.groups.values().all(serves))
                .then_some("is missing: name a group that has pppoe in its `services`"),
        }
    }

    /// Validates the L2TP section.
    pub(super) fn l2tp_errors(&self, pools: &[Pool]) -> Vec<FieldError> {
        let (l2tp, mut problems) = (&self.l2tp, Problems::new("l2tp"));
        if let Some(why) = l2tp.address.and_then(|address| self.l2tp_address_error(address, pools))
        {
            problems.require(false, &["address"], &why);
        }
        if let Some(why) = self.l2tp_group_error() {
            problems.require(false, &["group"], why);
        }
        let is_text = |name: &String| !name.trim().is_empty() && !name.contains(char::is_control);
        problems.require(
            l2tp.host_name.iter().all(is_text),
            &["host_name"],
            "must be printable text",
        );
        problems.names("lacs", &l2tp.lacs, L2tpConfig::LACS_MAX);
        let mut names = BTreeMap::new();
        for (name, lac) in &l2tp.lacs {
            let keys = ["lacs", name, "address"];
            let Some(IpNet::V4(network)) = lac.network() else {
                problems.require(false, &keys, "is not an IPv4 address or network");
                continue;
            };
            let has_hosts = network.prefix_len() < 8 || is_unicast(network.addr());
            problems.require(has_hosts, &keys, "is not a unicast address or network");
            if let Some(other) = names.insert(network, name) {
                problems.require(false, &keys, &format!("is also the address of LAC {other}"));
            }
        }
        problems.into_errors()
    }
}
