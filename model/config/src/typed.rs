//! Schema lookup by configuration path: coerces user input to the expected type and describes keys.

use super::check;
use serde_json::{Map, Number, Value};
use std::sync::LazyLock;

/// Description of a configuration key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Explanation {
    /// Meaning of the key.
    pub description: String,
    /// Type in words: text, a number, a choice, a list or a section.
    pub kind: String,
    /// Limits, default and example, as pairs of label and value.
    pub facts: Vec<(&'static str, String)>,
    /// Keys of a section, with their descriptions. `NAME` stands for a user-chosen key.
    pub members: Vec<(String, String)>,
}

/// Resolves `$ref` and unwraps nullable alternatives.
pub(crate) fn resolve(schema: &'static Value) -> &'static Value {
    if let Some(name) = schema.get("$ref").and_then(Value::as_str) {
        let name = name.rsplit('/').next().unwrap_or_default();
        return check::schema().pointer(&format!("/components/schemas/{name}")).unwrap_or(schema);
    }
    let choices = ["oneOf", "anyOf"].iter().find_map(|key| schema.get(key)?.as_array());
    let Some(choices) = choices else { return schema };
    for choice in choices {
        let is_null = choice.get("type").and_then(Value::as_str) == Some("null");
        if !is_null {
            return resolve(choice);
        }
    }
    schema
}

/// Returns the schema of a section's key, or of a map's entries.
pub(crate) fn child(schema: &'static Value, key: &str) -> Option<&'static Value> {
    let schema = resolve(schema);
    let named = schema.get("properties").and_then(|all| all.get(key));
    named.or_else(|| schema.get("additionalProperties").filter(|any| any.is_object()))
}

fn schema_at(keys: &[String]) -> Option<&'static Value> {
    keys.iter().try_fold(check::schema(), |schema, key| child(schema, key))
}

fn has_type(schema: &Value, kind: &str) -> bool {
    match schema.get("type") {
        Some(Value::String(only)) => only == kind,
        Some(Value::Array(all)) => all.iter().any(|one| one == kind),
        _ => false,
    }
}

/// Coerces `value` to the type expected at `keys`: a number to text, a single value to a list, and so on. A value that
/// cannot be coerced is left for validation to report.
#[must_use]
pub fn typed(keys: &[String], value: Value) -> Value {
    match schema_at(keys) {
        Some(schema) => coerce(schema, value),
        None => value,
    }
}

/// Coerces `value` and all values inside it to the types of `schema`. Input from a command line or a form often has the
/// wrong JSON type, such as `"600"` for a number.
fn coerce(schema: &'static Value, value: Value) -> Value {
    let schema = resolve(schema);
    // `items` is the schema of the entries if a list is expected, and otherwise `None`.
    let items = if has_type(schema, "array") { schema.get("items") } else { None };
    match (value, items) {
        (Value::Array(all), Some(items)) => {
            Value::Array(all.into_iter().map(|item| coerce(items, item)).collect())
        }
        (Value::String(text), Some(items)) => {
            let words = text.split([',', ';', ' ', '\n']).filter(|word| !word.is_empty());
            Value::Array(words.map(|word| coerce(items, word.into())).collect())
        }
        (one @ (Value::Number(_) | Value::Bool(_) | Value::Object(_)), Some(items)) => {
            Value::Array(vec![coerce(items, one)])
        }
        (Value::Object(members), None) => {
            let members = members.into_iter().map(|(key, value)| match child(schema, &key) {
                Some(inner) => (key, coerce(inner, value)),
                // An unknown key is kept, so that validation reports it.
                None => (key, value),
            });
            Value::Object(members.collect::<Map<_, _>>())
        }
        // Some settings, such as rates and DHCP options, are text that may look like a number.
        (Value::Number(number), None) if has_type(schema, "string") => number_text(&number).into(),
        // Spreadsheets and scripts may write integers with a decimal point.
        (Value::Number(number), None) if number.is_f64() && has_type(schema, "integer") => {
            number_text(&number).parse::<i64>().map_or(Value::Number(number), Value::from)
        }
        (Value::Bool(is), None) if has_type(schema, "string") => is.to_string().into(),
        (Value::String(text), None) => from_text(schema, text),
        (other, _) => other,
    }
}

/// Formats a number without a trailing `.0`.
fn number_text(number: &Number) -> String {
    match number.as_f64() {
        Some(float) if number.is_f64() => float.to_string(),
        _ => number.to_string(),
    }
}

fn from_text(schema: &Value, text: String) -> Value {
    let word = text.trim();
    if has_type(schema, "integer") {
        return word.parse::<i64>().map_or_else(|_| text.clone().into(), Value::from);
    }
    if has_type(schema, "boolean") {
        return match word.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" => true.into(),
            "false" | "no" | "off" => false.into(),
            _ => text.into(),
        };
    }
    let choices = schema.get("enum").and_then(Value::as_array).into_iter().flatten();
    let mut choices = choices.filter_map(Value::as_str);
    match choices.find(|choice| choice.eq_ignore_ascii_case(word)) {
        Some(choice) => choice.into(),
        None => text.into(),
    }
}

fn text(schema: &Value, key: &str) -> String {
    schema.get(key).and_then(Value::as_str).unwrap_or_default().replace('\n', " ")
}

/// Returns the schema's description, or that of the schema it refers to.
fn description(schema: &'static Value) -> String {
    // The description of an optional section is in one of its `oneOf` alternatives, beside the reference.
    let variants = schema.get("oneOf").and_then(Value::as_array).into_iter().flatten();
    let mut texts = [schema].into_iter().chain(variants).map(|one| text(one, "description"));
    let own = texts.find(|text| !text.is_empty()).unwrap_or_default();
    if own.is_empty() { text(resolve(schema), "description") } else { own }
}

fn kind(schema: &'static Value) -> String {
    let schema = resolve(schema);
    let choices = schema.get("enum").and_then(Value::as_array);
    if let Some(choices) = choices {
        let all: Vec<_> = choices.iter().filter_map(Value::as_str).collect();
        return format!("one of {}", all.join(", "));
    }
    if let Some(items) = schema.get("items") {
        return format!("a list, each {}", kind(items));
    }
    let names = [
        ("object", "a section"),
        ("integer", "a number"),
        ("boolean", "true or false"),
        ("string", "text"),
    ];
    let known = names.iter().find(|(name, _)| has_type(schema, name));
    known.map_or_else(|| "a value".to_owned(), |(_, words)| (*words).to_owned())
}

/// Returns a keyword of the schema, or else of the schema that it refers to.
fn keyword(schema: &'static Value, key: &str) -> Option<&'static Value> {
    schema.get(key).or_else(|| resolve(schema).get(key))
}

/// Describes the key at `keys`; `None` if there is no such key.
#[must_use]
pub fn explain(keys: &[String]) -> Option<Explanation> {
    let schema = schema_at(keys)?;
    let inner = resolve(schema);

    let mut facts = Vec::new();
    for (label, key) in [
        ("from", "minimum"),
        ("to", "maximum"),
        ("longest", "maxLength"),
        ("most", "maxItems"),
        ("default", "default"),
        ("example", "example"),
    ] {
        let Some(value) = keyword(schema, key) else { continue };
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        // The default of a section or a list is not shown.
        if key == "default" && text.starts_with(['{', '[']) {
            continue;
        }
        facts.push((label, text));
    }

    let mut members = Vec::new();
    if let Some(named) = inner.get("properties").and_then(Value::as_object) {
        for (name, member) in named {
            members.push((name.clone(), description(member)));
        }
    }
    // In a map, `additionalProperties` is the schema of the entries. In a section it is `false`.
    if let Some(any) = inner.get("additionalProperties").filter(|any| any.is_object()) {
        members.push(("NAME".to_owned(), description(any)));
    }
    Some(Explanation { description: description(schema), kind: kind(schema), facts, members })
}

/// A configuration key as a form shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// Its meaning.
    pub description: String,
    /// Its type.
    pub kind: SettingKind,
    /// Whether its section must have it.
    pub is_required: bool,
    /// The value that applies if it is absent; null if the schema names none.
    pub default: Value,
    /// An example; null if the schema has none.
    pub example: Value,
}

/// The type of a [`Setting`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingKind {
    /// Text.
    Text,
    /// Text that is never shown.
    Secret,
    /// A whole number.
    Number,
    /// True or false.
    Flag,
    /// One of these words.
    Choice(Vec<&'static str>),
    /// Several of these words.
    Choices(Vec<&'static str>),
    /// A list of texts or numbers.
    List,
    /// A section.
    Section {
        /// Its keys, in their declared order.
        keys: Vec<&'static str>,
        /// Whether an absent section turns a feature off, instead of meaning its defaults.
        is_optional: bool,
    },
    /// Entries under names that the user chooses.
    Map,
    /// A list of sections.
    Rows {
        /// The keys of each, in their declared order.
        keys: Vec<&'static str>,
    },
    /// Any other list.
    Other,
}

fn words(list: Option<&'static Value>) -> Vec<&'static str> {
    list.and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str).collect()
}

/// Chooses the kind of form field for a schema. `outer` is the schema before [`resolve`], which removes the `oneOf`
/// with null that marks an optional section.
fn setting_kind(outer: &'static Value) -> SettingKind {
    let schema = resolve(outer);
    let choices = words(schema.get("enum"));
    if let Some(items) = schema.get("items") {
        return match setting_kind(items) {
            SettingKind::Choice(choices) => SettingKind::Choices(choices),
            SettingKind::Text | SettingKind::Number => SettingKind::List,
            SettingKind::Section { keys, .. } => SettingKind::Rows { keys },
            SettingKind::Secret
            | SettingKind::Flag
            | SettingKind::Choices(_)
            | SettingKind::List
            | SettingKind::Rows { .. }
            | SettingKind::Map
            | SettingKind::Other => SettingKind::Other,
        };
    }
    // Sections and maps are both objects, but only a section has fixed keys.
    if schema.get("properties").is_some() {
        SettingKind::Section {
            // JSON sorts the keys of `properties`, so `check::schema` adds their declared order as `x-order`.
            keys: words(schema.get("x-order")),
            is_optional: outer.get("oneOf").is_some(),
        }
    } else if has_type(schema, "object") {
        SettingKind::Map
    } else if !choices.is_empty() {
        SettingKind::Choice(choices)
    } else if has_type(schema, "boolean") {
        SettingKind::Flag
    } else if has_type(schema, "integer") {
        SettingKind::Number
    } else if text(schema, "format") == "password" {
        SettingKind::Secret
    } else {
        SettingKind::Text
    }
}

/// Returns the setting at `keys`; `None` if there is no such key.
#[must_use]
pub fn setting(keys: &[String]) -> Option<Setting> {
    let schema = schema_at(keys)?;
    let is_required = if let Some((last, parents)) = keys.split_last()
        && let Some(parent) = schema_at(parents)
    {
        words(resolve(parent).get("required")).contains(&last.as_str())
    } else {
        false
    };
    Some(Setting {
        description: description(schema),
        kind: setting_kind(schema),
        is_required,
        default: keyword(schema, "default").cloned().unwrap_or_default(),
        example: keyword(schema, "example").cloned().unwrap_or_default(),
    })
}

/// Maximum depth of the listed paths.
const DEPTH_MAX: usize = 6;

/// Returns all paths without user-chosen keys, for shell completion.
pub fn paths() -> &'static [String] {
    static PATHS: LazyLock<Vec<String>> = LazyLock::new(|| {
        let mut all = Vec::new();
        collect_paths(check::schema(), "", DEPTH_MAX, &mut all);
        all
    });
    &PATHS
}

fn collect_paths(schema: &'static Value, path: &str, depth: usize, all: &mut Vec<String>) {
    if depth == 0 {
        return;
    }
    let Some(named) = resolve(schema).get("properties").and_then(Value::as_object) else { return };
    for (name, inner) in named {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        collect_paths(inner, &path, depth - 1, all);
        all.push(path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys;
    use serde_json::json;

    #[test]
    fn input_is_coerced_to_the_expected_type() {
        let rows = [
            ("dhcp.options.mtu", json!(1500), json!("1500")),
            ("pools.home.dns", json!("9.9.9.9"), json!(["9.9.9.9"])),
            ("pools.home.dns", json!("9.9.9.9, 1.1.1.1"), json!(["9.9.9.9", "1.1.1.1"])),
            ("pools.home.lease_s", json!("600"), json!(600)),
            ("pools.home.rate_down", json!(100_000_000), json!("100000000")),
            ("groups.south.services", json!("PPPoE"), json!(["pppoe"])),
            ("groups.south.preempt", json!("yes"), json!(true)),
            (
                "pools.home",
                json!({ "dns": "9.9.9.9", "service": "DHCP" }),
                json!({ "dns": ["9.9.9.9"], "service": "dhcp" }),
            ),
            ("system.name", json!("a, b"), json!("a, b")),
            // Values that cannot be coerced are left for validation.
            ("pools.home.lease_s", json!("soon"), json!("soon")),
            ("nothing.here", json!(1), json!(1)),
        ];
        for (path, given, want) in rows {
            assert_eq!(typed(&keys(path).unwrap(), given), want, "{path}");
        }
    }

    #[test]
    fn every_listed_path_can_be_explained() {
        for path in paths() {
            assert!(explain(&keys(path).unwrap()).is_some(), "{path}");
        }
        assert!(paths().iter().any(|path| path == "radius.authentication.timeout_s"));
    }

    #[test]
    fn an_explanation_has_type_limits_and_members() {
        let explanation = explain(&keys("pools.home.lease_s").unwrap()).unwrap();
        assert_eq!(
            (explanation.kind.as_str(), explanation.description.as_str()),
            ("a number", "DHCP lease time in seconds.")
        );
        assert!(explanation.facts.contains(&("from", "10".to_owned())), "{explanation:?}");
        let pools = explain(&keys("pools").unwrap()).unwrap();
        assert_eq!(pools.members, [("NAME".to_owned(), "An address pool.".to_owned())]);
        let group = explain(&keys("groups.south").unwrap()).unwrap();
        assert!(group.members.iter().any(|(name, words)| name == "vrid" && !words.is_empty()));
        assert_eq!(explain(&keys("pools.home.colour").unwrap()), None);
        assert!(explain(&[]).unwrap().members.len() > 8);
    }
}
