//! Connects the PPP links to the transports that carry them.

use super::{Engine, Shared, Wire};
use crate::access::carrier::{Carrier, LinkId};
use crate::access::ipv6::SubscriberPacket;
use crate::access::l2tp::L2tpAccess;
use crate::access::ppp::{Notice, PppLinks};
use crate::access::pppoe::PppoeAccess;
use model::{Epoch, Group, GroupId, Tick};
use raft_store::State;
use std::net::SocketAddr;

/// The PPP links of a group, and their transports.
pub(super) struct PppAccess {
    pub(super) links: PppLinks,
    pub(super) pppoe: PppoeAccess,
    l2tp: Option<L2tpAccess>,
    epoch: Epoch,
}

impl PppAccess {
    pub(super) fn new(group: &Group, state: &State, shared: &Shared, now: Tick) -> Self {
        let links = PppLinks::new(group, state, shared.clone(), now);
        Self {
            links,
            epoch: group.epoch,
            pppoe: PppoeAccess::new(group, state, shared),
            l2tp: L2tpAccess::new(group, state, shared),
        }
    }

    /// Continues the timers and tunnels of the engine with the former settings, unless another node was active since.
    pub(super) fn succeed(&mut self, former: Self, group: GroupId, state: &State) {
        if former.epoch == self.epoch {
            self.links.succeed(former.links);
            if let Some(l2tp) = &mut self.l2tp
                && let Some(former) = former.l2tp
            {
                l2tp.succeed(former, group, state);
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        let l2tp = self.l2tp.as_ref().map(L2tpAccess::deadline);
        [self.links.deadline(), self.pppoe.deadline(), l2tp].into_iter().flatten().min()
    }
}

impl Engine {
    /// Handles a UDP datagram for the L2TP endpoint.
    pub fn on_datagram(&mut self, from: SocketAddr, datagram: &[u8], state: &State, now: Tick) {
        self.with_l2tp(|l2tp, _, wire| {
            l2tp.on_time(wire, state, now);
            l2tp.on_datagram(from, datagram, now);
        });
        self.poll_tunnels(Some(from), state, now);
    }

    /// Carries out the tunnels' actions, and those that follow from them. `sender` is named if its datagram is refused.
    pub(super) fn poll_tunnels(&mut self, sender: Option<SocketAddr>, state: &State, now: Tick) {
        loop {
            let mut is_idle = true;
            let mut link_local = Vec::new();
            self.with_l2tp(|l2tp, links, wire| {
                for action in l2tp.poll(links, wire, state, now) {
                    is_idle = false;
                    if let Some(packet) = l2tp.act(links, wire, (action, sender), state, now) {
                        link_local.push(packet);
                    }
                }
            });

            // Neighbour discovery and DHCPv6 from the calls. The replies are sent in the next round.
            for (call, packet) in link_local {
                let session = state.session_by_link(self.wire.group, LinkId::L2tp(call));
                if let Some(ipv6) = &mut self.ipv6
                    && let Some(session) = session
                    && let Some(incoming) = SubscriberPacket::of_link(session, &packet)
                {
                    ipv6.on_packet(&mut self.wire, &incoming, state, now);
                } else {
                    self.counters.add("ipv6_drop", "no_session");
                }
            }
            if is_idle {
                return;
            }
        }
    }

    /// Like [`Self::with_ppp`], if the group has or may have tunnels.
    pub(super) fn with_l2tp(
        &mut self,
        handle: impl FnOnce(&mut L2tpAccess, &mut PppLinks, &mut Wire),
    ) {
        self.with_ppp(|ppp, wire| {
            if let Some(l2tp) = &mut ppp.l2tp {
                handle(l2tp, &mut ppp.links, wire);
            }
        });
    }

    /// Calls `handle` if the group serves PPP, then tells the transports what has become of their links.
    pub(super) fn with_ppp(&mut self, handle: impl FnOnce(&mut PppAccess, &mut Wire)) {
        let Some(ppp) = &mut self.ppp else { return };
        handle(ppp, &mut self.wire);
        if let Some(l2tp) = &mut ppp.l2tp {
            // A link's last frames must precede its CDN.
            l2tp.send_frames(&mut self.wire);
        }
        for notice in ppp.links.take_notices() {
            match notice {
                Notice::Established(LinkId::Pppoe { sid }) => ppp.pppoe.on_established(sid),
                Notice::Closed(Carrier::Pppoe { to, s_tag, sid }) => {
                    ppp.pppoe.on_closed(&mut self.wire, to, s_tag, sid);
                }
                Notice::Established(LinkId::L2tp(call)) => {
                    if let Some(l2tp) = &mut ppp.l2tp {
                        l2tp.on_established(call);
                    }
                }
                Notice::Closed(Carrier::L2tp(call)) => {
                    if let Some(l2tp) = &mut ppp.l2tp {
                        l2tp.disconnect(call);
                    }
                }
                #[cfg(test)]
                Notice::Closed(Carrier::Bare { .. }) => {}
            }
        }
    }
}
