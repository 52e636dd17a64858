//! Decides whether and across which CPUs subscribers' frames are spread, and reports the XDP mode of each port.

use crate::error::DataplaneError;
use crate::fast_path::ports::XdpAttachment;
use crate::interfaces::devices::driver_of;
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use tracing::{info, warn};

impl Dataplane {
    /// Spreads sessions across the online CPUs that may handle interrupts, if an access port is a NIC. Virtual devices
    /// have no receive queue to overload.
    pub fn steer_if_needed(&self) {
        let Inner::Kernel(kernel) = &self.inner else { return };
        let has_nic = lock(&kernel.devices).ingress.values().any(|i| driver_of(&i.name).is_some());
        let cpus = crate::sys::cpus::for_interrupts();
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
