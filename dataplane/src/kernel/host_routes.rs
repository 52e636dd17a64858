//! Keeps the host routes of subscribers in sync with the session table.

use super::Kernel;
use crate::config::Drift;
use crate::diff::Difference;
use crate::error::DataplaneError;
use crate::interfaces::setup::Links;
use crate::routing::host_routes::{HostRoute, HostRoutes};
use crate::routing::pools::{contains, source_of};
use crate::session_table::{IndexedSession, Step};
use crate::sys::mutex::lock;
use model::{PortId, Vlans};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use tracing::warn;

/// PPPoE header and PPP protocol field, in bytes. RFC 2516 §4.
const PPPOE_BYTES: u16 = 8;
/// Size of an inner VLAN tag. The outer tag does not count towards the MTU.
const TAG_BYTES: u16 = 4;
/// Minimum MTU. Every host accepts packets of this size (RFC 791 §3.1), and less would cause heavy fragmentation.
const MTU_MIN: u16 = 576;

impl Kernel {
    /// Returns the routes that these sessions need.
    fn host_routes<'a>(&self, sessions: impl Iterator<Item = &'a IndexedSession>) -> HostRoutes {
        let groups = lock(&self.groups);
        let mut ports: BTreeMap<PortId, Option<(u32, u16)>> = BTreeMap::new();
        let mut routes = HostRoutes::new();
        for IndexedSession { entry, .. } in sessions {
            let Some((group, mtu)) = groups.get(&entry.group).zip(entry.mtu) else { continue };
            let covering = group.pools.iter().filter(|pool| contains(pool, entry.address));
            let Some(pool) = covering.max_by_key(|pool| pool.prefix_len) else { continue };
            let port = entry.attachment.port;
            let found = ports.entry(port).or_insert_with(|| self.port(port));
            let Some((interface, link)) = *found else { continue };
            let mtu = mtu.min(pppoe_mtu(link, entry.attachment.vlans)).max(MTU_MIN);
            let next_hop = self.routes.next_hop(group);
            let source = source_of(group, pool);
            routes.insert(entry.address, HostRoute { interface, mtu, next_hop, source });
        }
        routes
    }

    /// Returns the ifindex and MTU of an access port. Another node may have negotiated more than this one can send.
    fn port(&self, PortId(port): PortId) -> Option<(u32, u16)> {
        let name = self.access.get(&port)?;
        Some((Links::index(name).ok()?, self.links.mtu(name)?))
    }

    /// Applies a batch of route changes. Failures are left to the reconciler; the pool route still reaches the
    /// subscriber.
    pub(crate) async fn change_host_routes(&self, old: &HostRoutes, new: &HostRoutes) {
        if let Err(error) = self.routes.change_host_routes(old, new).await {
            warn!(%error, "cannot update all subscriber host routes");
        }
    }

    /// Returns the routes that a batch touches, before and after.
    pub(crate) fn touched_routes(&self, steps: &[Step]) -> (HostRoutes, HostRoutes) {
        let old = self.host_routes(steps.iter().filter_map(|step| step.before.as_ref()));
        (old, self.host_routes(steps.iter().filter_map(|step| step.after.as_ref())))
    }

    /// Repairs the host routes, given those in the kernel, and returns the drift.
    pub(crate) async fn repair_host_routes(&self, installed: HostRoutes) -> Drift {
        let placed: Vec<IndexedSession> = lock(&self.table).iter().copied().collect();
        let (installed, wanted) =
            (self.owned_host_routes(installed), self.host_routes(placed.iter()));
        let mut drift = Drift::default();
        Difference::between(&installed, &wanted).count(&mut drift);
        self.change_host_routes(&installed, &wanted).await;
        drift
    }

    /// Removes all host routes.
    pub(crate) async fn remove_host_routes(&self) -> Result<(), DataplaneError> {
        let (_, installed) = self.routes.list().await?;
        let installed = self.owned_host_routes(installed);
        self.routes.change_host_routes(&installed, &HostRoutes::new()).await
    }

    fn owned_host_routes(&self, mut installed: HostRoutes) -> HostRoutes {
        let ports = self.access.values().filter_map(|name| Links::index(name).ok());
        let ports: BTreeSet<u32> = ports.collect();
        // Include routes on interfaces that are not ports now: they would shadow the pool route.
        let groups = lock(&self.groups);
        let is_subscriber = |address: Ipv4Addr| {
            groups.values().flat_map(|group| &group.pools).any(|pool| contains(pool, address))
        };
        installed
            .retain(|address, route| ports.contains(&route.interface) || is_subscriber(*address));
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
