//! The PPP negotiation of the simulated LAC before it places a call. RFC 2661 §4.4.5.

use l2tp::{Proxy, ProxyAuth};
use model::SecretOctets;
use ppp::wire::{Packet, code, frame, protocol, split};

const CHALLENGE: [u8; 16] = *b"proxy challenge.";
const ID: u8 = 77;
const CHAP_CHALLENGE: u8 = 1;

/// The part of PPP that the LAC negotiates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    None,
    Pap,
    Chap,
    /// CHAP with an MRU that the tunnel cannot carry, so that the server must renegotiate.
    LargeMru,
}

impl Mode {
    pub(super) const ALL: [Self; 4] = [Self::None, Self::Pap, Self::Chap, Self::LargeMru];

    /// Returns the LAC's LCP options: MRU, authentication protocol and magic number.
    fn options(self) -> Vec<u8> {
        let mru: u16 = if self == Self::LargeMru { 1492 } else { 1460 };
        let auth: &[u8] =
            if self == Self::Pap { &[3, 4, 0xc0, 0x23] } else { &[3, 5, 0xc2, 0x23, 5] };
        [&[1, 4][..], &mru.to_be_bytes(), auth, &[5, 6, 0x1a, 0xc0, 0, 1]].concat()
    }
}

/// Splits off a field that begins with its length.
fn field(data: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = data.split_first()?;
    rest.split_at_checked(usize::from(*length))
}

/// A negotiation with a subscriber that accepts every option, on a link without loss.
#[derive(Default)]
pub(super) struct Negotiation {
    received_options: Vec<u8>,
}

impl Negotiation {
    /// Handles a frame of the subscriber. Returns the result once the credentials have come.
    pub(super) fn step(
        &mut self,
        mode: Mode,
        ppp: &[u8],
        mut reply: impl FnMut(Vec<u8>),
    ) -> Option<Proxy> {
        let (number, information) = split(ppp).ok()?;
        let Packet { code, id, data, .. } = Packet::parse(information).ok()?;
        let (name, response, challenge) = match (number, code) {
            (protocol::LCP, code::CONFIGURE_REQUEST) => {
                self.received_options = data.to_vec();
                reply(frame(protocol::LCP, code::CONFIGURE_ACK, id, data));
                reply(frame(protocol::LCP, code::CONFIGURE_REQUEST, ID, &mode.options()));
                return None;
            }
            (protocol::LCP, code::CONFIGURE_ACK) if mode != Mode::Pap => {
                reply(frame(
                    protocol::CHAP,
                    CHAP_CHALLENGE,
                    ID,
                    &[&[16][..], &CHALLENGE, b"lac"].concat(),
                ));
                return None;
            }
            (protocol::PAP, _) => {
                let (name, rest) = field(data)?;
                (name, field(rest)?.0, None)
            }
            (protocol::CHAP, _) => {
                let (response, name) = field(data)?;
                (name, response, Some(CHALLENGE.to_vec()))
            }
            _other => return None,
        };
        let response = SecretOctets::new(response.to_vec());
        Some(Proxy {
            sent_options: mode.options(),
            received_options: std::mem::take(&mut self.received_options),
            auth: Some(ProxyAuth { name: name.to_vec(), id, challenge, response }),
        })
    }
}
