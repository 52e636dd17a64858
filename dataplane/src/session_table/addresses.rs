//! Finds the session that has an address, of either IP version and also in a routed network.

use super::IndexedSession;
use model::{GroupId, Ipv6Net, PortId};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

/// Where a session is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Holder {
    pub(crate) group: GroupId,
    pub(crate) port: PortId,
}

impl From<&IndexedSession> for Holder {
    fn from(session: &IndexedSession) -> Self {
        Self { group: session.entry.group, port: session.entry.attachment.port }
    }
}

/// The prefixes of some sessions. They do not overlap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Addresses(BTreeMap<Ipv6Net, Holder>);

/// Returns an address as session prefixes have it: IPv4 in its mapped form.
pub(crate) fn mapped(address: IpAddr) -> Ipv6Addr {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped(),
        IpAddr::V6(address) => address,
    }
}

impl Addresses {
    pub(crate) fn of(sessions: &[IndexedSession]) -> Self {
        let mut holders = Vec::new();
        for session in sessions {
            let holder = Holder::from(session);
            holders.extend(session.entry.networks6.iter().map(|net| (net, holder)));
            holders.push((Ipv6Net::host(session.entry.address.to_ipv6_mapped()), holder));
        }
        Self(holders.into_iter().collect())
    }

    pub(crate) fn holder(&self, address: IpAddr) -> Option<Holder> {
        let address = mapped(address);
        let (net, holder) = self.0.range(..=Ipv6Net::host(address)).next_back()?;
        if net.contains(address) { Some(*holder) } else { None }
    }
}
