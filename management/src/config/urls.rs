//! Hides the credentials in stored URLs from callers who may not see secrets, and restores a URL that is sent back masked.
//!
//! The rule goes by the value and not by the key, so it also covers free-form options such as the reverse proxy's.

use super::secrets::default_at;
use api::types::FieldError;
use api::types::config::path;
use api::url_mask::{MASK, is_masked_url, mask_url};
use api::{Permission, PermissionSet};
use serde_json::Value;

tokio::task_local! {
    /// The visibility for the caller of the current request. Dialects call the native operations without their caller,
    /// so a parameter would not reach every response.
    static VISIBILITY: UrlVisibility;
}

/// How much of a stored URL a response shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UrlVisibility {
    /// The whole URL.
    Whole,
    /// Its scheme, host and port.
    Masked,
}

impl UrlVisibility {
    /// Returns the visibility for a caller with these permissions.
    #[must_use]
    pub fn of(permissions: PermissionSet) -> Self {
        // Such a user can read every secret from a backup.
        if permissions.contains(Permission::HaManage) { Self::Whole } else { Self::Masked }
    }

    /// Returns the visibility for the current request. Outside of [`UrlVisibility::scope`], URLs are masked.
    #[must_use]
    pub fn current() -> Self {
        VISIBILITY.try_with(|visibility| *visibility).unwrap_or(Self::Masked)
    }

    /// Serves a request with this visibility.
    pub fn scope<F: Future>(self, request: F) -> impl Future<Output = F::Output> {
        VISIBILITY.scope(self, request)
    }

    /// Returns what a response shows of a URL.
    #[must_use]
    pub fn show(self, url: &str) -> String {
        match self {
            Self::Whole => url.to_owned(),
            Self::Masked => mask_url(url),
        }
    }

    /// Applies [`UrlVisibility::show`] to every string in a value.
    pub(super) fn apply(self, value: &mut Value) {
        if self == Self::Whole {
            return;
        }
        match value {
            Value::String(text) => *text = mask_url(text),
            Value::Array(items) => items.iter_mut().for_each(|item| self.apply(item)),
            Value::Object(fields) => fields.values_mut().for_each(|field| self.apply(field)),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }
}

/// Returns what the caller of the current request may see of a stored URL.
#[must_use]
pub fn shown_url(url: &str) -> String {
    UrlVisibility::current().show(url)
}

/// Returns the URL that a request means: the stored one if `given` is its masked form.
#[must_use]
pub fn unmasked_url(given: String, stored: &str) -> String {
    if given == mask_url(stored) { stored.to_owned() } else { given }
}

/// Whether a value has a masked URL at any depth.
pub(super) fn has_masked(value: &Value) -> bool {
    match value {
        Value::String(text) => is_masked_url(text),
        Value::Array(items) => items.iter().any(has_masked),
        Value::Object(fields) => fields.values().any(has_masked),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

/// Replaces each masked URL in `new`, the value for the path `keys`, with the URL at the same place in `old`.
///
/// # Errors
/// The paths at which `old` has no URL with that masked form. A stored token thus never moves to another server.
pub(super) fn restore(
    keys: &[String],
    new: &mut Value,
    old: &Value,
) -> Result<(), Vec<FieldError>> {
    let mut errors = Vec::new();
    restore_below(&mut keys.to_vec(), new, old, &mut errors);
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

fn restore_below(
    keys: &mut Vec<String>,
    new: &mut Value,
    old: &Value,
    errors: &mut Vec<FieldError>,
) {
    match new {
        Value::String(url) if is_masked_url(url) => match stored_url(keys, old) {
            Some(stored) if *url == stored || *url == mask_url(&stored) => *url = stored,
            Some(_) | None => {
                let message = format!(
                    "{MASK} is a placeholder, but no such URL is stored here; enter the whole URL"
                );
                errors.push(FieldError::new(path(keys), message));
            }
        },
        Value::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                keys.push(index.to_string());
                restore_below(keys, item, &old[index], errors);
                keys.pop();
            }
        }
        Value::Object(fields) => {
            for (key, field) in fields {
                keys.push(key.clone());
                restore_below(keys, field, &old[key], errors);
                keys.pop();
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Returns the URL that applies at the path `keys`, where the tree has the value `old`.
fn stored_url(keys: &[String], old: &Value) -> Option<String> {
    if let Some(url) = old.as_str() {
        return Some(url.to_owned());
    }
    // Some responses show the defaults, which the tree does not contain.
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    default_at(&keys).as_str().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::super::secrets::{keep, mask};
    use super::super::store::hash;
    use super::super::tree::Tree;
    use super::*;
    use serde_json::json;

    fn stored() -> Tree {
        let servers =
            json!([{ "url": "http://ann:T0KEN@192.0.2.1" }, { "url": "http://192.0.2.2" }]);
        Tree::from(json!({
            "dns": { "blocklists": { "ads": { "url": "https://lists.example/ads?key=T0KEN" } } },
            "proxy": { "http_services": { "portal": { "config": { "servers": servers } } } },
        }))
    }

    #[test]
    fn a_tree_with_masked_urls_keeps_them_when_sent_back() {
        let masked = mask(&stored());
        assert!(!masked.to_string().contains("T0KEN"), "{masked}");
        assert_eq!(masked["dns"]["blocklists"]["ads"]["url"], "https://lists.example/********");
        let mut back = Tree::from(masked);
        keep(&mut back, &stored()).unwrap();
        assert_eq!(back, stored());
    }

    #[test]
    fn a_masked_path_does_not_move_to_another_server() {
        let mut masked = mask(&stored());
        masked["dns"]["blocklists"]["ads"]["url"] = json!("https://other.example/********");
        let errors = keep(&mut Tree::from(masked), &stored()).unwrap_err();
        assert_eq!(errors.len(), 1);
        assert_eq!(errors[0].path, "dns.blocklists.ads.url");
    }

    #[test]
    fn a_masked_default_is_restored() {
        let default = default_at(&["acme", "directory_url"]);
        let mut acme = json!({ "directory_url": mask_url(default.as_str().unwrap()) });
        assert!(has_masked(&acme));
        restore(&["acme".to_owned()], &mut acme, &Value::Null).unwrap();
        assert_eq!(acme["directory_url"], default);
    }

    #[tokio::test]
    async fn who_may_see_secrets_gets_whole_urls_and_the_same_hash() {
        let visibility = UrlVisibility::of(PermissionSet::from_iter([Permission::HaManage]));
        let shown = visibility.scope(async { mask(&stored()) }).await;
        assert_eq!(Tree::from(shown), stored());
        assert_eq!(visibility.scope(async { hash(&stored()) }).await, hash(&stored()));
    }
}
