//! Routes of last resort for the public CGNAT networks.
//!
//! Hairpinned packets and reassembled fragments are translated as they leave the core port, so they need a route there
//! even on a node without a default route. These routes are in the table `default`, which the kernel consults after
//! `main` and which routing daemons do not announce. Their next hop does not exist: `core_egress` translates a packet, sends it
//! to a group on another node, or drops it.

use crate::error::DataplaneError;
use crate::routing::pools::{DUMMY, ROUTE_PROTOCOL, Routes, route_key, via_onlink};
use crate::routing::uplinks::HAIRPIN_TABLE;
use crate::sys::rtnl::{dump_routes, failed, ignore_missing};
use netlink_packet_route::neighbour::NeighbourMessage;
use netlink_packet_route::route::RouteMessage;
use rtnetlink::{NeighbourMessageBuilder, RouteMessageBuilder};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

/// The next hop's address, which `is_hairpin_hop` in `bpf/core.h` recognises.
pub(crate) const HOP_MAC: [u8; 6] = [2, 0, 0, 0, 0, 0];

impl Routes {
    /// Routes exactly these networks, each a prefix length and an address, to the core interface.
    pub(crate) async fn put_hairpin(
        &self,
        networks: &BTreeSet<(u8, Ipv4Addr)>,
        core: u32,
    ) -> Result<(), DataplaneError> {
        let listed = dump_routes(&self.handle, in_hairpin_table().build()).await?;
        let installed = listed.iter().filter_map(route_key).filter(|key| key.interface == core);
        let installed: BTreeSet<_> = installed.map(|key| (key.prefix_len, key.network)).collect();
        let refused = |e| failed("route the public CGNAT networks".to_owned(), &e);
        for &(len, network) in installed.difference(networks) {
            let deleted = self.handle.route().del(route(network, len, core)).execute().await;
            ignore_missing(deleted).map_err(refused)?;
        }
        let hop = next_hop_entry(core, DUMMY.into());
        if networks.is_empty() {
            if !installed.is_empty() {
                let deleted = self.handle.neighbour().del(hop).execute().await;
                ignore_missing(deleted).map_err(refused)?;
            }
            return Ok(());
        }
        self.handle.neighbour().replace(hop).execute().await.map_err(refused)?;
        for &(len, network) in networks.difference(&installed) {
            let message = route(network, len, core);
            self.handle.route().replace(message).execute().await.map_err(refused)?;
        }
        Ok(())
    }
}

/// Returns the permanent neighbour entry that gives a next hop on the core interface the address [`HOP_MAC`].
pub(crate) fn next_hop_entry(core: u32, next_hop: IpAddr) -> NeighbourMessage {
    NeighbourMessageBuilder::new()
        .ifindex(core)
        .destination(next_hop)
        .link_layer_address(&HOP_MAC)
        .build()
}

/// Starts a message about our routes in [`HAIRPIN_TABLE`].
fn in_hairpin_table() -> RouteMessageBuilder<Ipv4Addr> {
    RouteMessageBuilder::<Ipv4Addr>::new_static().table_id(HAIRPIN_TABLE).protocol(ROUTE_PROTOCOL)
}

/// Returns the route of one public network.
fn route(network: Ipv4Addr, prefix_len: u8, core: u32) -> RouteMessage {
    let message = in_hairpin_table().destination_prefix(network, prefix_len).output_interface(core);
    via_onlink(message, DUMMY).build()
}
