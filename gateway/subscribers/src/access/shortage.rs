//! The shortage for which a subscriber was refused.

use raft_store::Refusal;

/// A resource that has run out.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shortage {
    /// A pool, and those that continue it, have no free address.
    Addresses {
        /// The pool's name.
        pool: String,
    },
    /// A pool's CGNAT has no free port block.
    PortBlocks {
        /// The pool's name.
        pool: String,
    },
    /// The cluster has its maximum of sessions.
    Sessions,
}

impl Shortage {
    /// Returns the shortage behind a refusal, or `None` if the refusal has another reason.
    pub(super) fn of(refusal: &Refusal) -> Option<Self> {
        if let Refusal::PoolExhausted { pool } = refusal {
            Some(Self::Addresses { pool: pool.clone() })
        } else if let Refusal::NatExhausted { pool } = refusal {
            Some(Self::PortBlocks { pool: pool.clone() })
        } else if *refusal == Refusal::ClusterFull {
            Some(Self::Sessions)
        } else {
            None
        }
    }
}
