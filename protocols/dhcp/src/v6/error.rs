//! DHCPv6 parse errors and drop reasons.

use std::net::Ipv6Addr;

/// A message is malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// Shorter than the fixed part of a message.
    #[error("{what} has {have} octets, needs {need}")]
    Truncated {
        /// The truncated part.
        what: &'static str,
        /// Octets present.
        have: usize,
        /// Octets needed.
        need: usize,
    },
    /// An unsupported message type.
    #[error("message type {0} is not defined in RFC 8415")]
    MessageType(u8),
    /// An option extends past the end of its field.
    #[error("option {code} needs {need} octets, {have} are left")]
    OptionTruncated {
        /// Option code.
        code: u16,
        /// Octets left in the field.
        have: usize,
        /// Length that the option declares.
        need: usize,
    },
    /// An option has the wrong length for its code.
    #[error("option {code} has {len} octets")]
    OptionLength {
        /// Option code.
        code: u16,
        /// Its length.
        len: usize,
    },
    /// Too many identity associations, or too many leases in one.
    #[error("more than {} identity associations, or leases in one", super::wire::IAS_MAX)]
    TooManyLeases,
    /// More relay agents than RFC 8415 §7.6 allows.
    #[error("more than {} relay agents", super::relay::RELAYS_MAX)]
    TooManyRelays,
    /// A relay message without a Relay Message option.
    #[error("relay message has no Relay Message option")]
    NothingRelayed,
}

impl WireError {
    /// Returns the stable name used in drop counters.
    #[must_use]
    pub const fn label(&self) -> &'static str {
        match self {
            Self::Truncated { .. } => "truncated",
            Self::MessageType(_) => "message_type",
            Self::OptionTruncated { .. } => "option_truncated",
            Self::OptionLength { .. } => "option_length",
            Self::TooManyLeases => "too_many_leases",
            Self::TooManyRelays => "too_many_relays",
            Self::NothingRelayed => "nothing_relayed",
        }
    }
}

/// The reason the server drops a message. RFC 8415 §16 requires silence in most of these cases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DropReason {
    /// The octets are not a DHCPv6 message.
    #[error("not a DHCPv6 message")]
    Malformed(#[from] WireError),
    /// A message that only servers send.
    #[error("server-only message received on the server port")]
    ServerMessage,
    /// The message lacks a client identifier, or has one longer than RFC 8415 §11.1 allows.
    #[error("client identifier has {0} octets")]
    ClientId(usize),
    /// A required server identifier is missing, or a forbidden one is present.
    #[error("server identifier is missing or not allowed")]
    ServerId,
    /// The message is addressed to another server.
    #[error("meant for another server")]
    OtherServer,
    /// A message that must be multicast was sent by unicast.
    #[error("sent by unicast instead of multicast")]
    Unicast,
    /// An INFORMATION-REQUEST contains identity associations.
    #[error("an information request contains identity associations")]
    UnexpectedLease,
    /// The relay agent is on a link that is not served.
    #[error("relay agent's link {0} is not served")]
    ForeignRelay(Ipv6Addr),
    /// The Interface-Id or Remote-Id is too long for the Raft log.
    #[error("relay agent information has {0} octets")]
    RelayInfoTooLong(usize),
    /// A CONFIRM has no address, or the link has no known prefix.
    #[error("nothing to confirm")]
    NothingToConfirm,
    /// The client's previous request is still being committed.
    #[error("a request of this client is being committed")]
    CommitPending,
    /// Too many requests are being committed.
    #[error("too many requests are being committed")]
    Busy,
}

impl DropReason {
    /// Returns the stable name used in drop counters.
    #[must_use]
    pub const fn label(&self) -> &'static str {
        match self {
            Self::Malformed(wire) => wire.label(),
            Self::ServerMessage => "server_message",
            Self::ClientId(_) => "client_id",
            Self::ServerId => "server_id",
            Self::OtherServer => "other_server",
            Self::Unicast => "unicast",
            Self::UnexpectedLease => "unexpected_lease",
            Self::ForeignRelay(_) => "foreign_relay",
            Self::RelayInfoTooLong(_) => "relay_info_too_long",
            Self::NothingToConfirm => "nothing_to_confirm",
            Self::CommitPending => "commit_pending",
            Self::Busy => "busy",
        }
    }
}
