//! DHCP relay agents in front of routed subscribers.

use crate::{Attachment, Line, MacAddr, Pool, Session, SessionKind};
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;

/// A DHCP relay agent on a router in front of subscribers. RFC 2131 §4.1.
///
/// `giaddr` can be spoofed, so the relay is identified by its attachment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relay {
    /// The relay's access line.
    pub line: Line,
    /// The relay's MAC address. If unset, any host on the line is accepted.
    pub mac: Option<MacAddr>,
}

impl Relay {
    /// Whether frames from this attachment belong to the relay.
    #[must_use]
    pub fn admits(&self, attachment: &Attachment) -> bool {
        self.line == attachment.line() && self.mac.is_none_or(|mac| mac == attachment.mac)
    }
}

impl Pool {
    /// Returns the access types that get addresses from the pool.
    pub fn services(&self) -> impl Iterator<Item = crate::GroupService> + use<> {
        let pppoe = if self.options.has_pppoe { Some(crate::GroupService::Pppoe) } else { None };
        std::iter::once(self.service).chain(pppoe)
    }

    /// Whether the pool has addresses for this group and access type.
    #[must_use]
    pub fn serves(&self, (group, service): (crate::GroupId, crate::GroupService)) -> bool {
        self.group == group && self.services().any(|own| own == service)
    }

    /// Whether the pool's subscribers are behind routers.
    #[must_use]
    pub fn is_routed(&self) -> bool {
        !self.relays.is_empty()
    }

    /// Returns the gateway address if it belongs to the cluster and not to a downstream router.
    #[must_use]
    pub fn own_gateway(&self) -> Option<Ipv4Addr> {
        if self.is_routed() { None } else { Some(self.gateway) }
    }
}

impl Session {
    /// Returns the session's layer 2 neighbour: the subscriber itself, or the router in front of it.
    #[must_use]
    pub fn station(&self) -> Attachment {
        let router = match &self.kind {
            SessionKind::Dhcp(lease) => lease.router,
            SessionKind::Ppp(_) | SessionKind::Static(_) => None,
        };
        Attachment { mac: router.unwrap_or(self.attachment.mac), ..self.attachment }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PortId, Vlans};

    #[test]
    fn relay_is_matched_by_line_and_optional_mac_address() {
        let mac = MacAddr([2, 0, 0, 0, 0, 9]);
        let line = Line { port: PortId(1), vlans: Vlans { outer: 200, inner: 0 } };
        let attachment = Attachment { port: line.port, vlans: line.vlans, mac };
        let other_mac = Attachment { mac: MacAddr([2, 0, 0, 0, 0, 8]), ..attachment };
        let other_line = Attachment { vlans: Vlans::NONE, ..attachment };
        for (mac, want) in [(Some(mac), [true, false, false]), (None, [true, true, false])] {
            let relay = Relay { line, mac };
            assert_eq!(
                [attachment, other_mac, other_line].map(|p| relay.admits(&p)),
                want,
                "{relay:?}"
            );
        }
    }
}
