mod newcomer;
mod pool_choice;
mod returning;
mod waking;

pub(super) use returning::Returning;
pub(super) use waking::Waking;

use super::engine::{EventCounters, Pending, Wire};
use super::exhausted::Exhausted;
use super::host_logins::{Admission, HostLogins, PendingLogin, Said, lease_of};
use super::ipv6::ask;
use super::login::{Grant, LoginChecker, LoginId, LoginOutcome, SUSPENDED, tell_unfit};
use super::renewal_requests::waker;
use crate::settings::settings;
use crate::subscribers::proposer::OpOutcome;
use dhcp::wire::{CLIENT_PORT, Message, SERVER_PORT, code};
use dhcp::{
    Action, ClientKey, Commit, Destination, DropReason, Extras, Lease, Leases, Origin, Outcome,
    PoolConfig, Server, Token,
};
use ether::{Udp4, ethertype};
use model::{
    AgentIds, Attachment, Authorisation, DhcpClient, DownReason, Group, GroupId, GroupService,
    Pool, Session, SessionId, SessionKind, Tick,
};
use raft_store::{LEVEL_ACCESS, LeaseGrant, OpReply, Refusal, SessionOp, State};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use tracing::{debug, warn};

const TTL: u8 = 64;
const MTU_OCTETS: u16 = 1500;
/// Shortest lease that a RADIUS server can give, in seconds.
const LEASE_S_MIN: u32 = 60;

/// DHCPv4 of one group: one server engine for each pool.
pub(super) struct DhcpAccess {
    servers: BTreeMap<String, Server>,
    /// Where relay agents behind routers reach the group.
    addresses: Vec<Ipv4Addr>,
    /// What operators have clients told, by pool.
    extras: BTreeMap<String, Arc<Extras>>,
    /// Lease time of new clients that cannot be asked to renew.
    first_lease_s: Option<u32>,
    is_stopped: bool,
    host_logins: HostLogins,
    exhausted: Exhausted,
    /// Hosts that have come by IPv6 and whose sessions are on their way through the log.
    coming: BTreeSet<Attachment>,
    pub(super) returning: Returning,
    pub(super) waking: Waking,
    counters: Arc<EventCounters>,
}

/// What the engine may know of one pool's leases.
struct View<'a> {
    state: &'a State,
    group: GroupId,
    pool: &'a str,
    /// The address that a RADIUS server gives to the client.
    given: Option<Ipv4Addr>,
    /// The one that an operator has fixed for its user.
    fixed: Option<Ipv4Addr>,
    /// A session that is being ended.
    gone: Option<SessionId>,
}

impl View<'_> {
    fn lease(&self, session: &Session) -> Option<Lease> {
        Some(session).filter(|session| self.gone != Some(session.id)).and_then(as_lease)
    }
}

impl Leases for View<'_> {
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
        self.state.free_address(self.pool, wanted, &|_| false)
    }

    fn reserved(&self, client: &DhcpClient<'_>) -> Option<Ipv4Addr> {
        let reserved = || self.state.reserved_address(self.group, Some(self.pool), client);
        self.given.or_else(reserved).or(self.fixed)
    }

    fn is_for_another(&self, address: Ipv4Addr, client: &DhcpClient<'_>) -> bool {
        self.state.is_for_another(address, Some(client))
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
        is_told: !session.waits_for_dhcp(),
    })
}

impl DhcpAccess {
    pub(super) fn new(group: &Group, state: &State, counters: Arc<EventCounters>) -> Self {
        let pools = || state.pools_of(group.id, GroupService::Dhcp);
        let settings = settings(state);
        let set = settings.dhcp;
        let extras = pools().map(|pool| {
            let (all, of) = set.of_pool(pool);
            (pool.name.clone(), Arc::new(Extras { all, of }))
        });
        let host_logins = HostLogins::new(
            settings.radius.dhcp,
            LoginChecker::new(settings.radius, counters.clone(), group.id, true),
        );
        let addresses = pools().filter_map(Pool::own_gateway).chain([group.core_address]);
        Self {
            servers: BTreeMap::new(),
            addresses: addresses.collect(),
            extras: extras.collect(),
            first_lease_s: set.first_lease_s,
            is_stopped: set.stopped,
            host_logins,
            exhausted: Exhausted::default(),
            coming: BTreeSet::new(),
            returning: Returning::default(),
            waking: Waking::default(),
            counters,
        }
    }

    /// The settings of a pool for a client to whom a RADIUS server gives `authorisation`.
    fn config(
        &self,
        pool: &Pool,
        authorisation: Option<&Authorisation>,
        state: &State,
    ) -> PoolConfig {
        let extras = self.extras.get(&pool.name).cloned().unwrap_or_default();
        let usual = config(pool);
        let dns = authorisation.map(|given| &given.dns).filter(|dns| !dns.is_empty());
        PoolConfig {
            extras,
            lease_s: lease_s(pool, authorisation),
            first_lease_s: self.first_lease_s,
            dns: dns.unwrap_or(&usual.dns).clone(),
            waker: Some(waker(state)),
            ..usual
        }
    }

    pub(super) fn on_message(
        &mut self,
        wire: &mut Wire,
        from: Attachment,
        s_tag: bool,
        udp: &Udp4<'_>,
        state: &State,
        now: Tick,
    ) {
        if self.is_stopped {
            return self.counters.add("dhcp_drop", "stopped");
        }
        let host = Attachment { mac: Origin::of(udp.payload).chaddr, ..from };
        let from_host = (&host, &AgentIds::default());
        if self.host_logins.checker.keeps_out(&host.mac.to_string(), from_host, state) {
            return self.counters.add("dhcp_drop", SUSPENDED);
        }
        match self.host_logins.knock(wire, (from, s_tag), udp, state, now) {
            Admission::In(grant) => {
                self.serve(wire, (from, s_tag), udp, grant.as_deref(), state, now);
            }
            Admission::Out(None) => {}
            Admission::Out(Some(reason)) => self.counters.add("dhcp_drop", reason),
        }
    }

    /// Lets the server of a pool answer a message of somebody who may come in.
    fn serve(
        &mut self,
        wire: &mut Wire,
        (from, s_tag): (Attachment, bool),
        udp: &Udp4<'_>,
        grant: Option<&Grant>,
        state: &State,
        now: Tick,
    ) {
        let origin = Origin::of(udp.payload);
        let host = Attachment { mac: origin.chaddr, ..from };
        let mut own = state.sessions_by_attachment(wire.group, &host);
        let session = own.find(|session| matches!(session.kind, SessionKind::Dhcp(_)));
        // A client that was let in on another line than before begins anew there.
        let left = session.filter(|session| grant.is_some() && has_moved(session, udp.payload));
        if let Some(left) = left {
            let (session, reason) = (left.id, DownReason::Replaced);
            wire.propose(Pending::Nothing, SessionOp::Down { session, reason });
        }
        let session = session.filter(|_| left.is_none());
        // What an operator has fixed for the client, unless it goes on with what it has.
        let user = session.is_none().then(|| state.user_called(&host.mac.to_string())).flatten();
        let named = grant.and_then(|grant| state.pool(grant.pool.as_ref()?));
        let named = named
            .or_else(|| pool_choice::reserved(state, wire.group, host, udp.payload))
            .or_else(|| state.pool(&session?.pool))
            .or_else(|| state.pool(user?.pool.as_ref()?))
            .or_else(|| state.ipoe_pool_of(user?.address?));
        let fits = |pool: &&Pool| is_from(&origin, &from, pool);
        let choose = || pool_choice::choose(state, wire.group, udp.payload, fits);
        let named = named.filter(|p| p.group == wire.group && p.service == GroupService::Dhcp);
        let Some(pool) = named.filter(fits).or_else(choose) else {
            return self.counters.add("dhcp_drop", "no_pool");
        };
        if pool.is_routed() && !self.addresses.contains(&udp.dst) {
            return self.counters.add("dhcp_drop", "other_server");
        }
        let given = grant.and_then(|grant| grant.address);
        if let (Some(address), Some(grant)) = (given, grant)
            && let Some(holder) = holder_beside(address, grant, &host, state)
        {
            return self.tell_taken(holder, grant, &host, state);
        }
        let fixed = user.and_then(|user| state.fixed_address(pool, user));
        let gone = left.map(|session| session.id);
        let view = View { state, group: wire.group, pool: &pool.name, given, fixed, gone };
        let authorisation = grant.map(|grant| &grant.authorisation);
        let authorisation = authorisation.or_else(|| session?.authorisation.as_deref());
        let cfg = self.config(pool, authorisation, state);
        self.waking.hear(host, udp.payload);
        let server = self.servers.entry(pool.name.clone()).or_default();
        let actions = server.on_message(&view, udp.payload, from, udp.dst, now, &cfg);
        self.act(wire, pool, s_tag, actions, state);
    }

    /// Says that a server gives a client the address of another one. An OFFER of it would come to nothing again and again.
    fn tell_taken(&self, holder: &Session, grant: &Grant, host: &Attachment, state: &State) {
        self.counters.add("session_refused", "address_taken");
        let (user, address) = (&grant.authorisation.username, holder.address);
        let reason = format!("{address}, which RADIUS gives, is that of {}", holder.username);
        if self.host_logins.checker.refuse(user, (host, &AgentIds::default()), &reason, state) {
            let (mac, line) = (host.mac, host.line());
            warn!(event = "TANDEM-SESSION-REFUSED", user, %mac, %line, %address, refusal = reason, "no session for an authenticated subscriber");
        }
    }

    /// Consumes what a RADIUS server said of a client.
    pub(super) fn on_login(
        &mut self,
        wire: &mut Wire,
        id: LoginId,
        outcome: LoginOutcome,
        state: &State,
        now: Tick,
    ) {
        if let Some((waiting, label)) = self.host_logins.answer(id, outcome, state, now) {
            self.counters.add("auth", label);
            let PendingLogin { from, s_tag, said } = *waiting;
            match said {
                Said::Dhcp { src, dst, payload } => {
                    let (src_port, dst_port, payload) = (CLIENT_PORT, SERVER_PORT, &payload);
                    let udp = Udp4 { src, dst, src_port, dst_port, ttl: TTL, payload };
                    let host = Attachment { mac: Origin::of(payload).chaddr, ..from };
                    if label == "radius_accepted" {
                        self.on_message(wire, from, s_tag, &udp, state, now);
                    } else if label == "radius_silent"
                        && lease_of(state, wire.group, &host).is_some()
                    {
                        // No server is no reason to end what one has let in.
                        self.serve(wire, (from, s_tag), &udp, None, state, now);
                    }
                }
                Said::Ipv6(address) if label == "radius_accepted" => {
                    ask(wire, from, s_tag, address)
                }
                Said::Ended(former) if label != "radius_rejected" => {
                    let grant = self.host_logins.grant(&former.attachment);
                    self.bring_back(wire, &former, grant.as_deref(), state);
                }
                Said::Ipv6(_) | Said::Ended(_) => {}
            }
        }
    }

    #[expect(
        clippy::too_many_arguments,
        reason = "one call site; the driver's view of one outcome"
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
        let Some(pool) = state.pool(pool) else { return };
        let authorisation = match outcome {
            OpOutcome::Committed(OpReply::Session(session)) => session.authorisation.as_deref(),
            OpOutcome::Committed(_) | OpOutcome::Unknown => None,
        };
        let cfg = self.config(pool, authorisation, state);
        let outcome = match outcome {
            OpOutcome::Committed(OpReply::Session(s)) => {
                let grant = self.host_logins.grant(&s.attachment);
                tell_unfit(grant.as_ref().and_then(|grant| grant.ipv6.as_ref()), s);
                let has_free = || state.free_address(&pool.name, None, &|_| false).is_some();
                self.exhausted.granted(&pool.name, has_free);
                Outcome::Granted { session: s.id, address: s.address }
            }
            OpOutcome::Committed(OpReply::Done) => Outcome::Done,
            // Not the owner any more: another node answers, this one stays silent.
            OpOutcome::Committed(OpReply::Refused(Refusal::StaleEpoch { .. }))
            | OpOutcome::Unknown => Outcome::Unknown,
            OpOutcome::Committed(OpReply::Refused(refusal)) => {
                self.counters.add("session_refused", refusal.label());
                if matches!(refusal, Refusal::PoolExhausted { .. } | Refusal::NatExhausted { .. }) {
                    self.exhausted.refused(&pool.name);
                }
                debug!(%refusal, pool = pool.name, "a DHCP request was refused");
                Outcome::Refused
            }
        };
        let Some(server) = self.servers.get_mut(&pool.name) else { return };
        let actions = server.on_committed(token, outcome, now, &cfg);
        self.act(wire, pool, s_tag, actions, state);
    }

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
                Action::Reply { to, payload } => reply(wire, s_tag, &to, &payload),
                Action::Commit { token, request } => {
                    let pending = Pending::Dhcp { pool: pool.name.clone(), token, s_tag };
                    let grant = match &request {
                        Commit::Grant { key, .. } => self.host_logins.grant(&key.attachment),
                        Commit::Renew { .. } | Commit::Release { .. } | Commit::Decline { .. } => {
                            None
                        }
                    };
                    if let Commit::Grant { key, address, .. } = &request
                        && let Some(former) = former_line(grant.as_deref(), key, *address, state)
                    {
                        let reason = DownReason::Replaced;
                        wire.propose(Pending::Nothing, SessionOp::Down { session: former, reason });
                    }
                    for op in ops(request, pool, grant.as_deref(), state) {
                        wire.propose(pending.clone(), op);
                    }
                }
                Action::Drop(reason) => {
                    self.counters.add("dhcp_drop", reason.label());
                    if matches!(reason, DropReason::PoolExhausted) {
                        self.exhausted.refused(&pool.name);
                    }
                }
            }
        }
    }

    pub(super) fn on_time(&mut self, wire: &mut Wire, state: &State, now: Tick) {
        for server in self.servers.values_mut() {
            server.step(now);
        }
        self.let_return(wire, state, now);
        self.wake_next(wire, state, now);
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        let servers = self.servers.values().filter_map(Server::deadline);
        servers.chain(self.returning.deadline()).chain(self.waking.deadline()).min()
    }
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

fn ops(request: Commit, pool: &Pool, grant: Option<&Grant>, state: &State) -> Vec<SessionOp> {
    match request {
        Commit::Grant { key, router, address, hostname, relay_info, lease_s } => {
            let grant = grant.filter(|_| state.level() >= LEVEL_ACCESS);
            // A host that goes on under another address is not asked about again: what its login gave goes on, too.
            let login = lease_of(state, pool.group, &key.attachment)
                .filter(|session| grant.is_none() && session.authorisation.is_some());
            vec![SessionOp::LeaseGrant(LeaseGrant {
                attachment: key.attachment,
                client_id: key.client_id,
                hostname,
                relay_info,
                address: Some(address),
                lease_s,
                pool: Some(pool.name.clone()),
                rate: grant
                    .and_then(|grant| grant.rate(pool.group, pool.service, state))
                    .or(login.map(|session| session.rate)),
                authorisation: grant
                    .map(|grant| Box::new(grant.authorisation.clone()))
                    .or_else(|| login?.authorisation.clone()),
                // A pool behind routers has none, whatever a RADIUS server gives.
                ipv6: grant
                    .filter(|_| router.is_none())
                    .and_then(|grant| grant.ipv6.clone())
                    .map(Box::new),
                router,
            })]
        }
        Commit::Renew { session, lease_s } => vec![SessionOp::LeaseRenew { session, lease_s }],
        // IPv6 has a lease of its own, often by another program: the session stays for it, and keeps the address.
        Commit::Release { session } if stays_for_ipv6(session, state) => {
            vec![SessionOp::LeaseRenew { session, lease_s: LEASE_S_MIN }]
        }
        Commit::Release { session } => {
            vec![SessionOp::Down { session, reason: DownReason::UserRequest }]
        }
        // The state machine takes down the session on the address, if there is one.
        Commit::Decline { address, .. } => {
            vec![SessionOp::Decline { address, pool: pool.name.clone() }]
        }
    }
}

/// Whether a session goes on without its DHCPv4 client: unless its address is meant for another one by now.
fn stays_for_ipv6(session: SessionId, state: &State) -> bool {
    state.session(session).is_some_and(|session| {
        let client = DhcpClient::at(session.attachment, &session.kind);
        session.ipv6.as_ref().is_some_and(|ipv6| ipv6.lease.is_some())
            && !state.is_for_another(session.address, client.as_ref())
    })
}

/// Whether a message comes from another line than the session of its client.
fn has_moved(session: &Session, payload: &[u8]) -> bool {
    let message = Message::decode(payload).ok();
    let relay_info = message.as_ref().and_then(|message| message.options.get(code::RELAY_INFO));
    session.agent_ids().is_other_line(&AgentIds::of_relay_info(relay_info.unwrap_or_default()))
}

/// The session that holds the address which a server gives to a line: that of the device that was there before.
fn former_line(
    grant: Option<&Grant>,
    key: &ClientKey,
    address: Ipv4Addr,
    state: &State,
) -> Option<SessionId> {
    let grant = grant.filter(|grant| grant.address == Some(address))?;
    let holder = state.session_by_address(address)?;
    let name = &holder.authorisation.as_ref()?.username;
    let is_former = matches!(holder.kind, SessionKind::Dhcp(_))
        && holder.attachment != key.attachment
        && *name == grant.authorisation.username;
    is_former.then_some(holder.id)
}

/// Who has the address that a server gives to a client, and does not give way to it.
fn holder_beside<'a>(
    address: Ipv4Addr,
    grant: &Grant,
    host: &Attachment,
    state: &'a State,
) -> Option<&'a Session> {
    let holder = state.session_by_address(address).filter(|holder| holder.attachment != *host)?;
    let name = holder.authorisation.as_ref().map(|given| &given.username);
    (name != Some(&grant.authorisation.username)).then_some(&**holder)
}

/// Whether a message can be one of a pool's network: the relay agent names it, or a client that renews past its relay
/// agent has an address there; all others are on the access ports themselves.
fn is_from(origin: &Origin, from: &Attachment, pool: &Pool) -> bool {
    let is_past_relay = origin.chaddr != from.mac && !origin.ciaddr.is_unspecified();
    match origin.link.or(is_past_relay.then_some(origin.ciaddr)) {
        Some(address) => pool.network().is_some_and(|network| network.contains(address)),
        None => !pool.is_routed(),
    }
}

/// How long a lease lasts, in seconds: as the login of its session says, else its pool.
pub(super) fn lease_s(pool: &Pool, authorisation: Option<&Authorisation>) -> u32 {
    let given = authorisation.and_then(|given| given.terms.session_timeout_s);
    given.map_or(pool.lease_s, |lease_s| lease_s.max(LEASE_S_MIN))
}

fn config(pool: &Pool) -> PoolConfig {
    PoolConfig {
        range: pool.range,
        prefix_len: pool.prefix_len,
        gateway: pool.gateway,
        dns: pool.dns.clone(),
        lease_s: pool.lease_s,
        first_lease_s: None,
        mtu: MTU_OCTETS,
        domain: String::new(),
        extras: Default::default(),
        relays: pool.relays.clone(),
        waker: None,
    }
}
