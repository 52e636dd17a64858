//! The packets that a data node needs its host's firewall to pass.

use crate::probes::routes::INTERNET;
use context::NodeContext;
use context::settings::running;
use dataplane::Transport::{Tcp, Udp};
use dataplane::{DataplaneError, FirewallProbe, NasAddress, Services, Transport, host};
use ipnet::IpNet;
use model::Pool;
use raft_store::State;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// The port of a probe's client.
const CLIENT_PORT: u16 = 50_000;
const DNS_PORT: u16 = 53;
const HTTPS_PORT: u16 = 443;
const RADIUS_PORT: u16 = 1812;
/// Bounds on the probes: the pools that are tested, the known clients of a service, and a path's probes.
const POOLS_MAX: usize = 64;
const CLIENTS_MAX: usize = 8;
const PROBES_MAX: usize = 96;

/// Something that the node does, and that a firewall can block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Function {
    Forwarding,
    Console,
    Cluster,
    Snmp,
    Coa,
    /// The responses to requests from the NAS address. Conntrack does not see those requests.
    RadiusResponses,
    L2tp,
    Dns,
    Ntp,
    Vpn,
    Proxy,
}

impl Function {
    /// Returns whether Tandem cannot know exactly which hosts use the function.
    pub(super) fn has_unknown_clients(self) -> bool {
        matches!(self, Self::Console | Self::Snmp | Self::L2tp | Self::Vpn | Self::Proxy)
    }
}

/// Packets of which the firewall must pass at least one.
#[derive(Clone, Debug)]
pub(super) struct Path {
    pub(super) function: Function,
    /// The pool whose packets are forwarded.
    pub(super) pool: Option<String>,
    pub(super) probes: Vec<FirewallProbe>,
}

impl Path {
    /// Repeats the probes from a host in each of these networks.
    pub(super) fn add_sources(&mut self, networks: &BTreeSet<IpNet>) {
        let mut added = BTreeSet::new();
        // Most firewalls have rules for multicast and loopback addresses, which no client has.
        let clients = networks.iter().map(|network| host_in(*network, None));
        for client in clients.filter(|client| !client.is_multicast() && !client.is_loopback()) {
            for probe in &self.probes {
                if probe.destination.is_ipv4() == client.is_ipv4() && added.len() < PROBES_MAX {
                    let source = SocketAddr::new(client, CLIENT_PORT);
                    added.insert(FirewallProbe { source, ..probe.clone() });
                }
            }
        }
        self.probes.extend(added);
    }
}

/// Returns the last host address of a network other than `own`. A router usually has the first.
fn host_in(network: IpNet, own: Option<IpAddr>) -> IpAddr {
    let IpNet::V4(network) = network else { return network.broadcast() };
    let mut hosts = network.hosts().rev().map(IpAddr::V4);
    hosts.find(|host| Some(*host) != own).unwrap_or(INTERNET[0])
}

fn internet(like: IpAddr) -> IpAddr {
    if like.is_ipv4() { INTERNET[0] } else { INTERNET[1] }
}

fn request(interface: &str, transport: Transport, from: IpAddr, to: SocketAddr) -> FirewallProbe {
    let source = SocketAddr::new(from, CLIENT_PORT);
    FirewallProbe { interface: interface.to_owned(), transport, source, destination: to }
}

/// Returns the paths of everything that is enabled.
pub(super) async fn all(
    context: &NodeContext,
    services: &Services,
) -> Result<Vec<Path>, DataplaneError> {
    let state = context.store.state();
    let mut list = List { context, addresses: host::addresses(), paths: Vec::new() };
    list.add_console();
    list.add_endpoints(services);
    list.add_cluster(&state).await?;
    list.add_radius(&state, services).await?;
    list.add_subscriber_services(&state, services);
    for pool in state.pools().take(POOLS_MAX) {
        list.add_forwarding(&state, pool);
    }
    Ok(list.paths)
}

/// Returns the address of one of a pool's subscribers.
fn subscriber_of(pool: &Pool) -> IpAddr {
    let range = &pool.range;
    IpAddr::V4(if range.last == pool.gateway { range.first } else { range.last })
}

struct List<'a> {
    context: &'a NodeContext,
    /// The host's addresses, each with its interface.
    addresses: Vec<(String, IpNet)>,
    paths: Vec<Path>,
}

impl<'a> List<'a> {
    fn add(&mut self, function: Function, probes: Vec<FirewallProbe>) {
        self.paths.push(Path { function, pool: None, probes });
    }

    fn is_access(&self, interface: &str) -> bool {
        self.context.access_ports().any(|port| port.interface == interface)
    }

    /// Returns the access interfaces of a pool's group.
    fn interfaces_of(&self, state: &State, pool: &Pool) -> BTreeSet<&'a str> {
        let Some(group) = state.group(pool.group) else { return BTreeSet::new() };
        let ports = self.context.access_ports().filter(|port| port.group == group.name);
        ports.map(|port| port.interface.as_str()).collect()
    }

    /// Returns a request from a neighbour on each of the host's networks, for a service that listens on `listen`.
    fn requests_of_neighbours(
        &self,
        transport: Transport,
        listen: SocketAddr,
    ) -> Vec<FirewallProbe> {
        let mut probes = Vec::new();
        for (interface, network) in &self.addresses {
            let own = network.addr();
            let is_link_local = matches!(own, IpAddr::V6(own) if own.is_unicast_link_local());
            // Firewalls trust the bridges of containers and guests, from which no operator connects.
            let is_bridge =
                std::path::Path::new(&format!("/sys/class/net/{interface}/bridge")).exists();
            let is_for_guests = is_bridge && own != self.context.config.api_addr.ip();
            if interface == "lo" || is_link_local || is_for_guests || self.is_access(interface) {
                continue;
            }
            let address = if listen.ip().is_unspecified() { own } else { listen.ip() };
            // A socket on `::` serves both IP versions, and any other socket only its own.
            let is_served =
                listen.is_ipv4() == own.is_ipv4() || (listen.is_ipv6() && address == own);
            if is_served && !address.is_loopback() && probes.len() < CLIENTS_MAX {
                let to = SocketAddr::new(address, listen.port());
                probes.push(request(interface, transport, host_in(*network, Some(own)), to));
            }
        }
        probes
    }

    /// Returns a request from the Internet on each core interface.
    fn requests_from_core(&self, transport: Transport, to: SocketAddr) -> Vec<FirewallProbe> {
        let core = self.context.config.core().interfaces();
        core.map(|interface| request(interface, transport, internet(to.ip()), to)).collect()
    }

    /// Returns the interface on which a client's packets arrive, unless it is this host or a subscriber.
    async fn interface_to(&self, client: IpAddr) -> Result<Option<String>, DataplaneError> {
        let interface = host::lookup_route(client).await?.and_then(|route| route.interface);
        Ok(interface.filter(|interface| interface != "lo" && !self.is_access(interface)))
    }

    fn add_console(&mut self) {
        let probes = self.requests_of_neighbours(Tcp, self.context.config.api_listen);
        self.add(Function::Console, probes);
    }

    /// Adds the services that have an address of their own.
    fn add_endpoints(&mut self, services: &Services) {
        if let Some(snmp) = &services.snmp {
            let agent = SocketAddr::new(self.context.config.raft_addr.ip(), snmp.port);
            self.add(Function::Snmp, self.requests_of_neighbours(Udp, agent));
        }
        let mut ports = Vec::new();
        if let Some(lns) = &services.lns {
            ports.push((Function::L2tp, Udp, lns.address, model::l2tp::PORT));
        }
        if let Some(vpn) = &services.tunnels {
            ports.extend(vpn.ports.iter().map(|port| (Function::Vpn, Udp, vpn.address, *port)));
        }
        if let Some(proxy) = &services.proxy {
            for (transport, open) in [(Tcp, &proxy.tcp_ports), (Udp, &proxy.udp_ports)] {
                for port in open {
                    ports.push((Function::Proxy, transport, proxy.address, *port));
                }
            }
        }
        for (function, transport, address, port) in ports {
            self.add(function, self.requests_from_core(transport, (address, port).into()));
        }
    }

    async fn add_cluster(&mut self, state: &State) -> Result<(), DataplaneError> {
        let context = self.context;
        let others = state.nodes().filter(|node| node.id != context.me);
        let members: Vec<IpAddr> = others.map(|node| node.raft_addr.ip()).collect();
        for member in members {
            let Some(interface) = self.interface_to(member).await? else { continue };
            for (transport, to) in
                [(Tcp, context.config.raft_addr), (Udp, context.config.lease_addr)]
            {
                self.add(Function::Cluster, vec![request(&interface, transport, member, to)]);
            }
        }
        Ok(())
    }

    async fn add_radius(
        &mut self,
        state: &State,
        services: &Services,
    ) -> Result<(), DataplaneError> {
        let settings = running(state);
        let radius = &settings.config.radius;
        let senders: BTreeSet<IpAddr> =
            radius.coa.senders.values().filter_map(|sender| sender.address.unicast()).collect();
        for sender in senders.into_iter().take(CLIENTS_MAX) {
            let Some(interface) = self.interface_to(sender).await? else { continue };
            // The sender may use any address of the node.
            let mut own = vec![self.context.config.raft_addr.ip()];
            let on_interface = self.addresses.iter().filter(|(name, _)| *name == interface);
            own.extend(on_interface.map(|(_, network)| network.addr()).take(CLIENTS_MAX));
            if services.nas.is_some() {
                own.push(NasAddress::LOCAL.into());
            }
            let to = own.into_iter().map(|address| SocketAddr::new(address, radius.coa.port));
            self.add(Function::Coa, to.map(|to| request(&interface, Udp, sender, to)).collect());
        }

        let Some(nas) = &services.nas else { return Ok(()) };
        if radius.source != config::radius::RadiusSource::NasAddress {
            return Ok(());
        }
        for server in radius.authentication.servers.values().take(CLIENTS_MAX) {
            let Some(IpAddr::V4(address)) = server.address.unicast() else { continue };
            // Conntrack does see the requests that go through a tunnel, so a stateful firewall admits their responses.
            if nas.tunnel_servers.contains(&address) {
                continue;
            }
            let Some(interface) = self.interface_to(address.into()).await? else { continue };
            let response = FirewallProbe {
                interface,
                transport: Udp,
                source: (address, server.port.unwrap_or(RADIUS_PORT)).into(),
                destination: (NasAddress::LOCAL, CLIENT_PORT).into(),
            };
            self.add(Function::RadiusResponses, vec![response]);
        }
        Ok(())
    }

    /// Adds DNS and NTP on each access interface. DHCP and PPPoE use packet sockets, which no IP firewall affects.
    fn add_subscriber_services(&mut self, state: &State, services: &Services) {
        let mut tested = BTreeSet::new();
        // The gateway of a pool behind relays is another router.
        for pool in state.pools().filter(|pool| pool.relays.is_empty()) {
            for interface in self.interfaces_of(state, pool) {
                if !tested.insert(interface) {
                    continue;
                }
                for port in &services.ports {
                    let function = if *port == DNS_PORT { Function::Dns } else { Function::Ntp };
                    let to = (pool.gateway, *port).into();
                    self.add(function, vec![request(interface, Udp, subscriber_of(pool), to)]);
                }
            }
        }
    }

    /// Adds a pool's upload and download. A firewall that passes either HTTPS or DNS has a policy for subscribers, which
    /// is the operator's business.
    fn add_forwarding(&mut self, state: &State, pool: &Pool) {
        let interfaces = self.interfaces_of(state, pool);
        if interfaces.is_empty() {
            return;
        }
        let network6 = pool.ip_networks().find(|network| network.addr().is_ipv6());
        let subscribers = [Some(subscriber_of(pool)), network6.map(|network| network.broadcast())];
        for subscriber in subscribers.into_iter().flatten() {
            let mut uploads = Vec::new();
            let mut downloads = Vec::new();
            for (transport, port) in [(Tcp, HTTPS_PORT), (Udp, DNS_PORT)] {
                let server = SocketAddr::new(internet(subscriber), port);
                for interface in &interfaces {
                    uploads.push(request(interface, transport, subscriber, server));
                }
                let client = SocketAddr::new(subscriber, CLIENT_PORT);
                for probe in self.requests_from_core(transport, client) {
                    downloads.push(FirewallProbe { source: server, ..probe });
                }
            }
            self.add_of_pool(pool, downloads);
            if subscriber.is_ipv6() {
                // firewalld's reverse path filter passes an IPv6 address only on the interface of its route.
                self.add_of_pool(pool, uploads);
                continue;
            }
            for interface in &interfaces {
                let own = uploads.iter().filter(|probe| probe.interface == *interface);
                self.add_of_pool(pool, own.cloned().collect());
            }
        }
    }

    fn add_of_pool(&mut self, pool: &Pool, probes: Vec<FirewallProbe>) {
        let pool = Some(pool.name.clone());
        self.paths.push(Path { function: Function::Forwarding, pool, probes });
    }
}
