//! Rules that limit who reaches the SNMP agents.

use ipnet::IpNet;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The SNMP agents of the cluster, and the hosts that may poll them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnmpAccess {
    /// The management addresses of the data nodes.
    pub agents: BTreeSet<IpAddr>,
    /// Their UDP port.
    pub port: u16,
    /// The networks that may send requests.
    pub allowed: BTreeSet<IpNet>,
}

/// Returns the commands for the built-in table. `access` is the operand for the access interfaces.
///
/// Other rules drop what subscribers send to this node, also from the core. But a source NAT rule could give them an
/// allowed address on the way to another node, so those requests are dropped where they enter.
pub(super) fn commands(t: &str, snmp: &SnmpAccess, access: Option<&str>) -> Vec<String> {
    let allowed = IpNet::aggregate(&Vec::from_iter(snmp.allowed.iter().copied()));
    let mut lines = Vec::new();
    for agent in &snmp.agents {
        let ip = if agent.is_ipv4() { "ip" } else { "ip6" };
        let request = format!("{ip} daddr {agent} udp dport {}", snmp.port);
        let sources = allowed.iter().filter(|net| net.addr().is_ipv4() == agent.is_ipv4());
        let sources = Vec::from_iter(sources.map(ToString::to_string)).join(", ");
        // Without an allowed network of this IP version, every request is dropped.
        let others = if sources.is_empty() {
            String::new()
        } else {
            format!("{ip} saddr != {{ {sources} }} ")
        };
        lines.push(format!("add rule inet {t} input {request} {others}counter drop"));
        if let Some(access) = access {
            lines
                .push(format!("add rule inet {t} forward iifname {access} {request} counter drop"));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snmp_is_closed_to_subscribers_and_to_an_ip_version_without_allowed_networks() {
        let snmp = SnmpAccess {
            agents: ["192.0.2.1", "2001:db8::1"].map(|text| text.parse().unwrap()).into(),
            port: 161,
            allowed: ["10.0.0.0/8", "10.1.0.0/16"].map(|text| text.parse().unwrap()).into(),
        };
        let want = [
            "input ip daddr 192.0.2.1 udp dport 161 ip saddr != { 10.0.0.0/8 }",
            "forward iifname acc ip daddr 192.0.2.1 udp dport 161",
            "input ip6 daddr 2001:db8::1 udp dport 161",
            "forward iifname acc ip6 daddr 2001:db8::1 udp dport 161",
        ];
        let want = want.map(|rule| format!("add rule inet t {rule} counter drop"));
        assert_eq!(commands("t", &snmp, Some("acc")), want);
    }
}
