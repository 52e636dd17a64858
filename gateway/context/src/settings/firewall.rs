//! Derives the firewall rules from the running configuration.

use super::filtered_routes::{FilteredRoutes, without};
use super::running::{RUNNING, running};
use config::FieldError;
use config::firewall::FirewallConfig;
use model::Collection;
use model::firewall::{ClusterAccess, Firewall, NamedSet};
use raft_store::State;
use serde::Deserialize;
use std::collections::BTreeMap;

/// Always reachable on members, to prevent lockout.
const SSH_PORT: u16 = 22;

/// The stored firewall rules are not valid for this build, because a newer one has written them.
#[derive(Debug, thiserror::Error)]
pub enum UnreadableFirewall {
    /// They have unknown keys.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// They have unknown values.
    #[error("the firewall rules are invalid: {0:?}")]
    Invalid(Vec<FieldError>),
}

/// Returns the running firewall rules in the data plane's format.
///
/// # Errors
/// This build cannot parse all of them. Unknown settings in other sections do not matter.
pub fn wanted_firewall(state: &State) -> Result<Firewall, UnreadableFirewall> {
    let running = running(state);
    let config = match running.unsupported() {
        None => &running.config.firewall,
        Some(_) => &stored_section(state)?,
    };
    let mut firewall = config.plan().map_err(UnreadableFirewall::Invalid)?;
    if !firewall.sets.is_empty() {
        add_subscribers(&mut firewall.sets, config, state);
    }
    Ok(firewall)
}

/// Parses the `firewall` section of the stored configuration without skipping anything: a rule without one of its keys
/// matches other traffic.
fn stored_section(state: &State) -> serde_json::Result<FirewallConfig> {
    #[derive(Deserialize)]
    struct Stored {
        config: Sections,
    }
    #[derive(Deserialize)]
    struct Sections {
        #[serde(default)]
        firewall: FirewallConfig,
    }
    let Some(document) = state.document(Collection::Config, RUNNING) else {
        return Ok(FirewallConfig::default());
    };
    Ok(serde_json::from_slice::<Stored>(&document.value)?.config.firewall)
}

/// Adds each subscriber to the enabled aliases named by its filters. RFC 2865 §5.11.
fn add_subscribers(sets: &mut BTreeMap<String, NamedSet>, config: &FirewallConfig, state: &State) {
    let nested = FilteredRoutes::of(state).nested(state);
    let own = |network| without(network, nested.get(&network).map_or(&[], Vec::as_slice));
    for session in state.sessions() {
        for filter in session.filters() {
            if let Some(NamedSet::Networks(members)) = sets.get_mut(filter)
                && config.aliases.get(filter).is_some_and(|alias| alias.enabled)
            {
                members.extend(session.networks().flat_map(own));
            }
        }
    }
}

/// Returns the member addresses and ports that firewall rules must never block.
#[must_use]
pub fn cluster_access(state: &State) -> ClusterAccess {
    let mut access = ClusterAccess::default();
    access.ports.insert(SSH_PORT);
    for node in state.nodes() {
        let all = [node.raft_addr, node.lease_addr, node.api_addr];
        access.addresses.extend(all.map(|address| address.ip()));
        access.ports.insert(node.api_addr.port());
    }
    access
}
