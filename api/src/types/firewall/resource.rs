//! Firewall rules, aliases and schedules as individual resources in the AiFw dialect.

use super::{ById, FirewallConfig};
use crate::error::ApiError;
use ::config::firewall::{PRIORITY_DEFAULT, ordered};
use model::UnixMs;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A type of firewall item that the API creates, updates and deletes individually.
pub trait Item: Clone + PartialEq + Sized + Send + Sync + 'static {
    /// Body of a create or update request.
    type Request: Clone + Send + Sync + 'static;
    /// Representation in responses.
    type View: Send + 'static;
    /// Name of the item type in messages.
    const WHAT: &'static str;

    /// Returns all items of this type.
    fn all(config: &FirewallConfig) -> &ById<Self>;
    /// Returns all items of this type, mutably.
    fn all_mut(config: &mut FirewallConfig) -> &mut ById<Self>;
    /// Creates an item from the request's required fields, with defaults for the rest.
    ///
    /// # Errors
    /// [`ApiError::Invalid`] if a required field is missing.
    fn create(request: &Self::Request) -> Result<Self, ApiError>;
    /// Applies the fields present in the request and keeps the rest.
    ///
    /// # Errors
    /// [`ApiError::Invalid`] if the fields contradict each other.
    fn apply(&mut self, request: Self::Request) -> Result<(), ApiError>;
    /// Returns the item's representation in responses.
    fn view(&self, id: &str) -> Self::View;
    /// Returns the item's priority; 0 for unordered types.
    fn priority(&self) -> u32 {
        0
    }
    /// Returns the priority mutably; `None` for unordered types.
    fn priority_mut(&mut self) -> Option<&mut u32> {
        None
    }
    /// Returns the ID that the request specifies, if any.
    fn requested_id(_request: &Self::Request) -> Option<&str> {
        None
    }
}

/// Returns all items of a type in evaluation order.
#[must_use]
pub fn items<I: Item>(firewall: &FirewallConfig) -> Vec<I::View> {
    ordered(I::all(firewall), I::priority).into_iter().map(|(id, item)| item.view(id)).collect()
}

/// Returns one item.
///
/// # Errors
/// [`ApiError::NotFound`].
pub fn item<I: Item>(firewall: &FirewallConfig, id: &str) -> Result<I::View, ApiError> {
    I::all(firewall).get(id).map(|item| item.view(id)).ok_or_else(|| unknown::<I>(id))
}

/// Adds an item under `id` (from [`item_id`]), or under the ID that the request specifies. If an identical item
/// already exists, the request is a retry and that item is returned.
///
/// # Errors
/// [`ApiError::Invalid`], or [`ApiError::Conflict`] if a different item has the ID.
pub fn add_item<I: Item>(
    firewall: &mut FirewallConfig,
    id: &str,
    request: I::Request,
) -> Result<I::View, ApiError> {
    let id = I::requested_id(&request).unwrap_or(id).to_owned();
    let mut item = I::create(&request)?;
    let all = I::all_mut(firewall);
    if let Some(priority) = item.priority_mut() {
        // The item goes last, unless the request sets a priority.
        *priority = all.values().map(I::priority).max().unwrap_or(0).max(PRIORITY_DEFAULT);
    }
    item.apply(request)?;
    let existing = all.iter().find(|(existing, _)| **existing == id || is_retry(existing, &id));
    match existing {
        None => {
            let view = item.view(&id);
            all.insert(id, item);
            Ok(view)
        }
        Some((existing, stored)) if *stored == item => Ok(stored.view(existing)),
        Some(_) => Err(ApiError::conflict(format!("{} {id} already exists", I::WHAT))),
    }
}

/// Updates the fields present in the request and keeps the rest.
///
/// # Errors
/// [`ApiError::NotFound`] and [`ApiError::Invalid`].
pub fn change_item<I: Item>(
    firewall: &mut FirewallConfig,
    id: &str,
    request: I::Request,
) -> Result<I::View, ApiError> {
    if I::requested_id(&request).is_some_and(|wanted| wanted != id) {
        let why = "is the ID and cannot change; create a new item and remove this one";
        return Err(ApiError::invalid("name", why));
    }
    let item = I::all_mut(firewall).get_mut(id).ok_or_else(|| unknown::<I>(id))?;
    item.apply(request)?;
    Ok(item.view(id))
}

/// Applies `change` to every item of a type.
pub fn change_all<I: Item>(firewall: &mut FirewallConfig, mut change: impl FnMut(&mut I)) {
    let all = I::all_mut(firewall);
    for (id, mut item) in all.clone() {
        change(&mut item);
        all.insert(id, item);
    }
}

/// Removes an item.
///
/// # Errors
/// [`ApiError::NotFound`].
pub fn remove_item<I: Item>(firewall: &mut FirewallConfig, id: &str) -> Result<(), ApiError> {
    I::all_mut(firewall).remove(id).map(drop).ok_or_else(|| unknown::<I>(id))
}

/// Reorders filter or NAT rules to match a list of IDs.
///
/// # Errors
/// [`ApiError::Invalid`] unless the list contains each rule exactly once.
pub fn reorder<I: Item>(firewall: &mut FirewallConfig, order: &RuleOrder) -> Result<(), ApiError> {
    let (field, ids) = match (&order.rule_ids, &order.order) {
        (Some(ids), None) => ("rule_ids", ids),
        (None, Some(ids)) => ("order", ids),
        (Some(_), Some(_)) | (None, None) => {
            return Err(ApiError::invalid("rule_ids", "give exactly one of rule_ids and order"));
        }
    };
    let all = I::all_mut(firewall);
    let mut given: Vec<&String> = ids.iter().collect();
    given.sort();
    if !given.into_iter().eq(all.keys()) {
        let why = format!("must name each {} exactly once; there are {}", I::WHAT, all.len());
        return Err(ApiError::invalid(field, why));
    }
    // Steps of 10 leave room to insert rules.
    for (priority, id) in (1..).map(|n: u32| n * 10).zip(ids) {
        if let Some(target) = all.get_mut(id).and_then(I::priority_mut) {
            *target = priority;
        }
    }
    Ok(())
}

/// A new rule order. The list has two names because AiFw's documentation and its clients differ.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RuleOrder {
    /// IDs of all rules in evaluation order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_ids: Option<Vec<String>>,
    /// Alias of `rule_ids`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub order: Option<Vec<String>>,
}

/// Status of a rule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RuleStatus {
    /// The rule is enabled.
    #[default]
    Active,
    /// The rule is stored but has no effect.
    Disabled,
}

impl RuleStatus {
    pub(super) fn of(enabled: bool) -> Self {
        if enabled { Self::Active } else { Self::Disabled }
    }
}

/// Overwrites `target` if the request has a value.
pub(super) fn replace<T>(target: &mut T, given: Option<T>) {
    if let Some(given) = given {
        *target = given;
    }
}

/// Like [`replace`] for an optional field; an empty string clears it.
pub(super) fn replace_text(target: &mut Option<String>, given: Option<String>) {
    if let Some(given) = given {
        *target = if given.is_empty() { None } else { Some(given) };
    }
}

/// Returns a port or range given either as text or as start and end numbers. `field` is the common prefix of the field
/// names.
pub(super) fn ports(
    field: &str,
    text: Option<String>,
    start: Option<u16>,
    end: Option<u16>,
) -> Result<Option<String>, ApiError> {
    match (text, start, end) {
        (text, None, None) => Ok(text),
        (None, Some(start), end) => Ok(Some(match end {
            Some(end) if end != start => format!("{start}-{end}"),
            Some(_) | None => start.to_string(),
        })),
        (Some(_), _, _) | (None, None, Some(_)) => {
            let why = format!("give {field} as text, or {field}_start with {field}_end");
            Err(ApiError::invalid(field, why))
        }
    }
}

/// Returns a value that a request gives either as flat fields or as a nested object, but not both.
pub(super) fn flat_or_nested<T: Clone + Default + PartialEq>(
    field: &str,
    flat: T,
    nested: Option<&T>,
) -> Result<T, ApiError> {
    match nested {
        None => Ok(flat),
        Some(nested) if flat == T::default() => Ok(nested.clone()),
        Some(_) => {
            let why = "conflicts with the flat fields: use one form or the other";
            Err(ApiError::invalid(field, why))
        }
    }
}

fn unknown<I: Item>(id: &str) -> ApiError {
    ApiError::not_found(format!("{} {id}", I::WHAT))
}

/// Offset of the random part in an ID from [`item_id`], and the ID's length.
const ID_RANDOM_OFFSET: usize = 14;
const ID_BYTES: usize = 36;

/// Reads up to eight bytes as a big-endian number.
fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0_u64, |word, byte| word << 8 | u64::from(*byte))
}

/// Generates an item ID: a version 7 UUID (RFC 9562 §5.7), so that items of equal priority sort by creation time.
#[must_use]
pub fn item_id(at: UnixMs, random: &[u8; 32]) -> String {
    let ms = at.0 & 0xffff_ffff_ffff;
    let first = big_endian(&random[..8]);
    let second = big_endian(&random[8..16]);
    format!(
        "{:08x}-{:04x}-7{:03x}-{:04x}-{:012x}",
        ms >> 16,
        ms & 0xffff,
        first & 0xfff,
        0x8000 | (first >> 16 & 0x3fff),
        second & 0xffff_ffff_ffff
    )
}

/// Returns whether two generated IDs have the same random part, as those of a retried request do.
fn is_retry(existing: &str, id: &str) -> bool {
    if id.len() != ID_BYTES || existing.len() != ID_BYTES {
        return false;
    }
    id.get(ID_RANDOM_OFFSET..).is_some_and(|random| existing.ends_with(random))
}

/// Returns the creation time (Unix seconds) encoded in a generated ID.
pub(super) fn created_at(id: &str) -> Option<u64> {
    let is_generated =
        id.len() == ID_BYTES && id.get(ID_RANDOM_OFFSET..=ID_RANDOM_OFFSET) == Some("7");
    if !is_generated {
        return None;
    }
    // The first two groups of a version 7 UUID are the time in milliseconds.
    let high = id.get(..8)?;
    let low = id.get(9..13)?;
    let ms = u64::from_str_radix(&format!("{high}{low}"), 16).ok()?;
    Some(UnixMs(ms).as_secs())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::firewall::{AliasConfig, RuleConfig, RuleRequest, rename_alias};
    use serde_json::json;
    use std::assert_matches;

    fn request(value: serde_json::Value) -> RuleRequest {
        serde_json::from_value(value).expect("valid request")
    }

    fn id(ms: u64, byte: u8) -> String {
        item_id(UnixMs(ms), &[byte; 32])
    }

    #[test]
    fn an_id_encodes_its_creation_time_and_identifies_retries() {
        let first = id(1_700_000_000_123, 0xab);
        assert_eq!(first, "018bcfe5-687b-7bab-abab-abababababab");
        assert_eq!(created_at(&first), Some(1_700_000_000));
        assert_eq!(created_at("office-hours"), None);
        assert!(id(1_700_000_000_124, 1) > first, "IDs sort by time");
        assert!(is_retry(&first, &id(5, 0xab)) && !is_retry(&first, &id(5, 0xac)));
        assert!(!is_retry("a", "b"));
    }

    #[test]
    fn a_new_rule_goes_last_and_a_retry_adds_no_duplicate() {
        let mut config = FirewallConfig::default();
        for (byte, priority) in [(9, Some(300)), (8, None), (1, None)] {
            let rule = RuleRequest { priority, ..request(json!({ "action": "pass" })) };
            add_item::<RuleConfig>(&mut config, &id(u64::from(10 - byte) << 20, byte), rule)
                .unwrap();
        }
        let ids = |config: &FirewallConfig| -> Vec<String> {
            items::<RuleConfig>(config).into_iter().map(|rule| rule.id).collect()
        };
        let before = ids(&config);
        assert_eq!(before, [id(1 << 20, 9), id(2 << 20, 8), id(9 << 20, 1)]);
        let again = request(json!({ "action": "pass" }));
        let existing = add_item::<RuleConfig>(&mut config, &id(99 << 20, 1), again).unwrap();
        assert_eq!((existing.id, ids(&config)), (before[2].clone(), before.clone()));

        let mut order = before.clone();
        order.reverse();
        let wanted = RuleOrder { order: Some(order.clone()), rule_ids: None };
        reorder::<RuleConfig>(&mut config, &wanted).unwrap();
        assert_eq!(ids(&config), order);
        for bad in [&order[1..], &[order.clone(), order.clone()].concat()] {
            let wanted = RuleOrder { rule_ids: Some(bad.to_vec()), order: None };
            assert!(reorder::<RuleConfig>(&mut config, &wanted).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn flat_and_nested_forms_are_equivalent_and_updates_are_partial() {
        let nested = json!({ "action": "block", "protocol": "tcp", "rule_match": {
            "src_addr": "192.0.2.0/24", "dst_port": "8000-8100"
        } });
        let flat = json!({
            "action": "block", "protocol": "tcp", "src_addr": "192.0.2.0/24",
            "dst_port_start": 8000, "dst_port_end": 8100
        });
        let mut config = FirewallConfig::default();
        let one = add_item::<RuleConfig>(&mut config, "a", request(nested)).unwrap();
        let other = add_item::<RuleConfig>(&mut config, "b", request(flat)).unwrap();
        assert_eq!(one.rule_match, other.rule_match);
        let change = json!({ "dst_port": "", "status": "disabled" });
        let now = change_item::<RuleConfig>(&mut config, "a", request(change)).unwrap();
        assert_eq!((now.rule_match.dst_port, now.status), (None, RuleStatus::Disabled));
        assert_eq!(now.rule_match.src_addr, "192.0.2.0/24");
        let both = json!({ "src_addr": "any", "rule_match": { "dst_port": "1" } });
        assert!(change_item::<RuleConfig>(&mut config, "a", request(both)).is_err());
    }

    #[test]
    fn an_alias_is_keyed_by_name_and_renaming_updates_its_rules() {
        let request = |value| serde_json::from_value(value).expect("valid request");
        let mut config = FirewallConfig::default();
        let office = json!({ "name": "office", "alias_type": "host", "entries": ["192.0.2.1"] });
        let created =
            add_item::<AliasConfig>(&mut config, "unused", request(office.clone())).unwrap();
        assert_eq!(created.id, "office");
        assert_eq!(add_item::<AliasConfig>(&mut config, "unused", request(office)), Ok(created));
        let other = json!({ "name": "office", "alias_type": "port" });
        let refused = add_item::<AliasConfig>(&mut config, "unused", request(other));
        assert_matches!(refused, Err(ApiError::Conflict { .. }));
        let renamed =
            change_item::<AliasConfig>(&mut config, "office", request(json!({ "name": "x" })));
        assert_matches!(renamed, Err(ApiError::Invalid { .. }));

        let rule = json!({ "action": "pass", "src_addr": "office", "dst_addr": "offices" });
        let rule: RuleRequest = serde_json::from_value(rule).expect("valid request");
        add_item::<RuleConfig>(&mut config, "a", rule).unwrap();
        assert!(rename_alias(&mut config, "office", "office").is_err());
        rename_alias(&mut config, "office", "home").unwrap();
        let rule = &config.rules["a"];
        assert_eq!((rule.src_addr.as_str(), rule.dst_addr.as_str()), ("home", "offices"));
        assert!(config.aliases.keys().eq(["home"]));
    }
}
