//! Cluster facts that managed services need in addition to their own settings.

use super::blocklist::{is_used, names_key};
use crate::settings::cluster_access;
use api::types::config::DnsConfig;
use ipnet::{IpNet, Ipv4Subnets};
use model::{Collection, Group, Ipv4Net, Ipv6Net, NodeId, Pool};
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// The networks and addresses that managed services serve.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Site {
    /// Subscriber gateway addresses, present on every data node.
    pub(super) gateways: BTreeSet<IpAddr>,
    /// Subscriber networks.
    pub(super) subscribers: BTreeSet<IpNet>,
    /// Addresses of the members.
    pub(super) members: BTreeSet<IpAddr>,
    /// Blocked names, one per line, by blocklist ID.
    pub(super) blocklists: BTreeMap<String, Arc<[u8]>>,
    /// The groups, in ID order.
    pub(super) groups: Vec<GroupPrefixes>,
    /// This node's name and a unique IPv4 address for use as router ID.
    pub(super) node: Option<(String, Ipv4Addr)>,
}

/// A group as advertised to the core.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GroupPrefixes {
    pub(super) name: String,
    pub(super) core_address: Ipv4Addr,
    /// The public prefixes of its subscribers.
    pub(super) public: BTreeSet<ipnet::Ipv4Net>,
}

impl GroupPrefixes {
    fn of(group: &Group, state: &State) -> Self {
        let range = |pool: &Pool| match &pool.nat {
            Some(nat) => Some((nat.public.first, nat.public.last)),
            None => ipnet::Ipv4Net::new(pool.gateway, pool.prefix_len)
                .ok()
                .map(|net| (net.network(), net.broadcast())),
        };
        let ranges = state.pools().filter(|pool| pool.group == group.id).filter_map(range);
        let public = ranges.flat_map(|(first, last)| Ipv4Subnets::new(first, last, 0)).collect();
        Self { name: group.name.clone(), core_address: group.core_address, public }
    }
}

impl Site {
    /// Collects the facts from `state`, without blocklists.
    pub(super) fn of(state: &State, me: NodeId) -> Self {
        let node = state.node(me).map(|node| match node.raft_addr.ip() {
            IpAddr::V4(address) if !address.is_loopback() => (node.name.clone(), address),
            IpAddr::V4(_) | IpAddr::V6(_) => {
                let [.., a, b, c] = me.0.to_be_bytes();
                (node.name.clone(), Ipv4Addr::new(10, a, b, c))
            }
        });
        let groups = state.groups().map(|group| GroupPrefixes::of(group, state)).collect();
        let members = cluster_access(state).addresses;
        let mut site = Self { members, groups, node, ..Self::default() };
        state.pools().for_each(|pool| site.add(pool));
        site
    }

    /// Like [`Self::of`], but includes the blocklists, which can be large.
    pub(super) fn with_blocklists(state: &State, me: NodeId, dns: &DnsConfig) -> Self {
        let names = |id: &String| {
            let document = state.document(Collection::Config, &names_key(id))?;
            Some((id.clone(), Arc::clone(&document.value)))
        };
        let used = dns.blocklists.iter().filter(|(_, list)| is_used(dns, list));
        Self { blocklists: used.filter_map(|(id, _)| names(id)).collect(), ..Self::of(state, me) }
    }

    fn add(&mut self, pool: &Pool) {
        let net4 = |net: Ipv4Net| IpNet::new(net.address().into(), net.prefix_len()).ok();
        let net6 = |net: Ipv6Net| IpNet::new(net.address().into(), net.prefix_len()).ok();
        self.gateways.extend(pool.own_gateway().map(IpAddr::from));
        self.subscribers.extend(pool.network().and_then(net4));
        if let Some(ipv6) = &pool.ipv6 {
            self.gateways.extend(ipv6.router().map(IpAddr::from));
            self.subscribers.extend(ipv6.networks().filter_map(net6));
        }
    }
}
