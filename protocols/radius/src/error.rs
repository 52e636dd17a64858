//! RADIUS codec errors, drop reasons and request failures.

use crate::attributes::AttributeId;
use crate::wire::Code;
use model::ParseRateError;
use std::net::SocketAddr;

/// The input is not a valid RADIUS packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The datagram ends before the packet does.
    #[error("datagram has {have} octets, needs {need}")]
    Truncated {
        /// Octets present.
        have: usize,
        /// Octets needed.
        need: usize,
    },
    /// RFC 2865 §3.
    #[error("length field is {0}, must be 20 to 4096")]
    Length(u16),
    /// An unknown packet code.
    #[error("code {0} is unknown")]
    Code(u8),
    /// An attribute is shorter than its header, or runs past the packet.
    #[error("attribute {number} has length {len}, {left} are left")]
    Attribute {
        /// Its type.
        number: u8,
        /// Its length field.
        len: u8,
        /// Octets from its beginning to the end of the packet.
        left: usize,
    },
}

impl WireError {
    /// Returns the stable name used in drop counters.
    #[must_use]
    pub const fn label(&self) -> &'static str {
        match self {
            Self::Truncated { .. } => "truncated",
            Self::Length(_) => "length",
            Self::Code(_) => "code",
            Self::Attribute { .. } => "attribute",
        }
    }
}

/// A packet cannot be encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// The value does not fit one attribute.
    #[error("{attribute} has {octets} octets, more than one attribute carries")]
    ValueTooLong {
        /// The attribute.
        attribute: AttributeId,
        /// Length of its value.
        octets: usize,
    },
    /// RFC 2865 §3 limits a packet to 4096 octets.
    #[error("the packet would have {0} octets, 4096 are allowed")]
    PacketTooLong(usize),
    /// RFC 2865 §5.2.
    #[error("the password has {0} octets, 128 are allowed")]
    PasswordTooLong(usize),
}

/// The reason a datagram was dropped. RADIUS requires silent discard in all of these cases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DropReason {
    /// The octets are not a RADIUS packet.
    #[error("not a RADIUS packet")]
    Malformed(#[from] WireError),
    /// Not one of the configured servers or clients.
    #[error("{0} is not configured")]
    UnknownSource(SocketAddr),
    /// An unexpected packet code.
    #[error("{0:?} is not expected here")]
    UnexpectedCode(Code),
    /// No request ever had this identifier on this port.
    #[error("no request has identifier {0}")]
    UnknownId(u8),
    /// The request timed out, was cancelled, or failed over to another server.
    #[error("the response to identifier {0} arrived too late")]
    Late(u8),
    /// The request was already answered.
    #[error("identifier {0} was already answered")]
    Duplicate(u8),
    /// Invalid Request or Response Authenticator: wrong secret, wrong request, or a forgery.
    #[error("the authenticator does not match the shared secret")]
    Forged,
    /// Without a Message-Authenticator, a response to an Access-Request can be forged without the secret
    /// (CVE-2024-3596), even if its Response Authenticator is valid.
    #[error("the Message-Authenticator is missing")]
    NoMessageAuthenticator,
    /// Invalid Message-Authenticator.
    #[error("the Message-Authenticator does not match the shared secret")]
    BadMessageAuthenticator,
    /// The Event-Timestamp is outside the window: a replay, or clock skew.
    #[error("the Event-Timestamp is {0} s away from our clock")]
    Stale(u64),
    /// The configuration requires an Event-Timestamp.
    #[error("the Event-Timestamp is missing")]
    NoTimestamp,
    /// A duplicate of a request in progress.
    #[error("the request is in progress")]
    InProgress,
    /// Too many requests are in progress.
    #[error("too many requests are in progress")]
    Busy,
    /// The response would not fit in a packet.
    #[error("the response cannot be encoded")]
    Unanswerable(#[from] EncodeError),
}

impl DropReason {
    /// Returns the stable name used in drop counters.
    #[must_use]
    pub const fn label(&self) -> &'static str {
        match self {
            Self::Malformed(wire) => wire.label(),
            Self::UnknownSource(_) => "unknown_source",
            Self::UnexpectedCode(_) => "unexpected_code",
            Self::UnknownId(_) => "unknown_id",
            Self::Late(_) => "late",
            Self::Duplicate(_) => "duplicate",
            Self::Forged => "forged",
            Self::NoMessageAuthenticator => "no_message_authenticator",
            Self::BadMessageAuthenticator => "bad_message_authenticator",
            Self::Stale(_) => "stale",
            Self::NoTimestamp => "no_timestamp",
            Self::InProgress => "in_progress",
            Self::Busy => "busy",
            Self::Unanswerable(_) => "unanswerable",
        }
    }
}

/// The reason a request failed without a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GiveUp {
    /// No server is configured.
    #[error("no RADIUS server is configured")]
    NoServer,
    /// All retries on all servers were used, or the request timed out.
    #[error("no RADIUS server answered")]
    NoAnswer,
    /// The request timed out in the queue.
    #[error("the request timed out in the RADIUS queue")]
    NeverSent,
    /// The queue is full.
    #[error("the RADIUS request queue is full")]
    QueueFull,
    /// The request cannot be encoded, so retrying is pointless.
    #[error("the request cannot be encoded")]
    Unsendable(#[from] EncodeError),
}

impl GiveUp {
    /// Returns the stable name used in counters.
    #[must_use]
    pub const fn label(&self) -> &'static str {
        match self {
            Self::NoServer => "no_server",
            Self::NoAnswer => "no_answer",
            Self::NeverSent => "never_sent",
            Self::QueueFull => "queue_full",
            Self::Unsendable(_) => "unsendable",
        }
    }
}

/// The reason an attribute value was ignored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadValue {
    /// The length is wrong for the type.
    #[error("{0} octets is an invalid length for this type")]
    Length(usize),
    /// RFC 8044 §3.4: text is UTF-8 without NUL.
    #[error("the text is not UTF-8 or has a NUL")]
    Text,
    /// RFC 8044 §3.10: more than 128 bits, or host bits set.
    #[error("{0} bits is an invalid prefix length for this address")]
    Prefix(u8),
    /// A number outside its range.
    #[error("{value} is outside {min} to {max}")]
    Range {
        /// The received value.
        value: u32,
        /// Minimum accepted value.
        min: u32,
        /// Maximum accepted value.
        max: u32,
    },
    /// The text does not have the syntax that the attribute requires.
    #[error("{0:?} is not valid for this attribute")]
    Syntax(String),
    /// A single-valued attribute is repeated. The first one is used.
    #[error("the attribute appears {0} times")]
    Repeated(usize),
    /// The text is not a valid rate.
    #[error(transparent)]
    Rate(#[from] ParseRateError),
    /// The rate is so low that it was probably meant in kilobits or megabits.
    #[error(
        "{0} bits per second is implausibly low: the unit of this attribute is bits per second"
    )]
    Slow(u64),
    /// A filter names no firewall alias.
    #[error("there is no firewall alias of this name")]
    NoAlias,
    /// A pool attribute names no pool.
    #[error("no pool of this name fits the subscriber's group, service and address")]
    NoPool,
    /// An attribute names no shared limit.
    #[error("there is no shared limit of this name")]
    NoLimit,
    /// A network that cannot be routed to the subscriber.
    #[error("it overlaps a pool, a node or another subscriber's prefix, or is larger than a /32")]
    Unroutable,
    /// A plan attribute names no plan.
    #[error("there is no plan of this name")]
    NoPlan,
    /// Mikrotik-Rate-Limit has a priority. Its other fields are used.
    #[error("its priority has no effect here")]
    Priority,
    /// A service has a parameter to which its plan gives no meaning.
    #[error("the plan has no meaning for parameter {0}; see `parameters` of the plan")]
    Parameter(usize),
    /// A service lacks a parameter, and its plan has no rate instead.
    #[error("parameter {0} is missing, and the plan has no rate for it")]
    MissingParameter(usize),
    /// An unknown name beside the one that is the session's plan. Servers often answer in several vendors' attributes.
    #[error("is ignored: another attribute names the plan")]
    OtherPlan,
    /// A service or plan besides the one that is the session's plan.
    #[error(
        "is not activated: another name is the plan, or another service has this name; only a service of an `additive` plan applies beside it"
    )]
    Inactive,
    /// The attribute is not supported.
    #[error("has no effect here")]
    NoEffect,
}

/// An ignored attribute and the reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{attribute}: {why}")]
pub struct Problem {
    /// The attribute.
    pub attribute: AttributeId,
    /// Its value, formatted for display.
    pub value: String,
    /// The reason.
    pub why: BadValue,
}
