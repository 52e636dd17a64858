//! The frames that make subscribers and the core router answer, and the choice of the subscribers.

use context::probe_results::NextHop;
use ether::{Arp, ArpOperation, Frame, ethertype};
use model::{Attachment, Group, GroupId, MacAddr, PortId, Session, SessionKind, Vlans};
use ppp::wire::{self, code, protocol};
use raft_store::State;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Outer VLANs that are probed in a round, and further subscribers that are asked.
const PER_ROUND: usize = 8;
/// The sender of a standby's ARP requests. No host assigns itself this address (RFC 3927 §2.1). With 0.0.0.0, a host that is
/// checking its own address would see a conflict (RFC 5227 §2.1.1).
const STANDBY_ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 0, 1);

fn first_in(port: PortId, outer: u16) -> Attachment {
    Attachment { port, vlans: Vlans { outer, inner: 0 }, mac: MacAddr::default() }
}

/// Returns a group's sessions in an outer VLAN of a port.
pub(super) fn in_vlan(
    state: &State,
    group: GroupId,
    port: PortId,
    outer: u16,
) -> impl Iterator<Item = &Arc<Session>> {
    let from = state.sessions_from(group, first_in(port, outer));
    from.take_while(move |session| session.attachment.vlans.outer == outer)
}

/// Counts a group's sessions on a port. It stops at `limit`, because the lease thread must not walk through them all.
pub(super) fn count_sessions(state: &State, group: GroupId, port: PortId, limit: usize) -> usize {
    state.sessions_from(group, first_in(port, 0)).take(limit).count()
}

/// Goes through a port's outer VLANs and sessions, a few in each round.
pub(super) struct Rotation {
    outer: u16,
    session: Attachment,
}

type Sessions<'a> = Vec<&'a Arc<Session>>;

impl Rotation {
    pub(super) fn new(port: PortId) -> Self {
        Self { outer: 0, session: first_in(port, 0) }
    }

    /// Returns the first session of each of the next outer VLANs, and some others.
    pub(super) fn next<'a>(
        &mut self,
        state: &'a State,
        group: GroupId,
    ) -> (Sessions<'a>, Sessions<'a>) {
        let port = self.session.port;
        let from = |outer| state.sessions_from(group, first_in(port, outer)).next();
        // After the last VLAN, the rotation starts again at the first.
        let start = from(self.outer).or_else(|| from(0));
        let firsts: Sessions<'a> =
            std::iter::successors(start, |session| from(session.attachment.vlans.outer + 1))
                .take(PER_ROUND)
                .collect();
        self.outer = firsts.last().map_or(0, |last| last.attachment.vlans.outer + 1);

        // One session more than is asked shows where the next round continues.
        let mut further: Sessions<'a> =
            state.sessions_from(group, self.session).take(PER_ROUND + 1).collect();
        self.session = further.get(PER_ROUND).map_or(first_in(port, 0), |next| next.attachment);
        further.truncate(PER_ROUND);
        further.retain(|session| firsts.iter().all(|first| first.id != session.id));
        (firsts, further)
    }
}

fn arp_request(sender_mac: MacAddr, sender_ip: Ipv4Addr, target_ip: Ipv4Addr) -> Vec<u8> {
    let operation = ArpOperation::Request;
    let target_mac = MacAddr::default();
    Arp { operation, sender_mac, sender_ip, target_mac, target_ip }.emit().to_vec()
}

/// Returns an LCP Echo-Request or ARP request from the gateway, or an ARP request from a standby's `own_mac`. `None` if the
/// subscriber cannot be asked: it is behind a router, or would ignore a standby's echo.
pub(super) fn to_subscriber(
    state: &State,
    group: &Group,
    session: &Session,
    own_mac: Option<MacAddr>,
    s_tag: bool,
) -> Option<Vec<u8>> {
    let Attachment { mac: dst, vlans, .. } = session.attachment;
    let src = own_mac.unwrap_or(group.virtual_mac());
    let (ethertype, payload) = match &session.kind {
        SessionKind::Ppp(link) if own_mac.is_none() => {
            let sid = session.kind.pppoe_sid()?;
            let magic = link.local_magic.to_be_bytes();
            let echo = wire::frame(protocol::LCP, code::ECHO_REQUEST, 0, &magic);
            (ethertype::PPPOE_SESSION, pppoe::emit_session(sid, &echo))
        }
        SessionKind::Dhcp(_) | SessionKind::Static(_) if session.station().mac == dst => {
            let gateway = state.pool(&session.pool)?.own_gateway()?;
            let sender = if own_mac.is_some() { STANDBY_ADDRESS } else { gateway };
            (ethertype::ARP, arp_request(src, sender, session.address))
        }
        SessionKind::Ppp(_) | SessionKind::Dhcp(_) | SessionKind::Static(_) => return None,
    };
    Some(Frame { dst, src, vlans, s_tag, ethertype, payload: &payload }.emit())
}

/// Returns an ARP request for the core router.
pub(super) fn to_router(src: MacAddr, hop: NextHop) -> Vec<u8> {
    let dst = MacAddr::BROADCAST;
    let payload = &arp_request(src, hop.own, hop.router);
    Frame { dst, src, vlans: Vlans::NONE, s_tag: false, ethertype: ethertype::ARP, payload }.emit()
}
