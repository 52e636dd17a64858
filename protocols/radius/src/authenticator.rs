//! Request and Response Authenticators, Message-Authenticator and password hiding.
//!
//! Each digest is computed with placeholders in the authenticator field and the Message-Authenticator:
//!
//! | packet | Message-Authenticator (HMAC-MD5) over | authenticator field |
//! |---|---|---|
//! | Access-Request, Status-Server | the packet | random |
//! | Accounting-Request | not sent: RFC 2869 §5.14 would need the authenticator field first | MD5 over zeros and secret |
//! | CoA-, Disconnect-Request | the packet with zeros in the field (RFC 5176 §3.6) | MD5 over zeros and secret |
//! | responses | the packet with the request's authenticator in the field | MD5 over the same and secret |

use crate::attributes::{AttributeId, Attributes};
use crate::dictionary::attr;
use crate::error::{DropReason, EncodeError};
use crate::wire::{Authenticator, Code, HEADER_OCTETS, Packet, split_attribute, trim};
use hmac::digest::CtOutput;
use hmac::{Hmac, KeyInit as _, Mac as _};
use md5::{Digest as _, Md5};
use model::{Secret, SecretOctets};

const ZEROS: Authenticator = [0; 16];

/// Offset of the Message-Authenticator value in packets that we send. It is always the first attribute, so no
/// attacker-controlled data precedes it.
const MESSAGE_AUTHENTICATOR_AT: usize = HEADER_OCTETS + 2;

/// Returns the HMAC-MD5 of the concatenated parts.
pub(crate) fn hmac_md5(key: &[u8], parts: &[&[u8]]) -> CtOutput<Hmac<Md5>> {
    let mut hmac = Hmac::<Md5>::new_from_slice(key).expect("HMAC takes a key of any length");
    for part in parts {
        hmac.update(part);
    }
    hmac.finalize()
}

/// Returns the MD5 of the concatenated parts, in a type that compares in constant time.
fn md5(parts: &[&[u8]]) -> CtOutput<Md5> {
    let mut md5 = Md5::new();
    for part in parts {
        md5.update(part);
    }
    CtOutput::new(md5.finalize())
}

/// The source of a packet's authenticator field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Field {
    Random,
    /// MD5 over the packet, with the seed in this field, followed by the secret.
    Digest,
}

/// Encodes and signs a request. Also returns its authenticator, for verifying the response.
///
/// `random` must be unpredictable and unique: it hides the password and binds the response to the request. Accounting,
/// CoA and Disconnect requests do not use it.
pub(crate) fn sign_request(
    code: Code,
    id: u8,
    random: &Authenticator,
    attributes: &Attributes,
    secret: &Secret,
) -> Result<(Vec<u8>, Authenticator), EncodeError> {
    let is_random = matches!(code, Code::AccessRequest | Code::StatusServer);
    let (field, seed) = if is_random { (Field::Random, random) } else { (Field::Digest, &ZEROS) };
    sign(code, id, seed, field, attributes, secret)
}

/// Encodes and signs the response to the request with this identifier and authenticator.
pub(crate) fn sign_response(
    code: Code,
    id: u8,
    request: &Authenticator,
    attributes: &Attributes,
    secret: &Secret,
) -> Result<Vec<u8>, EncodeError> {
    sign(code, id, request, Field::Digest, attributes, secret).map(|(octets, _)| octets)
}

/// Encodes a packet with `seed` in its authenticator field, then fills in the digests as the module's table shows.
fn sign(
    code: Code,
    id: u8,
    seed: &Authenticator,
    field: Field,
    attributes: &Attributes,
    secret: &Secret,
) -> Result<(Vec<u8>, Authenticator), EncodeError> {
    // Every packet but accounting begins with a Message-Authenticator, which is zero while it is being computed.
    let is_accounting = matches!(code, Code::AccountingRequest | Code::AccountingResponse);
    let mut all = Attributes::default();
    if !is_accounting {
        all.push_raw(attr::MESSAGE_AUTHENTICATOR, &ZEROS);
    }
    // A Message-Authenticator among the caller's attributes is dropped, because a packet may have only one.
    for (id, value) in attributes.iter().filter(|(id, _)| *id != attr::MESSAGE_AUTHENTICATOR) {
        all.push_raw(id, value);
    }
    let mut octets = Packet { code, id, authenticator: *seed, attributes: all }.encode()?;

    // The Message-Authenticator is filled in first, since the digest in the authenticator field covers it.
    let secret = secret.expose().as_bytes();
    if !is_accounting {
        let proof = hmac_md5(secret, &[&octets]).into_bytes();
        octets[MESSAGE_AUTHENTICATOR_AT..MESSAGE_AUTHENTICATOR_AT + 16].copy_from_slice(&proof);
    }
    let mut authenticator = *seed;
    if field == Field::Digest {
        authenticator = md5(&[&octets, secret]).into_bytes().into();
        octets[4..HEADER_OCTETS].copy_from_slice(&authenticator);
    }
    Ok((octets, authenticator))
}

/// Verifies a request on the server side. `datagram` must already have been decoded successfully.
///
/// # Errors
/// [`DropReason`] if the sender used the wrong secret, or if an Access-Request or Status-Server lacks a
/// Message-Authenticator, without which it is unauthenticated.
pub(crate) fn verify_request(
    datagram: &[u8],
    code: Code,
    secret: &Secret,
) -> Result<(), DropReason> {
    let octets = trim(datagram)?;
    if matches!(code, Code::AccessRequest | Code::StatusServer) {
        return check_message_authenticator(octets, &octets[4..HEADER_OCTETS], secret, true);
    }
    check_authenticator(octets, &ZEROS, secret)?;
    check_message_authenticator(octets, &ZEROS, secret, false)
}

/// Verifies a response against its request's authenticator. `datagram` must already have been decoded successfully.
///
/// # Errors
/// [`DropReason`] if the sender used the wrong secret, or if `require_ma` is set and the Message-Authenticator is
/// missing.
pub(crate) fn verify_response(
    datagram: &[u8],
    request: &Authenticator,
    secret: &Secret,
    require_ma: bool,
) -> Result<(), DropReason> {
    let octets = trim(datagram)?;
    check_authenticator(octets, request, secret)?;
    check_message_authenticator(octets, request, secret, require_ma)
}

/// Checks the MD5 in the authenticator field, which the sender computed with `seed` in that field.
fn check_authenticator(
    octets: &[u8],
    seed: &Authenticator,
    secret: &Secret,
) -> Result<(), DropReason> {
    let secret = secret.expose().as_bytes();
    let want = md5(&[&octets[..4], seed, &octets[HEADER_OCTETS..], secret]);
    let mut have = ZEROS;
    have.copy_from_slice(&octets[4..HEADER_OCTETS]);
    if want == CtOutput::new(have.into()) { Ok(()) } else { Err(DropReason::Forged) }
}

/// Checks the Message-Authenticator, which the sender computed with `seed` in the authenticator field and zeros in the
/// attribute's own value. A packet without the attribute passes unless `require_ma` is set. Callers set it where the
/// authenticator field is not enough: that of an Access-Request is only random, and the MD5 in a response to one can be
/// forged (CVE-2024-3596). `octets` is a whole packet without padding.
fn check_message_authenticator(
    octets: &[u8],
    seed: &[u8],
    secret: &Secret,
    require_ma: bool,
) -> Result<(), DropReason> {
    let mut found = None;
    let mut rest = &octets[HEADER_OCTETS..];
    while !rest.is_empty() {
        let (number, value, after) = split_attribute(rest)?;
        if (AttributeId { vendor: 0, number }) == attr::MESSAGE_AUTHENTICATOR {
            let end = octets.len() - after.len();
            // A second Message-Authenticator would be ambiguous.
            if found.is_some() {
                return Err(DropReason::BadMessageAuthenticator);
            }
            found = Some((end - value.len(), end));
        }
        rest = after;
    }
    let Some((from, to)) = found else {
        return if require_ma { Err(DropReason::NoMessageAuthenticator) } else { Ok(()) };
    };

    // The value must be the 16 octets of an HMAC-MD5. `CtOutput` compares it in constant time.
    let have = <Authenticator>::try_from(&octets[from..to])
        .map_err(|_| DropReason::BadMessageAuthenticator)?;
    let parts = [&octets[..4], seed, &octets[HEADER_OCTETS..from], &ZEROS, &octets[to..]];
    let want = hmac_md5(secret.expose().as_bytes(), &parts);
    let is_good = want == CtOutput::new(have.into());
    if is_good { Ok(()) } else { Err(DropReason::BadMessageAuthenticator) }
}

/// Longest password, in octets. RFC 2865 §5.2.
const PASSWORD_OCTETS_MAX: usize = 128;

/// Hides a User-Password. RFC 2865 §5.2.
pub(crate) fn hide_password(
    password: &SecretOctets,
    request: &Authenticator,
    secret: &Secret,
) -> Result<Vec<u8>, EncodeError> {
    let mut octets = password.expose().to_vec();
    if octets.len() > PASSWORD_OCTETS_MAX {
        return Err(EncodeError::PasswordTooLong(octets.len()));
    }
    octets.resize(octets.len().next_multiple_of(16).max(16), 0);
    let mut previous = *request;
    for block in octets.as_chunks_mut::<16>().0 {
        mask(block, &previous, secret);
        previous = *block;
    }
    Ok(octets)
}

/// Reverses [`hide_password`] and strips the padding; `None` if the length is invalid.
pub(crate) fn reveal_password(
    hidden: &[u8],
    request: &Authenticator,
    secret: &Secret,
) -> Option<Vec<u8>> {
    let (blocks, rest) = hidden.as_chunks::<16>();
    if !rest.is_empty() || !(16..=PASSWORD_OCTETS_MAX).contains(&hidden.len()) {
        return None;
    }
    let mut octets = Vec::with_capacity(hidden.len());
    let mut previous = request;
    for block in blocks {
        let mut plain = *block;
        mask(&mut plain, previous, secret);
        octets.extend(plain);
        previous = block;
    }
    let end = octets.iter().rposition(|octet| *octet != 0).map_or(0, |last| last + 1);
    octets.truncate(end);
    Some(octets)
}

/// XORs a block of a password with the MD5 of the secret and the previous hidden block. RFC 2865 §5.2.
fn mask(block: &mut Authenticator, previous: &Authenticator, secret: &Secret) {
    let key = md5(&[secret.expose().as_bytes(), previous]).into_bytes();
    for (octet, key_octet) in block.iter_mut().zip(key) {
        *octet ^= key_octet;
    }
}

/// Whether a CHAP-Password (identifier and response) matches the password. RFC 2865 §5.3.
pub(crate) fn verify_chap(value: &[u8], challenge: &[u8], password: &str) -> bool {
    let Some((id, response)) = value.split_first() else { return false };
    let Ok(response) = <Authenticator>::try_from(response) else { return false };
    md5(&[&[*id], password.as_bytes(), challenge]) == CtOutput::new(response.into())
}

#[cfg(test)]
mod tests;
