//! FORCERENEW (RFC 3203) and RECONFIGURE (RFC 8415 §18.3.11): have a client renew its lease now. They are signed with a key that the client was
//! told with its lease (RFC 6704; RFC 8415 §20.4), and only clients that take such a message are told one.

use crate::v6;
use crate::wire::{Message, MessageType, OPTIONS_AT, Op, code};
use hmac::{Hmac, Mac as _};
use md5::Md5;
use model::MacAddr;
use std::fmt;
use std::net::Ipv4Addr;

/// The one algorithm that RFC 6704 has: HMAC-MD5.
pub(crate) const ALGORITHM: u8 = 1;
/// Protocol, algorithm and replay detection of the authentication option. RFC 6704 §3.1.3.
const HEAD: [u8; 3] = [3, ALGORITHM, 0];
/// What stands in the option: a key, or a digest.
const KEY: u8 = 1;
const DIGEST: u8 = 2;
/// Where the digest stands, behind message type, server identifier and the head of its own option.
const DIGEST_AT: usize = OPTIONS_AT + 3 + 6 + 2 + 12;

/// Gives each client a key that every node of the cluster knows, without keeping any.
#[derive(Clone, PartialEq, Eq)]
pub struct Waker {
    secret: [u8; 32],
    /// Grows from message to message.
    count: u64,
}

impl fmt::Debug for Waker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Waker").field("count", &self.count).finish_non_exhaustive()
    }
}

fn digest(key: &[u8], octets: &[u8]) -> [u8; 16] {
    let mut hmac = Hmac::<Md5>::new_from_slice(key).expect("HMAC takes a key of any length");
    hmac.update(octets);
    hmac.finalize().into_bytes().into()
}

impl Waker {
    /// From the cluster's secret; `count` is larger than in any message before.
    #[must_use]
    pub fn new(secret: [u8; 32], count: u64) -> Self {
        Self { secret, count }
    }

    fn key(&self, client: MacAddr) -> [u8; 16] {
        digest(&self.secret, &client.0)
    }

    fn option(&self, kind: u8, data: [u8; 16]) -> Vec<u8> {
        // The answer to a renewal that was asked for may come before the count has grown, and would be taken for a repetition.
        let count = self.count + u64::from(kind == KEY);
        [&HEAD[..], &count.to_be_bytes(), &[kind], &data].concat()
    }

    /// The authentication option of an ACK or a REPLY.
    pub(crate) fn told(&self, client: MacAddr) -> Vec<u8> {
        self.option(KEY, self.key(client))
    }

    /// A FORCERENEW. Clients want the `xid` of their last exchange in it.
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

    /// A RECONFIGURE that asks for a RENEW.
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
        // It stands last.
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
        let (mac, waker) = (MacAddr([2, 0, 0, 0, 0, 1]), Waker::new([7; 32], 5));
        let mut octets = waker.reconfigure(mac, b"client", b"server");
        // RFC 8415 §18.3.11: no transaction id, and the message that is wanted.
        assert_eq!(octets[..4], [10, 0, 0, 0]);
        let message = v6::wire::Message::decode(&octets).unwrap();
        assert_eq!(message.options.get(19), Some(&[5][..]));
        let option = message.options.get(11).unwrap().to_vec();
        assert_eq!(option[..12], [3, 1, 0, 0, 0, 0, 0, 0, 0, 0, 5, 2]);
        let at = octets.len() - 16;
        octets[at..].fill(0);
        assert_eq!(option[12..], digest(&waker.told(mac)[12..], &octets));
    }

    #[test]
    fn a_client_can_check_the_digest_with_the_key_of_its_ack() {
        let (mac, waker) = (MacAddr([2, 0, 0, 0, 0, 1]), Waker::new([7; 32], 5));
        let told = waker.told(mac);
        assert_eq!((told.len(), &told[..12]), (28, &[3, 1, 0, 0, 0, 0, 0, 0, 0, 0, 6, 1][..]));
        let mut octets = Waker::new([7; 32], 7).force_renew(mac, 9, Ipv4Addr::LOCALHOST);
        let message = Message::decode(&octets).unwrap();
        assert_eq!((message.kind, message.xid), (MessageType::ForceRenew, 9));
        let option = message.options.get(code::AUTHENTICATION).unwrap().to_vec();
        assert_eq!(option[..12], [3, 1, 0, 0, 0, 0, 0, 0, 0, 0, 7, 2]);
        octets[DIGEST_AT..DIGEST_AT + 16].fill(0);
        assert_eq!(option[12..], digest(&told[12..], &octets));
        assert_ne!(waker.told(MacAddr([2, 0, 0, 0, 0, 2])), told);
    }
}
