//! Configuration paths and diff formatting, shared by nodes and clients.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// Maximum number of keys in a path.
const DEPTH_MAX: usize = 16;
/// Maximum length of a key, in bytes.
const KEY_BYTES_MAX: usize = 255;

/// Error parsing a configuration path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// A key is empty or a quote is not closed.
    #[error("the path is empty, has an empty key or an open quote")]
    Empty,
    /// The path is too deep or a key is too long.
    #[error("a path has at most {DEPTH_MAX} keys of {KEY_BYTES_MAX} bytes")]
    TooLong,
}

/// Splits a path such as `pools.home`, `pools/home`, `pools home` or `pools."my.home"` into keys.
///
/// # Errors
/// [`PathError`] if the path is malformed or too long.
pub fn keys(path: &str) -> Result<Vec<String>, PathError> {
    let mut keys = Vec::new();
    let mut rest = path.trim().trim_start_matches('/');
    loop {
        let (key, tail) = if let Some(quoted) = rest.strip_prefix('"') {
            let (key, tail) = quoted.split_once('"').ok_or(PathError::Empty)?;
            if !tail.is_empty() && !tail.starts_with(is_separator) {
                return Err(PathError::Empty);
            }
            (key, tail)
        } else {
            rest.split_at(rest.find(is_separator).unwrap_or(rest.len()))
        };
        if key.is_empty() {
            return Err(PathError::Empty);
        }
        if keys.len() == DEPTH_MAX || key.len() > KEY_BYTES_MAX {
            return Err(PathError::TooLong);
        }
        keys.push(key.to_owned());
        match tail.strip_prefix(is_separator) {
            Some(more) => rest = more,
            None => return Ok(keys),
        }
    }
}

fn is_separator(c: char) -> bool {
    matches!(c, '.' | '/' | ' ')
}

/// Joins keys into a dotted path, quoting them where needed.
#[must_use]
pub fn path<K: AsRef<str>>(keys: &[K]) -> String {
    keys.iter().map(|key| quoted(key.as_ref())).collect::<Vec<_>>().join(".")
}

/// Puts a key in quotes if it contains a separator.
fn quoted(key: &str) -> String {
    if key.contains(is_separator) { format!("\"{key}\"") } else { key.to_owned() }
}

/// Formats changes as a diff: `-` for old values, `+` for new ones.
#[must_use]
pub fn text(changes: &[ConfigChange]) -> String {
    let mut out = String::new();
    for change in changes {
        for (sign, value) in [('-', &change.before), ('+', &change.after)] {
            if let Some(value) = value {
                out.push_str(&format!("{sign} {} {value}\n", change.path));
            }
        }
    }
    out
}

/// One difference.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConfigChange {
    /// Keys from the root, separated by dots.
    pub path: String,
    /// The value before; absent when the key is new.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<Value>,
    /// The value after; absent when the key is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<Value>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_path_syntaxes_parse() {
        for form in ["pppoe.mtu", "pppoe/mtu", "/pppoe/mtu", "pppoe mtu", " pppoe.\"mtu\" "] {
            assert_eq!(keys(form).unwrap(), ["pppoe", "mtu"], "{form}");
        }
        assert_eq!(keys("pools.\"my.home\".range").unwrap(), ["pools", "my.home", "range"]);
        assert_eq!(path(&keys("pools.\"my.home\"").unwrap()), "pools.\"my.home\"");
        for bad in ["", " ", "a..b", "a.", "\"a", "\"a\"b", "\"\""] {
            assert_eq!(keys(bad), Err(PathError::Empty), "{bad:?}");
        }
        assert_eq!(keys(&vec!["a"; 17].join(".")), Err(PathError::TooLong));
    }
}
