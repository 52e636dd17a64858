use super::dhcp::{DhcpAccess, Returning, Waking};
use super::ipv6::{self, Ipv6Access, SubscriberPacket, Waking6};
use super::login::{LoginId, LoginOutcome, LoginRequest};
use super::pppoe::PppoeAccess;
use super::refused::RefusedList;
use super::statics::StaticAccess;
use crate::peer::counts::Echo;
use crate::subscribers::pending_hosts::WaitingList;
use crate::subscribers::proposer::OpOutcome;
use dataplane::UnknownSource;
use ether::{Arp, ArpOperation, Frame, Udp4, ethertype};
use model::{
    Attachment, Group, GroupId, GroupService, MacAddr, Pool, PortId, Session, SessionId,
    SessionKind, Tick, UnixMs, Vlans,
};
use raft_store::{Change, ChangeBatch, OpReply, SessionOp, State};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};

/// What the driver is to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a frame on an access port.
    Send {
        /// The port.
        port: PortId,
        /// Whole Ethernet frame.
        frame: Vec<u8>,
    },
    /// Propose a session change; its outcome comes back with `pending`.
    Propose {
        /// Names what waits for it.
        pending: Pending,
        /// The change.
        op: SessionOp,
    },
    /// Ask a RADIUS server; its answer comes back with `id`.
    Login {
        /// Names the question.
        id: LoginId,
        /// The question.
        request: Box<LoginRequest>,
    },
    /// Nobody waits for this answer any more.
    ForgetLogin(LoginId),
}

/// What waits for the outcome of a session change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pending {
    /// A PPPoE link that wants its address.
    PppoeUp {
        /// Its SESSION_ID.
        sid: u16,
    },
    /// A DHCP request.
    Dhcp {
        /// The pool whose server asked.
        pool: String,
        /// Its token.
        token: ::dhcp::Token,
        /// Outer TPID of the client's frames.
        s_tag: bool,
    },
    /// A DHCPv6 request.
    Dhcpv6 {
        /// The session that asked.
        session: SessionId,
        /// Its IPv6 pool.
        pool: String,
        /// Its token.
        token: ::dhcp::Token,
        /// Outer TPID of the client's frames.
        s_tag: bool,
    },
    /// The place of a static subscriber.
    StaticSeen {
        /// Its address.
        address: Ipv4Addr,
    },
    /// A host that has come by IPv6; its session shows in the log.
    Host {
        /// Where it is.
        at: Attachment,
    },
    /// The end of a PPPoE session whose link is gone.
    Down {
        /// The session.
        session: SessionId,
    },
    /// The successor of an IPoE session that an operator or a server has ended: its client knows of nothing.
    Return {
        /// What was ended.
        former: Arc<Session>,
    },
    /// Nobody; the change matters by itself.
    Nothing,
}

/// Events and drops, counted by reason, and who was refused last; shared with `/metrics` and the API.
#[derive(Debug, Default)]
pub struct EventCounters {
    counts: Mutex<BTreeMap<(&'static str, &'static str), u64>>,
    /// Subscribers that got no session.
    pub refused: RefusedList,
    /// Echoes that have ended, until they are told.
    echoes: Mutex<Vec<Echo>>,
}

impl EventCounters {
    /// Adds one to `name{label}`.
    pub fn add(&self, name: &'static str, label: &'static str) {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        *counts.entry((name, label)).or_default() += 1;
    }

    pub(super) fn echoed(&self, echo: Echo) {
        /// More than all sessions send between two reports.
        const ECHOES_MAX: usize = 200_000;
        let mut echoes = self.echoes.lock().unwrap_or_else(PoisonError::into_inner);
        if echoes.len() < ECHOES_MAX {
            echoes.push(echo);
        }
    }

    /// The echoes that have ended since the last call.
    #[must_use]
    pub fn take_echoes(&self) -> Vec<Echo> {
        std::mem::take(&mut self.echoes.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// All counts.
    #[must_use]
    pub fn all(&self) -> Vec<(&'static str, &'static str, u64)> {
        let map = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        map.iter().map(|((name, label), n)| (*name, *label, *n)).collect()
    }
}

/// What the engine shares with its driver.
#[derive(Clone)]
pub struct Outside {
    /// Drop reasons and events.
    pub counters: Arc<EventCounters>,
    /// Sources that wait to be let in.
    pub waiting: Arc<WaitingList>,
    /// What every access port carries, in octets, without Ethernet header and outer tag.
    pub mtu: u16,
    /// How many packets a session has sent, as the kernel counts them.
    pub sent: Arc<dyn Fn(SessionId) -> Option<u64> + Send + Sync>,
}

/// What one engine leaves to the next of the same owner: what is known of DHCP clients.
#[derive(Default)]
pub(super) struct Clients {
    returning: Returning,
    waking: Waking,
    waking6: Waking6,
}

/// Where frames go out: the group's virtual MAC, and the list of what the driver is to do.
pub(super) struct Wire {
    pub(super) group: GroupId,
    pub(super) vmac: MacAddr,
    pub(super) output: Vec<Output>,
}

impl Wire {
    pub(super) fn send(
        &mut self,
        to: Attachment,
        s_tag: bool,
        dst: MacAddr,
        ethertype: u16,
        payload: &[u8],
    ) {
        let frame =
            Frame { dst, src: self.vmac, vlans: to.vlans, s_tag, ethertype, payload }.emit();
        self.output.push(Output::Send { port: to.port, frame });
    }

    pub(super) fn propose(&mut self, pending: Pending, op: SessionOp) {
        self.output.push(Output::Propose { pending, op });
    }
}

/// The protocol side of one group while this node owns it. No I/O, no clock.
pub struct Engine {
    wire: Wire,
    pppoe: Option<PppoeAccess>,
    dhcp: Option<DhcpAccess>,
    ipv6: Option<Ipv6Access>,
    statics: StaticAccess,
    waiting: Arc<WaitingList>,
    gateways: Vec<Ipv4Addr>,
    group: Group,
    counters: Arc<EventCounters>,
}

impl Engine {
    /// An engine that goes on with the sessions of `state`. The work does not grow with their
    /// number: links are resumed when they are heard from, and in small steps from `on_time`.
    #[must_use]
    pub fn new(group: &Group, state: &State, outside: Outside, now: Tick) -> Self {
        let serves = |s| group.services.contains(&s);
        let pppoe = serves(GroupService::Pppoe)
            .then(|| PppoeAccess::new(group, state, outside.clone(), now));
        let ipv6 =
            ipv6::is_served(group, state).then(|| Ipv6Access::new(state, outside.clone(), now));
        let Outside { counters, waiting, .. } = outside;
        Self {
            wire: Wire { group: group.id, vmac: group.virtual_mac(), output: Vec::new() },
            pppoe,
            dhcp: serves(GroupService::Dhcp)
                .then(|| DhcpAccess::new(group, state, counters.clone())),
            ipv6,
            statics: StaticAccess::new(waiting.clone(), counters.clone()),
            waiting,
            gateways: state
                .pools_of(group.id, GroupService::Dhcp)
                .filter_map(Pool::own_gateway)
                .collect(),
            group: group.clone(),
            counters,
        }
    }

    /// How many PPPoE sessions there are.
    #[must_use]
    pub fn pppoe_sessions(&self) -> usize {
        self.pppoe.as_ref().map_or(0, PppoeAccess::sessions)
    }

    /// Whether PADIs are to be delivered now; else they wait until links that have begun are done,
    /// or [`Engine::deadline`] has come.
    #[must_use]
    pub fn admits(&mut self, now: Tick) -> bool {
        self.pppoe.as_mut().is_none_or(|pppoe| pppoe.admits(now))
    }

    /// Consumes a frame of an access port.
    pub fn on_frame(
        &mut self,
        port: PortId,
        octets: &[u8],
        state: &State,
        now: Tick,
        wall: UnixMs,
    ) {
        let frame = match Frame::parse(octets) {
            Ok(frame) => frame,
            Err(error) => return self.counters.add("access_drop", error.label()),
        };
        let is_pppoe =
            matches!(frame.ethertype, ethertype::PPPOE_DISCOVERY | ethertype::PPPOE_SESSION);
        if is_pppoe && frame.dst != self.wire.vmac && !frame.dst.is_multicast() {
            // To another concentrator, whose place the switches do not know at the moment.
            return self.counters.add("access_drop", "to_another");
        }
        let from = Attachment { port, vlans: frame.vlans, mac: frame.src };
        if let Some(ipv6) = &mut self.ipv6
            && let Some(heard) = SubscriberPacket::of(&frame, from, self.wire.group, state)
        {
            return ipv6.on_packet(&mut self.wire, &heard, state, now);
        }
        match frame.ethertype {
            ethertype::PPPOE_DISCOVERY => {
                if let Some(pppoe) = &mut self.pppoe {
                    pppoe.on_discovery(&mut self.wire, from, &frame, state, now, wall);
                }
            }
            ethertype::PPPOE_SESSION => {
                if let Some(pppoe) = &mut self.pppoe {
                    pppoe.on_session(&mut self.wire, from, &frame, state, now);
                }
            }
            ethertype::ARP => {
                if let Some(reply) = arp_reply(&self.group, &self.gateways, octets) {
                    self.wire.output.push(Output::Send { port, frame: reply });
                    self.on_arp_sender(from, frame.payload, state, now, wall);
                } else if let Some(other) = neighbour(self.wire.group, from, frame.payload, state)
                    && let Some(reply) = arp_reply(&self.group, &[other], octets)
                {
                    self.wire.output.push(Output::Send { port, frame: reply });
                }
            }
            ethertype::IPV4 => self.on_ipv4(from, &frame, state, now),
            ethertype::IPV6 => match &mut self.dhcp {
                Some(dhcp) => dhcp.on_ipv6(&mut self.wire, from, &frame, state, now),
                None => self.counters.add("ipv6_drop", "no_session"),
            },
            _other => self.counters.add("access_drop", "unknown_ethertype"),
        }
    }

    /// Learns from a request for a gateway: it says who is where, before any packet flows.
    fn on_arp_sender(
        &mut self,
        from: Attachment,
        payload: &[u8],
        state: &State,
        now: Tick,
        wall: UnixMs,
    ) {
        let Ok(arp) = Arp::parse(payload) else { return };
        // A probe has no sender address yet (RFC 5227 §2.1.1); a proxy speaks for another station.
        if !arp.sender_ip.is_unspecified() && arp.sender_mac == from.mac {
            self.statics.on_source(&mut self.wire, arp.sender_ip, from, state, now, wall);
        }
    }

    /// Consumes sources of packets that the kernel found no session for.
    pub fn on_unknown(
        &mut self,
        sources: &[UnknownSource],
        state: &State,
        now: Tick,
        wall: UnixMs,
    ) {
        for UnknownSource { address, attachment } in sources {
            self.statics.on_source(&mut self.wire, *address, *attachment, state, now, wall);
        }
    }

    fn on_ipv4(&mut self, from: Attachment, frame: &Frame<'_>, state: &State, now: Tick) {
        let Some(dhcp) = &mut self.dhcp else { return };
        match Udp4::parse(frame.payload) {
            Ok(Some(udp)) if udp.dst_port == 67 => {
                dhcp.on_message(&mut self.wire, from, frame.s_tag, &udp, state, now);
            }
            Ok(_) => self.counters.add("access_drop", "not_dhcp"),
            Err(error) => self.counters.add("access_drop", error.label()),
        }
    }

    /// Consumes what became of a proposed change.
    pub fn on_outcome(&mut self, pending: Pending, outcome: &OpOutcome, state: &State, now: Tick) {
        match pending {
            Pending::PppoeUp { sid } => {
                if let Some(pppoe) = &mut self.pppoe {
                    pppoe.on_outcome(&mut self.wire, sid, outcome, state, now);
                }
            }
            Pending::Dhcp { pool, token, s_tag } => {
                if let Some(dhcp) = &mut self.dhcp {
                    dhcp.on_outcome(&mut self.wire, &pool, token, s_tag, outcome, state, now);
                }
            }
            Pending::Dhcpv6 { session, pool, token, s_tag } => {
                if let Some(ipv6) = &mut self.ipv6 {
                    let wire = &mut self.wire;
                    ipv6.on_outcome(wire, session, &pool, token, s_tag, outcome, state, now);
                }
            }
            Pending::StaticSeen { address } => self.statics.on_outcome(address, outcome),
            Pending::Host { at } => {
                if let Some(dhcp) = &mut self.dhcp {
                    dhcp.on_host(&at, outcome);
                }
            }
            Pending::Return { former } => {
                if let OpOutcome::Committed(OpReply::Session(session)) = outcome {
                    ipv6::hand_on(&mut self.wire, &former, session, state);
                }
            }
            Pending::Down { session } => {
                if let (OpOutcome::Unknown, Some(pppoe)) = (outcome, &mut self.pppoe) {
                    pppoe.look_after(session);
                }
            }
            Pending::Nothing => {}
        }
    }

    /// Consumes what a RADIUS server said.
    pub fn on_login(&mut self, id: LoginId, outcome: LoginOutcome, state: &State, now: Tick) {
        if id.sid == 0 {
            if let Some(dhcp) = &mut self.dhcp {
                dhcp.on_login(&mut self.wire, id, outcome, state, now);
            }
        } else if let Some(pppoe) = &mut self.pppoe {
            pppoe.on_login(&mut self.wire, id, outcome, state, now);
        }
    }

    /// Consumes committed changes: sessions that operators ended, or that gave way to newer ones, and IPv6 that
    /// began or ended.
    pub fn on_changes(&mut self, batch: &ChangeBatch, state: &State, now: Tick) {
        for change in &batch.changes {
            self.on_ipv6_change(change, state, now);
            if let (Change::SubscriberChanged(_), Some(dhcp)) = (change, &mut self.dhcp) {
                dhcp.returning.on_users(state, now);
            }
            if let Change::SessionUp(session) = change
                && session.group == self.wire.group
            {
                self.waiting.forget(session.group, session.address);
                if let Some(pppoe) = &mut self.pppoe {
                    pppoe.on_up(session);
                }
            }
            if let Change::SessionDown { session, reason } = change
                && session.group == self.wire.group
            {
                if let Some(dhcp) = &mut self.dhcp {
                    dhcp.on_down(&mut self.wire, session, *reason, state, now);
                }
                if let Some(pppoe) = &mut self.pppoe {
                    pppoe.on_down(&mut self.wire, session, *reason, state, now);
                }
            }
        }
    }

    fn on_ipv6_change(&mut self, change: &Change, state: &State, now: Tick) {
        let Some(ipv6) = &mut self.ipv6 else { return };
        if let Change::SessionUp(session) | Change::SessionChanged(session) = change
            && session.group == self.wire.group
        {
            ipv6.on_session(&mut self.wire, session, state, now);
        }
        if let Change::SessionDown { session, reason } = change
            && session.group == self.wire.group
        {
            ipv6.on_down(&mut self.wire, session, *reason, state, now);
        }
    }

    /// Does what is due. Early and repeated calls do no harm.
    pub fn on_time(&mut self, state: &State, now: Tick) {
        if let Some(pppoe) = &mut self.pppoe {
            pppoe.on_time(&mut self.wire, state, now);
        }
        if let Some(dhcp) = &mut self.dhcp {
            dhcp.on_time(&mut self.wire, state, now);
        }
        if let Some(ipv6) = &mut self.ipv6 {
            ipv6.on_time(&mut self.wire, state, now);
        }
    }

    /// Tells those who are dialling in that they have to begin anew: the next engine does not know them.
    pub fn end_begun(&mut self) {
        if let Some(pppoe) = &mut self.pppoe {
            pppoe.end_begun(&mut self.wire);
        }
    }

    pub(super) fn take_clients(&mut self) -> Clients {
        let mut clients = Clients::default();
        if let Some(dhcp) = &mut self.dhcp {
            clients.returning = std::mem::take(&mut dhcp.returning);
            clients.waking = std::mem::take(&mut dhcp.waking);
        }
        if let Some(ipv6) = &mut self.ipv6 {
            clients.waking6 = std::mem::take(&mut ipv6.waking);
        }
        clients
    }

    pub(super) fn set_clients(&mut self, clients: Clients, state: &State, now: Tick) {
        let Clients { returning, waking, waking6 } = clients;
        if let Some(dhcp) = &mut self.dhcp {
            dhcp.returning = returning;
            dhcp.set_waking(waking, state, now);
        }
        if let Some(ipv6) = &mut self.ipv6 {
            ipv6.set_waking(waking6, state, now);
        }
    }

    /// When [`Engine::on_time`] is next due.
    #[must_use]
    pub fn deadline(&self) -> Option<Tick> {
        let pppoe = self.pppoe.as_ref().and_then(PppoeAccess::deadline);
        let dhcp = self.dhcp.as_ref().and_then(DhcpAccess::deadline);
        let ipv6 = self.ipv6.as_ref().and_then(Ipv6Access::deadline);
        [pppoe, dhcp, ipv6].into_iter().flatten().min()
    }

    /// Takes what the driver is to do, in order.
    pub fn take_output(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.wire.output)
    }
}

/// The other address of its network that an IPoE subscriber asks for. The access network keeps subscribers apart, so the gateway
/// answers for all of them (RFC 1027). It goes on answering for a gateway that the pool had before: hosts know that one until they renew.
fn neighbour(group: GroupId, from: Attachment, arp: &[u8], state: &State) -> Option<Ipv4Addr> {
    let arp = Arp::parse(arp).ok()?;
    let ipoe = |address| {
        let session = state.session_by_address(address).filter(|s| s.group == group)?;
        (!matches!(session.kind, SessionKind::Pppoe(_))).then_some(session)
    };
    let asker = ipoe(arp.sender_ip).filter(|asker| asker.attachment == from)?;
    let asked = arp.target_ip;
    let network = state.pool(&asker.pool)?.network()?;
    let is_nobody = network.contains(asked) && state.session_by_address(asked).is_none();
    (asked != asker.address && (is_nobody || ipoe(asked).is_some())).then_some(asked)
}

/// The answer of the group's virtual MAC to an ARP request for one of `addresses`.
pub(super) fn arp_reply(group: &Group, addresses: &[Ipv4Addr], octets: &[u8]) -> Option<Vec<u8>> {
    let frame = Frame::parse(octets).ok().filter(|f| f.ethertype == ethertype::ARP)?;
    let request =
        Arp::parse(frame.payload).ok().filter(|a| a.operation == ArpOperation::Request)?;
    // An announcement (sender and target alike) asks nothing.
    if !addresses.contains(&request.target_ip) || request.sender_ip == request.target_ip {
        return None;
    }
    let vmac = group.virtual_mac();
    let payload = request.answer(vmac).emit();
    let vlans: Vlans = frame.vlans;
    Some(
        Frame {
            dst: frame.src,
            src: vmac,
            vlans,
            s_tag: frame.s_tag,
            ethertype: ethertype::ARP,
            payload: &payload,
        }
        .emit(),
    )
}

#[cfg(test)]
mod tests;
