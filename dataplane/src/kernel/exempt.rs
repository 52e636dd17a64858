//! The remote networks whose traffic is exempt from rates (`bpf/meter.h`) or from CGNAT.

use super::Kernel;
use crate::ebpf::abi::{EXEMPTS, FieldKey, NAT_EXEMPTS};
use crate::ebpf::map::{ignore_missing, map_error};
use crate::error::DataplaneError;
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use aya::maps::lpm_trie::Key;
use ipnet::IpNet;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

const MAP: &str = "exempt_networks";

// The lists of `struct exempt_key`.
const NAT_4: u32 = 1;
const RATES_4: u32 = 4;
const RATES_6: u32 = 6;

/// What a network is exempt from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exemption {
    Rates,
    Nat,
}

impl Exemption {
    fn of(key: &FieldKey) -> Self {
        if key.field == NAT_4 { Self::Nat } else { Self::Rates }
    }

    /// Returns the flag that makes the programs look these networks up.
    fn flag(self) -> u32 {
        match self {
            Self::Rates => EXEMPTS,
            Self::Nat => NAT_EXEMPTS,
        }
    }

    /// Returns the prefix length and the data of a `struct exempt_key`.
    fn key(self, network: &IpNet) -> (u32, FieldKey) {
        let (field, value) = match network {
            IpNet::V4(network) => {
                let list = if self == Self::Nat { NAT_4 } else { RATES_4 };
                (list, u128::from(network.network().to_bits()) << 96)
            }
            IpNet::V6(network) => (RATES_6, network.network().to_bits()),
        };
        let prefix_len = u32::BITS + u32::from(network.prefix_len());
        (prefix_len, FieldKey { field, value: value.to_be_bytes() })
    }
}

impl Dataplane {
    /// Replaces the remote networks whose traffic no rate or shared limit applies to. It is still billed. Open flows
    /// follow at once.
    ///
    /// # Errors
    /// [`DataplaneError::Map`]; repeating the call completes what was left undone.
    pub fn set_exempt_networks(&self, networks: &[IpNet]) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        kernel.set_exempt(Exemption::Rates, networks)
    }
}

impl Kernel {
    /// Replaces the networks of one exemption.
    pub(super) fn set_exempt(
        &self,
        exemption: Exemption,
        networks: &[IpNet],
    ) -> Result<(), DataplaneError> {
        let wanted: BTreeSet<_> = networks.iter().map(|network| exemption.key(network)).collect();
        let mut maps = self.maps_mut();
        let mut installed = BTreeSet::new();
        for key in maps.exempt.keys() {
            let key = key.map_err(map_error(MAP))?;
            if Exemption::of(&key.data()) == exemption {
                installed.insert((key.prefix_len(), key.data()));
            }
        }

        for (len, data) in installed.difference(&wanted) {
            ignore_missing(maps.exempt.remove(&Key::new(*len, *data))).map_err(map_error(MAP))?;
        }
        for (len, data) in wanted.difference(&installed) {
            maps.exempt.insert(&Key::new(*len, *data), &1, 0).map_err(map_error(MAP))?;
        }
        let is_switched = maps.set_flag(exemption.flag(), !wanted.is_empty())?;
        maps.keep_cache_if(installed == wanted && !is_switched);
        Ok(())
    }

    /// Returns whether CGNAT leaves the packets for a remote address as they are.
    pub(super) fn is_nat_exempt(&self, remote: Ipv4Addr) -> bool {
        let (len, data) = Exemption::Nat.key(&IpNet::V4(remote.into()));
        lock(&self.maps).exempt.get(&Key::new(len, data), 0).is_ok()
    }
}
