//! DHCPv4 for IPoE subscribers: pool selection, RADIUS authorisation and committing leases to the Raft log.
//!
//! An IPoE client's lease is part of its *session*. A *kept lease* is a DHCP lease whose session has ended without the
//! client knowing, so the client still uses its address. A *grant* holds the attributes of a RADIUS accept, and is
//! `None` if RADIUS was not asked or did not answer. An *attachment* is a port, VLANs and a MAC address. A *routed*
//! pool serves clients behind relay agents. `s_tag` says whether the client's outer VLAN tag is an S-tag, as the
//! reply's must then be.
//!
//! `Wire` collects the frames to send and the proposals for the Raft log. With `Pending::Nothing`, no reply waits for a
//! proposal's outcome.

mod forcerenew;
mod grants;
mod ipv6_only;
mod lease_limits;
mod logins;
mod migration;
mod no_quorum;
mod pool_choice;
mod reconnect;
mod senders;
mod settings;

pub(super) use forcerenew::ForceRenew;
use grants::{
    address_problem, gains_fixed_network, line_change, needs_new_session, ops, reauthorisation,
};
use lease_limits::LeaseLimiter;
use logins::{PendingLogin, lease_of};
pub(super) use reconnect::Reconnects;
pub(super) use settings::lease_s;

use super::admission::Decision;
use super::engine::{Ingress, NO_QUORUM, Pending, Wire};
use super::events::EventCounters;
use super::exhausted::ExhaustedPools;
use super::login::{Grant, log_ipv6_mismatch};
use super::refused::HostLine;
use super::share;
use super::shortage::Shortage;
use crate::proposer::OpOutcome;
use config::DhcpLogin;
use dhcp::wire::SERVER_PORT;
use dhcp::{
    Action, ClientKey, Commit, CustomOptions, Destination, DropReason, Lease, Leases, Origin,
    Outcome, Server, Token,
};
use ether::{Udp4, ethertype};
use model::{
    AgentIds, Attachment, DhcpClient, DownReason, Group, GroupId, GroupService, Pool, Session,
    SessionId, SessionKind, Subscriber, Tick,
};
use raft_store::{OpReply, Refusal, SessionOp, State};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

const TTL: u8 = 64;
const NO_POOL: &str = "no DHCP pool matches the client";
/// Minimum lease time that a RADIUS server can set, in seconds.
const LEASE_S_MIN: u32 = 60;

/// DHCPv4 of one group, with one server state machine per pool.
pub(super) struct DhcpAccess {
    servers: BTreeMap<String, Server>,
    /// The group's addresses that relay agents may send to.
    addresses: Vec<Ipv4Addr>,
    /// Configured DHCP options, by pool.
    extras: BTreeMap<String, Arc<CustomOptions>>,
    /// Lease time for new clients that do not support FORCERENEW.
    first_lease_s: Option<u32>,
    is_stopped: bool,
    login: DhcpLogin,
    /// Whether a host needs a customer record or a reservation, if `login` is `Open`.
    is_for_customers: bool,
    has_first_packet_pool: bool,
    /// The hosts that wait for admission.
    waiting: BTreeMap<Attachment, PendingLogin>,
    exhausted: ExhaustedPools,
    /// IPv6-only hosts whose sessions are being committed.
    pending_ipv6: BTreeSet<Attachment>,
    pub(super) limiter: LeaseLimiter,
    pub(super) reconnects: Reconnects,
    pub(super) renewals: ForceRenew,
    counters: Arc<EventCounters>,
}

/// One pool's leases, as presented to its DHCP server.
struct LeaseView<'a> {
    state: &'a State,
    group: GroupId,
    pool: &'a str,
    /// The address that RADIUS assigned to the client.
    assigned: Option<Ipv4Addr>,
    /// The static address of the client's customer record, or that of its lease without a session.
    fixed: Option<Ipv4Addr>,
    /// A session that is being ended and must be ignored.
    ending: Option<SessionId>,
}

impl LeaseView<'_> {
    fn lease(&self, session: &Session) -> Option<Lease> {
        if self.ending == Some(session.id) {
            return None;
        }
        as_lease(session)
    }
}

impl Leases for LeaseView<'_> {
    fn by_client(&self, key: &ClientKey) -> Option<Lease> {
        let found = self.state.lease_by_client(self.group, &key.client_id, &key.attachment);
        found.and_then(|s| self.lease(s))
    }

    fn by_address(&self, address: Ipv4Addr) -> Option<Lease> {
        self.state.session_by_address(address).and_then(|s| self.lease(s))
    }

    fn by_host(&self, host: &Attachment) -> Option<Lease> {
        self.state.sessions_by_attachment(self.group, host).find_map(|s| self.lease(s))
    }

    fn free(&self, wanted: Option<Ipv4Addr>) -> Option<Ipv4Addr> {
        // An offer that cannot become a lease would keep the client in a loop of OFFER and NAK.
        if self.state.shortage_in(self.state.pool(self.pool)?).is_some() {
            return None;
        }
        self.state.free_address(self.pool, wanted, &|_| false)
    }

    fn reserved(&self, client: &DhcpClient<'_>) -> Option<Ipv4Addr> {
        self.assigned
            .or_else(|| self.state.reserved_address(self.group, Some(self.pool), client))
            .or(self.fixed)
    }

    fn is_reserved_for_other(&self, address: Ipv4Addr, client: &DhcpClient<'_>) -> bool {
        self.state.is_reserved_for_other(address, Some(client))
    }
}

fn as_lease(session: &Session) -> Option<Lease> {
    let SessionKind::Dhcp(dhcp) = &session.kind else { return None };
    Some(Lease {
        session: session.id,
        key: ClientKey { attachment: session.attachment, client_id: dhcp.client_id.clone() },
        address: session.address,
        router: dhcp.router,
        expires_at: dhcp.expires_at,
        is_acked: !session.waits_for_dhcp(),
    })
}

impl DhcpAccess {
    pub(super) fn new(group: &Group, state: &State, counters: Arc<EventCounters>) -> Self {
        let pools = || state.pools_of(group.id, GroupService::Dhcp);
        let settings = context::settings::settings(state);
        let dhcp_config = settings.dhcp;
        let extras = pools().map(|pool| {
            let (all, by_address) = dhcp_config.of_pool(pool);
            (pool.name.clone(), Arc::new(CustomOptions { all, by_address }))
        });
        let addresses = pools().filter_map(Pool::own_gateway).chain([group.core_address]);
        Self {
            servers: BTreeMap::new(),
            addresses: addresses.collect(),
            extras: extras.collect(),
            first_lease_s: dhcp_config.first_lease_s,
            is_stopped: dhcp_config.stopped,
            login: settings.radius.dhcp,
            is_for_customers: dhcp_config.customers_only,
            has_first_packet_pool: pools().any(|pool| pool.options.has_first_packet_login()),
            waiting: BTreeMap::new(),
            exhausted: ExhaustedPools::default(),
            pending_ipv6: BTreeSet::new(),
            limiter: LeaseLimiter::new(
                group.id,
                dhcp_config.leases,
                &settings.radius,
                counters.clone(),
            ),
            reconnects: Reconnects::default(),
            renewals: ForceRenew::default(),
            counters,
        }
    }

    /// Returns whether new clients may need RADIUS.
    pub(super) fn is_paced(&self) -> bool {
        self.login != DhcpLogin::Open || self.has_first_packet_pool
    }

    /// Handles a DHCPv4 message from a client or a relay agent.
    pub(super) fn on_message(
        &mut self,
        wire: &mut Wire,
        from: Attachment,
        s_tag: bool,
        udp: &Udp4<'_>,
        state: &State,
        now: Tick,
    ) {
        // The operator has set `dhcp.stopped`. Existing leases run until they expire.
        if self.is_stopped {
            return self.counters.add("dhcp_drop", "stopped");
        }

        // Behind a relay agent the frame comes from the router, so `chaddr` identifies the client.
        let host = Attachment { mac: Origin::of(udp.payload).chaddr, ..from };
        if host != from && !self.may_forward(wire.group, &from, udp.payload, state) {
            return;
        }
        let ingress = Ingress { from, s_tag };
        if !share::is_chosen(wire.group, &host, state) {
            return self.on_unserved(wire, ingress, udp, state, now);
        }
        // A new lease could not be committed without a quorum. A client that has a lease goes on, because its renewal
        // can be answered without a commit.
        if wire.quorum.is_lost() && lease_of(state, wire.group, &host).is_none() {
            return self.counters.add("dhcp_drop", NO_QUORUM);
        }
        // A pool's server does not know kept leases, so the DHCPRELEASE of one is handled here.
        if let Some(op) = reconnect::release(state, wire.group, host, udp.payload) {
            return wire.propose(Pending::Nothing, op);
        }

        // An IPoE customer's login name is its MAC address. `check_suspended` also lists the refusal for the operator.
        let from_host = HostLine { host: &host, agent: &AgentIds::default() };
        let suspended = wire.admission.check_suspended(&host.mac.to_string(), from_host, state);
        match suspended.or_else(|| self.admit_message(wire, ingress, udp, state, now)) {
            Some(Decision::Admit(grant)) => {
                self.serve(wire, ingress, udp, grant.as_deref(), state, now)
            }
            Some(refused) => self.counters.add("dhcp_drop", refused.label()),
            None => {}
        }
    }

    /// Passes an admitted client's message to its pool's server.
    fn serve(
        &mut self,
        wire: &mut Wire,
        Ingress { from, s_tag }: Ingress,
        udp: &Udp4<'_>,
        grant: Option<&Grant>,
        state: &State,
        now: Tick,
    ) {
        let origin = Origin::of(udp.payload);
        let host = Attachment { mac: origin.chaddr, ..from };
        // `ending` is a session whose end has just been proposed. It is still in `state`, so the view must hide it.
        let (session, ending) = continuing_session(wire, &host, grant, udp.payload, state);

        let pool = choose_pool(wire.group, from, udp.payload, grant, session, state);
        let Some(pool) = pool else {
            self.list_refusal(grant, &host, NO_POOL, state);
            return self.counters.add("dhcp_drop", "no_pool");
        };
        // A relay agent may also forward the message to other servers. Only the copy for this group is answered.
        if pool.is_routed() && !self.addresses.contains(&udp.dst) {
            return self.counters.add("dhcp_drop", "other_server");
        }

        let assigned = grant.and_then(|grant| grant.address);
        if let Some(grant) = grant {
            if let Some((label, reason)) = address_problem(grant, &host, pool, state) {
                self.counters.add("session_refused", label);
                return self.log_refusal(
                    &grant.authorisation.identity.username,
                    &host,
                    &reason,
                    state,
                );
            }
            // If RADIUS has changed its answer for a running session, the session gets the new attributes.
            if let Some(session) = session
                && let Some(op) = reauthorisation(session, grant, state)
            {
                wire.propose(Pending::Nothing, op);
            }
        }

        let fixed =
            customer_of(host, session, state).and_then(|user| state.fixed_address(pool, user));
        let fixed = fixed.or_else(|| reconnect::kept_address(pool, host, state));
        let fixed = fixed
            .or_else(|| grants::address_after_move(state.session(ending?)?, pool, udp.payload));
        // Only the pool that is chosen for a client lets it keep a former server's address.
        let chosen = pool;
        // A client without a session may be renewing with the gateway of a pool that it must leave. Only the server of
        // that pool can send the NAK.
        let pool = match pool_choice::former(pool, &origin, udp.dst, state) {
            Some(former) if session.is_none() => former,
            _ => pool,
        };
        let mut view =
            LeaseView { state, group: wire.group, pool: &pool.name, assigned, fixed, ending };
        // The limits on the leases of one VLAN or circuit ID apply only to new leases. The limiter reports its refusal.
        if session.is_none_or(Session::waits_for_dhcp) {
            if !self.limiter.admits_message(&view, pool, host, udp.payload, now) {
                return;
            }
            // This comes after the limits, from which a fixed address is exempt.
            if pool.name == chosen.name {
                view.fixed = fixed.or_else(|| migration::former_address(pool, udp.payload, state));
            }
        }

        // A new answer from RADIUS overrides the settings that the session has stored.
        let mut client = session.map(settings::Client::from).unwrap_or_default();
        client.authorisation = grant.map(|grant| &grant.authorisation).or(client.authorisation);
        client.address = assigned.or(client.address);
        let cfg = self.config(pool, client, state);
        // Without a quorum no extension can be committed, so an ACK may promise only the rest of the committed lease.
        // `None` means that too little of it is left.
        let Some(cfg) = no_quorum::limit_lease(cfg, session, wire.quorum.time_while_lost(now))
        else {
            return self.counters.add("dhcp_drop", NO_QUORUM);
        };

        // A later FORCERENEW needs the transaction ID of the client's last REQUEST.
        self.renewals.on_message(host, udp.payload);
        let server = self.servers.entry(pool.name.clone()).or_default();
        let mut actions = server.on_message(&view, udp.payload, from, udp.dst, now, &cfg);
        if wire.quorum.is_lost() {
            // Renewals are acknowledged without a commit. NAKs are withheld, because the client would give up its
            // address and could not get another.
            actions = no_quorum::answer(server, actions, session, now, &cfg);
        }
        // Leases count towards the limits from their proposal on, before they appear in `state`.
        self.limiter.on_actions(&actions, now);
        if actions.iter().any(|action| matches!(action, Action::Drop(DropReason::PoolExhausted))) {
            self.list_refusal(grant, &host, &why_exhausted(pool, state).to_string(), state);
        }
        if migration::is_made_up(udp.payload) && actions.iter().any(migration::is_refusal) {
            let reason =
                "it cannot keep the address of its former lease, and gets another at its renewal";
            self.list_refusal(grant, &host, reason, state);
        }
        self.act(wire, pool, s_tag, actions, state);
    }

    /// Lists a client that gets no offer among the refused logins. Nothing is logged for the single client.
    fn list_refusal(&self, grant: Option<&Grant>, host: &Attachment, reason: &str, state: &State) {
        let user = username(grant, host);
        let line = HostLine { host, agent: &AgentIds::default() };
        self.counters.refuse(&user, line, reason, state);
    }

    /// Lists and logs that a client gets no lease.
    fn log_refusal(&self, user: &str, host: &Attachment, reason: &str, state: &State) {
        let line = HostLine { host, agent: &AgentIds::default() };
        self.counters.refuse_session(user, line, None, reason, state);
    }

    /// Passes the outcome of a proposal to the pool's server that waits for it, and sends the server's reply.
    #[expect(
        clippy::too_many_arguments,
        reason = "single call site that passes the fields of one outcome"
    )]
    pub(super) fn on_outcome(
        &mut self,
        wire: &mut Wire,
        pool: &str,
        token: Token,
        s_tag: bool,
        outcome: &OpOutcome,
        state: &State,
        now: Tick,
    ) {
        // The pool may have been deleted while the proposal was in flight.
        let Some(pool) = state.pool(pool) else { return };
        // The ACK's options depend on the committed session. Without a session, the pool's settings suffice.
        let client = match outcome {
            OpOutcome::Committed(OpReply::Session(session)) => settings::Client::from(&**session),
            OpOutcome::Committed(_) | OpOutcome::Unknown => settings::Client::default(),
        };
        let cfg = self.config(pool, client, state);

        let mut reason = None;
        let outcome = match outcome {
            OpOutcome::Committed(OpReply::Session(s)) => {
                let grant = wire.admission.grant_of(s.attachment);
                // The session may have started without the IPv6 addresses that RADIUS asked for.
                log_ipv6_mismatch(grant.as_ref().and_then(|grant| grant.ipv6.as_ref()), s);
                self.exhausted.on_session(&pool.name, state);
                Outcome::Granted { session: s.id, address: s.address }
            }
            OpOutcome::Committed(OpReply::Done) => Outcome::Done,
            // A stale epoch means that the group has failed over since the proposal. In that case, or if the outcome is
            // unknown, no reply is sent, and the client repeats its request.
            OpOutcome::Committed(OpReply::Refused(Refusal::StaleEpoch { .. }))
            | OpOutcome::Unknown => Outcome::Unknown,
            OpOutcome::Committed(OpReply::Refused(refusal)) => {
                self.counters.on_refusal(refusal);
                self.exhausted.on_refusal(refusal);
                reason = Some(refusal.to_string());
                Outcome::Refused
            }
        };

        let Some(server) = self.servers.get_mut(&pool.name) else { return };
        let actions = server.on_committed(token, outcome, now, &cfg);
        // A refusal does not name the client, so the log takes it from the server's reply to the refused request.
        if let Some(reason) = reason
            && let Some(Action::Reply { to, payload }) = actions.first()
        {
            let host = Attachment { mac: Origin::of(payload).chaddr, ..to.attachment };
            let user = username(wire.admission.grant_of(host).as_deref(), &host);
            self.log_refusal(&user, &host, &reason, state);
        }
        self.act(wire, pool, s_tag, actions, state);
    }

    /// Carries out the actions of a pool's server.
    fn act(
        &mut self,
        wire: &mut Wire,
        pool: &Pool,
        s_tag: bool,
        actions: Vec<Action>,
        state: &State,
    ) {
        for action in actions {
            match action {
                Action::Reply { payload, .. } if migration::is_made_up(&payload) => {}
                Action::Reply { to, payload } => reply(wire, s_tag, &to, &payload),
                Action::Commit { token, request } => {
                    let pending = Pending::Dhcp { pool: pool.name.clone(), token, s_tag };
                    // Only a new lease stores the attributes from RADIUS. For a renewal, `serve` has proposed any
                    // change.
                    let grant = match &request {
                        Commit::Grant { key, .. } => wire.admission.grant_of(key.attachment),
                        Commit::Renew { .. } | Commit::Release { .. } | Commit::Decline { .. } => {
                            None
                        }
                    };
                    for op in ops(request, pool, grant.as_deref(), state) {
                        wire.propose(pending.clone(), op);
                    }
                }
                Action::Drop(reason @ DropReason::PoolExhausted) => {
                    let refusal = why_exhausted(pool, state);
                    self.exhausted.on_refusal(&refusal);
                    if let Refusal::PoolExhausted { pool } = refusal {
                        self.counters.add("dhcp_drop", reason.label());
                        self.counters.record_shortage(Shortage::Addresses { pool });
                    } else {
                        self.counters.on_refusal(&refusal);
                    }
                }
                Action::Drop(reason) => self.counters.add("dhcp_drop", reason.label()),
            }
        }
    }

    pub(super) fn on_time(&mut self, wire: &mut Wire, state: &State, now: Tick) {
        for server in self.servers.values_mut() {
            server.step(now);
        }
        self.reconnect_due(wire, state, now);
        self.send_due_renewals(wire, state, now);
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        let servers = self.servers.values().filter_map(Server::deadline);
        servers.chain(self.reconnects.deadline()).chain(self.renewals.deadline()).min()
    }
}

/// Returns the operation that would start the session of a new client, or why it would get none.
pub(super) fn first_lease(
    group: GroupId,
    host: Attachment,
    grant: &Grant,
    state: &State,
) -> Result<SessionOp, String> {
    let user = customer_of(host, None, state);
    let client = pool_choice::ClientContext { host, grant: Some(grant), session: None, user };
    let pool = pool_choice::for_client(state, group, client, &[], |_| true).ok_or(NO_POOL)?;
    if let Some((_, reason)) = address_problem(grant, &host, pool, state) {
        return Err(reason);
    }
    let known = DhcpClient { attachment: host, client_id: &[], relay_info: &[] };
    let fixed = user.and_then(|user| state.fixed_address(pool, user));
    let assigned = grant.address;
    let view = LeaseView { state, group, pool: &pool.name, assigned, fixed, ending: None };
    let address = view.reserved(&known).or_else(|| view.free(None));
    let commit = Commit::Grant {
        key: ClientKey { attachment: host, client_id: Vec::new() },
        router: if pool.is_routed() { Some(host.mac) } else { None },
        address: address.ok_or_else(|| why_exhausted(pool, state).to_string())?,
        hostname: String::new(),
        relay_info: Vec::new(),
        lease_s: lease_s(pool, Some(&grant.authorisation)),
    };
    Ok(ops(commit, pool, Some(grant), state).remove(0))
}

/// Returns why a pool's server has found no free address. It finds none in a full cluster or without a port block either.
fn why_exhausted(pool: &Pool, state: &State) -> Refusal {
    state.shortage_in(pool).unwrap_or_else(|| Refusal::PoolExhausted { pool: pool.name.clone() })
}

/// Returns the record whose pool and fixed address apply, which they do only to a client without a session.
fn customer_of<'a>(
    host: Attachment,
    session: Option<&Session>,
    state: &'a State,
) -> Option<&'a Subscriber> {
    if session.is_none() { state.subscriber_by_login(&host.mac.to_string()) } else { None }
}

/// Returns the pool that handles a message that has come from `from`.
fn choose_pool<'a>(
    group: GroupId,
    from: Attachment,
    payload: &[u8],
    grant: Option<&Grant>,
    session: Option<&Session>,
    state: &'a State,
) -> Option<&'a Pool> {
    let origin = Origin::of(payload);
    let host = Attachment { mac: origin.chaddr, ..from };
    let user = customer_of(host, session, state);
    let known = pool_choice::ClientContext { host, grant, session, user };
    pool_choice::for_client(state, group, known, payload, |pool| {
        is_in_pool_network(&origin, &from, pool)
    })
}

/// Returns the name under which a client is listed: that of its RADIUS login, or else its MAC address.
fn username(grant: Option<&Grant>, host: &Attachment) -> String {
    match grant {
        Some(grant) => grant.authorisation.identity.username.clone(),
        None => host.mac.to_string(),
    }
}

/// Decides whether a client keeps its session. Returns the session if it continues, after updating its line IDs.
/// Otherwise proposes the end of the session, and returns its ID as the second value.
fn continuing_session<'a>(
    wire: &mut Wire,
    host: &Attachment,
    grant: Option<&Grant>,
    payload: &[u8],
    state: &'a State,
) -> (Option<&'a Session>, Option<SessionId>) {
    let mut sessions = state.sessions_by_attachment(wire.group, host);
    let session = sessions.find(|session| matches!(session.kind, SessionKind::Dhcp(_)));
    let Some(session) = session else { return (None, None) };

    // A session that RADIUS has authorised does not end while the server is silent.
    let can_start_again = grant.is_some() || session.authorisation.is_none();
    if grant.is_some_and(|grant| needs_new_session(session, grant, payload, state))
        || (can_start_again && gains_fixed_network(session, payload, state))
    {
        let down = SessionOp::Down { session: session.id, reason: DownReason::Replaced };
        wire.propose(Pending::Nothing, down);
        return (None, Some(session.id));
    }
    if let Some(op) = line_change(session, payload, state) {
        wire.propose(Pending::Nothing, op);
    }
    (Some(&**session), None)
}

fn reply(wire: &mut Wire, s_tag: bool, to: &Destination, payload: &[u8]) {
    let packet = Udp4 {
        src: to.src,
        dst: to.ip,
        src_port: SERVER_PORT,
        dst_port: to.port,
        ttl: TTL,
        payload,
    }
    .emit();
    wire.send(to.attachment, s_tag, to.mac, ethertype::IPV4, &packet);
}

/// Returns whether a message belongs to a pool's network. Relayed messages match by the relay's link address and
/// unicast renewals by `ciaddr`. All others match directly attached pools.
fn is_in_pool_network(origin: &Origin, from: &Attachment, pool: &Pool) -> bool {
    // A router has forwarded the message, without its relay agent.
    let bypasses_relay = origin.chaddr != from.mac && !origin.ciaddr.is_unspecified();
    let address = match origin.link {
        Some(link) => link,
        None if bypasses_relay => origin.ciaddr,
        None => return !pool.is_routed(),
    };
    pool.network().is_some_and(|network| network.contains(address))
}
