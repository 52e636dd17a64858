//! The networks that a node announces for each group, and their metric.
//!
//! A *group* is a set of subscribers that fails over as a unit, and its *epoch* increases whenever it gets a new active
//! node. Each announced network belongs to a group, so that routers send it to that group's active node. The group's
//! *core address* is its virtual address towards the routers.

use crate::NodeContext;
use config::Configuration;
use ipnet::{IpNet, Ipv4Subnets};
use model::{Group, GroupId, Ipv4Net};
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};

/// The metric of a standby: the highest that OSPF takes for reachable (RFC 2328, appendix B).
pub const STANDBY_METRIC: u32 = (1 << 24) - 2;

/// A group as a node announces it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnnouncedGroup {
    /// Its ID.
    pub id: GroupId,
    /// Its name.
    pub name: String,
    /// Also its route tag.
    pub vrid: u8,
    /// Its address on the core.
    pub core_address: Ipv4Addr,
    /// The prefix length of that address.
    pub core_prefix_len: u8,
    /// The link-local address of its virtual MAC.
    pub link_local: Ipv6Addr,
    /// The networks of its pools, and for those with CGNAT the public ones instead of the private.
    pub public: BTreeSet<IpNet>,
    /// The private networks of its pools with CGNAT. They are announced only if the operator lists them.
    pub private: BTreeSet<IpNet>,
    /// Its access interfaces on this node.
    pub access: BTreeSet<String>,
    /// Falls with each epoch, so the newest active node wins without a withdrawal by the former one.
    pub metric: u32,
}

/// The groups that a node announces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Announced {
    /// In ID order.
    pub groups: Vec<AnnouncedGroup>,
    /// The group that the VPN, proxy and NAS addresses belong to by default.
    pub first: Option<GroupId>,
    /// Whether the core is routed, so that the nodes share no LAN there.
    pub is_routed: bool,
}

impl AnnouncedGroup {
    fn of(group: &Group, state: &State, context: &NodeContext) -> Self {
        let mut public = BTreeSet::new();
        let mut private = BTreeSet::new();
        // While the group serves a share, the networks of the old gateway must stay routed to that gateway.
        for pool in state.pools().filter(|pool| pool.group == group.id && !group.shares_pool(pool))
        {
            for network in pool.ip_networks() {
                // CGNAT hides only the IPv4 networks of a pool.
                if pool.nat.is_some() && network.addr().is_ipv4() {
                    private.insert(network);
                } else {
                    public.insert(network);
                }
            }
            if let Some(nat) = &pool.nat {
                public
                    .extend(Ipv4Subnets::new(nat.public.first, nat.public.last, 0).map(IpNet::V4));
            }
        }
        let ports = context.config.dataplane.iter().flat_map(|plane| &plane.access);
        // Only the active node announces a better metric than `STANDBY_METRIC`.
        let epoch = if group.owner == Some(context.me) { group.epoch.0 } else { 0 };
        Self {
            id: group.id,
            name: group.name.clone(),
            vrid: group.vrid,
            core_address: group.core_address,
            core_prefix_len: group.core_prefix_len,
            link_local: group.virtual_mac().link_local(),
            public,
            private,
            access: ports
                .filter(|port| port.group == group.name)
                .map(|port| port.interface.clone())
                .collect(),
            metric: STANDBY_METRIC.saturating_sub(u32::try_from(epoch).unwrap_or(u32::MAX)).max(1),
        }
    }
}

impl Announced {
    /// On a shared segment a node announces all groups, and on a routed core those that it has a port for.
    pub fn of(state: &State, context: &NodeContext) -> Self {
        let is_routed = context.config.core().is_routed();
        let groups = state.groups().map(|group| AnnouncedGroup::of(group, state, context));
        let groups = groups.filter(|group| !is_routed || !group.access.is_empty()).collect();
        Self { groups, first: state.groups().next().map(|group| group.id), is_routed }
    }

    /// Returns the private networks that need a route from the networks exempt from CGNAT, each with its group.
    pub fn private_networks(&self, config: &Configuration) -> BTreeMap<IpNet, &AnnouncedGroup> {
        let mut all = BTreeMap::new();
        if !config.firewall.nat_exempt.is_empty() {
            for group in &self.groups {
                all.extend(group.private.iter().map(|network| (*network, group)));
            }
        }
        all.retain(|network, _| !config.migration.withholds(*network));
        all
    }

    /// Returns the networks to announce, each with its group. A network whose group this node does not announce is left
    /// out. If a network occurs twice, the later source wins, so a pool always stays with its own group.
    pub fn networks(&self, config: &Configuration) -> BTreeMap<IpNet, &AnnouncedGroup> {
        let host = |address: Ipv4Addr| IpNet::V4(address.into());
        let named = |name: &str| self.groups.iter().find(|group| group.name == name);
        // `first` is the cluster's first group, so that all nodes agree on it. This node may not announce it.
        let first = self.groups.iter().find(|group| Some(group.id) == self.first);
        let mut all = BTreeMap::new();
        all.extend(
            config
                .announced_networks()
                .filter_map(|(network, group)| Some((network, named(group)?))),
        );

        // The address of a service belongs to the group that it names, or else to the first group.
        for (address, group) in [
            (config.vpn.address, &config.vpn.group),
            (config.l2tp.address, &config.l2tp.group),
            (config.proxy.served_address(), &config.proxy.group),
        ] {
            let group = match group.as_deref() {
                Some(name) => named(name),
                None => first,
            };
            if let (Some(address), Some(group)) = (address, group) {
                all.insert(host(address), group);
            }
        }

        // A routed core has no LAN on which routers could find the NAS address and the core addresses by ARP.
        if self.is_routed {
            if let Some(address) = config.radius.nas_address() {
                // The NAS address, the cluster's one address for RADIUS, moves with the group whose core network
                // contains it.
                let around = self.groups.iter().find(|group| {
                    Ipv4Net::around(group.core_address, group.core_prefix_len)
                        .is_some_and(|net| net.contains(address))
                });
                if let Some(group) = around.or(first) {
                    all.insert(host(address), group);
                }
            }
            all.extend(self.groups.iter().map(|group| (host(group.core_address), group)));
        }

        for group in &self.groups {
            // The old gateway's networks must stay routed to it until the cut-over.
            let own = group.public.iter().filter(|network| !config.migration.withholds(**network));
            all.extend(own.map(|network| (*network, group)));
        }
        all
    }
}
