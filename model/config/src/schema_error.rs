//! Words the errors of the JSON Schema validator for operators. They never quote the value, which may be a secret.

use crate::FieldError;
use jsonschema::error::{TypeKind, ValidationErrorKind as Kind};
use jsonschema::paths::LocationSegment;
use jsonschema::{JsonType, ValidationError};
use serde_json::Value;

/// The start of the error for a section with unknown keys, which follow it.
pub const NO_SETTING: &str = "has no setting ";

fn allows_type(kind: &TypeKind, wanted: JsonType) -> bool {
    match kind {
        TypeKind::Single(only) => *only == wanted,
        TypeKind::Multiple(all) => all.contains(wanted),
    }
}

fn type_name(kind: &TypeKind) -> &'static str {
    let names = [
        (JsonType::Integer, "a whole number"),
        (JsonType::Boolean, "true or false"),
        (JsonType::Array, "a list"),
        (JsonType::Object, "a section"),
    ];
    for (json_type, name) in names {
        if allows_type(kind, json_type) {
            return name;
        }
    }
    "text"
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Converts a validator's error to a message with a path such as `ospf.families[0]`.
pub(super) fn field_error(error: &ValidationError<'_>) -> FieldError {
    let mut path = String::new();
    for segment in error.instance_path() {
        match segment {
            LocationSegment::Property(key) => path += &format!(".{key}"),
            LocationSegment::Index(i) => path += &format!("[{i}]"),
        }
    }
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the other errors keep the validator's text"
    )]
    let message = match error.kind() {
        // An optional section has two alternatives: the section, and null. `context` has the errors of each, in that
        // order. The first error inside the section is more useful than "no alternative matches".
        Kind::OneOfNotValid { context } if context.len() == 2 && !context[0].is_empty() => {
            return field_error(&context[0][0]);
        }
        // The validator reports this at the section, but the operator needs the path of the missing key.
        Kind::Required { property } => {
            path += &format!(".{}", plain(property));
            "is required".to_owned()
        }
        Kind::AdditionalProperties { unexpected } => {
            format!("{NO_SETTING}{}", unexpected.join(", "))
        }
        Kind::Type { kind } => format!("must be {}", type_name(kind)),
        Kind::Enum { options } => {
            let options: Vec<_> = options.as_array().into_iter().flatten().map(plain).collect();
            format!("must be one of {}", options.join(", "))
        }
        Kind::Minimum { limit } => format!("must be at least {limit}"),
        Kind::Maximum { limit } => format!("must be at most {limit}"),
        Kind::MinLength { limit: 1 } | Kind::MinItems { limit: 1 } => {
            "must not be empty".to_owned()
        }
        Kind::MinLength { limit } => format!("must be at least {limit} characters long"),
        Kind::MaxLength { limit } => format!("must be at most {limit} characters long"),
        Kind::MaxItems { limit } => format!("must have at most {limit} entries"),
        _ => error.masked_with("the value").to_string(),
    };
    FieldError::new(path.trim_prefix('.'), message)
}

#[cfg(test)]
mod tests {
    use crate::Configuration;
    use serde_json::json;

    #[test]
    fn an_error_names_its_setting_in_plain_words() {
        let rows = [
            (json!({"plans": {"a": {"quota": {}}}}), "plans.a.quota.volume: is required"),
            (json!({"plans": {"a": {"colour": 1}}}), "plans.a: has no setting colour"),
            (json!({"ospf": {"cost": "high"}}), "ospf.cost: must be a whole number"),
            (json!({"ospf": {"dead_s": 1}}), "ospf.dead_s: must be at least 2"),
            (json!({"ospf": {"families": ["ipx"]}}), "ospf.families[0]: must be one of ipv4, ipv6"),
            (
                json!({"ospf": {"password": "x".repeat(17)}}),
                "ospf.password: must be at most 16 characters long",
            ),
        ];
        for (tree, want) in rows {
            let error = &Configuration::check(&tree).unwrap_err()[0];
            assert_eq!(format!("{}: {}", error.path, error.message), want);
        }
    }
}
