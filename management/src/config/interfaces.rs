//! Settings of interfaces before they run: only their own node knows what its machine can have.

use api::types::config::{path, route_key};
use api::types::{Configuration, FieldError};
use dataplane::Interfaces;
use gateway::peer::NodeContext;
use gateway::routing::interfaces::{
    OtherMember, Refusal, diverts, other_default_route, others_with_routes, refusals, spare,
};
use gateway::settings;
use model::{Node, NodeRole, StaticRoute};
use raft_store::State;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Nodes with settings that are no members, unless they had some before: a member may go without its settings.
pub(super) fn strangers(config: &Configuration, state: &State) -> Vec<FieldError> {
    let before = settings::running(state);
    let before = &before.config.nodes;
    let is_known =
        |name: &String| before.contains_key(name) || state.nodes().any(|node| node.name == *name);
    let strangers = config.nodes.keys().filter(|name| !is_known(name));
    let error = |name: &String| {
        let place = path(&["nodes", name]);
        FieldError::new(place, format!("there is no member named {name:?}"))
    };
    strangers.map(error).collect()
}

/// The member other than `node` that has this address for itself.
pub(super) fn owner<'a>(state: &'a State, node: &str, address: IpAddr) -> Option<&'a Node> {
    state.nodes().find(|other| other.name != node && other.raft_addr.ip() == address)
}

/// Addresses of nodes that are those of other members, unless the node had them before. Also holds for a node that is
/// away: with such an address it would cut the other one off when it is back.
pub(super) fn taken_addresses(config: &Configuration, state: &State) -> Vec<FieldError> {
    let before = &settings::running(state).config;
    let mut errors = Vec::new();
    for node in config.nodes.keys() {
        let had: BTreeSet<_> =
            before.links_of(node).into_iter().flat_map(|link| link.addresses).collect();
        for link in config.links_of(node) {
            for (i, net) in link.addresses.iter().enumerate() {
                if !had.contains(net)
                    && let Some(owner) = owner(state, node, net.addr())
                {
                    let place = path(&["nodes", node, "interfaces", &link.name]);
                    let message = format!("is the address of member {:?}", owner.name);
                    errors.push(FieldError::new(format!("{place}.addresses[{i}]"), message));
                }
            }
        }
    }
    errors
}

/// What this machine refuses of its interfaces and of static routes. What it refused before keeps no other commit out: a
/// card may have gone since.
pub(super) async fn refused_interfaces(
    local: &NodeContext,
    state: &State,
    config: &Configuration,
) -> Vec<FieldError> {
    let running = settings::running(state);
    let (before, name) = (&running.config, &local.config.name);
    let is_same =
        before.nodes.get(name) == config.nodes.get(name) && before.routes == config.routes;
    if !local.has_kernel() || is_same {
        return Vec::new();
    }
    let links = match Interfaces::open() {
        Ok(interfaces) => interfaces.there().await,
        Err(error) => Err(error),
    };
    let links = match links {
        Ok(links) => links,
        Err(error) => return vec![FieldError::new("nodes", error.to_string())],
    };
    let members = others_with_routes(state, name, &links).await;
    let refused = |config: &Configuration| {
        let mut wanted = config.links_of(name);
        let mut refused = spare(&mut wanted, &links, &members);
        refused.extend(refusals(wanted, &links, &local.config));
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
    if local.config.role == NodeRole::Data {
        errors.extend(refused_routes(before, config, &members));
    }
    errors
}

/// Static routes that would lead packets for other members elsewhere, unless they were there before.
fn refused_routes(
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
