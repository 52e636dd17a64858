//! What companions are told of the cluster, besides their own settings.

use super::blocked::{is_used, names_key};
use crate::settings::cluster_access;
use api::types::config::DnsConfig;
use ipnet::{IpNet, Ipv4Subnets};
use model::{Collection, Group, Ipv4Net, Ipv6Net, NodeId, Pool};
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// Who is served, and where.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Site {
    /// Addresses that every data node has for its subscribers.
    pub(super) gateways: BTreeSet<IpAddr>,
    /// Networks of subscribers.
    pub(super) subscribers: BTreeSet<IpNet>,
    /// Addresses of the members.
    pub(super) members: BTreeSet<IpAddr>,
    /// Names of block lists, one on each line, by the ids of the lists.
    pub(super) blocklists: BTreeMap<String, Arc<[u8]>>,
    /// The groups, the first one first.
    pub(super) groups: Vec<Served>,
    /// This node: its name, and an IPv4 address that no other has.
    pub(super) node: Option<(String, Ipv4Addr)>,
}

/// A group as the core knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Served {
    pub(super) name: String,
    pub(super) core_address: Ipv4Addr,
    /// Where its subscribers are reached from outside.
    pub(super) public: BTreeSet<ipnet::Ipv4Net>,
}

impl Served {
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
    /// As the state has it.
    pub(super) fn of(state: &State, me: NodeId) -> Self {
        let node = state.node(me).map(|node| match node.raft_addr.ip() {
            IpAddr::V4(address) if !address.is_loopback() => (node.name.clone(), address),
            IpAddr::V4(_) | IpAddr::V6(_) => {
                let [.., a, b, c] = me.0.to_be_bytes();
                (node.name.clone(), Ipv4Addr::new(10, a, b, c))
            }
        });
        let groups = state.groups().map(|group| Served::of(group, state)).collect();
        let members = cluster_access(state).addresses;
        let mut site = Self { members, groups, node, ..Self::default() };
        state.pools().for_each(|pool| site.add(pool));
        site
    }

    /// The same with the names of block lists, which may be many.
    pub(super) fn whole(state: &State, me: NodeId, dns: &DnsConfig) -> Self {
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
