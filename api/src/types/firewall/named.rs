//! What rules refer to: aliases and schedules.

use super::resource::{Item, created_at, replace};
use super::{AliasConfig, AliasType, ById, FirewallConfig, ScheduleConfig};
use crate::error::ApiError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Addresses, networks or ports under one name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Alias {
    /// The same as its name.
    pub id: String,
    /// What rules call it.
    pub name: String,
    /// What the entries are.
    pub alias_type: AliasType,
    /// The entries.
    pub entries: Vec<String>,
    /// Words about it.
    pub description: String,
    /// Whether it has its entries; else rules that name it match nothing.
    pub enabled: bool,
}

/// A new alias, or what is to change of one. What is left off stays, or is the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AliasRequest {
    /// What rules are to call it; a new one needs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "office")]
    pub name: Option<String>,
    /// What the entries are; a new one needs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias_type: Option<AliasType>,
    /// All entries.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = json!(["192.0.2.0/24", "198.51.100.7"]))]
    pub entries: Option<Vec<String>>,
    /// Words about it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Whether it has its entries.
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

    fn wanted_id(request: &AliasRequest) -> Option<&str> {
        request.name.as_deref()
    }

    fn begin(request: &AliasRequest) -> Result<Self, ApiError> {
        let missing = |field| ApiError::invalid(field, "is missing");
        request.name.as_ref().ok_or_else(|| missing("name"))?;
        let alias_type = request.alias_type.ok_or_else(|| missing("alias_type"))?;
        Ok(Self { alias_type, entries: vec![], description: String::new(), enabled: true })
    }

    fn take(&mut self, request: AliasRequest) -> Result<(), ApiError> {
        replace(&mut self.alias_type, request.alias_type);
        replace(&mut self.entries, request.entries);
        replace(&mut self.description, request.description);
        replace(&mut self.enabled, request.enabled);
        Ok(())
    }

    fn view(&self, id: &str) -> Alias {
        let Self { alias_type, entries, description, enabled } = self.clone();
        let (id, name) = (id.to_owned(), id.to_owned());
        Alias { id, name, alias_type, entries, description, enabled }
    }
}

impl FirewallConfig {
    /// Gives an alias another name, in the rules that use it too.
    ///
    /// # Errors
    /// [`ApiError::NotFound`], and [`ApiError::Conflict`] when another has the name.
    pub fn rename_alias(&mut self, old: &str, new: &str) -> Result<(), ApiError> {
        if self.aliases.contains_key(new) {
            return Err(ApiError::conflict(format!("alias {new} is there already")));
        }
        let alias = self.aliases.remove(old);
        let alias = alias.ok_or_else(|| ApiError::not_found(format!("alias {old}")))?;
        self.aliases.insert(new.to_owned(), alias);
        let rename = |addresses: [&mut String; 2], ports: [&mut Option<String>; 2]| {
            let places = addresses.into_iter().chain(ports.into_iter().flatten());
            places.filter(|place| *place == old).for_each(|place| new.clone_into(place));
        };
        self.change_all(|rule: &mut super::RuleConfig| {
            rename(
                [&mut rule.src_addr, &mut rule.dst_addr],
                [&mut rule.src_port, &mut rule.dst_port],
            );
        });
        self.change_all(|rule: &mut super::NatRuleConfig| {
            rename(
                [&mut rule.src_addr, &mut rule.dst_addr],
                [&mut rule.src_port, &mut rule.dst_port],
            );
        });
        Ok(())
    }
}

/// Times of the week, by `system.timezone`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Schedule {
    /// What rules name in `schedule_id`.
    pub id: String,
    /// What people call it.
    pub name: String,
    /// Words about it.
    pub description: String,
    /// Ranges, separated by commas, their ends excluded.
    #[schema(example = "08:00-17:00")]
    pub time_ranges: String,
    /// Days, separated by commas; all when empty.
    #[schema(example = "mon,tue,wed,thu,fri")]
    pub days_of_week: String,
    /// When not, rules that name it are always in force.
    pub enabled: bool,
    /// When it was made, in seconds since 1970; absent for an id that an operator chose.
    pub created_at: Option<u64>,
}

/// A new schedule, or what is to change of one. What is left off stays, or is the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ScheduleRequest {
    /// What people call it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Words about it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Ranges, separated by commas, their ends excluded; a new one needs them.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "08:00-17:00")]
    pub time_ranges: Option<String>,
    /// Days, separated by commas; all when empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "mon,tue,wed,thu,fri")]
    pub days_of_week: Option<String>,
    /// When not, rules that name it are always in force.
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

    fn begin(request: &ScheduleRequest) -> Result<Self, ApiError> {
        let ranges = request.time_ranges.clone();
        Ok(Self {
            name: String::new(),
            description: String::new(),
            time_ranges: ranges.ok_or_else(|| ApiError::invalid("time_ranges", "is missing"))?,
            days_of_week: String::new(),
            enabled: true,
        })
    }

    fn take(&mut self, request: ScheduleRequest) -> Result<(), ApiError> {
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
