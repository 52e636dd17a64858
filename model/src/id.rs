//! Typed identifiers and epochs.

use serde::{Deserialize, Serialize};
use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl From<$inner> for $name {
            fn from(n: $inner) -> Self {
                Self(n)
            }
        }
    };
}

number! {
    /// A Raft member ID. Never reused, even if the node's store is lost.
    NodeId(u64)
}
number! {
    /// A redundancy group: the unit of failover.
    GroupId(u32)
}
number! {
    /// A subscriber session ID, unique in the cluster and never reused.
    SessionId(u64)
}
number! {
    /// The ownership epoch of a group; increases monotonically.
    Epoch(u64)
}
number! {
    /// The index of the Raft entry that made a change, used as its version.
    Revision(u64)
}

impl Epoch {
    /// The epoch after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// A cluster ID, generated at bootstrap and checked on every connection between nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterId(pub String);

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
