//! The audit of the NICs: repairs their offloads, MTUs and flags, and follows their queues. Other programs change these
//! without notice.

use super::Kernel;
use crate::config::Drift;
use crate::ebpf::abi::{ACCESS_NATIVE, BILLS_ON_XMIT, CORE_NATIVE, RuntimeValue, XDP_ATTACHED};
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use crate::interfaces::devices::Devices;
use crate::interfaces::offloads::{self, WrongOffloads};
use crate::interfaces::setup::{self, Links};
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use model::DownAndUp;
use std::collections::BTreeMap;
use std::sync::Arc;
use tracing::{info, warn};

/// The results of the last audit, by device.
#[derive(Debug, Default)]
pub(super) struct NicState {
    /// The offloads that could not be turned off.
    stuck: BTreeMap<String, Vec<String>>,
    /// The MTUs of the access ports.
    mtus: BTreeMap<String, i32>,
}

impl NicState {
    /// Raises the MTU of each access port that another program has lowered too far. Returns how many there were.
    fn restore_mtus(&mut self, cfg: &crate::Config, links: &Links) -> usize {
        let mut restored = 0;
        for interface in cfg.access_interfaces() {
            let before = self.mtus.get(interface).copied();
            let Some([found, mtu]) = links.restore_access_mtu(interface, before) else { continue };
            if found != mtu {
                warn!(interface, found, mtu, "raised an MTU that another program had lowered");
                restored += 1;
            }
            self.mtus.insert(interface.to_owned(), mtu);
        }
        restored
    }

    /// Turns off the offloads that disturb forwarding: merged packets cannot be sent to PPPoE or tagged subscribers,
    /// VLAN stripping hides the tag from XDP, and NICs cannot apply transmit offloads inside PPPoE. Returns the
    /// offloads that it has turned off, by device.
    pub(super) fn disable_offloads(
        &mut self,
        links: &Links,
        devices: &Devices,
    ) -> BTreeMap<String, Vec<String>> {
        let known = std::mem::take(&mut self.stuck);
        let mut repaired = BTreeMap::new();
        for (device, names) in offloads::unwanted(devices) {
            // A change can reset a NIC, so a device is left alone if only the offloads that were stuck before are on.
            let was_stuck = known.get(&device).map_or(&[][..], Vec::as_slice);
            let wrong = match links.disable_offloads(&device, &names, was_stuck) {
                Ok(wrong) => wrong,
                // The link monitor reports a missing device.
                Err(error) if error.raw_os_error() == Some(libc::ENODEV) => continue,
                // The offloads may be on, so the failure is reported like a stuck offload.
                Err(error) => WrongOffloads {
                    repaired: Vec::new(),
                    stuck: vec![format!("unknown ({error})")],
                },
            };

            // The audit runs every few seconds, so warn only when the stuck offloads have changed.
            if !wrong.stuck.is_empty() && wrong.stuck != was_stuck {
                warn!(
                    event = "TANDEM-OFFLOAD-STUCK",
                    interface = device,
                    offloads = wrong.stuck.join(", "),
                    "offloads stay on, so PPPoE and tagged subscribers may lose packets; see `ethtool -k {device}`"
                );
            }
            if !wrong.repaired.is_empty() {
                repaired.insert(device.clone(), wrong.repaired);
            }
            self.stuck.insert(device, wrong.stuck);
        }
        repaired
    }
}

/// Restores the sysctls and interface flags that forwarding needs. Returns the number of repairs.
fn restore_settings(cfg: &crate::Config, links: &Links) -> usize {
    let mut restored: Vec<&str> = setup::changed_host_sysctls();
    if !restored.is_empty()
        && let Err(error) = setup::prepare_host()
    {
        warn!(%error, "cannot restore a sysctl");
        restored.clear();
    }

    // On a shared segment, the core port must receive the frames for the virtual MAC addresses.
    let core_flags = if cfg.core.is_routed() { 0 } else { libc::IFF_PROMISC };
    let access = cfg.access_interfaces().map(|name| (name, libc::IFF_NOARP | libc::IFF_PROMISC));
    let ports = access.chain(cfg.core.interfaces().map(|name| (name, core_flags)));
    for (name, flags) in ports {
        if links.restore_settings(name, flags) {
            restored.push(name);
        }
    }

    if !restored.is_empty() {
        warn!(
            event = "TANDEM-SETTINGS-REPAIRED",
            of = restored.join(", "),
            "restored sysctls or interface flags that another program had changed"
        );
    }
    restored.len()
}

/// Returns the first CPU that cannot redirect to all of these interfaces, if there is one.
fn redirect_limit<'a>(
    links: &Links,
    devices: &Devices,
    interfaces: impl Iterator<Item = &'a str>,
) -> Option<u32> {
    interfaces
        .flat_map(|interface| devices.stack(interface))
        .filter_map(|device| links.redirect_limit(device))
        .min()
}

impl Dataplane {
    /// Turns off offloads that have been turned on, restores MTUs, flags, sysctls and IPv6, adapts to the NICs' queues,
    /// and counts the frames that they have missed. Returns the number of devices that were repaired. Call it every few
    /// seconds.
    ///
    /// # Errors
    /// [`DataplaneError`] if the kernel refuses a change.
    pub async fn audit_nics(&self) -> Result<usize, DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(0) };
        // `work` serializes all programming of the kernel. It is released before the calls that may block, so that they
        // do not delay the programming of sessions.
        let working = kernel.work.lock().await;
        let devices = lock(&kernel.devices).clone();
        drop(working);

        let links = Arc::clone(&kernel.links);
        let nics = Arc::clone(&kernel.nics);
        let cfg = kernel.cfg.clone();
        kernel.count_missed(&devices).await;
        // These calls wait while any NIC of the host is being reset, so they run on a thread that may block.
        let audit = tokio::task::spawn_blocking(move || {
            let repaired = lock(&nics).disable_offloads(&links, &devices);
            let restored = lock(&nics).restore_mtus(&cfg, &links) + restore_settings(&cfg, &links);
            (repaired, restored, redirect_limits(&cfg, &links, &devices))
        });
        // The task fails only if it has panicked, or if the runtime is shutting down.
        let Ok((repaired, restored, limits)) = audit.await else { return Ok(0) };
        for (interface, offloads) in &repaired {
            warn!(
                event = "TANDEM-OFFLOAD-REPAIRED",
                interface,
                offloads = offloads.join(", "),
                "turned off offloads that another program had turned on"
            );
        }

        // The number of a NIC's queues decides which CPUs can redirect to it, and so which CPUs should get sessions.
        if kernel.set_redirect_limits(limits) {
            kernel.write_runtime()?;
            self.steer_if_needed();
        }

        // Turning IPv6 off and on again deletes a port's routes, and the kernel names no program for that.
        let _working = kernel.work.lock().await;
        let mut ipv6 = Drift::default();
        kernel.repair_ipv6(&mut ipv6).await?;
        let has_lost_ipv6 = ipv6 != Drift::default();
        if has_lost_ipv6 {
            warn!(
                event = "TANDEM-SETTINGS-REPAIRED",
                of = "IPv6",
                "restored the IPv6 settings and routes of the access ports"
            );
        }
        Ok(repaired.len() + restored + usize::from(has_lost_ipv6))
    }

    /// Returns the offloads of a device that disturb forwarding, and that its driver keeps on.
    #[must_use]
    pub fn stuck_offloads(&self, device: &str) -> Vec<String> {
        let Inner::Kernel(kernel) = &self.inner else { return Vec::new() };
        lock(&kernel.nics).stuck.get(device).cloned().unwrap_or_default()
    }
}

/// Returns the limits up to the core, and down to the access ports.
fn redirect_limits(
    cfg: &crate::Config,
    links: &Links,
    devices: &Devices,
) -> DownAndUp<Option<u32>> {
    DownAndUp {
        up: redirect_limit(links, devices, cfg.core.interfaces()),
        down: redirect_limit(links, devices, cfg.access_interfaces()),
    }
}

impl Kernel {
    pub(super) fn follow_queues(&self, devices: &Devices) {
        self.set_redirect_limits(redirect_limits(&self.cfg, &self.links, devices));
    }

    /// Returns whether the limits have changed.
    fn set_redirect_limits(&self, limits: DownAndUp<Option<u32>>) -> bool {
        let DownAndUp { up: to_core, down: to_access } = limits;
        let is_new = std::mem::replace(&mut *lock(&self.redirect_limits), limits) != limits;
        if is_new {
            info!(to_core, to_access, "CPUs from which native XDP can redirect");
        }
        is_new
    }

    /// Returns the first CPUs that must not redirect up to the core, and down to the access ports. Generic XDP has no
    /// such limit.
    pub(super) fn redirect_limits(&self) -> DownAndUp<Option<u32>> {
        let devices = lock(&self.devices).clone();
        let DownAndUp { up: to_core, down: to_access } = *lock(&self.redirect_limits);
        let attached = &lock(&self.programs).attached;
        let mut cores = self.cfg.core.interfaces().filter_map(|name| devices.interfaces.get(name));
        // A limit matters only if the port that redirects, on the opposite side, has native XDP.
        let is_access_native = devices.ingress.keys().any(|index| attached.is_native(*index));
        let is_core_native = cores.any(|index| attached.is_native(*index));
        DownAndUp {
            up: if is_access_native { to_core } else { None },
            down: if is_core_native { to_access } else { None },
        }
    }

    /// Passes the modes and limits of the ports to the programs.
    pub(super) fn write_runtime(&self) -> Result<(), DataplaneError> {
        let devices = lock(&self.devices).clone();
        // The programs take `u16::MAX` for no limit.
        let DownAndUp { up: cpus_to_core, down: cpus_to_access } = self
            .redirect_limits()
            .map(|limit| limit.and_then(|n| u16::try_from(n).ok()).unwrap_or(u16::MAX));
        let programs = lock(&self.programs);
        let is_generic = |index: &u32| programs.attached.is_generic(*index);
        let mut cores = self.cfg.core.interfaces().filter_map(|name| devices.interfaces.get(name));
        let flags = [
            (XDP_ATTACHED, true),
            (ACCESS_NATIVE, !devices.ingress.keys().any(is_generic)),
            (CORE_NATIVE, !cores.any(is_generic)),
            (BILLS_ON_XMIT, programs.is_tracing() && self.htb.is_some()),
        ];
        drop(programs);
        let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).sum();
        let value = RuntimeValue { flags, cpus_to_core, cpus_to_access };
        lock(&self.maps).runtime.set(0, &value, 0).map_err(map_error("runtime"))
    }
}
