//! Network protocols (IPv4, IPv6) of a PPP session and their parameters.

use crate::automaton::Automaton;
use crate::fsm::State;
use crate::ipcp::Addresses;
use crate::ipv6cp;
use model::link_local;
use std::net::Ipv6Addr;

/// The interface identifiers of a link, RFC 5072 §4.1: the lower halves of both link-local addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InterfaceIds {
    /// Ours, not 0. All sessions of a cluster may share one.
    pub local: u64,
    /// The subscriber's. In a grant, the identifier to suggest if the peer's is missing or equals ours.
    pub peer: u64,
}

impl InterfaceIds {
    /// Our link-local address.
    #[must_use]
    pub fn local_address(self) -> Ipv6Addr {
        link_local(self.local)
    }
}

/// The network protocols granted to a session, with their parameters.
///
/// To resume a session, pass its grant with the interface identifiers from the last
/// [`Action::Networks`](crate::Action::Networks).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Networks {
    /// `None`: IPv6 only.
    pub ipv4: Option<Addresses>,
    /// `None`: IPv4 only.
    pub ipv6: Option<InterfaceIds>,
}

impl From<Addresses> for Networks {
    fn from(addresses: Addresses) -> Self {
        Self { ipv4: Some(addresses), ipv6: None }
    }
}

/// The network protocols that are open.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpenNetworks {
    /// Whether IPCP is open.
    pub ipv4: bool,
    /// The identifiers that IPv6CP agreed on, `None` while it is not open.
    pub ipv6: Option<InterfaceIds>,
}

impl OpenNetworks {
    /// Returns the updated state. An open protocol that is renegotiating still counts as open, since the subscriber
    /// keeps its addresses.
    pub(crate) fn updated(self, ipcp: State, ipv6cp: &Automaton<ipv6cp::Options>) -> Self {
        let ipv6 = if ipv6cp.state() == State::Opened {
            Some(ipv6cp.options.ids())
        } else if ipv6cp.state().is_alive() {
            self.ipv6
        } else {
            None
        };
        let ipv4 = ipcp == State::Opened || (self.ipv4 && ipcp.is_alive());
        Self { ipv4, ipv6 }
    }
}
