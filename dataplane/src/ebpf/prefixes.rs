//! The `networks6` map: resolves a session's prefixes to its IPv4 address, the key for all other session state.

use crate::config::SessionEntry;
use crate::ebpf::loader::Maps;
use crate::ebpf::map::ignore_missing;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use aya::maps::lpm_trie::Key;
use model::Ipv6Net;
use std::collections::BTreeMap;

const MAP: &str = "networks6";

/// Prefixes with the IPv4 address of the session that has them.
pub(crate) type PrefixMap = BTreeMap<Ipv6Net, [u8; 4]>;

fn key(net: Ipv6Net) -> Key<[u8; 16]> {
    Key::new(net.prefix_len().into(), net.address().octets())
}

/// Returns the prefixes of a session.
pub(crate) fn of(entry: &SessionEntry) -> impl Iterator<Item = (Ipv6Net, [u8; 4])> {
    let address = entry.address.octets();
    entry.networks6.iter().map(move |net| (net, address))
}

/// Whether an address or prefix of this session lies in another session's network. This session then takes a part of
/// the other session's traffic.
pub(crate) fn is_inside_another(maps: &Maps, entry: &SessionEntry) -> bool {
    let mut own = entry.networks6.iter().chain([Ipv6Net::host(entry.address.to_ipv6_mapped())]);
    own.any(|net| {
        maps.networks6.get(&key(net), 0).is_ok_and(|holder| holder != entry.address.octets())
    })
}

/// Writes the prefixes of a session.
pub(crate) fn insert_all(maps: &mut Maps, entry: &SessionEntry) -> Result<(), DataplaneError> {
    of(entry).try_for_each(|(net, address)| insert(maps, net, address))
}

pub(crate) fn insert(
    maps: &mut Maps,
    net: Ipv6Net,
    address: [u8; 4],
) -> Result<(), DataplaneError> {
    maps.networks6.insert(&key(net), &address, 0).map_err(map_error(MAP))
}

pub(crate) fn remove(maps: &mut Maps, net: Ipv6Net) -> Result<(), DataplaneError> {
    ignore_missing(maps.networks6.remove(&key(net))).map_err(map_error(MAP))
}

/// Reads the map.
pub(crate) fn installed(maps: &Maps) -> Result<PrefixMap, DataplaneError> {
    let mut installed = PrefixMap::new();
    for item in maps.networks6.iter() {
        let (key, address) = item.map_err(map_error(MAP))?;
        let len = u8::try_from(key.prefix_len()).unwrap_or(u8::MAX);
        if let Some(net) = Ipv6Net::around(key.data().into(), len) {
            installed.insert(net, address);
        }
    }
    Ok(installed)
}
