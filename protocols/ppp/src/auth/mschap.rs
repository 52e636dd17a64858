//! MS-CHAPv2 mutual authentication. RFC 2759 §8.
//!
//! MD4, DES and SHA-1 are broken. They are used only because the protocol requires them.

use super::is_equal;
use des::Des;
use des::cipher::{BlockCipherEncrypt, KeyInit};
use md4::Md4;
use sha1::{Digest, Sha1};
use std::fmt::Write as _;

/// A response's value: peer challenge, eight reserved octets, NT-Response, flags. RFC 2759 §4.
const VALUE_OCTETS: usize = 49;
const NT_RESPONSE_AT: usize = 24;

/// An MS-CHAPv2 peer's response to a challenge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MsChapResponse {
    /// The peer's challenge to the authenticator.
    pub peer_challenge: [u8; 16],
    /// Proof that the peer knows the password.
    pub nt_response: [u8; 24],
}

impl MsChapResponse {
    /// Reads the value of a CHAP Response; `None` when it has another length.
    pub(crate) fn read(value: &[u8]) -> Option<Self> {
        let value = <&[u8; VALUE_OCTETS]>::try_from(value).ok()?;
        let (peer_challenge, rest) = value.split_first_chunk::<16>()?;
        let nt_response = rest.get(8..32)?.try_into().ok()?;
        Some(Self { peer_challenge: *peer_challenge, nt_response })
    }

    /// The value of a CHAP Response.
    pub(crate) fn value(&self) -> [u8; VALUE_OCTETS] {
        let mut value = [0; VALUE_OCTETS];
        value[..16].copy_from_slice(&self.peer_challenge);
        value[NT_RESPONSE_AT..NT_RESPONSE_AT + 24].copy_from_slice(&self.nt_response);
        value
    }

    /// Computes a peer's response.
    pub(crate) fn make(exchange: &Exchange<'_>, password: &str) -> Self {
        let nt_response = exchange.nt_response(&nt_password_hash(password));
        Self { peer_challenge: *exchange.peer_challenge, nt_response }
    }
}

/// The inputs of both responses, apart from the password.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Exchange<'a> {
    /// The authenticator's challenge.
    pub(crate) challenge: &'a [u8; 16],
    pub(crate) peer_challenge: &'a [u8; 16],
    pub(crate) username: &'a [u8],
}

impl Exchange<'_> {
    /// Verifies the peer's response. If it is valid, returns the authenticator response: `S=` and 40 hexadecimal
    /// digits. RFC 2759 §8.7, §8.8.
    pub(crate) fn prove(&self, response: &MsChapResponse, password: &str) -> Option<String> {
        let hash = nt_password_hash(password);
        if !is_equal(&self.nt_response(&hash), &response.nt_response) {
            return None;
        }
        Some(self.authenticator_response(&hash, &response.nt_response))
    }

    /// RFC 2759 §8.2. Windows prefixes the user name with a domain, which is excluded from the hash.
    fn challenge_hash(&self) -> [u8; 8] {
        let domain_end = self.username.iter().rposition(|octet| *octet == b'\\');
        let name = domain_end.map_or(self.username, |at| &self.username[at + 1..]);
        let digest = Sha1::new()
            .chain_update(self.peer_challenge)
            .chain_update(self.challenge)
            .chain_update(name)
            .finalize();
        std::array::from_fn(|n| digest[n])
    }

    /// RFC 2759 §8.5: encrypts the challenge hash with three DES keys derived from the password hash.
    fn nt_response(&self, hash: &[u8; 16]) -> [u8; 24] {
        let challenge = self.challenge_hash();
        let mut keys = [0; 21];
        keys[..16].copy_from_slice(hash);
        let mut response = [0; 24];
        let (blocks, _) = response.as_chunks_mut::<8>();
        let (keys, _) = keys.as_chunks::<7>();
        for (block, key) in blocks.iter_mut().zip(keys) {
            let mut data = challenge.into();
            Des::new(&des_key(*key).into()).encrypt_block(&mut data);
            block.copy_from_slice(&data);
        }
        response
    }

    fn authenticator_response(&self, hash: &[u8; 16], nt_response: &[u8; 24]) -> String {
        let digest = Sha1::new()
            .chain_update(Md4::digest(hash))
            .chain_update(nt_response)
            .chain_update(b"Magic server to client signing constant")
            .finalize();
        let proof = Sha1::new()
            .chain_update(digest)
            .chain_update(self.challenge_hash())
            .chain_update(b"Pad to make it do more than one iteration")
            .finalize();
        format!("S={}", hex(&proof))
    }
}

/// RFC 2759 §8.3: MD4 over the password in UTF-16, little-endian.
fn nt_password_hash(password: &str) -> [u8; 16] {
    let octets: Vec<u8> = password.encode_utf16().flat_map(u16::to_le_bytes).collect();
    Md4::digest(octets).into()
}

/// Spreads 56 bits over eight octets; DES ignores the lowest bit of each.
fn des_key(key: [u8; 7]) -> [u8; 8] {
    let [a, b, c, d, e, f, g] = key;
    let bits = u64::from_be_bytes([0, a, b, c, d, e, f, g]);
    std::array::from_fn(|n| {
        u8::try_from((bits >> (49 - 7 * n)) & 0x7f).expect("the mask leaves seven bits") << 1
    })
}

fn hex(octets: &[u8]) -> String {
    octets.iter().fold(String::new(), |mut text, octet| {
        write!(text, "{octet:02X}").expect("writing to a String cannot fail");
        text
    })
}

/// Formats the message of a Failure: `E=691 R=0 C=<challenge> V=3 M=<message>`. RFC 2759 §6.
///
/// `message` is either plain text or a RADIUS server's MS-CHAP-Error. In the latter case its error code and text are
/// kept, but the retry flag and challenge are ours.
pub(crate) fn failure(message: &str, retry: bool, challenge: &[u8; 16]) -> String {
    let (code, text) = match message.strip_prefix("E=") {
        Some(error) => {
            let digits = error.bytes().take_while(u8::is_ascii_digit).count().min(10);
            let text = error.split_once("M=").map_or("", |(_, text)| text);
            (&error[..digits], text)
        }
        None => (WRONG_PASSWORD, message),
    };
    let code = if code.is_empty() { WRONG_PASSWORD } else { code };
    format!("E={code} R={} C={} V=3 M={text}", u8::from(retry), hex(challenge))
}

/// ERROR_AUTHENTICATION_FAILURE. RFC 2759 §6.
const WRONG_PASSWORD: &str = "691";

#[cfg(test)]
mod tests {
    use super::*;

    fn octets<const N: usize>(text: &str) -> [u8; N] {
        ::hex::decode(text).unwrap().try_into().unwrap()
    }

    #[test]
    fn matches_the_test_vectors_of_rfc_2759_section_9_2() {
        let challenge = octets("5b5d7c7d7b3f2f3e3c2c602132262628");
        let peer_challenge = octets("21402324255e262a28295f2b3a337c7e");
        for username in ["User", "BIGCO\\User"] {
            let exchange = Exchange {
                challenge: &challenge,
                peer_challenge: &peer_challenge,
                username: username.as_bytes(),
            };
            assert_eq!(::hex::encode(exchange.challenge_hash()), "d02e4386bce91226");
            let hash = nt_password_hash("clientPass");
            assert_eq!(::hex::encode(hash), "44ebba8d5312b8d611474411f56989ae");
            let response = MsChapResponse::make(&exchange, "clientPass");
            let want = "82309ecd8d708b5ea08faa3981cd83544233114a3d85d6df";
            assert_eq!(::hex::encode(response.nt_response), want);
            let proof = exchange.prove(&response, "clientPass");
            assert_eq!(proof.as_deref(), Some("S=407A5589115FD0D6209F510FE9C04566932CDA56"));
            assert_eq!(exchange.prove(&response, "clientpass"), None);
            assert_eq!(MsChapResponse::read(&response.value()), Some(response));
        }
        assert_eq!(MsChapResponse::read(&[0; 48]), None);
    }

    #[test]
    fn a_failure_keeps_a_radius_servers_code_and_text_but_not_its_challenge() {
        let c = "5A".repeat(16);
        for (message, retry, want) in [
            ("no", false, format!("E=691 R=0 C={c} V=3 M=no")),
            ("no", true, format!("E=691 R=1 C={c} V=3 M=no")),
            ("E=647 R=1 C=00 V=3 M=disabled", false, format!("E=647 R=0 C={c} V=3 M=disabled")),
            ("E=x", false, format!("E=691 R=0 C={c} V=3 M=")),
        ] {
            assert_eq!(failure(message, retry, &[0x5a; 16]), want, "{message:?}");
        }
    }
}
