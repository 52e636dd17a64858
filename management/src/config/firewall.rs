//! Pre-commit check of the firewall against the kernel, and direct edits of the running firewall.

use super::commit::Compiled;
use super::store::check_version;
use super::{Amendment, ConfigStore, stored};
use crate::audit::Actor;
use crate::auth::caller::Meta;
use crate::errors::unreadable;
use api::ApiError;
use api::types::config::path;
use api::types::firewall::{ById, FirewallConfig};
use api::types::{Configuration, FieldError};
use context::settings::{RUNNING, cluster_access};
use context::{NodeContext, settings};
use futures::future::BoxFuture;
use gateway::kernel::geoip;
use imbl::ordmap::DiffItem;
use model::NodeRole;
use model::firewall::Firewall;
use raft_store::State;
use serde::Serialize;
use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

/// Number of interface names that an error suggests.
const NAMES_SHOWN: usize = 12;
/// The device that strongSwan creates for ESP in user space.
const IPSEC_DEVICE: &str = "ipsec0";

/// Returns the errors that this node's kernel finds in the firewall; none on a witness.
pub(super) async fn firewall_errors(
    context: &NodeContext,
    state: &State,
    compiled: &Compiled,
) -> Vec<FieldError> {
    let Some(plane) = &context.dataplane else { return Vec::new() };
    let wanted = &compiled.config.firewall;
    let running = settings::running(state);
    // The kernel has already accepted an unchanged firewall.
    if *wanted == running.config.firewall {
        return Vec::new();
    }
    // Rules are independent, so checking the new ones is enough. Another GeoIP file, however, may lack the country of
    // any rule.
    let is_same_file = wanted.countries_file == running.config.firewall.countries_file;
    let new = if is_same_file { &compiled.new_firewall } else { wanted };
    // Syntax errors were reported earlier.
    let Ok(firewall) = new.plan() else { return Vec::new() };
    if firewall.is_empty() {
        return Vec::new();
    }
    if let Err(why) = check_countries(&firewall, wanted.countries_file()).await {
        return vec![FieldError::new("firewall", why)];
    }
    let checked = plane.check_firewall(&firewall, &cluster_access(state)).await;
    match checked {
        Ok(()) => Vec::new(),
        Err(error) => vec![FieldError::new("firewall", error.to_string())],
    }
}

/// Returns an error for each rule that names an interface which this data node lacks, if the rule or the lack is new.
/// Such a rule matches nothing.
pub(super) async fn missing_interfaces(
    context: &NodeContext,
    state: &State,
    config: &Configuration,
) -> Vec<FieldError> {
    let running = &settings::running(state).config;
    let before = &running.firewall;
    let deleted =
        &configured_interfaces(context, running) - &configured_interfaces(context, config);
    let mut named = Vec::new();
    for (id, rule) in &config.firewall.rules {
        if let Some(name) = &rule.interface
            && (deleted.contains(name)
                || before.rules.get(id).is_none_or(|old| old.interface != rule.interface))
        {
            named.push(("rules", id, name));
        }
    }
    for (id, rule) in &config.firewall.nat {
        if deleted.contains(&rule.interface)
            || before.nat.get(id).is_none_or(|old| old.interface != rule.interface)
        {
            named.push(("nat", id, &rule.interface));
        }
    }
    named.retain(|(_, _, name)| *name != "access" && *name != "core");
    if named.is_empty() || context.config.role != NodeRole::Data {
        return Vec::new();
    }

    // The devices that the commit deletes still exist.
    let known = &interface_names(context, config).await - &deleted;
    let mut errors = Vec::new();
    for (kind, id, name) in named {
        if !known.contains(name) {
            let choices = Vec::from_iter(known.iter().map(String::as_str).take(NAMES_SHOWN));
            let why = format!(
                "there is no interface {name:?}; use access, core, or a name such as {}",
                choices.join(", ")
            );
            errors.push(FieldError::new(path(&["firewall", kind, id, "interface"]), why));
        }
    }
    errors
}

/// Returns whether an error of a dry run comes from [`missing_interfaces`].
pub(super) fn is_missing_interface(error: &FieldError) -> bool {
    error.path.starts_with("firewall.") && error.path.ends_with(".interface")
}

/// Returns the VLAN devices and tunnels that a configuration creates. Only the active node has those of the tunnels.
fn configured_interfaces(context: &NodeContext, config: &Configuration) -> BTreeSet<String> {
    let links =
        config.links_of(&context.config.name).into_iter().filter(|link| link.vlan.is_some());
    links.map(|link| link.name).chain(config.vpn.wireguard.keys().cloned()).collect()
}

/// Returns the names by which a rule can refer to this node's interfaces, including those that `config` creates.
async fn interface_names(context: &NodeContext, config: &Configuration) -> BTreeSet<String> {
    let links = dataplane::host::links().await.unwrap_or_default();
    let mut names: BTreeSet<String> = links.into_iter().map(|link| link.name).collect();
    names.extend(config.links_of(&context.config.name).into_iter().map(|link| link.name));
    names.extend(configured_interfaces(context, config));
    names.extend(context.config.core().interfaces().map(str::to_owned));
    for access in context.access_ports() {
        names.insert(format!("port{}", access.port));
        names.insert(access.interface.clone());
    }
    if config.vpn.ipsec.userspace {
        names.insert(IPSEC_DEVICE.to_owned());
    }
    names
}

/// Rejects rules for a country that has no address in this node's GeoIP database.
async fn check_countries(firewall: &Firewall, file: &str) -> Result<(), String> {
    for country in firewall.countries() {
        if !geoip::open(file).await?.has_country(country) {
            return Err(format!(
                "{file} has no address in {country}: check the ISO 3166 country code"
            ));
        }
    }
    Ok(())
}

/// Returns the amendments that turn the firewall `before` into `after`.
fn amendments(before: &FirewallConfig, after: &FirewallConfig) -> Result<Vec<Amendment>, ApiError> {
    let mut all = Vec::new();
    if before.block_logging != after.block_logging {
        all.push(Amendment::put(&["firewall", "block_logging"], &after.block_logging)?);
    }
    if before.max_states != after.max_states {
        let keys = ["firewall", "max_states"];
        all.push(match after.max_states {
            Some(max) => Amendment::put(&keys, &max)?,
            None => Amendment::remove(&keys),
        });
    }
    items("rules", &before.rules, &after.rules, &mut all)?;
    items("nat", &before.nat, &after.nat, &mut all)?;
    items("aliases", &before.aliases, &after.aliases, &mut all)?;
    items("schedules", &before.schedules, &after.schedules, &mut all)?;
    Ok(all)
}

/// Appends to `all` the amendments for one kind of firewall object, such as `rules`.
fn items<T: PartialEq + Serialize>(
    kind: &str,
    before: &ById<T>,
    after: &ById<T>,
    all: &mut Vec<Amendment>,
) -> Result<(), ApiError> {
    for item in before.diff(after) {
        all.push(match item {
            DiffItem::Remove(id, _) => Amendment::remove(&["firewall", kind, id]),
            DiffItem::Add(id, item) | DiffItem::Update { new: (id, item), .. } => {
                Amendment::put(&["firewall", kind, id], item)?
            }
        });
    }
    Ok(())
}

impl ConfigStore {
    /// Edits the running firewall. Creates no version if nothing changes.
    ///
    /// # Errors
    /// The errors of [`ConfigStore::amend`] and of `edit`.
    pub async fn change_firewall<T: Send>(
        &self,
        comment: &str,
        actor: &Actor,
        edit: impl Fn(&mut FirewallConfig) -> Result<T, ApiError> + Send + Sync,
    ) -> Result<(T, Meta), ApiError> {
        let result = Mutex::new(None);
        let edit = |firewall: &mut FirewallConfig| {
            let value = edit(firewall)?;
            *result.lock().unwrap_or_else(PoisonError::into_inner) = Some(value);
            Ok(())
        };
        let meta = self.edit_firewall(comment, actor, &edit).await?;
        let result = result.into_inner().unwrap_or_else(PoisonError::into_inner);
        result.map(|value| (value, meta)).ok_or_else(|| unreadable("no change was planned"))
    }

    /// Non-generic body of [`ConfigStore::change_firewall`], boxed so that it is compiled once.
    fn edit_firewall<'a>(
        &'a self,
        comment: &'a str,
        actor: &'a Actor,
        edit: &'a (dyn Fn(&mut FirewallConfig) -> Result<(), ApiError> + Sync),
    ) -> BoxFuture<'a, Result<Meta, ApiError>> {
        let plan = move |state: &State| {
            let running = settings::running(state);
            let before = &running.config.firewall;
            let mut after = before.clone();
            edit(&mut after)?;
            amendments(before, &after)
        };
        Box::pin(async move {
            let state = self.fresh().await?;
            let planned = plan(&state)?;
            if planned.is_empty() {
                check_version(&state, RUNNING, actor)?;
                return Ok(stored::unchanged(&state));
            }
            Ok(self.amend_on(state, Some(planned), comment, actor, &plan).await?.1)
        })
    }
}
