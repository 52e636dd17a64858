//! Request ids, which make it safe to retry a proposal.

/// Identifies a proposal across retries. `apply` executes it once and returns the cached reply for duplicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId {
    /// The proposer's id, unique in the cluster.
    pub client: u64,
    /// The proposal's sequence number within that client.
    pub sequence: u64,
}

impl RequestId {
    /// Returns the id of proposal number `sequence` of `client`.
    #[must_use]
    pub const fn new(client: u64, sequence: u64) -> Self {
        Self { client, sequence }
    }
}
