//! Forms with more fields than this product has settings. What stands in them is taken, and nobody may change the rest.

use super::{Answer, refused};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

pub(super) type Form = Map<String, Value>;

/// Whether a field of a form is left empty.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Bool(_) | Value::Number(_) | Value::Object(_) => false,
    }
}

/// What a form says under these names; `null` stands for what is left off.
pub(super) fn taken<T: DeserializeOwned>(mut form: Form, names: &[&str]) -> Answer<T> {
    form.retain(|name, value| names.contains(&name.as_str()) && !value.is_null());
    serde_json::from_value(Value::Object(form)).map_err(|error| refused(error.to_string()))
}

/// Refuses another value for what is as it is. A form sends back all that it has read.
pub(super) fn check(form: &Form, fixed: &Form) -> Answer<()> {
    let changed = fixed.iter().find(|(name, is)| {
        form.get(*name).is_some_and(|sent| sent != *is && !(is_empty(sent) && is_empty(is)))
    });
    match changed {
        Some((name, is)) => Err(refused(format!("{name} cannot be changed: it is {is}"))),
        None => Ok(()),
    }
}

/// What a form shows: settings under these names, and the rest as it is.
pub(super) fn shown(settings: &impl Serialize, names: &[&str], fixed: Form) -> Form {
    let settings = serde_json::to_value(settings).unwrap_or_default();
    let set = names.iter().map(|name| ((*name).to_owned(), settings[*name].clone()));
    fixed.into_iter().chain(set).collect()
}

/// The fields of a JSON object.
pub(super) fn fields(object: Value) -> Form {
    if let Value::Object(fields) = object { fields } else { Form::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_form_may_send_back_what_it_has_read_and_change_what_can_be() {
        let fixed = fields(json!({ "port": 53, "interface": null }));
        let read = shown(&json!({ "enabled": true, "own": 1 }), &["enabled"], fixed.clone());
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
        assert_eq!(taken::<Value>(form, &["enabled", "note"]).unwrap(), json!({ "enabled": true }));
    }
}
