//! Validation of the bootstrap request and of customers, and their conversion to domain types.

use super::lists::{checked_rate, lists};
use super::{InitRequest, SubscriberInit};
use crate::types::config::addressing::{GROUPS_MAX, GroupPlan};
use crate::types::config::typed;
use crate::types::{AdminInit, Configuration, FieldError};
use config::validator::{NAME_BYTES_MAX, Validator};
use model::{Pool, Secret, Subscriber};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

/// Maximum number of subscribers in one request.
const SUBSCRIBERS_MAX: usize = 100_000;
/// Maximum length of a username, in bytes: the capacity of a RADIUS attribute (RFC 2865 §5).
const USERNAME_BYTES_MAX: usize = 253;
/// Maximum length of a subscriber password, in bytes: PAP has a one-octet length field (RFC 1334 §2.2.1).
const SECRET_BYTES_MAX: usize = 255;
/// Allowed length of an API user's password, in characters.
const ADMIN_PASSWORD_CHARS: std::ops::RangeInclusive<usize> = 8..=128;
/// The passwords in the sample `cluster.toml` of earlier releases. Copies of that file are still in use.
const PUBLISHED_PASSWORDS: [&str; 2] = ["change-this-password", "secret-of-alice"];

/// A validated [`InitRequest`], in domain types.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitPlan {
    /// Display name of the cluster.
    pub cluster_name: String,
    /// The first API user.
    pub admin: AdminInit,
    /// Groups, numbered from 1 in the order of the request.
    pub groups: Vec<GroupPlan>,
    /// Pools; their `group` is the number given above.
    pub pools: Vec<Pool>,
    /// Local users, authenticated without RADIUS.
    pub subscribers: Vec<Subscriber>,
    /// The whole configuration, if it was given.
    pub config: Option<Value>,
}

impl InitRequest {
    /// Validates the request and converts it to domain types.
    ///
    /// # Errors
    /// All validation errors, each with its path; at most 100.
    pub fn plan(&self) -> Result<InitPlan, Vec<FieldError>> {
        let mut check = Validator::default();
        check.name("cluster_name", &self.cluster_name);
        admin(&mut check, &self.admin);
        refuse_published(&mut check, "admin.password", &self.admin.password);
        for (i, customer) in self.subscribers.iter().enumerate() {
            refuse_published(
                &mut check,
                format_args!("subscribers[{i}].password"),
                &customer.password,
            );
        }

        let config = self.config.clone().map(|tree| typed(&[], tree));
        let (groups, pools) = match &config {
            Some(tree) => configuration(&mut check, self, tree),
            None => lists(&mut check, &self.groups, &self.pools),
        };

        check.count("subscribers", self.subscribers.len(), 0..=SUBSCRIBERS_MAX);
        // If two pools share a name, use the first: the second is reported as the duplicate.
        let by_name = pools.iter().rev().map(|p| (p.name.as_str(), p)).collect();
        // The names include those of invalid pools, so that a user of such a pool gets no further error.
        let names = self.pools.iter().map(|p| p.name.as_str());
        let names: BTreeSet<_> = names.chain(pools.iter().map(|p| p.name.as_str())).collect();
        let subscribers = (self.subscribers.iter().take(SUBSCRIBERS_MAX).enumerate())
            .filter_map(|(i, s)| {
                subscriber(&mut check, &format!("subscribers[{i}]."), s, &names, &by_name)
            })
            .collect();
        let users = self.subscribers.iter().map(|s| Some(s.username.as_str()));
        check.distinct("subscribers", "username", users);
        let fixed = self.subscribers.iter().map(|s| s.address.as_deref());
        check.distinct("subscribers", "address", fixed);

        check.finish()?;
        Ok(InitPlan {
            cluster_name: self.cluster_name.clone(),
            admin: self.admin.clone(),
            groups,
            pools,
            subscribers,
            config,
        })
    }
}

/// Validates a single user, for changes after the bootstrap. Error paths are plain field names.
///
/// # Errors
/// As [`InitRequest::plan`].
pub(in crate::types) fn plan_subscriber<'a>(
    user: &SubscriberInit,
    pools: impl Iterator<Item = &'a Pool>,
) -> Result<Subscriber, Vec<FieldError>> {
    let pools: BTreeMap<_, _> = pools.map(|pool| (pool.name.as_str(), pool)).collect();
    let names = pools.keys().copied().collect();
    let mut check = Validator::default();
    let planned = subscriber(&mut check, "", user, &names, &pools);
    check.finish()?;
    // `None` always comes with an error, which `finish` has already returned.
    planned.ok_or_else(Vec::new)
}

fn refuse_published(check: &mut Validator, path: impl Display, password: &Secret) {
    if PUBLISHED_PASSWORDS.contains(&password.expose()) {
        let why =
            "is published in a sample file; remove it, and `bngctl cluster init` generates one";
        check.reject(path.to_string(), why);
    }
}

/// Validates the first API user.
fn admin(check: &mut Validator, admin: &AdminInit) {
    check.text("admin.username", &admin.username, NAME_BYTES_MAX);
    let chars = admin.password.expose().chars().count();
    if !ADMIN_PASSWORD_CHARS.contains(&chars) {
        let (low, high) = ADMIN_PASSWORD_CHARS.into_inner();
        check.reject("admin.password", format!("must have {low} to {high} characters"));
    }
}

/// Validates a full configuration and returns its groups and pools.
fn configuration(
    check: &mut Validator,
    request: &InitRequest,
    tree: &Value,
) -> (Vec<GroupPlan>, Vec<Pool>) {
    for (list, is_empty) in
        [("groups", request.groups.is_empty()), ("pools", request.pools.is_empty())]
    {
        if !is_empty {
            check.reject(list, format!("must be under `config.{list}` when `config` is given"));
        }
    }
    let planned = Configuration::check(tree).and_then(|config| config.plan());
    match planned {
        Ok((groups, pools)) => {
            check.count("config.groups", groups.len(), 1..=GROUPS_MAX);
            refuse_missing_rates(check, &pools);
            (groups, pools)
        }
        Err(errors) => {
            for error in errors {
                check.reject(format!("config.{}", error.path), error.message);
            }
            Default::default()
        }
    }
}

/// Refuses a pool that says nothing about rates, beside one of its group that has a rate or a plan.
fn refuse_missing_rates(check: &mut Validator, pools: &[Pool]) {
    let (limited, others): (Vec<&Pool>, Vec<&Pool>) = pools
        .iter()
        .partition(|pool| pool.rate != model::Rate::default() || pool.options.plan.is_some());
    for pool in others {
        if !pool.lacks_own_rate(model::Direction::Down) {
            continue;
        }
        if let Some(other) = limited.iter().find(|other| other.group == pool.group) {
            let why = format!(
                "has no rate, unlike pool {}: give it rates, a plan, or `unlimited`",
                other.name
            );
            check.reject(format!("config.pools.{}", pool.name), why);
        }
    }
}

/// Validates a user and converts it. `prefix` begins each error path. `names` has the names of all pools, and `pools`
/// only the valid pools. Returns `None` if the user's fixed address is malformed.
fn subscriber(
    check: &mut Validator,
    prefix: &str,
    s: &SubscriberInit,
    names: &BTreeSet<&str>,
    pools: &BTreeMap<&str, &Pool>,
) -> Option<Subscriber> {
    let at = |field: &str| format!("{prefix}{field}");
    check.text(&at("username"), &s.username, USERNAME_BYTES_MAX);
    let bytes = s.password.expose().len();
    if bytes == 0 || bytes > SECRET_BYTES_MAX {
        check.reject(at("password"), format!("must be 1 to {SECRET_BYTES_MAX} bytes long"));
    }
    let rate = s.rate.map(|rate| checked_rate(check, &at("rate"), rate));

    let unknown_pool = s.pool.as_deref().filter(|name| !names.contains(name));
    if let Some(name) = unknown_pool {
        check.reject(at("pool"), format!("there is no pool {name:?}"));
    }
    let address = match &s.address {
        None => None,
        Some(text) => Some(check.host(&at("address"), &text.as_str().into())?),
    };
    // A fixed address must be in the user's pool, or in any pool if the user names none. An unknown pool has been
    // reported above.
    if let Some(address) = address
        && unknown_pool.is_none()
    {
        let inside = match &s.pool {
            // An invalid pool has already been reported; do not report its users too.
            Some(name) => pools.get(name.as_str()).is_none_or(|p| p.contains(address)),
            None => pools.values().any(|p| p.contains(address)),
        };
        if !inside {
            check.reject(
                at("address"),
                format!("{address} is not in any pool available to this user: add it to one, or leave the address out"),
            );
        }
    }

    Some(Subscriber {
        username: s.username.clone(),
        password: s.password.clone(),
        rate,
        address,
        pool: s.pool.clone(),
        ..Subscriber::default()
    })
}

#[cfg(test)]
mod tests;
