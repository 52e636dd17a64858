//! Settings and timers of a prober.

use crate::wire::Endpoint;
use std::time::Duration;

/// The interval between two calls of [`crate::Prober::round`].
pub const ROUND: Duration = Duration::from_millis(200);

/// Settings of one port's prober.
#[derive(Clone)]
pub struct Config {
    /// This node and port.
    pub endpoint: Endpoint,
    /// The key that all members share, and no other cluster.
    pub key: Vec<u8>,
    /// A random number for each process, so that replies to an earlier process are stale.
    pub nonce: u64,
}
