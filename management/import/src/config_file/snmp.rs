//! The SNMP agent and its traps.

use super::site::Reason::Other;
use super::site::{Origin, Reason, Site};
use crate::syntax::is_masked;
use ipnet::IpNet;
use serde_json::json;
use std::net::IpAddr;

pub(super) const NO_V3: Reason = Other("add SNMPv3 users under `snmp.users`, with SHA-256 and AES");

/// An SNMPv2c community.
pub(super) struct Community {
    pub(super) origin: Origin,
    pub(super) name: String,
    /// The hosts that may use it; all if empty.
    pub(super) clients: Vec<IpNet>,
}

/// Parses an address or a network.
pub(super) fn network(text: &str) -> Result<IpNet, Reason> {
    super::site::parse(text).or_else(|_| super::site::parse::<IpAddr>(text).map(IpNet::from))
}

/// Takes one of the communities, since Tandem has only one.
pub(super) fn add_agent(site: &mut Site, mut communities: Vec<Community>) {
    for community in &mut communities {
        community.clients.retain(|network| network.prefix_len() > 0);
    }
    // A community that is tied to its clients is the one that the monitoring system uses.
    communities.sort_by_key(|community| community.clients.is_empty());
    let mut communities = communities.into_iter();
    let Some(Community { origin, name, clients }) = communities.next() else { return };
    for other in communities {
        site.skip(&other.origin, Other("there is only one community, and another is taken"));
    }
    if is_masked(&name) {
        return site.skip(&origin, Other("its name is hidden"));
    }
    site.set(&origin, &["snmp", "community"], name);
    if clients.is_empty() {
        site.note("The SNMP community was open to every host. List yours in `snmp.allowed`, and set `snmp.enabled`.");
    } else {
        let clients = Vec::from_iter(clients.iter().map(|network| network.trunc().to_string()));
        site.set(&origin, &["snmp", "allowed"], clients);
        // An enabled agent without snmpd would make the commit fail, and subscribers must not wait for that.
        site.note("For SNMP, install snmpd on the data nodes, set `snmp.enabled`, and poll each node's own address.");
    }
}

/// Adds a receiver of SNMPv2c traps.
pub(super) fn add_receiver(site: &mut Site, origin: &Origin, address: IpAddr, community: &str) {
    let name = format!("import-{address}").replace(['.', ':'], "-");
    let receiver = json!({ "address": address, "community": community });
    site.set(origin, &["snmp", "receivers", &name], receiver);
}
