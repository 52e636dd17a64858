//! Connects the PPP links to the transports that carry them.

use super::{Engine, Shared, Wire};
use crate::subscribers::access::carrier::{Carrier, LinkId};
use crate::subscribers::access::ppp::{Notice, PppLinks};
use crate::subscribers::access::pppoe::PppoeAccess;
use model::{Group, Tick};
use raft_store::State;

/// The PPP links of a group, and their transports.
pub(super) struct PppAccess {
    pub(super) links: PppLinks,
    pub(super) pppoe: PppoeAccess,
}

impl PppAccess {
    pub(super) fn new(group: &Group, state: &State, shared: &Shared, now: Tick) -> Self {
        let links = PppLinks::new(group, state, shared.clone(), now);
        Self { links, pppoe: PppoeAccess::new(group, state, shared) }
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        self.links.deadline().into_iter().chain(self.pppoe.deadline()).min()
    }
}

impl Engine {
    /// Calls `handle` if the group serves PPP, then tells the transports what has become of their links.
    pub(super) fn with_ppp(&mut self, handle: impl FnOnce(&mut PppAccess, &mut Wire)) {
        let Some(ppp) = &mut self.ppp else { return };
        handle(ppp, &mut self.wire);
        for notice in ppp.links.take_notices() {
            match notice {
                Notice::Established(LinkId::Pppoe { sid }) => ppp.pppoe.on_established(sid),
                Notice::Closed(Carrier::Pppoe { to, s_tag, sid }) => {
                    ppp.pppoe.on_closed(&mut self.wire, to, s_tag, sid);
                }
                #[cfg(test)]
                Notice::Closed(Carrier::Bare { .. }) => {}
            }
        }
    }
}
