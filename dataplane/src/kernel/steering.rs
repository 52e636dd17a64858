//! Decides whether and across which CPUs subscribers' frames are spread, and reports the XDP mode of each port.

use crate::error::DataplaneError;
use crate::fast_path::ports::XdpAttachment;
use crate::interfaces::devices::driver_of;
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use tracing::{info, warn};

/// The administrator's mask of CPUs that handle interrupts.
const IRQ_AFFINITY: &str = "/proc/irq/default_smp_affinity";

/// Returns the CPUs of a hexadecimal mask.
fn cpus_of(mask: &str) -> Vec<u32> {
    let digits = (0..).step_by(4).zip(mask.chars().rev().filter_map(|c| c.to_digit(16)));
    let set = |(first, digit): (u32, u32)| {
        (0..4).filter(move |bit| digit >> bit & 1 == 1).map(move |bit| first + bit)
    };
    digits.flat_map(set).collect()
}

impl Dataplane {
    /// Spreads sessions across the online CPUs that may handle interrupts, if an access port is a NIC. Virtual devices
    /// have no receive queue to overload.
    pub fn steer_if_needed(&self) {
        let Inner::Kernel(kernel) = &self.inner else { return };
        let has_nic = lock(&kernel.devices).ingress.values().any(|i| driver_of(&i.name).is_some());
        let allowed = std::fs::read_to_string(IRQ_AFFINITY).map(|mask| cpus_of(&mask)).ok();
        let mut cpus = aya::util::online_cpus().unwrap_or_default();
        cpus.retain(|cpu| allowed.as_ref().is_none_or(|allowed| allowed.contains(cpu)));
        if has_nic
            && cpus.len() > 1
            && let Err(error) = self.steer(&cpus)
        {
            warn!(%error, "cannot spread sessions across CPUs; one CPU will handle all PPPoE uploads");
        }
    }

    /// Spreads PPPoE and QinQ frames across these CPUs by session. Only the first call has an effect.
    ///
    /// # Errors
    /// [`DataplaneError`] if the kernel refuses. Frames then stay on the CPU that receives them.
    pub fn steer(&self, cpus: &[u32]) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        let mut programs = lock(&kernel.programs);
        if kernel.steered_cpus.get().is_none() {
            programs.steer(cpus)?;
            let _ = kernel.steered_cpus.set(cpus.len());
            info!(?cpus, "spreading PPPoE and QinQ sessions across CPUs");
        }
        Ok(())
    }

    /// Returns the number of CPUs across which sessions are spread, or `None` if they are not.
    #[must_use]
    pub fn steered_cpus(&self) -> Option<usize> {
        let Inner::Kernel(kernel) = &self.inner else { return None };
        kernel.steered_cpus.get().copied()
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
    fn a_mask_is_read_from_its_last_digit() {
        assert_eq!(cpus_of("3\n"), [0, 1]);
        assert_eq!(cpus_of("01,0000001e"), [1, 2, 3, 4, 32]);
    }
}
