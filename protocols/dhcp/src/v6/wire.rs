//! DHCPv6 wire format. RFC 8415 §8, §21. For relay messages, see [`Relayed`](super::Relayed).
//!
//! ```text
//!   0 type | 1 transaction id, 3 octets | 4 options: code, 2 octets; length, 2 octets; data ...
//! ```

use super::WireError;
use std::net::Ipv6Addr;

mod ia;

pub use ia::{Ia, IaKind, IaLease, Status, StatusCode};

/// UDP port of servers and relay agents.
pub const SERVER_PORT: u16 = 547;
/// UDP port of clients.
pub const CLIENT_PORT: u16 = 546;
/// The `All_DHCP_Relay_Agents_and_Servers` multicast address.
pub const ALL_SERVERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 2);
/// Maximum IAs per message and leases per IA: twice what any known client requests.
pub const IAS_MAX: usize = 8;

/// Codes of the options that this crate writes or reads. RFC 8415 §21; DNS is RFC 3646.
pub mod code {
    /// Client identifier: a DUID.
    pub const CLIENT_ID: u16 = 1;
    /// Server identifier: a DUID.
    pub const SERVER_ID: u16 = 2;
    /// Identity association for addresses.
    pub const IA_NA: u16 = 3;
    /// Address in an `IA_NA`.
    pub const IA_ADDRESS: u16 = 5;
    /// Option codes that the client requests.
    pub const OPTION_REQUEST: u16 = 6;
    /// Hundredths of a second since the exchange began.
    pub const ELAPSED_TIME: u16 = 8;
    /// The encapsulated message in a relay message.
    pub const RELAY_MESSAGE: u16 = 9;
    /// A key for RECONFIGURE, or a digest made with it.
    pub const AUTHENTICATION: u16 = 11;
    /// Status code and message.
    pub const STATUS_CODE: u16 = 13;
    /// Rapid Commit: a SOLICIT may be answered with a REPLY.
    pub const RAPID_COMMIT: u16 = 14;
    /// The relay agent's interface towards the client.
    pub const INTERFACE_ID: u16 = 18;
    /// The message type that the client must send after a RECONFIGURE.
    pub const RECONFIGURE_MESSAGE: u16 = 19;
    /// The client accepts RECONFIGURE, or the server may send one.
    pub const RECONFIGURE_ACCEPT: u16 = 20;
    /// DNS servers.
    pub const DNS: u16 = 23;
    /// Captive portal API, RFC 8910 §2.2.
    pub const CAPTIVE_PORTAL: u16 = 103;
    /// Domain names to search.
    pub const DOMAINS: u16 = 24;
    /// Identity association for delegated prefixes.
    pub const IA_PD: u16 = 25;
    /// Prefix in an `IA_PD`.
    pub const IA_PREFIX: u16 = 26;
    /// The relay agent's identifier for the subscriber, RFC 4649.
    pub const REMOTE_ID: u16 = 37;
    /// The client's link-layer address as the first relay agent saw it, RFC 6939.
    pub const CLIENT_LINK_LAYER: u16 = 79;
}

const HEADER_OCTETS: usize = 4;
const OPTION_HEADER_OCTETS: usize = 4;
const XID_MASK: u32 = 0x00ff_ffff;

/// The type of a client or server message. RFC 8415 §7.3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageType {
    /// Client looks for servers.
    Solicit,
    /// Server offers leases.
    Advertise,
    /// Client requests leases.
    Request,
    /// Client checks that its addresses are still on-link.
    Confirm,
    /// Client extends its leases with its server.
    Renew,
    /// Client extends its leases with any server.
    Rebind,
    /// Server answers.
    Reply,
    /// Client releases leases.
    Release,
    /// Client found an address in use.
    Decline,
    /// Server makes the client renew.
    Reconfigure,
    /// Client requests configuration only.
    InformationRequest,
}

impl MessageType {
    const ALL: [Self; 11] = [
        Self::Solicit,
        Self::Advertise,
        Self::Request,
        Self::Confirm,
        Self::Renew,
        Self::Rebind,
        Self::Reply,
        Self::Release,
        Self::Decline,
        Self::Reconfigure,
        Self::InformationRequest,
    ];

    /// Returns the type of a UDP payload; `None` for relay messages and unknown types.
    #[must_use]
    pub fn of(payload: &[u8]) -> Option<Self> {
        Self::from_octet(*payload.first()?)
    }

    fn from_octet(octet: u8) -> Option<Self> {
        Self::ALL.get(usize::from(octet).checked_sub(1)?).copied()
    }

    pub(crate) const fn octet(self) -> u8 {
        match self {
            Self::Solicit => 1,
            Self::Advertise => 2,
            Self::Request => 3,
            Self::Confirm => 4,
            Self::Renew => 5,
            Self::Rebind => 6,
            Self::Reply => 7,
            Self::Release => 8,
            Self::Decline => 9,
            Self::Reconfigure => 10,
            Self::InformationRequest => 11,
        }
    }
}

/// Options in wire order. A code may appear more than once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options(Vec<(u16, Vec<u8>)>);

impl Options {
    /// Appends an option, truncating its data to 65,535 octets.
    pub fn push(&mut self, code: u16, data: &[u8]) {
        self.0.push((code, data[..data.len().min(usize::from(u16::MAX))].to_vec()));
    }

    /// The data of the first option with this code.
    #[must_use]
    pub fn get(&self, code: u16) -> Option<&[u8]> {
        self.iter().find(|(have, _)| *have == code).map(|(_, data)| data)
    }

    /// All options, in wire order.
    pub fn iter(&self) -> impl Iterator<Item = (u16, &[u8])> {
        self.0.iter().map(|(code, data)| (*code, data.as_slice()))
    }

    /// An option that is a list of 16-octet addresses, empty when it is missing.
    ///
    /// # Errors
    /// [`WireError::OptionLength`] when its length is not a multiple of 16.
    pub fn addresses(&self, code: u16) -> Result<Vec<Ipv6Addr>, WireError> {
        let data = self.get(code).unwrap_or_default();
        let (addresses, rest) = data.as_chunks::<16>();
        if rest.is_empty() {
            Ok(addresses.iter().map(|&octets| Ipv6Addr::from(octets)).collect())
        } else {
            Err(WireError::OptionLength { code, len: data.len() })
        }
    }

    /// Returns the option codes that the client requests, if any.
    ///
    /// # Errors
    /// [`WireError::OptionLength`] for an odd length.
    pub fn requested(&self) -> Result<Vec<u16>, WireError> {
        let data = self.get(code::OPTION_REQUEST).unwrap_or_default();
        let (codes, rest) = data.as_chunks::<2>();
        if rest.is_empty() {
            Ok(codes.iter().map(|&octets| u16::from_be_bytes(octets)).collect())
        } else {
            Err(WireError::OptionLength { code: code::OPTION_REQUEST, len: data.len() })
        }
    }

    /// Reads an options field.
    pub(super) fn decode(mut field: &[u8]) -> Result<Self, WireError> {
        let mut options = Self::default();
        while !field.is_empty() {
            let Some((&[c0, c1, l0, l1], rest)) = field.split_first_chunk::<4>() else {
                return Err(WireError::Truncated {
                    what: "option",
                    have: field.len(),
                    need: OPTION_HEADER_OCTETS,
                });
            };
            let code = u16::from_be_bytes([c0, c1]);
            let need = usize::from(u16::from_be_bytes([l0, l1]));
            let bad = WireError::OptionTruncated { code, have: rest.len(), need };
            let (data, rest) = rest.split_at_checked(need).ok_or(bad)?;
            options.0.push((code, data.to_vec()));
            field = rest;
        }
        Ok(options)
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        for (code, data) in self.iter() {
            let length = u16::try_from(data.len()).expect("push() and decode() keep to 16 bits");
            out.extend(code.to_be_bytes());
            out.extend(length.to_be_bytes());
            out.extend_from_slice(data);
        }
    }
}

/// A message between client and server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// Message type.
    pub kind: MessageType,
    /// Transaction id, chosen by the client; 24 bits.
    pub xid: u32,
    /// All options.
    pub options: Options,
}

impl Message {
    /// A message without options yet.
    #[must_use]
    pub fn new(kind: MessageType, xid: u32) -> Self {
        Self { kind, xid: xid & XID_MASK, options: Options::default() }
    }

    /// Reads a UDP payload without relay encapsulation.
    ///
    /// # Errors
    /// [`WireError`] if the message is malformed and must be dropped.
    pub fn decode(octets: &[u8]) -> Result<Self, WireError> {
        let Some((&[kind, x0, x1, x2], options)) = octets.split_first_chunk::<HEADER_OCTETS>()
        else {
            return Err(WireError::Truncated {
                what: "message",
                have: octets.len(),
                need: HEADER_OCTETS,
            });
        };
        let kind = MessageType::from_octet(kind).ok_or(WireError::MessageType(kind))?;
        let xid = u32::from_be_bytes([0, x0, x1, x2]);
        Ok(Self { kind, xid, options: Options::decode(options)? })
    }

    /// Writes a UDP payload.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let [_, x0, x1, x2] = self.xid.to_be_bytes();
        let mut out = vec![self.kind.octet(), x0, x1, x2];
        self.options.encode(&mut out);
        out
    }
}

#[cfg(test)]
mod tests;
