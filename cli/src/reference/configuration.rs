//! Generates `docs/reference/configuration.md` from the JSON Schema of the configuration.

use super::{GENERATED, check_page, inline, table};
use api::model::Placement;
use api::types::Configuration;
use serde_json::{Map, Value, json};

const INTRODUCTION: &str = "\
Every key of the cluster configuration, which is the same on all nodes. Change a key with `bngctl config set PATH VALUE`,
then run `bngctl config commit`; `bngctl config explain PATH` prints its description. The settings that a node needs before
it joins a cluster are in its `bngd.toml`.

In a path, `NAME` stands for a key of your choice and `[]` for an element of a list. Put a key that contains a dot, a slash
or a space in double quotes. Unknown keys are rejected, and the API masks secrets.";

#[test]
fn configuration_reference_is_current() {
    check_page("configuration.md", &page());
}

/// One step from a section to a nested value.
#[derive(Clone)]
enum Step {
    /// A fixed key of the section with this schema.
    Key(&'static str, &'static Value),
    MapEntry,
    ListElement,
}

/// A key of a section.
struct Property {
    name: &'static str,
    schema: &'static Value,
    /// Steps from the root to this key.
    steps: Vec<Step>,
    is_required: bool,
}

fn page() -> String {
    let mut text = format!("# Configuration reference\n\n{GENERATED}\n\n{INTRODUCTION}\n");
    let sections = properties(resolve(Configuration::schema()), &[]);
    let index_row =
        |section: &Property| [format!("[`{0}`](#{0})", section.name), description(section.schema)];
    text += &table(["Section", "Description"], &sections.iter().map(index_row).collect::<Vec<_>>());
    for section in &sections {
        let about = inline(&description(resolve(section.schema)));
        text += &format!("\n## {}\n\n{about}\n", section.name);
        text += &describe_keys(section);
    }
    text
}

/// Formats the keys below `parent` as a table, followed by the nested sections. Empty if `parent` has no keys.
fn describe_keys(parent: &Property) -> String {
    let (mut schema, mut steps) = (resolve(parent.schema), parent.steps.clone());
    while let Some((step, inner)) = element(schema) {
        steps.push(step);
        schema = resolve(inner);
    }
    let keys = properties(schema, &steps);
    if keys.is_empty() {
        return String::new();
    }

    let mut text = String::new();
    if steps.len() > 1 {
        text += &format!("\n### `{}`\n\n{}\n", path(&steps), inline(&description(schema)));
    }
    let row = |key: &Property| {
        let example = key.schema.get("example").map(|value| format!(" Example: {}.", code(value)));
        let about = description(key.schema) + &example.unwrap_or_default();
        [format!("`{}`", key.name), type_name(key.schema), default_text(key), about]
    };
    text += &table(
        ["Key", "Type", "Default", "Description"],
        &keys.iter().map(row).collect::<Vec<_>>(),
    );
    text.extend(keys.iter().map(describe_keys));
    text
}

/// Returns the keys of a section, sorted by name.
fn properties(section: &'static Value, steps: &[Step]) -> Vec<Property> {
    let property = |(name, schema): (&'static String, &'static Value)| Property {
        name,
        schema,
        steps: [steps, &[Step::Key(name, section)]].concat(),
        is_required: required_keys(section).any(|key| key == name),
    };
    let all = section["properties"].as_object().into_iter().flatten();
    let mut all: Vec<_> = all.map(property).collect();
    // The order of a JSON map depends on the features of `serde_json`.
    all.sort_by_key(|property| property.name);
    all
}

fn required_keys(section: &Value) -> impl Iterator<Item = &str> {
    section["required"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// Returns the element schema of a map or list.
fn element(schema: &'static Value) -> Option<(Step, &'static Value)> {
    let entry = schema.get("additionalProperties").filter(|entry| entry.is_object());
    let item = schema.get("items").map(|item| (Step::ListElement, item));
    entry.map(|entry| (Step::MapEntry, entry)).or(item)
}

fn path(steps: &[Step]) -> String {
    let part = |step: &Step| match step {
        Step::Key(name, _) => format!(".{name}"),
        Step::MapEntry => ".NAME".to_owned(),
        Step::ListElement => "[]".to_owned(),
    };
    steps.iter().map(part).collect::<String>().trim_start_matches('.').to_owned()
}

/// Returns the non-null alternative of an optional value, or the schema itself.
fn non_null(schema: &'static Value) -> &'static Value {
    let mut alternatives = schema["oneOf"].as_array().into_iter().flatten();
    alternatives.find(|alternative| alternative["type"] != "null").unwrap_or(schema)
}

/// Follows the `$ref` of a schema, if it has one.
fn resolve(schema: &'static Value) -> &'static Value {
    let schema = non_null(schema);
    match schema["$ref"].as_str() {
        Some(target) => Configuration::schema().pointer(target.trim_start_matches('#')).unwrap(),
        None => schema,
    }
}

fn description(schema: &'static Value) -> String {
    let candidates = [schema, non_null(schema), resolve(schema)];
    let found = candidates.iter().find_map(|schema| schema["description"].as_str());
    found.unwrap_or_default().to_owned()
}

fn has_type(schema: &Value, name: &str) -> bool {
    let types = &schema["type"];
    types == name || types.as_array().is_some_and(|types| types.iter().any(|one| one == name))
}

/// Describes a type with its limits, such as "integer, 1 to 255".
fn type_name(schema: &'static Value) -> String {
    let schema = resolve(schema);
    let limits = |min: &str, max: &str, unit: &str| match (schema.get(min), schema.get(max)) {
        (Some(min), Some(max)) => format!(", {min} to {max}{unit}"),
        (None, Some(max)) => format!(", up to {max}{unit}"),
        (Some(min), None) if *min != 0 => format!(", at least {min}{unit}"),
        (Some(_) | None, None) => String::new(),
    };
    if let Some(values) = schema["enum"].as_array() {
        return values.iter().map(code).collect::<Vec<_>>().join(", ");
    }
    match element(schema) {
        Some((Step::ListElement, item)) => {
            format!("list of {}{}", type_name(item), limits("minItems", "maxItems", " entries"))
        }
        Some((Step::MapEntry | Step::Key(..), entry)) => format!("map of {}", type_name(entry)),
        None if has_type(schema, "object") => "section".to_owned(),
        None if has_type(schema, "boolean") => "boolean".to_owned(),
        None if has_type(schema, "integer") => {
            format!("integer{}", limits("minimum", "maximum", ""))
        }
        None => {
            let name = if schema["format"] == "password" { "secret" } else { "string" };
            format!("{name}{}", limits("minLength", "maxLength", " characters"))
        }
    }
}

fn code(value: &Value) -> String {
    value.as_str().map_or_else(|| format!("`{value}`"), |text| format!("`{text}`"))
}

fn default_text(key: &Property) -> String {
    if key.is_required {
        return "required".to_owned();
    }
    let default = key.schema.get("default").cloned().unwrap_or_else(|| probe_default(key));
    if default.is_null() {
        "none".to_owned()
    } else if default.is_object() && element(resolve(key.schema)).is_none() {
        // The keys of a section have their own defaults.
        String::new()
    } else if [json!(""), json!([]), json!({})].contains(&default) {
        "empty".to_owned()
    } else {
        code(&default)
    }
}

/// Finds a default that the schema omits, as it does for `#[serde(default)]` on a single field. The default is the
/// value that parses to the same configuration as leaving the key out.
fn probe_default(key: &Property) -> Value {
    let parse = |value| serde_json::from_value::<Configuration>(tree_with(&key.steps, value)).ok();
    let without = parse(None);
    assert!(without.is_some(), "cannot build a minimal tree for {}", path(&key.steps));

    let candidates = json!([
        null,
        false,
        true,
        "",
        [],
        {},
        "any",
        "core",
        "loadBalancer",
        0,
        4,
        6,
        10,
        56,
        100,
        3600,
        Placement::HOLD_DOWN_S
    ]);
    let lists = [&candidates, &resolve(key.schema)["enum"]];
    let mut candidates = lists.into_iter().filter_map(Value::as_array).flatten();
    let found = candidates.find(|value| parse(Some((*value).clone())) == without);
    found
        .cloned()
        .unwrap_or_else(|| panic!("add the default of {} to the candidates", path(&key.steps)))
}

/// Builds the smallest tree that has `value` at the end of `steps`, or lacks the last key if `value` is `None`.
fn tree_with(steps: &[Step], value: Option<Value>) -> Value {
    let wrap = |inner: Option<Value>, step: &Step| {
        Some(match step {
            Step::Key(name, section) => {
                let placeholder =
                    |key: &str| (key.to_owned(), placeholder(&section["properties"][key]));
                let mut object: Map<_, _> = required_keys(section).map(placeholder).collect();
                object.extend(inner.map(|inner| ((*name).to_owned(), inner)));
                Value::Object(object)
            }
            Step::MapEntry => json!({ "name": inner }),
            Step::ListElement => json!([inner]),
        })
    };
    steps.iter().rev().fold(value, wrap).unwrap_or_default()
}

/// Returns any value that a required key accepts.
fn placeholder(schema: &'static Value) -> Value {
    let target = resolve(schema);
    match schema.get("example").or_else(|| target["enum"].get(0)) {
        Some(value) => value.clone(),
        None if has_type(target, "integer") => json!(1),
        None if has_type(target, "array") => json!([]),
        None if has_type(target, "object") => json!({}),
        None => json!(""),
    }
}
