//! Passes DHCP clients and IPv6 hosts to [`admission`](crate::access::admission), and continues with their messages.
//!
//! A host logs in once, before its first OFFER, ACK or IPv6 session, and again at each renewal if it has a
//! Session-Timeout, or else once a day. A *grant* holds the attributes of an Access-Accept. A *kept lease* is still valid although its
//! session has ended.

use super::grants::claims_fixed_network;
use super::{DhcpAccess, TTL, ipv6_only};
use crate::access::admission::{
    AccessFacts, Applicant, Application, Cause, Decision, HostFacts, RADIUS_REJECTED, holds_for,
};
use crate::access::engine::{Ingress, Pending, Wire};
use crate::access::ipv6::probe_host;
use crate::access::share;
use config::DhcpLogin;
use dhcp::wire::{CLIENT_PORT, Message, MessageType, SERVER_PORT, code};
use ether::Udp4;
use model::{
    AgentIds, Attachment, DhcpClient, GroupId, Pool, Session, SessionId, SessionKind, Tick,
};
use raft_store::{SessionOp, State};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

/// The Subscriber-ID sub-option of option 82 (RFC 3993).
const SUBSCRIBER_ID: u8 = 6;

/// A host that waits for its decision, with the event to handle afterwards.
pub(super) struct PendingLogin {
    pub(super) from: Attachment,
    pub(super) s_tag: bool,
    pub(super) trigger: Trigger,
}

/// The event that started a login.
pub(super) enum Trigger {
    /// A DHCPv4 message.
    Dhcp { src: Ipv4Addr, dst: Ipv4Addr, payload: Vec<u8> },
    /// An IPv6 packet from this link-local address.
    Ipv6(Ipv6Addr),
    /// A DHCPv6 message that a router has relayed. The client repeats it.
    Relayed,
    /// An IPv6-only session is due for a renewal.
    Renewal(SessionId),
    /// A disconnected session whose client still holds its lease.
    Ended(Arc<Session>),
}

/// A host that wants a session, as its message or its former lease describes it.
pub(super) struct Client<'a> {
    pub(super) host: Attachment,
    /// Options 61 and 82, which a reservation may name.
    pub(super) client_id: &'a [u8],
    pub(super) relay_info: &'a [u8],
    /// The pool that serves it unless RADIUS names another. Only [`DhcpAccess::asks_radius`] needs it.
    pub(super) pool: Option<&'a Pool>,
}

impl<'a> Client<'a> {
    /// Returns the client of a running or ended session.
    pub(super) fn of(session: &'a Session, state: &'a State) -> Self {
        let (client_id, relay_info) = match &session.kind {
            SessionKind::Dhcp(lease) => (&lease.client_id[..], &lease.relay_info[..]),
            SessionKind::Ppp(_) | SessionKind::Static(_) => (&[][..], &[][..]),
        };
        Self { host: session.attachment, client_id, relay_info, pool: state.pool(&session.pool) }
    }

    fn as_dhcp_client(&self) -> DhcpClient<'a> {
        DhcpClient { attachment: self.host, client_id: self.client_id, relay_info: self.relay_info }
    }

    fn reserved_address(&self, group: GroupId, state: &State) -> Option<Ipv4Addr> {
        state.reserved_address(group, None, &self.as_dhcp_client())
    }

    /// Returns the session that has the client's reserved address.
    fn holder_of_reservation(&self, group: GroupId, state: &State) -> Option<SessionId> {
        let address = state.reservation_of(group, None, &self.as_dhcp_client())?;
        Some(state.session_by_address(address)?.id)
    }

    /// Returns whether the host has a static session, a customer record or a reservation.
    pub(super) fn is_known(&self, group: GroupId, state: &State) -> bool {
        let mut here = state.sessions_by_attachment(group, &self.host);
        here.any(|session| matches!(session.kind, SessionKind::Static(_)))
            || state.subscriber_by_login(&self.host.mac.to_string()).is_some()
            || self.reserved_address(group, state).is_some()
    }
}

impl DhcpAccess {
    /// Returns whether RADIUS decides about the hosts of a pool. A pool that asks it about first packets asks it about
    /// every host, or a rejected one would get in by DHCP or IPv6.
    pub(super) fn asks_radius(&self, pool: Option<&Pool>) -> bool {
        self.login != DhcpLogin::Open
            || pool.is_some_and(|pool| pool.options.has_first_packet_login())
    }

    /// Returns whether only known hosts are admitted.
    pub(super) fn needs_record(&self) -> bool {
        self.login == DhcpLogin::Open && self.is_for_customers
    }

    /// Decides whether to admit a DHCPv4 message. `None` means that the message waits.
    pub(super) fn admit_message(
        &mut self,
        wire: &mut Wire,
        Ingress { from, s_tag }: Ingress,
        udp: &Udp4<'_>,
        state: &State,
        now: Tick,
    ) -> Option<Decision> {
        // Leave malformed messages to the pool's server, which counts them.
        let Ok(message) = Message::decode(udp.payload) else { return Some(Decision::Admit(None)) };
        // Behind a relay agent the frame comes from the router, so `chaddr` identifies the client.
        let host = Attachment { mac: message.chaddr, ..from };
        let mut relay_info = message.options.get(code::RELAY_INFO).unwrap_or_default();

        // Only DISCOVER and REQUEST can create or extend a lease, so other messages need no login. If only customers are
        // admitted, each renewal checks that the host still is one.
        let wants_lease = matches!(message.kind, MessageType::Discover | MessageType::Request);
        let lease = lease_of(state, wire.group, &host);
        // In a shared VLAN, a neighbour with the client's MAC address must not release or decline its lease.
        let line = AgentIds::of_relay_info(relay_info);
        if !wants_lease && lease.is_some_and(|lease| lease.agent_ids().is_other_line(&line)) {
            return Some(Decision::InUse);
        }
        let stays_authorised = lease.is_some_and(|lease| {
            !needs_reauthorisation(lease, &line, state)
                && !claims_fixed_network(lease, udp.payload, state)
        });
        if !wants_lease || (stays_authorised && !self.needs_record()) {
            return Some(Decision::Admit(None));
        }

        // A unicast renewal bypasses the relay agent, so take the line IDs from the lease.
        if let Some(last) = last_lease_of(state, wire.group, &host)
            && line.circuit_id.is_empty()
            && !Client::of(last, state).relay_info.is_empty()
        {
            relay_info = Client::of(last, state).relay_info;
        }
        let client_id = message.options.get(code::CLIENT_ID).unwrap_or_default();
        let pool = if self.has_first_packet_pool {
            super::choose_pool(wire.group, from, udp.payload, None, lease, state)
        } else {
            None
        };
        let trigger = Trigger::Dhcp { src: udp.src, dst: udp.dst, payload: udp.payload.to_vec() };
        let client = Client { host, client_id, relay_info, pool };
        self.admit(wire, &client, PendingLogin { from, s_tag, trigger }, state, now)
    }

    /// Decides whether to admit a host. `None` means that `event` waits, and [`Self::on_decision`] handles it again.
    pub(super) fn admit(
        &mut self,
        wire: &mut Wire,
        client: &Client<'_>,
        event: PendingLogin,
        state: &State,
        now: Tick,
    ) -> Option<Decision> {
        let host = client.host;
        // A client that is no longer chosen may only go on with the lease that it holds.
        let holds_lease = matches!(event.trigger, Trigger::Ended(_));
        if !holds_lease && !share::is_chosen(wire.group, &host, state) {
            return Some(Decision::Reject { label: share::NOT_SERVED, message: String::new() });
        }
        let agent = AgentIds::of_relay_info(client.relay_info);
        let asks_radius = self.asks_radius(client.pool);
        let session = match event.trigger {
            Trigger::Renewal(session) => Some(session),
            Trigger::Dhcp { .. } | Trigger::Ipv6(_) | Trigger::Relayed | Trigger::Ended(_) => {
                lease_of(state, wire.group, &host).map(|lease| lease.id)
            }
        };
        let subscriber_id = model::relay_sub_option(client.relay_info, SUBSCRIBER_ID);
        let mut facts = HostFacts {
            asks_radius,
            is_stranger: self.needs_record() && !client.is_known(wire.group, state),
            subscriber_id: subscriber_id.map(model::octets_text).unwrap_or_default(),
            reserved: client.reserved_address(wire.group, state),
            claims: Vec::new(),
        };
        // While another host has the reserved address, the client may get a dynamic one instead.
        if let Some(holder) = client.holder_of_reservation(wire.group, state) {
            facts.claims.push((Cause::Network, holder));
        }
        // A lease with the client's MAC address on another circuit: the router has moved, or the client forges it. A
        // client that renews would answer the probe for that lease itself, as after its line has been renamed.
        if let Trigger::Dhcp { payload, .. } = &event.trigger
            && dhcp::Origin::of(payload).ciaddr.is_unspecified()
            && let Some(lease) = lease_of(state, wire.group, &host)
            && lease.agent_ids().is_other_line(&agent)
        {
            facts.claims.push((Cause::Address, lease.id));
        }
        // A client with a reservation is exempt from the limits.
        if session.is_none() && facts.reserved.is_none() {
            let leases = self.limiter.leases_at_limit(host, &agent.circuit_id, state);
            facts.claims.extend(leases.into_iter().map(|lease| (Cause::LeaseLimit, lease)));
        }
        if session.is_none() && asks_radius {
            let leases = self.limiter.leases_on_circuit(host, &agent.circuit_id, state);
            facts.claims.extend(leases.into_iter().map(|lease| (Cause::Reject, lease)));
        }

        let application = Application { host, agent, session, access: AccessFacts::Host(facts) };
        let decision = wire.admission.apply(&mut wire.output, application, state, now);
        if !wire.admission.is_deciding(Applicant::Host(host)) {
            self.waiting.remove(&host);
        } else if matches!(event.trigger, Trigger::Dhcp { .. } | Trigger::Ended(_)) {
            // Only one event waits for each host. A DHCPv4 message replaces it, because the reply needs the newest
            // transaction ID. So does a reconnect.
            self.waiting.insert(host, event);
        } else {
            self.waiting.entry(host).or_insert(event);
        }
        decision
    }

    /// Drops a host's decision, and cancels its login.
    pub(super) fn forget(&mut self, wire: &mut Wire, host: Attachment) {
        wire.admission.withdraw(&mut wire.output, Applicant::Host(host));
        self.waiting.remove(&host);
    }

    /// Continues with the event that has waited for a decision.
    pub(in crate::access) fn on_decision(
        &mut self,
        wire: &mut Wire,
        host: Attachment,
        decision: Decision,
        state: &State,
        now: Tick,
    ) {
        let Some(PendingLogin { from, s_tag, trigger }) = self.waiting.remove(&host) else {
            return;
        };
        let is_admitted = matches!(decision, Decision::Admit(_));
        let grant = match decision {
            Decision::Admit(grant) => grant,
            // A session that was authorised before may continue.
            Decision::Unanswered => None,
            Decision::Reject { label: RADIUS_REJECTED, .. } => {
                return mark_rejected(wire, host, state);
            }
            Decision::Reject { .. } | Decision::InUse | Decision::Retry => return,
        };
        match trigger {
            Trigger::Dhcp { src, dst, payload } => {
                let udp = Udp4 {
                    src,
                    dst,
                    src_port: CLIENT_PORT,
                    dst_port: SERVER_PORT,
                    ttl: TTL,
                    payload: &payload,
                };
                let lease = lease_of(state, wire.group, &host);
                if is_admitted {
                    // The message is handled again, and now finds the remembered decision.
                    self.on_message(wire, from, s_tag, &udp, state, now);
                } else if lease.is_some_and(|lease| !lease.marks.is_rejected) {
                    self.serve(wire, Ingress { from, s_tag }, &udp, None, state, now);
                }
            }
            // An IPv6-only host may be spoofed, so it gets its session only when it answers a neighbour solicitation.
            Trigger::Ipv6(address) if is_admitted => probe_host(wire, from, s_tag, address),
            // Without a grant, `propose_reconnect` decides whether the last Access-Accept still holds.
            Trigger::Ended(previous) => {
                self.propose_reconnect(wire, &previous, grant.as_deref(), state)
            }
            Trigger::Renewal(id) => {
                if let Some(session) = state.session(id)
                    && (is_admitted || !session.marks.is_rejected)
                {
                    ipv6_only::extend(wire, session, grant.as_deref(), state);
                }
            }
            // The client repeats a relayed DHCPv6 message, which then finds the remembered decision.
            Trigger::Ipv6(_) | Trigger::Relayed => {}
        }
    }
}

/// Stores a reject with the host's lease, once. Otherwise a later RADIUS outage would extend or restore the lease.
fn mark_rejected(wire: &mut Wire, host: Attachment, state: &State) {
    let mut here = state.sessions_by_attachment(wire.group, &host);
    let running = here.find(|session| matches!(session.kind, SessionKind::Dhcp(_)));
    // RADIUS has accepted an IPv6-only host without knowing its line, and now rejects it on that line.
    if let Some(session) = running
        && session.waits_for_dhcp()
        && session.agent_ids().circuit_id.is_empty()
        && wire.admission.line_of(host).is_some_and(|line| !line.circuit_id.is_empty())
    {
        let op = SessionOp::Down { session: session.id, reason: model::DownReason::Replaced };
        return wire.propose(Pending::Nothing, op);
    }
    if let Some(session) = running.or_else(|| Some(&state.kept_lease_of(wire.group, host)?.session))
        && !session.marks.is_rejected
        // A reject for another line says nothing about the lease's customer.
        && !wire.admission.line_of(host).is_some_and(|line| session.agent_ids().is_other_line(line))
    {
        wire.propose(Pending::Nothing, SessionOp::MarkRejected { address: session.address });
    }
}

/// Returns whether a client with a lease must log in again when it sends a request from this line.
fn needs_reauthorisation(session: &Session, line: &AgentIds, state: &State) -> bool {
    let is_same_line = holds_for(&session.agent_ids(), line);
    // After a reject, only an accept extends the lease.
    state.renewal_needs_radius(session) || session.marks.is_rejected || !is_same_line
}

/// Returns the session of a host that has a DHCPv4 lease.
pub(super) fn lease_of<'a>(
    state: &'a State,
    group: GroupId,
    host: &Attachment,
) -> Option<&'a Session> {
    let mut sessions = state.sessions_by_attachment(group, host);
    sessions
        .find(|session| matches!(session.kind, SessionKind::Dhcp(_)) && !session.waits_for_dhcp())
        .map(|session| &**session)
}

/// Like [`lease_of`], but also returns an ended session whose lease is kept.
pub(super) fn last_lease_of<'a>(
    state: &'a State,
    group: GroupId,
    host: &Attachment,
) -> Option<&'a Session> {
    lease_of(state, group, host).or_else(|| Some(&*state.kept_lease_of(group, *host)?.session))
}
