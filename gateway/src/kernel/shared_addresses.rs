//! The addresses that a group or CGNAT shares with the host, as on a single server with one public address.

use config::firewall::NatType;
use config::{Configuration, FieldError, RadiusConfig, RadiusSource, path};
use context::node_config::Config;
use context::settings::running;
use context::{NodeContext, clock};
use dataplane::host::{self, sockets::EphemeralPorts};
use ipnet::IpNet;
use model::{Group, Ipv6Net, NatPool, NodeRole, Pool};
use raft_store::State;
use status::problem::{HealthCheck, Problem};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use tracing::warn;

const INTERVAL: Duration = Duration::from_secs(2);

/// The host's addresses and ports.
pub struct Host<'a> {
    config: &'a Config,
    /// Each address with its interface.
    addresses: Vec<(String, IpNet)>,
    ephemeral: EphemeralPorts,
}

impl<'a> Host<'a> {
    /// Reads them. Returns `None` on a node that forwards no packets.
    #[must_use]
    pub fn read(config: &'a Config) -> Option<Self> {
        config
            .dataplane
            .as_ref()
            .filter(|plane| !plane.simulated && platform::simulated().is_none())?;
        Some(Self { config, addresses: host::addresses(), ephemeral: EphemeralPorts::read() })
    }

    /// Returns the IPv4 addresses, each with whether it is on a shared core.
    fn ipv4(&self) -> impl Iterator<Item = (Ipv4Addr, bool)> + '_ {
        self.addresses.iter().filter_map(|(label, network)| {
            let IpAddr::V4(address) = network.addr() else { return None };
            Some((address, label.split(':').next() == self.config.core().shared()))
        })
    }

    /// Returns why a pool's CGNAT cannot share its addresses with this host.
    fn nat_error(&self, pool: &Pool, core_address: Ipv4Addr) -> Option<FieldError> {
        let nat = pool.nat.as_ref()?;
        let (name, at) = (&self.config.name, |key| path(&["pools", &pool.name, "nat", key]));
        let own = || self.ipv4().filter(|(address, _)| nat.public.contains(*address));
        if let Some((address, _)) = own().find(|(_, is_on_core)| !is_on_core) {
            let why = format!(
                "has {address}, which {name} uses itself; only an address on the interface `dataplane.core` can be shared"
            );
            return Some(FieldError::new(at("public"), why));
        }
        let core = Some(core_address).filter(|address| nat.public.contains(*address));
        let shared = core.or_else(|| own().next().map(|(address, _)| address))?;
        let EphemeralPorts { first, last } = self.ephemeral;
        (!self.ephemeral.can_spare(nat.last_port.unwrap_or(u16::MAX))).then(|| {
            let why = format!(
                "must leave {name} {} of the ports {first}-{last} for its own connections from {shared}, or subscribers with higher ports are cut off; lower it, or change net.ipv4.ip_local_port_range",
                EphemeralPorts::KEPT
            );
            FieldError::new(at("last_port"), why)
        })
    }

    /// Refuses IPv6 networks that overlap one of the host's links, where they would take a neighbour's address.
    fn ipv6_error(&self, pool: &Pool) -> Option<FieldError> {
        let ipv6 = pool.ipv6.as_ref()?;
        // The pools' router addresses are on the loopback interface.
        self.addresses.iter().filter(|(interface, _)| interface != "lo").find_map(
            |(interface, own)| {
                let IpNet::V6(own) = own else { return None };
                let link = Ipv6Net::around(own.addr(), own.prefix_len())?;
                ipv6.networks().any(|network| network.overlaps(link)).then(|| {
                    let why = format!(
                        "overlaps {link}, the network of {interface} on {}",
                        self.config.name
                    );
                    FieldError::new(path(&["pools", &pool.name, "ipv6"]), why)
                })
            },
        )
    }

    /// Returns why RADIUS requests cannot be sent from the NAS address.
    fn radius_error(&self, radius: &RadiusConfig) -> Option<FieldError> {
        let nas = radius.nas_address().filter(|_| radius.source == RadiusSource::NasAddress)?;
        self.ipv4().any(|own| own == (nas, true)).then(|| {
            let why =
                format!("must be `node` while {nas} is the own address of {}", self.config.name);
            FieldError::new("radius.source", why)
        })
    }

    /// Returns the masquerade rules that would take CGNAT's ports, so that replies reach the wrong subscriber.
    fn masquerade_errors(&self, state: &State, config: &Configuration) -> Vec<FieldError> {
        let is_shared = |nat: &NatPool| self.ipv4().any(|(own, _)| nat.public.contains(own));
        let Some(Pool { name: pool, .. }) =
            state.pools().find(|pool| pool.nat.as_ref().is_some_and(is_shared))
        else {
            return Vec::new();
        };
        let on_core = |name: &str| name == "core" || Some(name) == self.config.core().shared();
        let rules = config.firewall.nat.iter().filter(|(_, rule)| {
            rule.enabled && rule.nat_type == NatType::Masquerade && on_core(&rule.interface)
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
            .chain(self.radius_error(&config.radius))
            .chain(self.masquerade_errors(state, config))
            .collect()
    }

    fn problems(&self, state: &State) -> Vec<Problem> {
        let name = &self.config.name;
        let errors = self.errors(state, &running(state).config).into_iter().map(|error| {
            let cause = format!("{} does not fit the addresses of {name}", error.path);
            // CGNAT leaves the host its ports, so subscribers whose blocks are among them have no Internet.
            let loses_ports = error.path.ends_with("last_port");
            HealthCheck::Forwarding
                .warning(cause, format!("It {}.", error.message))
                .critical_if(loses_ports)
        });
        let has_standby = state.nodes().filter(|node| node.role == NodeRole::Data).count() > 1;
        let tied = state.pools().filter(|_| has_standby).filter_map(|pool| {
            let (public, group) = (pool.nat.as_ref()?.public, state.group(pool.group)?);
            let is_tied = |own: &Ipv4Addr| public.contains(*own) && *own != group.core_address;
            let own = self.ipv4().map(|(address, _)| address).find(is_tied)?;
            let cause = format!(
                "Pool {} uses {own}, the address of {name}, which does not fail over",
                pool.name
            );
            Some(HealthCheck::Redundancy.warning(cause, "Set its nat.public to other addresses."))
        });
        errors.chain(tied).collect()
    }
}

/// Names the groups that this node cannot serve, because their core address is another member's own.
fn tied_groups(context: &NodeContext, state: &State) -> Vec<Problem> {
    let problem = |group: &Group| {
        let name = &group.name;
        let cause =
            format!("Group {name} cannot fail over: {}", context.tie(group, context.me, state)?);
        let next_step =
            format!("Give it a spare one with `bngctl group set-address {name} ADDRESS`.");
        Some(
            HealthCheck::Redundancy
                .warning(cause, next_step)
                .critical_if(group.owner == Some(context.me)),
        )
    };
    state.groups().filter_map(problem).collect()
}

/// Publishes the host's core addresses, and reports what does not fit them.
fn check(context: &NodeContext) {
    let Some(host) = Host::read(&context.config) else { return };
    let on_core = host.ipv4().filter_map(|(address, is_on_core)| is_on_core.then_some(address));
    context.eligibility.update_findings(|findings| findings.core_addresses = on_core.collect());
    let state = context.store.state();
    let problems = [host.problems(&state), tied_groups(context, &state)].concat();
    context.health.report("shared addresses", problems);
}

/// Checks the host before any group is announced, and keeps following it.
pub(crate) fn start(context: &NodeContext) {
    if context.has_kernel() {
        check(context);
        context.supervise("shared addresses", run);
    }
}

async fn run(context: NodeContext) {
    while context.store.status().has_changed().is_ok() {
        let context = context.clone();
        let follow = move || {
            check(&context);
            if let Some(Err(error)) = context.dataplane.as_ref().map(|plane| plane.follow_host()) {
                warn!(%error, "cannot reserve the host's ports; retrying");
            }
        };
        let _ = platform::spawn_blocking(follow).await;
        clock::until(Some(clock::now() + INTERVAL)).await;
    }
}
