//! The items of the packet filter as single resources, in the words of AiFw.

use super::plan::ordered;
use super::{ById, FirewallConfig, PRIORITY_DEFAULT};
use crate::error::ApiError;
use model::UnixMs;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A kind of item that requests make, change and remove one by one.
pub trait Item: Clone + PartialEq + Sized + Send + Sync + 'static {
    /// What a request says of it.
    type Request: Clone + Send + Sync + 'static;
    /// How an answer shows it.
    type View: Send + 'static;
    /// What it is called in messages.
    const WHAT: &'static str;

    /// All of its kind.
    fn all(config: &FirewallConfig) -> &ById<Self>;
    /// The same, to change them.
    fn all_mut(config: &mut FirewallConfig) -> &mut ById<Self>;
    /// A new one that only has what cannot be left off.
    ///
    /// # Errors
    /// [`ApiError::Invalid`] when the request lacks that.
    fn begin(request: &Self::Request) -> Result<Self, ApiError>;
    /// Takes over what a request says, and keeps the rest.
    ///
    /// # Errors
    /// [`ApiError::Invalid`].
    fn take(&mut self, request: Self::Request) -> Result<(), ApiError>;
    /// As an answer shows it.
    fn view(&self, id: &str) -> Self::View;
    /// Its place among its kind, where there is an order.
    fn priority(&self) -> u32 {
        0
    }
    /// The same, to change it.
    fn priority_mut(&mut self) -> Option<&mut u32> {
        None
    }
    /// The id that the request asks for.
    fn wanted_id(_request: &Self::Request) -> Option<&str> {
        None
    }
}

impl FirewallConfig {
    /// All items of a kind, in the order of their evaluation.
    #[must_use]
    pub fn items<I: Item>(&self) -> Vec<I::View> {
        ordered(I::all(self), I::priority).into_iter().map(|(id, item)| item.view(id)).collect()
    }

    /// One item.
    ///
    /// # Errors
    /// [`ApiError::NotFound`].
    pub fn item<I: Item>(&self, id: &str) -> Result<I::View, ApiError> {
        I::all(self).get(id).map(|item| item.view(id)).ok_or_else(|| unknown::<I>(id))
    }

    /// Adds an item under a new id of [`item_id`], or under the one that it asks for. What is there already, the
    /// same, is a repetition.
    ///
    /// # Errors
    /// [`ApiError::Invalid`], and [`ApiError::Conflict`] when another has the id.
    pub fn add_item<I: Item>(
        &mut self,
        id: &str,
        request: I::Request,
    ) -> Result<I::View, ApiError> {
        let id = I::wanted_id(&request).unwrap_or(id).to_owned();
        let mut item = I::begin(&request)?;
        let all = I::all_mut(self);
        if let Some(priority) = item.priority_mut() {
            // After all others, unless the request says where.
            *priority = all.values().map(I::priority).max().unwrap_or(0).max(PRIORITY_DEFAULT);
        }
        item.take(request)?;
        let known = all.iter().find(|(known, _)| **known == id || is_repetition(known, &id));
        match known {
            None => {
                let view = item.view(&id);
                all.insert(id, item);
                Ok(view)
            }
            Some((known, there)) if *there == item => Ok(there.view(known)),
            Some(_) => Err(ApiError::conflict(format!("{} {id} is there already", I::WHAT))),
        }
    }

    /// Changes what the request names and keeps the rest.
    ///
    /// # Errors
    /// [`ApiError::NotFound`] and [`ApiError::Invalid`].
    pub fn change_item<I: Item>(
        &mut self,
        id: &str,
        request: I::Request,
    ) -> Result<I::View, ApiError> {
        if I::wanted_id(&request).is_some_and(|wanted| wanted != id) {
            let why = "is the id and stays; make a new one and remove this one";
            return Err(ApiError::invalid("name", why));
        }
        let item = I::all_mut(self).get_mut(id).ok_or_else(|| unknown::<I>(id))?;
        item.take(request)?;
        Ok(item.view(id))
    }

    /// Changes all items of a kind.
    pub fn change_all<I: Item>(&mut self, mut change: impl FnMut(&mut I)) {
        let all = I::all_mut(self);
        for (id, mut item) in all.clone() {
            change(&mut item);
            all.insert(id, item);
        }
    }

    /// Removes an item.
    ///
    /// # Errors
    /// [`ApiError::NotFound`].
    pub fn remove_item<I: Item>(&mut self, id: &str) -> Result<(), ApiError> {
        I::all_mut(self).remove(id).map(drop).ok_or_else(|| unknown::<I>(id))
    }

    /// Gives filter rules or translations the order of the list, which has each of them once.
    ///
    /// # Errors
    /// [`ApiError::Invalid`] for any other list.
    pub fn reorder<I: Item>(&mut self, order: &RuleOrder) -> Result<(), ApiError> {
        let (field, ids) = match (&order.rule_ids, &order.order) {
            (Some(ids), None) => ("rule_ids", ids),
            (None, Some(ids)) => ("order", ids),
            (Some(_), Some(_)) | (None, None) => {
                return Err(ApiError::invalid("rule_ids", "give rule_ids or order, one of both"));
            }
        };
        let all = I::all_mut(self);
        let mut given: Vec<&String> = ids.iter().collect();
        given.sort();
        if !given.into_iter().eq(all.keys()) {
            let why = format!("must name each {} exactly once; there are {}", I::WHAT, all.len());
            return Err(ApiError::invalid(field, why));
        }
        // Room for a rule between two others.
        for (priority, id) in (1..).map(|n: u32| n * 10).zip(ids) {
            if let Some(place) = all.get_mut(id).and_then(I::priority_mut) {
                *place = priority;
            }
        }
        Ok(())
    }
}

/// A new order of rules. AiFw's documentation and its programs name the list differently.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RuleOrder {
    /// Ids of all rules, the first to be evaluated first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_ids: Option<Vec<String>>,
    /// The same under another name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub order: Option<Vec<String>>,
}

/// Whether a rule is in force.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RuleStatus {
    /// It is.
    #[default]
    Active,
    /// It is kept and does nothing.
    Disabled,
}

impl RuleStatus {
    pub(super) fn of(enabled: bool) -> Self {
        if enabled { Self::Active } else { Self::Disabled }
    }
}

/// Puts what a request says in the place of what is there.
pub(super) fn replace<T>(place: &mut T, given: Option<T>) {
    if let Some(given) = given {
        *place = given;
    }
}

/// The same for what may be absent, which an empty text says.
pub(super) fn replace_text(place: &mut Option<String>, given: Option<String>) {
    if let Some(given) = given {
        *place = Some(given).filter(|text| !text.is_empty());
    }
}

/// A port or range as one text, or as two numbers; `field` is what they begin with.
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

/// What a request says in one of its two forms: fields of its own, or an object in their place.
pub(super) fn one_form<T: Clone + Default + PartialEq>(
    field: &str,
    flat: T,
    nested: Option<&T>,
) -> Result<T, ApiError> {
    match nested {
        None => Ok(flat),
        Some(nested) if flat == T::default() => Ok(nested.clone()),
        Some(_) => {
            let why = "stands for the fields beside it: give one form or the other";
            Err(ApiError::invalid(field, why))
        }
    }
}

fn unknown<I: Item>(id: &str) -> ApiError {
    ApiError::not_found(format!("{} {id}", I::WHAT))
}

/// Where the octets that are not of the time begin in an id of [`item_id`], and how long it is.
const ID_RANDOM_AT: usize = 14;
const ID_OCTETS: usize = 36;

/// An id for a new item: a UUID of version 7 (RFC 9562 §5.7), so that items of one priority stand in the order
/// in which they were made.
#[must_use]
pub fn item_id(at: UnixMs, random: &[u8; 32]) -> String {
    let ms = at.0 & 0xffff_ffff_ffff;
    let word = |from: usize| {
        random.iter().skip(from).take(8).fold(0_u64, |word, octet| word << 8 | u64::from(*octet))
    };
    let (first, second) = (word(0), word(8));
    format!(
        "{:08x}-{:04x}-7{:03x}-{:04x}-{:012x}",
        ms >> 16,
        ms & 0xffff,
        first & 0xfff,
        0x8000 | (first >> 16 & 0x3fff),
        second & 0xffff_ffff_ffff
    )
}

/// Whether two generated ids come from the same octets, as those of a repeated request do.
fn is_repetition(known: &str, id: &str) -> bool {
    let random = id.get(ID_RANDOM_AT..).filter(|_| id.len() == ID_OCTETS);
    random.is_some_and(|random| known.len() == ID_OCTETS && known.ends_with(random))
}

/// When an item with such an id was made, in seconds since 1970.
pub(super) fn created_at(id: &str) -> Option<u64> {
    let is_ours = id.len() == ID_OCTETS && id.get(ID_RANDOM_AT..=ID_RANDOM_AT) == Some("7");
    let time = id.get(..8).zip(id.get(9..13)).filter(|_| is_ours)?;
    let ms = u64::from_str_radix(&format!("{}{}", time.0, time.1), 16).ok()?;
    Some(UnixMs(ms).as_secs())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::firewall::{AliasConfig, RuleConfig, RuleRequest};
    use serde_json::json;

    fn request(value: serde_json::Value) -> RuleRequest {
        serde_json::from_value(value).expect("is a request")
    }

    fn id(ms: u64, octet: u8) -> String {
        item_id(UnixMs(ms), &[octet; 32])
    }

    #[test]
    fn an_id_tells_when_it_was_made_and_whose_repetition_it_is() {
        let first = id(1_700_000_000_123, 0xab);
        assert_eq!(first, "018bcfe5-687b-7bab-abab-abababababab");
        assert_eq!(created_at(&first), Some(1_700_000_000));
        assert_eq!(created_at("office-hours"), None);
        assert!(id(1_700_000_000_124, 1) > first, "a later one comes later");
        assert!(is_repetition(&first, &id(5, 0xab)) && !is_repetition(&first, &id(5, 0xac)));
        assert!(!is_repetition("a", "b"));
    }

    #[test]
    fn a_new_rule_comes_last_and_a_repeated_request_makes_no_other() {
        let mut config = FirewallConfig::default();
        for (octet, priority) in [(9, Some(300)), (8, None), (1, None)] {
            let rule = RuleRequest { priority, ..request(json!({ "action": "pass" })) };
            config.add_item::<RuleConfig>(&id(u64::from(10 - octet) << 20, octet), rule).unwrap();
        }
        let ids = |config: &FirewallConfig| -> Vec<String> {
            config.items::<RuleConfig>().into_iter().map(|rule| rule.id).collect()
        };
        let before = ids(&config);
        assert_eq!(before, [id(1 << 20, 9), id(2 << 20, 8), id(9 << 20, 1)]);
        let again = request(json!({ "action": "pass" }));
        let known = config.add_item::<RuleConfig>(&id(99 << 20, 1), again).unwrap();
        assert_eq!((known.id, ids(&config)), (before[2].clone(), before.clone()));

        let mut order = before.clone();
        order.reverse();
        let wanted = RuleOrder { order: Some(order.clone()), rule_ids: None };
        config.reorder::<RuleConfig>(&wanted).unwrap();
        assert_eq!(ids(&config), order);
        for bad in [&order[1..], &[order.clone(), order.clone()].concat()] {
            let wanted = RuleOrder { rule_ids: Some(bad.to_vec()), order: None };
            assert!(config.reorder::<RuleConfig>(&wanted).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn both_forms_of_a_rule_say_the_same_and_a_change_keeps_the_rest() {
        let nested = json!({ "action": "block", "protocol": "tcp", "rule_match": {
            "src_addr": "192.0.2.0/24", "dst_port": "8000-8100"
        } });
        let flat = json!({
            "action": "block", "protocol": "tcp", "src_addr": "192.0.2.0/24",
            "dst_port_start": 8000, "dst_port_end": 8100
        });
        let mut config = FirewallConfig::default();
        let one = config.add_item::<RuleConfig>("a", request(nested)).unwrap();
        let other = config.add_item::<RuleConfig>("b", request(flat)).unwrap();
        assert_eq!(one.rule_match, other.rule_match);
        let change = json!({ "dst_port": "", "status": "disabled" });
        let now = config.change_item::<RuleConfig>("a", request(change)).unwrap();
        assert_eq!((now.rule_match.dst_port, now.status), (None, RuleStatus::Disabled));
        assert_eq!(now.rule_match.src_addr, "192.0.2.0/24");
        let both = json!({ "src_addr": "any", "rule_match": { "dst_port": "1" } });
        assert!(config.change_item::<RuleConfig>("a", request(both)).is_err());
    }

    #[test]
    fn an_alias_is_known_by_its_name_and_is_renamed_with_its_rules() {
        let request = |value| serde_json::from_value(value).expect("is a request");
        let mut config = FirewallConfig::default();
        let office = json!({ "name": "office", "alias_type": "host", "entries": ["192.0.2.1"] });
        let made = config.add_item::<AliasConfig>("unused", request(office.clone())).unwrap();
        assert_eq!(made.id, "office");
        assert_eq!(config.add_item::<AliasConfig>("unused", request(office)), Ok(made));
        let other = json!({ "name": "office", "alias_type": "port" });
        let refused = config.add_item::<AliasConfig>("unused", request(other));
        assert!(matches!(refused, Err(ApiError::Conflict { .. })), "{refused:?}");
        let renamed = config.change_item::<AliasConfig>("office", request(json!({ "name": "x" })));
        assert!(matches!(renamed, Err(ApiError::Invalid { .. })), "{renamed:?}");

        let rule = json!({ "action": "pass", "src_addr": "office", "dst_addr": "offices" });
        let rule: RuleRequest = serde_json::from_value(rule).expect("is a request");
        config.add_item::<RuleConfig>("a", rule).unwrap();
        assert!(config.rename_alias("office", "office").is_err());
        config.rename_alias("office", "home").unwrap();
        let rule = &config.rules["a"];
        assert_eq!((rule.src_addr.as_str(), rule.dst_addr.as_str()), ("home", "offices"));
        assert!(config.aliases.keys().eq(["home"]));
    }
}
