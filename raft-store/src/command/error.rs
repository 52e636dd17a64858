//! Decoding errors for commands, entries, replies and snapshot records.

/// Error decoding a command, entry, reply or snapshot record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// The bytes are not valid protobuf, or a field has the wrong type.
    #[error("not a protobuf message")]
    Malformed(#[from] prost::DecodeError),
    /// A required field is missing.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// A `oneof` has no known variant: the message is corrupt or from a newer build.
    #[error("{0} has an unknown variant")]
    UnknownVariant(&'static str),
    /// An enum field has an unknown value.
    #[error("{field} has the unknown number {number}")]
    UnknownNumber {
        /// The field.
        field: &'static str,
        /// Its value.
        number: i32,
    },
    /// A number does not fit its type.
    #[error("{field} is {value}, which is out of range")]
    OutOfRange {
        /// The field.
        field: &'static str,
        /// Its value.
        value: u64,
    },
    /// A string is not a valid socket address.
    #[error("{field} is {text:?}, not an address with a port")]
    SocketAddress {
        /// The field.
        field: &'static str,
        /// Its value.
        text: String,
    },
}

impl CommandError {
    /// Returns the stable name used in metrics.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::Malformed(_) => "malformed",
            Self::Missing(_) => "missing",
            Self::UnknownVariant(_) => "unknown_variant",
            Self::UnknownNumber { .. } => "unknown_number",
            Self::OutOfRange { .. } => "out_of_range",
            Self::SocketAddress { .. } => "socket_address",
        }
    }
}

impl From<!> for CommandError {
    /// Allows `?` on conversions that cannot fail.
    fn from(never: !) -> Self {
        match never {}
    }
}
