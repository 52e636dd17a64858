//! The networks that another gateway keeps until the cut-over.

use crate::{Configuration, FieldError, Network, Section};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] =
    &[Section { level: 15, errors: |config, _| errors(config), ..Section::new("migration") }];

/// A migration from another gateway. Delete this section at the cut-over.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MigrationConfig {
    /// The networks that the old gateway still serves. BGP and OSPF announce no network of a pool that overlaps one, and
    /// `bngctl doctor` asks for no route to it. `bngctl config import` adds those of the imported pools.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, format = "network", max_items = 16_384, example = json!(["198.51.100.0/24"]))]
    pub old_networks: Vec<Network>,
}

impl MigrationConfig {
    /// Returns whether the old gateway still serves a part of `network`.
    #[must_use]
    pub fn withholds(&self, network: IpNet) -> bool {
        let mut old = self.old_networks.iter().filter_map(Network::get);
        old.any(|old| old.contains(&network) || network.contains(&old))
    }
}

fn errors(config: &Configuration) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for (i, network) in config.migration.old_networks.iter().enumerate() {
        if network.get().is_none() {
            let path = format!("migration.old_networks[{i}]");
            errors.push(FieldError::new(path, "is not an address or network"));
        }
    }
    errors
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_network_is_withheld_if_the_old_gateway_has_any_part_of_it() {
        let migration = MigrationConfig { old_networks: vec!["198.51.100.0/25".into()] };
        for (network, want) in [
            ("198.51.100.0/24", true),
            ("198.51.100.8/29", true),
            ("198.51.100.128/25", false),
            ("2001:db8::/32", false),
        ] {
            assert_eq!(migration.withholds(network.parse().unwrap()), want, "{network}");
        }
    }

    #[test]
    fn a_malformed_network_is_refused() {
        let errors = Configuration::check(&json!({ "migration": { "old_networks": ["old"] } }));
        assert_eq!(errors.unwrap_err()[0].path, "migration.old_networks[0]");
    }
}
