//! Why a frame is not a valid probe.

/// A frame that is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The frame is too short, or not of this protocol and version.
    #[error("not a probe of this version")]
    Malformed,
    /// The frame was not signed with this cluster's key.
    #[error("the authenticator is wrong")]
    Forged,
    /// The frame replies to no recent request of this process.
    #[error("the reply matches no recent request")]
    Stale,
}

impl WireError {
    /// Returns the name of its drop counter.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Malformed => "probe_malformed",
            Self::Forged => "probe_forged",
            Self::Stale => "probe_stale",
        }
    }
}
