//! GeoIP rules: ordinary filter rules whose source is a country.

use super::resource::{add_item, change_item, created_at};
use super::{FirewallConfig, RuleAction, RuleConfig, RuleDirection, RuleRequest, RuleStatus};
use crate::error::ApiError;
use ::config::firewall::{COUNTRY_PREFIX, INVALID_COUNTRY, PRIORITY_DEFAULT};
use model::firewall::Country;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use utoipa::ToSchema;

/// Maximum priority value of a rule.
const PRIORITY_MAX: u32 = 1_000_000;

/// Action for connections that originate in a country.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum CountryAction {
    /// Accept them, unless an earlier rule blocks them.
    Allow,
    /// Drop them, regardless of other rules.
    Block,
}

/// A GeoIP rule for inbound connections on the core interface.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CountryRuleRequest {
    /// Two-letter ISO 3166 country code.
    #[schema(example = "NZ")]
    pub country_code: String,
    /// Action for matching connections.
    pub action: CountryAction,
    /// Rule status; a new rule is active by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<RuleStatus>,
}

/// A filter rule whose source is a country.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CountryRule {
    /// ID of the underlying filter rule.
    pub id: String,
    /// ISO 3166 country code in upper case.
    pub country: String,
    /// Action for matching connections.
    pub action: CountryAction,
    /// Free-text description.
    pub label: String,
    /// Rule status.
    pub status: RuleStatus,
    /// Creation time (Unix seconds), if the rule was created through the API.
    pub created_at: Option<u64>,
}

/// All GeoIP rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CountryRuleList {
    /// Entries, sorted by ID.
    pub rules: Vec<CountryRule>,
    /// Number of entries.
    pub count: usize,
}

/// Result of a GeoIP lookup in the responding node's database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CountryLookup {
    /// The address.
    #[schema(value_type = String)]
    pub ip: IpAddr,
    /// ISO 3166 country code in upper case; null if the database has none.
    pub country: Option<String>,
    /// The database network that contains the address.
    pub network: Option<String>,
    /// Build time of the database (Unix seconds).
    pub built_at: u64,
}

impl CountryRule {
    fn from_rule(id: &str, rule: &RuleConfig) -> Option<Self> {
        let is_passed = rule.action == RuleAction::Pass;
        Some(Self {
            id: id.to_owned(),
            country: Country::read(rule.src_addr.strip_prefix(COUNTRY_PREFIX)?)?.to_string(),
            action: if is_passed { CountryAction::Allow } else { CountryAction::Block },
            label: rule.label.clone(),
            status: if rule.enabled { RuleStatus::Active } else { RuleStatus::Disabled },
            created_at: created_at(id),
        })
    }
}

/// Returns the filter rules whose source is a country.
#[must_use]
pub fn country_rules(firewall: &FirewallConfig) -> Vec<CountryRule> {
    firewall.rules.iter().filter_map(|(id, rule)| CountryRule::from_rule(id, rule)).collect()
}

/// Returns one GeoIP rule.
///
/// # Errors
/// [`ApiError::NotFound`] if there is no such rule or it is not a GeoIP rule.
pub fn country_rule(firewall: &FirewallConfig, id: &str) -> Result<CountryRule, ApiError> {
    let rule = firewall.rules.get(id).and_then(|rule| CountryRule::from_rule(id, rule));
    rule.ok_or_else(|| ApiError::not_found(format!("GeoIP rule {id}")))
}

/// Converts a GeoIP request to a filter rule request; `before` is the rule's previous action. A rule that becomes
/// `block` moves before all others, and one that becomes `allow` moves after them.
fn rule_request(
    firewall: &FirewallConfig,
    request: &CountryRuleRequest,
    before: Option<CountryAction>,
) -> Result<RuleRequest, ApiError> {
    let country = Country::read(&request.country_code);
    let country = country.ok_or_else(|| ApiError::invalid("country_code", INVALID_COUNTRY))?;
    let last = firewall.rules.values().map(|rule| rule.priority).max().unwrap_or(0);
    let (action, priority) = match request.action {
        CountryAction::Allow => {
            (RuleAction::Pass, (last + 1).clamp(PRIORITY_DEFAULT, PRIORITY_MAX))
        }
        CountryAction::Block => (RuleAction::Block, 0),
    };
    let mut rule = RuleRequest {
        src_addr: Some(format!("{COUNTRY_PREFIX}{country}")),
        status: request.status,
        ..RuleRequest::default()
    };
    // A rule whose action does not change keeps its place and its kind of blocking.
    if before != Some(request.action) {
        rule.action = Some(action);
        rule.priority = Some(priority);
    }
    Ok(rule)
}

/// Adds a GeoIP rule under a new ID.
///
/// # Errors
/// As [`add_item`].
pub fn add_country_rule(
    firewall: &mut FirewallConfig,
    id: &str,
    request: &CountryRuleRequest,
) -> Result<CountryRule, ApiError> {
    let mut request = rule_request(firewall, request, None)?;
    request.interface = Some("core".to_owned());
    request.direction = Some(RuleDirection::In);
    // Only a block rule has priority 0. Leave the priority of an allow rule to `add_item`: it puts the rule last, and a
    // retried request stays identical.
    if request.priority != Some(0) {
        request.priority = None;
    }
    let created = add_item::<RuleConfig>(firewall, id, request)?;
    country_rule(firewall, &created.id)
}

/// Updates a GeoIP rule.
///
/// # Errors
/// [`ApiError::NotFound`] and [`ApiError::Invalid`].
pub fn change_country_rule(
    firewall: &mut FirewallConfig,
    id: &str,
    request: &CountryRuleRequest,
) -> Result<CountryRule, ApiError> {
    let request = rule_request(firewall, request, Some(country_rule(firewall, id)?.action))?;
    change_item::<RuleConfig>(firewall, id, request)?;
    country_rule(firewall, id)
}
