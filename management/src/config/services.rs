//! Daemons beside ours before a commit: whether they would start with their settings, and on which nodes they are.

use super::commit::{DRY_RUN_TIMEOUT, compiled};
use super::store::ConfigStore;
use super::stored::{self, running_tree};
use api::ApiError;
use api::types::service::ServiceInfo;
use api::types::{Configuration, FieldError};
use futures::future::join_all;
use gateway::peer::{NodeContext, Request};
use gateway::services::{Change, DAEMONS, Daemon, changes, has_companions};
use gateway::settings;
use model::{Node, NodeRole};
use raft_store::State;

/// What the daemons of this machine would not start with.
pub(super) async fn refused_by_companions(
    local: &NodeContext,
    state: &State,
    config: &Configuration,
) -> Vec<FieldError> {
    if !has_companions(local) {
        return Vec::new();
    }
    let mut errors = Vec::new();
    for change in changes(&settings::running(state).config, config, state, local) {
        let refusal = change.refusal().await;
        errors.extend(refusal.map(|why| FieldError::new(change.daemon.section, why)));
    }
    errors
}

/// The data nodes that lack a daemon whose settings change.
///
/// # Errors
/// [`ApiError::NotInstalled`] when all of them do: nothing would come of the change.
pub(super) async fn lacking_companions(
    local: &NodeContext,
    state: &State,
    config: &Configuration,
) -> Result<Vec<FieldError>, ApiError> {
    let changes = changes(&settings::running(state).config, config, state, local);
    if changes.is_empty() {
        return Ok(Vec::new());
    }
    let data = state.nodes().filter(|node| node.role == NodeRole::Data);
    let ask = async |node: &Node| {
        let services: Result<Vec<ServiceInfo>, _> =
            local.ask(node.id, &Request::Services, DRY_RUN_TIMEOUT).await;
        // One that is silent is told of as not checked.
        (node.name.clone(), services.unwrap_or_default())
    };
    let nodes = join_all(data.map(ask)).await;
    let mut lacking = Vec::new();
    for Change { daemon, .. } in changes {
        let (mut there, mut gone) = (0, Vec::new());
        for (node, services) in &nodes {
            match services.iter().find(|service| service.name == daemon.name) {
                Some(service) if service.installed => there += 1,
                Some(_) => gone.push(node.as_str()),
                None => {}
            }
        }
        if gone.is_empty() {
            continue;
        }
        if there == 0 {
            return Err(daemon.not_installed());
        }
        let (program, package) = (daemon.program(), daemon.tool.package);
        let nodes = gone.join(" and ");
        let why =
            format!("{program} is missing on {nodes}: install the Debian package {package} there");
        lacking.push(FieldError::new(daemon.section, why));
    }
    Ok(lacking)
}

impl ConfigStore {
    /// The data nodes that lack what the candidate lets run.
    pub async fn lacking(&self, state: &State) -> Vec<FieldError> {
        let (Some(candidate), Ok(running)) = (stored::candidate(state), running_tree(state)) else {
            return Vec::new();
        };
        let is_same = |daemon: &&Daemon| {
            let keys: Vec<_> = daemon.section.split('.').collect();
            candidate.tree.at(&keys) == running.at(&keys)
        };
        if DAEMONS.iter().all(is_same) {
            return Vec::new();
        }
        let Ok(compiled) = compiled(&candidate.tree, state) else { return Vec::new() };
        let lacking = lacking_companions(&self.local, state, &compiled.config).await;
        lacking.unwrap_or_else(|error| vec![FieldError::new("", error.to_string())])
    }
}
