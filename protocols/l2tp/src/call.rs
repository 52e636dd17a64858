//! Line information, proxy LCP and proxy authentication of an incoming call.

use crate::avp::{Message, VENDOR_ADSL_FORUM, attribute};
use model::SecretOctets;

/// Names and numbers are cut to the size of a RADIUS attribute.
const TEXT_OCTETS_MAX: usize = 253;
/// Attribute types of RFC 5515.
const AGENT_CIRCUIT_ID: u16 = 1;
const AGENT_REMOTE_ID: u16 = 2;
/// Values of Proxy Authen Type. RFC 2661 §4.4.5.
const AUTHEN_CHAP: u16 = 2;
const AUTHEN_PAP: u16 = 3;

pub(crate) fn text(value: &[u8]) -> Vec<u8> {
    value[..value.len().min(TEXT_OCTETS_MAX)].to_vec()
}

/// The subscriber's line. What the LAC leaves out is empty or 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallInfo {
    /// Identifies the call in the logs of both ends.
    pub serial_number: u32,
    /// Calling Number.
    pub calling_number: Vec<u8>,
    /// Called Number.
    pub called_number: Vec<u8>,
    /// The access node's circuit ID.
    pub circuit_id: Vec<u8>,
    /// The access node's remote ID.
    pub remote_id: Vec<u8>,
    /// The speed towards the subscriber.
    pub down_bps: u32,
    /// The speed from the subscriber.
    pub up_bps: u32,
}

impl CallInfo {
    /// Adds what an ICRQ or ICCN has.
    pub(crate) fn read(&mut self, message: &Message<'_>) {
        for (field, value) in [
            (&mut self.calling_number, message.get(attribute::CALLING_NUMBER)),
            (&mut self.called_number, message.get(attribute::CALLED_NUMBER)),
            (&mut self.circuit_id, message.of_vendor(VENDOR_ADSL_FORUM, AGENT_CIRCUIT_ID)),
            (&mut self.remote_id, message.of_vendor(VENDOR_ADSL_FORUM, AGENT_REMOTE_ID)),
        ] {
            if let Some(value) = value {
                *field = text(value);
            }
        }
        self.serial_number =
            message.u32(attribute::CALL_SERIAL_NUMBER).unwrap_or(self.serial_number);
        if let Some(down_bps) = message.u32(attribute::TX_CONNECT_SPEED) {
            self.down_bps = down_bps;
            // Without this AVP the line is symmetric.
            self.up_bps = message.u32(attribute::RX_CONNECT_SPEED).unwrap_or(down_bps);
        }
    }
}

/// The PPP negotiation that the LAC has done already. It is never stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proxy {
    /// The options of the LAC's last LCP Configure-Request.
    pub sent_options: Vec<u8>,
    /// Those of the subscriber's.
    pub received_options: Vec<u8>,
    /// The subscriber's credentials, if they are complete and for PAP or CHAP.
    pub auth: Option<ProxyAuth>,
}

/// Credentials that the LAC has collected and not answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyAuth {
    /// The user name.
    pub name: Vec<u8>,
    /// The identifier that the answer must have.
    pub id: u8,
    /// CHAP's challenge; `None` for PAP.
    pub challenge: Option<Vec<u8>>,
    /// CHAP's response, or PAP's password.
    pub response: SecretOctets,
}

impl Proxy {
    /// Reads an ICCN. Returns `None` if LCP must be negotiated again.
    pub(crate) fn read(message: &Message<'_>) -> Option<Self> {
        let value = |attribute| message.get(attribute).map(<[u8]>::to_vec);
        let auth = || {
            let challenge = match message.u16(attribute::PROXY_AUTHEN_TYPE)? {
                AUTHEN_CHAP => Some(value(attribute::PROXY_AUTHEN_CHALLENGE)?),
                AUTHEN_PAP => None,
                _other => return None,
            };
            let [_reserved, id] = message.u16(attribute::PROXY_AUTHEN_ID)?.to_be_bytes();
            let response = SecretOctets::new(value(attribute::PROXY_AUTHEN_RESPONSE)?);
            Some(ProxyAuth { name: value(attribute::PROXY_AUTHEN_NAME)?, id, challenge, response })
        };
        Some(Self {
            sent_options: value(attribute::LAST_SENT_LCP_CONFREQ)?,
            received_options: value(attribute::LAST_RECEIVED_LCP_CONFREQ)?,
            auth: auth(),
        })
    }
}
