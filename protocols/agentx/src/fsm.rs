//! One session: opens it, registers the subtrees, answers requests and checks that the master agent is alive.
//!
//! This is the subagent's side of AgentX (RFC 2741). The master agent is the SNMP daemon, which passes on the requests
//! for the registered subtrees.

use crate::config::{
    BULK_VARBINDS_MAX, Config, OUTPUT_OCTETS_MAX, PING_INTERVAL, RESPONSE_TIMEOUT,
};
use crate::error::{Request, SessionError};
use crate::objects::{Notification, Objects, Oid, SearchRange, Value, VarBind};
use crate::wire::{Header, Ids, Incoming, Outgoing, Refusal};
use model::Tick;
use std::collections::VecDeque;

/// `snmpTrapOID.0`, the first variable of a notification (RFC 2741 §6.2.10).
const TRAP_OID: [u32; 11] = [1, 3, 6, 1, 6, 3, 1, 1, 4, 1, 0];
/// With this many unanswered requests, further notifications are refused.
const PENDING_MAX: usize = 64;

/// A request that awaits its response.
#[derive(Clone, Debug)]
struct Pending {
    packet: u32,
    request: Request,
    deadline: Tick,
}

/// The subagent's side of a session.
#[derive(Clone, Debug)]
pub struct Subagent {
    config: Config,
    /// `None` until the master agent has responded to the Open.
    session: Option<u32>,
    last_packet: u32,
    /// Oldest first.
    pending: VecDeque<Pending>,
    ping_at: Tick,
    /// The start of an incomplete PDU.
    input: Vec<u8>,
    output: Vec<u8>,
}

impl Subagent {
    /// Starts a session on a new stream.
    #[must_use]
    pub fn open(config: &Config, now: Tick) -> Self {
        let mut this = Self {
            config: config.clone(),
            session: None,
            last_packet: 0,
            pending: VecDeque::new(),
            ping_at: now,
            input: Vec::new(),
            output: Vec::new(),
        };
        this.send(Request::Open, Outgoing::Open { description: &config.description }, now);
        this
    }

    /// Whether the master agent has accepted the session and all subtrees.
    #[must_use]
    pub fn is_registered(&self) -> bool {
        let is_setting_up = self
            .pending
            .iter()
            .any(|pending| matches!(pending.request, Request::Open | Request::Register(_)));
        self.session.is_some() && !is_setting_up
    }

    /// Returns the octets that wait to be written to the stream.
    #[must_use]
    pub fn output(&self) -> &[u8] {
        &self.output
    }

    /// Removes the first `octets` of the output, which have been written.
    pub fn on_written(&mut self, octets: usize) {
        self.output.drain(..octets.min(self.output.len()));
    }

    /// Returns when [`Self::on_deadline`] is due.
    #[must_use]
    pub fn deadline(&self) -> Tick {
        self.pending.front().map_or(self.ping_at, |oldest| oldest.deadline)
    }

    /// Sends a Ping if one is due. An early call does nothing.
    ///
    /// # Errors
    /// A request has had no response for too long.
    pub fn on_deadline(&mut self, now: Tick) -> Result<(), SessionError> {
        if now < self.deadline() {
            return Ok(());
        }
        if let Some(oldest) = self.pending.front() {
            return Err(SessionError::Timeout(oldest.request.clone()));
        }
        self.send(Request::Ping, Outgoing::Ping, now);
        Ok(())
    }

    /// Sends a notification. Returns false, and sends nothing, before the registration or while too many are unanswered.
    #[must_use]
    pub fn notify(&mut self, notification: &Notification, now: Tick) -> bool {
        let can_send = self.is_registered() && self.pending.len() < PENDING_MAX;
        if can_send {
            let Notification { name, varbinds } = notification;
            let first = (Oid::new(&TRAP_OID), Value::ObjectIdentifier(name.clone()));
            let varbinds = [&[first], &varbinds[..]].concat();
            self.send(Request::Notify(name.clone()), Outgoing::Notify(&varbinds), now);
        }
        can_send
    }

    /// Ends the session, and returns the last octets to write.
    #[must_use]
    pub fn close(mut self) -> Vec<u8> {
        if self.session.is_some() {
            Outgoing::Close.emit(self.next_ids(), &mut self.output);
        }
        self.output
    }

    /// Handles octets from the stream, which may end within a PDU. Requests are answered from `objects`.
    ///
    /// # Errors
    /// The session has ended.
    pub fn on_input(
        &mut self,
        octets: &[u8],
        objects: &Objects,
        now: Tick,
    ) -> Result<(), SessionError> {
        let mut input = std::mem::take(&mut self.input);
        input.extend(octets);
        let mut rest = &input[..];
        while let Some((header, after)) = rest.split_first_chunk() {
            let header = Header::parse(header)?;
            let Some((payload, after)) = after.split_at_checked(header.payload_octets) else {
                break;
            };
            match Incoming::parse(&header, payload) {
                Ok(pdu) => self.on_pdu(header.ids, pdu, objects, now)?,
                // A malformed Response or Close cannot be answered with an error, so it ends the session.
                Err(error) if header.is_final() => return Err(error.into()),
                Err(_) => Outgoing::Refusal(Refusal::ParseError).emit(header.ids, &mut self.output),
            }
            // The master agent sends requests without reading the responses.
            if self.output.len() > OUTPUT_OCTETS_MAX {
                return Err(SessionError::Backlog(self.output.len()));
            }
            rest = after;
        }
        input.drain(..input.len() - rest.len());
        self.input = input;
        Ok(())
    }

    /// Handles one PDU from the master agent, and queues the response if the PDU needs one. An error ends the session.
    fn on_pdu(
        &mut self,
        ids: Ids,
        pdu: Incoming,
        objects: &Objects,
        now: Tick,
    ) -> Result<(), SessionError> {
        let result = match pdu {
            Incoming::Close { reason } => return Err(SessionError::Closed(reason)),
            // This comes before the check of the session ID, since the response to our Open is what assigns that ID.
            Incoming::Response { error } => return self.on_response(ids, error, now),
            // A CleanupSet gets no response.
            Incoming::CleanupSet => return Ok(()),
            _ if self.session != Some(ids.session) => Err(Refusal::NotOpen),
            Incoming::Get(ranges) => {
                Ok(ranges.iter().map(|range| objects.get(&range.start)).collect())
            }
            // A GetNext has the same result as a GetBulk with one repetition.
            Incoming::GetNext(ranges) => Ok(bulk(objects, ranges, 0, 1)),
            Incoming::GetBulk { non_repeaters, repetitions_max, ranges } => {
                Ok(bulk(objects, ranges, non_repeaters.into(), repetitions_max))
            }
            // All objects are read-only. No TestSet succeeds, so there is never anything to commit or undo.
            Incoming::TestSet => Err(Refusal::NotWritable),
            Incoming::CommitSet => Err(Refusal::CommitFailed),
            Incoming::UndoSet => Err(Refusal::UndoFailed),
            // The subtrees are registered only in the default SNMP context.
            Incoming::OtherContext => Err(Refusal::UnsupportedContext),
        };
        match result {
            Ok(varbinds) => Outgoing::Response(&varbinds).emit(ids, &mut self.output),
            Err(refusal) => Outgoing::Refusal(refusal).emit(ids, &mut self.output),
        }
        Ok(())
    }

    /// Ignores a response that matches no request (RFC 2741 §7.2.2).
    fn on_response(&mut self, ids: Ids, error: u16, now: Tick) -> Result<(), SessionError> {
        let position = self.pending.iter().position(|pending| pending.packet == ids.packet);
        let Some(Pending { request, .. }) = position.and_then(|at| self.pending.remove(at)) else {
            return Ok(());
        };
        if error != 0 {
            return Err(SessionError::Refused { request, error });
        }
        self.ping_at = now + PING_INTERVAL;
        if request == Request::Open {
            self.session = Some(ids.session);
            let Config { subtrees, priority, .. } = self.config.clone();
            for subtree in &subtrees {
                let pdu = Outgoing::Register { subtree, priority };
                self.send(Request::Register(subtree.clone()), pdu, now);
            }
        }
        Ok(())
    }

    fn next_ids(&mut self) -> Ids {
        self.last_packet = self.last_packet.wrapping_add(1);
        Ids { session: self.session.unwrap_or(0), transaction: 0, packet: self.last_packet }
    }

    fn send(&mut self, request: Request, pdu: Outgoing<'_>, now: Tick) {
        let ids = self.next_ids();
        let deadline = now + RESPONSE_TIMEOUT;
        pdu.emit(ids, &mut self.output);
        self.pending.push_back(Pending { packet: ids.packet, request, deadline });
    }
}

/// Returns the result of a GetBulk (RFC 2741 §7.2.3.3).
fn bulk(
    objects: &Objects,
    mut ranges: Vec<SearchRange>,
    non_repeaters: usize,
    repetitions_max: u16,
) -> Vec<VarBind> {
    let mut repeaters = ranges.split_off(non_repeaters.min(ranges.len()));
    let mut found = Vec::from_iter(ranges.iter().map(|range| objects.next(range)));
    for _ in 0..repetitions_max {
        let mut has_more = false;
        for range in &mut repeaters {
            let (name, value) = objects.next(range);
            if value != Value::EndOfMibView {
                // The next repetition continues after this variable.
                range.start = name.clone();
                range.includes_start = false;
                has_more = true;
            }
            found.push((name, value));
        }
        if !has_more || found.len() >= BULK_VARBINDS_MAX {
            break;
        }
    }
    found
}

#[cfg(test)]
mod tests;
