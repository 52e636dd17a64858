//! Events and actions of the PPP server.

use crate::auth::Credentials;
use crate::config::{AuthProtocol, Seed};
use crate::ipcp::Addresses;
use crate::networks::{Networks, OpenNetworks};
use model::DownReason;
use model::l2tp::Proxy;

/// An input to the server engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// The PPPoE session exists and its PADS is being sent.
    Start,
    /// Instead of `Start`: an L2TP call is connected. The LAC's negotiation is adopted if there is an acceptable one.
    Connected(Option<&'a Proxy>),
    /// A received frame, from the two-octet PPP protocol field on.
    Frame(&'a [u8]),
    /// [`crate::Server::deadline`] was reached.
    Deadline,
    /// The data plane saw traffic from the peer. This replaces an echo that is due ([`crate::Server::is_echo_due`]).
    TrafficSeen,
    /// The result of [`Action::Authenticate`].
    Auth(AuthOutcome),
    /// Instead of `Auth`: nobody could check the credentials. The link continues if they were the response to
    /// [`Event::Rechallenge`], and is closed otherwise.
    AuthUnavailable,
    /// The result of [`Action::RequestSession`].
    Session(SessionOutcome),
    /// Authenticate the peer again while its network protocols stay open. RFC 1994 §2. Ignored in other phases, and for PAP.
    Rechallenge(AuthProtocol, Seed),
    /// End the session, for this reason.
    Close(DownReason),
}

/// The result of a credential check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthOutcome {
    /// The credentials are valid.
    Accepted {
        /// Text for the peer. An MS-CHAPv2 peer expects `S=<proof> M=<text>` (RFC 2759 §5), which
        /// [`Credentials::check`] makes and a RADIUS server sends in MS-CHAP2-Success.
        message: String,
    },
    /// The credentials are invalid.
    Rejected {
        /// Text for the peer, or what a RADIUS server sent as MS-CHAP-Error (`E=...`).
        message: String,
    },
}

/// The cluster's decision on a session request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionOutcome {
    /// The session is committed for IPv4 only, with these addresses.
    Granted(Addresses),
    /// The session is committed, with these network protocols.
    GrantedNetworks(Networks),
    /// The session was refused.
    Refused {
        /// Text for the peer.
        message: String,
    },
}

/// An output for the driver. Actions must be executed in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send this frame, from the PPP protocol field on.
    Send(Vec<u8>),
    /// Check these credentials with [`Credentials::check`] or a RADIUS server, and report the result as
    /// [`Event::Auth`]. At most one check is pending, possibly until `auth_timeout` ends the link.
    Authenticate(Credentials),
    /// Propose the session and report the result as [`Event::Session`]. Emitted once.
    RequestSession(LinkParameters),
    /// IPCP or a granted IPv6CP is open, so the subscriber may send. Emitted again only if an LCP renegotiation changes
    /// a parameter.
    Up(LinkParameters),
    /// The set of open network protocols changed. Emitted only for sessions that were granted IPv6. Store the interface
    /// identifiers for [`crate::Server::resume`].
    Networks(OpenNetworks),
    /// The engine is finished. Emitted once. Send a PADT, since the engine no longer replies, not even to a repeated
    /// Terminate-Request. Failed authentication is reported as `NegotiationFailed`.
    Down(DownReason),
}

/// The results of LCP negotiation and authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkParameters {
    /// The authenticated user.
    pub username: String,
    /// Our magic number, 0 when the peer rejected the option.
    pub local_magic: u32,
    /// The peer's magic number, 0 when it has none.
    pub peer_magic: u32,
    /// MTU in octets: the smaller of the peer's MRU and our limit.
    pub mtu: u16,
    /// Our MRU, in octets.
    pub mru: u16,
}
