//! Bans and unknown IPoE sources in the eBPF maps.
//!
//! A *ban* makes the eBPF programs drop a network's packets: all of them or only ICMP, which is its *scope*. *Drift*
//! counts the entries in which the kernel differed from the desired state.

use crate::config::Drift;
use crate::diff::Difference;
use crate::ebpf::abi::UpKey;
use crate::ebpf::map::ignore_missing;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use crate::kernel::Kernel;
use crate::sys::mutex::lock;
use aya::maps::lpm_trie::Key;
use model::{Attachment, Ban, BanScope, GroupId, Ipv4Net, MacAddr, PortId, Vlans};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

// Scopes of a ban, `bpf/policy.h`.
const BAN_ALL: u32 = 0x01;
const BAN_ICMP: u32 = 0x02;
// The parts of `has_bans`: whether any ban exists, and the unit in which additions are counted.
const ANY_BAN: u32 = 0x01;
const ADDITION: u32 = 0x02;

/// A source of IPoE packets that matches no session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownSource {
    /// Its source address.
    pub address: Ipv4Addr,
    /// The port, VLANs and MAC address that it was seen on.
    pub attachment: Attachment,
}

/// Banned networks with their scope bits.
pub(crate) type BanTable = BTreeMap<Ipv4Net, u32>;

/// Builds the ban table. A lookup returns only the longest match, so each network inherits the scopes of those that
/// cover it.
pub(crate) fn table(bans: &[Ban]) -> BanTable {
    let mut table = BanTable::new();
    for ban in bans {
        *table.entry(ban.network).or_default() |= match ban.scope {
            BanScope::All => BAN_ALL,
            BanScope::Icmp => BAN_ICMP,
        };
    }
    // Sorted order is a pre-order walk of the prefix tree, so a stack holds the covering networks.
    let mut covering: Vec<(Ipv4Net, u32)> = Vec::new();
    for (network, scopes) in &mut table {
        while covering.last().is_some_and(|(outer, _)| !outer.covers(*network)) {
            covering.pop();
        }
        *scopes |= covering.last().map_or(0, |(_, scopes)| *scopes);
        covering.push((*network, *scopes));
    }
    table
}

/// Counts how two tables differ.
pub(crate) fn drift(actual: &BanTable, wanted: &BanTable) -> Drift {
    let mut drift = Drift::default();
    Difference::between(actual, wanted).count(&mut drift);
    drift
}

fn trie_key(network: Ipv4Net) -> Key<[u8; 4]> {
    Key::new(network.prefix_len().into(), network.address().octets())
}

/// Returns the network of a key; `None` for one that we never write.
fn network_of(key: &Key<[u8; 4]>) -> Option<Ipv4Net> {
    Ipv4Net::new(key.data().into(), u8::try_from(key.prefix_len()).ok()?)
}

impl Kernel {
    /// Replaces the bans in the kernel and returns the drift.
    pub(crate) fn set_bans(&self, bans: &[Ban]) -> Result<Drift, DataplaneError> {
        let wanted = table(bans);
        // The flow cache stays: it has no banned flow, and checks its entries against new bans.
        let mut maps = lock(&self.maps);
        let mut actual = BanTable::new();
        let mut foreign = Vec::new();
        for item in maps.bans.iter() {
            let (key, scopes) = item.map_err(map_error("bans"))?;
            match network_of(&key) {
                Some(network) => {
                    actual.insert(network, scopes);
                }
                None => foreign.push(key),
            }
        }

        let difference = Difference::between(&actual, &wanted);
        let mut drift = Drift::default();
        difference.count(&mut drift);
        drift.stale += u64::try_from(foreign.len()).unwrap_or(u64::MAX);

        // Delete first to make room.
        let stale = difference.stale.iter().map(|network| trie_key(*network));
        for key in foreign.into_iter().chain(stale) {
            ignore_missing(maps.bans.remove(&key)).map_err(map_error("bans"))?;
        }
        // The programs skip the lookup without `ANY_BAN`. Set it before inserting, so that bans apply even if the map
        // fills up halfway.
        let mut has_bans = maps.has_bans.get(&0, 0).map_err(map_error("has_bans"))? & !ANY_BAN;
        if !wanted.is_empty() {
            has_bans |= ANY_BAN;
        }
        maps.has_bans.set(0, &has_bans, 0).map_err(map_error("has_bans"))?;
        if difference.wrong.is_empty() {
            return Ok(drift);
        }

        let mut added = difference.wrong.iter();
        let inserted = added
            .try_for_each(|(network, scopes, _)| maps.bans.insert(&trie_key(*network), scopes, 0));
        maps.has_bans.set(0, &has_bans.wrapping_add(ADDITION), 0).map_err(map_error("has_bans"))?;
        inserted.map_err(map_error("bans"))?;
        Ok(drift)
    }

    /// Drains the unknown sources seen on a group's ports.
    pub(crate) fn take_unknown(
        &self,
        group: GroupId,
    ) -> Result<Vec<UnknownSource>, DataplaneError> {
        let ports = lock(&self.groups).get(&group).map(|g| g.ports.clone()).unwrap_or_default();
        let mut maps = lock(&self.maps);
        // The kernel may insert concurrently; a source missed now is returned by the next call.
        let keys: Vec<UpKey> = maps
            .unknown
            .keys()
            .filter_map(Result::ok)
            .filter(|key| ports.contains(&PortId(key.port)))
            .collect();
        let mut sources = Vec::with_capacity(keys.len());
        for key in keys {
            ignore_missing(maps.unknown.remove(&key)).map_err(map_error("unknown_sources"))?;
            sources.push(UnknownSource {
                address: key.address.into(),
                attachment: Attachment {
                    port: PortId(key.port),
                    vlans: Vlans { outer: key.outer, inner: key.inner },
                    mac: MacAddr(key.mac),
                },
            });
        }
        Ok(sources)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::UnixMs;

    fn ban(network: &str, scope: BanScope) -> Ban {
        Ban { network: network.parse().unwrap(), scope, since: UnixMs(0) }
    }

    fn rows(bans: &[Ban]) -> Vec<(String, u32)> {
        table(bans).into_iter().map(|(network, scopes)| (network.to_string(), scopes)).collect()
    }

    #[test]
    fn a_network_inherits_the_scopes_of_covering_networks_only() {
        let bans = [
            ban("10.1.2.3", BanScope::Icmp),
            ban("10.0.0.0/8", BanScope::All),
            ban("10.0.0.0/16", BanScope::Icmp),
            ban("11.0.0.1", BanScope::Icmp),
            ban("11.0.0.1", BanScope::All),
            ban("12.0.0.0/8", BanScope::Icmp),
            ban("12.255.255.255", BanScope::All),
            ban("13.0.0.0", BanScope::All),
        ];
        let want = [
            ("10.0.0.0/8", BAN_ALL),
            ("10.0.0.0/16", BAN_ALL | BAN_ICMP),
            ("10.1.2.3/32", BAN_ALL | BAN_ICMP),
            ("11.0.0.1/32", BAN_ALL | BAN_ICMP),
            ("12.0.0.0/8", BAN_ICMP),
            ("12.255.255.255/32", BAN_ALL | BAN_ICMP),
            ("13.0.0.0/32", BAN_ALL),
        ];
        assert_eq!(rows(&bans), want.map(|(network, scopes)| (network.to_owned(), scopes)));
        let everywhere = [ban("0.0.0.0/0", BanScope::Icmp), ban("9.9.9.9", BanScope::All)];
        assert_eq!(rows(&everywhere)[1].1, BAN_ALL | BAN_ICMP);
    }

    #[test]
    fn lifting_an_outer_ban_keeps_the_inner_scopes() {
        let both = [ban("10.0.0.0/8", BanScope::All), ban("10.1.2.3", BanScope::Icmp)];
        let (before, after) = (table(&both), table(&both[1..]));
        assert_eq!(after.values().copied().collect::<Vec<_>>(), [BAN_ICMP]);
        assert_eq!(drift(&before, &after), Drift { missing: 0, stale: 1, changed: 1 });
    }

    #[test]
    fn a_key_with_host_bits_is_rejected() {
        let network = "192.0.2.0/24".parse().unwrap();
        assert_eq!(network_of(&trie_key(network)), Some(network));
        assert_eq!(network_of(&Key::new(24, [192, 0, 2, 1])), None);
    }
}
