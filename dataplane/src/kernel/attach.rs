//! Attaches the tc and XDP programs and the shaper to the configured interfaces.

use super::Kernel;
use crate::config::core::Core;
use crate::config::{Config, Shaper};
use crate::ebpf::loader::Maps;
use crate::ebpf::loader::Programs;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use crate::fast_path::ports::FastPathPorts;
use crate::interfaces::devices::Devices;
use crate::interfaces::setup::{self, Links};
use crate::qos::{Htb, PortTrees, Trees};
use crate::sys::mutex::lock;
use aya::programs::TcAttachType;
use std::collections::BTreeSet;

/// Returns the tc programs of a configuration: interface, program, direction.
pub(crate) fn attachments(cfg: &Config) -> Vec<(&str, &'static str, TcAttachType)> {
    let mut all = Vec::new();
    for interface in cfg.access_interfaces() {
        all.push((interface, "access_egress", TcAttachType::Egress));
        all.push((interface, "access_ingress", TcAttachType::Ingress));
    }
    for interface in cfg.core.interfaces() {
        all.push((interface, "core_egress", TcAttachType::Egress));
        all.push((interface, "core_ingress", TcAttachType::Ingress));
    }
    all
}

/// Attaches the tc programs to the named interfaces and configures those interfaces.
pub(crate) fn attach_tc_programs(
    cfg: &Config,
    programs: &mut Programs,
    links: &Links,
    names: &BTreeSet<String>,
) -> Result<(), DataplaneError> {
    // Attach egress first, so that no kernel traffic leaves an access port while it is being set up.
    for (interface, program, direction) in attachments(cfg) {
        if names.contains(interface) {
            programs.attach_tc(interface, program, direction)?;
        }
    }
    setup::prepare_host()?;
    for interface in cfg.access_interfaces().filter(|name| names.contains(*name)) {
        links.prepare_access(interface)?;
    }
    for interface in cfg.core.interfaces().filter(|name| names.contains(*name)) {
        links.prepare_core(interface, cfg.core.is_routed())?;
    }
    Ok(())
}

/// Attaches the XDP programs and returns the ports whose packets they can redirect.
fn attach_xdp_programs(
    cfg: &Config,
    programs: &mut Programs,
    links: &Links,
    devices: &Devices,
) -> Result<FastPathPorts, DataplaneError> {
    // Only the fast path and a routed core need XDP on the core interfaces.
    let core = if cfg.fast || cfg.core.is_routed() { &cfg.core } else { &Core::None };
    // A program cannot parse a frame whose headers are not in its first buffer. Where a driver builds such frames, the
    // program must not claim to take frames of several buffers.
    let mut single_buffer = BTreeSet::new();
    for (name, index) in devices.all() {
        if devices.stack(name).any(|device| !links.has_headers_in_first_buffer(device)) {
            single_buffer.insert(*index);
        }
    }
    let attached = programs.attach_xdp_programs(devices, core, cfg.xdp, single_buffer)?;
    let fast_ports = FastPathPorts::of(devices, core, attached, |index| {
        attached.takes_redirects(index, devices)
    });
    tracing::info!(up = ?fast_ports.up, down = ?fast_ports.down.keys(), "ports with XDP redirect");
    Ok(fast_ports)
}

/// Installs the HTB trees that the shaper needs, or removes those that a previous process left.
pub(crate) async fn open_shaper(
    cfg: &Config,
    maps: &mut Maps,
) -> Result<(Option<Htb>, PortTrees), DataplaneError> {
    if cfg.shaper == Shaper::Policer {
        for interface in cfg.interfaces() {
            Trees::remove(interface).await?;
        }
        return Ok((None, PortTrees::new()));
    }
    let (trees, _) = Htb::put_trees(cfg.interfaces(), &PortTrees::new()).await?;
    write_trees(maps, &trees)?;
    Ok((Some(Htb::open(&trees, cfg.shaper).await?), trees))
}

fn write_trees(maps: &mut Maps, trees: &PortTrees) -> Result<(), DataplaneError> {
    trees.iter().try_for_each(|(interface, Trees(count))| {
        let index = Links::index(interface)?;
        maps.htb_trees.insert(&index, &u32::from(*count), 0).map_err(map_error("htb_trees"))
    })
}

impl Kernel {
    /// Attaches the XDP programs, and adapts to the modes that they get.
    pub(super) fn attach_xdp(&self, devices: &Devices) -> Result<(), DataplaneError> {
        let fast_ports =
            attach_xdp_programs(&self.cfg, &mut lock(&self.programs), &self.links, devices)?;
        *lock(&self.fast_ports) = fast_ports;
        // Some drivers change their offloads when they get a program.
        lock(&self.nics).disable_offloads(&self.links, devices);
        self.follow_queues(devices);
        lock(&self.maps).follow_counted_ports(devices)?;
        self.write_runtime()
    }

    /// Installs HTB trees on the interfaces that have lost theirs; returns how many had.
    pub(super) async fn repair_trees(&self) -> Result<u64, DataplaneError> {
        if self.htb.is_none() {
            return Ok(0);
        }
        let known = lock(&self.trees).clone();
        let (trees, missing) = Htb::put_trees(self.interfaces(), &known).await?;
        write_trees(&mut lock(&self.maps), &trees)?;
        *lock(&self.trees) = trees;
        Ok(missing)
    }
}
