//! Reference model of a connection, by the manual. It does not depend on where the groups are active.

use super::{deciding_rule, translated};
use crate::cluster::Subscriber;
use crate::site::{BLOCK_PORTS, Tuple};
use model::firewall::{Firewall, Interface, Verdict};
use std::net::SocketAddr;

/// A connection's passage through one group.
#[derive(Clone, Debug)]
struct Leg {
    /// The interfaces by which the initiator's packets enter and leave.
    interfaces: [Interface; 2],
    /// These packets as the filter rules see them.
    packet: Tuple,
    is_blocked: bool,
}

impl Leg {
    fn is_accepted(&self, firewall: &Firewall) -> bool {
        deciding_rule(firewall, &self.interfaces, self.packet)
            .is_none_or(|rule| rule.verdict == Verdict::Pass)
    }
}

/// A connection that the rules have accepted.
#[derive(Clone, Debug)]
pub(super) struct Connection {
    pub(super) sent: Tuple,
    pub(super) arrives: Tuple,
    legs: Vec<Leg>,
}

/// Returns the destination of a packet after the NAT rules.
pub(super) fn destination(firewall: &Firewall, sent: Tuple) -> SocketAddr {
    let side = Subscriber::of(sent.from.ip()).map_or(Interface::Core, |_| Interface::Access);
    translated(firewall, &side, sent)
}

impl Connection {
    /// Returns the connection that a first packet opens, if any. Between two groups it passes the core.
    pub(super) fn open(firewall: &Firewall, sent: Tuple) -> Option<Self> {
        use Interface::{Access, Core};
        let inside = Tuple { to: destination(firewall, sent), ..sent };
        let [sender, receiver] = [inside.from, inside.to].map(|end| Subscriber::of(end.ip()));
        let block = |one: Option<Subscriber>| one?.block().filter(|_| sent.to.is_ipv4());
        let leg = |interfaces, packet| Leg { interfaces, packet, is_blocked: false };
        let (arrives, legs) = if sender.map(Subscriber::group) == receiver.map(Subscriber::group) {
            (inside, vec![sender.map(|_| leg([Access, Access], inside))?])
        } else if block(receiver).is_some() && inside == sent {
            return None;
        } else {
            let from = block(sender).map_or(sent.from, |block| {
                let port = block.first_port + sent.from.port() % BLOCK_PORTS;
                (block.public, if sent.has_ports() { port } else { 0 }).into()
            });
            let outside = Tuple { from, ..inside };
            let up = sender.map(|_| leg([Access, Core], inside));
            let down = receiver.map(|_| leg([Core, Access], outside));
            (outside, up.into_iter().chain(down).collect())
        };
        legs.iter().all(|leg| leg.is_accepted(firewall)).then_some(Self { sent, arrives, legs })
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.legs.iter().any(|leg| leg.is_blocked)
    }

    /// Whether new NAT rules end the connection, because they do not give it the translation that it has. They also
    /// apply to the initiator's packets of a blocked one.
    pub(super) fn is_ended_by(&self, firewall: &Firewall) -> bool {
        (self.arrives.to != self.sent.to || self.is_blocked())
            && self.arrives.to != destination(firewall, self.sent)
    }

    /// Follows new filter rules. They block an open connection only if `refiltered` is at one of its ends.
    pub(super) fn follow(&mut self, firewall: &Firewall, refiltered: Option<Subscriber>) {
        for leg in &mut self.legs {
            let ends = [leg.packet.from, leg.packet.to].map(|end| Subscriber::of(end.ip()));
            if leg.is_blocked || (refiltered.is_some() && ends.contains(&refiltered)) {
                leg.is_blocked = !leg.is_accepted(firewall);
            }
        }
    }
}
