//! Identity associations (IA_NA and IA_PD). RFC 8415 §21.4, §21.6, §21.21, §21.22.

use super::{IAS_MAX, Options, code};
use crate::v6::WireError;
use model::Ipv6Net;
use std::net::Ipv6Addr;

/// The type of an identity association.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IaKind {
    /// Addresses (`IA_NA`).
    Address,
    /// Delegated prefixes (`IA_PD`).
    Prefix,
}

impl IaKind {
    const fn code(self) -> u16 {
        match self {
            Self::Address => code::IA_NA,
            Self::Prefix => code::IA_PD,
        }
    }

    /// Returns the status code for an exhausted pool.
    pub(crate) const fn exhausted(self) -> StatusCode {
        match self {
            Self::Address => StatusCode::NoAddrsAvail,
            Self::Prefix => StatusCode::NoPrefixAvail,
        }
    }
}

/// One lease in an identity association.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IaLease {
    /// The prefix; a /128 for an address. Clients may send `::/0` or only a length as a hint.
    pub net: Ipv6Net,
    /// Preferred lifetime in seconds.
    pub preferred_s: u32,
    /// Valid lifetime in seconds; 0 withdraws the lease.
    pub valid_s: u32,
}

/// An identity association.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ia {
    /// IA_NA or IA_PD.
    pub kind: IaKind,
    /// Identifier chosen by the client.
    pub iaid: u32,
    /// T1: renewal time in seconds.
    pub t1_s: u32,
    /// T2: rebinding time in seconds.
    pub t2_s: u32,
    /// Its leases.
    pub leases: Vec<IaLease>,
    /// Status, typically the reason for having no leases.
    pub status: Option<Status>,
}

impl Ia {
    /// Creates an empty IA.
    #[must_use]
    pub fn new(kind: IaKind, iaid: u32) -> Self {
        Self { kind, iaid, t1_s: 0, t2_s: 0, leases: vec![], status: None }
    }

    /// Creates an empty IA with an error status.
    pub(crate) fn refused(kind: IaKind, iaid: u32, code: StatusCode) -> Self {
        Self { status: Some(code.into()), ..Self::new(kind, iaid) }
    }

    fn decode(kind: IaKind, data: &[u8]) -> Result<Self, WireError> {
        let bad = WireError::OptionLength { code: kind.code(), len: data.len() };
        let (fixed, options) = data.split_first_chunk::<12>().ok_or(bad)?;
        let word = |at: usize| u32::from_be_bytes(std::array::from_fn(|n| fixed[at + n]));
        let options = Options::decode(options)?;
        let mut leases = vec![];
        for (code, data) in options.iter() {
            let lease = match (kind, code) {
                (IaKind::Address, code::IA_ADDRESS) => address(data)?,
                (IaKind::Prefix, code::IA_PREFIX) => prefix(data)?,
                (IaKind::Address | IaKind::Prefix, _) => continue,
            };
            leases.push(lease);
        }
        if leases.len() > IAS_MAX {
            return Err(WireError::TooManyLeases);
        }
        let status = options.status()?;
        Ok(Self { kind, iaid: word(0), t1_s: word(4), t2_s: word(8), leases, status })
    }

    fn encode(&self) -> Vec<u8> {
        let mut options = Options::default();
        for lease in &self.leases {
            let times = [lease.preferred_s.to_be_bytes(), lease.valid_s.to_be_bytes()].concat();
            let address = lease.net.address().octets();
            match self.kind {
                IaKind::Address => options.push(code::IA_ADDRESS, &[&address[..], &times].concat()),
                IaKind::Prefix => {
                    let data = [&times[..], &[lease.net.prefix_len()], &address].concat();
                    options.push(code::IA_PREFIX, &data);
                }
            }
        }
        if let Some(status) = &self.status {
            options.push_status(status);
        }
        let mut out: Vec<u8> =
            [self.iaid, self.t1_s, self.t2_s].into_iter().flat_map(u32::to_be_bytes).collect();
        options.encode(&mut out);
        out
    }
}

/// Address, preferred and valid lifetime. RFC 8415 §21.6.
fn address(data: &[u8]) -> Result<IaLease, WireError> {
    let bad = WireError::OptionLength { code: code::IA_ADDRESS, len: data.len() };
    let (address, rest) = data.split_first_chunk::<16>().ok_or(bad)?;
    let (times, _) = rest.split_first_chunk::<8>().ok_or(bad)?;
    Ok(lease(Ipv6Net::host(Ipv6Addr::from(*address)), *times))
}

/// Preferred and valid lifetime, length, prefix. RFC 8415 §21.22.
fn prefix(data: &[u8]) -> Result<IaLease, WireError> {
    let bad = WireError::OptionLength { code: code::IA_PREFIX, len: data.len() };
    let (times, rest) = data.split_first_chunk::<8>().ok_or(bad)?;
    let (&[length, ref address @ ..], _) = rest.split_first_chunk::<17>().ok_or(bad)?;
    let net = Ipv6Net::around(Ipv6Addr::from(*address), length).ok_or(bad)?;
    Ok(lease(net, *times))
}

/// Builds a lease from the octets of its preferred and valid lifetime.
fn lease(net: Ipv6Net, [a, b, c, d, e, f, g, h]: [u8; 8]) -> IaLease {
    let preferred_s = u32::from_be_bytes([a, b, c, d]);
    let valid_s = u32::from_be_bytes([e, f, g, h]);
    IaLease { net, preferred_s, valid_s }
}

/// Outcome of a message, or of one identity association. RFC 8415 §21.13.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusCode {
    /// Success.
    Success,
    /// Unspecified failure, or an unknown status code.
    UnspecFail,
    /// No address is left.
    NoAddrsAvail,
    /// The server has no such lease.
    NoBinding,
    /// The address is not on this link.
    NotOnLink,
    /// The message must be sent by multicast.
    UseMulticast,
    /// No prefix is left.
    NoPrefixAvail,
}

impl StatusCode {
    const ALL: [Self; 7] = [
        Self::Success,
        Self::UnspecFail,
        Self::NoAddrsAvail,
        Self::NoBinding,
        Self::NotOnLink,
        Self::UseMulticast,
        Self::NoPrefixAvail,
    ];

    const fn number(self) -> u16 {
        match self {
            Self::Success => 0,
            Self::UnspecFail => 1,
            Self::NoAddrsAvail => 2,
            Self::NoBinding => 3,
            Self::NotOnLink => 4,
            Self::UseMulticast => 5,
            Self::NoPrefixAvail => 6,
        }
    }

    const fn text(self) -> &'static str {
        match self {
            Self::Success => "done",
            Self::UnspecFail => "not possible",
            Self::NoAddrsAvail => "no address for this client",
            Self::NoBinding => "no such lease",
            Self::NotOnLink => "address is not on this link",
            Self::UseMulticast => "send to all servers",
            Self::NoPrefixAvail => "no prefix for this client",
        }
    }
}

/// A status code with the text that came with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The code.
    pub code: StatusCode,
    /// Human-readable message.
    pub message: String,
}

impl From<StatusCode> for Status {
    fn from(code: StatusCode) -> Self {
        Self { code, message: code.text().to_owned() }
    }
}

impl Options {
    /// All identity associations, in wire order.
    ///
    /// # Errors
    /// [`WireError::TooManyLeases`], or the error of a malformed IA.
    pub fn ias(&self) -> Result<Vec<Ia>, WireError> {
        let mut ias = vec![];
        for (code, data) in self.iter() {
            let kind = match code {
                code::IA_NA => IaKind::Address,
                code::IA_PD => IaKind::Prefix,
                _ => continue,
            };
            if ias.len() == IAS_MAX {
                return Err(WireError::TooManyLeases);
            }
            ias.push(Ia::decode(kind, data)?);
        }
        Ok(ias)
    }

    /// Adds an identity association.
    pub fn push_ia(&mut self, ia: &Ia) {
        self.push(ia.kind.code(), &ia.encode());
    }

    /// The status of the message, or of the identity association whose options these are.
    ///
    /// # Errors
    /// [`WireError::OptionLength`] when there is no room for a code.
    pub fn status(&self) -> Result<Option<Status>, WireError> {
        let Some(data) = self.get(code::STATUS_CODE) else { return Ok(None) };
        let bad = WireError::OptionLength { code: code::STATUS_CODE, len: data.len() };
        let (&number, message) = data.split_first_chunk::<2>().ok_or(bad)?;
        let known = StatusCode::ALL.get(usize::from(u16::from_be_bytes(number)));
        let code = known.copied().unwrap_or(StatusCode::UnspecFail);
        Ok(Some(Status { code, message: String::from_utf8_lossy(message).into_owned() }))
    }

    /// Adds a status.
    pub fn push_status(&mut self, status: &Status) {
        let number = status.code.number().to_be_bytes();
        self.push(code::STATUS_CODE, &[&number[..], status.message.as_bytes()].concat());
    }
}
