//! Pools without a free address: each is told of once, not with every client.

use std::collections::BTreeSet;
use tracing::warn;

/// The pools in which a subscriber found no address, or no NAT block.
#[derive(Debug, Default)]
pub(super) struct Exhausted(BTreeSet<String>);

impl Exhausted {
    /// A subscriber found none. Returns whether the operator was told.
    pub(super) fn refused(&mut self, pool: &str) -> bool {
        let is_news = self.0.insert(pool.to_owned());
        if is_news {
            warn!(
                event = "TANDEM-POOL-EXHAUSTED",
                pool, "no address, or no NAT block, is left for new subscribers"
            );
        }
        is_news
    }

    /// A subscriber got one. If there are more, the next one that finds none is news again.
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
    fn a_full_pool_is_told_of_once_until_it_has_had_room() {
        let mut exhausted = Exhausted::default();
        assert!(exhausted.refused("dhcp"));
        assert!(!exhausted.refused("dhcp"));
        assert!(exhausted.refused("other"));
        exhausted.granted("dhcp", || false);
        assert!(!exhausted.refused("dhcp"), "that was the last one");
        exhausted.granted("dhcp", || true);
        assert!(exhausted.refused("dhcp"));
    }
}
