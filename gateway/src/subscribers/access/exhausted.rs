//! Pool exhaustion logging: once per pool, not once per client.

use std::collections::BTreeSet;
use tracing::warn;

/// The pools that are out of addresses or NAT blocks.
#[derive(Debug, Default)]
pub(super) struct ExhaustedPools(BTreeSet<String>);

impl ExhaustedPools {
    /// Records a failed allocation. Returns whether it was logged.
    pub(super) fn refused(&mut self, pool: &str) -> bool {
        let is_new = self.0.insert(pool.to_owned());
        if is_new {
            warn!(
                event = "TANDEM-POOL-EXHAUSTED",
                pool, "the pool has no free address or NAT block for new subscribers"
            );
        }
        is_new
    }

    /// Records a successful allocation. If the pool has free addresses, the next failure is logged again.
    pub(super) fn granted(&mut self, pool: &str, has_free: impl FnOnce() -> bool) {
        if self.0.contains(pool) && has_free() {
            self.0.remove(pool);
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
