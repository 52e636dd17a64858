//! Keeps the host routes of subscribers in sync with the session table.

use super::Kernel;
use crate::config::Drift;
use crate::diff::Difference;
use crate::error::DataplaneError;
use crate::interfaces::setup::Links;
use crate::routing::host_routes::{OwnRoute, OwnRoutes};
use crate::routing::pools::{contains, source_of};
use crate::session_table::{Placed, Step};
use crate::sys::mutex::lock;
use model::{PortId, Vlans};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use tracing::warn;

/// PPPoE header and PPP protocol field, in octets. RFC 2516 §4.
const PPPOE_OCTETS: u16 = 8;
/// An inner VLAN tag, in octets; the outer one is beyond the MTU.
const TAG_OCTETS: u16 = 4;
/// Every host takes packets of so many octets (RFC 791 §3.1); one that asks for less would make much work of each.
const MTU_MIN: u16 = 576;

impl Kernel {
    /// Returns the routes that these sessions need.
    fn own_routes<'a>(&self, sessions: impl Iterator<Item = &'a Placed>) -> OwnRoutes {
        let groups = lock(&self.groups);
        let mut ports: BTreeMap<PortId, Option<(u32, u16)>> = BTreeMap::new();
        let mut routes = OwnRoutes::new();
        for Placed { entry, .. } in sessions {
            let Some((group, mtu)) = groups.get(&entry.group).zip(entry.mtu) else { continue };
            let around = group.pools.iter().filter(|pool| contains(pool, entry.address));
            let Some(pool) = around.max_by_key(|pool| pool.prefix_len) else { continue };
            let port = entry.attachment.port;
            let found = ports.entry(port).or_insert_with(|| self.port(port));
            let Some((interface, link)) = *found else { continue };
            let mtu = mtu.min(room(link, entry.attachment.vlans)).max(MTU_MIN);
            let next_hop = self.routes.next_hop(group);
            let source = source_of(group, pool);
            routes.insert(entry.address, OwnRoute { interface, mtu, next_hop, source });
        }
        routes
    }

    /// Index and MTU of an access port; another node may have agreed to more than this one can send.
    fn port(&self, PortId(port): PortId) -> Option<(u32, u16)> {
        let name = self.access.get(&port)?;
        Some((Links::index(name).ok()?, self.links.mtu(name)?))
    }

    /// Follows a batch of changes. What the kernel refuses is left to the reconciler: the route to the pool leads there
    /// too.
    pub(crate) async fn change_own_routes(&self, old: &OwnRoutes, new: &OwnRoutes) {
        if let Err(error) = self.routes.change_own(old, new).await {
            warn!(%error, "the kernel did not take every route to a single subscriber");
        }
    }

    /// Returns the routes that a batch touches, before and after.
    pub(crate) fn touched_routes(&self, steps: &[Step]) -> (OwnRoutes, OwnRoutes) {
        let old = self.own_routes(steps.iter().filter_map(|step| step.before.as_ref()));
        (old, self.own_routes(steps.iter().filter_map(|step| step.after.as_ref())))
    }

    /// Makes these routes what they should be, and returns how they differed.
    pub(crate) async fn repair_own_routes(&self, there: OwnRoutes) -> Drift {
        let placed: Vec<Placed> = lock(&self.table).iter().copied().collect();
        let (held, wanted) = (self.held_own_routes(there), self.own_routes(placed.iter()));
        let mut drift = Drift::default();
        Difference::between(&held, &wanted).count(&mut drift);
        self.change_own_routes(&held, &wanted).await;
        drift
    }

    /// Removes them all.
    pub(crate) async fn remove_own_routes(&self) -> Result<(), DataplaneError> {
        let (_, there) = self.routes.there().await?;
        let held = self.held_own_routes(there);
        self.routes.change_own(&held, &OwnRoutes::new()).await
    }

    fn held_own_routes(&self, mut held: OwnRoutes) -> OwnRoutes {
        let ports = self.access.values().filter_map(|name| Links::index(name).ok());
        let ports: BTreeSet<u32> = ports.collect();
        // One to a subscriber on a port that is none any more would go before the route to its pool.
        let groups = lock(&self.groups);
        let is_subscriber = |address: Ipv4Addr| {
            groups.values().flat_map(|group| &group.pools).any(|pool| contains(pool, address))
        };
        held.retain(|address, route| ports.contains(&route.interface) || is_subscriber(*address));
        held
    }
}

/// Returns what PPPoE leaves of the MTU of a port.
fn room(link: u16, vlans: Vlans) -> u16 {
    let tag = if vlans.inner == 0 { 0 } else { TAG_OCTETS };
    link.saturating_sub(PPPOE_OCTETS + tag)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inner_tag_takes_its_room_from_the_port() {
        assert_eq!(room(1508, Vlans { outer: 100, inner: 0 }), 1500);
        assert_eq!(room(1508, Vlans { outer: 100, inner: 200 }), 1496);
    }
}
