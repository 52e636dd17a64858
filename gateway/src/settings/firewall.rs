//! Derives the firewall rules from the running configuration.

use super::running::{RUNNING, running, unreadable};
use api::ApiError;
use api::types::firewall::FirewallConfig;
use model::firewall::{ClusterAccess, Firewall, IpNet, NamedSet};
use model::{Collection, Session};
use raft_store::State;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Always reachable on members, to prevent lockout.
const SSH_PORT: u16 = 22;

/// Returns the running firewall rules in the data plane's format.
///
/// # Errors
/// [`ApiError::Internal`] if this build cannot parse all of them. Unknown settings in other sections do not matter.
pub fn wanted_firewall(state: &State) -> Result<Firewall, ApiError> {
    let running = running(state);
    let config = match running.unsupported() {
        None => &running.config.firewall,
        Some(_) => &stored_section(state).map_err(unreadable)?,
    };
    let mut firewall = config.plan().map_err(|errors| unreadable(ApiError::Invalid { errors }))?;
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

/// Returns all that is routed to a session: its address, its routed networks and its IPv6 prefixes.
pub(crate) fn session_networks(session: &Session) -> impl Iterator<Item = IpNet> + '_ {
    let ipv4 = session.routes().map(|net| (IpAddr::from(net.address()), net.prefix_len()));
    let ipv6 = session.ipv6.iter().flat_map(|ipv6| ipv6.networks());
    let networks = ipv4.chain(ipv6.map(|net| (net.address().into(), net.prefix_len())));
    let networks = networks.filter_map(|(address, len)| IpNet::new(address, len).ok());
    std::iter::once(IpAddr::from(session.address).into()).chain(networks)
}

/// Adds each subscriber to the enabled aliases named by its filters. RFC 2865 §5.11.
fn add_subscribers(sets: &mut BTreeMap<String, NamedSet>, config: &FirewallConfig, state: &State) {
    for session in state.sessions() {
        for filter in session.filters() {
            if let Some(NamedSet::Networks(members)) = sets.get_mut(filter)
                && config.aliases.get(filter).is_some_and(|alias| alias.enabled)
            {
                members.extend(session_networks(session));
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

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Attachment, Authorisation, DhcpSession, SessionKind};

    #[test]
    fn a_filter_covers_the_networks_routed_to_a_session() {
        let routes = vec!["198.51.100.8/29".parse().unwrap()];
        let session = Session {
            id: model::SessionId(1),
            group: model::GroupId(1),
            attachment: Attachment::UNKNOWN,
            kind: SessionKind::Dhcp(DhcpSession {
                client_id: Vec::new(),
                hostname: String::new(),
                relay_info: Vec::new(),
                expires_at: model::UnixMs(0),
                router: None,
                disallowed: false,
            }),
            username: String::new(),
            address: [100, 64, 0, 9].into(),
            pool: String::new(),
            rate: model::Rate::default(),
            nat: None,
            extra_blocks: Vec::new(),
            authorisation: Some(Box::new(Authorisation { routes, ..Authorisation::default() })),
            ipv6: None,
            started_at: model::UnixMs(0),
            created: model::Revision(1),
            modified: model::Revision(1),
            policy: Default::default(),
        };
        let networks: Vec<String> = session_networks(&session).map(|net| net.to_string()).collect();
        assert_eq!(networks, ["100.64.0.9/32", "198.51.100.8/29"]);
    }
}
