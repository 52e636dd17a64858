//! Routes to single subscribers: to those whose link carries packets of another size than the route to their pool says.

use crate::diff::Difference;
use crate::error::DataplaneError;
use crate::routing::pools::{Routes, by, locked_mtu, place_of};
use crate::sys::rtnl::{absent_is_fine, failed};
use futures::future::join_all;
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteMessage, RouteMetric, RouteProtocol, RouteScope,
};
use rtnetlink::RouteMessageBuilder;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// As of routes that the kernel makes by itself: most routing daemons announce the routes to pools and not these.
pub(crate) const PROTOCOL: RouteProtocol = RouteProtocol::Kernel;
/// Prefix length of a single address.
const HOST_LEN: u8 = 32;
/// Changes that are asked for before their answers are read.
const AT_ONCE: usize = 64;
/// What the route to a subscriber says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OwnRoute {
    /// Index of the access port.
    pub(crate) interface: u32,
    /// Largest packet, in octets.
    pub(crate) mtu: u16,
    /// As that of the route to the pool; a former version set none.
    pub(crate) next_hop: Ipv4Addr,
    /// Where ICMP errors of the kernel come from.
    pub(crate) source: Option<Ipv4Addr>,
}

/// Routes by the address of the subscriber.
pub(crate) type OwnRoutes = BTreeMap<Ipv4Addr, OwnRoute>;

impl Routes {
    /// Brings routes from `old` to `new`. Returns the first refusal, after everything was tried.
    pub(crate) async fn change_own(
        &self,
        old: &OwnRoutes,
        new: &OwnRoutes,
    ) -> Result<(), DataplaneError> {
        let Difference { stale, wrong } = Difference::between(old, new);
        let mut done = Ok(());
        for part in stale.chunks(AT_ONCE) {
            let asked: Vec<_> = part
                .iter()
                .map(|address| to(*address).scope(RouteScope::NoWhere).build())
                .map(|message| self.handle.route().del(message).execute())
                .collect();
            for deleted in join_all(asked).await {
                done = done.and(absent_is_fine(deleted));
            }
        }
        for part in wrong.chunks(AT_ONCE) {
            let messages = part.iter().map(|(address, route, _)| route.message(*address));
            let asked: Vec<_> = messages
                .map(|message| self.handle.route().add(message).replace().execute())
                .collect();
            for added in join_all(asked).await {
                done = done.and(added);
            }
        }
        done.map_err(|e| failed("change the route to a subscriber".to_owned(), &e))
    }
}

impl OwnRoute {
    fn message(&self, address: Ipv4Addr) -> RouteMessage {
        let mut message = by(to(address).output_interface(self.interface), self.next_hop).build();
        let source = self.source.map(|source| RouteAttribute::PrefSource(source.into()));
        message.attributes.extend(source);
        message.attributes.push(locked_mtu(self.mtu));
        message
    }
}

fn to(address: Ipv4Addr) -> RouteMessageBuilder<Ipv4Addr> {
    RouteMessageBuilder::<Ipv4Addr>::new().destination_prefix(address, HOST_LEN).protocol(PROTOCOL)
}

/// Returns the route of a message; those that the kernel makes by itself have no MTU.
pub(crate) fn own(message: &RouteMessage) -> Option<(Ipv4Addr, OwnRoute)> {
    let (address, len, interface, _) = place_of(message)?;
    if message.header.protocol != PROTOCOL || len != HOST_LEN {
        return None;
    }
    let (mut mtu, mut next_hop, mut source) = (None, Ipv4Addr::UNSPECIFIED, None);
    for attribute in &message.attributes {
        if let RouteAttribute::PrefSource(RouteAddress::Inet(address)) = attribute {
            source = Some(*address);
        } else if let RouteAttribute::Gateway(RouteAddress::Inet(address)) = attribute {
            next_hop = *address;
        } else if let RouteAttribute::Metrics(metrics) = attribute {
            mtu = metrics.iter().find_map(octets);
        }
    }
    Some((address, OwnRoute { interface, mtu: mtu?, next_hop, source }))
}

fn octets(metric: &RouteMetric) -> Option<u16> {
    let RouteMetric::Mtu(mtu) = metric else { return None };
    u16::try_from(*mtu).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_is_read_as_it_was_written_and_those_of_the_kernel_are_not_ours() {
        let address = Ipv4Addr::new(100, 64, 0, 9);
        for source in [Some(Ipv4Addr::new(100, 64, 0, 1)), None] {
            let next_hop = Ipv4Addr::new(192, 0, 2, 1);
            let route = OwnRoute { interface: 7, mtu: 1400, next_hop, source };
            assert_eq!(own(&route.message(address)), Some((address, route)));
        }
        assert_eq!(own(&to(address).output_interface(7).build()), None);
    }
}
