//! The remote networks whose traffic is exempt from rates (`bpf/meter.h`) or from CGNAT, and the inside networks,
//! which share their map.

use super::Kernel;
use crate::ebpf::abi::{EXEMPTS, FieldKey, NAT_EXEMPTS};
use crate::ebpf::map::{ignore_missing, map_error};
use crate::error::DataplaneError;
use crate::netfilter::inside::Inside;
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use aya::maps::lpm_trie::Key;
use ipnet::IpNet;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

const MAP: &str = "exempt_networks";

// The lists of `struct exempt_key`.
const NAT_4: u32 = 1;
const INSIDE_4: u32 = 2;
const INSIDE_6: u32 = 3;
const RATES_4: u32 = 4;
const RATES_6: u32 = 6;

/// A kind of networks in the map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum List {
    RateExempt,
    NatExempt,
    Inside,
}

impl List {
    fn of(key: &FieldKey) -> Self {
        match key.field {
            NAT_4 => Self::NatExempt,
            INSIDE_4 | INSIDE_6 => Self::Inside,
            _ => Self::RateExempt,
        }
    }

    /// Returns the flag that makes the programs look these networks up, unless they always do.
    fn flag(self) -> Option<u32> {
        match self {
            Self::RateExempt => Some(EXEMPTS),
            Self::NatExempt => Some(NAT_EXEMPTS),
            Self::Inside => None,
        }
    }

    /// Returns the prefix length and the data of a `struct exempt_key`.
    fn key(self, network: &IpNet) -> (u32, FieldKey) {
        let field = match (self, network) {
            (Self::NatExempt, _) => NAT_4,
            (Self::RateExempt, IpNet::V4(_)) => RATES_4,
            (Self::RateExempt, IpNet::V6(_)) => RATES_6,
            (Self::Inside, IpNet::V4(_)) => INSIDE_4,
            (Self::Inside, IpNet::V6(_)) => INSIDE_6,
        };
        let value = match network {
            IpNet::V4(network) => u128::from(network.network().to_bits()) << 96,
            IpNet::V6(network) => network.network().to_bits(),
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
        kernel.set_exempt(List::RateExempt, networks)
    }
}

impl Kernel {
    /// Replaces the networks of one exemption.
    pub(super) fn set_exempt(&self, list: List, networks: &[IpNet]) -> Result<(), DataplaneError> {
        self.set_list(list, networks.iter().map(|network| (*network, 1)))
    }

    /// Replaces the inside networks.
    pub(super) fn set_inside(&self, inside: &Inside) -> Result<(), DataplaneError> {
        let prefixes = inside.prefixes().into_iter();
        self.set_list(List::Inside, prefixes.map(|(network, reach)| (network, reach as u32)))
    }

    /// Replaces the networks of a list, each with its value.
    fn set_list(
        &self,
        list: List,
        networks: impl Iterator<Item = (IpNet, u32)>,
    ) -> Result<(), DataplaneError> {
        let wanted: BTreeMap<_, _> =
            networks.map(|(network, value)| (list.key(&network), value)).collect();
        let mut maps = self.maps_mut();
        let mut installed = BTreeMap::new();
        for entry in maps.exempt.iter() {
            let (key, value) = entry.map_err(map_error(MAP))?;
            if List::of(&key.data()) == list {
                installed.insert((key.prefix_len(), key.data()), value);
            }
        }

        for (len, data) in installed.keys().filter(|key| !wanted.contains_key(key)) {
            ignore_missing(maps.exempt.remove(&Key::new(*len, *data))).map_err(map_error(MAP))?;
        }
        for (key @ (len, data), value) in &wanted {
            if installed.get(key) != Some(value) {
                maps.exempt.insert(&Key::new(*len, *data), value, 0).map_err(map_error(MAP))?;
            }
        }
        let is_switched = match list.flag() {
            Some(flag) => maps.set_flag(flag, !wanted.is_empty())?,
            None => false,
        };
        maps.keep_cache_if(installed == wanted && !is_switched);
        Ok(())
    }

    /// Returns whether CGNAT leaves the packets for a remote address as they are.
    pub(super) fn is_nat_exempt(&self, remote: Ipv4Addr) -> bool {
        let (len, data) = List::NatExempt.key(&IpNet::V4(remote.into()));
        lock(&self.maps).exempt.get(&Key::new(len, data), 0).is_ok()
    }
}
