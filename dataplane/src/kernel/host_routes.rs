//! Keeps the host routes of subscribers in sync with the session table, and the hairpin routes with the groups.
//!
//! A *group* is a set of subscribers that fails over as a unit. Each of its address pools has one *pool route* to an
//! access port. A session needs a *host route* only where that does not serve it: for an *external* address or network,
//! which is outside the pools, or for another MTU. *Hairpin routes* lead the public CGNAT networks to the core port,
//! where packets for them are translated.

use super::Kernel;
use crate::config::{Drift, Encapsulation, GroupConfig, PoolRoute, SessionEntry};
use crate::diff::Difference;
use crate::ebpf::nat_networks;
use crate::error::DataplaneError;
use crate::interfaces::setup::Links;
use crate::routing::host_routes::{HostRoute, HostRoutes};
use crate::routing::pools::{contains, source_of};
use crate::routing::pools6::NEXT_HOP;
use crate::session_table::{IndexedSession, Step};
use crate::sys::mutex::lock;
use ipnet::{IpNet, Ipv4Net};
use model::{Ipv6Net, PortId, Vlans};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use tracing::warn;

/// PPPoE header and PPP protocol field, in bytes. RFC 2516 §4.
const PPPOE_BYTES: u16 = 8;
/// Size of an inner VLAN tag. The outer tag does not count towards the MTU.
const TAG_BYTES: u16 = 4;
/// Minimum MTU. Every host accepts packets of this size (RFC 791 §3.1), and less would cause heavy fragmentation.
const MTU_MIN: u16 = 576;
/// Minimum MTU of IPv6, RFC 8200 §5.
const MTU6_MIN: u16 = 1280;
const ETHERNET_MTU: u16 = 1500;
/// The shortest prefixes that get a route outside the pools. A shorter one is more likely a mistake, which would draw the
/// node's own traffic to a subscriber.
const EXTERNAL_PREFIX_LEN_MIN: u8 = model::Session::ROUTE_LEN_MIN;
const EXTERNAL_PREFIX_LEN6_MIN: u8 = 32;

/// An address or network of a session.
struct Destination {
    net: IpNet,
    /// Source address of ICMP errors.
    source: Option<IpAddr>,
    /// The MTU of its pool's route; `None` outside the pools.
    pool_mtu: Option<u16>,
}

/// Returns the addresses and networks of a session that may get a route.
fn destinations(entry: &SessionEntry, group: &GroupConfig) -> Vec<Destination> {
    let mut all = Vec::new();
    if let Some(to) = ipv4_destination(entry.address.into(), entry, group) {
        all.push(to);
    }
    all.extend(entry.networks6.iter().filter_map(|net| prefix_destination(net, entry, group)));
    all
}

/// Returns the destination for a session's IPv4 address or routed network, or `None` if it gets no route.
fn ipv4_destination(
    net: Ipv4Net,
    entry: &SessionEntry,
    group: &GroupConfig,
) -> Option<Destination> {
    let covering = group.pools.iter().filter(|pool| contains(pool, net.addr()));
    let pool = covering.max_by_key(|pool| pool.prefix_len);
    // Inside a pool, only the session's own address can get a route. The pool route serves its other networks.
    let is_own_address = net.addr() == entry.address && net.prefix_len() == 32;
    if pool.is_some() && !is_own_address {
        return None;
    }
    let source = match pool {
        Some(pool) => source_of(group, pool),
        None => group.gateways.first().copied(),
    };
    Some(Destination {
        net: net.into(),
        source: source.map(IpAddr::V4),
        pool_mtu: pool.map(|pool| pool.mtu),
    })
}

/// Returns the destination for one of a session's prefixes, or `None` if it gets no route.
fn prefix_destination(
    net: Ipv6Net,
    entry: &SessionEntry,
    group: &GroupConfig,
) -> Option<Destination> {
    // A session keeps its routed IPv4 networks as IPv4-mapped prefixes.
    if let Some(address) = net.address().to_ipv4_mapped() {
        let net = Ipv4Net::new(address, net.prefix_len().checked_sub(96)?).ok()?;
        return ipv4_destination(net, entry, group);
    }
    let pool = group.ipv6.iter().find(|pool| pool.network.overlaps(net));
    // A route for the whole pool would replace the pool's own.
    if pool.is_some_and(|pool| net.covers(pool.network)) {
        return None;
    }
    let router = pool.or(group.ipv6.first())?.router;
    Some(Destination {
        net: IpNet::new(net.address().into(), net.prefix_len()).ok()?,
        source: Some(router.into()),
        pool_mtu: pool.map(|pool| pool.mtu),
    })
}

/// Whether a route outside the pools leaves the core network and the members reachable.
fn is_safe(net: IpNet, group: &GroupConfig, members: &[IpAddr]) -> bool {
    let prefix_len_min =
        if net.addr().is_ipv4() { EXTERNAL_PREFIX_LEN_MIN } else { EXTERNAL_PREFIX_LEN6_MIN };
    let core = IpNet::new(group.core_address.into(), group.core_prefix_len);
    let overlaps_core = core.is_ok_and(|core| core.contains(&net) || net.contains(&core));
    let covers_member = members.iter().any(|member| net.contains(member));
    net.prefix_len() >= prefix_len_min && !overlaps_core && !covers_member
}

impl Kernel {
    /// Returns the routes that these sessions need.
    fn host_routes<'a>(&self, sessions: impl Iterator<Item = &'a IndexedSession>) -> HostRoutes {
        let members = self.member_addresses();
        let groups = lock(&self.groups);
        let mut ports: BTreeMap<PortId, Option<(u32, u16)>> = BTreeMap::new();
        let mut routes = HostRoutes::new();
        for IndexedSession { entry, .. } in sessions {
            // After a restart, the table has sessions whose groups are not set yet.
            let Some(group) = groups.get(&entry.group) else { continue };
            let mut destinations = destinations(entry, group);
            destinations.retain(|to| match to.pool_mtu {
                // An external network must not draw the node's own traffic, such as that to other members, to a
                // subscriber.
                None => is_safe(to.net, group, &members),
                // The pool route serves a session with the usual MTU. A session needs its own route if it has
                // negotiated another MTU, or if it uses PPP in a pool whose MTU is too large for PPPoE.
                Some(pool_mtu) => {
                    let is_pool_mtu_too_large =
                        entry.encapsulation.is_ppp() && pool_mtu > PoolRoute::MTU_PPPOE;
                    entry.mtu.is_some() || is_pool_mtu_too_large
                }
            });
            if destinations.is_empty() {
                continue;
            }

            let port = entry.attachment.port;
            let found = ports.entry(port).or_insert_with(|| self.index_and_mtu(port));
            // The port is not configured on this node, or its interface is missing.
            let Some((interface, link_mtu)) = *found else { continue };
            let mtu = match entry.encapsulation {
                // Another node may have negotiated more than this node's port can send.
                Encapsulation::Pppoe { .. } => entry
                    .mtu
                    .unwrap_or(PoolRoute::MTU_PPPOE)
                    .min(pppoe_mtu(link_mtu, entry.attachment.vlans)),
                // L2TP packets leave through the core, so the access port's MTU does not limit them.
                Encapsulation::L2tp { .. } => entry.mtu.unwrap_or(PoolRoute::MTU_PPPOE),
                Encapsulation::Ipoe => entry.mtu.unwrap_or(ETHERNET_MTU),
            };

            for Destination { net, source, pool_mtu } in destinations {
                let is_external = pool_mtu.is_none();
                let (mtu, next_hop) = match net {
                    IpNet::V4(_) => (mtu.max(MTU_MIN), self.routes.next_hop(group).into()),
                    // FRR identifies the group of an announced route by its next hop.
                    IpNet::V6(_) if is_external => {
                        (mtu.max(MTU6_MIN), group.vmac.link_local().into())
                    }
                    IpNet::V6(_) => (mtu.max(MTU6_MIN), NEXT_HOP.into()),
                };
                routes.insert(net, HostRoute { interface, mtu, next_hop, source, is_external });
            }
        }
        routes
    }

    /// Returns the ifindex and MTU of an access port.
    fn index_and_mtu(&self, PortId(port): PortId) -> Option<(u32, u16)> {
        let name = self.access.get(&port)?;
        Some((Links::index(name).ok()?, self.links.mtu(name)?))
    }

    /// Applies a batch of route changes. Failures are left to the reconciler; the pool route still reaches the
    /// subscriber.
    pub(crate) async fn change_host_routes(&self, old: &HostRoutes, new: &HostRoutes) {
        if let Err(error) = self.routes.change_host_routes(old, new).await {
            warn!(%error, "cannot update all subscriber host routes");
            self.route_audit.request();
        }
    }

    /// Returns the routes that a batch touches, before and after.
    pub(crate) fn touched_routes(&self, steps: &[Step]) -> (HostRoutes, HostRoutes) {
        let old = self.host_routes(steps.iter().filter_map(|step| step.before.as_ref()));
        (old, self.host_routes(steps.iter().filter_map(|step| step.after.as_ref())))
    }

    /// Repairs the host routes and returns the drift.
    pub(crate) async fn repair_host_routes(&self) -> Result<Drift, DataplaneError> {
        let installed = self.owned_host_routes(self.routes.list_host_routes().await?);
        let placed: Vec<IndexedSession> = lock(&self.table).iter().copied().collect();
        let wanted = self.host_routes(placed.iter());
        let mut drift = Drift::default();
        Difference::between(&installed, &wanted).count(&mut drift);
        self.change_host_routes(&installed, &wanted).await;
        Ok(drift)
    }

    /// Updates the routes of the public CGNAT networks on a shared segment. A failure, such as with the core port down,
    /// is left to the reconciler.
    pub(crate) async fn put_hairpin_routes(&self) {
        let Some(core) = self.cfg.core.shared().and_then(|core| self.attached(core).ok()) else {
            return;
        };
        let public = nat_networks::public(lock(&self.groups).values(), &BTreeMap::new());
        if let Err(error) = self.routes.put_hairpin(&public.into_keys().collect(), core).await {
            warn!(%error, "cannot route the public CGNAT networks; hairpinning needs a default route meanwhile");
        }
    }

    /// Returns those of the installed host routes that are on an access port or lead into an IPv4 pool.
    fn owned_host_routes(&self, mut installed: HostRoutes) -> HostRoutes {
        let ports = self.access.values().filter_map(|name| Links::index(name).ok());
        let ports: BTreeSet<u32> = ports.collect();
        // Include routes on interfaces that are not ports now: they would shadow the pool route.
        let groups = lock(&self.groups);
        installed.retain(|net, route| {
            if ports.contains(&route.interface) {
                return true;
            }
            let IpAddr::V4(to) = net.addr() else { return false };
            groups.values().flat_map(|group| &group.pools).any(|pool| contains(pool, to))
        });
        installed
    }
}

/// Returns the largest PPPoE payload for a port MTU.
fn pppoe_mtu(link: u16, vlans: Vlans) -> u16 {
    let tag = if vlans.inner == 0 { 0 } else { TAG_BYTES };
    link.saturating_sub(PPPOE_BYTES + tag)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inner_tag_reduces_the_mtu() {
        assert_eq!(pppoe_mtu(1508, Vlans { outer: 100, inner: 0 }), 1500);
        assert_eq!(pppoe_mtu(1508, Vlans { outer: 100, inner: 200 }), 1496);
    }
}
