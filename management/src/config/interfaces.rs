//! Pre-commit checks of interface settings and static routes. Only the node itself can check them against its host.

use api::types::config::{path, route_key};
use api::types::{Configuration, FieldError};
use context::{NodeContext, settings};
use dataplane::Interfaces;
use gateway::kernel::shared_addresses::Host;
use model::{Node, NodeRole, StaticRoute};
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
    let before = settings::running(state);
    let before = &before.config.nodes;
    let is_known =
        |name: &String| before.contains_key(name) || state.nodes().any(|node| node.name == *name);
    let unknown = config.nodes.keys().filter(|name| !is_known(name));
    let error = |name: &String| {
        let location = path(&["nodes", name]);
        FieldError::new(location, format!("there is no member named {name:?}"))
    };
    let mut errors: Vec<_> = unknown.map(error).collect();
    let neighbors = &settings::running(state).config.bgp.neighbors;
    for (id, neighbor) in
        config.bgp.neighbors.iter().filter(|(id, new)| neighbors.get(*id) != Some(new))
    {
        if let Some(name) = neighbor.node.as_ref().filter(|name| !is_known(name)) {
            let location = path(&["bgp", "neighbors", id, "node"]);
            errors.push(FieldError::new(location, format!("there is no member named {name:?}")));
        }
    }
    errors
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
    let (before, name) = (&running.config, &context.config.name);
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
    let refused = |config: &Configuration| {
        let mut wanted = config.links_of(name);
        let mut refused = remove_diverting_addresses(&mut wanted, &links, &members);
        refused.extend(refusals(wanted, &links, &context.config));
        refused
    };
    let mut refused: BTreeSet<Refusal> =
        refused(config).difference(&refused(before)).cloned().collect();
    let route = config.default_route_of(name);
    if let Some(interface) = route.as_ref().and_then(|route| route.interface.clone())
        && before.default_route_of(name).is_none()
        && let Some(why) = other_default_route().await
    {
        refused.insert(Refusal { interface, setting: "gateway", why });
    }
    let error = |Refusal { interface, setting, why }: Refusal| {
        let keys = ["nodes", name.as_str(), "interfaces", &interface];
        let dot = if setting.is_empty() { "" } else { "." };
        FieldError::new(format!("{}{dot}{setting}", path(&keys)), why)
    };
    let mut errors: Vec<_> = refused.into_iter().map(error).collect();
    if context.config.role == NodeRole::Data {
        errors.extend(route_errors(before, config, &members));
    }
    errors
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
    errors.extend(compiled.after.groups().filter_map(|new| {
        let old = state
            .group(new.id)
            .filter(|old| old.owner == Some(context.me) && old.core_address != new.core_address)?;
        let holder =
            context.holder(new.core_address, state).filter(|node| node.id != context.me)?;
        let why = format!(
            "is the own address of {}; choose a spare one, or move the group there first",
            holder.name
        );
        Some(FieldError::new(format!("groups.{}.core_address", old.name), why))
    }));
    errors
}

/// Rejects new static routes that would divert traffic for other members.
fn route_errors(
    before: &Configuration,
    config: &Configuration,
    members: &[OtherMember],
) -> Vec<FieldError> {
    let refused = |config: &Configuration| -> BTreeSet<(String, String)> {
        let why = |route: StaticRoute| {
            Some((route_key(route.destination, route.table), diverts(&route, members)?))
        };
        config.static_routes().into_iter().filter_map(why).collect()
    };
    let (before, now) = (refused(before), refused(config));
    let error =
        |(key, why): &(String, String)| FieldError::new(path(&["routes", key]), why.clone());
    now.difference(&before).map(error).collect()
}
