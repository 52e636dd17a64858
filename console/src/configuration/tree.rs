//! One place in the tree of the candidate: what stands there, what it means, and what else could.

use crate::client::Refused;
use crate::form::{Part, Sent, invalid};
use crate::text::{encoded, things};
use api::types::config::{Explanation, explain, keys, path};
use serde_json::Value;

/// Characters of a value in a list.
const SHOWN_CHARS_MAX: usize = 120;
/// What stands for names that people choose, where the schema lists what a section holds.
const ANY_NAME: &str = "NAME";

/// A setting, or a section of them.
pub(super) struct Row {
    pub(super) name: String,
    pub(super) path: String,
    /// Absent when it is not set.
    pub(super) value: Option<String>,
    pub(super) about: String,
}

pub(super) struct Place {
    /// Empty for the whole tree.
    pub(super) path: String,
    /// The sections around it, with their paths.
    pub(super) way: Vec<(String, String)>,
    pub(super) about: String,
    pub(super) facts: Vec<(&'static str, String)>,
    pub(super) is_section: bool,
    pub(super) is_set: bool,
    /// Whether people choose the names in it.
    pub(super) takes_names: bool,
    pub(super) rows: Part<Row>,
    /// What may stand there, where it is one of a few.
    pub(super) choices: Vec<(String, String)>,
    /// All of it as text to edit; absent for a section that is shown as a list.
    pub(super) text: Option<String>,
}

/// The section that a path is in.
pub(super) fn parent(text: &str) -> String {
    let mut keys = keys(text).unwrap_or_default();
    keys.pop();
    path(&keys)
}

/// A value in a list of them.
pub(super) fn shown(value: &Value) -> String {
    let text = match value {
        Value::Object(members) => return things(members.len() as u64, "value"),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(shown).collect::<Vec<_>>().join(", "),
        Value::Null | Value::Bool(_) | Value::Number(_) => value.to_string(),
    };
    match text.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

/// A value as people type it: a list line by line.
fn typed(value: &Value) -> String {
    let is_word = |item: &Value| {
        let word = item.as_str().filter(|text| !text.is_empty());
        word.is_some_and(|text| !text.contains([',', ';', ' ', '\n']))
    };
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) if !items.is_empty() && items.iter().all(is_word) => {
            items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join("\n")
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
            serde_json::to_string_pretty(value).unwrap_or_default()
        }
    }
}

/// Reads what somebody typed. A section is JSON, and anything else may be; text the place makes a list or a number of by itself.
pub(super) fn read(form: &Sent) -> Result<Value, Refused> {
    // Browsers end lines as networks do.
    let text = form.text("value").replace("\r\n", "\n");
    let is_section = form.has("kind", "section");
    match serde_json::from_str(&text) {
        Ok(value) if is_section || text.starts_with(['[', '{']) => Ok(value),
        Err(error) if is_section => Err(invalid("value", format!("is no JSON: {error}"))),
        Ok(_) | Err(_) => Ok(Value::String(text)),
    }
}

/// The few values that a place takes.
fn choices(told: &Explanation) -> Vec<(String, String)> {
    if told.kind == "true or false" {
        return [("true", "yes"), ("false", "no")]
            .map(|(a, b)| (a.to_owned(), b.to_owned()))
            .into();
    }
    let all = told.kind.strip_prefix("one of ").into_iter().flat_map(|all| all.split(", "));
    all.map(|one| (one.to_owned(), one.to_owned())).collect()
}

fn rows(keys: &[String], value: Option<&Value>, told: &Explanation) -> Vec<Row> {
    let row = |name: &str, value: Option<&Value>, about: &str| {
        let keys: Vec<&str> = keys.iter().map(String::as_str).chain([name]).collect();
        let (name, about) = (name.to_owned(), about.replace('`', ""));
        Row { name, path: path(&keys), value: value.map(shown), about }
    };
    let there = |name: &str| value.and_then(|value| value.get(name));
    let known = told.members.iter().filter(|(name, _)| name != ANY_NAME);
    let mut rows: Vec<_> = known.map(|(name, about)| row(name, there(name), about)).collect();
    let members = value.and_then(Value::as_object).into_iter().flatten();
    let chosen = members.filter(|(name, _)| !told.members.iter().any(|(known, _)| known == *name));
    rows.extend(chosen.map(|(name, value)| row(name, Some(value), "")));
    rows
}

impl Place {
    /// Lines of the field to edit it in.
    pub(super) fn lines(&self) -> usize {
        self.text.as_ref().map_or(1, |text| text.lines().count()).clamp(1, 24)
    }

    /// What the number of a part of the list is put behind.
    pub(super) fn link(&self) -> String {
        format!("/configuration?at={}&list=tree&page=", encoded(&self.path))
    }

    /// Looks a path up in a tree.
    pub(super) fn of(
        tree: &Value,
        at: &str,
        as_text: bool,
        page: Option<usize>,
    ) -> Result<Self, Refused> {
        let keys = match at.trim() {
            "" => Vec::new(),
            at => keys(at).map_err(|error| invalid("at", error.to_string()))?,
        };
        let value = keys.iter().try_fold(tree, |value, key| value.get(key));
        // Nothing is known of a place that no configuration has; a commit refuses it.
        let told = explain(&keys).unwrap_or_default();
        let is_section =
            value.map_or(told.kind == "a section", Value::is_object) || keys.is_empty();
        let step = |n: usize| (keys[n - 1].clone(), path(&keys[..n]));
        Ok(Self {
            path: path(&keys),
            way: (1..=keys.len()).map(step).collect(),
            is_section,
            is_set: value.is_some(),
            takes_names: told.members.iter().any(|(name, _)| name == ANY_NAME),
            rows: Part::of(if is_section { rows(&keys, value, &told) } else { vec![] }, page),
            choices: choices(&told),
            text: (as_text || !is_section).then(|| value.map(typed).unwrap_or_default()),
            about: told.description.replace('`', ""),
            facts: told.facts,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn place(at: &str) -> Place {
        let tree =
            json!({ "pools": { "home": { "lease_s": 600, "dns": ["9.9.9.9", "1.1.1.1"] } } });
        Place::of(&tree, at, false, None).unwrap()
    }

    #[test]
    fn a_section_shows_what_is_set_and_what_could_be() {
        let home = place("pools.home");
        let row = |name: &str| home.rows.rows.iter().find(|row| row.name == name).unwrap();
        assert_eq!(row("dns").value.as_deref(), Some("9.9.9.9, 1.1.1.1"));
        assert_eq!((&row("range").value, &*row("range").path), (&None, "pools.home.range"));
        assert!(home.is_section && !home.takes_names && !row("range").about.is_empty());
        let pools = place("pools");
        assert!(pools.takes_names);
        assert_eq!(pools.rows.rows.iter().map(|row| &*row.name).collect::<Vec<_>>(), ["home"]);
        assert!(place("").rows.rows.iter().any(|row| row.name == "radius"));
        assert!(Place::of(&json!({}), "a..b", false, None).is_err());
    }

    #[test]
    fn a_setting_offers_its_choices_and_is_read_as_it_is_shown() {
        let service = place("pools.home.service");
        let names: Vec<_> = service.choices.iter().map(|(value, _)| value.as_str()).collect();
        assert_eq!(
            (names, service.is_set, service.is_section),
            (vec!["pppoe", "dhcp"], false, false)
        );
        assert_eq!(place("groups.south.preempt").choices.len(), 2);
        assert_eq!(place("pools.home.dns").text.as_deref(), Some("9.9.9.9\n1.1.1.1"));
        assert_eq!(parent("pools.\"my.home\".dns"), "pools.\"my.home\"");
        let value = |text: &str, kind: &str| {
            read(&Sent::from([("value", text.to_owned()), ("kind", kind.to_owned())]))
        };
        assert_eq!(value("1.10", "").unwrap(), json!("1.10"), "a name stays as it is");
        assert_eq!(value("[1, 2]", "").unwrap(), json!([1, 2]));
        assert_eq!(value("a\r\nb", "").unwrap(), json!("a\nb"));
        assert_eq!(value("{\"a\": 1}", "section").unwrap(), json!({ "a": 1 }));
        assert!(value("{a", "section").is_err());
    }
}
