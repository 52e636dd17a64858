//! Tells the port probes whether traffic arrives on a port (`arrivals` in `bpf/access.h`).
//!
//! The interface's own counters would not do. Some drivers update them only once a second, some leave out what XDP
//! forwards, and all include the broadcasts of a network into which the port was put by mistake.

use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use model::PortId;

/// Mirrors `ARRIVALS_CORE`.
const CORE_INDEX: u32 = 0;

impl Dataplane {
    /// Returns how many packets of sessions have arrived on an access port since the last call. Counting stops at about
    /// 64. Does not wait for other calls.
    #[must_use]
    pub fn take_access_arrivals(&self, port: PortId) -> u32 {
        self.take_arrivals(u32::from(port.0))
    }

    /// Like [`Self::take_access_arrivals`], for the unicast IP packets on all core ports.
    #[must_use]
    pub fn take_core_arrivals(&self) -> u32 {
        self.take_arrivals(CORE_INDEX)
    }

    fn take_arrivals(&self, index: u32) -> u32 {
        let Inner::Kernel(kernel) = &self.inner else { return 0 };
        let mut arrivals = lock(&kernel.arrivals);
        let packets = arrivals.get(&index, 0).unwrap_or(0);
        // A count that cannot be reset would make a dead port look busy for good.
        if arrivals.set(index, &0, 0).is_err() {
            return 0;
        }
        packets
    }
}
