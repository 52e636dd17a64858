//! Settings, events and actions of the PPP client.

use crate::config::{AuthProtocol, Policy};
use crate::networks::OpenNetworks;
use model::Secret;
use std::net::Ipv4Addr;
use std::time::Duration;

/// Settings of [`super::Client`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientConfig {
    /// User name.
    pub username: String,
    /// Its password.
    pub password: Secret,
    /// The MRU to request, and the upper limit of the MTU, in octets.
    pub mru_octets: u16,
    /// Accepted authentication protocols, in order of preference.
    pub auth: Vec<AuthProtocol>,
    /// Whether to request an IPv4 address.
    pub ipv4: bool,
    /// The interface identifier to propose in IPv6CP; `None` disables IPv6.
    pub ipv6: Option<u64>,
    /// Time between LCP echoes; zero sends none.
    pub echo_interval: Duration,
    /// Number of consecutive echoes that may go unanswered.
    pub echo_unanswered_max: u8,
    /// RFC 1661 §4.6 Restart timer, also between PAP requests.
    pub restart: Duration,
    /// RFC 1661 §4.6 Max-Configure; also limits PAP requests.
    pub max_configure: u8,
    /// RFC 1661 §4.6 Max-Terminate.
    pub max_terminate: u8,
    /// RFC 1661 §4.6 Max-Failure.
    pub max_failure: u8,
    /// Time from the start until IPCP or IPv6CP must be open.
    pub establish_timeout: Duration,
}

impl Default for ClientConfig {
    fn default() -> Self {
        Self {
            username: String::new(),
            password: Secret::default(),
            mru_octets: 1492,
            auth: vec![AuthProtocol::ChapMd5, AuthProtocol::Pap],
            ipv4: true,
            ipv6: None,
            echo_interval: Duration::from_secs(30),
            echo_unanswered_max: 3,
            restart: Duration::from_secs(3),
            max_configure: 10,
            max_terminate: 2,
            max_failure: 5,
            establish_timeout: Duration::from_secs(60),
        }
    }
}

impl ClientConfig {
    pub(super) fn policy(&self) -> Policy<'_> {
        Policy {
            restart: self.restart,
            max_configure: self.max_configure,
            max_terminate: self.max_terminate,
            max_failure: self.max_failure,
            mru_octets: self.mru_octets,
            auth: &self.auth,
            auth_retries: 0,
        }
    }
}

/// An input to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// The PPPoE session exists: PADS has arrived.
    Start,
    /// A received frame, from the two-octet PPP protocol field on.
    Frame(&'a [u8]),
    /// [`super::Client::deadline`] was reached.
    Deadline,
    /// Disconnect.
    Close,
}

/// An output for the driver. Actions must be executed in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send this frame, from the PPP protocol field on.
    Send(Vec<u8>),
    /// IPCP is open. Emitted again only if a renegotiation changes a value.
    Up {
        /// Our address.
        local: Ipv4Addr,
        /// The server's address; unspecified if it sent none.
        peer: Ipv4Addr,
        /// DNS servers, at most two.
        dns: Vec<Ipv4Addr>,
        /// MTU in octets.
        mtu: u16,
    },
    /// The set of open network protocols changed. Emitted only if [`ClientConfig::ipv6`] is set.
    Networks(OpenNetworks),
    /// The engine is finished. Emitted once.
    Down(Cause),
}

/// The reason the link ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The driver closed it.
    Closed,
    /// The server sent a Terminate-Request.
    PeerTerminated {
        /// The request's text.
        message: String,
    },
    /// The server rejected the credentials.
    AuthFailed {
        /// The server's text.
        message: String,
    },
    /// LCP echoes unanswered.
    LostCarrier,
    /// LCP, authentication, IPCP or IPv6CP did not complete.
    NegotiationFailed,
}
