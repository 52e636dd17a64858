//! A sans-IO LAC: terminates its subscribers' PPPoE, and carries their PPP in tunnels.

use super::mac_of;
use super::proxy::{Mode, Negotiation};
use anyhow::{Result, ensure};
use ether::{Frame, ethertype};
use l2tp::lac::{Concentrator, Event, Settings};
use l2tp::wire::{Control, Packet};
use l2tp::{CallId, CallInfo, Phase, Saved};
use model::{MacAddr, Secret, Tick, Vlans};
use pppoe::{Code, Tag, tag};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const MAC: MacAddr = MacAddr([0x02, 0x6c, 0, 0, 0, 1]);
/// The PPPoE session ID of every subscriber.
const SID: u16 = 1;
const TIMER_RESOLUTION: Duration = Duration::from_millis(50);
/// The start of an LCP Configure-Request and of a CHAP Challenge.
const RENEGOTIATIONS: [[u8; 3]; 2] = [[0xc0, 0x21, 1], [0xc2, 0x23, 1]];

enum Link {
    Negotiating(Negotiation),
    /// The server has sent no frame yet. Without proxy LCP, the subscriber's first frame waits for that.
    Calling {
        session: u16,
        first: Option<Vec<u8>>,
    },
    Forwarding {
        session: u16,
    },
}

/// A LAC for [`super::Host`]s. Call [`Relay::poll`] after any input and at [`Relay::deadline`].
#[derive(Default)]
pub struct Relay {
    tunnel_count: u16,
    uses_proxy: bool,
    /// UDP payloads to send to the server.
    pub datagrams: Vec<Vec<u8>>,
    /// The counts of [`super::LacState`].
    pub(super) tunnels_ended: usize,
    pub(super) proxy_accepted: usize,
    pub(super) proxy_unexpected: usize,
    tunnels: BTreeMap<u16, Concentrator>,
    /// The tunnels that have had input since their last poll.
    pending: BTreeSet<u16>,
    timers_at: Tick,
    links: BTreeMap<usize, Link>,
    /// The subscriber of each tunnel and session ID.
    calls: BTreeMap<(u16, u16), usize>,
    out: Vec<Vec<u8>>,
}

fn frame_to(i: usize, ethertype: u16, payload: &[u8]) -> Vec<u8> {
    Frame { dst: mac_of(i), src: MAC, vlans: Vlans::NONE, s_tag: false, ethertype, payload }.emit()
}

fn ppp_to(i: usize, ppp: &[u8]) -> Vec<u8> {
    frame_to(i, ethertype::PPPOE_SESSION, &pppoe::emit_session(SID, ppp))
}

fn new_tunnel(id: u16) -> Concentrator {
    let (secret, hello_interval) =
        (Some(Secret::new(Relay::SECRET)), Duration::from_secs(4 + u64::from(id % 3)));
    Concentrator::new(Settings { id, secret, hello_interval, ..Settings::default() })
}

impl Relay {
    /// The tunnels' secret.
    pub const SECRET: &str = crate::network::TUNNEL_SECRET;

    /// Returns a LAC that puts subscriber `i` into tunnel `i % tunnel_count + 1`. See [`super::Wholesale`].
    #[must_use]
    pub fn new(tunnel_count: u16, uses_proxy: bool) -> Self {
        Self { tunnel_count, uses_proxy, ..Self::default() }
    }

    /// Returns the line that the calls of subscriber `i` report.
    #[must_use]
    pub fn line_of(i: usize) -> CallInfo {
        CallInfo {
            serial_number: u32::try_from(i).unwrap_or(u32::MAX),
            calling_number: format!("line-{i}").into(),
            circuit_id: format!("circuit-{i}").into(),
            down_bps: 100_000_000,
            up_bps: 40_000_000,
            ..CallInfo::default()
        }
    }

    /// Returns the tunnels by the LAC's IDs.
    #[must_use]
    pub fn tunnels(&self) -> &BTreeMap<u16, Concentrator> {
        &self.tunnels
    }

    /// Returns the server's IDs of a subscriber's call, once that carries PPP.
    #[must_use]
    pub fn call_of(&self, i: usize) -> Option<CallId> {
        let Link::Forwarding { session } = self.links.get(&i)? else { return None };
        self.tunnels.get(&self.tunnel_of(i))?.peer_call(*session)
    }

    /// Compares the LAC with the server's stored tunnels.
    ///
    /// # Errors
    /// A tunnel has ended, or a tunnel or call is not established at both ends.
    pub fn check_calls<'a>(&self, stored: impl Iterator<Item = (u16, &'a Saved)>) -> Result<()> {
        let at_lac = BTreeMap::from_iter(self.tunnels.values().map(|tunnel| {
            let calls =
                tunnel.sessions().map(|id| (id, tunnel.peer_call(id).map(|call| call.session)));
            (tunnel.peer_tunnel(), BTreeSet::from_iter(calls))
        }));
        let open = stored.filter(|(_, saved)| saved.head.phase == Phase::Established);
        let at_server = BTreeMap::from_iter(open.map(|(id, saved)| {
            let calls = saved.calls.iter().map(|(id, call)| (call.peer_id, Some(*id)));
            (Some(id), BTreeSet::from_iter(calls))
        }));
        ensure!(at_lac == at_server, "the LAC has the calls {at_lac:?}, the server {at_server:?}");
        Ok(())
    }

    /// Returns when [`Relay::poll`] is next due.
    #[must_use]
    pub fn deadline(&self) -> Option<Tick> {
        Some(self.tunnels.values().filter_map(Concentrator::deadline).min()?.max(self.timers_at))
    }

    fn tunnel_of(&self, i: usize) -> u16 {
        u16::try_from(i % usize::from(self.tunnel_count)).unwrap_or(0) + 1
    }

    fn mode_of(&self, i: usize) -> Mode {
        if self.uses_proxy { Mode::ALL[i % Mode::ALL.len()] } else { Mode::None }
    }

    /// Handles a UDP payload from the server.
    pub fn receive(&mut self, datagram: &[u8], now: Tick) {
        if let Ok(Packet::Control(Control { tunnel, .. }) | Packet::Data { tunnel, .. }) =
            Packet::parse(datagram)
            && let Some(lac) = self.tunnels.get_mut(&tunnel)
        {
            lac.receive(datagram, now);
            self.pending.insert(tunnel);
        }
    }

    /// Handles a frame of subscriber `i`.
    pub fn on_frame(&mut self, i: usize, frame: &Frame<'_>) {
        if let Ok((_, ppp)) = pppoe::parse_session(frame.payload) {
            return self.on_ppp(i, ppp);
        }
        let Ok(mut packet) = pppoe::Packet::parse(frame.payload) else { return };
        self.hang_up(i);
        (packet.code, packet.session_id) = match packet.code {
            Code::Padi => (Code::Pado, 0),
            Code::Padr => (Code::Pads, SID),
            Code::Padt | Code::Pado | Code::Pads => return,
        };
        self.links.insert(i, Link::Negotiating(Negotiation::default()));
        packet.tags.push(Tag::new(tag::AC_NAME, b"lac"));
        self.out.push(frame_to(i, ethertype::PPPOE_DISCOVERY, &packet.emit()));
    }

    /// Ends a subscriber's call, as when its line fails.
    pub fn hang_up(&mut self, i: usize) {
        let id = self.tunnel_of(i);
        if let Some(Link::Calling { session, .. } | Link::Forwarding { session }) =
            self.links.remove(&i)
        {
            self.calls.remove(&(id, session));
            self.tunnels.entry(id).and_modify(|tunnel| tunnel.hang_up(session));
            self.pending.insert(id);
        }
    }

    fn on_ppp(&mut self, i: usize, ppp: &[u8]) {
        let (id, mode) = (self.tunnel_of(i), self.mode_of(i));
        let tunnel = self.tunnels.entry(id).or_insert_with(|| new_tunnel(id));
        match self.links.get_mut(&i) {
            Some(Link::Negotiating(negotiation)) => {
                let (first, proxy) = if mode == Mode::None {
                    (Some(ppp.to_vec()), None)
                } else {
                    (None, negotiation.step(mode, ppp, |reply| self.out.push(ppp_to(i, &reply))))
                };
                if (first.is_some() || proxy.is_some())
                    && let Some(session) = tunnel.call(&Self::line_of(i), proxy.as_ref())
                {
                    self.links.insert(i, Link::Calling { session, first });
                    self.calls.insert((id, session), i);
                    self.pending.insert(id);
                }
            }
            Some(Link::Calling { session, .. } | Link::Forwarding { session }) => {
                if let Some(datagram) = tunnel.data(*session, ppp) {
                    self.datagrams.push(datagram);
                }
            }
            None => {}
        }
    }

    /// Queues the control messages that are due. Returns the frames for subscribers.
    pub fn poll(&mut self, now: Tick) -> Vec<Vec<u8>> {
        if now >= self.timers_at {
            self.timers_at = now + TIMER_RESOLUTION;
            let due =
                self.tunnels.iter().filter(|(_, lac)| lac.deadline().is_some_and(|at| at <= now));
            self.pending.extend(due.map(|(id, _)| *id));
        }
        while let Some(id) = self.pending.pop_first() {
            for event in self.tunnels.get_mut(&id).map(|lac| lac.poll(now)).unwrap_or_default() {
                self.on_event(id, event);
            }
        }
        std::mem::take(&mut self.out)
    }

    fn on_event(&mut self, id: u16, event: Event) {
        match event {
            Event::Send(datagram) => self.datagrams.push(datagram),
            Event::TunnelUp | Event::CallUp(_) => {}
            Event::TunnelDown(_) => self.tunnels_ended += 1,
            Event::CallDown { session, .. } => {
                let Some(i) = self.calls.remove(&(id, session)) else { return };
                self.links.remove(&i);
                let padt = pppoe::Packet { code: Code::Padt, session_id: SID, tags: Vec::new() };
                self.out.push(frame_to(i, ethertype::PPPOE_DISCOVERY, &padt.emit()));
            }
            Event::Frame { session, ppp } => {
                let Some(&i) = self.calls.get(&(id, session)) else { return };
                match self.links.insert(i, Link::Forwarding { session }) {
                    Some(Link::Calling { first: Some(first), .. }) => self.on_ppp(i, &first),
                    Some(Link::Calling { first: None, .. }) => self.count_proxy(i, &ppp),
                    Some(Link::Negotiating(_) | Link::Forwarding { .. }) | None => {}
                }
                self.out.push(ppp_to(i, &ppp));
            }
        }
    }

    /// Classifies a proxied call by the server's first frame.
    fn count_proxy(&mut self, i: usize, ppp: &[u8]) {
        let is_accepted = !RENEGOTIATIONS.iter().any(|start| ppp.starts_with(start));
        let is_unexpected = is_accepted == (self.mode_of(i) == Mode::LargeMru);
        self.proxy_accepted += usize::from(is_accepted);
        self.proxy_unexpected += usize::from(is_unexpected);
    }
}
