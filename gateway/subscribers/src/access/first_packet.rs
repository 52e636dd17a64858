//! RADIUS login of a host with a static address, at its first packet.
//!
//! An unknown source gets an ARP request, and only its reply starts a login, so a spoofed source costs no memory and no
//! RADIUS request. A trusted router vouches for the hosts behind it.
//!
//! A *routed* pool has its hosts behind such routers, where ARP cannot reach them. An *attachment* is a port, VLANs and
//! a MAC address, and a *line* is the same without the MAC address. If so configured, a host that RADIUS rejects still
//! gets a session in the *walled garden*, which reaches only a few destinations such as a payment portal.

mod presence;

use super::engine::{Output, Pending, Wire};
use super::events::EventCounters;
use super::login::{
    HostLine, LoginChecker, LoginId, LoginOutcome, LoginRequest, Requester, SUSPENDED, refusal,
    unauthenticated,
};
use crate::proposer::OpOutcome;
use config::TemplateValues;
use ether::{Arp, ArpOperation, ethertype};
use model::{
    AgentIds, Attachment, Authorisation, DownReason, GroupId, GroupService, Line, MacAddr, Pool,
    Restriction, SecretOctets, Session, Tick,
};
use ppp::Credentials;
pub(super) use presence::Presence;
use raft_store::{OpReply, SessionOp, State};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

/// The most logins that are in progress or have failed: from a host, from a line, and in the group.
const PER_HOST_MAX: usize = 16;
const PER_LINE_MAX: usize = 256;
const ALL_MAX: usize = 4096;
/// How long a source waits for its next attempt after a refusal, and after no answer.
const REFUSED_DELAY: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_secs(3);
/// How long a login may take.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);

/// A source address and where it was seen.
pub(super) type Source = (Attachment, Ipv4Addr);

/// The logins that are in progress or have failed, each with the time at which it is forgotten.
#[derive(Default)]
struct Attempts {
    by_source: BTreeMap<Source, Tick>,
    by_end: BTreeSet<(Tick, Source)>,
    per_line: BTreeMap<Line, usize>,
    /// The sources whose login has failed because their customer is suspended.
    suspended: BTreeSet<Source>,
}

impl Attempts {
    fn set(&mut self, source: Source, until: Tick) {
        self.remove(source);
        self.by_source.insert(source, until);
        self.by_end.insert((until, source));
        *self.per_line.entry(source.0.line()).or_default() += 1;
    }

    fn remove(&mut self, source: Source) {
        let Some(until) = self.by_source.remove(&source) else { return };
        self.by_end.remove(&(until, source));
        self.suspended.remove(&source);
        if let Some(count) = self.per_line.remove(&source.0.line())
            && count > 1
        {
            self.per_line.insert(source.0.line(), count - 1);
        }
    }

    /// Forgets the attempts that have expired, and returns whether this source has one left.
    fn contains(&mut self, source: Source, now: Tick) -> bool {
        while let Some(&(until, old)) = self.by_end.first()
            && until <= now
        {
            self.remove(old);
        }
        self.by_source.contains_key(&source)
    }

    /// Returns whether the limits allow another login. A router speaks for many hosts, so it has no limit per host.
    fn has_room(&self, from: Attachment, is_router: bool) -> bool {
        let of_host =
            self.by_source.range((from, Ipv4Addr::UNSPECIFIED)..=(from, Ipv4Addr::BROADCAST));
        self.by_source.len() < ALL_MAX
            && self.per_line.get(&from.line()).is_none_or(|count| *count < PER_LINE_MAX)
            && (is_router || of_host.count() < PER_HOST_MAX)
    }
}

pub(super) struct FirstPacketAccess {
    checker: LoginChecker,
    counters: Arc<EventCounters>,
    attempts: Attempts,
    requests: BTreeMap<LoginId, (Source, Authorisation)>,
    pub(super) presence: Presence,
}

/// Returns the pool of an address whose user may log in.
fn pool_of(address: Ipv4Addr, group: GroupId, state: &State) -> Option<&Pool> {
    state
        .ipoe_pool_of(address)
        .filter(|pool| pool.group == group && pool.options.has_first_packet_login)
}

/// Returns whether a session is that of a rejected host, which has no right to its address.
fn is_rejected(session: &Session) -> bool {
    session.is_first_packet_login() && session.policy.restriction == Some(Restriction::Reject)
}

/// Sends a host an ARP request from its gateway.
fn probe(wire: &mut Wire, (to, target_ip): Source, pool: &Pool) {
    let request = Arp {
        operation: ArpOperation::Request,
        sender_mac: wire.vmac,
        sender_ip: pool.gateway,
        target_mac: MacAddr::default(),
        target_ip,
    };
    wire.send(to, to.vlans.has_service_tag(), to.mac, ethertype::ARP, &request.emit());
}

impl FirstPacketAccess {
    pub(super) fn new(
        group: GroupId,
        state: &State,
        counters: Arc<EventCounters>,
        now: Tick,
    ) -> Self {
        let radius = context::settings::running(state).config.radius.clone();
        Self {
            checker: LoginChecker::new(radius, counters.clone(), group, false),
            counters,
            attempts: Attempts::default(),
            requests: BTreeMap::new(),
            presence: Presence::new(group, state, now),
        }
    }

    /// Handles a packet without a session. `is_verified` means that it is the host's own ARP reply, which shows that
    /// the source address is not spoofed.
    pub(super) fn on_source(
        &mut self,
        wire: &mut Wire,
        source: Source,
        is_verified: bool,
        state: &State,
        now: Tick,
    ) {
        let (from, address) = source;
        let Some(pool) = pool_of(address, wire.group, state) else { return };
        let session = state.session_by_address(address);
        if session.is_some_and(|session| session.attachment == from) {
            // The host is logged in already. Hearing from it keeps its session from ending for silence.
            return self.presence.on_heard(address);
        }

        // Only a session from a first-packet login can lose its address to a new host, and only if its own host no
        // longer answers ARP. Behind a router that cannot be tested, so the session keeps the address.
        let is_held =
            session.is_some_and(|session| !session.is_first_packet_login() || pool.is_routed());
        // A reserved address is given out only by DHCP. A kept lease has outlived its session, and its client may still
        // use the address.
        let is_taken =
            is_held || state.reserved_for(address).is_some() || state.kept_lease(address).is_some();
        // An all-zero or multicast MAC address, or the group's own, cannot be that of a subscriber.
        let is_station = from.is_known() && !from.mac.is_multicast() && from.mac != wire.vmac;
        if is_taken || !is_station {
            return;
        }
        // Without a quorum the session could not be committed. A source with a running or failed login waits too.
        if wire.quorum.is_lost() || self.attempts.contains(source, now) {
            return;
        }

        if pool.is_routed() && !pool.relays.values().any(|router| router.admits(&from)) {
            self.counters.add("source_refused", "untrusted_router");
        } else if !self.attempts.has_room(from, pool.is_routed()) {
            // Without limits, one host or line could fill the table and flood RADIUS by trying many addresses.
            self.counters.add("source_refused", "too_many_logins");
        } else if !is_verified && !pool.is_routed() {
            // The source may be spoofed, so only its ARP reply starts a login.
            probe(wire, source, pool);
        } else if let Some(session) = session
            && !is_rejected(session)
        {
            // Another host has logged in with this address, and keeps it for as long as it answers.
            self.presence.challenge(wire, session, pool, now);
        } else {
            self.request(wire, source, state, now);
        }
    }

    /// Sends the RADIUS request for a source, unless its customer is suspended.
    fn request(&mut self, wire: &mut Wire, source: Source, state: &State, now: Tick) {
        let (host, address) = source;
        // Unlike a DHCP request, a data packet carries no circuit ID or remote ID.
        let agent = AgentIds::default();
        let values = TemplateValues {
            host: &host,
            agent: &agent,
            subscriber_id: "",
            address: Some(address),
        };
        let formats = self.checker.formats();
        let template = match &*formats.first_packet_username {
            "" => "{ip}",
            template => template,
        };
        let (username, _) = values.render(template).unwrap_or_default();
        // The host has no credentials, so the request uses PAP with a configured password, or else with the name.
        let password = match &formats.dhcp_password {
            Some(secret) => values.render(secret.expose()).unwrap_or_default().0,
            None => username.clone(),
        };
        // A suspension in the cluster's customer records overrides RADIUS. The check records the refusal, and the
        // attempt keeps the host's next packets from repeating it at once.
        if self.checker.check_suspended(&username, HostLine { host: &host, agent: &agent }, state) {
            self.counters.add("auth", SUSPENDED);
            return self.attempts.set(source, now + RETRY_DELAY);
        }

        let id = self.checker.next_id(Requester::FirstPacket);
        let names = self.checker.names(&username, values, state);
        self.attempts.set(source, now + LOGIN_TIMEOUT);
        self.requests.insert(id, (source, names.clone()));
        let request = LoginRequest {
            credentials: Credentials::Pap { password: SecretOctets::new(&*password), username },
            attachment: host,
            group: wire.group,
            service: GroupService::Dhcp,
            agent,
            names,
            address: Some(address),
        };
        wire.output.push(Output::Login { id, request: Box::new(request) });
    }

    /// Handles the outcome of a RADIUS request.
    pub(super) fn on_login(
        &mut self,
        wire: &mut Wire,
        id: LoginId,
        outcome: LoginOutcome,
        state: &State,
        now: Tick,
    ) {
        // `names` holds the User-Name and the other identifiers that the request was sent with.
        let Some((source, names)) = self.requests.remove(&id) else { return };
        let (attachment, address) = source;
        let from = HostLine { host: &attachment, agent: &AgentIds::default() };
        // A rejected host in the walled garden may hold the address. It gives way to a host that is accepted.
        let holder = state.session_by_address(address).filter(|session| is_rejected(session));
        let refuse = |reason: &str| self.checker.refuse(&names.username, from, reason, state);

        // `delay` is how long this source may not start another login. It is set for an accept too, since the proposed
        // session may yet be refused. `on_outcome` lifts it otherwise.
        let (label, delay, grant) = match outcome {
            // The server may return another User-Name than the one that was checked before the request.
            LoginOutcome::Accepted(grant)
                if self.checker.check_suspended(&grant.authorisation.username, from, state) =>
            {
                (SUSPENDED, REFUSED_DELAY, None)
            }
            LoginOutcome::Accepted(grant) => {
                // The host's address is static, so it cannot be given another.
                if let Some(other) = grant.address
                    && other != address
                {
                    refuse(&format!("it uses {address}, but RADIUS gives {other}"));
                    ("radius_accepted", REFUSED_DELAY, None)
                } else {
                    ("radius_accepted", REFUSED_DELAY, Some(*grant))
                }
            }
            LoginOutcome::Rejected { message } => {
                refuse(&refusal(&message));
                // A rejected host gets the walled garden only for an address outside the pool's range. Otherwise one
                // line could take all of the DHCP clients' addresses. It does not displace another rejected host.
                let is_static =
                    pool_of(address, wire.group, state).is_some_and(|pool| !pool.contains(address));
                let grant = if is_static && holder.is_none() {
                    self.checker.restricted_grant(unauthenticated(&names.username, &names))
                } else {
                    None
                };
                ("radius_rejected", REFUSED_DELAY, grant)
            }
            LoginOutcome::Timeout => {
                refuse(status::refusal::RADIUS_TIMEOUT);
                ("radius_silent", RETRY_DELAY, None)
            }
        };

        self.counters.add("auth", label);
        self.attempts.set(source, now + delay);
        if label == SUSPENDED {
            // `on_customers_changed` ends this delay early, so that a lifted suspension takes effect at once.
            self.attempts.suspended.insert(source);
        }

        if let Some(grant) = grant {
            if let Some(holder) = holder {
                wire.propose(
                    Pending::Nothing,
                    SessionOp::Down { session: holder.id, reason: DownReason::Replaced },
                );
            }
            let pending =
                Pending::Source { source, username: grant.authorisation.username.clone() };
            let authorisation = Box::new(grant.authorisation);
            wire.propose(pending, SessionOp::SourceUp { address, attachment, authorisation });
        }
    }

    /// Lets the hosts of suspended customers try again.
    pub(super) fn on_customers_changed(&mut self) {
        while let Some(source) = self.attempts.suspended.pop_first() {
            self.attempts.remove(source);
        }
    }

    /// Handles the outcome of a proposed session.
    pub(super) fn on_outcome(
        &mut self,
        source: Source,
        username: &str,
        outcome: &OpOutcome,
        state: &State,
    ) {
        match outcome {
            OpOutcome::Committed(OpReply::Refused(refusal)) => {
                self.counters.on_refusal(refusal);
                let from = HostLine { host: &source.0, agent: &AgentIds::default() };
                self.checker.refuse(username, from, &refusal.to_string(), state);
            }
            // Rejected hosts in the walled garden keep counting towards the limits.
            OpOutcome::Committed(OpReply::Session(session)) if is_rejected(session) => {}
            OpOutcome::Committed(_) | OpOutcome::Unknown => self.attempts.remove(source),
        }
    }
}
