//! Cluster facts that managed services need in addition to their own settings.

use super::blocklist::{is_used, names_key};
use config::Configuration;
use context::NodeContext;
use context::announced::{Announced, STANDBY_METRIC};
use context::node_config::{AdditionalAddressConfig, Config};
use context::settings::certificate::Issued;
use context::settings::cluster_access;
use ipnet::IpNet;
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
    /// This node's SNMP agent. Only the manager of snmpd sets it.
    pub(super) snmp: Option<super::snmpd::Agent>,
}

/// Returns the networks of the members, given this host's addresses; none if cluster traffic uses the core anyway.
fn management(
    config: &Config,
    members: &BTreeSet<IpAddr>,
    local: &[(String, IpNet)],
) -> BTreeSet<IpNet> {
    let is_core = |name: &str| name == "lo" || config.core().has(name);
    if local.iter().any(|(name, network)| network.addr() == config.raft_addr.ip() && is_core(name))
    {
        return BTreeSet::new();
    }
    let network_of = |member: &IpAddr| {
        let connected =
            local.iter().map(|(_, network)| *network).find(|network| network.contains(member));
        let len = if member.is_ipv4() { REMOTE_PREFIX_LENS.0 } else { REMOTE_PREFIX_LENS.1 };
        connected.or(IpNet::new(*member, len).ok()).map(|network| network.trunc())
    };
    members.iter().filter_map(network_of).collect()
}

impl Site {
    /// Collects the facts that do not change at a failover, without blocklists.
    pub(super) fn of(state: &State, context: &NodeContext) -> Self {
        let node = state.node(context.me).map(|node| match node.raft_addr.ip() {
            IpAddr::V4(address) if !address.is_loopback() => (node.name.clone(), address),
            IpAddr::V4(_) | IpAddr::V6(_) => {
                let [.., a, b, c] = context.me.0.to_be_bytes();
                (node.name.clone(), Ipv4Addr::new(10, a, b, c))
            }
        });
        let mut announced = Announced::of(state, context);
        announced.groups.iter_mut().for_each(|group| group.metric = STANDBY_METRIC);
        let mut site =
            Self { members: cluster_access(state).addresses, announced, node, ..Self::default() };
        if site.announced.is_routed {
            site.routed_core = context.config.core().interfaces().map(str::to_owned).collect();
            if let AdditionalAddressConfig::Listed(listed) = &context.config.additional_addresses {
                site.own.clone_from(listed);
            }
        }
        for pool in state.pools() {
            site.gateways.extend(pool.own_gateway().map(IpAddr::from));
            site.gateways
                .extend(pool.ipv6.as_ref().and_then(|ipv6| ipv6.router()).map(IpAddr::from));
            site.subscribers.extend(pool.ip_networks());
            site.cgnat_last_port =
                site.cgnat_last_port.max(pool.nat.as_ref().and_then(|nat| nat.last_port));
        }
        site
    }

    /// Like [`Self::of`], but includes certificates, rule sets and the blocklists, which can be large.
    pub(super) fn with_data(state: &State, context: &NodeContext, config: &Configuration) -> Self {
        let dns = &config.dns;
        let certificate = |name: &String| Some((name.clone(), Issued::of(state, name)?));
        let downloaded = |name: &String| {
            let file = super::rules_file(&context.config.name, name);
            Some((name.clone(), file.metadata().and_then(|file| file.modified()).ok()?))
        };
        let names = |id: &String| {
            let document = state.document(Collection::Config, &names_key(id))?;
            Some((id.clone(), Arc::clone(&document.value)))
        };
        let used = dns.blocklists.iter().filter(|(_, list)| is_used(dns, list));
        Self {
            blocklists: used.filter_map(|(id, _)| names(id)).collect(),
            certificates: config
                .proxy
                .tls_certs
                .values()
                .filter_map(|one| certificate(one.acme.as_ref()?))
                .collect(),
            rulesets: config.ids.rulesets.keys().filter_map(downloaded).collect(),
            ..Self::of(state, context)
        }
    }

    /// Like [`Self::of`], but includes the current metrics and the management networks.
    pub(super) fn for_routing(state: &State, context: &NodeContext) -> Self {
        let site = Self::of(state, context);
        let management = management(&context.config, &site.members, &dataplane::host::addresses());
        Self { announced: Announced::of(state, context), management, ..site }
    }

    /// Adds the sessions' networks outside the pools to those in `known`, which stay, so that a redial reloads nothing.
    pub(super) fn add_outside(&mut self, state: &State, known: Option<&Self>) {
        let networks = state.sessions().flat_map(|session| session.networks());
        self.outside = networks
            .filter(|net| !self.subscribers.iter().any(|pool| pool.contains(net)))
            .collect();
        let known = known
            .map(|site| &site.outside)
            .filter(|all| all.len() <= 2 * self.outside.len() + FORMER_MAX);
        self.outside.extend(known.into_iter().flatten());
    }

    /// Returns this node's name.
    pub(super) fn name(&self) -> &str {
        self.node.as_ref().map_or("", |(name, _)| name)
    }
}
