//! Lenient parsing of a configuration written by a newer build: unknown keys are skipped.

use super::{Configuration, path};
use serde_json::Value;
use serde_path_to_error::Segment;

/// Number of single keys to skip before whole sections are skipped instead. Each skip parses the tree again.
const SKIPPED_KEYS_MAX: usize = 64;

impl Configuration {
    /// Parses the parts of `tree` that this build supports. Also returns the paths that were skipped.
    #[must_use]
    pub fn parse_lenient(mut tree: Value) -> (Self, Vec<String>) {
        let mut skipped = Vec::new();
        loop {
            let error = match serde_path_to_error::deserialize(&tree) {
                Ok(config) => return (config, skipped),
                Err(error) => error,
            };
            let mut keys = keys(error.path());
            if skipped.len() >= SKIPPED_KEYS_MAX {
                keys.truncate(1);
            }
            skipped.push(path(&keys));
            if !remove(&mut tree, &keys) {
                return (Self::default(), skipped);
            }
        }
    }
}

/// Converts an error path to keys and indexes, up to the first segment that is neither.
fn keys(path: &serde_path_to_error::Path) -> Vec<String> {
    path.iter()
        .map_while(|segment| match segment {
            Segment::Seq { index } => Some(index.to_string()),
            Segment::Map { key } => Some(key.clone()),
            Segment::Enum { .. } | Segment::Unknown => None,
        })
        .collect()
}

/// Removes the value at `keys`. Returns whether there was such a value.
fn remove(tree: &mut Value, keys: &[String]) -> bool {
    let Some((last, parents)) = keys.split_last() else { return false };
    let at = parents.iter().try_fold(tree, |at, key| match at {
        Value::Object(object) => object.get_mut(key),
        Value::Array(items) => items.get_mut(key.parse::<usize>().ok()?),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
    });
    match at {
        Some(Value::Object(object)) => object.remove(last).is_some(),
        Some(Value::Array(items)) => match last.parse::<usize>() {
            Ok(index) if index < items.len() => {
                items.remove(index);
                true
            }
            Ok(_) | Err(_) => false,
        },
        Some(Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_)) | None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn unknown_keys_are_skipped_and_known_ones_kept() {
        let server =
            |address: &str| json!({ "address": address, "secret": "a-long-enough-secret" });
        let tree = json!({
            "system": { "name": "south", "mood": "calm" },
            "radius": { "authentication": { "servers": {
                "a": server("192.0.2.1"), "b": server("192.0.2.2"),
            } } },
            "routes": { "198.51.100.0/24": { "gateway": "192.0.2.9" } },
        });
        let (want, none) = Configuration::parse_lenient({
            let mut known = tree.clone();
            known["system"] = json!({ "name": "south" });
            known
        });
        assert_eq!((none.as_slice(), want.radius.authentication.servers.len()), ([].as_slice(), 2));
        let mut newer = tree;
        newer["teleport"] = json!({ "on": true });
        newer["radius"]["authentication"]["servers"]["b"]["transport"] = json!("tls");
        let (config, mut skipped) = Configuration::parse_lenient(newer);
        assert_eq!(config, want);
        skipped.sort();
        assert_eq!(
            skipped,
            ["radius.authentication.servers.b.transport", "system.mood", "teleport"]
        );
        let (config, skipped) = Configuration::parse_lenient(json!(7));
        assert_eq!((config, skipped.len()), (Configuration::default(), 1));
    }

    #[test]
    fn many_unknown_keys_take_a_bounded_number_of_passes() {
        let rule = |n: usize| (format!("r{n:04}"), json!({ "action": "pass", "mood": n }));
        let rules: serde_json::Map<_, _> = (0..2000).map(rule).collect();
        let tree = json!({ "firewall": { "rules": rules }, "system": { "name": "south" } });
        let (config, skipped) = Configuration::parse_lenient(tree);
        assert_eq!((config.system.name.as_str(), skipped.len()), ("south", SKIPPED_KEYS_MAX + 1));
    }
}
