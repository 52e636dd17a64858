//! IPv6 configuration of a pool: SLAAC, DHCPv6 addresses and prefix delegation.

use crate::{Address, FieldError, Network};
use model::{IpNet, Ipv6Net, PoolIpv6};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use utoipa::ToSchema;

/// IPv6 for a pool's subscribers, in addition to IPv4 (dual stack). At least one of `links`, `addresses` and
/// `delegated` is required. The first prefix of each is reserved for the routers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Ipv6Config {
    /// Network from which each subscriber link gets a /64 for SLAAC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "2001:db8:100::/40")]
    pub links: Option<Network>,
    /// Network for DHCPv6 addresses (`IA_NA`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "2001:db8:0:70::/64")]
    pub addresses: Option<Network>,
    /// Network for DHCPv6 prefix delegation (`IA_PD`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "2001:db8:7000::/40")]
    pub delegated: Option<Network>,
    /// Length of a delegated prefix, 32 to 64.
    #[serde(default = "delegated_len_default")]
    pub delegated_len: u8,
    /// DNS servers, announced in router advertisements and by DHCPv6; at most three.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub dns: Vec<Address>,
}

fn delegated_len_default() -> u8 {
    56
}

/// A prefix that is large enough to be divided among the IPv6 networks of pools.
#[derive(Clone, Copy, Debug)]
pub struct SubscriberPrefix(ipnet::Ipv6Net);

impl SubscriberPrefix {
    /// Checks a prefix that an operator has typed.
    ///
    /// # Errors
    /// Why it cannot be divided.
    pub fn new(prefix: ipnet::Ipv6Net) -> Result<Self, String> {
        if prefix.trunc() != prefix || !(20..=48).contains(&prefix.prefix_len()) {
            return Err(format!("{prefix} is not a network of /20 to /48"));
        }
        Ok(Self(prefix))
    }

    /// Splits it into networks that are up to 16 `extra_bits` longer, and returns the one at `index`.
    #[must_use]
    pub fn subnet(self, extra_bits: u8, index: u8) -> ipnet::Ipv6Net {
        let len = self.0.prefix_len() + extra_bits;
        let first = self.0.addr().to_bits() | (u128::from(index) << (128 - len));
        ipnet::Ipv6Net::new_assert(first.into(), len)
    }
}

impl Ipv6Config {
    /// Returns SLAAC and prefix delegation, with the defaults of the other settings.
    #[must_use]
    pub fn new(links: ipnet::Ipv6Net, delegated: ipnet::Ipv6Net) -> Self {
        Self {
            links: Some(links.to_string().into()),
            addresses: None,
            delegated: Some(delegated.to_string().into()),
            delegated_len: delegated_len_default(),
            dns: Vec::new(),
        }
    }

    /// Converts the settings to the domain type.
    ///
    /// # Errors
    /// The first invalid field.
    pub(crate) fn plan(&self) -> Result<PoolIpv6, FieldError> {
        let mut dns = Vec::new();
        for server in &self.dns {
            let Some(IpAddr::V6(address)) = server.get() else {
                let message = format!("{:?} is not an IPv6 address", server.as_str());
                return Err(FieldError::new("dns", message));
            };
            dns.push(address);
        }
        let plan = PoolIpv6 {
            links: network("links", self.links.as_ref())?,
            addresses: network("addresses", self.addresses.as_ref())?,
            delegated: network("delegated", self.delegated.as_ref())?,
            delegated_len: self.delegated_len,
            dns,
        };
        plan.check().map_err(|invalid| FieldError::new(invalid.field, invalid.problem))?;
        Ok(plan)
    }
}

fn network(field: &str, written: Option<&Network>) -> Result<Option<Ipv6Net>, FieldError> {
    let Some(written) = written else { return Ok(None) };
    let Some(IpNet::V6(network)) = written.exact() else {
        let message = "is not an IPv6 network such as 2001:db8::/32 with zero host bits";
        return Err(FieldError::new(field, message));
    };
    Ok(Ipv6Net::around(network.addr(), network.prefix_len()))
}

impl From<&PoolIpv6> for Ipv6Config {
    fn from(pool: &PoolIpv6) -> Self {
        let text = |net: Option<Ipv6Net>| net.map(|net| net.to_string().into());
        Self {
            links: text(pool.links),
            addresses: text(pool.addresses),
            delegated: text(pool.delegated),
            delegated_len: pool.delegated_len,
            dns: pool.dns.iter().map(|server| IpAddr::V6(*server).into()).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn settings_round_trip() {
        let tree = json!({
            "links": "2001:db8:100::/40", "delegated": "2001:db8:7000::/40", "delegated_len": 60,
            "dns": ["2001:db8::53"],
        });
        let config: Ipv6Config = serde_json::from_value(tree.clone()).unwrap();
        let plan = config.plan().unwrap();
        assert_eq!(serde_json::to_value(Ipv6Config::from(&plan)).unwrap(), tree);
        let short: Ipv6Config = serde_json::from_value(json!({"links": "2001:db8::/40"})).unwrap();
        assert_eq!(short.plan().unwrap().delegated_len, 56);
    }

    #[test]
    fn an_error_names_its_field() {
        let rows = [
            (json!({}), "links"),
            (json!({"links": "2001:db8::1/40"}), "links"),
            (json!({"delegated": "10.0.0.0/8"}), "delegated"),
            (json!({"addresses": "2001:db8::/60"}), "addresses"),
            (json!({"links": "2001:db8::/40", "dns": ["1.1.1.1"]}), "dns"),
        ];
        for (tree, field) in rows {
            let config: Ipv6Config = serde_json::from_value(tree.clone()).unwrap();
            assert_eq!(config.plan().expect_err("wrong").path, field, "{tree}");
        }
    }
}
