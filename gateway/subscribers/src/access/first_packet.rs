//! RADIUS login of a host with a static address, at its first packet.
//!
//! An unknown source gets an ARP request, and only its reply starts a login, so a spoofed source costs no memory and no
//! RADIUS request. A trusted router vouches for the hosts behind it.
//!
//! A *routed* pool has its hosts behind such routers, where ARP cannot reach them. An *attachment* is a port, VLANs and
//! a MAC address, and a *line* is the same without the MAC address. If so configured, a host that RADIUS rejects still
//! gets a session in the *walled garden*, which reaches only a few destinations such as a payment portal.

mod presence;

use super::admission::{AccessFacts, Application, Decision};
use super::arp::probe;
use super::engine::{Pending, Wire};
use super::events::EventCounters;
use super::login::Grant;
use super::refused::HostLine;
use crate::proposer::OpOutcome;
use model::{AgentIds, Attachment, DownReason, GroupId, Line, Pool, Restriction, Session, Tick};
pub(super) use presence::Presence;
use raft_store::{OpReply, SessionOp, State};
use status::refusal::SUSPENDED;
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
    counters: Arc<EventCounters>,
    attempts: Attempts,
    pub(super) presence: Presence,
}

/// Returns the pool of an address whose user may log in.
fn pool_of(address: Ipv4Addr, group: GroupId, state: &State) -> Option<&Pool> {
    state
        .ipoe_pool_of(address)
        .filter(|pool| pool.group == group && pool.options.has_first_packet_login())
}

/// Returns whether a session is that of a rejected host, which has no right to its address.
fn is_rejected(session: &Session) -> bool {
    session.is_first_packet_login() && session.effective.restriction == Some(Restriction::Reject)
}

impl FirstPacketAccess {
    pub(super) fn new(
        group: GroupId,
        state: &State,
        counters: Arc<EventCounters>,
        now: Tick,
    ) -> Self {
        Self { counters, attempts: Attempts::default(), presence: Presence::new(group, state, now) }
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

        // A first-packet login, or a lease on the same line, loses its address to a new host if its own host no longer
        // answers ARP. Behind a router that cannot be tested, so the session keeps the address.
        let is_displaceable = |session: &Session| {
            let is_lease = matches!(session.kind, model::SessionKind::Dhcp(_));
            session.is_first_packet_login()
                || (is_lease && session.is_on_line(&from, &AgentIds::default()))
        };
        let is_held = session.is_some_and(|session| !is_displaceable(session) || pool.is_routed());
        // A reserved address is given out only by DHCP. A kept lease has outlived its session, and its client may still
        // use the address.
        let is_taken =
            is_held || state.reserved_for(address).is_some() || state.kept_lease(address).is_some();
        if is_taken || !wire.is_station(&from) {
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
            probe(wire, from, address, pool);
        } else {
            self.attempts.set(source, now + LOGIN_TIMEOUT);
            // Unlike a DHCP request, a data packet carries no circuit ID or remote ID.
            let access = AccessFacts::FirstPacket { address };
            let application =
                Application { host: from, agent: AgentIds::default(), session: None, access };
            if let Some(decision) = wire.admission.apply(&mut wire.output, application, state, now)
            {
                self.on_decision(wire, source, &decision, state, now);
            }
        }
    }

    /// Starts the session of an admitted source, and sets how long the source may not start another login.
    pub(super) fn on_decision(
        &mut self,
        wire: &mut Wire,
        source: Source,
        decision: &Decision,
        state: &State,
        now: Tick,
    ) {
        // An admitted source is delayed too, since its session may yet be refused. `on_outcome` lifts that otherwise.
        let delay = match decision {
            Decision::Admit(_) | Decision::Reject { .. } | Decision::InUse => REFUSED_DELAY,
            Decision::Retry | Decision::Unanswered => RETRY_DELAY,
        };
        self.attempts.set(source, now + delay);
        if decision.label() == SUSPENDED {
            // `on_customers_changed` ends this delay early, so that a lifted suspension takes effect at once.
            self.attempts.suspended.insert(source);
        }
        if let Decision::Admit(Some(grant)) = decision {
            self.commit(wire, source, grant, state);
        }
    }

    fn commit(&self, wire: &mut Wire, source: Source, grant: &Grant, state: &State) {
        let (attachment, address) = source;
        let username = grant.authorisation.identity.username.clone();
        // The host's address is static, so it cannot be given another.
        if let Some(other) = grant.address
            && other != address
        {
            let from = HostLine { host: &attachment, agent: &AgentIds::default() };
            let reason = format!("it uses {address}, but RADIUS gives {other}");
            self.counters.refuse(&username, from, &reason, state);
            return;
        }
        // A rejected host gets the walled garden only for an address outside the pool's range. Otherwise one line could
        // take all of the DHCP clients' addresses. It displaces nobody.
        let holder = state.session_by_address(address);
        let is_static =
            pool_of(address, wire.group, state).is_some_and(|pool| !pool.contains(address));
        if grant.is_rejected() && (!is_static || holder.is_some()) {
            return;
        }
        // A rejected host in the walled garden gives way to a host that is accepted.
        if let Some(holder) = holder
            && is_rejected(holder)
        {
            let down = SessionOp::Down { session: holder.id, reason: DownReason::Replaced };
            wire.propose(Pending::Nothing, down);
        }
        let authorisation = Box::new(grant.authorisation.clone());
        let up = SessionOp::SourceUp { address, attachment, authorisation };
        wire.propose(Pending::Source { source, username }, up);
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
                self.counters.refuse(username, from, &refusal.to_string(), state);
            }
            // Rejected hosts in the walled garden keep counting towards the limits.
            OpOutcome::Committed(OpReply::Session(session)) if is_rejected(session) => {}
            OpOutcome::Committed(_) | OpOutcome::Unknown => self.attempts.remove(source),
        }
    }
}
