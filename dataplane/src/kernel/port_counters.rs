//! The totals of the access and core ports (`bpf/port_counters.h`).

use crate::ebpf::abi::{COUNTS_PORTS, PortCountersValue};
use crate::ebpf::loader::Maps;
use crate::ebpf::map::{ignore_missing, map_error};
use crate::error::DataplaneError;
use crate::interfaces::devices::Devices;
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use aya::maps::PerCpuValues;
use std::collections::BTreeSet;

const MAP: &str = "port_counters";

/// The Ethernet frames of an interface since counting began, including those of the fast path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PortCounters {
    /// Interface name.
    pub interface: String,
    /// Interface index.
    pub ifindex: u32,
    /// Bytes received.
    pub bytes_in: u64,
    /// Frames received.
    pub packets_in: u64,
    /// Bytes sent.
    pub bytes_out: u64,
    /// Frames sent.
    pub packets_out: u64,
}

fn io_error(error: &std::io::Error) -> DataplaneError {
    DataplaneError::Map { map: MAP, detail: error.to_string() }
}

impl Maps {
    /// Gives each of these devices counters while ports are counted, and removes all others.
    pub(super) fn follow_counted_ports(&mut self, devices: &Devices) -> Result<(), DataplaneError> {
        let mut wanted: BTreeSet<u32> = BTreeSet::new();
        if self.has_flag(COUNTS_PORTS) {
            wanted.extend(devices.all().map(|(_, ifindex)| *ifindex));
        }
        let installed: BTreeSet<u32> = self.port_counters.keys().flatten().collect();
        for ifindex in installed.difference(&wanted) {
            ignore_missing(self.port_counters.remove(ifindex)).map_err(map_error(MAP))?;
        }
        for ifindex in wanted.difference(&installed) {
            let cpus = aya::util::nr_cpus().map_err(|(_, error)| io_error(&error))?;
            let zeros =
                PerCpuValues::try_from(vec![PortCountersValue::default(); cpus.get() as usize]);
            self.port_counters
                .insert(ifindex, zeros.map_err(|error| io_error(&error))?, 0)
                .map_err(map_error(MAP))?;
        }
        Ok(())
    }
}

impl Dataplane {
    /// Starts or stops counting the ports' frames. The setting and the counters survive a restart of the daemon.
    ///
    /// # Errors
    /// [`DataplaneError::Map`]; repeating the call completes what was left undone.
    pub fn set_port_counting(&self, is_on: bool) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        let devices = lock(&kernel.devices).clone();
        let mut maps = lock(&kernel.maps);
        maps.set_flag(COUNTS_PORTS, is_on)?;
        maps.follow_counted_ports(&devices)
    }

    /// Returns the totals of the access and core interfaces.
    #[must_use]
    pub fn port_counters(&self) -> Vec<PortCounters> {
        let Inner::Kernel(kernel) = &self.inner else { return Vec::new() };
        let devices = lock(&kernel.devices).clone();
        let maps = lock(&kernel.maps);
        let mut totals = Vec::new();
        for (name, &ifindex) in &devices.interfaces {
            let mut total = PortCounters { interface: name.clone(), ifindex, ..Default::default() };
            // XDP sees a bond's frames on its members.
            let below = devices.lower.get(name).into_iter().flat_map(|lower| lower.values());
            let counted = below.chain([&ifindex]).flat_map(|at| maps.port_counters.get(at, 0));
            for per_cpu in counted {
                for PortCountersValue { bytes, packets } in per_cpu.iter() {
                    total.bytes_in += bytes[0];
                    total.bytes_out += bytes[1];
                    total.packets_in += packets[0];
                    total.packets_out += packets[1];
                }
            }
            totals.push(total);
        }
        totals
    }
}
