//! Cluster facts that managed services need in addition to their own settings.
//!
//! A managed service is a daemon that `bngd` configures, such as Unbound or FRR. Its configuration is generated again
//! whenever its `Site` changes. A group is the set of subscribers that fails over together, and its pools supply their
//! addresses. The core is the network towards the Internet: one segment that all nodes share, or routed links.

use super::blocklist::{is_used, names_key};
use config::Configuration;
use context::NodeContext;
use context::announced::{Announced, STANDBY_METRIC};
use context::node_config::{AdditionalAddressConfig, Config};
use context::settings::certificate::Issued;
use context::settings::cluster_access;
use ipnet::{IpNet, Ipv6Net};
use model::Collection;
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// Prefix lengths, for IPv4 and IPv6, assumed for the network of a member behind a router.
const REMOTE_PREFIX_LENS: (u8, u8) = (24, 64);

/// How many networks of former subscribers are tolerated, besides one for each current network.
const FORMER_MAX: usize = 1024;

/// The networks and addresses that managed services serve.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Site {
    /// Subscriber gateway addresses, present on every data node.
    pub(super) gateways: BTreeSet<IpAddr>,
    /// Subscriber networks.
    pub(super) subscribers: BTreeSet<IpNet>,
    /// Subscribers' addresses and networks outside those. Only the services that subscribers query get them.
    pub(super) outside: BTreeSet<IpNet>,
    /// The highest port that CGNAT may use on an address of the host.
    pub(super) cgnat_last_port: Option<u16>,
    /// Addresses of the members.
    pub(super) members: BTreeSet<IpAddr>,
    /// Blocked names, one per line, by blocklist ID.
    pub(super) blocklists: BTreeMap<String, Arc<[u8]>>,
    /// The ACME certificates of the reverse proxy, by name.
    pub(super) certificates: BTreeMap<String, Issued>,
    /// When this node downloaded each rule set.
    pub(super) rulesets: BTreeMap<String, std::time::SystemTime>,
    /// The groups. Each has the standby's metric unless [`Site::for_routing`] made this.
    pub(super) announced: Announced,
    /// This node's name and a unique IPv4 address for use as router ID.
    pub(super) node: Option<(String, Ipv4Addr)>,
    /// The interfaces of a routed core.
    pub(super) routed_core: Vec<String>,
    /// This node's listed additional addresses, which a routed core must learn.
    pub(super) own: Vec<IpAddr>,
    /// The networks in which it reaches members outside the core. Only [`Site::for_routing`] sets them.
    pub(super) management: BTreeSet<IpNet>,
    /// This node's global IPv6 networks on a shared core segment. Only [`Site::for_routing`] sets them.
    pub(super) core6: BTreeSet<Ipv6Net>,
    /// This node's SNMP agent. Only the manager of snmpd sets it.
    pub(super) snmp: Option<super::snmpd::Agent>,
}

/// Returns the networks of the members, given this host's addresses; none if cluster traffic uses the core anyway.
fn management(
    config: &Config,
    members: &BTreeSet<IpAddr>,
    local: &[(String, IpNet)],
) -> BTreeSet<IpNet> {
    for (name, network) in local {
        let is_core = name == "lo" || config.core().has(name);
        if is_core && network.addr() == config.raft_addr.ip() {
            return BTreeSet::new();
        }
    }

    let mut networks = BTreeSet::new();
    for member in members {
        let connected =
            local.iter().map(|(_, network)| *network).find(|network| network.contains(member));
        // The network of a member behind a router is unknown, so its size is assumed.
        let len = if member.is_ipv4() { REMOTE_PREFIX_LENS.0 } else { REMOTE_PREFIX_LENS.1 };
        if let Some(network) = connected.or(IpNet::new(*member, len).ok()) {
            networks.insert(network.trunc());
        }
    }
    networks
}

/// Returns the global IPv6 networks of a shared core segment, given this host's addresses.
pub(super) fn core6(config: &Config, local: &[(String, IpNet)]) -> BTreeSet<Ipv6Net> {
    let mut networks = BTreeSet::new();
    for (name, network) in local {
        if let IpNet::V6(network) = network
            && config.core().shared() == Some(name)
            && !network.addr().is_unicast_link_local()
        {
            networks.insert(network.trunc());
        }
    }
    networks
}

impl Site {
    /// Collects the facts that do not change at a failover, without blocklists.
    pub(super) fn of(state: &State, context: &NodeContext) -> Self {
        // A node that has just joined may not have applied its own record yet, and has no name or router ID until then.
        let node = state.node(context.me).map(|node| match node.raft_addr.ip() {
            IpAddr::V4(address) if !address.is_loopback() => (node.name.clone(), address),
            IpAddr::V4(_) | IpAddr::V6(_) => {
                // A router ID has 32 bits and must be unique, so an IPv6 or loopback address cannot serve. One is
                // derived from the node ID instead.
                let [.., a, b, c] = context.me.0.to_be_bytes();
                (node.name.clone(), Ipv4Addr::new(10, a, b, c))
            }
        });
        let mut announced = Announced::of(state, context);
        // The real metric depends on which node is active. A fixed one keeps a failover from changing the site.
        for group in &mut announced.groups {
            group.metric = STANDBY_METRIC;
        }
        let mut site =
            Self { members: cluster_access(state).addresses, announced, node, ..Self::default() };
        if site.announced.is_routed {
            site.routed_core = context.config.core().interfaces().map(str::to_owned).collect();
            if let AdditionalAddressConfig::Listed(listed) = &context.config.additional_addresses {
                // The other members reach this node at these addresses if the management network fails. They share no
                // segment with it on a routed core, so the addresses must be announced.
                site.own.clone_from(listed);
            }
        }

        for pool in state.pools() {
            // The gateway of a pool behind a downstream router is that router's address, where no service here can
            // listen.
            if let Some(gateway) = pool.own_gateway() {
                site.gateways.insert(IpAddr::from(gateway));
            }
            if let Some(ipv6) = &pool.ipv6
                && let Some(router) = ipv6.router()
            {
                site.gateways.insert(IpAddr::from(router));
            }
            site.subscribers.extend(pool.ip_networks());
            // Unbound chooses its own source ports, and must avoid those that CGNAT uses on an address of the host.
            site.cgnat_last_port =
                site.cgnat_last_port.max(pool.nat.as_ref().and_then(|nat| nat.last_port));
        }
        site
    }

    /// Like [`Self::of`], but includes certificates, rule sets and the blocklists, which can be large.
    pub(super) fn with_data(state: &State, context: &NodeContext, config: &Configuration) -> Self {
        let mut site = Self::of(state, context);
        for (id, list) in &config.dns.blocklists {
            if is_used(&config.dns, list)
                && let Some(document) = state.document(Collection::Config, &names_key(id))
            {
                site.blocklists.insert(id.clone(), Arc::clone(&document.value));
            }
        }
        for certificate in config.proxy.tls_certs.values() {
            if let Some(name) = &certificate.acme
                && let Some(issued) = Issued::of(state, name)
            {
                site.certificates.insert(name.clone(), issued);
            }
        }
        for name in config.ids.rulesets.keys() {
            let file = super::rules_file(&context.config.name, name);
            if let Ok(downloaded_at) = file.metadata().and_then(|file| file.modified()) {
                site.rulesets.insert(name.clone(), downloaded_at);
            }
        }
        site
    }

    /// Like [`Self::of`], but includes the current metrics and the networks of this host.
    pub(super) fn for_routing(state: &State, context: &NodeContext) -> Self {
        let site = Self::of(state, context);
        let local = dataplane::host::addresses();
        let management = management(&context.config, &site.members, &local);
        let core6 = core6(&context.config, &local);
        Self { announced: Announced::of(state, context), management, core6, ..site }
    }

    /// Collects the sessions' networks outside the pools. The networks in `known` stay, so that a subscriber who
    /// reconnects causes no reload.
    pub(super) fn add_outside(&mut self, state: &State, known: Option<&Self>) {
        let networks = state.sessions().flat_map(|session| session.networks());
        self.outside = networks
            .filter(|net| !self.subscribers.iter().any(|pool| pool.contains(net)))
            .collect();
        // The networks of former subscribers are dropped all at once when there are too many.
        if let Some(known) = known
            && known.outside.len() <= 2 * self.outside.len() + FORMER_MAX
        {
            self.outside.extend(&known.outside);
        }
    }

    /// Returns this node's name.
    pub(super) fn name(&self) -> &str {
        self.node.as_ref().map_or("", |(name, _)| name)
    }
}
