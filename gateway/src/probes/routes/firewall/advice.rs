//! The problems that follow from dropped firewall probes, each with the command that cures it.

use super::paths::{Function, Path};
use context::NodeContext;
use dataplane::host::firewall::{ForeignChains, Hook, HostFirewall};
use dataplane::{NasAddress, Transport};
use status::problem::{Affected, CheckResult, HealthCheck, Problem};
use std::collections::{BTreeMap, BTreeSet};

/// A port that must be opened.
type Port = (Transport, u16);

/// Returns the pools that have a path of this IP version.
fn pools(paths: &[Path], is_ipv4: bool) -> BTreeSet<&str> {
    let of_version = paths
        .iter()
        .filter(|path| path.probes.iter().any(|probe| probe.source.is_ipv4() == is_ipv4));
    of_version.filter_map(|path| path.pool.as_deref()).collect()
}

/// Returns the problems of forwarding. `dropped` are those of `all` paths that are closed.
pub(super) fn forwarding(
    context: &NodeContext,
    all: &[Path],
    dropped: &[Path],
    chains: &ForeignChains,
) -> Vec<CheckResult> {
    if dropped.iter().all(|path| path.function != Function::Forwarding) {
        return Vec::new();
    }
    let name = &context.config.name;
    let firewall = chains.suspect(Hook::Forward);
    let access: BTreeSet<&str> = context.access_ports().map(|port| &*port.interface).collect();
    let is_active = !context.lease.status().borrow().open.is_empty();
    let next_step = allow_forwarding(&firewall, &access, "iptables");

    let blocked = pools(dropped, true);
    if !blocked.is_empty() && blocked == pools(all, true) {
        let cause = format!("Another firewall on {name} drops forwarded packets");
        let problem = HealthCheck::Routing.warning(cause, next_step);
        return vec![CheckResult::Bad(problem.critical_if(is_active))];
    }
    let mut problems = Vec::new();
    for pool in blocked {
        let cause =
            format!("Another firewall on {name} drops forwarded packets of the pool {pool}");
        let mut problem = HealthCheck::Routing.warning(cause, &next_step);
        if is_active {
            problem = problem.affecting(Affected::Pool { pool: pool.to_owned() }).critical_if(true);
        }
        problems.push(problem);
    }
    if !pools(dropped, false).is_empty() {
        let cause = format!("Another firewall on {name} drops forwarded IPv6 packets");
        let next_step = allow_forwarding(&firewall, &access, "ip6tables");
        problems.push(HealthCheck::Routing.warning(cause, next_step));
    }
    problems.into_iter().map(CheckResult::Bad).collect()
}

/// Returns a problem for each of the node's own services that is blocked.
pub(super) fn services(
    context: &NodeContext,
    dropped: &[Path],
    chains: &ForeignChains,
) -> Vec<CheckResult> {
    let mut closed: BTreeMap<Function, BTreeSet<Port>> = BTreeMap::new();
    for path in dropped.iter().filter(|path| path.function != Function::Forwarding) {
        let ports = path.probes.iter().map(|probe| (probe.transport, probe.destination.port()));
        closed.entry(path.function).or_default().extend(ports);
    }
    let mut results = Vec::new();
    for (function, ports) in closed {
        let firewall = chains.suspect(Hook::Input);
        let problem = service_problem(&context.config.name, function, ports, &firewall);
        results.push(CheckResult::Bad(problem));
    }
    results
}

fn service_problem(
    node: &str,
    function: Function,
    mut ports: BTreeSet<Port>,
    firewall: &HostFirewall,
) -> Problem {
    // The check decides whether a planned failover avoids the node, which only a loss for subscribers justifies.
    let (check, what) = match function {
        Function::Forwarding => (HealthCheck::Routing, "forwarding"),
        Function::Console => (HealthCheck::Dataplane, "the web console and the API"),
        Function::Cluster => (HealthCheck::Redundancy, "the other members"),
        Function::Snmp => (HealthCheck::Snmp, "SNMP"),
        Function::Coa => (HealthCheck::Radius, "CoA and Disconnect requests"),
        Function::RadiusResponses => (HealthCheck::Radius, "RADIUS responses to the NAS address"),
        Function::L2tp => (HealthCheck::Services, "L2TP"),
        Function::Dns => (HealthCheck::Services, "subscribers' DNS queries"),
        Function::Ntp => (HealthCheck::Services, "subscribers' NTP requests"),
        Function::Vpn => (HealthCheck::Services, "the VPN"),
        Function::Proxy => (HealthCheck::Services, "the reverse proxy"),
    };
    if function == Function::Dns {
        // A client repeats a query over TCP if the response is too long for UDP.
        ports.insert((Transport::Tcp, 53));
    }
    let next_step = if function == Function::RadiusResponses {
        allow_nas_address(firewall)
    } else {
        open_ports(firewall, &ports)
    };
    check.warning(format!("Another firewall on {node} blocks {what}"), next_step)
}

/// Returns the sentence that names the firewall, and the commands for it.
fn run(firewall: &HostFirewall, purpose: &str, mut commands: Vec<String>) -> String {
    let mut remark = "";
    let which = match firewall {
        HostFirewall::Ufw => "It is ufw",
        HostFirewall::Firewalld => {
            commands.push("firewall-cmd --reload".to_owned());
            "It is firewalld"
        }
        HostFirewall::Docker => {
            remark = " Repeat that at each boot.";
            "It is Docker's"
        }
        HostFirewall::IptablesLegacy => {
            remark = " Add that to the saved rules too.";
            "It is not in nftables, so probably in iptables-legacy"
        }
        HostFirewall::Chains(chains) => {
            let chains = chains.join(", ");
            let rules = commands.join("` and `");
            return format!(
                "It is in one of these nftables chains: {chains}. To {purpose}, insert `{rules}` at the start of that chain."
            );
        }
    };
    format!("{which}. To {purpose}, run `{}`.{remark}", commands.join(" && "))
}

/// Both directions need a rule: subscribers' packets bypass conntrack, so no download counts as a reply.
fn allow_forwarding(firewall: &HostFirewall, access: &BTreeSet<&str>, iptables: &str) -> String {
    let mut commands = Vec::new();
    for interface in access {
        match firewall {
            HostFirewall::Ufw => commands
                .extend(["in", "out"].map(|side| format!("ufw route allow {side} on {interface}"))),
            HostFirewall::Firewalld => commands.push(format!(
                "firewall-cmd --permanent --zone=trusted --change-interface={interface}"
            )),
            HostFirewall::Docker => commands.extend(
                ["-i", "-o"]
                    .map(|side| format!("{iptables} -I DOCKER-USER {side} {interface} -j ACCEPT")),
            ),
            HostFirewall::IptablesLegacy => {
                commands.extend(["-i", "-o"].map(|side| {
                    format!("{iptables}-legacy -I FORWARD {side} {interface} -j ACCEPT")
                }))
            }
            HostFirewall::Chains(_) => commands
                .extend(["iifname", "oifname"].map(|side| format!("{side} {interface} accept"))),
        }
    }
    if *firewall == HostFirewall::Firewalld {
        // The policy exists already if the operator has followed this advice for another interface.
        let policy = "firewall-cmd --permanent --policy=tandem";
        commands.extend([
            format!("({policy} --get-target || firewall-cmd --permanent --new-policy=tandem)"),
            format!("{policy} --add-ingress-zone=ANY"),
            format!("{policy} --add-egress-zone=trusted"),
            format!("{policy} --set-target=ACCEPT"),
        ]);
    }
    run(firewall, "let subscribers pass", commands)
}

fn open_ports(firewall: &HostFirewall, ports: &BTreeSet<Port>) -> String {
    let mut names = Vec::new();
    let mut commands = Vec::new();
    for (transport, port) in ports {
        let protocol = match transport {
            Transport::Tcp => "tcp",
            Transport::Udp => "udp",
        };
        names.push(format!("{} {port}", protocol.to_uppercase()));
        commands.push(match firewall {
            HostFirewall::Ufw => format!("ufw allow {port}/{protocol}"),
            HostFirewall::Firewalld => {
                format!("firewall-cmd --permanent --add-port={port}/{protocol}")
            }
            HostFirewall::Docker | HostFirewall::IptablesLegacy => {
                format!("iptables-legacy -I INPUT -p {protocol} --dport {port} -j ACCEPT")
            }
            HostFirewall::Chains(_) => format!("{protocol} dport {port} accept"),
        });
    }
    run(firewall, &format!("open {}", names.join(" and ")), commands)
}

/// The responses go to any port of the address that stands for the NAS address, which only RADIUS servers can reach.
fn allow_nas_address(firewall: &HostFirewall) -> String {
    let local = NasAddress::LOCAL;
    let command = match firewall {
        HostFirewall::Ufw => format!("ufw allow proto udp to {local}"),
        HostFirewall::Firewalld => format!(
            "firewall-cmd --permanent --add-rich-rule='rule family=ipv4 destination address={local} accept'"
        ),
        HostFirewall::Docker | HostFirewall::IptablesLegacy => {
            format!("iptables-legacy -I INPUT -d {local} -j ACCEPT")
        }
        HostFirewall::Chains(_) => format!("ip daddr {local} accept"),
    };
    run(firewall, &format!("open {local}, which stands for the NAS address"), vec![command])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocked_service_is_named_with_its_ports_and_the_command_that_opens_them() {
        let ports = BTreeSet::from([(Transport::Tcp, 7400), (Transport::Udp, 7401)]);
        let problem = service_problem("bng1", Function::Cluster, ports, &HostFirewall::Ufw);
        assert_eq!(problem.cause, "Another firewall on bng1 blocks the other members");
        assert_eq!(
            problem.next_step,
            "It is ufw. To open TCP 7400 and UDP 7401, run `ufw allow 7400/tcp && ufw allow 7401/udp`."
        );
    }
}
