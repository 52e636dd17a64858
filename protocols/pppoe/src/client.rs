//! PPPoE discovery client: finds an access concentrator and opens one session.

use crate::{Code, LineInfo, Packet, Tag, padt, tag};
use model::{MacAddr, Tick};
use std::time::Duration;

/// Client settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Service-Name to request; empty accepts any.
    pub service: Vec<u8>,
    /// Host-Uniq, which distinguishes clients that share a MAC address; empty omits the tag.
    pub host_uniq: Vec<u8>,
    /// Accept offers only from this AC-Name.
    pub ac_name: Option<String>,
    /// PPP-Max-Payload to request, if above 1492 octets. RFC 4638.
    pub max_payload: Option<u16>,
    /// Line attributes to insert, simulating an access node. TR-101.
    pub line: LineInfo,
    /// Initial retransmission timeout; doubles with each attempt.
    pub timeout: Duration,
    /// Maximum transmissions of PADI, and then of PADR.
    pub attempts_max: u8,
}

impl Config {
    /// Returns typical client settings, with pppd's timeouts of 5, 10 and 20 s.
    #[must_use]
    pub fn new(service: impl Into<Vec<u8>>, host_uniq: impl Into<Vec<u8>>) -> Self {
        Self {
            service: service.into(),
            host_uniq: host_uniq.into(),
            ac_name: None,
            max_payload: None,
            line: LineInfo::default(),
            timeout: Duration::from_secs(5),
            attempts_max: 3,
        }
    }
}

/// An input to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// Open a session.
    Start,
    /// A discovery packet addressed to the host.
    Frame {
        /// Its source.
        from_mac: MacAddr,
        /// The packet.
        packet: &'a Packet<'a>,
    },
    /// The timer for [`Client::deadline`] fired, possibly early.
    Deadline,
    /// End the session, or abort discovery.
    Close,
}

/// An output for the client's driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send a frame of type `ethertype::PPPOE_DISCOVERY`.
    Send {
        /// Destination MAC address.
        dst: MacAddr,
        /// Discovery payload.
        payload: Vec<u8>,
    },
    /// The session is open and PPP may start.
    Opened {
        /// Session ID.
        sid: u16,
        /// The concentrator's address.
        server: MacAddr,
    },
    /// Either side ended the session.
    Closed,
    /// Discovery failed; see [`Client::failure`].
    Failed,
}

/// The reason discovery failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// No PADO.
    NoOffer,
    /// No PADS.
    NoConfirmation,
    /// A PADS with an error, or without a session id.
    Refused {
        /// Kind of the error tag, 0 when there was none.
        kind: u16,
        /// Its text.
        text: String,
    },
}

/// The fields of the accepted PADO that are needed to send and retransmit the PADR.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Offer {
    server: MacAddr,
    cookie: Option<Vec<u8>>,
    relay_session_id: Option<Vec<u8>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Idle,
    Initiating { sent: u8, until: Tick },
    Requesting { offer: Offer, sent: u8, until: Tick },
    Open { server: MacAddr, sid: u16 },
    Failed(Failure),
}

/// A PPPoE discovery client for one session.
#[derive(Clone, Debug)]
pub struct Client {
    cfg: Config,
    state: State,
    max_payload: Option<u16>,
}

impl Client {
    /// Returns a host that waits for [`Event::Start`].
    #[must_use]
    pub fn new(cfg: Config) -> Self {
        Self { cfg, state: State::Idle, max_payload: None }
    }

    /// Returns when [`Event::Deadline`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Tick> {
        match &self.state {
            State::Initiating { until, .. } | State::Requesting { until, .. } => Some(*until),
            State::Idle | State::Open { .. } | State::Failed(_) => None,
        }
    }

    /// Returns the session, once open: its id and the concentrator's address.
    #[must_use]
    pub fn session(&self) -> Option<(u16, MacAddr)> {
        match &self.state {
            State::Open { server, sid } => Some((*sid, *server)),
            State::Idle
            | State::Initiating { .. }
            | State::Requesting { .. }
            | State::Failed(_) => None,
        }
    }

    /// Returns the PPP payload in octets that the concentrator agreed to. RFC 4638.
    #[must_use]
    pub fn max_payload(&self) -> Option<u16> {
        self.max_payload
    }

    /// Returns why the last attempt failed.
    #[must_use]
    pub fn failure(&self) -> Option<&Failure> {
        match &self.state {
            State::Failed(failure) => Some(failure),
            State::Idle
            | State::Initiating { .. }
            | State::Requesting { .. }
            | State::Open { .. } => None,
        }
    }

    /// Consumes one event; the only place where the state changes.
    #[must_use]
    pub fn step(&mut self, event: Event<'_>, now: Tick) -> Vec<Action> {
        let state = std::mem::replace(&mut self.state, State::Idle);
        let (state, actions) = match state {
            State::Idle | State::Failed(_) => self.idle(state, &event, now),
            State::Initiating { sent, until } => self.initiating(sent, until, &event, now),
            State::Requesting { offer, sent, until } => {
                self.requesting(offer, sent, until, &event, now)
            }
            State::Open { server, sid } => open(server, sid, &event),
        };
        self.state = state;
        actions
    }

    fn idle(&mut self, state: State, event: &Event<'_>, now: Tick) -> (State, Vec<Action>) {
        match event {
            Event::Start => {
                self.max_payload = None;
                self.initiate(0, now)
            }
            Event::Close => (State::Idle, vec![Action::Closed]),
            Event::Frame { .. } | Event::Deadline => (state, vec![]),
        }
    }

    fn initiating(
        &mut self,
        sent: u8,
        until: Tick,
        event: &Event<'_>,
        now: Tick,
    ) -> (State, Vec<Action>) {
        let stay = State::Initiating { sent, until };
        match event {
            Event::Start => (stay, vec![]),
            Event::Close => (State::Idle, vec![Action::Closed]),
            Event::Deadline if now < until => (stay, vec![]),
            Event::Deadline if sent >= self.cfg.attempts_max => {
                (State::Failed(Failure::NoOffer), vec![Action::Failed])
            }
            Event::Deadline => self.initiate(sent, now),
            Event::Frame { from_mac, packet } => match self.accept(*from_mac, packet) {
                Some(offer) => self.request(offer, 0, now),
                None => (stay, vec![]),
            },
        }
    }

    fn requesting(
        &mut self,
        offer: Offer,
        sent: u8,
        until: Tick,
        event: &Event<'_>,
        now: Tick,
    ) -> (State, Vec<Action>) {
        match event {
            Event::Close => (State::Idle, vec![Action::Closed]),
            Event::Deadline if now < until => (State::Requesting { offer, sent, until }, vec![]),
            Event::Deadline if sent >= self.cfg.attempts_max => {
                (State::Failed(Failure::NoConfirmation), vec![Action::Failed])
            }
            Event::Deadline => self.request(offer, sent, now),
            Event::Frame { from_mac, packet }
                if packet.code == Code::Pads
                    && *from_mac == offer.server
                    && self.is_mine(packet) =>
            {
                self.confirmed(offer.server, packet)
            }
            Event::Start | Event::Frame { .. } => {
                (State::Requesting { offer, sent, until }, vec![])
            }
        }
    }

    fn confirmed(&mut self, server: MacAddr, pads: &Packet<'_>) -> (State, Vec<Action>) {
        let error = pads.error().filter(|(kind, _)| {
            // Generic-Error is a refusal only without a session ID; it may also accompany a successful PADS.
            pads.session_id == 0 || *kind != tag::GENERIC_ERROR
        });
        if pads.session_id == 0 || error.is_some() {
            let (kind, text) = error.unwrap_or_default();
            let failure = Failure::Refused { kind, text: text.into_owned() };
            return (State::Failed(failure), vec![Action::Failed]);
        }
        // The concentrator may lower the payload that we requested, but not raise it or offer one unrequested.
        self.max_payload =
            pads.max_payload().filter(|octets| Some(*octets) <= self.cfg.max_payload);
        let sid = pads.session_id;
        (State::Open { server, sid }, vec![Action::Opened { sid, server }])
    }

    /// Returns the offer in a PADO if it is acceptable.
    fn accept(&self, server: MacAddr, packet: &Packet<'_>) -> Option<Offer> {
        let service_matches = self.cfg.service.is_empty()
            || packet
                .tags
                .iter()
                .any(|t| t.kind == tag::SERVICE_NAME && t.value == self.cfg.service);
        let ac_matches = match &self.cfg.ac_name {
            Some(name) => packet.tag(tag::AC_NAME) == Some(name.as_bytes()),
            None => true,
        };
        let is_acceptable = packet.code == Code::Pado
            && !server.is_multicast()
            && packet.error().is_none()
            && self.is_mine(packet)
            && service_matches
            && ac_matches;
        if !is_acceptable {
            return None;
        }
        Some(Offer {
            server,
            cookie: packet.tag(tag::AC_COOKIE).map(<[u8]>::to_vec),
            relay_session_id: packet.tag(tag::RELAY_SESSION_ID).map(<[u8]>::to_vec),
        })
    }

    /// Whether the packet echoes our Host-Uniq, and is thus not for another client with the same MAC address.
    fn is_mine(&self, packet: &Packet<'_>) -> bool {
        packet.tag(tag::HOST_UNIQ).unwrap_or_default() == self.cfg.host_uniq
    }

    fn initiate(&self, sent: u8, now: Tick) -> (State, Vec<Action>) {
        let payload = self.packet(Code::Padi, None);
        let state = State::Initiating { sent: sent + 1, until: now + self.wait(sent) };
        (state, vec![Action::Send { dst: MacAddr::BROADCAST, payload }])
    }

    fn request(&self, offer: Offer, sent: u8, now: Tick) -> (State, Vec<Action>) {
        let payload = self.packet(Code::Padr, Some(&offer));
        let dst = offer.server;
        let state = State::Requesting { offer, sent: sent + 1, until: now + self.wait(sent) };
        (state, vec![Action::Send { dst, payload }])
    }

    /// Returns the retransmission timeout, which doubles up to 64 times the initial one.
    fn wait(&self, sent: u8) -> Duration {
        const DOUBLINGS_MAX: u8 = 6;
        self.cfg.timeout.saturating_mul(1 << sent.min(DOUBLINGS_MAX))
    }

    fn packet(&self, code: Code, offer: Option<&Offer>) -> Vec<u8> {
        let mut tags = vec![Tag::new(tag::SERVICE_NAME, &self.cfg.service)];
        if !self.cfg.host_uniq.is_empty() {
            tags.push(Tag::new(tag::HOST_UNIQ, &self.cfg.host_uniq));
        }
        let max_payload = self.cfg.max_payload.map(u16::to_be_bytes);
        if let Some(octets) = &max_payload {
            tags.push(Tag::new(tag::PPP_MAX_PAYLOAD, octets));
        }
        // A PADR echoes these tags of the PADO unchanged. RFC 2516 appendix A.
        if let Some(offer) = offer {
            if let Some(cookie) = &offer.cookie {
                tags.push(Tag::new(tag::AC_COOKIE, cookie));
            }
            if let Some(relay_session_id) = &offer.relay_session_id {
                tags.push(Tag::new(tag::RELAY_SESSION_ID, relay_session_id));
            }
        }
        let line = self.cfg.line.emit();
        if let Some(line) = &line {
            tags.push(Tag::new(tag::VENDOR_SPECIFIC, line));
        }
        Packet { code, session_id: 0, tags }.emit()
    }
}

fn open(server: MacAddr, sid: u16, event: &Event<'_>) -> (State, Vec<Action>) {
    match event {
        Event::Close => {
            let terminate = Action::Send { dst: server, payload: padt(sid, None) };
            (State::Idle, vec![terminate, Action::Closed])
        }
        Event::Frame { from_mac, packet }
            if packet.code == Code::Padt && packet.session_id == sid && *from_mac == server =>
        {
            (State::Idle, vec![Action::Closed])
        }
        Event::Start | Event::Deadline | Event::Frame { .. } => {
            (State::Open { server, sid }, vec![])
        }
    }
}

#[cfg(test)]
mod tests;
