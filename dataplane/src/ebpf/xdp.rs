//! Attaches the XDP programs, each in the best mode that its port allows.
//!
//! *Access* ports face the subscribers, and *core* ports the rest of the network. The core is either one port on a
//! shared segment, or *routed*: point-to-point links to routers. The *fast path* redirects packets from one side to the
//! other in XDP.

use super::link::detach;
use super::loader::{Programs, load_error, program};
use crate::config::XdpMode;
use crate::config::core::Core;
use crate::error::{DataplaneError, chain};
use crate::fast_path::ports::{Attached, XdpAttachment};
use crate::interfaces::devices::Devices;
use aya::programs::Xdp;
use aya::programs::links::{FdLink, PinnedLink};
use aya::programs::xdp::{XdpLink, XdpMode as AyaXdpMode};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};
use tracing::{info, warn};

/// XDP modes as they appear in pin names.
const XDP_MODES: [&str; 2] = [NATIVE, GENERIC];
const NATIVE: &str = "native";
const GENERIC: &str = "generic";

/// The kind of port that a program is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Side {
    Access,
    Core,
}

/// A variant of an XDP program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct XdpProgram {
    pub(super) side: Side,
    /// Whether it takes frames of several buffers, which a large MTU needs in native mode. In generic mode it must not:
    /// Linux 6.12 then copies a frame without the length of its MAC header, and a CPUMAP corrupts tagged frames.
    takes_frags: bool,
}

/// The names in the object that belong to a program.
#[derive(Clone, Copy, Debug)]
pub(super) struct Names {
    receiving: &'static str,
    pub(super) steered: &'static str,
    pub(super) queues: &'static str,
}

impl XdpProgram {
    pub(super) const ALL: [Self; 4] = [
        Self { side: Side::Access, takes_frags: true },
        Self { side: Side::Access, takes_frags: false },
        Self { side: Side::Core, takes_frags: true },
        Self { side: Side::Core, takes_frags: false },
    ];

    pub(super) fn names(self) -> Names {
        let [receiving, steered, queues] = match (self.side, self.takes_frags) {
            (Side::Access, true) => ["access_xdp", "access_steered", "access_queues"],
            (Side::Access, false) => {
                ["access_xdp_linear", "access_steered_linear", "access_queues_linear"]
            }
            (Side::Core, true) => ["core_xdp", "core_steered", "core_queues"],
            (Side::Core, false) => ["core_xdp_linear", "core_steered_linear", "core_queues_linear"],
        };
        Names { receiving, steered, queues }
    }
}

impl Programs {
    /// Returns an XDP program, and loads it at the first call.
    pub(super) fn xdp(&mut self, name: &str) -> Result<&mut Xdp, DataplaneError> {
        let xdp: &mut Xdp = program(&mut self.ebpf, name)?;
        if xdp.fd().is_err() {
            xdp.load().map_err(|e| load_error(&e))?;
        }
        Ok(xdp)
    }

    /// Returns the program for a device in this mode, as the only variant that the device uses.
    fn xdp_for(&mut self, side: Side, index: u32, mode: &str) -> Result<&mut Xdp, DataplaneError> {
        let takes_frags = mode == NATIVE && !self.single_buffer.contains(&index);
        let program = XdpProgram { side, takes_frags };
        self.used.insert(index, program);
        self.xdp(program.names().receiving)
    }

    /// Attaches an XDP program, or atomically replaces the one from a previous process, and returns the mode. The link
    /// is pinned so that it outlives the process.
    fn attach_xdp(
        &mut self,
        side: Side,
        interface: &str,
        index: u32,
        mode: XdpMode,
    ) -> Result<&'static str, DataplaneError> {
        let pins = self.pins.clone();
        let tries: &[(&'static str, AyaXdpMode)] = match mode {
            XdpMode::Auto => &[("native", AyaXdpMode::Driver), ("generic", AyaXdpMode::Skb)],
            XdpMode::Native => &[("native", AyaXdpMode::Driver)],
            XdpMode::Generic => &[("generic", AyaXdpMode::Skb)],
        };

        // Replacing the program of an existing link leaves no gap in forwarding, so it comes before a better mode.
        for (name, _) in tries {
            let pin = pin_path(&pins, name, index);
            if pin.exists() && replace_xdp(self.xdp_for(side, index, name)?, &pin) {
                return Ok(name);
            }
        }

        for name in XDP_MODES {
            // There may be a link of another mode, or one left by a deleted interface.
            let _ = detach(&pin_path(&pins, name, index));
        }

        // `Auto` goes on to generic mode if the driver refuses the program. Only the last error is reported.
        let mut failed = None;
        for &(name, mode) in tries {
            let xdp = self.xdp_for(side, index, name)?;
            match xdp.attach(index, mode) {
                Ok(id) => {
                    pin_xdp(xdp, id, &pin_path(&pins, name, index), interface, name)?;
                    return Ok(name);
                }
                Err(e) => {
                    failed = Some(DataplaneError::Xdp {
                        interface: interface.to_owned(),
                        mode: name,
                        detail: chain(&e),
                    });
                }
            }
        }
        Err(failed.expect("at least one mode was tried"))
    }

    /// Like [`Self::attach_xdp`], and returns why the device has its mode.
    fn attach(
        &mut self,
        side: Side,
        (interface, index): (&str, u32),
        mode: XdpMode,
    ) -> Result<XdpAttachment, DataplaneError> {
        let was_generic = pin_path(&self.pins, GENERIC, index).exists();
        let is_native = self.attach_xdp(side, interface, index, mode)? == NATIVE;
        Ok(match mode {
            _ if is_native => XdpAttachment::Native,
            XdpMode::Generic => XdpAttachment::Configured,
            XdpMode::Auto if was_generic => XdpAttachment::Kept,
            XdpMode::Auto | XdpMode::Native => XdpAttachment::NoNativeMode,
        })
    }

    /// Attaches XDP to the devices that receive subscribers' frames and to these core interfaces, and detaches it from
    /// all others. The devices in `single_buffer` get programs that take no frames of several buffers, because their
    /// drivers would put the headers outside the first buffer, where a program cannot parse them.
    pub(crate) fn attach_xdp_programs(
        &mut self,
        devices: &Devices,
        core: &Core,
        mode: XdpMode,
        single_buffer: BTreeSet<u32>,
    ) -> Result<&Attached, DataplaneError> {
        self.single_buffer = single_buffer;
        self.used.clear();
        let access_devices: Vec<(&str, u32)> =
            devices.ingress.iter().map(|(index, device)| (device.name.as_str(), *index)).collect();
        let core_devices: Vec<(&str, u32)> = core
            .interfaces()
            .filter_map(|name| Some((name, *devices.interfaces.get(name)?)))
            .collect();
        let wanted: BTreeSet<u32> =
            access_devices.iter().chain(&core_devices).map(|(_, index)| *index).collect();

        // Detach first: the kernel rejects XDP on a device whose upper device has it.
        self.detach_unwanted(&wanted)
            .and_then(|()| self.record_mode(mode, &wanted))
            .map_err(|source| DataplaneError::BpfFs { path: self.pins.clone(), source })?;

        let mut attached = Attached::default();
        for &device in &access_devices {
            attached.add(device, self.attach(Side::Access, device, mode)?);
        }
        for &device in &core_devices {
            let (name, _) = device;
            // On a shared segment, core XDP only speeds up downstream traffic, and the tc programs forward without it.
            // So a configured native mode does not bind a core port, which may use generic mode instead.
            let mode = if mode == XdpMode::Native { XdpMode::Auto } else { mode };
            match self.attach(Side::Core, device, mode) {
                Ok(attachment) => attached.add(device, attachment),
                // A routed core cannot work without XDP, and a program that does not load is no fault of the device.
                Err(error) if core.is_routed() || matches!(error, DataplaneError::Load { .. }) => {
                    return Err(error);
                }
                Err(error) => warn!(
                    interface = name, %error,
                    "cannot attach XDP, downstream fast path is off; check `ip link show {name}` for another program"
                ),
            }
        }

        // Many drivers take redirected frames only while they have a native program, so this is known only now. Generic
        // XDP can redirect to any interface, which gains more than native XDP without redirect.
        if mode == XdpMode::Auto {
            // A device that falls back may stop taking frames from the other side, hence the second round.
            for _ in 0..2 {
                if !core_devices.iter().all(|(_, index)| attached.takes_redirects(*index, devices))
                {
                    for &device in &access_devices {
                        self.fall_back(Side::Access, device, &mut attached)?;
                    }
                }
                if !devices.ports.values().all(|index| attached.takes_redirects(*index, devices)) {
                    for &device in &core_devices {
                        self.fall_back(Side::Core, device, &mut attached)?;
                    }
                }
            }
        }

        for (interface, attachment) in attached.modes() {
            info!(
                interface,
                mode = attachment.mode(),
                reason = attachment.reason(),
                "XDP attached"
            );
        }
        self.attached = attached;
        Ok(&self.attached)
    }

    /// Moves a native program to generic mode.
    fn fall_back(
        &mut self,
        side: Side,
        device: (&str, u32),
        attached: &mut Attached,
    ) -> Result<(), DataplaneError> {
        if attached.is_native(device.1) {
            self.attach(side, device, XdpMode::Generic)?;
            attached.add(device, XdpAttachment::NoRedirect);
        }
        Ok(())
    }

    /// Detaches the pinned XDP links of all devices that are not in `wanted`.
    fn detach_unwanted(&self, wanted: &BTreeSet<u32>) -> io::Result<()> {
        for entry in fs::read_dir(&self.pins)? {
            let entry = entry?;
            let name = entry.file_name().into_string().unwrap_or_default();
            let index = name.strip_prefix("xdp_").and_then(|name| name.rsplit('_').next());
            let index = index.and_then(|index| index.parse::<u32>().ok());
            if let Some(index) = index
                && !wanted.contains(&index)
            {
                detach(&entry.path())?;
            }
        }
        Ok(())
    }

    /// Records the configured mode as an empty directory among the pins. If an earlier process had another mode,
    /// detaches its generic programs, which [`Self::attach_xdp`] would otherwise keep.
    fn record_mode(&self, mode: XdpMode, devices: &BTreeSet<u32>) -> io::Result<()> {
        for former in [XdpMode::Auto, XdpMode::Native, XdpMode::Generic] {
            let marker = mode_marker(&self.pins, former);
            if former == mode || !marker.exists() {
                continue;
            }
            if mode != XdpMode::Generic {
                for index in devices {
                    let pin = pin_path(&self.pins, GENERIC, *index);
                    if pin.exists() {
                        detach(&pin)?;
                    }
                }
            }
            fs::remove_dir(marker)?;
        }
        fs::create_dir_all(mode_marker(&self.pins, mode))
    }

    /// Returns how many devices should have XDP but have no pinned link.
    pub(crate) fn missing_xdp(&self, devices: &Devices) -> usize {
        let wanted: BTreeSet<u32> =
            devices.ingress.keys().chain(self.attached.devices()).copied().collect();
        wanted.into_iter().filter(|index| !self.has_pinned_link(*index)).count()
    }

    /// Whether a device has a pinned XDP link, in either mode.
    fn has_pinned_link(&self, index: u32) -> bool {
        XDP_MODES.iter().any(|mode| pin_path(&self.pins, mode, index).exists())
    }
}

/// Returns the directory whose existence records that `mode` is configured.
fn mode_marker(pins: &Path, mode: XdpMode) -> PathBuf {
    pins.join(format!("setting_{mode:?}"))
}

/// Returns the pin path of an XDP link. Uses the ifindex because bpffs rejects the dots in interface names.
fn pin_path(pins: &Path, mode: &str, index: u32) -> PathBuf {
    pins.join(format!("xdp_{mode}_{index}"))
}

/// Atomically replaces the program of the link that is pinned at `path`; returns whether that worked.
fn replace_xdp(xdp: &mut Xdp, path: &Path) -> bool {
    let Ok(pinned) = PinnedLink::from_pin(path) else { return false };
    let link: FdLink = pinned.into();
    let Ok(link) = XdpLink::try_from(link) else { return false };
    match xdp.attach_to_link(link) {
        // The pin keeps the link attached, so the handle may be dropped.
        Ok(id) => xdp.take_link(id).is_ok(),
        Err(_) => false,
    }
}

fn pin_xdp(
    xdp: &mut Xdp,
    id: aya::programs::xdp::XdpLinkId,
    path: &Path,
    interface: &str,
    mode: &'static str,
) -> Result<(), DataplaneError> {
    let failed = |detail| DataplaneError::Xdp { interface: interface.to_owned(), mode, detail };
    let link = xdp.take_link(id).map_err(|e| failed(chain(&e)))?;
    let link = FdLink::try_from(link).map_err(|e| failed(chain(&e)))?;
    link.pin(path).map_err(|e| failed(chain(&e)))?;
    Ok(())
}
