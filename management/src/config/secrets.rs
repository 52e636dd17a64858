//! Masks configuration secrets in responses, and restores them when a masked tree is sent back.

use super::tree::{Difference, Tree, differences, set};
use super::urls::{self, UrlVisibility};
use api::types::config::path;
use api::types::{Configuration, FieldError};
use api::url_mask::MASK;
use serde_json::Value;

/// Returns the tree with each secret replaced by [`MASK`], and with its URLs as the current caller may see them.
#[must_use]
pub(super) fn mask(tree: &Tree) -> Value {
    mask_at(&[], tree)
}

/// Like [`mask`], for the subtree at the path `keys`.
pub(super) fn mask_at(keys: &[String], value: &Tree) -> Value {
    mask_value(keys, Value::from(value), UrlVisibility::current())
}

/// Returns the value at the path `keys` with each secret replaced by [`MASK`], and with its URLs as the current caller
/// may see them.
#[must_use]
pub fn masked(keys: &[&str], value: Value) -> Value {
    mask_value(&owned(keys), value, UrlVisibility::current())
}

pub(super) fn mask_value(keys: &[String], mut value: Value, urls: UrlVisibility) -> Value {
    visit(&mut value, keys, &mut |_, value| *value = Value::from(MASK));
    urls.apply(&mut value);
    value
}

/// Returns the value for the path `keys` with each [`MASK`] replaced by the secret in `old`, or by `null`.
pub(super) fn unmasked(keys: &[&str], mut value: Value, old: &Value) -> Value {
    visit(&mut value, &owned(keys), &mut |at, value| {
        if value == MASK {
            *value = at.iter().skip(keys.len()).fold(old, |old, key| &old[key]).clone();
        }
    });
    value
}

pub(super) fn owned(keys: &[&str]) -> Vec<String> {
    keys.iter().map(|key| (*key).to_owned()).collect()
}

/// Replaces each [`MASK`] in `tree` with the secret or URL from `old`, so that a read-modify-write cycle keeps them.
///
/// # Errors
/// The paths at which `old` has no secret.
pub(super) fn keep(tree: &mut Tree, old: &Tree) -> Result<(), Vec<FieldError>> {
    let mut errors = Vec::new();
    let mut kept = Vec::new();
    // Unchanged subtrees still have their secrets.
    for Difference { keys, after, .. } in differences(old, tree) {
        let Some(after) = after else { continue };
        let mut after = Value::from(after);
        if urls::has_masked(&after) {
            let before = old.at(&keys).map(Value::from).unwrap_or_default();
            match urls::restore(&keys, &mut after, &before) {
                Ok(()) => kept.push((keys.clone(), Tree::from(after.clone()))),
                Err(unknown) => errors.extend(unknown),
            }
        }
        visit(&mut after, &keys, &mut |keys, value| {
            if value.as_str() != Some(MASK) {
                return;
            }
            match old.at(keys) {
                Some(secret) => kept.push((keys.to_vec(), secret.clone())),
                None => {
                    let message = format!("{MASK} is a placeholder, but no secret is set here");
                    errors.push(FieldError::new(path(keys), message));
                }
            }
        });
    }
    for (keys, secret) in kept {
        set(tree, &keys, secret)
            .map_err(|error| vec![FieldError::new(path(&keys), error.to_string())])?;
    }
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

/// Calls `at` for each value with the schema format `password` in the subtree at the path `keys`.
fn visit(value: &mut Value, keys: &[String], at: &mut impl FnMut(&[String], &mut Value)) {
    if let Some(schema) = schema_at(keys) {
        walk(value, schema, &mut keys.to_vec(), at);
    }
}

/// Returns the default value at the path `keys`; null if there is none.
pub(super) fn default_at(keys: &[&str]) -> Value {
    let schema = keys.split_last().and_then(|(key, parent)| child_schema(schema_at(parent)?, key));
    schema.map(|schema| schema["default"].clone()).unwrap_or_default()
}

fn schema_at(keys: &[impl AsRef<str>]) -> Option<&'static Value> {
    keys.iter().try_fold(resolve(root())?, |schema, key| {
        // Everything below a secret is part of it.
        if is_secret(schema) { Some(schema) } else { resolve(child_schema(schema, key.as_ref())?) }
    })
}

fn root() -> &'static Value {
    &Configuration::schema()["components"]["schemas"]["Configuration"]
}

fn is_secret(schema: &Value) -> bool {
    schema.get("format").and_then(Value::as_str) == Some("password")
}

/// Resolves a `$ref`.
fn resolve(schema: &'static Value) -> Option<&'static Value> {
    match schema.get("$ref").and_then(Value::as_str) {
        Some(reference) => Configuration::schema().pointer(&reference[1..]),
        None => Some(schema),
    }
}

/// Returns the schema of an object's member or an array's item.
fn child_schema(schema: &'static Value, key: &str) -> Option<&'static Value> {
    let named = schema.get("properties").and_then(|all| all.get(key));
    named.or_else(|| schema.get("additionalProperties")).or_else(|| schema.get("items"))
}

/// Continues [`walk`] in the member or item `key` of a value whose schema is `parent`.
fn walk_child(
    key: String,
    value: &mut Value,
    parent: &'static Value,
    keys: &mut Vec<String>,
    at: &mut impl FnMut(&[String], &mut Value),
) {
    let Some(schema) = child_schema(parent, &key) else { return };
    keys.push(key);
    walk(value, schema, keys, at);
    keys.pop();
}

/// Calls `at` for each secret in `value` that is set. `value` is at the path `keys`, and has this `schema`.
fn walk(
    value: &mut Value,
    schema: &'static Value,
    keys: &mut Vec<String>,
    at: &mut impl FnMut(&[String], &mut Value),
) {
    let Some(schema) = resolve(schema) else { return };
    if is_secret(schema) {
        if !value.is_null() && value != "" {
            at(keys, value);
        }
        return;
    }
    match value {
        Value::Object(object) => {
            for (key, member) in object {
                walk_child(key.clone(), member, schema, keys, at);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                walk_child(index.to_string(), item, schema, keys, at);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_masked_tree_keeps_its_secrets_when_sent_back() {
        let tree = json!({
            "api": {"freeradius": {"token": "a-long-secret-token"}, "purenas": {"key": "k"}},
            "system": {"name": "south"},
        });
        let tree = Tree::from(tree);
        let masked = mask(&tree);
        assert_eq!(masked["api"]["freeradius"]["token"], MASK);
        assert_eq!(masked["api"]["purenas"]["key"], MASK);
        assert_eq!(masked["system"]["name"], "south");
        let mut back = Tree::from(masked.clone());
        keep(&mut back, &tree).unwrap();
        assert_eq!(back, tree);
        let mut fresh = Tree::from(masked);
        let errors = keep(&mut fresh, &json!({}).into()).unwrap_err();
        let paths: Vec<_> = errors.iter().map(|e| e.path.as_str()).collect();
        assert_eq!(paths, ["api.freeradius.token", "api.purenas.key"]);
    }
}
