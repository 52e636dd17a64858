//! Reasons for ignoring or refusing a packet.

/// Why a packet was dropped, or its request refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DropReason {
    /// The header is too short, or has flags or a length that its kind of packet cannot have.
    #[error("malformed header")]
    Header,
    /// L2F or L2TPv3.
    #[error("only L2TP version 2 is supported")]
    Version,
    /// An AVP is shorter than its header, or exceeds the message.
    #[error("malformed AVP length")]
    AvpLength,
    /// A hidden AVP has no secret, no random vector, or a wrong length.
    #[error("hidden AVP {0} cannot be read; check the secret")]
    HiddenAvp(u16),
    /// A mandatory AVP is unknown.
    #[error("unknown mandatory AVP {attribute} of vendor {vendor}")]
    UnknownAvp {
        /// Its vendor ID.
        vendor: u16,
        /// Its attribute type.
        attribute: u16,
    },
    /// A required AVP is missing or has an invalid value.
    #[error("AVP {0} is missing or invalid")]
    InvalidAvp(u16),
    /// The message is unknown, or has no meaning in this state.
    #[error("unexpected message of type {0}")]
    Unexpected(u16),
    /// The sender is not configured.
    #[error("unknown LAC")]
    UnknownLac,
    /// No tunnel has this ID.
    #[error("unknown tunnel")]
    UnknownTunnel,
    /// The tunnel belongs to another address or port.
    #[error("wrong sender for the tunnel")]
    WrongPeer,
    /// The tunnel has no such call, or it is not connected.
    #[error("unknown session")]
    UnknownSession,
    /// The message has been received before.
    #[error("duplicate message")]
    Duplicate,
    /// Ns is beyond the receive window.
    #[error("sequence number outside the window")]
    OutOfWindow,
    /// Nr acknowledges a message that has not been sent.
    #[error("acknowledgement of a message that was not sent")]
    WrongAck,
    /// The challenge response is wrong, or only one side has a secret.
    #[error("tunnel authentication failed; check the secret")]
    Authentication,
    /// The LAC has all the tunnels that it may have.
    #[error("too many tunnels")]
    TunnelLimit,
    /// The tunnel has all the sessions that it may have.
    #[error("too many sessions")]
    SessionLimit,
    /// The tunnel takes no new calls.
    #[error("the tunnel is being drained")]
    Draining,
    /// The LAC demands sequence numbers on data packets.
    #[error("data sequencing is not supported")]
    Sequencing,
    /// Replies cannot be committed, or the LAC does not acknowledge them.
    #[error("too many replies are waiting")]
    Backlog,
}

impl DropReason {
    /// Returns the name of its counter.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Header => "header",
            Self::Version => "version",
            Self::AvpLength => "avp_length",
            Self::HiddenAvp(_) => "hidden_avp",
            Self::UnknownAvp { .. } => "unknown_avp",
            Self::InvalidAvp(_) => "invalid_avp",
            Self::Unexpected(_) => "unexpected",
            Self::UnknownLac => "unknown_lac",
            Self::UnknownTunnel => "unknown_tunnel",
            Self::WrongPeer => "wrong_peer",
            Self::UnknownSession => "unknown_session",
            Self::Duplicate => "duplicate",
            Self::OutOfWindow => "out_of_window",
            Self::WrongAck => "wrong_ack",
            Self::Authentication => "authentication",
            Self::TunnelLimit => "tunnel_limit",
            Self::SessionLimit => "session_limit",
            Self::Draining => "draining",
            Self::Sequencing => "sequencing",
            Self::Backlog => "backlog",
        }
    }

    /// Returns the general error code that tells the LAC about it. RFC 2661 §4.4.2.
    pub(crate) fn error_code(self) -> u16 {
        match self {
            Self::UnknownLac | Self::UnknownTunnel | Self::WrongPeer => 1,
            Self::Header | Self::AvpLength | Self::HiddenAvp(_) => 2,
            Self::Version | Self::InvalidAvp(_) | Self::Unexpected(_) => 3,
            Self::Duplicate | Self::OutOfWindow | Self::WrongAck => 3,
            Self::TunnelLimit | Self::SessionLimit | Self::Backlog => 4,
            Self::UnknownSession => 5,
            Self::Authentication | Self::Sequencing => 6,
            // "Try another LNS".
            Self::Draining => 7,
            Self::UnknownAvp { .. } => 8,
        }
    }
}
