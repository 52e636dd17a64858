//! Configuration browser: one node of the candidate tree, with its value, schema description and children.

use crate::client::RequestError;
use crate::form::{FormData, Paged, invalid};
use crate::text::{plural, url_encode};
use api::types::config::{Explanation, explain, keys, path};
use serde_json::Value;

/// Longest value shown in a table, in characters.
const PREVIEW_CHARS_MAX: usize = 120;
/// The schema's placeholder for user-chosen keys.
const ANY_NAME: &str = "NAME";

/// Table row for a setting or a section.
pub(super) struct Row {
    pub(super) name: String,
    pub(super) path: String,
    /// `None` if the setting is not set.
    pub(super) value: Option<String>,
    pub(super) about: String,
}

pub(super) struct TreeNode {
    /// Empty for the whole tree.
    pub(super) path: String,
    /// Name and path of each node from the root down to this one.
    pub(super) breadcrumbs: Vec<(String, String)>,
    pub(super) about: String,
    pub(super) facts: Vec<(&'static str, String)>,
    pub(super) is_section: bool,
    pub(super) is_set: bool,
    /// Whether the section has user-chosen keys.
    pub(super) is_map: bool,
    pub(super) rows: Paged<Row>,
    /// The allowed values of an enum or boolean.
    pub(super) choices: Vec<(String, String)>,
    /// The value as editable text; `None` for a section shown as a table.
    pub(super) text: Option<String>,
}

/// Returns the path of the parent section.
pub(super) fn parent(text: &str) -> String {
    let mut keys = keys(text).unwrap_or_default();
    keys.pop();
    path(&keys)
}

/// Formats a value for a table cell, truncating long ones.
pub(super) fn preview(value: &Value) -> String {
    let text = match value {
        Value::Object(members) => return plural(members.len() as u64, "value"),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(preview).collect::<Vec<_>>().join(", "),
        Value::Null | Value::Bool(_) | Value::Number(_) => value.to_string(),
    };
    match text.char_indices().nth(PREVIEW_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

/// Whether a list item is text that is not empty and has no separators.
fn is_word(item: &Value) -> bool {
    item.as_str().is_some_and(|text| !text.is_empty() && !text.contains([',', ';', ' ', '\n']))
}

/// Formats a value for editing; a list of words gets one line per item.
fn editable(value: &Value) -> String {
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

/// Parses the submitted value. A section must be JSON, and other values may be. The API converts plain text to a list
/// or number where the schema needs one.
pub(super) fn read(form: &FormData) -> Result<Value, RequestError> {
    // Browsers submit line breaks as CRLF.
    let text = form.text("value").replace("\r\n", "\n");
    let is_section = form.has("kind", "section");
    match serde_json::from_str(&text) {
        Ok(value) if is_section || text.starts_with(['[', '{']) => Ok(value),
        Err(error) if is_section => Err(invalid("value", format!("is not valid JSON: {error}"))),
        Ok(_) | Err(_) => Ok(Value::String(text)),
    }
}

/// Returns the allowed values of an enum or boolean setting.
fn choices(schema: &Explanation) -> Vec<(String, String)> {
    if schema.kind == "true or false" {
        return [("true", "yes"), ("false", "no")]
            .map(|(a, b)| (a.to_owned(), b.to_owned()))
            .into();
    }
    let Some(words) = schema.kind.strip_prefix("one of ") else { return Vec::new() };
    words.split(", ").map(|word| (word.to_owned(), word.to_owned())).collect()
}

impl Row {
    /// Returns the row for the member `name` of the section at the keys `section`.
    fn new(section: &[String], name: &str, value: Option<&Value>, about: &str) -> Self {
        let keys: Vec<&str> = section.iter().map(String::as_str).chain([name]).collect();
        Self {
            name: name.to_owned(),
            path: path(&keys),
            value: value.map(preview),
            about: about.replace('`', ""),
        }
    }
}

/// Returns the rows of a section: first the keys of the schema, set or not, then the keys that users chose.
fn rows(keys: &[String], value: Option<&Value>, schema: &Explanation) -> Vec<Row> {
    let mut rows = Vec::new();
    for (name, about) in &schema.members {
        if name != ANY_NAME {
            let member = value.and_then(|section| section.get(name.as_str()));
            rows.push(Row::new(keys, name, member, about));
        }
    }
    if let Some(Value::Object(members)) = value {
        for (name, member) in members {
            let is_in_schema = schema.members.iter().any(|(known, _)| known == name);
            if !is_in_schema {
                rows.push(Row::new(keys, name, Some(member), ""));
            }
        }
    }
    rows
}

impl TreeNode {
    /// Returns the height of the text area, in lines.
    pub(super) fn lines(&self) -> usize {
        self.text.as_ref().map_or(1, |text| text.lines().count()).clamp(1, 24)
    }

    /// Returns the pager's URL, without the page number.
    pub(super) fn link(&self) -> String {
        format!("/configuration?at={}&list=tree&page=", url_encode(&self.path))
    }

    /// Looks up the path `at` in `tree`.
    pub(super) fn of(
        tree: &Value,
        at: &str,
        as_text: bool,
        page: Option<usize>,
    ) -> Result<Self, RequestError> {
        let keys = match at.trim() {
            "" => Vec::new(),
            at => keys(at).map_err(|error| invalid("at", error.to_string()))?,
        };
        let value = keys.iter().try_fold(tree, |value, key| value.get(key));
        // A path outside the schema has no description; a commit rejects it.
        let schema = explain(&keys).unwrap_or_default();
        let is_section = match value {
            _ if keys.is_empty() => true,
            Some(value) => value.is_object(),
            None => schema.kind == "a section",
        };
        let text = if is_section && !as_text {
            None
        } else {
            Some(value.map(editable).unwrap_or_default())
        };
        let breadcrumbs =
            (1..=keys.len()).map(|depth| (keys[depth - 1].clone(), path(&keys[..depth]))).collect();
        Ok(Self {
            path: path(&keys),
            breadcrumbs,
            is_section,
            is_set: value.is_some(),
            is_map: schema.members.iter().any(|(name, _)| name == ANY_NAME),
            rows: Paged::of(if is_section { rows(&keys, value, &schema) } else { vec![] }, page),
            choices: choices(&schema),
            text,
            about: schema.description.replace('`', ""),
            facts: schema.facts,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn node(at: &str) -> TreeNode {
        let tree =
            json!({ "pools": { "home": { "lease_s": 600, "dns": ["9.9.9.9", "1.1.1.1"] } } });
        TreeNode::of(&tree, at, false, None).unwrap()
    }

    #[test]
    fn a_section_lists_set_and_unset_settings() {
        let home = node("pools.home");
        let row = |name: &str| home.rows.rows.iter().find(|row| row.name == name).unwrap();
        assert_eq!(row("dns").value.as_deref(), Some("9.9.9.9, 1.1.1.1"));
        assert_eq!((&row("range").value, &*row("range").path), (&None, "pools.home.range"));
        assert!(home.is_section && !home.is_map && !row("range").about.is_empty());
        let pools = node("pools");
        assert!(pools.is_map);
        assert_eq!(pools.rows.rows.iter().map(|row| &*row.name).collect::<Vec<_>>(), ["home"]);
        assert!(node("").rows.rows.iter().any(|row| row.name == "radius"));
        assert!(TreeNode::of(&json!({}), "a..b", false, None).is_err());
    }

    #[test]
    fn a_setting_offers_its_choices_and_parses_its_text() {
        let service = node("pools.home.service");
        let names: Vec<_> = service.choices.iter().map(|(value, _)| value.as_str()).collect();
        assert_eq!(
            (names, service.is_set, service.is_section),
            (vec!["pppoe", "dhcp"], false, false)
        );
        assert_eq!(node("groups.south.preempt").choices.len(), 2);
        assert_eq!(node("pools.home.dns").text.as_deref(), Some("9.9.9.9\n1.1.1.1"));
        assert_eq!(parent("pools.\"my.home\".dns"), "pools.\"my.home\"");
        let value = |text: &str, kind: &str| {
            read(&FormData::from([("value", text.to_owned()), ("kind", kind.to_owned())]))
        };
        assert_eq!(value("1.10", "").unwrap(), json!("1.10"), "text is not parsed as a number");
        assert_eq!(value("[1, 2]", "").unwrap(), json!([1, 2]));
        assert_eq!(value("a\r\nb", "").unwrap(), json!("a\nb"));
        assert_eq!(value("{\"a\": 1}", "section").unwrap(), json!({ "a": 1 }));
        assert!(value("{a", "section").is_err());
    }
}
