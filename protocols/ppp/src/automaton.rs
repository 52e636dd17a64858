//! Option negotiation for one control protocol: drives the [`crate::fsm`] table with timers, counters and packets.
//!
//! This is the automaton of RFC 1661 §4, which LCP, IPCP and IPv6CP share. Max-Configure, Max-Terminate, Max-Failure
//! and the Restart timer are that RFC's, and the `Policy` has their values.

use crate::WireError;
use crate::config::Policy;
use crate::fsm::{Act, Event, State, transition};
use crate::wire::{self, ConfigOption, ConfigOptions, Packet, code};
use model::Tick;

/// The verdict on one option of the peer's Configure-Request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Accept the option.
    Ack,
    /// Suggest this encoded option instead. After Max-Failure Naks, the option is rejected.
    Nak(Vec<u8>),
    /// Like `Nak`, but for a mandatory option: after Max-Failure Naks, negotiation fails.
    Require(Vec<u8>),
    /// The option is not negotiable.
    Reject,
}

/// The reply to a Configure-Request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// Configure-Ack.
    Ack,
    /// Configure-Nak with these options.
    Nak(Vec<u8>),
    /// Configure-Reject with these options.
    Reject(Vec<u8>),
    /// Negotiation cannot converge.
    GiveUp,
}

/// The next step after the peer sent a Nak or Reject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Send a new request with the updated options.
    Retry,
    /// Negotiation cannot converge.
    GiveUp,
}

/// The options of one control protocol in one role.
pub(crate) trait Negotiation {
    /// PPP protocol number.
    const PROTOCOL: u16;

    /// Whether `code` is one of the protocol's codes beyond Code-Reject.
    fn is_extended(code: u8) -> bool;

    /// Appends the options for our next Configure-Request.
    fn write_request(&self, out: &mut Vec<u8>);

    /// Evaluates the peer's options, and stores them if the reply is an Ack.
    fn evaluate(
        &mut self,
        options: &[u8],
        may_nak: bool,
        p: &Policy<'_>,
    ) -> Result<Reply, WireError>;

    /// Handles a Nak of one of our options.
    fn on_nak(&mut self, option: ConfigOption<'_>, p: &Policy<'_>) -> Next;

    /// Handles a Reject of one of our options.
    fn on_reject(&mut self, kind: u8) -> Next;
}

/// Combines the verdicts on all options of a request into a reply.
///
/// Rejects take precedence over Naks (RFC 1661 §5.4). `may_nak` is false once Max-Failure Naks have been sent without
/// an Ack in between.
pub(crate) fn evaluate_each<'a>(
    options: &'a [u8],
    may_nak: bool,
    mut evaluate: impl FnMut(ConfigOption<'a>) -> Verdict,
) -> Result<Reply, WireError> {
    let mut naks = Vec::new();
    let mut rejects = Vec::new();
    let mut give_up = false;
    for option in ConfigOptions::new(options) {
        let option = option?;
        match evaluate(option) {
            Verdict::Ack => {}
            Verdict::Nak(suggestion) | Verdict::Require(suggestion) if may_nak => {
                naks.extend(suggestion)
            }
            // Max-Failure Naks have been sent, so further Naks become Rejects (RFC 1661 §4.6). A mandatory option
            // cannot be rejected, since the peer would then open the layer without it.
            Verdict::Require(_) => give_up = true,
            Verdict::Nak(_) | Verdict::Reject => rejects.extend_from_slice(option.whole),
        }
    }

    Ok(if give_up {
        Reply::GiveUp
    } else if !rejects.is_empty() {
        Reply::Reject(rejects)
    } else if !naks.is_empty() {
        Reply::Nak(naks)
    } else {
        Reply::Ack
    })
}

/// Whether the encoded `options` contain `wanted`, with the same value.
fn has_option(options: &[u8], wanted: &ConfigOption<'_>) -> bool {
    ConfigOptions::new(options)
        .any(|option| option.is_ok_and(|option| option.whole == wanted.whole))
}

/// An output of the automaton for the enclosing engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    /// A frame for the peer.
    Send(Vec<u8>),
    /// This-Layer-Up.
    Up,
    /// This-Layer-Down.
    Down,
    /// This-Layer-Finished.
    Finished,
    /// An extended code arrived while opened.
    Extended,
    /// Options will not converge; the engine should close the link.
    GiveUp,
}

/// One control protocol's automaton.
#[derive(Clone, Debug)]
pub(crate) struct Automaton<N> {
    pub(crate) options: N,
    state: State,
    /// RFC 1661 §4.6 Restart counter.
    attempts_left: u8,
    /// Configure-Naks sent without an Ack since: bounded by Max-Failure.
    naks_sent: u8,
    /// Configure-Naks received without an Ack since. Bounded by Max-Failure, because each is answered immediately.
    /// Rejects need no bound, since a rejected option is not requested again.
    naks_received: u8,
    /// Identifier of the newest Configure-Request.
    request_id: u8,
    /// Whether that request is still unanswered. A second reply is a duplicate and must not take an opened layer down.
    awaits_reply: bool,
    last_id: u8,
    deadline: Option<Tick>,
    /// Data of our Terminate-Requests.
    terminate_message: Box<str>,
}

/// The context that the actions of one event need.
struct Input<'a> {
    /// The received packet; `None` for a timeout or a local event.
    packet: Option<Packet<'a>>,
    /// The code and the options of the reply, if the packet is a Configure-Request.
    reply: Option<(u8, Vec<u8>)>,
    now: Tick,
}

impl<N: Negotiation> Automaton<N> {
    pub(crate) fn new(options: N) -> Self {
        Self {
            options,
            state: State::Initial,
            attempts_left: 0,
            naks_sent: 0,
            naks_received: 0,
            request_id: 0,
            awaits_reply: false,
            last_id: 0,
            deadline: None,
            terminate_message: Box::default(),
        }
    }

    /// Creates an automaton in the Opened state. Its next identifier follows `last_id`.
    pub(crate) fn opened(options: N, last_id: u8, p: &Policy<'_>) -> Self {
        let attempts_left = p.max_configure;
        Self { state: State::Opened, last_id, attempts_left, ..Self::new(options) }
    }

    pub(crate) fn state(&self) -> State {
        self.state
    }

    pub(crate) fn deadline(&self) -> Option<Tick> {
        self.deadline
    }

    pub(crate) fn next_id(&mut self) -> u8 {
        self.last_id = self.last_id.wrapping_add(1);
        self.last_id
    }

    pub(crate) fn lower_up(&mut self, now: Tick, p: &Policy<'_>, out: &mut Vec<Output>) {
        self.naks_sent = 0;
        self.naks_received = 0;
        self.awaits_reply = false;
        self.run(Event::Up, &Input { packet: None, reply: None, now }, p, out);
    }

    pub(crate) fn lower_down(&mut self, now: Tick, p: &Policy<'_>, out: &mut Vec<Output>) {
        self.run(Event::Down, &Input { packet: None, reply: None, now }, p, out);
    }

    pub(crate) fn open(&mut self, now: Tick, p: &Policy<'_>, out: &mut Vec<Output>) {
        self.run(Event::Open, &Input { packet: None, reply: None, now }, p, out);
    }

    /// Closes the layer. The caller truncates `terminate_message`.
    pub(crate) fn close(
        &mut self,
        terminate_message: &str,
        now: Tick,
        p: &Policy<'_>,
        out: &mut Vec<Output>,
    ) {
        self.terminate_message = terminate_message.into();
        self.run(Event::Close, &Input { packet: None, reply: None, now }, p, out);
    }

    /// Closes the layer unless it is already down or closing.
    pub(crate) fn abandon(
        &mut self,
        terminate_message: &str,
        now: Tick,
        p: &Policy<'_>,
        out: &mut Vec<Output>,
    ) {
        if self.state.is_alive() {
            self.close(terminate_message, now, p, out);
        }
    }

    /// Handles expiry of the Restart timer. Early calls are harmless.
    pub(crate) fn expire(&mut self, now: Tick, p: &Policy<'_>, out: &mut Vec<Output>) {
        if self.deadline.is_none_or(|at| now < at) {
            return;
        }
        let event = if self.attempts_left > 0 { Event::TimeoutRetry } else { Event::TimeoutFinal };
        self.run(event, &Input { packet: None, reply: None, now }, p, out);
    }

    /// Consumes a packet of this protocol.
    ///
    /// # Errors
    /// The reason the packet was dropped.
    pub(crate) fn receive(
        &mut self,
        packet: Packet<'_>,
        now: Tick,
        p: &Policy<'_>,
        out: &mut Vec<Output>,
    ) -> Result<(), WireError> {
        // In these states the lower layer is not up yet.
        if matches!(self.state, State::Initial | State::Starting) {
            return Err(WireError::OutOfPhase { protocol: N::PROTOCOL });
        }

        let mut input = Input { packet: Some(packet), reply: None, now };
        let event = match packet.code {
            code::CONFIGURE_REQUEST => match self.evaluate(packet, p)? {
                Reply::Ack => {
                    input.reply = Some((code::CONFIGURE_ACK, packet.data.to_vec()));
                    Event::RequestGood
                }
                Reply::Nak(options) => {
                    input.reply = Some((code::CONFIGURE_NAK, options));
                    Event::RequestBad
                }
                Reply::Reject(options) => {
                    input.reply = Some((code::CONFIGURE_REJECT, options));
                    Event::RequestBad
                }
                // The table has no event for this. The state stays as it is, and the engine closes the layer.
                Reply::GiveUp => return Self::give_up(out),
            },
            code::CONFIGURE_ACK => {
                self.acked(packet)?;
                Event::AckReceived
            }
            code::CONFIGURE_NAK | code::CONFIGURE_REJECT => {
                match self.refused_options(packet, p)? {
                    Next::Retry => Event::NakReceived,
                    Next::GiveUp => return Self::give_up(out),
                }
            }
            code::TERMINATE_REQUEST => Event::TerminateRequest,
            code::TERMINATE_ACK => Event::TerminateAck,
            code::CODE_REJECT => match packet.data.first() {
                // The data starts with the rejected code. The automaton cannot work without the codes up to
                // Code-Reject.
                Some(&refused) if refused <= code::CODE_REJECT => Event::RejectFatal,
                Some(_) => Event::RejectHarmless,
                None => {
                    let what = "rejected packet";
                    return Err(WireError::Truncated { what, have: 0, need: 1 });
                }
            },
            // Such as LCP's echoes and Protocol-Reject, which the enclosing engine handles.
            other if N::is_extended(other) => Event::Extended,
            _ => Event::UnknownCode,
        };
        self.run(event, &input, p, out);
        Ok(())
    }

    fn give_up(out: &mut Vec<Output>) -> Result<(), WireError> {
        out.push(Output::GiveUp);
        Ok(())
    }

    fn evaluate(&mut self, packet: Packet<'_>, p: &Policy<'_>) -> Result<Reply, WireError> {
        if matches!(self.state, State::Closed | State::Closing | State::Stopping) {
            // The table treats good and bad requests alike here; the options must not change.
            return Ok(Reply::Ack);
        }
        let reply = self.options.evaluate(packet.data, self.naks_sent < p.max_failure, p)?;
        match reply {
            Reply::Ack => self.naks_sent = 0,
            Reply::Nak(_) => self.naks_sent += 1,
            Reply::Reject(_) | Reply::GiveUp => {}
        }
        Ok(reply)
    }

    /// Checks that `packet` is the first reply to the newest Configure-Request.
    fn check_current(&self, packet: Packet<'_>) -> Result<(), WireError> {
        if self.awaits_reply && packet.id == self.request_id {
            return Ok(());
        }
        Err(WireError::Stale { protocol: N::PROTOCOL, code: packet.code, id: packet.id })
    }

    /// Handles a Configure-Ack, whose options must be exactly those of the request. RFC 1661 §5.2.
    fn acked(&mut self, packet: Packet<'_>) -> Result<(), WireError> {
        self.check_current(packet)?;
        let mut requested = Vec::new();
        self.options.write_request(&mut requested);
        if requested != packet.data {
            return Err(WireError::ForeignOptions { protocol: N::PROTOCOL, code: packet.code });
        }
        self.awaits_reply = false;
        self.naks_received = 0;
        Ok(())
    }

    /// Handles a Configure-Nak or Configure-Reject. RFC 1661 §5.3, §5.4.
    fn refused_options(&mut self, packet: Packet<'_>, p: &Policy<'_>) -> Result<Next, WireError> {
        self.check_current(packet)?;
        let refused = ConfigOptions::new(packet.data).collect::<Result<Vec<_>, _>>()?;
        let is_nak = packet.code == code::CONFIGURE_NAK;
        let mut requested = Vec::new();
        self.options.write_request(&mut requested);
        // A Nak may suggest other values and further options, but a Reject must repeat our options unchanged. An empty
        // reply refuses nothing. Both kinds of invalid reply are dropped before any state changes, so a valid reply to
        // the same request still counts.
        let is_foreign_reject =
            !is_nak && !refused.iter().all(|option| has_option(&requested, option));
        if refused.is_empty() || is_foreign_reject {
            return Err(WireError::ForeignOptions { protocol: N::PROTOCOL, code: packet.code });
        }

        self.awaits_reply = false;
        if is_nak {
            self.naks_received = self.naks_received.saturating_add(1);
        }
        // Each Nak is answered at once with a new request, so only this limit ends an exchange that does not converge.
        if self.naks_received > p.max_failure {
            return Ok(Next::GiveUp);
        }

        for option in refused {
            let next = if is_nak {
                self.options.on_nak(option, p)
            } else {
                self.options.on_reject(option.kind)
            };
            match next {
                Next::Retry => {}
                Next::GiveUp => return Ok(Next::GiveUp),
            }
        }
        Ok(Next::Retry)
    }

    fn run(&mut self, event: Event, input: &Input<'_>, p: &Policy<'_>, out: &mut Vec<Output>) {
        let (next, acts) = transition(self.state, event);
        self.state = next;
        if !next.is_timed() {
            self.deadline = None;
        }
        for act in acts {
            self.act(*act, input, p, out);
        }
    }

    /// Performs one action of the transition table. RFC 1661 §4.4.
    fn act(&mut self, act: Act, input: &Input<'_>, p: &Policy<'_>, out: &mut Vec<Output>) {
        // Only replies use this identifier, and the table sends those only for a received packet.
        let received_id = input.packet.map_or(0, |packet| packet.id);
        match act {
            Act::LayerUp => out.push(Output::Up),
            Act::LayerDown => out.push(Output::Down),
            // This action would request the lower layer. The engine brings that up by itself, and calls `lower_up`.
            Act::LayerStarted => {}
            Act::LayerFinished => out.push(Output::Finished),
            Act::InitCounter => self.attempts_left = self.attempts(p),
            Act::ZeroCounter => {
                // The layer pauses for one Restart period, so that the peer can process our Terminate-Ack.
                self.attempts_left = 0;
                self.deadline = Some(input.now + p.restart);
            }
            Act::SendRequest => {
                // RFC 1661 §5.1: a retransmission may keep its identifier, so a late reply to the first one still
                // counts.
                if !self.awaits_reply {
                    self.request_id = self.next_id();
                    self.awaits_reply = true;
                }
                let mut requested = Vec::new();
                self.options.write_request(&mut requested);
                out.push(Self::send(code::CONFIGURE_REQUEST, self.request_id, &requested));
                self.spend_attempt(input.now, p);
            }
            Act::SendAck | Act::SendNak => {
                // `receive` has prepared the reply. For `SendNak` it is a Configure-Nak or a Configure-Reject.
                if let Some((code, options)) = &input.reply {
                    out.push(Self::send(*code, received_id, options));
                }
            }
            Act::SendTerminate => {
                // The Configure-Request is abandoned, so a late reply to it is stale.
                self.awaits_reply = false;
                let id = self.next_id();
                out.push(Self::send(
                    code::TERMINATE_REQUEST,
                    id,
                    self.terminate_message.as_bytes(),
                ));
                self.spend_attempt(input.now, p);
            }
            Act::SendTerminateAck => out.push(Self::send(code::TERMINATE_ACK, received_id, &[])),
            Act::SendCodeReject => {
                if let Some(packet) = input.packet {
                    let id = self.next_id();
                    // The copy is cut off so that the reject fits any MRU.
                    out.push(Self::send(code::CODE_REJECT, id, wire::rejected_copy(packet.whole)));
                }
            }
            Act::Extended => out.push(Output::Extended),
        }
    }

    /// Returns the output that sends a packet of this protocol.
    fn send(code: u8, id: u8, data: &[u8]) -> Output {
        Output::Send(wire::frame(N::PROTOCOL, code, id, data))
    }

    /// Returns the initial Restart counter: Max-Terminate while closing, otherwise Max-Configure.
    fn attempts(&self, p: &Policy<'_>) -> u8 {
        match self.state {
            State::Closing | State::Stopping => p.max_terminate,
            State::Initial
            | State::Starting
            | State::Closed
            | State::Stopped
            | State::ReqSent
            | State::AckRcvd
            | State::AckSent
            | State::Opened => p.max_configure,
        }
    }

    fn spend_attempt(&mut self, now: Tick, p: &Policy<'_>) {
        self.attempts_left = self.attempts_left.saturating_sub(1);
        self.deadline = Some(now + p.restart);
    }
}

#[cfg(test)]
mod tests;
