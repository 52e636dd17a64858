//! The XDP mode and the limits of the NICs below the named interfaces. Only reads them.

use super::{SelftestError, thousands};
use dataplane::DataplaneError;
use dataplane::nic::{self, Nic};
use serde::Serialize;
use std::fmt;

/// One NIC below a named interface.
#[derive(Debug, Serialize)]
pub(super) struct NicReport {
    /// The named interface: the NIC itself, or a bond or VLAN device above it.
    interface: String,
    /// Link speed in Mbit/s, if the driver reports one.
    speed_mbps: Option<u64>,
    #[serde(flatten)]
    nic: Nic,
}

/// Describes the NICs below these interfaces of this thread's namespace.
pub(super) fn describe(interfaces: &[String]) -> anyhow::Result<Vec<NicReport>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut reports = Vec::new();
    for name in interfaces {
        let nics = match runtime.block_on(nic::describe(name)) {
            Ok(nics) => nics,
            Err(DataplaneError::InterfaceMissing { name }) => {
                Err(SelftestError::NoInterface { name })?
            }
            Err(source) => Err(SelftestError::Interface { name: name.clone(), source })?,
        };
        for nic in nics {
            // Without a link, the file is unreadable or holds -1.
            let speed = std::fs::read_to_string(format!("/sys/class/net/{}/speed", nic.name));
            let speed_mbps = speed.ok().and_then(|speed| speed.trim().parse().ok());
            reports.push(NicReport { interface: name.clone(), speed_mbps, nic });
        }
    }
    Ok(reports)
}

impl fmt::Display for NicReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { interface, speed_mbps, nic } = self;
        let Nic { name, mtu, mode, reason, redirecting_cpus, .. } = nic;
        write!(f, "NIC {name}")?;
        if name != interface {
            write!(f, ", below {interface}")?;
        }
        write!(f, ": {}, MTU {mtu}", nic.driver.as_deref().unwrap_or("virtual device"))?;
        if let Some(speed) = speed_mbps {
            write!(f, ", {} Mbit/s", thousands(*speed))?;
        }
        let state = if nic.is_attached { "attached" } else { "expected" };
        write!(f, "\n  XDP mode         {mode} ({state}): {reason}")?;
        if let Some(queues) = nic.queues {
            write!(f, "\n  transmit queues  {queues}")?;
        }
        write!(f, "\n  usable CPUs      {redirecting_cpus}")?;
        if !nic.offloads_on.is_empty() {
            write!(f, "\n  offloads         bngd turns these off: {}", nic.offloads_on.join(", "))?;
        }
        for remark in &nic.remarks {
            write!(f, "\n  {remark}")?;
        }
        Ok(())
    }
}
