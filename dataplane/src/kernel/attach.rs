//! Attaches the tc and XDP programs and the shaper to the configured interfaces.

use crate::config::{Config, Shaper};
use crate::ebpf::loader::Programs;
use crate::error::DataplaneError;
use crate::fast_path::ports::{FastPathPorts, supports_redirect};
use crate::interfaces::devices::Devices;
use crate::interfaces::settings::Link;
use crate::interfaces::setup::{self, Links};
use crate::qos::Htb;
use aya::programs::TcAttachType;
use std::collections::BTreeSet;

/// Returns the tc programs of a configuration: interface, program, direction.
pub(crate) fn attachments(cfg: &Config) -> Vec<(&str, &'static str, TcAttachType)> {
    let both = |interface, egress, ingress| {
        [(interface, egress, TcAttachType::Egress), (interface, ingress, TcAttachType::Ingress)]
    };
    let access = cfg.access_interfaces().map(|name| both(name, "access_egress", "access_ingress"));
    let core = cfg.core.iter().map(|c| both(&**c, "core_egress", "core_ingress"));
    access.chain(core).flatten().collect()
}

/// Attaches the tc programs to the named interfaces and configures those interfaces.
pub(crate) fn attach_tc_programs(
    cfg: &Config,
    programs: &mut Programs,
    links: &Links,
    present: &[Link],
    devices: &Devices,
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
    if let Some(core) = cfg.core.as_ref().filter(|core| names.contains(*core)) {
        links.prepare_core(core)?;
    }
    links.prepare_lower_devices(devices, present);
    Ok(())
}

/// Attaches the XDP programs and returns the ports that are eligible for the fast path.
pub(crate) fn attach_xdp_programs(
    cfg: &Config,
    programs: &mut Programs,
    devices: &Devices,
) -> Result<FastPathPorts, DataplaneError> {
    let core = cfg.core.as_deref().filter(|_| cfg.fast);
    let attached = programs.attach_xdp_programs(devices, core, cfg.xdp, supports_redirect)?;
    let fast_ports = FastPathPorts::of(devices, core, attached, supports_redirect);
    tracing::info!(up = ?fast_ports.up, down = ?fast_ports.down.keys(), "fast path ports");
    Ok(fast_ports)
}

pub(crate) async fn open_shaper(cfg: &Config) -> Result<Option<Htb>, DataplaneError> {
    let interfaces: Vec<&str> = cfg.access_interfaces().chain(cfg.core.as_deref()).collect();
    match cfg.shaper {
        Shaper::Htb | Shaper::Cake(_) => Htb::open(&interfaces, cfg.shaper).await.map(Some),
        Shaper::Policer => Htb::remove(&interfaces).await.map(|()| None),
    }
}
