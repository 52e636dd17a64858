//! IPoE hosts that a RADIUS server lets in: each is asked about once, before its first OFFER or ACK, or before it has IPv6; and at each renewal, if
//! the server has bounded its time.

use super::engine::{Output, Wire};
use super::login::{Grant, LoginChecker, LoginId, LoginOutcome, LoginRequest, SUSPENDED, refusal};
use api::types::config::DhcpLogin;
use dhcp::wire::{Message, MessageType, code};
use ether::Udp4;
use model::{
    AgentIds, Attachment, GroupId, GroupService, SecretOctets, Session, SessionKind, Tick,
};
use ppp::Credentials;
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

/// Hosts without a lease that are remembered; the oldest give way to new ones.
const GUESTS_MAX: usize = 4096;
/// Questions that are open at a time. A client that gives way before it has its answer asks again for nothing, and if all do, nobody gets in.
const ASKED_MAX: usize = 1024;
/// How long a client may take from its DISCOVER to its REQUEST until it is asked about anew.
const WELCOME_FOR: Duration = Duration::from_secs(30);
/// How long a refused client is not asked about again.
const REFUSED_FOR: Duration = Duration::from_secs(10);
/// How long a question may be open.
const ASKED_FOR: Duration = Duration::from_secs(60);

/// A login that a server has yet to decide, with the message that is answered then.
pub(super) struct PendingLogin {
    pub(super) from: Attachment,
    pub(super) s_tag: bool,
    pub(super) said: Said,
}

/// What the host has said.
pub(super) enum Said {
    /// A DHCPv4 message.
    Dhcp { src: Ipv4Addr, dst: Ipv4Addr, payload: Vec<u8> },
    /// That it wants IPv6, from this address.
    Ipv6(Ipv6Addr),
    /// Nothing: its session was ended, and it goes on using its lease.
    Ended(Arc<Session>),
}

enum Word {
    Asked(LoginId, Box<PendingLogin>),
    Welcome(Arc<Grant>),
    Refused,
}

struct Guest {
    /// The line that it was asked about on.
    agent: AgentIds,
    word: Word,
    until: Tick,
}

/// What becomes of a message.
pub(super) enum Admission {
    /// The server of the pool handles it. With a grant, as that says.
    In(Option<Arc<Grant>>),
    /// It waits, or gets no answer for this reason.
    Out(Option<&'static str>),
}

/// Who of the IPoE hosts may come in.
pub(super) struct HostLogins {
    by: DhcpLogin,
    pub(super) checker: LoginChecker,
    guests: BTreeMap<Attachment, Guest>,
    by_end: BTreeSet<(Tick, Attachment)>,
    asked: BTreeMap<LoginId, Attachment>,
}

impl HostLogins {
    pub(super) fn new(by: DhcpLogin, checker: LoginChecker) -> Self {
        let (guests, by_end, asked) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
        Self { by, checker, guests, by_end, asked }
    }

    /// What a server gave to a client that has no lease yet.
    pub(super) fn grant(&self, host: &Attachment) -> Option<Arc<Grant>> {
        match &self.guests.get(host)?.word {
            Word::Welcome(grant) => Some(grant.clone()),
            Word::Asked(..) | Word::Refused => None,
        }
    }

    /// The name under which a server knows a host.
    fn name_of(&self, host: &Attachment, agent: &AgentIds) -> String {
        match self.by {
            DhcpLogin::CircuitId => agent.circuit_id.clone(),
            DhcpLogin::Open | DhcpLogin::Mac => host.mac.to_string(),
        }
    }

    /// Looks at a message from a client.
    pub(super) fn knock(
        &mut self,
        wire: &mut Wire,
        (from, s_tag): (Attachment, bool),
        udp: &Udp4<'_>,
        state: &State,
        now: Tick,
    ) -> Admission {
        // What cannot be read is for the server of the pool to count.
        let message =
            if self.by == DhcpLogin::Open { None } else { Message::decode(udp.payload).ok() };
        let Some(message) = message else { return Admission::In(None) };
        let host = Attachment { mac: message.chaddr, ..from };
        let wants_lease = matches!(message.kind, MessageType::Discover | MessageType::Request);
        let relay_info = message.options.get(code::RELAY_INFO).unwrap_or_default();
        let mut agent = AgentIds::of_relay_info(relay_info);
        // Whose time is bounded gets more of it from nobody but the server, and another line is another customer's.
        let goes_on = lease_of(state, wire.group, &host).is_some_and(|session| {
            let login = session.authorisation.as_ref();
            login.is_none_or(|login| login.terms.session_timeout_s.is_none())
                && !session.agent_ids().is_other_line(&agent)
        });
        if !wants_lease || goes_on {
            return Admission::In(None);
        }
        let said = Said::Dhcp { src: udp.src, dst: udp.dst, payload: udp.payload.to_vec() };
        let waiting = PendingLogin { from, s_tag, said };
        // A renewal goes past the relay agent, which would name the line.
        if let Some(SessionKind::Dhcp(lease)) =
            lease_of(state, wire.group, &host).map(|session| &session.kind)
            && agent.circuit_id.is_empty()
        {
            agent = AgentIds::of_relay_info(&lease.relay_info);
        }
        self.admit(wire, (host, agent), waiting, state, now)
    }

    /// Looks at a host that has no lease; asks about it if nobody has.
    pub(super) fn admit(
        &mut self,
        wire: &mut Wire,
        (host, agent): (Attachment, AgentIds),
        newest: PendingLogin,
        state: &State,
        now: Tick,
    ) -> Admission {
        if self.checker.keeps_out(&host.mac.to_string(), (&host, &agent), state) {
            return Admission::Out(Some(SUSPENDED));
        }
        if self.by == DhcpLogin::Open {
            return Admission::In(None);
        }
        let is_over = |guest: &Guest| guest.until <= now || guest.agent.is_other_line(&agent);
        if self.guests.get(&host).is_some_and(is_over) {
            self.forget(wire, host);
        }
        match self.guests.get_mut(&host).map(|guest| &mut guest.word) {
            Some(Word::Welcome(grant)) => return Admission::In(Some(grant.clone())),
            Some(Word::Refused) => return Admission::Out(Some("radius_rejected")),
            Some(Word::Asked(_, waiting)) => {
                // The newest message gets the answer: its transaction id may be another one.
                if matches!(newest.said, Said::Dhcp { .. } | Said::Ended(_)) {
                    **waiting = newest;
                }
                return Admission::Out(None);
            }
            None => {}
        }
        let username = self.name_of(&host, &agent);
        if username.is_empty() {
            return Admission::Out(Some("no_circuit_id"));
        }
        if self.checker.keeps_out(&username, (&host, &agent), state) {
            return Admission::Out(Some(SUSPENDED));
        }
        if self.asked.len() >= ASKED_MAX {
            // As when no server answers: that is no reason to end what one has let in.
            let has_lease = lease_of(state, wire.group, &host).is_some();
            return if has_lease {
                Admission::In(None)
            } else {
                Admission::Out(Some("radius_busy"))
            };
        }
        if self.guests.len() >= GUESTS_MAX {
            let is_asked = |host: &Attachment| {
                self.guests.get(host).is_some_and(|g| matches!(g.word, Word::Asked(..)))
            };
            let oldest = self.by_end.iter().map(|(_, host)| *host).find(|host| !is_asked(host));
            oldest.into_iter().for_each(|oldest| self.forget(wire, oldest));
        }
        let names = self.checker.names(&username, (&host, &agent), state);
        let credentials = Credentials::Pap { password: SecretOctets::new(&*username), username };
        let id = self.checker.question(0);
        let service = GroupService::Dhcp;
        let line = agent.clone();
        let request = LoginRequest { credentials, attachment: host, service, agent, names };
        wire.output.push(Output::Login { id, request: Box::new(request) });
        self.asked.insert(id, host);
        let word = Word::Asked(id, Box::new(newest));
        self.remember(host, Guest { agent: line, word, until: now + ASKED_FOR });
        Admission::Out(None)
    }

    /// Takes the answer to a question; returns the message that has waited for it.
    pub(super) fn answer(
        &mut self,
        id: LoginId,
        outcome: LoginOutcome,
        state: &State,
        now: Tick,
    ) -> Option<(Box<PendingLogin>, &'static str)> {
        let host = self.asked.remove(&id)?;
        let guest = self.guests.remove(&host)?;
        self.by_end.remove(&(guest.until, host));
        let Guest { agent, word: Word::Asked(_, waiting), .. } = guest else { return None };
        let label = match outcome {
            LoginOutcome::Accepted(grant) => {
                let (word, until) = (Word::Welcome(grant.into()), now + WELCOME_FOR);
                self.remember(host, Guest { agent, word, until });
                "radius_accepted"
            }
            LoginOutcome::Rejected { message } => {
                let username = self.name_of(&host, &agent);
                self.checker.refuse(&username, (&host, &agent), &refusal(&message), state);
                let (word, until) = (Word::Refused, now + REFUSED_FOR);
                self.remember(host, Guest { agent, word, until });
                "radius_rejected"
            }
            // The client says it again, and is asked about again.
            LoginOutcome::Silence => "radius_silent",
        };
        Some((waiting, label))
    }

    fn remember(&mut self, host: Attachment, guest: Guest) {
        self.by_end.insert((guest.until, host));
        self.guests.insert(host, guest);
    }

    /// Forgets what a server has said of a host.
    pub(super) fn forget(&mut self, wire: &mut Wire, host: Attachment) {
        if let Some(guest) = self.guests.remove(&host) {
            self.by_end.remove(&(guest.until, host));
            if let Word::Asked(id, _) = guest.word {
                self.asked.remove(&id);
                wire.output.push(Output::ForgetLogin(id));
            }
        }
    }
}

/// The session of a host that has a DHCPv4 lease.
pub(super) fn lease_of<'a>(
    state: &'a State,
    group: GroupId,
    host: &Attachment,
) -> Option<&'a Session> {
    let mut own = state.sessions_by_attachment(group, host);
    let has_lease = |session: &&Arc<Session>| {
        matches!(session.kind, SessionKind::Dhcp(_)) && !session.waits_for_dhcp()
    };
    own.find(has_lease).map(|session| &**session)
}
