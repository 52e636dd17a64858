//! Intrusion detection with Suricata.

use super::problems::{NOT_SECURE, Problems, is_secure_url};
use crate::{FieldError, Network, RuleHeader, Section};
use ipnet::IpNet;
use model::Permission;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 9,
    permissions: &[Permission::IdsWrite],
    is_host_specific: true,
    errors: |config, _| config.ids.errors(),
    ..Section::new("ids")
}];

/// Intrusion detection: Suricata gets a copy of the chosen subscribers' traffic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct IdsConfig {
    /// Whether Suricata runs.
    pub enabled: bool,
    /// The subscriber networks to inspect, which are `$HOME_NET` in rules. Their sessions leave the fast path.
    #[schema(value_type = Vec<String>, format = "network", max_items = 256)]
    pub home_net: Vec<Network>,
    /// Ban the IPv4 source of a packet that matches a rule with the action `drop` or `reject`.
    pub block: bool,
    /// Duration of such a ban in seconds.
    #[schema(minimum = 1, maximum = 2_592_000)]
    pub ban_s: u32,
    /// Networks that are never banned.
    #[schema(value_type = Vec<String>, format = "network", max_items = 256)]
    pub never_ban: Vec<Network>,
    /// Seconds for which an alert is kept.
    #[schema(minimum = 60, maximum = 31_622_400)]
    pub alert_retention_s: u32,
    /// Total size of the kept alerts in megabytes. At most 10,000 are kept in any case.
    #[schema(minimum = 1, maximum = 16)]
    pub alerts_max_mb: u32,
    /// Rule sets by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub rulesets: BTreeMap<String, IdsRulesetConfig>,
    /// Changes to single rules, by signature ID.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub overrides: BTreeMap<String, IdsOverrideConfig>,
    /// Addresses for which a rule raises no alert, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub suppressions: BTreeMap<String, IdsSuppressionConfig>,
}

impl Default for IdsConfig {
    fn default() -> Self {
        Self {
            enabled: false,
            home_net: Vec::new(),
            block: false,
            ban_s: 3600,
            never_ban: Vec::new(),
            alert_retention_s: 30 * 86_400,
            alerts_max_mb: 8,
            rulesets: BTreeMap::new(),
            overrides: BTreeMap::new(),
            suppressions: BTreeMap::new(),
        }
    }
}

/// Rules in Suricata's syntax.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct IdsRulesetConfig {
    /// Whether its rules are loaded.
    pub enabled: bool,
    /// Free-text description.
    #[schema(max_length = 255)]
    pub description: String,
    /// A file that each data node downloads: rules as text, gzip or tar.gz. Responses mask the URL, because that of a paid
    /// rule set contains its key.
    #[schema(format = Password, max_length = 255)]
    pub source_url: String,
    /// Whether the file is downloaded again regularly.
    pub auto_update: bool,
    /// Hours between downloads.
    #[schema(minimum = 1, maximum = 8760)]
    pub update_interval_hours: u32,
    /// Your own rules, one in each entry.
    #[schema(max_items = 500)]
    pub rules: Vec<String>,
}

impl Default for IdsRulesetConfig {
    fn default() -> Self {
        Self {
            enabled: true,
            description: String::new(),
            source_url: String::new(),
            auto_update: true,
            update_interval_hours: 24,
            rules: Vec::new(),
        }
    }
}

/// A change to one rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct IdsOverrideConfig {
    /// Whether the rule raises alerts.
    pub enabled: bool,
    /// Replaces the rule's action.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub action: Option<IdsAction>,
}

impl Default for IdsOverrideConfig {
    fn default() -> Self {
        Self { enabled: true, action: None }
    }
}

/// The action of a rule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum IdsAction {
    /// Raise an alert.
    #[default]
    Alert,
    /// Raise an alert, and with `block` ban the source.
    Drop,
    /// The same as `drop`.
    Reject,
    /// Raise no alert.
    Pass,
}

/// Addresses for which a rule raises no alert.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct IdsSuppressionConfig {
    /// The rule's signature ID.
    pub sid: u32,
    /// The end of a packet that is compared with `ip_cidr`.
    pub suppress_type: IdsSuppressionEnd,
    /// An address or network; all if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = "network")]
    pub ip_cidr: Option<Network>,
}

/// An end of a packet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum IdsSuppressionEnd {
    /// The source.
    Src,
    /// The destination.
    Dst,
    /// Either of them.
    #[default]
    Both,
}

impl IdsConfig {
    /// Returns the networks whose traffic is inspected; none while disabled.
    #[must_use]
    pub fn inspected(&self) -> BTreeSet<IpNet> {
        if !self.enabled {
            return BTreeSet::new();
        }
        let all = self.home_net.iter().filter_map(Network::get);
        IpNet::aggregate(&all.collect()).into_iter().collect()
    }

    /// Returns the change to a rule.
    #[must_use]
    pub fn override_of(&self, sid: u32) -> IdsOverrideConfig {
        self.overrides.get(&sid.to_string()).cloned().unwrap_or_default()
    }

    /// Returns all validation errors, each with its path. The limits in the `schema` attributes have already been
    /// checked.
    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut problems = Problems::new("ids");
        let why = "is empty: list the subscriber networks to inspect";
        problems.require(!self.enabled || !self.home_net.is_empty(), &["home_net"], why);
        for (key, list) in [("home_net", &self.home_net), ("never_ban", &self.never_ban)] {
            for network in list {
                let is_network = network.get().is_some_and(|net| net.prefix_len() > 0);
                let text = network.as_str();
                problems.require(
                    is_network,
                    &[key],
                    &format!("{text:?} is not an address, or a network other than /0"),
                );
            }
        }

        // `names` checks the syntax of a map's keys, and that the map has at most this many entries.
        problems.names("rulesets", &self.rulesets, 16);
        problems.names("overrides", &self.overrides, 5000);
        problems.names("suppressions", &self.suppressions, 5000);
        for (name, set) in &self.rulesets {
            // A rule set without a URL has only its own `rules`. A URL may contain the key of a paid rule set, so it
            // must use TLS or stay on the host.
            let has_url = set.source_url.is_empty() || is_secure_url(&set.source_url);
            problems.require(has_url, &["rulesets", name, "source_url"], NOT_SECURE);
            for (i, rule) in set.rules.iter().enumerate() {
                // Suricata reads one rule from each line, so a line break would add an unchecked rule.
                let is_rule = RuleHeader::parse(rule).is_some() && !rule.contains(char::is_control);
                let why = format!(
                    "entry {} is not one line of at most 8 KiB with an action, options in parentheses and a sid",
                    i + 1
                );
                problems.require(is_rule, &["rulesets", name, "rules"], &why);
            }
        }

        for key in self.overrides.keys() {
            // `override_of` looks a rule up by its number as text, so it would never find a key such as `007`.
            let is_valid = key.parse().is_ok_and(|sid: u32| sid > 0 && sid.to_string() == *key);
            problems.require(is_valid, &["overrides", key], "is not a signature ID");
        }
        for (name, suppression) in &self.suppressions {
            // 0 is the default of an absent `sid`.
            problems.require(suppression.sid > 0, &["suppressions", name, "sid"], "is missing");
            let is_network =
                suppression.ip_cidr.as_ref().is_none_or(|network| network.get().is_some());
            problems.require(
                is_network,
                &["suppressions", name, "ip_cidr"],
                "is not an address or network",
            );
        }
        problems.into_errors()
    }
}
