//! DHCPv6 relay message encapsulation. RFC 8415 §9.

use super::WireError;
use super::wire::{Message, Options, code};
use model::MacAddr;
use std::net::Ipv6Addr;

/// Maximum number of relay agents between client and server. RFC 8415 §7.6, `HOP_COUNT_LIMIT`.
pub(crate) const RELAYS_MAX: usize = 8;

const RELAY_FORWARD: u8 = 12;
const RELAY_REPLY: u8 = 13;
const HEADER_OCTETS: usize = 34;
/// The hardware type of Ethernet, RFC 826.
const ETHERNET: u8 = 1;

/// The encapsulation that one relay agent adds, in either direction. RFC 8415 §9.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relay {
    /// Relay agents between the client and this one.
    pub hop_count: u8,
    /// An address on the client's link; unspecified if the Interface-Id identifies the link.
    pub link: Ipv6Addr,
    /// The sender of the message: the client or the previous relay agent.
    pub peer: Ipv6Addr,
    /// All options except Relay Message.
    pub options: Options,
}

/// The client's identifiers from the first-hop relay agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RelayInfo {
    /// Interface-Id as received; empty if absent.
    pub interface_id: Vec<u8>,
    /// Remote-Id (RFC 4649) including its enterprise number; empty if absent.
    pub remote_id: Vec<u8>,
}

/// A message with its relay encapsulations, outermost first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relayed {
    /// Empty when the client is on the link.
    pub relays: Vec<Relay>,
    /// The client's message, or the reply to it.
    pub message: Message,
}

impl Relayed {
    /// Reads a UDP payload.
    ///
    /// # Errors
    /// [`WireError`] if the message is malformed and must be dropped.
    pub fn decode(octets: &[u8]) -> Result<Self, WireError> {
        let mut relays: Vec<Relay> = vec![];
        let mut octets = octets.to_vec();
        while let Some(&(RELAY_FORWARD | RELAY_REPLY)) = octets.first() {
            if relays.len() == RELAYS_MAX {
                return Err(WireError::TooManyRelays);
            }
            let Some((header, options)) = octets.split_first_chunk::<HEADER_OCTETS>() else {
                return Err(WireError::Truncated {
                    what: "relay agent's message",
                    have: octets.len(),
                    need: HEADER_OCTETS,
                });
            };
            let all = Options::decode(options)?;
            let inner = all.get(code::RELAY_MESSAGE).ok_or(WireError::NothingRelayed)?.to_vec();
            let mut options = Options::default();
            for (code, data) in all.iter().filter(|(code, _)| *code != code::RELAY_MESSAGE) {
                options.push(code, data);
            }
            let link = address_at(header, 2);
            let peer = address_at(header, 18);
            relays.push(Relay { hop_count: header[1], link, peer, options });
            octets = inner;
        }
        Ok(Self { relays, message: Message::decode(&octets)? })
    }

    /// Writes a UDP payload from a client to the server (RELAY-FORW).
    #[must_use]
    pub fn encode_forward(&self) -> Vec<u8> {
        self.encode(RELAY_FORWARD)
    }

    /// Writes a UDP payload from the server to a client (RELAY-REPL).
    #[must_use]
    pub fn encode_reply(&self) -> Vec<u8> {
        self.encode(RELAY_REPLY)
    }

    fn encode(&self, kind: u8) -> Vec<u8> {
        let mut inner = self.message.encode();
        for relay in self.relays.iter().rev() {
            let mut out = vec![kind, relay.hop_count];
            out.extend(relay.link.octets());
            out.extend(relay.peer.octets());
            let mut options = relay.options.clone();
            options.push(code::RELAY_MESSAGE, &inner);
            options.encode(&mut out);
            inner = out;
        }
        inner
    }

    /// Returns the client's identifiers from the first-hop relay agent.
    #[must_use]
    pub fn info(&self) -> RelayInfo {
        let Some(relay) = self.relays.last() else { return RelayInfo::default() };
        RelayInfo {
            interface_id: relay.options.get(code::INTERFACE_ID).unwrap_or_default().to_vec(),
            remote_id: relay.options.get(code::REMOTE_ID).unwrap_or_default().to_vec(),
        }
    }

    /// Returns the MAC addresses that a relayed client may have, the most reliable first.
    ///
    /// The first-hop relay agent's statement (RFC 6939) is final. Without one, the client's link-local address and its
    /// DUID may each contain a MAC address.
    #[must_use]
    pub fn client_macs(&self) -> Vec<MacAddr> {
        let Some(first_hop) = self.relays.last() else { return vec![] };
        if let Some(stated) = first_hop.options.get(code::CLIENT_LINK_LAYER) {
            return match stated {
                &[0, ETHERNET, a, b, c, d, e, f] => vec![MacAddr([a, b, c, d, e, f])],
                _other_hardware => vec![],
            };
        }

        let mut macs = Vec::new();
        // A modified EUI-64 is a MAC address with ff:fe in the middle and the universal/local bit inverted.
        if let [.., a, b, c, 0xff, 0xfe, d, e, f] = first_hop.peer.octets() {
            macs.push(MacAddr([a ^ 0x02, b, c, d, e, f]));
        }
        // A DUID-LLT (type 1) and a DUID-LL (type 3) end with the link-layer address. RFC 8415 §11.2 and §11.4.
        if let Some([0, 1, 0, ETHERNET, _, _, _, _, rest @ ..] | [0, 3, 0, ETHERNET, rest @ ..]) =
            self.message.options.get(code::CLIENT_ID)
            && let Ok(octets) = <[u8; 6]>::try_from(rest)
        {
            macs.push(MacAddr(octets));
        }
        macs
    }

    /// Returns the link address from the relay agent nearest to the client that supplies one.
    #[must_use]
    pub fn link(&self) -> Option<Ipv6Addr> {
        self.relays.iter().rev().map(|relay| relay.link).find(|link| !link.is_unspecified())
    }
}

/// Returns the address at offset `at` of a relay message's header.
fn address_at(header: &[u8; HEADER_OCTETS], at: usize) -> Ipv6Addr {
    Ipv6Addr::from(std::array::from_fn::<u8, 16, _>(|n| header[at + n]))
}
