//! Codec for DNS UPDATE (RFC 2136) with TSIG signatures (RFC 8945).

use api::types::config::TsigAlgorithm;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::{Sha256, Sha512};
use std::net::IpAddr;

/// Record types.
pub(crate) const A: u16 = 1;
const SOA: u16 = 6;
pub(super) const PTR: u16 = 12;
pub(crate) const TXT: u16 = 16;
pub(crate) const AAAA: u16 = 28;
pub(super) const DHCID: u16 = 49;
const TSIG: u16 = 250;
pub(super) const ALL: u16 = 255;
/// Classes.
const IN: u16 = 1;
const NONE: u16 = 254;
const ANY: u16 = 255;
/// Opcode UPDATE in the flags of a header.
const UPDATE: u16 = 5 << 11;
const HEADER_OCTETS: usize = 12;
/// Permitted clock skew. RFC 8945 §10.
const FUDGE_S: u16 = 300;

/// RCODEs for failed prerequisites: the name exists, the RRset exists, the RRset does not exist.
pub(super) const YXDOMAIN: u8 = 6;
pub(super) const YXRRSET: u8 = 7;
pub(super) const NXRRSET: u8 = 8;

/// Encodes a validated name in canonical form: lower case, uncompressed. RFC 4034 §6.2.
pub(super) fn name(text: &str) -> Vec<u8> {
    let mut octets = Vec::new();
    for label in text.split('.').filter(|label| !label.is_empty()) {
        octets.push(u8::try_from(label.len()).unwrap_or(u8::MAX));
        octets.extend(label.to_ascii_lowercase().bytes());
    }
    octets.push(0);
    octets
}

/// Returns the record type and RDATA for an address.
pub(crate) fn address(address: IpAddr) -> (u16, Vec<u8>) {
    match address {
        IpAddr::V4(address) => (A, address.octets().to_vec()),
        IpAddr::V6(address) => (AAAA, address.octets().to_vec()),
    }
}

fn length_prefixed(octets: &[u8]) -> Vec<u8> {
    [&u16::try_from(octets.len()).unwrap_or(u16::MAX).to_be_bytes(), octets].concat()
}

/// An encoded prerequisite or update; both have the form of a resource record. RFC 2136 §2.4, §2.5.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record(Vec<u8>);

impl Record {
    fn new(owner: &str, kind: u16, class: u16, ttl: u32, data: &[u8]) -> Self {
        let fixed = [&kind.to_be_bytes()[..], &class.to_be_bytes(), &ttl.to_be_bytes()].concat();
        Self([name(owner), fixed, length_prefixed(data)].concat())
    }

    /// Requires that a name has no record of this type.
    pub(super) fn lacks(owner: &str, kind: u16) -> Self {
        Self::new(owner, kind, NONE, 0, &[])
    }

    /// Requires that the name's RRset of this type is exactly this record.
    pub(super) fn has(owner: &str, kind: u16, data: &[u8]) -> Self {
        Self::new(owner, kind, IN, 0, data)
    }

    pub(crate) fn add(owner: &str, kind: u16, ttl: u32, data: &[u8]) -> Self {
        Self::new(owner, kind, IN, ttl, data)
    }

    pub(super) fn remove(owner: &str, kind: u16, data: &[u8]) -> Self {
        Self::new(owner, kind, NONE, 0, data)
    }

    /// Deletes the RRset of a type.
    pub(crate) fn clear(owner: &str, kind: u16) -> Self {
        Self::new(owner, kind, ANY, 0, &[])
    }
}

/// An UPDATE message. The server applies its changes atomically if all prerequisites hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Update<'a> {
    pub(super) zone: &'a str,
    pub(super) requires: &'a [Record],
    pub(super) changes: &'a [Record],
}

/// A response that cannot be verified, or that reports a TSIG error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum WireError {
    #[error("the response is malformed or does not match the request")]
    Malformed,
    #[error("unsigned response (RCODE {0}); check that the server has the zone and the key")]
    Unsigned(u8),
    #[error("the server has no key with this name and algorithm (BADKEY)")]
    Key,
    #[error("the server has a different secret for this key (BADSIG)")]
    Secret,
    #[error("the server's and the cluster's clocks differ by more than five minutes (BADTIME)")]
    Time,
}

/// A TSIG key.
pub(super) struct Key {
    pub(super) name: String,
    pub(super) algorithm: TsigAlgorithm,
    pub(super) secret: Vec<u8>,
}

/// Cursor over a message.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, octets: usize) -> Option<&'a [u8]> {
        self.0.split_off(..octets)
    }

    fn number(&mut self) -> Option<u16> {
        self.take(2)?.try_into().ok().map(u16::from_be_bytes)
    }

    fn length_prefixed(&mut self) -> Option<&'a [u8]> {
        self.number().and_then(|octets| self.take(octets.into()))
    }

    fn skip_name(&mut self) -> Option<()> {
        loop {
            match self.take(1)?[0] {
                0 => return Some(()),
                // A compression pointer has two octets and ends the name. RFC 1035 §4.1.4.
                0xc0.. => return self.take(1).map(drop),
                len => self.take(len.into())?,
            };
        }
    }

    /// Reads a record; returns its type and RDATA.
    fn record(&mut self) -> Option<(u16, &'a [u8])> {
        self.skip_name()?;
        let kind = self.number()?;
        // Skip the class and the TTL.
        self.take(6)?;
        Some((kind, self.length_prefixed()?))
    }
}

/// A response, split into the message and its TSIG fields. RFC 8945 §4.2.
struct Signed<'a> {
    /// The message without the TSIG record.
    message: Vec<u8>,
    /// Time and fudge.
    times: &'a [u8],
    mac: &'a [u8],
    /// The Error, Other Len and Other Data fields.
    rest: &'a [u8],
}

/// Parses a response. Returns `None` if it is malformed and `Some(None)` if it is unsigned.
fn signed(response: &[u8]) -> Option<Option<Signed<'_>>> {
    let mut reader = Reader(response.get(4..)?);
    let zones = reader.number();
    let required = reader.number();
    let changed = reader.number();
    let additional = reader.number();
    for _ in 0..zones? {
        reader.skip_name()?;
        reader.take(4)?;
    }

    // The TSIG record is the last of the additional records.
    let Some(others) = additional?.checked_sub(1) else { return Some(None) };
    for _ in 0..u32::from(required?) + u32::from(changed?) + u32::from(others) {
        reader.record()?;
    }

    // The MAC covers the message as it was before signing: without the TSIG record, and with a count that omits it.
    let mut message = response[..response.len() - reader.0.len()].to_vec();
    message[HEADER_OCTETS - 2..HEADER_OCTETS].copy_from_slice(&others.to_be_bytes());

    let (TSIG, data) = reader.record()? else { return Some(None) };
    let mut data = Reader(data);
    data.skip_name()?;
    let times = data.take(8)?;
    let mac = data.length_prefixed()?;
    let _original_id = data.number()?;
    Some(Some(Signed { message, times, mac, rest: data.0 }))
}

impl Key {
    fn algorithm(&self) -> Vec<u8> {
        name(match self.algorithm {
            TsigAlgorithm::HmacSha256 => "hmac-sha256",
            TsigAlgorithm::HmacSha512 => "hmac-sha512",
        })
    }

    /// Computes the MAC over a message and its TSIG variables. For a response, `message` starts with the request's MAC.
    /// RFC 8945 §4.3.
    fn mac(&self, message: &[u8], times: &[u8], rest: &[u8]) -> Vec<u8> {
        let class_and_ttl = [0, 255, 0, 0, 0, 0];
        let all =
            [message, &name(&self.name), &class_and_ttl, &self.algorithm(), times, rest].concat();
        let any_length = "HMAC takes keys of any length";
        match self.algorithm {
            TsigAlgorithm::HmacSha256 => {
                let mac = Hmac::<Sha256>::new_from_slice(&self.secret).expect(any_length);
                mac.chain_update(all).finalize().into_bytes().to_vec()
            }
            TsigAlgorithm::HmacSha512 => {
                let mac = Hmac::<Sha512>::new_from_slice(&self.secret).expect(any_length);
                mac.chain_update(all).finalize().into_bytes().to_vec()
            }
        }
    }

    /// Encodes and signs an update; returns it with the TCP length prefix, and its MAC.
    pub(super) fn sign(&self, id: u16, update: &Update<'_>, now_s: u64) -> (Vec<u8>, Vec<u8>) {
        let Update { zone, requires, changes } = update;
        let count = |records: &[Record]| u16::try_from(records.len()).unwrap_or(u16::MAX);
        let header = [id, UPDATE, 1, count(requires), count(changes), 0];
        let mut message = header.map(u16::to_be_bytes).concat();
        message.extend(name(zone));
        message.extend([SOA, IN].map(u16::to_be_bytes).concat());
        message.extend(requires.iter().chain(*changes).flat_map(|record| &record.0));

        // The time of a signature has 48 bits.
        let times = [&now_s.to_be_bytes()[2..], &FUDGE_S.to_be_bytes()].concat();
        let no_error = [0; 4];
        let mac = self.mac(&message, &times, &no_error);
        let data =
            [&self.algorithm()[..], &times, &length_prefixed(&mac), &id.to_be_bytes(), &no_error];
        message.extend(Record::new(&self.name, TSIG, ANY, 0, &data.concat()).0);
        // The header counts the TSIG record only now, after the MAC has been computed.
        message[HEADER_OCTETS - 1] = 1;
        (length_prefixed(&message), mac)
    }

    /// Verifies a response against the MAC of its request, and returns its RCODE.
    pub(super) fn code(&self, response: &[u8], request_mac: &[u8]) -> Result<u8, WireError> {
        let signature = signed(response).ok_or(WireError::Malformed)?;
        let code = response[3] & 0x0f;
        let Signed { message, times, mac, rest } = signature.ok_or(WireError::Unsigned(code))?;
        match Reader(rest).number().ok_or(WireError::Malformed)? {
            0 => {}
            16 => return Err(WireError::Secret),
            17 => return Err(WireError::Key),
            18 => return Err(WireError::Time),
            _ => return Err(WireError::Malformed),
        }
        // Each MAC is compared only once, so the timing leaks nothing useful.
        let is_valid =
            self.mac(&[length_prefixed(request_mac), message].concat(), times, rest) == mac;
        if is_valid { Ok(code) } else { Err(WireError::Malformed) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> Key {
        Key { name: "Lab".into(), algorithm: TsigAlgorithm::HmacSha256, secret: b"secret".to_vec() }
    }

    /// A captured update and the response of Knot DNS 3.2.
    const NOW_S: u64 = 1_798_224_661;
    const REQUEST: &str = "0007280000010001000100010364796e076578616d706c65000006000101610364796e076578616d706c650000ff00fe00000000000001610364796e076578616d706c6500000100010000003c0004c0000201036c61620000fa00ff00000000003d0b686d61632d7368613235360000006b2ebb15012c0020cfb6236d9bbbfa76b1dc4666955b64e36140135fbfd8303fbd7b64f98dbb6e43000700000000";
    const RESPONSE: &str = "0007a80000010000000000010364796e076578616d706c650000060001036c61620000fa00ff00000000003d0b686d61632d7368613235360000006b2ebb15012c0020909ea680a1654ddaf0004ce0df1729a808dc2c5f221414c5169fd5f289e4d563000700000000";

    fn request() -> (Vec<u8>, Vec<u8>) {
        let requires = [Record::lacks("a.dyn.example", ALL)];
        let changes = [Record::add("a.dyn.example", A, 60, &[192, 0, 2, 1])];
        key().sign(
            7,
            &Update { zone: "dyn.example.", requires: &requires, changes: &changes },
            NOW_S,
        )
    }

    #[test]
    fn matches_an_exchange_captured_from_knot() {
        let (message, mac) = request();
        assert_eq!(hex::encode(&message[2..]), REQUEST);
        assert_eq!(key().code(&hex::decode(RESPONSE).unwrap(), &mac), Ok(0));
        assert_eq!(
            key().code(&hex::decode(RESPONSE).unwrap(), &[0; 32]),
            Err(WireError::Malformed)
        );
    }

    #[test]
    fn a_truncated_or_corrupted_response_never_yields_another_rcode() {
        let (response, (_, mac)) = (hex::decode(RESPONSE).unwrap(), request());
        for at in 0..response.len() {
            assert!(key().code(&response[..at], &mac).is_err(), "cut at {at}");
            for octet in 0..=u8::MAX {
                let mut other = response.clone();
                other[at] = octet;
                assert!(key().code(&other, &mac).unwrap_or(0) == 0, "{octet} at {at}");
            }
        }
    }
}
