//! MAC address filter for PPPoE discovery.

use model::MacAddr;
use std::collections::BTreeSet;

/// Allow and deny lists of MAC addresses or MAC prefixes for PPPoE discovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostFilter {
    /// Allowed prefixes; empty allows all.
    pub allow: BTreeSet<Vec<u8>>,
    /// Denied prefixes; they override `allow`.
    pub deny: BTreeSet<Vec<u8>>,
}

impl HostFilter {
    pub(crate) fn admits(&self, host: MacAddr) -> bool {
        let is_allowed = self.allow.is_empty() || has_prefix_of(&self.allow, host);
        is_allowed && !has_prefix_of(&self.deny, host)
    }
}

/// Whether `list` has a prefix of `host`. This takes at most six lookups, whatever the size of the list.
fn has_prefix_of(list: &BTreeSet<Vec<u8>>, host: MacAddr) -> bool {
    (1..=host.0.len()).any(|n| list.contains(&host.0[..n]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_of_any_length_match_and_deny_wins() {
        let list = |all: &[&[u8]]| all.iter().map(|octets| octets.to_vec()).collect();
        let filter = HostFilter {
            allow: list(&[&[0, 0x1b, 0x21], &[2, 0, 0, 0, 0, 1]]),
            deny: list(&[&[0, 0x1b, 0x21, 9]]),
        };
        for (mac, want) in [
            ([0, 0x1b, 0x21, 1, 2, 3], true),
            ([0, 0x1b, 0x21, 9, 2, 3], false),
            ([2, 0, 0, 0, 0, 1], true),
            ([2, 0, 0, 0, 0, 2], false),
        ] {
            assert_eq!(filter.admits(MacAddr(mac)), want, "{mac:02x?}");
        }
        assert!(HostFilter::default().admits(MacAddr([2, 0, 0, 0, 0, 2])));
    }
}
