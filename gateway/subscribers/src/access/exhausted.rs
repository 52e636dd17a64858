//! Logging of an exhausted pool or a full cluster: once, not once per client.

use raft_store::{Refusal, State};
use std::collections::BTreeSet;
use tracing::warn;

/// The exhaustions that have been logged.
#[derive(Debug, Default)]
pub(super) struct ExhaustedPools {
    /// The pools that are out of addresses or NAT blocks.
    pools: BTreeSet<String>,
    is_cluster_full: bool,
}

impl ExhaustedPools {
    /// Logs a refusal for lack of capacity, unless it was logged before.
    pub(super) fn on_refusal(&mut self, refusal: &Refusal) {
        if let Refusal::PoolExhausted { pool } | Refusal::NatExhausted { pool } = refusal {
            self.refused(pool);
        } else if *refusal == Refusal::ClusterFull && !self.is_cluster_full {
            self.is_cluster_full = true;
            warn!(event = "TANDEM-SESSION-LIMIT", "{refusal}; new subscribers are refused");
        }
    }

    /// Records a new session. Once there is capacity again, the next refusal is logged.
    pub(super) fn on_session(&mut self, pool: &str, state: &State) {
        // The cluster counts as full until 1% of its sessions are free, so that churn at the limit is logged once.
        if state.sessions().len() <= model::SESSIONS_MAX / 100 * 99 {
            self.is_cluster_full = false;
        }
        self.granted(pool, || state.free_address(pool, None, &|_| false).is_some());
    }

    /// Records a failed allocation. Returns whether it was logged.
    pub(super) fn refused(&mut self, pool: &str) -> bool {
        let is_new = self.pools.insert(pool.to_owned());
        if is_new {
            warn!(
                event = "TANDEM-POOL-EXHAUSTED",
                pool, "the pool has no free address or NAT block for new subscribers"
            );
        }
        is_new
    }

    /// Records a successful allocation. If the pool has free addresses, the next failure is logged again.
    fn granted(&mut self, pool: &str, has_free: impl FnOnce() -> bool) {
        if self.pools.contains(pool) && has_free() {
            self.pools.remove(pool);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exhausted_pool_is_logged_once_until_it_recovers() {
        let mut exhausted = ExhaustedPools::default();
        assert!(exhausted.refused("dhcp"));
        assert!(!exhausted.refused("dhcp"));
        assert!(exhausted.refused("other"));
        exhausted.granted("dhcp", || false);
        assert!(!exhausted.refused("dhcp"), "that was the last address");
        exhausted.granted("dhcp", || true);
        assert!(exhausted.refused("dhcp"));
    }
}
