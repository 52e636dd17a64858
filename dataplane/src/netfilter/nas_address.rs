//! The built-in rules that give the cluster one address for RADIUS.
//!
//! The address is usually a group's core address, which must not be local: the kernel would answer ARP for it on every
//! node and refuse it as a next hop. So it is translated, without state, to and from [`NasAddress::LOCAL`].
//!
//! A *group* is a set of subscribers that fails over as a unit. Its core address and its virtual MAC address move with
//! it to whichever node is active.

use crate::config::{GroupConfig, NasAddress};

/// Returns the commands for table `t`. They must come before the table's other rules. `core` matches the core
/// interfaces. The table's chain `plain` runs at prerouting, before conntrack.
pub(super) fn commands<'a>(
    t: &str,
    nas: &NasAddress,
    core: &str,
    groups: impl Iterator<Item = &'a GroupConfig>,
) -> Vec<String> {
    let address = nas.address;
    let local = NasAddress::LOCAL;
    let vmacs: Vec<String> = groups.map(|group| group.vmac.to_string()).collect();
    let servers: Vec<String> = nas.servers.iter().map(ToString::to_string).collect();
    // Only ping, and UDP from the RADIUS servers, are translated. Any other packet would reach the node's own services.
    let mut allowed = vec!["icmp type echo-request".to_owned()];
    if !servers.is_empty() {
        allowed.push(format!("ip saddr {{ {} }} ip protocol udp", servers.join(", ")));
    }
    // The firewall accepts all packets for the local address, so none may arrive from outside with that destination.
    let mut rules = vec![format!("plain iifname != \"lo\" ip daddr {local} counter drop")];
    if !vmacs.is_empty() {
        // Translate only frames for a group's virtual MAC address. On an older cluster the NAS address may be a node's
        // own, and that node's traffic, which comes to its real MAC address, must stay as it is.
        let arrives =
            format!("iifname {core} ether daddr {{ {} }} ip daddr {address}", vmacs.join(", "));
        for what in &allowed {
            rules.push(format!("plain {arrives} {what} ip daddr set {local} notrack accept"));
        }
    }
    let mut chains = vec!["nas { type filter hook output priority raw ; policy accept ; }"];
    if !nas.tunnel_servers.is_empty() {
        // Towards a tunnel, conntrack translates instead. The rules for tunnels admit only tracked responses, IPsec
        // looks up its policy again only after such a translation, and the NAS address may be the tunnel's own, whose
        // other traffic must stay as it is. The state is no loss, since a failover restarts the tunnel.
        let servers: Vec<String> = nas.tunnel_servers.iter().map(ToString::to_string).collect();
        let request = format!("ip saddr {local} ip daddr {{ {} }}", servers.join(", "));
        chains.push(
            "nas_tunnel { type nat hook postrouting priority srcnat - 10 ; policy accept ; }",
        );
        rules.push(format!("nas {request} accept"));
        rules.push(format!("nas_tunnel {request} snat ip to {address}"));
    }
    rules.push(format!("nas ip saddr {local} oifname != \"lo\" ip saddr set {address} notrack"));
    let chains = chains.into_iter().map(|chain| format!("add chain inet {t} {chain}"));
    chains.chain(rules.into_iter().map(|rule| format!("add rule inet {t} {rule}"))).collect()
}
