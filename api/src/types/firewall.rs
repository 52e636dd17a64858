//! The firewall's rules, aliases and schedules as resources of the API.

mod country;
mod named;
mod nat;
mod observed;
mod resource;
mod rule;

pub use super::config::firewall::{
    AliasConfig, AliasType, ById, FirewallConfig, IpVersion, NatRuleConfig, NatType, RuleAction,
    RuleConfig, RuleDirection, RuleProtocol, ScheduleConfig,
};
pub use country::{
    CountryAction, CountryLookup, CountryRule, CountryRuleList, CountryRuleRequest,
    add_country_rule, change_country_rule, country_rule, country_rules,
};
pub use named::{Alias, AliasRequest, Schedule, ScheduleRequest, rename_alias};
pub use nat::{NatItem, NatRedirect, NatRedirectRequest, NatRequest};
pub use observed::{
    LoggedList, LoggedPacket, LoggedQuery, RuleHit, RuleHitList, StateTable, StateTableRequest,
};
pub use resource::{
    Item, RuleOrder, RuleStatus, add_item, change_all, change_item, item, item_id, items,
    remove_item, reorder,
};
pub use rule::{Rule, RuleMatch, RuleMatchRequest, RuleRequest, StateOptions, StateTracking};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Global switch for logging blocked packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BlockLogging {
    /// Whether all blocked packets are logged.
    pub enabled: bool,
}

/// Filter rules in evaluation order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RuleList {
    /// The rules.
    pub rules: Vec<Rule>,
    /// Number of entries.
    pub count: usize,
}

/// NAT rules in evaluation order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NatList {
    /// The rules.
    pub nat: Vec<NatItem>,
    /// Number of entries.
    pub count: usize,
}

/// Aliases by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AliasList {
    /// The aliases.
    pub aliases: Vec<Alias>,
    /// Number of entries.
    pub count: usize,
}

/// Schedules by id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScheduleList {
    /// The schedules.
    pub schedules: Vec<Schedule>,
    /// Number of entries.
    pub count: usize,
}

/// Rules in nftables syntax, each prefixed with its chain name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RenderedRules {
    /// The lines.
    pub lines: Vec<String>,
    /// Number of entries.
    pub count: usize,
}
