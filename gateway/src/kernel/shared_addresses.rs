//! The addresses that a group or CGNAT shares with the host, as on a single server with one public address.
//!
//! A *group* is the unit of failover, and its *core address* is its virtual address on the network towards the
//! Internet. A pool's `nat.public` are the addresses to which CGNAT translates its subscribers, each with a block of
//! ports up to `nat.last_port`.

use super::own_addresses::OwnAddresses;
use config::firewall::{NatType, RuleAction};
use config::{Configuration, FieldError, Network, RadiusConfig, RadiusSource, path};
use context::node_config::Config;
use context::settings::running;
use context::{NodeContext, clock};
use dataplane::host::{self, sockets::EphemeralPorts};
use ipnet::IpNet;
use model::{Ipv6Net, NodeRole, Pool};
use raft_store::State;
use status::problem::{Affected, HealthCheck, Problem};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use tracing::warn;

const INTERVAL: Duration = Duration::from_secs(2);
/// Time that a DHCP client gets to obtain its address again.
const LOST_ADDRESS_HOLD_DOWN: Duration = Duration::from_secs(10);

/// The host's addresses and ports.
pub struct Host<'a> {
    config: &'a Config,
    /// Each address with its interface.
    addresses: Vec<(String, IpNet)>,
    ephemeral: EphemeralPorts,
}

impl<'a> Host<'a> {
    /// Reads the host's addresses and ports. Returns `None` on a node that forwards no packets.
    #[must_use]
    pub fn read(config: &'a Config) -> Option<Self> {
        let plane = config.dataplane.as_ref()?;
        if plane.simulated || platform::simulated().is_some() {
            return None;
        }
        Some(Self { config, addresses: host::addresses(), ephemeral: EphemeralPorts::read() })
    }

    /// Returns the IPv4 addresses, each with whether it is on a shared core.
    fn ipv4(&self) -> impl Iterator<Item = (Ipv4Addr, bool)> + '_ {
        self.addresses.iter().filter_map(|(label, network)| {
            let IpAddr::V4(address) = network.addr() else { return None };
            // The label of an alias address has the form `eth0:1`.
            Some((address, label.split(':').next() == self.config.core().shared()))
        })
    }

    /// Returns why a pool's CGNAT cannot share its addresses with this host.
    fn nat_error(&self, pool: &Pool, core_address: Ipv4Addr) -> Option<FieldError> {
        let nat = pool.nat.as_ref()?;
        let name = &self.config.name;
        let own = || self.ipv4().filter(|(address, _)| nat.public.contains(*address));
        if let Some((address, _)) = own().find(|(_, is_on_core)| !is_on_core) {
            let why = format!(
                "has {address}, which {name} uses itself; only an address on the interface `dataplane.core` can be shared"
            );
            return Some(FieldError::new(path(&["pools", &pool.name, "nat", "public"]), why));
        }

        // On an address that the group or the host also uses, CGNAT must leave the host some ephemeral ports.
        let shared = if nat.public.contains(core_address) { core_address } else { own().next()?.0 };
        if self.ephemeral.can_spare(nat.last_port.unwrap_or(u16::MAX)) {
            return None;
        }
        let EphemeralPorts { first, last } = self.ephemeral;
        let why = format!(
            "must leave {name} {} of the ports {first}-{last} for its own connections from {shared}, or subscribers with higher ports are cut off; lower it, or change net.ipv4.ip_local_port_range",
            EphemeralPorts::KEPT
        );
        Some(FieldError::new(path(&["pools", &pool.name, "nat", "last_port"]), why))
    }

    /// Refuses IPv6 networks that overlap one of the host's links, where they would take a neighbour's address.
    fn ipv6_error(&self, pool: &Pool) -> Option<FieldError> {
        let ipv6 = pool.ipv6.as_ref()?;
        // The pools' router addresses are on the loopback interface.
        for (interface, own) in self.addresses.iter().filter(|(interface, _)| interface != "lo") {
            let IpNet::V6(own) = own else { continue };
            let Some(link) = Ipv6Net::around(own.addr(), own.prefix_len()) else { continue };
            if ipv6.networks().any(|network| network.overlaps(link)) {
                let why =
                    format!("overlaps {link}, the network of {interface} on {}", self.config.name);
                return Some(FieldError::new(path(&["pools", &pool.name, "ipv6"]), why));
            }
        }
        None
    }

    /// Returns the network of a dedicated management interface, which nothing opens to subscribers.
    fn management_network(&self) -> Option<IpNet> {
        let own = self.config.raft_addr.ip();
        let (label, network) = self.addresses.iter().find(|(_, network)| network.addr() == own)?;
        let interface = label.split(':').next()?;
        let plane = self.config.dataplane.as_ref()?;
        let forwards = self.config.core().interfaces().any(|name| name == interface)
            || plane.access.iter().any(|port| port.interface == interface);
        if interface == "lo" || forwards {
            return None;
        }
        Some(network.trunc())
    }

    /// Refuses the hosts on the management network that a pool, the walled garden or a rule is to open to subscribers.
    fn management_errors(&self, state: &State, config: &Configuration) -> Vec<FieldError> {
        let Some(management) = self.management_network() else { return Vec::new() };
        let mut hosts = Vec::new();
        for pool in state.pools() {
            hosts.extend(pool.dns.iter().map(|server| {
                (path(&["pools", &pool.name, "dns"]), IpNet::from(IpAddr::V4(*server)))
            }));
        }
        let [allowed, _] = config.walled_garden.networks();
        hosts.extend(allowed.into_iter().map(|host| ("walled_garden.allowed".to_owned(), host)));
        for (id, rule) in &config.firewall.rules {
            // A rule for another interface or source may be meant for operators, as on a VPN.
            let is_for_subscribers = match rule.interface.as_deref() {
                Some(interface) => interface == "access",
                None => rule.src_addr == "any",
            };
            if rule.enabled
                && rule.action == RuleAction::Pass
                && is_for_subscribers
                && let Some(host) = Network::from(rule.dst_addr.as_str()).exact()
            {
                hosts.push((path(&["firewall", "rules", id, "dst_addr"]), host));
            }
        }
        let mut errors = Vec::new();
        for (at, host) in hosts {
            if management.contains(&host) {
                let why = format!(
                    "has {}, which is on the management network of {}; subscribers never reach that",
                    host.addr(),
                    self.config.name
                );
                errors.push(FieldError::new(at, why));
            }
        }
        errors
    }

    /// Returns why RADIUS requests cannot be sent from the NAS address.
    fn radius_error(&self, radius: &RadiusConfig) -> Option<FieldError> {
        if radius.source != RadiusSource::NasAddress {
            return None;
        }
        let nas = radius.nas_address()?;
        if !self.ipv4().any(|(own, is_on_core)| own == nas && is_on_core) {
            return None;
        }
        let why = format!("must be `node` while {nas} is the own address of {}", self.config.name);
        Some(FieldError::new("radius.source", why))
    }

    /// Returns the masquerade rules that would take CGNAT's ports, so that replies reach the wrong subscriber.
    fn masquerade_errors(&self, state: &State, config: &Configuration) -> Vec<FieldError> {
        let shared = state.pools().find(|pool| {
            let Some(nat) = &pool.nat else { return false };
            self.ipv4().any(|(own, _)| nat.public.contains(own))
        });
        let Some(Pool { name: pool, .. }) = shared else { return Vec::new() };
        let rules = config.firewall.nat.iter().filter(|(_, rule)| {
            let is_on_core = rule.interface == "core"
                || Some(rule.interface.as_str()) == self.config.core().shared();
            rule.enabled && rule.nat_type == NatType::Masquerade && is_on_core
        });
        let why = format!(
            "would take the ports of pool {pool}, whose CGNAT has the address of {}; give the rule's pools the same `nat` instead",
            self.config.name
        );
        rules.map(|(id, _)| FieldError::new(path(&["firewall", "nat", id]), &why)).collect()
    }

    /// Returns the errors in the pools of a state, and in the other settings.
    #[must_use]
    pub fn errors(&self, state: &State, config: &Configuration) -> Vec<FieldError> {
        let pools = state
            .pools()
            .filter_map(|pool| self.nat_error(pool, state.group(pool.group)?.core_address));
        pools
            .chain(state.pools().filter_map(|pool| self.ipv6_error(pool)))
            .chain(self.management_errors(state, config))
            .chain(self.radius_error(&config.radius))
            .chain(self.masquerade_errors(state, config))
            .collect()
    }

    /// Returns the health problems of the running settings on this host. Settings that fitted when they were made can
    /// stop fitting, because the host's addresses and ports change independently.
    fn problems(&self, state: &State) -> Vec<Problem> {
        let name = &self.config.name;
        let mut problems = Vec::new();
        for error in self.errors(state, &running(state).config) {
            let cause = format!("{} does not fit the addresses of {name}", error.path);
            // The host keeps its ephemeral ports even if `last_port` reaches into them. Subscribers whose port blocks
            // are among them have no Internet, so this error is critical.
            let loses_ports = state
                .pools()
                .find(|pool| error.path == path(&["pools", &pool.name, "nat", "last_port"]));
            let mut problem =
                HealthCheck::Forwarding.warning(cause, format!("It {}.", error.message));
            if let Some(pool) = loses_ports {
                problem =
                    problem.critical_if(true).affecting(Affected::Pool { pool: pool.name.clone() });
            }
            problems.push(problem);
        }

        // CGNAT on the host's own address is a problem only if there is a standby, which cannot take that address over.
        let has_standby = state.nodes().filter(|node| node.role == NodeRole::Data).count() > 1;
        if !has_standby {
            return problems;
        }
        for pool in state.pools() {
            let (Some(nat), Some(group)) = (&pool.nat, state.group(pool.group)) else { continue };
            // If the shared address is the group's core address, the whole group cannot fail over, which
            // `immovable_groups` reports.
            let mut addresses = self.ipv4().map(|(address, _)| address);
            if let Some(own) =
                addresses.find(|own| nat.public.contains(*own) && *own != group.core_address)
            {
                let cause = format!(
                    "Pool {} uses {own}, the address of {name}, which does not fail over",
                    pool.name
                );
                problems.push(
                    HealthCheck::Redundancy
                        .warning(cause, "Set its nat.public to other addresses."),
                );
            }
        }
        problems
    }
}

/// Names the groups that this node cannot serve, because their core address is another member's own.
fn immovable_groups(context: &NodeContext, state: &State) -> Vec<Problem> {
    let mut problems = Vec::new();
    for group in state.groups() {
        let address = group.core_address;
        let Some(holder) = context.holder(address, state) else { continue };
        if holder.id == context.me {
            continue;
        }
        let name = &group.name;
        let cause = format!(
            "Group {name} cannot fail over: the core address {address} is the own address of {}",
            holder.name
        );
        let next_step =
            format!("Give it a spare one with `bngctl group set-address {name} ADDRESS`.");
        let mut problem = HealthCheck::Redundancy.warning(cause, next_step);
        if group.owner == Some(context.me) {
            problem = problem.critical_if(true).affecting(Affected::Group { group: name.clone() });
        }
        problems.push(problem);
    }
    problems
}

/// Publishes the host's core addresses, and reports what does not fit them.
fn check(context: &NodeContext, own: &OwnAddresses) {
    let Some(host) = Host::read(&context.config) else { return };
    context.eligibility.update_probe_results(|results| results.core_addresses = own.all());
    let state = context.store.state();
    let problems = [host.problems(&state), immovable_groups(context, &state)].concat();
    context.health.report("shared addresses", problems);
}

/// Checks the host before any group is announced, and keeps following it.
pub(crate) fn start(context: &NodeContext) {
    if context.has_kernel() {
        check(context, &OwnAddresses::load(context));
        context.supervise("shared addresses", run);
    }
}

async fn run(context: NodeContext) {
    let mut own = OwnAddresses::load(&context);
    while context.store.status().has_changed().is_ok() {
        own.follow(&context).await;
        let lost = own.lost(&context, &context.store.state());
        context.health.record("lost addresses", LOST_ADDRESS_HOLD_DOWN, lost);
        let context = context.clone();
        let own = own.clone();
        let _ = platform::spawn_blocking(move || {
            check(&context, &own);
            if let Some(plane) = &context.dataplane
                && let Err(error) = plane.follow_host()
            {
                warn!(%error, "cannot reserve the host's ports; retrying");
            }
        })
        .await;
        clock::until(Some(clock::now() + INTERVAL)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const NODE: &str = r#"
        node = { name = "bng1", role = "data", data_dir = "/var/lib/bngd" }
        cluster = { address = "10.255.0.1" }
        dataplane = { core = "eth2", access = [{ interface = "eth1", group = "south", port = 1 }] }
    "#;

    #[test]
    fn nothing_on_a_dedicated_management_network_can_be_opened_to_subscribers() {
        let node = Config::parse(NODE, "bngd.toml".as_ref()).unwrap();
        let settings = json!({
            "walled_garden": { "allowed": ["10.255.0.80", "192.0.2.80"] },
            "firewall": { "rules": {
                "portal": { "action": "pass", "dst_addr": "10.255.0.80" },
                "staff": { "action": "pass", "interface": "wg0", "dst_addr": "10.255.0.0/24" },
                "wide": { "action": "pass", "dst_addr": "10.0.0.0/8" },
            } },
        });
        let settings: Configuration = serde_json::from_value(settings).unwrap();
        let refused = |interface: &str| {
            let addresses = vec![(interface.to_owned(), "10.255.0.1/24".parse().unwrap())];
            let host = Host { config: &node, addresses, ephemeral: EphemeralPorts::read() };
            let errors = host.management_errors(&State::new(), &settings);
            Vec::from_iter(errors.into_iter().map(|error| error.path))
        };
        assert_eq!(refused("eth0"), ["walled_garden.allowed", "firewall.rules.portal.dst_addr"]);
        // Management over the core port has no network of its own.
        assert_eq!(refused("eth2"), [""; 0]);
    }
}
