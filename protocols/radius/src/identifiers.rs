//! Allocates RADIUS packet identifiers across source ports.

use crate::fsm::Token;
use crate::wire::Authenticator;

/// The state of one identifier on one source port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SlotState {
    Never,
    /// Used by an unanswered transmission.
    Request(Token, Authenticator),
    /// Used by a Status-Server probe.
    Probe(Authenticator),
    /// Its request was answered.
    Answered,
    /// Its request timed out, was cancelled or failed over.
    Abandoned,
}

impl SlotState {
    fn is_open(self) -> bool {
        matches!(self, Self::Request(..) | Self::Probe(_))
    }
}

/// Identifier allocator for one server: 256 identifiers per source port.
///
/// Allocation is round-robin, so a late response is unlikely to find its identifier reused by another request.
#[derive(Clone, Debug)]
pub(crate) struct Identifiers {
    states: Vec<SlotState>,
    sockets: usize,
    next: usize,
}

/// Index of an identifier: `id * sockets + socket`, so that consecutive slots use different ports.
pub(crate) type Slot = usize;

impl Identifiers {
    pub(crate) fn new(sockets: u8) -> Self {
        let sockets = usize::from(sockets.max(1));
        Self { states: vec![SlotState::Never; sockets * 256], sockets, next: 0 }
    }

    /// Returns the next free slot. It stays free until it is [set](Self::set).
    pub(crate) fn free(&mut self) -> Option<Slot> {
        let count = self.states.len();
        let slot =
            (0..count).map(|n| (self.next + n) % count).find(|n| !self.states[*n].is_open())?;
        self.next = (slot + 1) % count;
        Some(slot)
    }

    pub(crate) fn set(&mut self, slot: Slot, new: SlotState) {
        self.states[slot] = new;
    }

    /// Returns the socket and identifier of a slot.
    pub(crate) fn socket_and_id(&self, slot: Slot) -> (u8, u8) {
        let octet =
            |n: usize| u8::try_from(n).expect("256 identifiers, and a u8 counts the sockets");
        (octet(slot % self.sockets), octet(slot / self.sockets))
    }

    /// Returns the slot of an identifier and its state; `None` for an invalid socket.
    pub(crate) fn find(&self, socket: u8, id: u8) -> Option<(Slot, SlotState)> {
        let socket = usize::from(socket);
        let slot = usize::from(id) * self.sockets + socket;
        if socket < self.sockets { Some((slot, self.states[slot])) } else { None }
    }
}
