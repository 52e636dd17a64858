//! DHCPv4 parse errors and drop reasons.

use std::net::Ipv4Addr;

/// A message is malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// Shorter than the fixed part of a message.
    #[error("message has {have} octets, needs at least {need}")]
    Truncated {
        /// Octets received.
        have: usize,
        /// Octets of the fixed part and the cookie.
        need: usize,
    },
    /// Neither BOOTREQUEST nor BOOTREPLY.
    #[error("op is {0}, must be 1 or 2 (RFC 2131 §2)")]
    Op(u8),
    /// Not Ethernet.
    #[error("hardware type {htype} with addresses of {hlen} octets is not Ethernet (1, 6)")]
    Hardware {
        /// Field `htype`.
        htype: u8,
        /// Field `hlen`.
        hlen: u8,
    },
    /// Wrong magic cookie: a BOOTP message with a different vendor area.
    #[error("magic cookie is {0:02x?}, must be 63 82 53 63 (RFC 2131 §3)")]
    Cookie([u8; 4]),
    /// An option extends past the end of its field.
    #[error("option {code} needs {need} octets, {have} are left")]
    OptionTruncated {
        /// Option code.
        code: u8,
        /// Octets left in the field.
        have: usize,
        /// Length that the option declares.
        need: usize,
    },
    /// A fixed-length option has the wrong length.
    #[error("option {code} has {len} octets")]
    OptionLength {
        /// Option code.
        code: u8,
        /// Its length, after joining its parts (RFC 3396).
        len: usize,
    },
    /// Option 52 is not 1, 2 or 3.
    #[error("option overload is {0}, must be 1 to 3 (RFC 2132 §9.3)")]
    Overload(u8),
    /// Option 53 is missing: plain BOOTP, which has no leases.
    #[error("no message type: plain BOOTP")]
    NoMessageType,
    /// An unsupported message type.
    #[error("message type {0} is not defined in RFC 2131")]
    MessageType(u8),
}

impl WireError {
    /// Returns the stable name used in drop counters.
    #[must_use]
    pub const fn label(&self) -> &'static str {
        match self {
            Self::Truncated { .. } => "truncated",
            Self::Op(_) => "op",
            Self::Hardware { .. } => "hardware",
            Self::Cookie(_) => "cookie",
            Self::OptionTruncated { .. } => "option_truncated",
            Self::OptionLength { .. } => "option_length",
            Self::Overload(_) => "overload",
            Self::NoMessageType => "no_message_type",
            Self::MessageType(_) => "message_type",
        }
    }
}

/// The reason the server drops a message. RFC 2131 requires silence in most of these cases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DropReason {
    /// The octets are not a DHCP message.
    #[error("not a DHCP message")]
    Malformed(#[from] WireError),
    /// A message that only servers send.
    #[error("server-only message received on the server port")]
    ServerMessage,
    /// `chaddr` is zero or a multicast address.
    #[error("chaddr is not a unicast address")]
    BadHardwareAddress,
    /// The frame's source is not `chaddr`, and the message did not pass a router or relay agent.
    #[error("chaddr is not the source of the frame")]
    HardwareAddressMismatch,
    /// A client identifier longer than one option cannot be echoed.
    #[error("client identifier has {0} octets")]
    ClientIdTooLong(usize),
    /// Relay agent information longer than one option (RFC 3046 §2.0) cannot be stored in the Raft log.
    #[error("relay agent information has {0} octets")]
    RelayInfoTooLong(usize),
    /// The message lacks the address that its type requires.
    #[error("the message contains no address")]
    NoAddress,
    /// The pool's network is routed, and the message did not come through a trusted relay agent.
    #[error("not received through a trusted relay agent of the pool")]
    UntrustedRelay,
    /// The relay agent is on a network that this pool does not serve.
    #[error("relay {0} is outside the pool's network")]
    ForeignRelay(Ipv4Addr),
    /// The message is addressed to another server, for example to accept its offer.
    #[error("meant for server {0}")]
    OtherServer(Ipv4Addr),
    /// The client's address is in a network that this pool does not serve.
    #[error("{0} is outside the pool's network")]
    WrongNetwork(Ipv4Addr),
    /// The server has no record of the client; RFC 2131 §4.3.2 requires silence.
    #[error("no lease for this client")]
    UnknownClient,
    /// RELEASE or DECLINE of an address that the client does not hold.
    #[error("{0} is not held by this client")]
    NotHolder(Ipv4Addr),
    /// No address is left.
    #[error("no free address")]
    PoolExhausted,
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
            Self::BadHardwareAddress => "bad_hardware_address",
            Self::HardwareAddressMismatch => "hardware_address_mismatch",
            Self::ClientIdTooLong(_) => "client_id_too_long",
            Self::RelayInfoTooLong(_) => "relay_info_too_long",
            Self::NoAddress => "no_address",
            Self::UntrustedRelay => "untrusted_relay",
            Self::ForeignRelay(_) => "foreign_relay",
            Self::OtherServer(_) => "other_server",
            Self::WrongNetwork(_) => "wrong_network",
            Self::UnknownClient => "unknown_client",
            Self::NotHolder(_) => "not_holder",
            Self::PoolExhausted => "pool_exhausted",
            Self::CommitPending => "commit_pending",
            Self::Busy => "busy",
        }
    }
}
