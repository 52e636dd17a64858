//! DHCP reservations and the client identifiers that they match.

use crate::{AgentIds, Attachment, DhcpSession, MacAddr, PppSession, Session, SessionKind};
use serde::{Deserialize, Serialize};

/// Sub-options of the relay agent information (option 82): Agent Circuit ID and Agent Remote ID. RFC 3046 §3.
const CIRCUIT_ID: u8 = 1;
const REMOTE_ID: u8 = 2;

/// The value of a sub-option of the relay agent information. RFC 3046 §2.0.
#[must_use]
pub fn relay_sub_option(relay_info: &[u8], wanted: u8) -> Option<&[u8]> {
    let mut rest = relay_info;
    while let [code, len, tail @ ..] = rest {
        let (value, next) = tail.split_at_checked(usize::from(*len))?;
        if *code == wanted {
            return Some(value);
        }
        rest = next;
    }
    None
}

impl Session {
    /// Returns the circuit ID and remote ID.
    #[must_use]
    pub fn agent_ids(&self) -> AgentIds {
        match &self.kind {
            SessionKind::Ppp(PppSession { agent, .. }) => agent.clone(),
            SessionKind::Dhcp(lease) => AgentIds::of_relay_info(&lease.relay_info),
            SessionKind::Static(_) => AgentIds::default(),
        }
    }

    /// Whether the session is certainly on this access line: the circuit ID matches, or the line has its own inner
    /// VLAN.
    #[must_use]
    pub fn is_on_line(&self, at: &Attachment, agent: &AgentIds) -> bool {
        let own_ids = self.agent_ids();
        let same_circuit_id =
            !agent.circuit_id.is_empty() && agent.circuit_id == own_ids.circuit_id;
        let has_own_vlan = at.vlans.inner != 0 && !own_ids.is_other_line(agent);
        self.attachment.line() == at.line()
            && (same_circuit_id || has_own_vlan || own_ids.is_same_caller(agent))
    }
}

impl AgentIds {
    /// Extracts the IDs from option 82.
    #[must_use]
    pub fn of_relay_info(relay_info: &[u8]) -> Self {
        let name = |code| relay_sub_option(relay_info, code).unwrap_or_default();
        let line = crate::line_rate::in_relay_info(relay_info).unwrap_or_default();
        Self::new(name(CIRCUIT_ID), name(REMOTE_ID)).with_characteristics(line)
    }

    /// Returns the IDs in the form of option 82.
    #[must_use]
    pub fn to_relay_info(&self) -> Vec<u8> {
        let mut all = Vec::new();
        for (code, id) in [CIRCUIT_ID, REMOTE_ID].into_iter().zip(self.octets()) {
            if let Ok(len @ 1..) = u8::try_from(id.len()) {
                all.extend([code, len].into_iter().chain(id));
            }
        }
        all
    }
}

/// The identifiers of a DHCP client, from its own message and from the access node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DhcpClient<'a> {
    /// Port, VLANs and MAC address.
    pub attachment: Attachment,
    /// Option 61; empty if absent.
    pub client_id: &'a [u8],
    /// Option 82 as received; empty if absent.
    pub relay_info: &'a [u8],
}

impl<'a> DhcpClient<'a> {
    /// The client of a lease; `None` for a session of another kind.
    #[must_use]
    pub fn of(session: &'a Session) -> Option<Self> {
        Self::at(session.attachment, &session.kind)
    }

    /// Like [`of`](Self::of), for a session that does not exist yet.
    #[must_use]
    pub fn at(attachment: Attachment, kind: &'a SessionKind) -> Option<Self> {
        match kind {
            SessionKind::Dhcp(DhcpSession { client_id, relay_info, .. }) => {
                Some(Self { attachment, client_id, relay_info })
            }
            SessionKind::Ppp(_) | SessionKind::Static(_) => None,
        }
    }

    /// Returns the Agent Circuit ID from option 82, if present.
    #[must_use]
    pub fn circuit_id(&self) -> Option<&'a [u8]> {
        relay_sub_option(self.relay_info, CIRCUIT_ID)
    }

    /// Returns the keys that a reservation may match, in order of precedence.
    pub fn reservation_keys(&self) -> impl Iterator<Item = ReservationKey> + 'a {
        let client_id = Some(self.client_id).filter(|id| !id.is_empty());
        let circuit_id = self.circuit_id().filter(|id| !id.is_empty());
        client_id
            .map(|id| ReservationKey::ClientId(id.to_vec()))
            .into_iter()
            .chain([ReservationKey::Mac(self.attachment.mac)])
            .chain(circuit_id.map(|id| ReservationKey::CircuitId(id.to_vec())))
    }
}

/// The key by which a reservation matches a client.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ReservationKey {
    /// MAC address.
    Mac(MacAddr),
    /// Client identifier (option 61), as received.
    ClientId(Vec<u8>),
    /// Agent Circuit ID from option 82.
    CircuitId(Vec<u8>),
}

/// A DHCP reservation: a fixed address for one client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    /// The client.
    pub client: ReservationKey,
    /// Host name for display; may be empty.
    pub hostname: String,
    /// Operator's description; may be empty.
    pub description: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client<'a>(client_id: &'a [u8], relay_info: &'a [u8]) -> DhcpClient<'a> {
        DhcpClient { attachment: Attachment::UNKNOWN, client_id, relay_info }
    }

    #[test]
    fn circuit_id_is_found_unless_an_earlier_sub_option_is_malformed() {
        let rows: [(&[u8], Option<&[u8]>); 7] = [
            (&[], None),
            (&[1, 3, b'd', b'0', b'1'], Some(b"d01")),
            (&[2, 2, 7, 7, 1, 1, 9], Some(&[9])),
            (&[1, 0], Some(&[])),
            (&[1, 4, 9], None),
            (&[2, 9, 1, 1, 9], None),
            (&[1], None),
        ];
        for (relay_info, want) in rows {
            assert_eq!(client(&[], relay_info).circuit_id(), want, "{relay_info:?}");
        }
        let names = AgentIds::of_relay_info(&[1, 1, b'9', 2, 2, 7, 200]);
        assert_eq!(names.octets(), [vec![b'9'], vec![7, 200]]);
        assert_eq!((names.circuit_id.as_str(), names.remote_id.as_str()), ("9", "0x07c8"));
    }

    #[test]
    fn keys_are_ordered_client_id_then_mac_then_circuit_id() {
        let mac = ReservationKey::Mac(MacAddr::default());
        assert!(client(&[], &[1, 0]).reservation_keys().eq([mac.clone()]));
        let all = [ReservationKey::ClientId(vec![5]), mac, ReservationKey::CircuitId(vec![9])];
        assert_eq!(client(&[5], &[1, 1, 9]).reservation_keys().collect::<Vec<_>>(), all);
    }
}
