//! The remote networks whose traffic is exempt from rates (`bpf/meter.h`).

use crate::ebpf::abi::{EXEMPTS, FieldKey};
use crate::ebpf::map::{ignore_missing, map_error};
use crate::error::DataplaneError;
use crate::{Dataplane, Inner};
use aya::maps::lpm_trie::Key;
use ipnet::IpNet;
use std::collections::BTreeSet;

const MAP: &str = "exempt_networks";

/// Returns the prefix length and the data of a `struct exempt_key`.
fn key_of(network: &IpNet) -> (u32, FieldKey) {
    let (field, value) = match network {
        IpNet::V4(network) => (4, u128::from(network.network().to_bits()) << 96),
        IpNet::V6(network) => (6, network.network().to_bits()),
    };
    (u32::BITS + u32::from(network.prefix_len()), FieldKey { field, value: value.to_be_bytes() })
}

impl Dataplane {
    /// Replaces the remote networks whose traffic no rate or shared limit applies to. It is still billed. Open flows
    /// follow at once.
    ///
    /// # Errors
    /// [`DataplaneError::Map`]; repeating the call completes what was left undone.
    pub fn set_exempt_networks(&self, networks: &[IpNet]) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        let wanted: BTreeSet<_> = networks.iter().map(key_of).collect();
        let mut maps = kernel.maps_mut();
        let installed = maps.exempt.keys().map(|key| key.map(|key| (key.prefix_len(), key.data())));
        let installed: BTreeSet<_> = installed.collect::<Result<_, _>>().map_err(map_error(MAP))?;
        for (len, data) in installed.difference(&wanted) {
            ignore_missing(maps.exempt.remove(&Key::new(*len, *data))).map_err(map_error(MAP))?;
        }
        for (len, data) in wanted.difference(&installed) {
            maps.exempt.insert(&Key::new(*len, *data), 1, 0).map_err(map_error(MAP))?;
        }
        let is_switched = maps.set_flag(EXEMPTS, !wanted.is_empty())?;
        maps.keep_cache_if(installed == wanted && !is_switched);
        Ok(())
    }
}
