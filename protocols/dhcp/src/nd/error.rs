//! Neighbor Discovery parse errors and drop reasons.

/// A packet is malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// Not a valid IPv6 packet.
    #[error("not an IPv6 packet")]
    Ip(#[from] ether::WireError),
    /// The packet passed a router. RFC 4861 §6.1, §7.1.
    #[error("hop limit is {0}, must be 255")]
    HopLimit(u8),
    /// The ICMPv6 checksum does not match.
    #[error("ICMPv6 checksum does not match")]
    Checksum,
    /// The message is too short for its type.
    #[error("ICMPv6 type {kind} has {have} octets, needs {need}")]
    Truncated {
        /// ICMPv6 type.
        kind: u8,
        /// Octets present.
        have: usize,
        /// Octets needed.
        need: usize,
    },
    /// An option has length zero, extends past the end, or is too short for its type.
    #[error("option {kind} has a length of {units} times 8 octets")]
    OptionLength {
        /// Option type.
        kind: u8,
        /// Its length field.
        units: u8,
    },
    /// Too many prefixes or DNS servers.
    #[error("more than {} prefixes or DNS servers", super::wire::ENTRIES_MAX)]
    TooMany,
}

impl WireError {
    /// Returns the stable name used in drop counters.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::Ip(error) => error.label(),
            Self::HopLimit(_) => "hop_limit",
            Self::Checksum => "icmpv6_checksum",
            Self::Truncated { .. } => "icmpv6_truncated",
            Self::OptionLength { .. } => "option_length",
            Self::TooMany => "too_many_entries",
        }
    }
}

/// The reason a packet is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DropReason {
    /// The packet is not valid Neighbor Discovery.
    #[error("not a Neighbor Discovery packet")]
    Malformed(#[from] WireError),
    /// The solicitation was rate-limited.
    #[error("solicited again too soon")]
    TooSoon,
    /// Another ICMPv6 type, an advertisement, or a solicitation for another address.
    #[error("not a solicitation for this router")]
    NotForRouter,
}

impl DropReason {
    /// Returns the stable name used in drop counters.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::Malformed(wire) => wire.label(),
            Self::TooSoon => "too_soon",
            Self::NotForRouter => "not_for_router",
        }
    }
}
