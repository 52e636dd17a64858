//! RADIUS authorisation of IPoE hosts. A host is authorised once, before its first OFFER, ACK or IPv6 session, and
//! again at each renewal if it has a Session-Timeout.

use super::engine::{Ingress, Output, Pending, Wire};
use super::login::{
    Grant, HostLine, LoginChecker, LoginId, LoginOutcome, LoginRequest, Requester, SUSPENDED,
    refusal,
};
use config::{DhcpLogin, TemplateValues};
use dhcp::wire::{Message, MessageType, code};
use ether::Udp4;
use model::{
    AgentIds, Attachment, Authorisation, DhcpClient, GroupId, GroupService, SecretOctets, Session,
    SessionId, SessionKind, Tick,
};
use ppp::Credentials;
use raft_store::{SessionOp, State};
use status::refusal::UNKNOWN_USER;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

/// The sub-option of option 82.
const SUBSCRIBER_ID: u8 = 6;
/// Maximum number of cached authorisations. The oldest is evicted first.
const CACHE_MAX: usize = 4096;
/// Maximum outstanding requests. Evicting them instead would waste each response, and under load no client would be
/// admitted.
const REQUESTS_MAX: usize = 1024;
/// How long an Access-Accept is cached, to cover the time from DISCOVER to REQUEST.
const ACCEPT_TTL: Duration = Duration::from_secs(30);
/// How long an Access-Reject is cached.
const REJECT_TTL: Duration = Duration::from_secs(10);
/// How long a request may stay outstanding.
const REQUEST_TTL: Duration = Duration::from_secs(60);

/// A host that waits for RADIUS, with the event to handle afterwards.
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

impl Trigger {
    /// Returns sub-option 6 of option 82 (RFC 3993) from the message, or else from the host's lease.
    fn subscriber_id(&self, lease: Option<&Session>) -> String {
        let of_session = |session: &Session| match &session.kind {
            SessionKind::Dhcp(lease) => Some(lease.relay_info.clone()),
            SessionKind::Ppp(_) | SessionKind::Static(_) => None,
        };
        let relay_info = match self {
            Self::Dhcp { payload, .. } => Message::decode(payload)
                .ok()
                .and_then(|message| message.options.get(code::RELAY_INFO).map(<[u8]>::to_vec)),
            Self::Ended(session) => of_session(session),
            Self::Ipv6(_) | Self::Relayed | Self::Renewal(_) => None,
        };
        let relay_info = relay_info.or_else(|| of_session(lease?)).unwrap_or_default();
        model::relay_sub_option(&relay_info, SUBSCRIBER_ID)
            .map(model::octets_text)
            .unwrap_or_default()
    }
}

/// Returns whether a host has a static session, a customer record or a reservation.
pub(super) fn is_known(
    state: &State,
    group: GroupId,
    host: Attachment,
    agent: &AgentIds,
    trigger: &Trigger,
) -> bool {
    let is_reserved = |client_id: &[u8]| {
        let client = DhcpClient { attachment: host, client_id, relay_info: &agent.to_relay_info() };
        state.reserved_address(group, None, &client).is_some()
    };
    state
        .sessions_by_attachment(group, &host)
        .any(|session| matches!(session.kind, SessionKind::Static(_)))
        || state.subscriber_by_login(&host.mac.to_string()).is_some()
        || match trigger {
            Trigger::Dhcp { payload, .. } => Message::decode(payload).is_ok_and(|message| {
                is_reserved(message.options.get(code::CLIENT_ID).unwrap_or_default())
            }),
            Trigger::Ended(session) => state.reserved_for(session.address).is_some(),
            Trigger::Ipv6(_) | Trigger::Relayed | Trigger::Renewal(_) => is_reserved(&[]),
        }
}

enum AuthState {
    /// With the identifiers that the request has.
    Pending(LoginId, Box<PendingLogin>, Box<Authorisation>),
    Accepted(Arc<Grant>),
    Rejected,
}

struct CacheEntry {
    /// The access line for which the host was authorised.
    agent: AgentIds,
    auth: AuthState,
    until: Tick,
}

/// The admission decision for a message.
pub(super) enum Admission {
    /// Pass it to the pool's server, with the RADIUS grant if there is one.
    Admit(Option<Arc<Grant>>),
    /// Hold it for RADIUS (`None`), or drop it with this counter label.
    Deny(Option<&'static str>),
}

/// Authorisation state of IPoE hosts.
pub(super) struct HostLogins {
    mode: DhcpLogin,
    /// Whether a host needs a customer record or a reservation, if RADIUS is not asked.
    is_for_customers: bool,
    pub(super) checker: LoginChecker,
    cache: BTreeMap<Attachment, CacheEntry>,
    by_expiry: BTreeSet<(Tick, Attachment)>,
    requests: BTreeMap<LoginId, Attachment>,
}

impl HostLogins {
    pub(super) fn new(mode: DhcpLogin, is_for_customers: bool, checker: LoginChecker) -> Self {
        let (cache, by_expiry, requests) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
        Self { mode, is_for_customers, checker, cache, by_expiry, requests }
    }

    /// Returns whether only known hosts are admitted, and RADIUS is not asked.
    pub(super) fn needs_record(&self) -> bool {
        self.mode == DhcpLogin::Open && self.is_for_customers
    }

    /// Returns the cached RADIUS grant of a host.
    pub(super) fn grant(&self, host: &Attachment) -> Option<Arc<Grant>> {
        match &self.cache.get(host)?.auth {
            AuthState::Accepted(grant) => Some(grant.clone()),
            AuthState::Pending(..) | AuthState::Rejected => None,
        }
    }

    /// Returns the access line for which a host has been authorised.
    pub(super) fn line(&self, host: &Attachment) -> Option<&AgentIds> {
        self.cache.get(host).map(|entry| &entry.agent)
    }

    /// Keeps a second session from getting the Acct-Session-Id of this new one.
    pub(super) fn on_up(&mut self, session: &Session) {
        let cached = self.cache.get_mut(&session.attachment).map(|entry| &mut entry.auth);
        if let (Some(AuthState::Accepted(grant)), Some(_)) = (cached, session.policy.early_id) {
            Arc::make_mut(grant).authorisation.early_id = None;
        }
    }

    /// Drops the cached accept of a session that has ended. A CoA or a used-up volume may have overruled it.
    pub(super) fn on_down(&mut self, wire: &mut Wire, session: &Session) {
        if self.grant(&session.attachment).is_some() {
            self.forget(wire, session.attachment);
        }
    }

    /// Returns a host's RADIUS username and password, unless its line lacks an ID that they need.
    fn login_of(&self, values: TemplateValues<'_>) -> Option<(String, String)> {
        let formats = self.checker.formats();
        let template = match (&*formats.dhcp_username, self.mode) {
            ("", DhcpLogin::CircuitId) => "{circuit_id}",
            ("", DhcpLogin::Open | DhcpLogin::Mac) => "{mac}",
            (template, _) => template,
        };
        let render = |template| {
            values
                .render(template)
                .ok()
                .filter(|(_, is_complete)| *is_complete)
                .map(|(text, _)| text)
        };
        Some((
            render(template)?,
            render(formats.dhcp_password.as_ref().map_or(template, |secret| secret.expose()))?,
        ))
    }

    /// Decides whether to admit a DHCPv4 message.
    pub(super) fn on_dhcp(
        &mut self,
        wire: &mut Wire,
        Ingress { from, s_tag }: Ingress,
        udp: &Udp4<'_>,
        state: &State,
        now: Tick,
    ) -> Admission {
        // Leave malformed messages to the pool's server, which counts them.
        let is_open = self.mode == DhcpLogin::Open && !self.is_for_customers;
        let message = if is_open { None } else { Message::decode(udp.payload).ok() };
        let Some(message) = message else { return Admission::Admit(None) };
        let host = Attachment { mac: message.chaddr, ..from };
        let wants_lease = matches!(message.kind, MessageType::Discover | MessageType::Request);
        let relay_info = message.options.get(code::RELAY_INFO).unwrap_or_default();
        let mut agent = AgentIds::of_relay_info(relay_info);
        // Reauthorise if the session has a timeout, which only RADIUS can extend, or if the line changed, since that is
        // another customer.
        let stays_authorised = lease_of(state, wire.group, &host).is_some_and(|session| {
            let login = session.authorisation.as_ref();
            login.is_none_or(|login| login.terms.session_timeout_s.is_none())
                && !session.policy.is_rejected
                && !session.agent_ids().is_other_line(&agent)
        });
        // Without RADIUS, each renewal checks that the host is still a customer.
        if !wants_lease || (stays_authorised && self.mode != DhcpLogin::Open) {
            return Admission::Admit(None);
        }
        let trigger = Trigger::Dhcp { src: udp.src, dst: udp.dst, payload: udp.payload.to_vec() };
        let pending_login = PendingLogin { from, s_tag, trigger };
        // A unicast renewal bypasses the relay agent, so take the line IDs from the lease.
        if let Some(SessionKind::Dhcp(lease)) =
            last_lease_of(state, wire.group, &host).map(|session| &session.kind)
            && agent.circuit_id.is_empty()
        {
            agent = AgentIds::of_relay_info(&lease.relay_info);
        }
        self.admit(wire, host, &agent, pending_login, state, now)
    }

    /// Decides whether to admit a host, sending a RADIUS request unless a result is cached or pending.
    pub(super) fn admit(
        &mut self,
        wire: &mut Wire,
        host: Attachment,
        agent: &AgentIds,
        newest: PendingLogin,
        state: &State,
        now: Tick,
    ) -> Admission {
        if self.checker.check_suspended(
            &host.mac.to_string(),
            HostLine { host: &host, agent },
            state,
        ) {
            return Admission::Deny(Some(SUSPENDED));
        }
        if self.mode == DhcpLogin::Open {
            if self.is_for_customers && !is_known(state, wire.group, host, agent, &newest.trigger) {
                self.checker.refuse(
                    &host.mac.to_string(),
                    HostLine { host: &host, agent },
                    UNKNOWN_USER,
                    state,
                );
                return Admission::Deny(Some("unknown_customer"));
            }
            return Admission::Admit(None);
        }
        let is_stale = |entry: &CacheEntry| entry.until <= now || entry.agent.is_other_line(agent);
        if self.cache.get(&host).is_some_and(is_stale) {
            self.forget(wire, host);
        }
        match self.cache.get_mut(&host).map(|entry| &mut entry.auth) {
            Some(AuthState::Accepted(grant)) => return Admission::Admit(Some(grant.clone())),
            Some(AuthState::Rejected) => return Admission::Deny(Some("radius_rejected")),
            Some(AuthState::Pending(_, pending_login, _)) => {
                // Reply to the newest message, whose transaction ID may differ.
                if matches!(newest.trigger, Trigger::Dhcp { .. } | Trigger::Ended(_)) {
                    **pending_login = newest;
                }
                return Admission::Deny(None);
            }
            None => {}
        }
        self.request(wire, HostLine { host: &host, agent }, newest, state, now)
    }

    /// Sends the RADIUS request for a host without a cached result.
    fn request(
        &mut self,
        wire: &mut Wire,
        from: HostLine<'_>,
        newest: PendingLogin,
        state: &State,
        now: Tick,
    ) -> Admission {
        let (host, agent) = (*from.host, from.agent.clone());
        let subscriber_id = newest.trigger.subscriber_id(last_lease_of(state, wire.group, &host));
        let values = TemplateValues {
            host: &host,
            agent: from.agent,
            subscriber_id: &subscriber_id,
            address: None,
        };
        let Some((username, password)) = self.login_of(values) else {
            self.checker.refuse(
                &host.mac.to_string(),
                from,
                "its request lacks the line ID for its user name",
                state,
            );
            return Admission::Deny(Some("no_circuit_id"));
        };
        if self.checker.check_suspended(&username, HostLine { host: &host, agent: &agent }, state) {
            return Admission::Deny(Some(SUSPENDED));
        }
        if self.requests.len() >= REQUESTS_MAX {
            // As in a RADIUS outage, an authorised lease continues.
            return if has_authorised_lease(state, wire.group, &host) {
                Admission::Admit(None)
            } else {
                Admission::Deny(Some("radius_busy"))
            };
        }
        if self.cache.len() >= CACHE_MAX {
            let is_pending = |host: &Attachment| {
                self.cache.get(host).is_some_and(|g| matches!(g.auth, AuthState::Pending(..)))
            };
            let oldest =
                self.by_expiry.iter().map(|(_, host)| *host).find(|host| !is_pending(host));
            oldest.into_iter().for_each(|oldest| self.forget(wire, oldest));
        }
        let mut names = self.checker.names(&username, values, state);
        names
            .early_id
            .take_if(|_| state.sessions_by_attachment(wire.group, &host).next().is_some());
        let credentials = Credentials::Pap { password: SecretOctets::new(&*password), username };
        let id = self.checker.next_id(Requester::Host);
        let service = GroupService::Dhcp;
        let line = agent.clone();
        let auth = AuthState::Pending(id, Box::new(newest), Box::new(names.clone()));
        let request = LoginRequest {
            credentials,
            attachment: host,
            group: wire.group,
            service,
            agent,
            names,
            address: None,
        };
        wire.output.push(Output::Login { id, request: Box::new(request) });
        self.requests.insert(id, host);
        self.insert(host, CacheEntry { agent: line, auth, until: now + REQUEST_TTL });
        Admission::Deny(None)
    }

    /// Records the outcome of a request. Returns the waiting login and a counter label.
    pub(super) fn answer(
        &mut self,
        wire: &mut Wire,
        id: LoginId,
        outcome: LoginOutcome,
        state: &State,
        now: Tick,
    ) -> Option<(Box<PendingLogin>, &'static str)> {
        let host = self.requests.remove(&id)?;
        let entry = self.cache.remove(&host)?;
        self.by_expiry.remove(&(entry.until, host));
        let CacheEntry { agent, auth: AuthState::Pending(_, pending_login, names), .. } = entry
        else {
            return None;
        };
        let from = HostLine { host: &host, agent: &agent };
        let label = match outcome {
            LoginOutcome::Accepted(grant)
                if self.checker.check_suspended(&grant.authorisation.username, from, state) =>
            {
                self.insert(
                    host,
                    CacheEntry { agent, auth: AuthState::Rejected, until: now + REJECT_TTL },
                );
                SUSPENDED
            }
            LoginOutcome::Accepted(grant) => {
                let (auth, until) = (AuthState::Accepted(grant.into()), now + ACCEPT_TTL);
                self.insert(host, CacheEntry { agent, auth, until });
                "radius_accepted"
            }
            LoginOutcome::Rejected { message } => {
                self.checker.refuse(&names.username, from, &refusal(&message), state);
                let restricted = self.checker.restricted_grant(*names).map(Arc::new);
                let kept = || Some(&state.kept_lease_of(wire.group, host)?.session);
                let lease = state
                    .sessions_by_attachment(wire.group, &host)
                    .find(|s| matches!(s.kind, SessionKind::Dhcp(_)));
                if let Some(session) = lease.or_else(kept)
                    && restricted.is_none()
                    && !session.policy.is_rejected
                {
                    wire.propose(
                        Pending::Nothing,
                        SessionOp::MarkRejected { address: session.address },
                    );
                }
                let (auth, until) =
                    (restricted.map_or(AuthState::Rejected, AuthState::Accepted), now + REJECT_TTL);
                self.insert(host, CacheEntry { agent, auth, until });
                "radius_rejected"
            }
            // The client retransmits, which starts a new request.
            LoginOutcome::Timeout => "radius_silent",
        };
        Some((pending_login, label))
    }

    fn insert(&mut self, host: Attachment, entry: CacheEntry) {
        self.by_expiry.insert((entry.until, host));
        self.cache.insert(host, entry);
    }

    /// Drops a host's cached result and cancels its request.
    pub(super) fn forget(&mut self, wire: &mut Wire, host: Attachment) {
        if let Some(entry) = self.cache.remove(&host) {
            self.by_expiry.remove(&(entry.until, host));
            if let AuthState::Pending(id, ..) = entry.auth {
                self.requests.remove(&id);
                wire.output.push(Output::CancelLogin(id));
            }
        }
    }
}

/// Returns the session of a host that has a DHCPv4 lease.
pub(super) fn lease_of<'a>(
    state: &'a State,
    group: GroupId,
    host: &Attachment,
) -> Option<&'a Session> {
    let mut sessions = state.sessions_by_attachment(group, host);
    let has_lease = |session: &&Arc<Session>| {
        matches!(session.kind, SessionKind::Dhcp(_)) && !session.waits_for_dhcp()
    };
    sessions.find(has_lease).map(|session| &**session)
}

/// Returns whether a host's lease continues while no server responds.
pub(super) fn has_authorised_lease(state: &State, group: GroupId, host: &Attachment) -> bool {
    lease_of(state, group, host).is_some_and(|session| !session.policy.is_rejected)
}

/// Like [`lease_of`], but also returns an ended session whose lease is kept.
fn last_lease_of<'a>(state: &'a State, group: GroupId, host: &Attachment) -> Option<&'a Session> {
    lease_of(state, group, host).or_else(|| Some(&*state.kept_lease_of(group, *host)?.session))
}
