//! Errors for invalid lease messages and timing parameters.

use std::time::Duration;

/// A datagram is not a valid lease message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The message is shorter than its kind and counts require.
    #[error("message has {have} octets, needs {need}")]
    Truncated {
        /// Octets received.
        have: usize,
        /// Minimum length in octets.
        need: usize,
    },
    /// Unsupported protocol version.
    #[error("lease protocol version is {0}, not {expected}", expected = crate::WIRE_VERSION)]
    Version(u8),
    /// Unknown message kind.
    #[error("message kind {0} is unknown")]
    Kind(u8),
    /// Unknown answer or outcome code.
    #[error("answer {0} is unknown")]
    Answer(u8),
    /// More groups than one message may carry.
    #[error("message carries {0} groups, at most {max} are allowed", max = crate::GRANTS_MAX)]
    TooManyGrants(u8),
    /// The remaining time of a promise exceeds the maximum lease.
    #[error("promise has {0:?} left, more than the maximum lease")]
    LeftTooLong(Duration),
    /// Trailing octets after the message.
    #[error("{0} octets follow the message")]
    Trailing(usize),
}

impl WireError {
    /// Returns the stable name of the drop counter.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::Truncated { .. } => "truncated",
            Self::Version(_) => "version",
            Self::Kind(_) => "kind",
            Self::Answer(_) => "answer",
            Self::TooManyGrants(_) => "too_many_grants",
            Self::LeftTooLong(_) => "left_too_long",
            Self::Trailing(_) => "trailing",
        }
    }
}

/// The lease timing is unsafe, or cannot keep a fence open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimingError {
    /// The renewal interval is too short.
    #[error("renew interval is {renew:?}, at least {min:?} is needed")]
    RenewTooShort {
        /// Configured interval.
        renew: Duration,
        /// Minimum interval.
        min: Duration,
    },
    /// The lease is too long for the wire format.
    #[error("lease is {lease:?}, at most {max:?} is allowed")]
    LeaseTooLong {
        /// Configured lease.
        lease: Duration,
        /// Maximum lease.
        max: Duration,
    },
    /// The drift bound is implausibly large.
    #[error("clock drift bound is {ppm} ppm, at most {max} is allowed")]
    DriftTooLarge {
        /// Configured bound.
        ppm: u32,
        /// Maximum bound.
        max: u32,
    },
    /// Clock drift within the bound could leave two fences open at once.
    #[error("margin is {margin:?}, clock drift alone needs {needed:?}")]
    MarginTooSmall {
        /// Configured margin.
        margin: Duration,
        /// Minimum margin for the drift bound.
        needed: Duration,
    },
    /// Two consecutive lost renewals would close the fence.
    #[error("lease minus margin is {open:?}, must be at least {needed:?} (three renew intervals)")]
    LeaseTooShort {
        /// Time for which one acknowledged renewal keeps the fence open.
        open: Duration,
        /// Three renew intervals.
        needed: Duration,
    },
}

impl TimingError {
    /// Returns the stable name of the error.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::RenewTooShort { .. } => "renew_too_short",
            Self::LeaseTooLong { .. } => "lease_too_long",
            Self::DriftTooLarge { .. } => "drift_too_large",
            Self::MarginTooSmall { .. } => "margin_too_small",
            Self::LeaseTooShort { .. } => "lease_too_short",
        }
    }
}
