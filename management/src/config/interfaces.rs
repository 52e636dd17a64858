//! Pre-commit checks of interface settings and static routes. Only the node itself can check them against its host.

use api::types::config::{path, route_key};
use api::types::{Configuration, FieldError};
use context::{NodeContext, settings};
use dataplane::{Interfaces, Link};
use gateway::kernel::shared_addresses::Host;
use model::{Node, NodeRole};
use raft_store::State;
use services::routing::interfaces::{
    OtherMember, Refusal, diverts, other_default_route, others_with_routes, refusals,
    remove_diverting_addresses,
};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Rejects settings for nodes that are not members. Existing settings pass, so that a member can be removed before its
/// settings.
pub(super) fn unknown_nodes(config: &Configuration, state: &State) -> Vec<FieldError> {
    let running = settings::running(state);
    let before = &running.config;
    let mut errors = Vec::new();
    for name in config.nodes.keys() {
        if !is_known_node(name, before, state) {
            let location = path(&["nodes", name]);
            errors.push(FieldError::new(location, format!("there is no member named {name:?}")));
        }
    }
    for (id, neighbor) in &config.bgp.neighbors {
        let is_changed = before.bgp.neighbors.get(id) != Some(neighbor);
        if is_changed
            && let Some(name) = &neighbor.node
            && !is_known_node(name, before, state)
        {
            let location = path(&["bgp", "neighbors", id, "node"]);
            errors.push(FieldError::new(location, format!("there is no member named {name:?}")));
        }
    }
    errors
}

/// Returns whether a node is a member, or has settings in the `running` configuration.
fn is_known_node(name: &str, running: &Configuration, state: &State) -> bool {
    running.nodes.contains_key(name) || state.nodes().any(|node| node.name == name)
}

/// Returns the member other than `node` whose Raft address is `address`.
pub(super) fn owner<'a>(state: &'a State, node: &str, address: IpAddr) -> Option<&'a Node> {
    state.nodes().find(|other| other.name != node && other.raft_addr.ip() == address)
}

/// Rejects new interface addresses that belong to other members. This also covers offline nodes, which would cut off
/// the other member when they return.
pub(super) fn address_conflicts(config: &Configuration, state: &State) -> Vec<FieldError> {
    let before = &settings::running(state).config;
    let mut errors = Vec::new();
    for node in config.nodes.keys() {
        let existing: BTreeSet<_> =
            before.links_of(node).into_iter().flat_map(|link| link.addresses).collect();
        for link in config.links_of(node) {
            for (i, net) in link.addresses.iter().enumerate() {
                if !existing.contains(net)
                    && let Some(owner) = owner(state, node, net.addr())
                {
                    let location = path(&["nodes", node, "interfaces", &link.name]);
                    let message = format!("is the address of member {:?}", owner.name);
                    errors.push(FieldError::new(format!("{location}.addresses[{i}]"), message));
                }
            }
        }
    }
    errors
}

/// Returns this host's errors for its interface settings and static routes. Errors that the running configuration
/// already has, for example after a NIC was removed, do not block a commit.
pub(super) async fn interface_errors(
    context: &NodeContext,
    state: &State,
    config: &Configuration,
) -> Vec<FieldError> {
    let running = settings::running(state);
    let before = &running.config;
    let name = &context.config.name;
    let is_same =
        before.nodes.get(name) == config.nodes.get(name) && before.routes == config.routes;
    if !context.has_kernel() || is_same {
        return Vec::new();
    }
    let links = match Interfaces::open() {
        Ok(interfaces) => interfaces.list().await,
        Err(error) => Err(error),
    };
    let links = match links {
        Ok(links) => links,
        Err(error) => return vec![FieldError::new("nodes", error.to_string())],
    };
    let members = others_with_routes(state, name, &links).await;
    let now_refused = refused_settings(context, config, &links, &members);
    let already_refused = refused_settings(context, before, &links, &members);
    let mut refused: BTreeSet<Refusal> =
        now_refused.difference(&already_refused).cloned().collect();
    // A node's first gateway must not compete with a default route that the host has from elsewhere.
    let route = config.default_route_of(name);
    if let Some(interface) = route.as_ref().and_then(|route| route.interface.clone())
        && before.default_route_of(name).is_none()
        && let Some(why) = other_default_route().await
    {
        refused.insert(Refusal { interface, setting: "gateway", why });
    }
    let mut errors = Vec::new();
    for Refusal { interface, setting, why } in refused {
        let keys = ["nodes", name.as_str(), "interfaces", &interface];
        let dot = if setting.is_empty() { "" } else { "." };
        errors.push(FieldError::new(format!("{}{dot}{setting}", path(&keys)), why));
    }
    if context.config.role == NodeRole::Data {
        errors.extend(route_errors(before, config, &members));
    }
    errors
}

/// Returns the interface settings in `config` that this host, which has `links`, would not apply.
fn refused_settings(
    context: &NodeContext,
    config: &Configuration,
    links: &[Link],
    members: &[OtherMember],
) -> BTreeSet<Refusal> {
    let mut wanted = config.links_of(&context.config.name);
    let mut refused = remove_diverting_addresses(&mut wanted, links, members);
    refused.extend(refusals(wanted, links, &context.config));
    refused
}

/// Returns the new conflicts between this host's addresses and those of groups, CGNAT and RADIUS.
pub(super) fn address_errors(
    context: &NodeContext,
    state: &State,
    compiled: &super::commit::Compiled,
) -> Vec<FieldError> {
    let Some(host) = Host::read(&context.config) else { return Vec::new() };
    let known = host.errors(state, &settings::running(state).config);
    let mut errors = host.errors(&compiled.after, &compiled.config);
    errors.retain(|error| !known.contains(error));
    // A group that is active here must not get another member's address as its core address.
    for new in compiled.after.groups() {
        let Some(old) = state.group(new.id) else { continue };
        if old.owner == Some(context.me)
            && old.core_address != new.core_address
            && let Some(holder) = context.holder(new.core_address, state)
            && holder.id != context.me
        {
            let why = format!(
                "is the own address of {}; choose a spare one, or move the group there first",
                holder.name
            );
            errors.push(FieldError::new(format!("groups.{}.core_address", old.name), why));
        }
    }
    errors
}

/// Rejects new static routes that would divert traffic for other members.
fn route_errors(
    before: &Configuration,
    config: &Configuration,
    members: &[OtherMember],
) -> Vec<FieldError> {
    let before = diverting_routes(before, members);
    let now = diverting_routes(config, members);
    now.difference(&before)
        .map(|(key, why)| FieldError::new(path(&["routes", key]), why.clone()))
        .collect()
}

/// Returns the key of each static route that diverts traffic for one of `members`, with the reason.
fn diverting_routes(config: &Configuration, members: &[OtherMember]) -> BTreeSet<(String, String)> {
    let mut all = BTreeSet::new();
    for route in config.static_routes() {
        if let Some(why) = diverts(&route, members) {
            all.insert((route_key(route.destination, route.table), why));
        }
    }
    all
}
