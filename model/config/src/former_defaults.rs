//! The settings whose defaults have changed since release 0.5.0.
//!
//! That release leaves a setting out of a stored tree while it has its default. So a stored tree without one of these
//! settings has the former value, and this build always stores them. Both releases thus read each other's trees alike
//! during an upgrade. The migration then replaces the former values that no session needs.

use crate::{Configuration, NatConfig};
use serde_json::{Map, Value, json};

/// A setting whose default has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangedDefault {
    /// `dhcp.customers_only`.
    CustomersOnly,
    /// `firewall.isolate_nat`.
    IsolateNat,
    /// `line_probes.interval_s`.
    LineProbes,
    /// `nat.extra_blocks` of the pool with this name.
    ExtraBlocks(String),
}

impl ChangedDefault {
    /// Returns all such settings of a tree in which these pools have CGNAT.
    pub fn all(pools_with_nat: impl Iterator<Item = String>) -> Vec<Self> {
        let mut all = vec![Self::CustomersOnly, Self::IsolateNat, Self::LineProbes];
        all.extend(pools_with_nat.map(Self::ExtraBlocks));
        all
    }

    /// Returns the setting's path.
    #[must_use]
    pub fn keys(&self) -> Vec<&str> {
        match self {
            Self::CustomersOnly => vec!["dhcp", "customers_only"],
            Self::IsolateNat => vec!["firewall", "isolate_nat"],
            Self::LineProbes => vec!["line_probes", "interval_s"],
            Self::ExtraBlocks(pool) => vec!["pools", pool, "nat", "extra_blocks"],
        }
    }

    /// Returns the default of release 0.5.0.
    #[must_use]
    pub fn former(&self) -> Value {
        match self {
            Self::CustomersOnly | Self::IsolateNat => json!(false),
            Self::LineProbes | Self::ExtraBlocks(_) => json!(0),
        }
    }

    /// Returns the default of this build.
    #[must_use]
    pub fn current(&self) -> Value {
        let defaults = Configuration::default();
        match self {
            Self::CustomersOnly => json!(defaults.dhcp.customers_only),
            Self::IsolateNat => json!(defaults.firewall.isolate_nat),
            Self::LineProbes => json!(defaults.line_probes.interval_s),
            Self::ExtraBlocks(_) => json!(NatConfig::default_extra_blocks()),
        }
    }
}

/// Converts a stored tree to one in which an absent setting has the default of this build.
pub fn read_stored(tree: &mut Value) {
    let pools = tree["pools"].as_object().into_iter().flatten();
    let with_nat = pools.filter(|(_, pool)| pool["nat"].is_object()).map(|(name, _)| name.clone());
    for setting in ChangedDefault::all(with_nat) {
        convert(tree, &setting.keys(), &setting);
    }
}

/// Converts the setting at the path `keys` below `section`. A candidate may be invalid, so a path that leads through
/// anything but sections is left alone.
fn convert(section: &mut Value, keys: &[&str], setting: &ChangedDefault) {
    let Some(members) = section.as_object_mut() else { return };
    match keys {
        [] => {}
        [key] => match members.get(*key) {
            None => drop(members.insert((*key).to_owned(), setting.former())),
            Some(value) if *value == setting.current() => drop(members.remove(*key)),
            Some(_) => {}
        },
        [key, rest @ ..] => {
            let inner = members.entry(*key).or_insert_with(|| Map::new().into());
            convert(inner, rest, setting);
            if inner.as_object().is_some_and(Map::is_empty) {
                members.remove(*key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_tree_keeps_the_meaning_that_its_release_gave_it() {
        let mut former = json!({"pools": {"a": {"nat": {"public": "x"}}, "b": {"nat": null}}});
        read_stored(&mut former);
        assert_eq!(former["dhcp"], json!({"customers_only": false}));
        assert_eq!(former["firewall"], json!({"isolate_nat": false}));
        assert_eq!(former["line_probes"], json!({"interval_s": 0}));
        let pools = json!({"a": {"nat": {"public": "x", "extra_blocks": 0}}, "b": {"nat": null}});
        assert_eq!(former["pools"], pools);

        let mut current =
            json!({"dhcp": {"customers_only": true}, "line_probes": {"interval_s": 20}});
        read_stored(&mut current);
        assert_eq!(current.get("dhcp"), None);
        assert_eq!(current["line_probes"], json!({"interval_s": 20}));
    }
}
