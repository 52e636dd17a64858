//! Helpers for forms that have more fields than this product has settings. Supported fields are extracted; the others
//! are read-only.

use super::{AifwResult, bad_request};
use model::Secret;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

pub(super) type Form = Map<String, Value>;

/// Returns whether a form field is empty.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Bool(_) | Value::Number(_) | Value::Object(_) => false,
    }
}

/// Deserializes the fields `names` of a form. `null` counts as omitted.
pub(super) fn extract<T: DeserializeOwned>(mut form: Form, names: &[&str]) -> AifwResult<T> {
    form.retain(|name, value| names.contains(&name.as_str()) && !value.is_null());
    serde_json::from_value(Value::Object(form)).map_err(|error| bad_request(error.to_string()))
}

/// Rejects changes to the read-only fields in `fixed`. Unchanged values pass, because the UI sends back everything that
/// it read.
pub(super) fn check(form: &Form, fixed: &Form) -> AifwResult<()> {
    for (name, fixed_value) in fixed {
        let Some(sent) = form.get(name) else { continue };
        let both_empty = is_empty(sent) && is_empty(fixed_value);
        if sent != fixed_value && !both_empty {
            return Err(bad_request(format!("{name} cannot be changed: it is {fixed_value}")));
        }
    }
    Ok(())
}

/// Builds a form from the fields `names` of `settings` and the read-only fields.
pub(super) fn to_form(settings: &impl Serialize, names: &[&str], fixed: Form) -> Form {
    let settings = serde_json::to_value(settings).unwrap_or_default();
    let set = names.iter().map(|name| ((*name).to_owned(), settings[*name].clone()));
    fixed.into_iter().chain(set).collect()
}

/// Returns a text field; `null` counts as empty.
pub(super) fn text(form: &Form, name: &str) -> String {
    form.get(name).and_then(Value::as_str).unwrap_or_default().trim().to_owned()
}

/// Splits a text at its commas, and drops blank items.
pub(super) fn comma_separated(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Returns a secret field. `null` keeps the `current` secret, and an empty text removes it.
pub(super) fn secret(form: &Form, name: &str, current: Option<Secret>) -> Option<Secret> {
    match form.get(name).and_then(Value::as_str) {
        Some("") => None,
        Some(text) => Some(Secret::new(text)),
        None => current,
    }
}

/// Returns the fields of a JSON object.
pub(super) fn fields(object: Value) -> Form {
    if let Value::Object(fields) = object { fields } else { Form::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn read_only_fields_may_be_sent_back_but_not_changed() {
        let fixed = fields(json!({ "port": 53, "interface": null }));
        let read = to_form(&json!({ "enabled": true, "own": 1 }), &["enabled"], fixed.clone());
        assert_eq!(read, fields(json!({ "enabled": true, "port": 53, "interface": null })));
        for (form, is_fine) in [
            (Value::Object(read), true),
            (json!({ "enabled": false, "interface": "", "new": 1 }), true),
            (json!({ "port": 5353 }), false),
            (json!({ "interface": "em0" }), false),
        ] {
            assert_eq!(check(&fields(form.clone()), &fixed).is_ok(), is_fine, "{form}");
        }
        let form = fields(json!({ "enabled": true, "note": null, "port": 53 }));
        assert_eq!(
            extract::<Value>(form, &["enabled", "note"]).unwrap(),
            json!({ "enabled": true })
        );
    }
}
