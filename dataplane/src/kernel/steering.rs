//! Decides whether and across which CPUs subscribers' frames are spread, and reports the XDP mode of each port.

use crate::error::DataplaneError;
use crate::fast_path::ports::XdpAttachment;
use crate::interfaces::devices::driver_of;
use crate::sys::cpus;
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use tracing::{info, warn};

/// A packet that XDP cannot redirect costs about this many times as much.
const HANDOFF_COST: usize = 4;

/// Returns those of `cpus` that can redirect to the core, unless all together forward more without redirects. Sessions
/// are spread evenly, so the slowest CPU sets the pace.
fn with_queues(cpus: Vec<u32>, limit: Option<u32>) -> Vec<u32> {
    let able: Vec<u32> =
        cpus.iter().copied().filter(|cpu| limit.is_none_or(|n| *cpu < n)).collect();
    let are_enough = able.len() > 1 && able.len() * HANDOFF_COST >= cpus.len();
    if are_enough { able } else { cpus }
}

impl Dataplane {
    /// Spreads sessions across the online CPUs that may handle interrupts, if a port is a NIC. Virtual devices have no
    /// receive queue to overload.
    pub fn steer_if_needed(&self) {
        let Inner::Kernel(kernel) = &self.inner else { return };
        let has_nic = lock(&kernel.devices).all().any(|(name, _)| driver_of(name).is_some());
        let to_core = kernel.redirect_limits().up;
        let cpus = with_queues(cpus::for_interrupts(), to_core);
        if has_nic
            && cpus.len() > 1
            && let Err(error) = self.steer(&cpus)
        {
            warn!(%error, "cannot spread sessions across CPUs; one CPU will handle all PPPoE uploads");
        }
    }

    /// Spreads PPPoE, QinQ and L2TP frames across these CPUs by session, and relayed packets by their addresses.
    ///
    /// # Errors
    /// [`DataplaneError`] if the kernel refuses. Frames then go where they went before.
    pub fn steer(&self, cpus: &[u32]) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        let mut steered = lock(&kernel.steered_cpus);
        let steers_core = kernel.steers_core();
        lock(&kernel.programs).steer(cpus, steers_core)?;
        if *steered != cpus {
            *steered = cpus.to_vec();
            info!(?cpus, "spreading PPPoE and QinQ sessions across CPUs");
        }
        Ok(())
    }

    /// Returns the number of CPUs across which sessions are spread, or `None` if they are not.
    #[must_use]
    pub fn steered_cpus(&self) -> Option<usize> {
        let Inner::Kernel(kernel) = &self.inner else { return None };
        Some(lock(&kernel.steered_cpus).len()).filter(|cpus| *cpus > 0)
    }

    /// Returns how XDP is attached to an interface, or `None` if it is not.
    #[must_use]
    pub fn xdp_attachment(&self, interface: &str) -> Option<XdpAttachment> {
        let Inner::Kernel(kernel) = &self.inner else { return None };
        let programs = lock(&kernel.programs);
        programs.attached.modes().find(|(name, _)| *name == interface).map(|(_, how)| how)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_go_to_the_cpus_with_a_transmit_queue_unless_those_are_few() {
        // CPUs, queues, CPUs used
        let rows = [
            (82, Some(63), 63),
            (64, Some(16), 16),
            (64, Some(8), 64),
            (2, Some(1), 2),
            (8, None, 8),
        ];
        for (cpus, queues, used) in rows {
            assert_eq!(with_queues((0..cpus).collect(), queues), Vec::from_iter(0..used));
        }
    }
}
