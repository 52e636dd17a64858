//! Firewall aliases and schedules, which rules refer to by name or ID.

use super::resource::{Item, change_all, created_at, replace};
use super::{AliasConfig, AliasType, ById, FirewallConfig, ScheduleConfig};
use crate::error::ApiError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An alias: a named list of addresses, networks or ports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Alias {
    /// Alias ID; equal to the name.
    pub id: String,
    /// Name by which rules refer to the alias.
    pub name: String,
    /// Type of the entries.
    pub alias_type: AliasType,
    /// The entries.
    pub entries: Vec<String>,
    /// Free-text description.
    pub description: String,
    /// Whether the alias is enabled. Rules that use a disabled alias match nothing.
    pub enabled: bool,
}

/// Creates or updates an alias. Absent fields are unchanged or take their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AliasRequest {
    /// Name by which rules refer to the alias; required on creation.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "office")]
    pub name: Option<String>,
    /// Type of the entries; required on creation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias_type: Option<AliasType>,
    /// All entries.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = json!(["192.0.2.0/24", "198.51.100.7"]))]
    pub entries: Option<Vec<String>>,
    /// Free-text description.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Whether the alias is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
}

impl Item for AliasConfig {
    type Request = AliasRequest;
    type View = Alias;
    const WHAT: &'static str = "alias";

    fn all(config: &FirewallConfig) -> &ById<Self> {
        &config.aliases
    }

    fn all_mut(config: &mut FirewallConfig) -> &mut ById<Self> {
        &mut config.aliases
    }

    fn requested_id(request: &AliasRequest) -> Option<&str> {
        request.name.as_deref()
    }

    fn create(request: &AliasRequest) -> Result<Self, ApiError> {
        if request.name.is_none() {
            return Err(ApiError::invalid("name", "is missing"));
        }
        let alias_type =
            request.alias_type.ok_or_else(|| ApiError::invalid("alias_type", "is missing"))?;
        Ok(Self { alias_type, entries: vec![], description: String::new(), enabled: true })
    }

    fn apply(&mut self, request: AliasRequest) -> Result<(), ApiError> {
        replace(&mut self.alias_type, request.alias_type);
        replace(&mut self.entries, request.entries);
        replace(&mut self.description, request.description);
        replace(&mut self.enabled, request.enabled);
        Ok(())
    }

    fn view(&self, id: &str) -> Alias {
        let Self { alias_type, entries, description, enabled } = self.clone();
        Alias { id: id.to_owned(), name: id.to_owned(), alias_type, entries, description, enabled }
    }
}

/// Replaces the alias name `old` with `new` in the address and port fields of a rule.
fn rename_references(
    old: &str,
    new: &str,
    addresses: [&mut String; 2],
    ports: [&mut Option<String>; 2],
) {
    for field in addresses.into_iter().chain(ports.into_iter().flatten()) {
        if field.as_str() == old {
            new.clone_into(field);
        }
    }
}

/// Renames an alias and updates the rules that use it.
///
/// # Errors
/// [`ApiError::NotFound`], or [`ApiError::Conflict`] if the new name is taken.
pub fn rename_alias(firewall: &mut FirewallConfig, old: &str, new: &str) -> Result<(), ApiError> {
    if firewall.aliases.contains_key(new) {
        return Err(ApiError::conflict(format!("alias {new} already exists")));
    }
    let alias = firewall.aliases.remove(old);
    let alias = alias.ok_or_else(|| ApiError::not_found(format!("alias {old}")))?;
    firewall.aliases.insert(new.to_owned(), alias);
    change_all(firewall, |rule: &mut super::RuleConfig| {
        rename_references(
            old,
            new,
            [&mut rule.src_addr, &mut rule.dst_addr],
            [&mut rule.src_port, &mut rule.dst_port],
        );
    });
    change_all(firewall, |rule: &mut super::NatRuleConfig| {
        rename_references(
            old,
            new,
            [&mut rule.src_addr, &mut rule.dst_addr],
            [&mut rule.src_port, &mut rule.dst_port],
        );
    });
    Ok(())
}

/// A weekly schedule, in `system.timezone`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Schedule {
    /// ID by which rules refer to the schedule in `schedule_id`.
    pub id: String,
    /// Display name.
    pub name: String,
    /// Free-text description.
    pub description: String,
    /// Comma-separated time ranges, each excluding its end.
    #[schema(example = "08:00-17:00")]
    pub time_ranges: String,
    /// Comma-separated weekdays; every day if empty.
    #[schema(example = "mon,tue,wed,thu,fri")]
    pub days_of_week: String,
    /// Whether the schedule is enabled. If not, its blocking rules always apply, and its `pass` rules never.
    pub enabled: bool,
    /// Creation time (Unix seconds); absent if an operator chose the ID.
    pub created_at: Option<u64>,
}

/// Creates or updates a schedule. Absent fields are unchanged or take their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ScheduleRequest {
    /// Display name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Free-text description.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Comma-separated time ranges, each excluding its end; required on creation.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "08:00-17:00")]
    pub time_ranges: Option<String>,
    /// Comma-separated weekdays; every day if empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "mon,tue,wed,thu,fri")]
    pub days_of_week: Option<String>,
    /// Whether the schedule is enabled. If not, its blocking rules always apply, and its `pass` rules never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
}

impl Item for ScheduleConfig {
    type Request = ScheduleRequest;
    type View = Schedule;
    const WHAT: &'static str = "schedule";

    fn all(config: &FirewallConfig) -> &ById<Self> {
        &config.schedules
    }

    fn all_mut(config: &mut FirewallConfig) -> &mut ById<Self> {
        &mut config.schedules
    }

    fn create(request: &ScheduleRequest) -> Result<Self, ApiError> {
        let ranges = request.time_ranges.clone();
        Ok(Self {
            name: String::new(),
            description: String::new(),
            time_ranges: ranges.ok_or_else(|| ApiError::invalid("time_ranges", "is missing"))?,
            days_of_week: String::new(),
            enabled: true,
        })
    }

    fn apply(&mut self, request: ScheduleRequest) -> Result<(), ApiError> {
        replace(&mut self.name, request.name);
        replace(&mut self.description, request.description);
        replace(&mut self.time_ranges, request.time_ranges);
        replace(&mut self.days_of_week, request.days_of_week);
        replace(&mut self.enabled, request.enabled);
        Ok(())
    }

    fn view(&self, id: &str) -> Schedule {
        let Self { name, description, time_ranges, days_of_week, enabled } = self.clone();
        Schedule {
            id: id.to_owned(),
            name: if name.is_empty() { id.to_owned() } else { name },
            description,
            time_ranges,
            days_of_week,
            enabled,
            created_at: created_at(id),
        }
    }
}
