//! Reads the PDUs that a master agent sends, and writes those of a subagent (RFC 2741 §5 and §6).
//!
//! ```text
//! | version | type | flags | reserved |
//! | session ID                        |
//! | transaction ID                    |
//! | packet ID                         |
//! | payload length                    |
//! ```
//!
//! Each PDU states its own byte order. This side always writes network byte order.

use crate::config::PAYLOAD_OCTETS_MAX;
use crate::error::WireError;
use crate::objects::{Oid, SearchRange, Value, VarBind};

pub(crate) const HEADER_OCTETS: usize = 20;
const VERSION: u8 = 1;
const NON_DEFAULT_CONTEXT: u8 = 0x08;
const NETWORK_BYTE_ORDER: u8 = 0x10;
/// The sub-identifiers that a non-zero prefix field stands for, before its own value.
const INTERNET: [u32; 4] = [1, 3, 6, 1];
const REASON_SHUTDOWN: u8 = 5;

const OPEN: u8 = 1;
const CLOSE: u8 = 2;
const REGISTER: u8 = 3;
const GET: u8 = 5;
const GET_NEXT: u8 = 6;
const GET_BULK: u8 = 7;
const TEST_SET: u8 = 8;
const COMMIT_SET: u8 = 9;
const UNDO_SET: u8 = 10;
const CLEANUP_SET: u8 = 11;
const NOTIFY: u8 = 12;
const PING: u8 = 13;
const RESPONSE: u8 = 18;

/// The identifiers of a PDU, which a response repeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ids {
    pub(crate) session: u32,
    pub(crate) transaction: u32,
    pub(crate) packet: u32,
}

/// The header of a received PDU.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    kind: u8,
    flags: u8,
    pub(crate) ids: Ids,
    pub(crate) payload_octets: usize,
}

/// A PDU from the master agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Incoming {
    Close {
        reason: u8,
    },
    Response {
        error: u16,
    },
    Get(Vec<SearchRange>),
    GetNext(Vec<SearchRange>),
    GetBulk {
        non_repeaters: u16,
        repetitions_max: u16,
        ranges: Vec<SearchRange>,
    },
    TestSet,
    CommitSet,
    UndoSet,
    CleanupSet,
    /// A request for a context in which nothing is registered.
    OtherContext,
}

/// The errors with which a subagent responds (RFC 2741 §6.2.16).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    CommitFailed = 14,
    UndoFailed = 15,
    NotWritable = 17,
    NotOpen = 257,
    UnsupportedContext = 262,
    ParseError = 266,
}

/// A PDU to the master agent.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Outgoing<'a> {
    Open { description: &'a str },
    Close,
    Register { subtree: &'a Oid, priority: u8 },
    Notify(&'a [VarBind]),
    Ping,
    Response(&'a [VarBind]),
    Refusal(Refusal),
}

struct Reader<'a> {
    rest: &'a [u8],
    flags: u8,
}

impl Reader<'_> {
    fn octets<const N: usize>(&mut self) -> Result<[u8; N], WireError> {
        let truncated = WireError::Truncated { have: self.rest.len(), need: N };
        let (field, rest) = self.rest.split_first_chunk().ok_or(truncated)?;
        self.rest = rest;
        Ok(*field)
    }

    /// Returns the octets of an integer, the most significant first.
    fn integer<const N: usize>(&mut self) -> Result<[u8; N], WireError> {
        let mut octets = self.octets()?;
        if self.flags & NETWORK_BYTE_ORDER == 0 {
            octets.reverse();
        }
        Ok(octets)
    }

    fn u16(&mut self) -> Result<u16, WireError> {
        self.integer().map(u16::from_be_bytes)
    }

    fn u32(&mut self) -> Result<u32, WireError> {
        self.integer().map(u32::from_be_bytes)
    }

    /// Returns an identifier and its `include` field.
    fn oid(&mut self) -> Result<(Oid, bool), WireError> {
        let [count, prefix, include, _] = self.octets()?;
        let mut arcs =
            if prefix == 0 { Vec::new() } else { [&INTERNET[..], &[prefix.into()]].concat() };
        let len = arcs.len() + usize::from(count);
        if len > Oid::LEN_MAX {
            return Err(WireError::OidLength(len));
        }
        for _ in 0..count {
            arcs.push(self.u32()?);
        }
        Ok((Oid(arcs), include != 0))
    }

    fn ranges(&mut self) -> Result<Vec<SearchRange>, WireError> {
        let mut ranges = Vec::new();
        while !self.rest.is_empty() {
            let (start, includes_start) = self.oid()?;
            let (end, _) = self.oid()?;
            ranges.push(SearchRange { start, includes_start, end });
        }
        Ok(ranges)
    }
}

impl Header {
    pub(crate) fn parse(octets: &[u8; HEADER_OCTETS]) -> Result<Self, WireError> {
        let [version, kind, flags, _, ref rest @ ..] = *octets;
        if version != VERSION {
            return Err(WireError::Version(version));
        }
        let mut reader = Reader { rest, flags };
        let ids = Ids { session: reader.u32()?, transaction: reader.u32()?, packet: reader.u32()? };
        let length = reader.u32()?;
        let payload_octets = usize::try_from(length)
            .ok()
            .filter(|octets| *octets <= PAYLOAD_OCTETS_MAX && octets.is_multiple_of(4))
            .ok_or(WireError::PayloadLength(length))?;
        Ok(Self { kind, flags, ids, payload_octets })
    }

    /// Whether the PDU gets no response, even if it is malformed.
    pub(crate) fn is_final(&self) -> bool {
        [RESPONSE, CLOSE].contains(&self.kind)
    }
}

impl Incoming {
    pub(crate) fn parse(header: &Header, payload: &[u8]) -> Result<Self, WireError> {
        let mut reader = Reader { rest: payload, flags: header.flags };
        Ok(match header.kind {
            GET | GET_NEXT | GET_BULK | TEST_SET if header.flags & NON_DEFAULT_CONTEXT != 0 => {
                Self::OtherContext
            }
            CLOSE => Self::Close { reason: reader.octets::<4>()?[0] },
            RESPONSE => {
                let _sys_up_time = reader.u32()?;
                Self::Response { error: reader.u16()? }
            }
            GET => Self::Get(reader.ranges()?),
            GET_NEXT => Self::GetNext(reader.ranges()?),
            GET_BULK => Self::GetBulk {
                non_repeaters: reader.u16()?,
                repetitions_max: reader.u16()?,
                ranges: reader.ranges()?,
            },
            TEST_SET => Self::TestSet,
            COMMIT_SET => Self::CommitSet,
            UNDO_SET => Self::UndoSet,
            CLEANUP_SET => Self::CleanupSet,
            other => return Err(WireError::Type(other)),
        })
    }
}

fn length(octets: &[u8]) -> [u8; 4] {
    u32::try_from(octets.len()).unwrap_or(u32::MAX).to_be_bytes()
}

fn put_oid(out: &mut Vec<u8>, oid: &Oid) {
    out.extend([u8::try_from(oid.0.len()).unwrap_or(u8::MAX), 0, 0, 0]);
    out.extend(oid.0.iter().flat_map(|arc| arc.to_be_bytes()));
}

fn put_string(out: &mut Vec<u8>, octets: &[u8]) {
    out.extend(length(octets));
    out.extend(octets);
    out.resize(out.len().next_multiple_of(4), 0);
}

fn put_varbinds(out: &mut Vec<u8>, varbinds: &[VarBind]) {
    for (name, value) in varbinds {
        let kind = match value {
            Value::Integer(_) => 2,
            Value::OctetString(_) => 4,
            Value::ObjectIdentifier(_) => 6,
            Value::Counter32(_) => 65,
            Value::Gauge32(_) => 66,
            Value::Counter64(_) => 70,
            Value::NoSuchObject => 128,
            Value::NoSuchInstance => 129,
            Value::EndOfMibView => 130,
        };
        out.extend([0, kind, 0, 0]);
        put_oid(out, name);
        match value {
            Value::Integer(number) => out.extend(number.to_be_bytes()),
            Value::OctetString(octets) => put_string(out, octets),
            Value::ObjectIdentifier(oid) => put_oid(out, oid),
            Value::Counter32(number) | Value::Gauge32(number) => out.extend(number.to_be_bytes()),
            Value::Counter64(number) => out.extend(number.to_be_bytes()),
            Value::NoSuchObject | Value::NoSuchInstance | Value::EndOfMibView => {}
        }
    }
}

impl Outgoing<'_> {
    /// Writes the payload, and returns the PDU's type. Timeouts are 0, which leaves them to the master agent.
    fn put_payload(self, out: &mut Vec<u8>) -> u8 {
        match self {
            Self::Open { description } => {
                // The timeout and three reserved octets, then the subagent's identifier, which is left empty.
                out.extend([0; 4]);
                put_oid(out, &Oid::default());
                put_string(out, description.as_bytes());
                OPEN
            }
            Self::Close => {
                out.extend([REASON_SHUTDOWN, 0, 0, 0]);
                CLOSE
            }
            Self::Register { subtree, priority } => {
                // The timeout, the priority, `range_subid` (0 for a single subtree, not a range) and a reserved octet.
                out.extend([0, priority, 0, 0]);
                put_oid(out, subtree);
                REGISTER
            }
            Self::Notify(varbinds) => {
                put_varbinds(out, varbinds);
                NOTIFY
            }
            Self::Ping => PING,
            Self::Response(varbinds) => {
                // `sysUpTime` (4 octets), which a subagent leaves 0, then the error and its index (2 octets each).
                out.extend([0; 8]);
                put_varbinds(out, varbinds);
                RESPONSE
            }
            Self::Refusal(refusal) => {
                // The same fields, without variables. The index names the offending variable, counted from 1. Only
                // `NotWritable` refers to a variable. No variable is writable, so the index names the first.
                let index = if refusal == Refusal::NotWritable { 1 } else { 0 };
                out.extend([0, 0, refusal as u16, index].into_iter().flat_map(u16::to_be_bytes));
                RESPONSE
            }
        }
    }

    /// Appends the PDU to `out`.
    pub(crate) fn emit(self, ids: Ids, out: &mut Vec<u8>) {
        let mut payload = Vec::new();
        out.extend([VERSION, self.put_payload(&mut payload), NETWORK_BYTE_ORDER, 0]);
        out.extend(
            [ids.session, ids.transaction, ids.packet].into_iter().flat_map(u32::to_be_bytes),
        );
        out.extend(length(&payload));
        out.extend(payload);
    }
}
