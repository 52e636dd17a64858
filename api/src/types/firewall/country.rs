//! Rules about whole countries. They are filter rules like all others, whose source is a country.

use super::resource::created_at;
use super::{FirewallConfig, RuleAction, RuleConfig, RuleDirection, RuleRequest, RuleStatus};
use crate::error::ApiError;
use model::firewall::Country;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use utoipa::ToSchema;

/// What stands before a country in the place of an address.
pub(super) const PREFIX: &str = "country:";
/// Where Debian's `geoipupdate` puts it.
const FILE: &str = "/var/lib/GeoIP/GeoLite2-Country.mmdb";
/// The highest priority that a rule can have.
const PRIORITY_MAX: u32 = 1_000_000;
pub(super) const NO_COUNTRY: &str = "is no country: two letters of ISO 3166, such as NZ";

/// What becomes of connections that begin in a country.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum CountryAction {
    /// They pass, unless an earlier rule blocks them.
    Allow,
    /// They are dropped, whatever other rules say.
    Block,
}

/// A rule about connections from a country that come in at the core.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CountryRuleRequest {
    /// Two letters of ISO 3166.
    #[schema(example = "NZ")]
    pub country_code: String,
    /// What becomes of them.
    pub action: CountryAction,
    /// Whether it is in force; a new one is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<RuleStatus>,
}

/// A filter rule whose source is a country.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CountryRule {
    /// The same as among all rules.
    pub id: String,
    /// Two capital letters.
    pub country: String,
    /// What it does.
    pub action: CountryAction,
    /// Words about it.
    pub label: String,
    /// Whether it is in force.
    pub status: RuleStatus,
    /// When it was made through the API, in seconds since 1970.
    pub created_at: Option<u64>,
}

/// All of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CountryRuleList {
    /// By id.
    pub rules: Vec<CountryRule>,
    /// How many there are.
    pub count: usize,
}

/// Where an address is, by the file of the node that answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CountryLookup {
    /// The address.
    #[schema(value_type = String)]
    pub ip: IpAddr,
    /// Two capital letters; null when the file does not say.
    pub country: Option<String>,
    /// The network around it of which the file says the same.
    pub network: Option<String>,
    /// When the file was made, in seconds since 1970.
    pub built_at: u64,
}

impl CountryRule {
    fn of(id: &str, rule: &RuleConfig) -> Option<Self> {
        let is_passed = rule.action == RuleAction::Pass;
        Some(Self {
            id: id.to_owned(),
            country: Country::read(rule.src_addr.strip_prefix(PREFIX)?)?.to_string(),
            action: if is_passed { CountryAction::Allow } else { CountryAction::Block },
            label: rule.label.clone(),
            status: if rule.enabled { RuleStatus::Active } else { RuleStatus::Disabled },
            created_at: created_at(id),
        })
    }
}

impl FirewallConfig {
    /// The file that says where addresses are.
    #[must_use]
    pub fn countries_file(&self) -> &str {
        self.countries_file.as_deref().unwrap_or(FILE)
    }

    /// The filter rules whose source is a country.
    #[must_use]
    pub fn country_rules(&self) -> Vec<CountryRule> {
        self.rules.iter().filter_map(|(id, rule)| CountryRule::of(id, rule)).collect()
    }

    /// One of them.
    ///
    /// # Errors
    /// [`ApiError::NotFound`], also for another kind of rule.
    pub fn country_rule(&self, id: &str) -> Result<CountryRule, ApiError> {
        let rule = self.rules.get(id).and_then(|rule| CountryRule::of(id, rule));
        rule.ok_or_else(|| ApiError::not_found(format!("rule {id} about a country")))
    }

    /// What a request says of a filter rule that had this action before. One that begins to block goes before all others, one that begins to
    /// allow behind them.
    fn rule_request(
        &self,
        request: &CountryRuleRequest,
        before: Option<CountryAction>,
    ) -> Result<RuleRequest, ApiError> {
        let country = Country::read(&request.country_code);
        let country = country.ok_or_else(|| ApiError::invalid("country_code", NO_COUNTRY))?;
        let last = self.rules.values().map(|rule| rule.priority).max().unwrap_or(0);
        let (action, priority) = match request.action {
            CountryAction::Allow => {
                (RuleAction::Pass, (last + 1).clamp(super::PRIORITY_DEFAULT, PRIORITY_MAX))
            }
            CountryAction::Block => (RuleAction::Block, 0),
        };
        let is_new = before != Some(request.action);
        Ok(RuleRequest {
            action: is_new.then_some(action),
            priority: is_new.then_some(priority),
            src_addr: Some(format!("{PREFIX}{country}")),
            status: request.status,
            ..RuleRequest::default()
        })
    }

    /// Adds one under a new id.
    ///
    /// # Errors
    /// As [`FirewallConfig::add_item`].
    pub fn add_country_rule(
        &mut self,
        id: &str,
        request: &CountryRuleRequest,
    ) -> Result<CountryRule, ApiError> {
        let (interface, direction) = (Some("core".to_owned()), Some(RuleDirection::In));
        let request = RuleRequest { interface, direction, ..self.rule_request(request, None)? };
        // One that allows comes last by itself, the same in a repetition.
        let request =
            RuleRequest { priority: request.priority.filter(|first| *first == 0), ..request };
        let made = self.add_item::<RuleConfig>(id, request)?;
        self.country_rule(&made.id)
    }

    /// Changes one.
    ///
    /// # Errors
    /// [`ApiError::NotFound`] and [`ApiError::Invalid`].
    pub fn change_country_rule(
        &mut self,
        id: &str,
        request: &CountryRuleRequest,
    ) -> Result<CountryRule, ApiError> {
        let request = self.rule_request(request, Some(self.country_rule(id)?.action))?;
        self.change_item::<RuleConfig>(id, request)?;
        self.country_rule(id)
    }
}
