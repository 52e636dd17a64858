//! PPP drop reasons and statistics.

/// The reason a received frame was dropped.
///
/// Dropped frames get no reply. Errors that the protocol replies to are actions instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The input is too short for a required field.
    #[error("{what} has {have} octets, needs {need}")]
    Truncated {
        /// The field or packet.
        what: &'static str,
        /// Octets present.
        have: usize,
        /// Octets needed.
        need: usize,
    },
    /// Longer than any control frame.
    #[error("frame has {have} octets, at most {max} are allowed")]
    Oversize {
        /// Octets present.
        have: usize,
        /// Maximum length.
        max: usize,
    },
    /// The Length field is smaller than the header or larger than the frame. RFC 1661 §5.
    #[error("Length field is {length}, the packet has {have} octets")]
    Length {
        /// The field's value.
        length: u16,
        /// Octets present.
        have: usize,
    },
    /// An option's length is below 2 or beyond the packet. RFC 1661 §6.
    #[error("option {kind} has length {length} with {have} octets left")]
    OptionLength {
        /// Option type.
        kind: u8,
        /// The field's value.
        length: u8,
        /// Octets left in the packet.
        have: usize,
    },
    /// A reply that does not match our current request.
    #[error("protocol {protocol:#06x} code {code} identifier {id} answers no open request")]
    Stale {
        /// PPP protocol.
        protocol: u16,
        /// Packet code.
        code: u8,
        /// Packet identifier.
        id: u8,
    },
    /// A Configure-Ack or Configure-Reject with options that we did not send. RFC 1661 §5.2, §5.4.
    #[error("protocol {protocol:#06x} code {code} carries options that were not requested")]
    ForeignOptions {
        /// PPP protocol.
        protocol: u16,
        /// Packet code.
        code: u8,
    },
    /// The protocol is not allowed in this phase. RFC 1661 §3.
    #[error("protocol {protocol:#06x} is not allowed in this phase")]
    OutOfPhase {
        /// PPP protocol.
        protocol: u16,
    },
    /// An unexpected authentication packet.
    #[error("protocol {protocol:#06x} code {code} is not expected now")]
    Unexpected {
        /// PPP protocol.
        protocol: u16,
        /// Packet code.
        code: u8,
    },
    /// Credentials arrived while an earlier check is pending.
    #[error("credentials are being checked already")]
    Busy,
    /// The user name is too long.
    #[error("name has {have} octets, at most {max} are allowed")]
    NameTooLong {
        /// Octets of the name.
        have: usize,
        /// Maximum length.
        max: usize,
    },
    /// A CHAP response that is not 16 (MD5, RFC 1994 §4.1) or 49 octets long (MS-CHAPv2, RFC 2759 §4).
    #[error("CHAP value has {have} octets, which is invalid for the negotiated algorithm")]
    ChapValue {
        /// The Value-Size field.
        have: usize,
    },
    /// Our own magic number came back. RFC 1661 §6.4.
    #[error("magic number {magic:#010x} is our own: the link is looped back")]
    LoopedBack {
        /// The number.
        magic: u32,
    },
    /// The engine was not started or is finished.
    #[error("the engine is not running")]
    NotRunning,
}

impl WireError {
    /// The name of this variant's drop counter.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Truncated { .. } => "truncated",
            Self::Oversize { .. } => "oversize",
            Self::Length { .. } => "length",
            Self::OptionLength { .. } => "option_length",
            Self::Stale { .. } => "stale",
            Self::ForeignOptions { .. } => "foreign_options",
            Self::OutOfPhase { .. } => "out_of_phase",
            Self::Unexpected { .. } => "unexpected",
            Self::Busy => "busy",
            Self::NameTooLong { .. } => "name_too_long",
            Self::ChapValue { .. } => "chap_value",
            Self::LoopedBack { .. } => "looped_back",
            Self::NotRunning => "not_running",
        }
    }
}

/// Drop statistics of an engine.
///
/// An event drops at most one frame, so a driver that checks after each step sees every drop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dropped {
    /// Number of dropped frames, wrapping.
    pub count: u32,
    /// The reason for the last drop.
    pub last: Option<WireError>,
}

impl Dropped {
    pub(crate) fn record(&mut self, error: WireError) {
        self.count = self.count.wrapping_add(1);
        self.last = Some(error);
    }
}
