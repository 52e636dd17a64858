//! FORCERENEW (RFC 3203) and DHCPv6 Reconfigure (RFC 8415 §18.3.11), which make a client renew its lease immediately.
//!
//! Both are signed with a key that the client received with its lease (RFC 6704; RFC 8415 §20.4). Only clients that
//! support these messages receive a key.

use crate::v6;
use crate::wire::{Message, MessageType, OPTIONS_AT, Op, code};
use hmac::{Hmac, KeyInit as _, Mac as _};
use md5::Md5;
use model::MacAddr;
use std::fmt;
use std::net::Ipv4Addr;

/// HMAC-MD5, the only algorithm of RFC 6704.
pub(crate) const ALGORITHM: u8 = 1;
/// Protocol, algorithm and replay detection of the authentication option. RFC 6704 §3.1.3.
const AUTH_HEADER: [u8; 3] = [3, ALGORITHM, 0];
/// Type of the authentication information: a key, or a digest.
const KEY: u8 = 1;
const DIGEST: u8 = 2;
/// Offset of the digest in a FORCERENEW: after message type, server identifier and the option's own header.
const DIGEST_AT: usize = OPTIONS_AT + 3 + 6 + 2 + 12;

/// Issues client keys and signs FORCERENEW and Reconfigure messages. Keys are derived from the cluster secret, so every
/// node knows them and none are stored.
#[derive(Clone, PartialEq, Eq)]
pub struct ReconfigureSigner {
    secret: [u8; 32],
    /// Replay detection counter; increases with each message.
    count: u64,
}

impl fmt::Debug for ReconfigureSigner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReconfigureSigner").field("count", &self.count).finish_non_exhaustive()
    }
}

fn digest(key: &[u8], octets: &[u8]) -> [u8; 16] {
    let mut hmac = Hmac::<Md5>::new_from_slice(key).expect("HMAC takes a key of any length");
    hmac.update(octets);
    hmac.finalize().into_bytes().into()
}

impl ReconfigureSigner {
    /// Creates a signer from the cluster secret. `count` must exceed that of every earlier message.
    #[must_use]
    pub fn new(secret: [u8; 32], count: u64) -> Self {
        Self { secret, count }
    }

    fn key(&self, client: MacAddr) -> [u8; 16] {
        digest(&self.secret, &client.0)
    }

    fn option(&self, kind: u8, data: [u8; 16]) -> Vec<u8> {
        // The reply to a forced renewal may be sent before the counter advances, and would be rejected as a replay.
        let count = self.count + u64::from(kind == KEY);
        [&AUTH_HEADER[..], &count.to_be_bytes(), &[kind], &data].concat()
    }

    /// Returns the authentication option that delivers the client's key in an ACK or REPLY.
    pub(crate) fn key_option(&self, client: MacAddr) -> Vec<u8> {
        self.option(KEY, self.key(client))
    }

    /// Builds a FORCERENEW. Clients expect the `xid` of their last exchange.
    #[must_use]
    pub fn force_renew(&self, client: MacAddr, xid: u32, server: Ipv4Addr) -> Vec<u8> {
        let mut message = Message::from_client(MessageType::ForceRenew, xid, client);
        message.op = Op::Reply;
        message.options.push(code::SERVER_ID, &server.octets());
        message.options.push(code::AUTHENTICATION, &self.option(DIGEST, [0; 16]));
        let mut octets = message.encode();
        let digest = digest(&self.key(client), &octets);
        octets[DIGEST_AT..DIGEST_AT + digest.len()].copy_from_slice(&digest);
        octets
    }

    /// Builds a Reconfigure that requests a RENEW.
    #[must_use]
    pub fn reconfigure(&self, client: MacAddr, client_id: &[u8], server_id: &[u8]) -> Vec<u8> {
        use v6::wire::{MessageType, code};
        let mut message = v6::wire::Message::new(MessageType::Reconfigure, 0);
        message.options.push(code::CLIENT_ID, client_id);
        message.options.push(code::SERVER_ID, server_id);
        message.options.push(code::RECONFIGURE_MESSAGE, &[MessageType::Renew.octet()]);
        message.options.push(code::AUTHENTICATION, &self.option(DIGEST, [0; 16]));
        let mut octets = message.encode();
        let digest = digest(&self.key(client), &octets);
        // The digest is at the end of the message.
        let at = octets.len() - digest.len();
        octets[at..].copy_from_slice(&digest);
        octets
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reconfigure_is_signed_with_the_key_of_the_reply() {
        let (mac, signer) = (MacAddr([2, 0, 0, 0, 0, 1]), ReconfigureSigner::new([7; 32], 5));
        let mut octets = signer.reconfigure(mac, b"client", b"server");
        // RFC 8415 §18.3.11: transaction ID zero, and the requested message type.
        assert_eq!(octets[..4], [10, 0, 0, 0]);
        let message = v6::wire::Message::decode(&octets).unwrap();
        assert_eq!(message.options.get(19), Some(&[5][..]));
        let option = message.options.get(11).unwrap().to_vec();
        assert_eq!(option[..12], [3, 1, 0, 0, 0, 0, 0, 0, 0, 0, 5, 2]);
        let at = octets.len() - 16;
        octets[at..].fill(0);
        assert_eq!(option[12..], digest(&signer.key_option(mac)[12..], &octets));
    }

    #[test]
    fn a_client_can_check_the_digest_with_the_key_of_its_ack() {
        let (mac, signer) = (MacAddr([2, 0, 0, 0, 0, 1]), ReconfigureSigner::new([7; 32], 5));
        let key_option = signer.key_option(mac);
        assert_eq!(
            (key_option.len(), &key_option[..12]),
            (28, &[3, 1, 0, 0, 0, 0, 0, 0, 0, 0, 6, 1][..])
        );
        let mut octets =
            ReconfigureSigner::new([7; 32], 7).force_renew(mac, 9, Ipv4Addr::LOCALHOST);
        let message = Message::decode(&octets).unwrap();
        assert_eq!((message.kind, message.xid), (MessageType::ForceRenew, 9));
        let option = message.options.get(code::AUTHENTICATION).unwrap().to_vec();
        assert_eq!(option[..12], [3, 1, 0, 0, 0, 0, 0, 0, 0, 0, 7, 2]);
        octets[DIGEST_AT..DIGEST_AT + 16].fill(0);
        assert_eq!(option[12..], digest(&key_option[12..], &octets));
        assert_ne!(signer.key_option(MacAddr([2, 0, 0, 0, 0, 2])), key_option);
    }
}
