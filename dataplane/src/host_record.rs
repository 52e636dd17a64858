//! The host record: what was the host's before Tandem changed it, and the release that gives it back.
//!
//! Anything that Tandem *adds* to the kernel carries a mark, such as a route's protocol number, and needs no record
//! (`installed`). What it *changes* is recorded first: sysctls, and the flags, MTU and offloads of the ports.
//!
//! The unprivileged daemon writes the record, and root reads it. So the record supplies only values, never a path.

mod device;
mod installed;
mod learned;
mod sysctls;

pub use learned::{ForeignConfig, foreign_config, leased_addresses};

use crate::config::Config;
use crate::ebpf::loader;
use crate::error::DataplaneError;
use crate::interfaces::settings::{Interfaces, Link};
use crate::interfaces::setup::Links;
use device::{DeviceRecord, Role};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::{fs, io};
use sysctls::Sysctls;

/// The record's name in the data directory.
const FILE: &str = "host.json";

/// The host's settings from before Tandem changed them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostRecord {
    /// The host's own addresses on the core port, also those that it has lost for now.
    pub core_addresses: BTreeMap<Ipv4Addr, AddressOrigin>,
    /// The kernel's settings. `None` until the data plane is first opened.
    pub settings: Option<KernelSettings>,
}

/// How the host got an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AddressOrigin {
    /// From its network configuration.
    Static,
    /// From a DHCP server.
    Leased,
}

impl HostRecord {
    /// Reads the record. A node that has none, or a damaged one, starts with an empty record.
    #[must_use]
    pub fn load(data_dir: &Path) -> Self {
        let bytes = fs::read(data_dir.join(FILE)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    /// Changes the stored record.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn change(data_dir: &Path, change: impl FnOnce(&mut Self)) -> io::Result<()> {
        // The addresses and the settings are changed by different tasks.
        static CHANGING: std::sync::Mutex<()> = std::sync::Mutex::new(());
        let _changing = crate::sys::mutex::lock(&CHANGING);
        let old = Self::load(data_dir);
        let mut new = old.clone();
        change(&mut new);
        if new == old {
            return Ok(());
        }
        let path = data_dir.join(FILE);
        let temporary = path.with_extension("new");
        fs::write(&temporary, serde_json::to_vec_pretty(&new)?)?;
        fs::rename(temporary, path)
    }
}

/// The kernel's settings before the data plane changed them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KernelSettings {
    history: History,
    sysctls: Sysctls,
    loopback_addresses: BTreeSet<IpAddr>,
    devices: BTreeMap<String, DeviceRecord>,
}

/// Whether the settings were read before the data plane changed them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum History {
    Known,
    /// A release without a record had changed them. The kernel's defaults stand in for the most important ones.
    Lost,
}

/// Returns whether the data plane has been opened since the last boot or complete release. Both remove its pin directory.
fn is_in_kernel(cfg: &Config) -> bool {
    cfg.pin_dir.exists()
}

/// Returns the devices that the data plane changes, each with its role.
fn used_devices<'a>(cfg: &Config, links: &'a [Link]) -> BTreeMap<&'a str, Role> {
    let mut used = BTreeMap::new();
    for link in links {
        let role = if cfg.core.has(&link.name) {
            Role::Core
        } else if cfg.access_interfaces().any(|name| name == link.name) {
            Role::Access
        } else {
            continue;
        };
        for below in link.with_lower_devices(links) {
            used.entry(below.name.as_str()).or_insert(Role::BelowPort);
        }
        used.insert(link.name.as_str(), role);
    }
    used
}

impl KernelSettings {
    /// Reads the settings of the host and of the configured ports.
    fn read(cfg: &Config, history: History, control: &Links, links: &[Link]) -> Self {
        let mut loopback_addresses = BTreeSet::new();
        if history == History::Known
            && let Some(loopback) = links.iter().find(|link| link.name == "lo")
        {
            loopback_addresses.extend(loopback.addresses.keys().map(ipnet::IpNet::addr));
        }
        let mut devices = BTreeMap::new();
        for (name, role) in used_devices(cfg, links) {
            devices.insert(name.to_owned(), DeviceRecord::read(control, name, role, history));
        }
        Self { history, sysctls: sysctls::read_host(links, history), loopback_addresses, devices }
    }

    /// Returns the settings to record before the data plane opens. Gives back the devices of `recorded` that are no
    /// longer ports.
    ///
    /// # Errors
    /// [`DataplaneError`] if the interfaces cannot be listed.
    pub async fn before_open(cfg: &Config, recorded: Option<Self>) -> Result<Self, DataplaneError> {
        let control = Links::open()?;
        let links = Interfaces::open()?.list().await?;
        // After a boot the kernel has the host's settings again, which may differ from the last boot's.
        if !is_in_kernel(cfg) {
            return Ok(Self::read(cfg, History::Known, &control, &links));
        }
        let Some(mut settings) = recorded else {
            return Ok(Self::read(cfg, History::Lost, &control, &links));
        };

        let used = used_devices(cfg, &links);
        for link in &links {
            let role = used.get(link.name.as_str()).copied();
            // A former port that now carries a port must stay up, and keep its MTU.
            if let Some(device) = settings.devices.get(&link.name)
                && role != Some(device.role)
                && role != Some(Role::BelowPort)
            {
                let detached = installed::remove_from_port(&link.name).await;
                if let Err(error) = detached.and(device.restore(&control, link, &links)) {
                    tracing::warn!(interface = link.name, %error, "cannot give a former port back to the host");
                }
                settings.devices.remove(&link.name);
            }
            if let Some(role) = role
                && !settings.devices.contains_key(&link.name)
            {
                let device = DeviceRecord::read(&control, &link.name, role, History::Known);
                settings.devices.insert(link.name.clone(), device);
            }
        }
        Ok(settings)
    }
}

/// The result of a [`release`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Released {
    /// The kernel is as it was before.
    AsBefore,
    /// Forwarding is off. Some sysctls, and the ports' MTU and offloads, stay until the next boot.
    WithoutRecord,
}

/// Removes all that Tandem has added to this network namespace, and restores the `recorded` settings. The data plane
/// must be closed.
///
/// # Errors
/// The first failure, after all steps were attempted.
pub async fn release(
    cfg: &Config,
    recorded: Option<KernelSettings>,
) -> Result<Released, DataplaneError> {
    let control = Links::open()?;
    let links = Interfaces::open()?.list().await?;
    // A record from an earlier boot says nothing about this one, in which the data plane has changed no setting.
    if !is_in_kernel(cfg) {
        installed::remove_devices().await?;
        return Ok(Released::AsBefore);
    }
    let settings =
        recorded.unwrap_or_else(|| KernelSettings::read(cfg, History::Lost, &control, &links));

    // Forwarding ends first, so that the host is never a router without its filters.
    let mut results = vec![sysctls::restore_host(&settings.sysctls, &links)];
    results.push(installed::remove_routing(cfg, &settings.loopback_addresses).await);
    results.push(installed::remove_filters(cfg, &links).await);
    for link in &links {
        if let Some(device) = settings.devices.get(&link.name) {
            results.push(device.restore(&control, link, &links));
        }
    }
    // A port that was added later was recorded with the data plane's host-wide values.
    results.push(sysctls::restore_host(&settings.sysctls, &links));
    results.push(installed::remove_devices().await);
    results.into_iter().collect::<Result<(), _>>()?;
    // The directory goes last, so that the next release repeats all steps after a failure.
    loader::remove_pins(&cfg.pin_dir)
        .map_err(|source| DataplaneError::BpfFs { path: cfg.pin_dir.clone(), source })?;
    Ok(match settings.history {
        History::Known => Released::AsBefore,
        History::Lost => Released::WithoutRecord,
    })
}
