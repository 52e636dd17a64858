//! The commit checks of the L2TP section that need the cluster's state.

use crate::subscribers::tunnels::{open_tunnels, session_count};
use api::types::config::{L2tpConfig, path};
use api::types::{Configuration, FieldError};
use context::NodeContext;
use context::settings::{cluster_access, running};
use raft_store::{State, Tunnel};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Refuses an endpoint address that a member or a session has.
pub(super) fn address_error(config: &Configuration, state: &State) -> Option<FieldError> {
    let address = IpAddr::V4(config.l2tp.address?);
    // A member that took the address later must not block every commit.
    let is_new = config.l2tp.address != running(state).config.l2tp.address;
    if is_new && state.session_by_address(config.l2tp.address?).is_some() {
        let why = "is the address of a session: L2TP needs an address of its own";
        return Some(FieldError::new("l2tp.address", why));
    }
    let links = config.nodes.keys().flat_map(|node| config.links_of(node));
    let is_taken = links.flat_map(|link| link.addresses).any(|own| own.addr() == address)
        || (is_new && cluster_access(state).addresses.contains(&address));
    if !is_taken {
        return None;
    }
    let why = "is the address of a cluster member: L2TP needs an address of its own";
    Some(FieldError::new("l2tp.address", why))
}

/// Refuses a new endpoint address that this node or its router has on the core. The active node would claim it by ARP.
pub(super) fn core_address_error(
    context: &NodeContext,
    state: &State,
    config: &L2tpConfig,
) -> Option<FieldError> {
    let address = config.address?;
    if config.address == running(state).config.l2tp.address {
        return None;
    }
    let next_hop = context.eligibility.probe_results().borrow().routes.next_hop;
    let holder = match context.holder(address, state) {
        Some(node) => node.name.as_str(),
        None if next_hop.is_some_and(|hop| hop.router == address) => "the core router",
        None => return None,
    };
    Some(FieldError::new(
        "l2tp.address",
        format!("is the address of {holder}: L2TP needs an address of its own"),
    ))
}

/// Names the settings that have no effect.
pub(super) fn warnings(
    state: &State,
    Configuration { l2tp: config, uplinks, .. }: &Configuration,
) -> Vec<FieldError> {
    let mut all = Vec::new();
    if let Some(address) = config.address
        && !uplinks.policies.is_empty()
    {
        let mut matches =
            uplinks.policies.values().flat_map(|policy| policy.packets().unwrap_or_default());
        if !matches.any(|packets| packets.networks[0] == Some(IpAddr::V4(address).into())) {
            let why = format!(
                "none has the src_addr {address}, so L2TP tunnels follow the host's routes, also when a gateway fails"
            );
            all.push(FieldError::new("uplinks.policies", why));
        }
    }
    if config.address.is_some() && config.lacs.is_empty() {
        all.push(FieldError::new("l2tp.lacs", "is empty, so every tunnel is refused"));
    }
    for (name, lac) in &config.lacs {
        if let Some(service) = &lac.service_name
            && state.pools().all(|pool| !pool.options.service_names.contains(service))
        {
            let why = "is in the service_names of no pool, so the default pools are used";
            all.push(FieldError::new(path(&["l2tp", "lacs", name, "service_name"]), why));
        }
    }
    all
}

/// Returns the changed key that matters most to a tunnel, and its effect.
fn effect(
    tunnel: &Tunnel,
    old: &L2tpConfig,
    new: &L2tpConfig,
    after: &State,
) -> Option<(String, &'static str)> {
    const ENDS: &str = "ends tunnels and disconnects their subscribers";
    let peer = tunnel.saved.head.peer.ip();
    // A tunnel to an earlier endpoint address is not affected by this change.
    if old.address != Some(tunnel.address) {
        return None;
    }
    let (name, lac) = old.lac(peer)?;
    let group =
        after.groups().find(|group| new.group.as_ref().is_none_or(|name| *name == group.name));
    if new.address != old.address {
        return Some(("l2tp.address".to_owned(), ENDS));
    }
    if group.is_none_or(|group| group.id != tunnel.group) {
        return Some(("l2tp.group".to_owned(), ENDS));
    }
    match new.lac(peer) {
        None => Some((path(&["l2tp", "lacs", name]), ENDS)),
        Some((name, now)) if now.secret != lac.secret => Some((
            path(&["l2tp", "lacs", name, "secret"]),
            "keeps open tunnels, but their hidden AVPs need the new secret at once",
        )),
        Some(_) if new.mtu != old.mtu => {
            Some(("l2tp.mtu".to_owned(), "applies only to new calls, and sessions keep their MTU"))
        }
        Some(_) => None,
    }
}

/// Says how a change affects the open tunnels.
pub(super) fn tunnel_warnings(before: &State, after: &State, new: &L2tpConfig) -> Vec<FieldError> {
    let old = &running(before).config.l2tp;
    let mut counts = BTreeMap::<_, (u64, u64)>::new();
    for tunnel in open_tunnels(before) {
        if let Some(effect) = effect(tunnel, old, new, after) {
            let (tunnels, sessions) = counts.entry(effect).or_default();
            *tunnels += 1;
            *sessions += session_count(before, tunnel);
        }
    }
    let warnings = counts.into_iter().map(|((key, effect), (tunnels, sessions))| {
        FieldError::new(
            key,
            format!("the change {effect} (tunnels: {tunnels}, sessions: {sessions})"),
        )
    });
    warnings.collect()
}
