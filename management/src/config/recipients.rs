//! Keeps a stored credential from being sent to another server.
//!
//! Responses mask secrets, but some go to a server as they are. A user who could change that server alone would get the
//! secret, so such a request must contain it again.

use super::secrets::{self, default_at};
use super::tree::{self, Tree};
use super::urls;
use crate::audit::Actor;
use api::types::FieldError;
use api::types::config::path;
use api::{ApiError, Permission};
use serde_json::Value;

/// Each object that has such a secret, the secret's key, and the keys that decide who can read it.
const CREDENTIALS: [(&str, &str, &[&str]); 7] = [
    ("mail", "password", &["host", "port", "tls", "ca_certificate"]),
    ("dashboard", "valkey_password", &["valkey_url"]),
    ("acme.dns_providers.*", "secret", &["kind", "server"]),
    ("acme.targets.*", "auth_header", &["url"]),
    ("ai.providers.*", "api_key", &["endpoint"]),
    ("snmp.receivers.*", "community", &["address", "port"]),
    (
        "oauth.providers.*",
        "client_secret",
        &["provider_type", "issuer", "token_url", "ca_certificate"],
    ),
];

/// A secret in a tree.
struct Credential<'a> {
    keys: Vec<&'a str>,
    secret: Value,
    recipient: Vec<Value>,
}

/// Returns the secrets that `tree` has for one entry of [`CREDENTIALS`].
fn credentials<'a>(
    tree: &'a Tree,
    (objects, secret, recipient): (&'a str, &'a str, &[&'a str]),
) -> Vec<Credential<'a>> {
    let keys: Vec<&str> = objects.split('.').collect();
    let objects: Vec<Vec<&'a str>> = match keys.strip_suffix(&["*"]) {
        Some(parent) => {
            let names = tree.at(parent).and_then(Tree::members).into_iter().flatten();
            names.map(|(name, _)| [parent, &[&**name]].concat()).collect()
        }
        None => vec![keys],
    };
    let mut all = Vec::new();
    for object in objects {
        let value = value_or_default(tree, &object, secret);
        if value.is_null() {
            continue;
        }
        all.push(Credential {
            keys: [&object[..], &[secret]].concat(),
            secret: value,
            recipient: recipient.iter().map(|key| value_or_default(tree, &object, key)).collect(),
        });
    }
    all
}

/// Returns the value of `key` in the object at the path `object`, or its default.
fn value_or_default(tree: &Tree, object: &[&str], key: &str) -> Value {
    let keys = [object, &[key]].concat();
    match tree.at(&keys) {
        Some(value) => Value::from(value),
        None => default_at(&keys),
    }
}

/// Returns whether a request has the secret at any depth.
fn contains(request: &Value, secret: &Value) -> bool {
    let members = request.as_object().into_iter().flat_map(|object| object.values());
    let mut inner = members.chain(request.as_array().into_iter().flatten());
    // A password of digits may arrive as a number.
    let is_digits = request.as_u64().is_some_and(|number| *secret == *number.to_string());
    request == secret || is_digits || inner.any(|value| contains(value, secret))
}

fn errors(old: &Tree, new: &Tree, request: &[&Value]) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for kind @ (_, _, settings) in CREDENTIALS {
        let stored = credentials(old, kind);
        for Credential { keys, secret, recipient } in credentials(new, kind) {
            let has_same_recipient =
                stored.iter().any(|old| old.secret == secret && old.recipient == recipient);
            if !has_same_recipient && !request.iter().any(|value| contains(value, &secret)) {
                let why = format!(
                    "is stored for another server: enter it again together with the new {}, or delete it first",
                    settings.join(" or ")
                );
                errors.push(FieldError::new(path(&keys), why));
            }
        }
    }
    errors
}

/// Checks a change from `old` to `new`, for which the actor has sent the values in `request`.
pub(super) fn check(
    actor: &Actor,
    old: &Tree,
    new: &Tree,
    request: &[&Value],
) -> Result<(), ApiError> {
    // Such a user can read every secret from a backup.
    if actor.permissions().contains(Permission::HaManage) {
        return Ok(());
    }
    ApiError::check(errors(old, new, request))
}

/// Returns the object for the path `keys` with each masked secret or URL replaced by that in `old`. A secret that
/// `old` lacks becomes `null`.
///
/// # Errors
/// [`ApiError::Invalid`] if a secret would go to another server.
pub fn unmasked(
    actor: &Actor,
    keys: &[&str],
    request: &Value,
    old: &Value,
) -> Result<Value, ApiError> {
    let mut new = secrets::unmasked(keys, request.clone(), old);
    urls::restore(&secrets::owned(keys), &mut new, old)
        .map_err(|errors| ApiError::Invalid { errors })?;
    check(actor, &tree_with(keys, old)?, &tree_with(keys, &new)?, &[request])?;
    Ok(new)
}

/// Returns a tree that has only `object`, at the path `keys`.
fn tree_with(keys: &[&str], object: &Value) -> Result<Tree, ApiError> {
    let mut all = Tree::default();
    tree::set(&mut all, keys, object.clone().into()).map_err(crate::errors::internal)?;
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::super::{MASK, masked};
    use super::*;
    use serde_json::json;

    #[test]
    fn each_setting_of_the_server_needs_the_secret_again() {
        for (object, secret, settings) in CREDENTIALS {
            let keys = |key| Vec::from_iter(object.split('.').chain([key]));
            let with = |tree: &Tree, key, value: Value| {
                let mut tree = tree.clone();
                tree::set(&mut tree, &keys(key), value.into()).unwrap();
                tree
            };
            assert_eq!(masked(&keys(secret), json!("1234")), MASK, "{object}");
            let old = with(&Tree::default(), secret, json!("1234"));
            for &key in settings {
                let new = with(&old, key, json!("other"));
                let found = errors(&old, &new, &[&json!({ secret: MASK })]);
                assert_eq!(
                    Vec::from_iter(found.into_iter().map(|e| e.path)),
                    [path(&keys(secret))]
                );
                assert_eq!(errors(&old, &new, &[&json!({ secret: 1234 })]), []);
                assert_eq!(errors(&old, &with(&old, key, default_at(&keys(key))), &[]), []);
            }
        }
    }
}
