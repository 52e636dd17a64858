//! L2TP tunnels and calls: the state that survives a failover, and its changes.

use crate::{AgentIds, Attachment, DownAndUp, DownReason, MacAddr, PortId, SecretOctets, Vlans};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};

/// The UDP port of a network server.
pub const PORT: u16 = 1701;
/// The IPv4, UDP, L2TP and PPP headers that this server adds to a packet.
pub const OVERHEAD_BYTES: u16 = 38;

/// Our IDs of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CallId {
    /// Tunnel ID.
    pub tunnel: u16,
    /// Session ID.
    pub session: u16,
}

impl CallId {
    /// Returns the call's attachment: port 0, which no access port has, and a locally administered MAC address of its IDs.
    #[must_use]
    pub fn attachment(self) -> Attachment {
        let [a, b] = self.tunnel.to_be_bytes();
        let [c, d] = self.session.to_be_bytes();
        Attachment { port: PortId(0), vlans: Vlans::NONE, mac: MacAddr([2, 0, a, b, c, d]) }
    }
}

/// Returns whether an [`Attachment::line_name`] is that of a call, whose MAC address no device has.
#[must_use]
pub fn is_call(line_name: &str) -> bool {
    line_name.starts_with("l2tp.")
}

impl Attachment {
    /// Returns the call, if this is the attachment of one.
    #[must_use]
    pub fn l2tp_call(&self) -> Option<CallId> {
        let [.., a, b, c, d] = self.mac.0;
        let call =
            CallId { tunnel: u16::from_be_bytes([a, b]), session: u16::from_be_bytes([c, d]) };
        // No tunnel has the ID 0.
        if call.tunnel != 0 && call.attachment() == *self { Some(call) } else { None }
    }

    /// Returns the name of its access line, such as `port1.100`, or `l2tp.7.12` for session 12 of tunnel 7.
    #[must_use]
    pub fn line_name(&self) -> String {
        match self.l2tp_call() {
            Some(CallId { tunnel, session }) => format!("l2tp.{tunnel}.{session}"),
            None => self.line().to_string(),
        }
    }

    /// Returns the name of its outer VLAN, such as `port1.100`, or that of its tunnel, such as `l2tp.7`.
    #[must_use]
    pub fn segment_name(&self) -> String {
        match self.l2tp_call() {
            Some(call) => format!("l2tp.{}", call.tunnel),
            None => {
                let vlans = Vlans { outer: self.vlans.outer, inner: 0 };
                crate::Line { port: self.port, vlans }.to_string()
            }
        }
    }

    /// Returns the name of its port, such as `port1`, or `l2tp` for a call.
    #[must_use]
    pub fn port_name(&self) -> String {
        match self.l2tp_call() {
            Some(_) => "l2tp".to_owned(),
            None => crate::Line { port: self.port, vlans: Vlans::NONE }.to_string(),
        }
    }
}

/// The subscriber's line. Fields that the LAC leaves out are empty or 0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallInfo {
    /// Identifies the call in the logs of both ends.
    pub serial_number: u32,
    /// Calling Number.
    pub calling_number: Vec<u8>,
    /// Called Number.
    pub called_number: Vec<u8>,
    /// The access node's circuit ID.
    pub circuit_id: Vec<u8>,
    /// The access node's remote ID.
    pub remote_id: Vec<u8>,
    /// The connect speed towards the subscriber. Many LACs send a placeholder, or the speed of their own port.
    pub down_bps: u32,
    /// The connect speed from the subscriber.
    pub up_bps: u32,
}

impl CallInfo {
    /// Returns the calling and the called number as text that fits a RADIUS attribute.
    #[must_use]
    pub fn numbers(&self) -> (String, String) {
        let text = AgentIds::new(&self.calling_number, &self.called_number);
        (text.circuit_id, text.remote_id)
    }
}

/// The tunnel and call of a subscriber. Its session keeps this, because accounting outlasts the tunnel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TunnelLine {
    /// The LAC's address and port.
    pub lac: SocketAddrV4,
    /// The LAC's Host Name.
    pub lac_name: Vec<u8>,
    /// Our address.
    pub lns: Ipv4Addr,
    /// The LAC's ID for the tunnel.
    pub peer_tunnel: u16,
    /// The LAC's ID for the session.
    pub peer_session: u16,
    /// The subscriber's line.
    pub info: CallInfo,
}

impl AgentIds {
    /// Returns the circuit ID, or failing that an L2TP call's calling number. The IDs of a call do not identify a line.
    #[must_use]
    pub fn circuit_or_number(&self) -> String {
        match &self.tunnel {
            Some(call) if self.circuit_id.is_empty() => call.info.numbers().0,
            Some(_) | None => self.circuit_id.clone(),
        }
    }

    /// Whether both are calls from one line, as far as their LACs name it.
    #[must_use]
    pub fn is_same_caller(&self, other: &Self) -> bool {
        let (Some(own), Some(other)) = (&self.tunnel, &other.tunnel) else { return false };
        let is_named = !own.info.calling_number.is_empty() || !own.info.circuit_id.is_empty();
        is_named
            && own.info.calling_number == other.info.calling_number
            && own.info.circuit_id == other.info.circuit_id
    }
}

impl AgentIds {
    /// Returns the IDs of a call. `rates` are those of the subscriber's line in bit/s, or 0 if unknown.
    #[must_use]
    pub fn of_call(line: TunnelLine, rates: DownAndUp<u64>) -> Self {
        let ids = Self::new(&line.info.circuit_id, &line.info.remote_id).with_actual_rates(rates);
        Self { tunnel: Some(Box::new(line)), ..ids }
    }

    /// Takes the rates of a speed update as a call's connect speeds and as the rates of its line.
    pub fn update_call_rates(&mut self, rates: DownAndUp<u32>) {
        if let Some(mut line) = self.tunnel.take() {
            line.info.down_bps = rates.down;
            line.info.up_bps = rates.up;
            *self = Self::of_call(*line, rates.map(u64::from));
        }
    }
}

/// The PPP negotiation that the LAC has done already. It is never stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proxy {
    /// The options of the LAC's last LCP Configure-Request.
    pub sent_options: Vec<u8>,
    /// Those of the subscriber's.
    pub received_options: Vec<u8>,
    /// The subscriber's credentials, if they are complete and for PAP or CHAP.
    pub auth: Option<ProxyAuth>,
}

/// Credentials that the LAC has collected and not answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyAuth {
    /// The user name.
    pub name: Vec<u8>,
    /// The identifier that the answer must have.
    pub id: u8,
    /// CHAP's challenge; `None` for PAP.
    pub challenge: Option<Vec<u8>>,
    /// CHAP's response, or PAP's password.
    pub response: SecretOctets,
}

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

impl Phase {
    /// Whether a tunnel in this phase can have calls.
    #[must_use]
    pub fn is_open(self) -> bool {
        matches!(self, Self::Established | Self::Draining)
    }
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
    pub messages: OrdMap<u64, Outgoing>,
    /// The calls, by our session IDs.
    pub calls: OrdMap<u16, Call>,
}

/// A change of a stored tunnel. Applying it twice in a row is harmless.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// Creates or changes it.
    Put {
        /// Its new state, with only the new messages and the new or changed calls.
        changed: Box<Saved>,
        /// The calls that have ended, with the reason for accounting.
        ended: Vec<(u16, DownReason)>,
    },
    /// Removes it.
    Remove,
}

impl Update {
    /// Applies the change to the tunnel with this ID.
    pub fn apply(self, id: u16, tunnels: &mut BTreeMap<u16, Saved>) {
        let old = tunnels.remove(&id);
        if let Some(new) = self.applied_to(old) {
            tunnels.insert(id, new);
        }
    }

    /// Returns a tunnel after the change.
    #[must_use]
    pub fn applied_to(self, old: Option<Saved>) -> Option<Saved> {
        let Self::Put { changed, ended } = self else { return None };
        let (mut messages, mut calls) =
            old.map(|old| (old.messages, old.calls)).unwrap_or_default();
        let Saved { head, received, acknowledged, messages: new_messages, calls: new_calls } =
            *changed;
        messages.extend(new_messages);
        calls.extend(new_calls);
        for (session, _) in ended {
            calls.remove(&session);
        }
        // Acknowledged messages need no retransmission.
        while let Some(&(number, _)) = messages.get_min()
            && number < acknowledged
        {
            messages.remove(&number);
        }
        Some(Saved { head, received, acknowledged, messages, calls })
    }
}

/// An operator's request to end a tunnel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TunnelEnd {
    /// Refuse new calls, and close it after the last one.
    Drain,
    /// Close it now, with its calls.
    Close,
}
