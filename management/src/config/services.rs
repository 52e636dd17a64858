//! Pre-commit checks of managed services: whether their daemons accept the new settings, and on which nodes they are
//! installed.

use super::commit::{RESPONSE_TIMEOUT, compiled};
use super::store::ConfigStore;
use super::stored::{self, running_tree};
use crate::errors::not_installed;
use api::ApiError;
use api::types::service::ServiceInfo;
use api::types::{Configuration, FieldError};
use context::peer::request;
use context::{NodeContext, settings};
use futures::future::join_all;
use model::{Node, NodeRole};
use raft_store::State;
use services::{Change, DAEMONS, Daemon, changes, has_managed_services, routing_errors};

/// Returns the settings that this host's daemons reject.
pub(super) async fn service_errors(
    context: &NodeContext,
    state: &State,
    config: &Configuration,
) -> Vec<FieldError> {
    if !has_managed_services(context) {
        return Vec::new();
    }
    let changes = changes(&settings::running(state).config, config, state, context);
    let is_routing_changed = changes.iter().any(|change| change.daemon.is_routing());
    let mut errors = if is_routing_changed { routing_errors(config, context) } else { Vec::new() };
    errors.extend(proxy_port_errors(config, state));
    let refusals = join_all(changes.iter().map(Change::refusal)).await;
    for (change, refusal) in changes.iter().zip(refusals) {
        if let Some(why) = refusal {
            errors.push(FieldError::new(change.daemon.section, why));
        }
    }
    errors
}

/// Reports entry points on the ports of SSH or of the cluster. Those listen on every address, and would be opened to
/// everybody on the proxy's.
fn proxy_port_errors(config: &Configuration, state: &State) -> Vec<FieldError> {
    let members = state.nodes().flat_map(|node| [node.api_addr, node.raft_addr, node.lease_addr]);
    let mut taken: Vec<u16> =
        members.chain(config.api.aifw.listen()).map(|address| address.port()).collect();
    taken.push(22);
    let clashes =
        config.proxy.entrypoints.iter().filter(|(_, one)| one.enabled && taken.contains(&one.port));
    let why = "is a port of SSH, the API or the cluster";
    clashes
        .map(|(name, _)| {
            FieldError::new(api::types::config::path(&["proxy", "entrypoints", name, "port"]), why)
        })
        .collect()
}

/// Returns a warning for each reconfigured daemon that some data nodes do not have installed.
///
/// # Errors
/// [`ApiError::NotInstalled`] if no node has it, so that the change would have no effect.
pub(super) async fn missing_daemons(
    context: &NodeContext,
    state: &State,
    config: &Configuration,
) -> Result<Vec<FieldError>, ApiError> {
    let changes = changes(&settings::running(state).config, config, state, context);
    if changes.is_empty() {
        return Ok(Vec::new());
    }
    let data = state.nodes().filter(|node| node.role == NodeRole::Data);
    let query = async |node: &Node| {
        let services: Result<Vec<ServiceInfo>, _> =
            context.request(node.id, &request::Services, RESPONSE_TIMEOUT).await;
        // The commit reports an unresponsive node as unchecked.
        (node.name.clone(), services.unwrap_or_default())
    };
    let nodes = join_all(data.map(query)).await;
    let mut warnings = Vec::new();
    for Change { daemon, .. } in changes {
        let mut installed = 0;
        let mut missing_on = Vec::new();
        for (node, services) in &nodes {
            match services.iter().find(|service| service.name == daemon.name) {
                Some(service) if service.installed => installed += 1,
                Some(_) => missing_on.push(node.as_str()),
                None => {}
            }
        }
        if missing_on.is_empty() {
            continue;
        }
        if installed == 0 {
            return Err(not_installed(daemon));
        }
        let program = daemon.program();
        let advice = api::install_advice(daemon.tool.package);
        let nodes = missing_on.join(" and ");
        let why = format!("{program} is missing on {nodes}: {advice} there");
        warnings.push(FieldError::new(daemon.section, why));
    }
    Ok(warnings)
}

impl ConfigStore {
    /// Returns warnings about data nodes that lack a daemon which the candidate configures.
    pub async fn missing_services(&self, state: &State) -> Vec<FieldError> {
        let Some(candidate) = stored::candidate(state) else { return Vec::new() };
        let Ok(running) = running_tree(state) else { return Vec::new() };
        let is_same = |daemon: &&Daemon| {
            let keys: Vec<_> = daemon.section.split('.').collect();
            candidate.tree.at(&keys) == running.at(&keys)
        };
        if DAEMONS.iter().all(is_same) {
            return Vec::new();
        }
        let Ok(compiled) = compiled(&candidate.tree, state) else { return Vec::new() };
        let warnings = missing_daemons(&self.context, state, &compiled.config).await;
        warnings.unwrap_or_else(|error| vec![FieldError::new("", error.to_string())])
    }
}
