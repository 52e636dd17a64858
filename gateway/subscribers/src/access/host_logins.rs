//! RADIUS authorisation of IPoE hosts. A host is authorised once, before its first OFFER, ACK or IPv6 session, and
//! again at each renewal if it has a Session-Timeout.
//!
//! In `DhcpLogin::Open` mode RADIUS is not asked. A *grant* holds the attributes of an Access-Accept. A *line* is the
//! subscriber's access line, as the circuit ID of option 82 names it. A *kept lease* is still valid although its
//! session has ended. A customer who is *suspended* in the cluster's records is refused whatever RADIUS says. If so
//! configured, a rejected host is admitted to the *walled garden*, which reaches only a few destinations.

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

/// The Subscriber-ID sub-option of option 82 (RFC 3993).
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
        let relay_info = match self {
            Self::Dhcp { payload, .. } => Message::decode(payload)
                .ok()
                .and_then(|message| message.options.get(code::RELAY_INFO).map(<[u8]>::to_vec)),
            Self::Ended(session) => relay_info_of(session),
            Self::Ipv6(_) | Self::Relayed | Self::Renewal(_) => None,
        };
        let relay_info = relay_info.or_else(|| relay_info_of(lease?)).unwrap_or_default();
        model::relay_sub_option(&relay_info, SUBSCRIBER_ID)
            .map(model::octets_text)
            .unwrap_or_default()
    }
}

/// Returns option 82 as a DHCP session has stored it.
fn relay_info_of(session: &Session) -> Option<Vec<u8>> {
    match &session.kind {
        SessionKind::Dhcp(lease) => Some(lease.relay_info.clone()),
        SessionKind::Ppp(_) | SessionKind::Static(_) => None,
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
    let is_static = state
        .sessions_by_attachment(group, &host)
        .any(|session| matches!(session.kind, SessionKind::Static(_)));
    if is_static || state.subscriber_by_login(&host.mac.to_string()).is_some() {
        return true;
    }

    // A reservation may name the client identifier, which only a DHCPv4 message has.
    match trigger {
        Trigger::Dhcp { payload, .. } => {
            let Ok(message) = Message::decode(payload) else { return false };
            let client_id = message.options.get(code::CLIENT_ID).unwrap_or_default();
            has_reservation(state, group, host, agent, client_id)
        }
        Trigger::Ended(session) => state.reserved_for(session.address).is_some(),
        Trigger::Ipv6(_) | Trigger::Relayed | Trigger::Renewal(_) => {
            has_reservation(state, group, host, agent, &[])
        }
    }
}

/// Returns whether any of the group's pools reserves an address for a host.
fn has_reservation(
    state: &State,
    group: GroupId,
    host: Attachment,
    agent: &AgentIds,
    client_id: &[u8],
) -> bool {
    let client = DhcpClient { attachment: host, client_id, relay_info: &agent.to_relay_info() };
    state.reserved_address(group, None, &client).is_some()
}

/// Fills in a template. Returns `None` if the template is invalid, or if a placeholder has no value.
fn render_complete(values: TemplateValues<'_>, template: &str) -> Option<String> {
    let (text, is_complete) = values.render(template).ok()?;
    is_complete.then_some(text)
}

enum AuthState {
    /// An outstanding request, with the accounting identifiers that it carries.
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
    /// Pass it to the pool's server. Without a grant, an existing session keeps the authorisation that it has stored.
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
        Self {
            mode,
            is_for_customers,
            checker,
            cache: BTreeMap::new(),
            by_expiry: BTreeSet::new(),
            requests: BTreeMap::new(),
        }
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

    /// Removes a new session's Acct-Session-Id from the cached accept, so that a second session gets another ID.
    pub(super) fn on_up(&mut self, session: &Session) {
        if session.policy.early_id.is_some()
            && let Some(entry) = self.cache.get_mut(&session.attachment)
            && let AuthState::Accepted(grant) = &mut entry.auth
        {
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
        let username = render_complete(values, template)?;
        let password = match &formats.dhcp_password {
            Some(secret) => render_complete(values, secret.expose())?,
            None => username.clone(),
        };
        Some((username, password))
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
        if self.mode == DhcpLogin::Open && !self.is_for_customers {
            return Admission::Admit(None);
        }
        // Leave malformed messages to the pool's server, which counts them.
        let Ok(message) = Message::decode(udp.payload) else { return Admission::Admit(None) };

        // Behind a relay agent the frame comes from the router, so `chaddr` identifies the client.
        let host = Attachment { mac: message.chaddr, ..from };
        let wants_lease = matches!(message.kind, MessageType::Discover | MessageType::Request);
        let relay_info = message.options.get(code::RELAY_INFO).unwrap_or_default();
        let mut agent = AgentIds::of_relay_info(relay_info);
        let stays_authorised = match lease_of(state, wire.group, &host) {
            Some(session) => !needs_reauthorisation(session, &agent),
            None => false,
        };
        // Only DISCOVER and REQUEST can create or extend a lease, so other messages need no login. Without RADIUS, each
        // renewal goes on to check that the host is still a customer.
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

    /// Decides whether to admit a host, sending a RADIUS request unless a result is cached or pending. `newest` is the
    /// event that needs the decision. If it has to wait, [`Self::answer`] returns it to be handled again.
    pub(super) fn admit(
        &mut self,
        wire: &mut Wire,
        host: Attachment,
        agent: &AgentIds,
        newest: PendingLogin,
        state: &State,
        now: Tick,
    ) -> Admission {
        // The customer record of an IPoE host may be named after its MAC address.
        if self.checker.check_suspended(
            &host.mac.to_string(),
            HostLine { host: &host, agent },
            state,
        ) {
            return Admission::Deny(Some(SUSPENDED));
        }

        // RADIUS is not asked in this mode.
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

        // A cached answer holds only for a while, and only for the line for which it was given. The same MAC address on
        // another line may belong to another customer.
        if let Some(entry) = self.cache.get(&host)
            && (entry.until <= now || entry.agent.is_other_line(agent))
        {
            self.forget(wire, host);
        }
        match self.cache.get_mut(&host).map(|entry| &mut entry.auth) {
            Some(AuthState::Accepted(grant)) => return Admission::Admit(Some(grant.clone())),
            Some(AuthState::Rejected) => return Admission::Deny(Some("radius_rejected")),
            Some(AuthState::Pending(_, pending_login, _)) => {
                // Only one event waits for each host. A DHCPv4 message replaces it, because the reply needs the newest
                // transaction ID. So does a reconnect. The other triggers leave the waiting event in place.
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
        let host = *from.host;
        let agent = from.agent.clone();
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
        // `admit` has checked the MAC address, but the customer record may have this name instead.
        if self.checker.check_suspended(&username, HostLine { host: &host, agent: &agent }, state) {
            return Admission::Deny(Some(SUSPENDED));
        }

        if self.requests.len() >= REQUESTS_MAX {
            // No request can be sent. As in a RADIUS outage, an authorised lease continues, so that a flood of new
            // hosts cannot take existing subscribers offline.
            return if has_authorised_lease(state, wire.group, &host) {
                Admission::Admit(None)
            } else {
                Admission::Deny(Some("radius_busy"))
            };
        }
        if self.cache.len() >= CACHE_MAX
            && let Some(oldest) = self.oldest_answered()
        {
            self.forget(wire, oldest);
        }

        let mut names = self.checker.names(&username, values, state);
        // A running session already has an Acct-Session-Id, so the request must not announce a new one.
        if names.early_id.is_some()
            && state.sessions_by_attachment(wire.group, &host).next().is_some()
        {
            names.early_id = None;
        }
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

    /// Returns the host whose cached answer expires first. Hosts that still wait for RADIUS are skipped.
    fn oldest_answered(&self) -> Option<Attachment> {
        self.by_expiry.iter().map(|(_, host)| *host).find(|host| {
            let auth = self.cache.get(host).map(|entry| &entry.auth);
            !matches!(auth, Some(AuthState::Pending(..)))
        })
    }

    /// Records the outcome of a request. Returns the waiting login and a counter label, or `None` if the request was
    /// cancelled. The caller continues the login with [`Self::grant`], and recognises a timeout by `radius_silent`.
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
            // The server may return another User-Name than the one that was checked before the request.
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
                let auth = AuthState::Accepted(grant.into());
                self.insert(host, CacheEntry { agent, auth, until: now + ACCEPT_TTL });
                "radius_accepted"
            }
            LoginOutcome::Rejected { message } => {
                self.checker.refuse(&names.username, from, &refusal(&message), state);
                let restricted = self.checker.restricted_grant(*names).map(Arc::new);

                // Unless the host is admitted to the walled garden, store the reject with its lease, once. Otherwise a
                // later RADIUS outage would extend or restore the lease.
                let lease = state
                    .sessions_by_attachment(wire.group, &host)
                    .find(|s| matches!(s.kind, SessionKind::Dhcp(_)))
                    .or_else(|| Some(&state.kept_lease_of(wire.group, host)?.session));
                if let Some(session) = lease
                    && restricted.is_none()
                    && !session.policy.is_rejected
                {
                    wire.propose(
                        Pending::Nothing,
                        SessionOp::MarkRejected { address: session.address },
                    );
                }

                // The reject is cached, so that the client's retransmissions do not each cause a request.
                let auth = match restricted {
                    Some(grant) => AuthState::Accepted(grant),
                    None => AuthState::Rejected,
                };
                self.insert(host, CacheEntry { agent, auth, until: now + REJECT_TTL });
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

/// Returns whether a client with a lease must log in again when it sends a request from the line `agent`.
fn needs_reauthorisation(session: &Session, agent: &AgentIds) -> bool {
    // Only RADIUS can extend a Session-Timeout.
    let has_timeout =
        session.authorisation.as_ref().is_some_and(|login| login.terms.session_timeout_s.is_some());
    // After a reject, only an accept extends the lease. Another line belongs to another customer.
    has_timeout || session.policy.is_rejected || session.agent_ids().is_other_line(agent)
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

/// Returns whether a host's lease continues while no server responds.
pub(super) fn has_authorised_lease(state: &State, group: GroupId, host: &Attachment) -> bool {
    lease_of(state, group, host).is_some_and(|session| !session.policy.is_rejected)
}

/// Like [`lease_of`], but also returns an ended session whose lease is kept.
fn last_lease_of<'a>(state: &'a State, group: GroupId, host: &Attachment) -> Option<&'a Session> {
    lease_of(state, group, host).or_else(|| Some(&*state.kept_lease_of(group, *host)?.session))
}
