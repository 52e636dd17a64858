//! The shared limits of the site, and the manual's rule for a session's limit. This file uses nothing of the product.

use crate::step::{Rates, SUBSCRIBERS};

/// The guaranteed rates of the plans gold and small, and those in a Mikrotik-Rate-Limit.
pub(crate) const PLAN_MINIMUM: Rates = [3, 2];
pub(crate) const RADIUS_MINIMUM: Rates = [15, 12];

/// A value of Tandem-Limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Named {
    Tower,
    /// It exists only with [`Limits::has_spare`].
    Spare,
    Withdrawn,
}

impl Named {
    pub(crate) fn text(self) -> &'static str {
        ["tower", "spare", "-"][self as usize]
    }
}

/// Whether a limit lists each subscriber.
pub(crate) type Listed = [bool; SUBSCRIBERS];

/// The members of the limits, each of which is named after its key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Limits {
    pub(crate) has_spare: bool,
    pub(crate) usernames: Listed,
    pub(crate) macs: Listed,
    /// The pools that are on request, and the first of the routed networks.
    pub(crate) has_networks: bool,
    pub(crate) circuit_ids: Listed,
    pub(crate) vlans: Listed,
    pub(crate) has_port: bool,
}

/// The attributes of a session that a limit can match.
pub(crate) struct Identity {
    pub(crate) named: Option<Named>,
    pub(crate) has_username: bool,
    pub(crate) has_listed_network: bool,
    /// Only an L2TP call has a circuit ID here, and it has no MAC address, VLAN or port.
    pub(crate) is_tunnelled: bool,
}

impl Limits {
    /// Returns whether RADIUS may use this name.
    pub(crate) fn knows(&self, named: Named) -> bool {
        named != Named::Spare || self.has_spare
    }

    /// Returns the limit of subscriber `i`.
    pub(crate) fn of(&self, i: usize, session: &Identity) -> Option<&'static str> {
        let rules = [
            ("tower", session.named == Some(Named::Tower)),
            ("spare", session.named == Some(Named::Spare) && self.has_spare),
            ("usernames", self.usernames[i] && session.has_username),
            ("macs", self.macs[i] && !session.is_tunnelled),
            ("networks", self.has_networks && session.has_listed_network),
            ("circuit_ids", self.circuit_ids[i] && session.is_tunnelled),
            ("vlans", self.vlans[i] && !session.is_tunnelled),
            ("ports", self.has_port && !session.is_tunnelled),
        ];
        rules.into_iter().find_map(|(name, applies)| applies.then_some(name))
    }
}
