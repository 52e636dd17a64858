//! Counts the frames that are dropped outside the XDP and tc programs: by the NICs, the kernel's queues and the IP stack.

use super::Kernel;
use crate::error::DataplaneError;
use crate::interfaces::devices::Devices;
use crate::sys::mutex::lock;
use crate::sys::syscall;
use crate::{Dataplane, Inner};
use std::collections::BTreeMap;

/// The drop reason of frames that a NIC had no room for.
const RX_RING_FULL: &str = "rx_ring_full";
/// The drop reasons that mean overload or a fault of the node, rather than a limit, a rule or a sender's mistake.
pub const LOSS_REASONS: [&str; 8] = [
    RX_RING_FULL,
    "cpu_queue_full",
    "redirect_failed",
    "tx_ring_full",
    "tx_queue_full",
    "unprocessed",
    "no_room",
    "segment_offload",
];

/// The frames that the NICs have missed since this process first read their counters.
#[derive(Debug, Default)]
pub(super) struct MissedFrames {
    /// The last reading, by ifindex.
    read: BTreeMap<u32, u64>,
    total: u64,
}

impl MissedFrames {
    fn add(&mut self, read: BTreeMap<u32, u64>) {
        for (index, now) in &read {
            if let Some(before) = self.read.get(index) {
                // A driver may reset its counters. The whole reading is then new.
                self.total += now.checked_sub(*before).unwrap_or(*now);
            }
        }
        self.read = read;
    }
}

impl Dataplane {
    /// Attaches to the kernel's tracepoints, to count what it drops and to bill shaped packets only when they leave their
    /// queue. The programs run for the packets of all network namespaces.
    ///
    /// # Errors
    /// [`DataplaneError::Tracepoints`]. Forwarding is unaffected, and shaped packets are then billed before their queue.
    pub fn trace_drops(&self) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        let cookie = syscall::namespace_cookie(&kernel.links.control)
            .map_err(|error| DataplaneError::Tracepoints { detail: error.to_string() })?;
        let devices = lock(&kernel.devices).clone();
        lock(&kernel.programs).trace(cookie, &devices, kernel.htb.is_some())?;
        kernel.write_runtime()
    }

    /// Undoes [`trace_drops`](Self::trace_drops), so that other traffic on the host does not pay for the tracepoints.
    ///
    /// # Errors
    /// A map error.
    pub fn stop_tracing(&self) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        lock(&kernel.programs).stop_tracing();
        kernel.write_runtime()
    }

    /// Whether [`trace_drops`](Self::trace_drops) has succeeded.
    #[must_use]
    pub fn is_tracing(&self) -> bool {
        matches!(&self.inner, Inner::Kernel(kernel) if lock(&kernel.programs).is_tracing())
    }
}

impl Kernel {
    pub(crate) fn drops(&self) -> Vec<(&'static str, u64)> {
        let mut drops = lock(&self.maps).drops();
        drops.push((RX_RING_FULL, lock(&self.missed).total));
        drops
    }

    /// Reads the counters of the lowest devices. A bond repeats those of its members.
    pub(super) async fn count_missed(&self, devices: &Devices) {
        let mut read = BTreeMap::new();
        for index in devices.lowest() {
            if let Some(status) = self.interfaces.status(index).await {
                read.insert(index, status.missed);
            }
        }
        lock(&self.missed).add(read);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ebpf::abi::DROP_REASONS;

    #[test]
    fn missed_frames_count_from_the_first_reading_and_across_a_reset() {
        let mut missed = MissedFrames::default();
        // The readings of two NICs, and the total.
        let rows = [([900, 5], 0), ([910, 5], 10), ([3, 6], 14)];
        for ([first, second], total) in rows {
            missed.add([(1, first), (2, second)].into());
            assert_eq!(missed.total, total);
        }
    }

    #[test]
    fn every_loss_reason_is_counted() {
        assert!(LOSS_REASONS[1..].iter().all(|reason| DROP_REASONS.contains(reason)));
    }
}
