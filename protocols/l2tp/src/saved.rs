//! The state of a tunnel that survives a failover, and its changes.

use crate::CallInfo;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The phase of a tunnel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The SCCRQ is answered, and the SCCCN has yet to come.
    Connecting {
        /// Sent to a LAC that has a secret.
        challenge: [u8; 16],
    },
    /// It accepts calls.
    Established,
    /// It refuses new calls, and closes after the last one.
    Draining,
    /// A StopCCN was sent or received. The tunnel only remains for retransmissions.
    Closed,
}

/// A tunnel without its calls and messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// The LAC's address and port.
    pub peer: SocketAddr,
    /// The LAC's ID for the tunnel.
    pub peer_id: u16,
    /// The LAC's Host Name.
    pub peer_name: Vec<u8>,
    /// The LAC's Receive Window Size.
    pub peer_window: u16,
    /// The phase.
    pub phase: Phase,
    /// The session ID that was assigned last.
    pub last_session: u16,
}

/// A call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The LAC's ID for the session.
    pub peer_id: u16,
    /// Whether the ICCN has come.
    pub is_connected: bool,
    /// The subscriber's line.
    pub info: CallInfo,
}

/// A message for the LAC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outgoing {
    /// The LAC's ID for the session, or 0.
    pub session: u16,
    /// The AVPs.
    pub body: Vec<u8>,
}

/// A stored tunnel. Messages are counted from its start; Ns and Nr are the low 16 bits of those numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Saved {
    /// The LAC and the phase.
    pub head: Head,
    /// The number of the LAC's messages whose effects are included.
    pub received: u64,
    /// The number of messages that the LAC has acknowledged.
    pub acknowledged: u64,
    /// The later messages, by their numbers.
    pub messages: BTreeMap<u64, Outgoing>,
    /// The calls, by our session IDs.
    pub calls: BTreeMap<u16, Call>,
}

/// A change of a stored tunnel. Applying it twice in a row is harmless.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// Creates or changes it.
    Put {
        /// Its new state, with only the new messages and the new or changed calls.
        changed: Box<Saved>,
        /// The calls that have ended.
        ended: Vec<u16>,
    },
    /// Removes it.
    Remove,
}

impl Update {
    /// Applies the change to the tunnel with this ID.
    pub fn apply(self, id: u16, tunnels: &mut BTreeMap<u16, Saved>) {
        let old = tunnels.remove(&id);
        let Self::Put { changed, ended } = self else { return };
        let (mut messages, mut calls) =
            old.map(|old| (old.messages, old.calls)).unwrap_or_default();
        let Saved { head, received, acknowledged, messages: new_messages, calls: new_calls } =
            *changed;
        messages.extend(new_messages);
        calls.extend(new_calls);
        for session in ended {
            calls.remove(&session);
        }
        let messages = messages.split_off(&acknowledged);
        tunnels.insert(id, Saved { head, received, acknowledged, messages, calls });
    }
}
