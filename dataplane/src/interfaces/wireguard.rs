//! WireGuard devices. Uses the kernel module and falls back to `wireguard-go`, as `wg-quick` does.

use crate::error::DataplaneError;
use crate::sys::tool::{IP, Tool};
use ipnet::IpNet;
use model::Secret;
use nix::net::if_::if_nametoindex;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::fmt::Write as _;

const WG: Tool = Tool { program: "wg", package: "wireguard-tools" };
const IN_USERSPACE: Tool = Tool { program: "wireguard-go", package: "wireguard-go" };
/// Link group that tags our devices, including those of a previous process.
pub(crate) const GROUP: &str = "182";
/// Firewall mark of packets that our devices send. It does not overlap the subscriber mark signature.
pub const MARK: u32 = 0x182;

/// The desired state of a WireGuard device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Device {
    /// Interface name.
    pub name: String,
    /// MTU in bytes.
    pub mtu: u16,
    /// Interface addresses, in order.
    pub addresses: Vec<IpNet>,
    /// Additional networks routed through it.
    pub routes: BTreeSet<IpNet>,
    /// Keys, port, [`MARK`] and peers, as wg(8) reads them.
    pub settings: Secret,
}

/// Checks that the WireGuard tools are installed.
///
/// # Errors
/// [`DataplaneError::ToolMissing`].
pub async fn check() -> Result<(), DataplaneError> {
    WG.run(&["--version"], "").await.map(drop)
}

/// A link in the output of `ip -json address`. Links that do not match the filter are empty objects.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Listed {
    ifname: String,
    addr_info: Vec<Address>,
}

#[derive(Deserialize)]
struct Address {
    local: std::net::IpAddr,
    prefixlen: u8,
}

async fn listed() -> Result<Vec<Listed>, DataplaneError> {
    let text = IP.run(&["-json", "address", "show", "group", GROUP], "").await?;
    let all: Vec<Listed> = serde_json::from_str(&text).unwrap_or_default();
    Ok(all.into_iter().filter(|link| link.ifname.starts_with("wg")).collect())
}

/// Deletes our devices except those with these names.
///
/// # Errors
/// If `ip` is missing or fails.
pub async fn keep_only(names: &[&str]) -> Result<(), DataplaneError> {
    for link in listed().await?.iter().filter(|link| !names.contains(&link.ifname.as_str())) {
        IP.run(&["link", "delete", &link.ifname], "").await?;
    }
    Ok(())
}

/// Assigns the VPN endpoint address to the loopback interface, for tunnels without a device. `None` removes it.
///
/// # Errors
/// If `ip` is missing or fails.
pub async fn set_endpoint_address(
    address: Option<std::net::Ipv4Addr>,
) -> Result<(), DataplaneError> {
    const OURS: &str = "dev lo label lo:vpn";
    let existing = IP.run(&["-oneline", "-batch", "-"], &format!("address show {OURS}\n")).await?;
    let lines = match address {
        Some(address) if existing.contains(&format!(" {address}/")) => return Ok(()),
        Some(address) => format!("address flush {OURS}\naddress replace {address}/32 {OURS}\n"),
        None if existing.trim().is_empty() => return Ok(()),
        None => format!("address flush {OURS}\n"),
    };
    IP.run(&["-4", "-batch", "-"], &lines).await.map(drop)
}

/// Returns the output of `wg show DEVICE dump`, which includes private keys.
///
/// # Errors
/// If `wg` is missing or fails.
pub async fn dump(name: &str) -> Result<Secret, DataplaneError> {
    WG.run(&["show", name, "dump"], "").await.map(Secret::new)
}

impl Device {
    /// Whether an interface with this name exists.
    #[must_use]
    pub fn exists(&self) -> bool {
        if_nametoindex(self.name.as_str()).is_ok()
    }

    async fn create(&self) -> Result<(), DataplaneError> {
        let name = self.name.as_str();
        if self.exists() {
            let detail = format!("another program owns an interface named {name}");
            return Err(DataplaneError::Tool { program: IP.program, detail });
        }
        if let Err(refused) = IP.run(&["link", "add", name, "type", "wireguard"], "").await {
            // The kernel may lack the module. If `wireguard-go` is missing too, report the kernel's error.
            match IN_USERSPACE.run(&[name], "").await {
                Err(DataplaneError::ToolMissing { .. }) => return Err(refused),
                made => made?,
            };
        }
        IP.run(&["link", "set", name, "group", GROUP], "").await.map(drop)
    }

    /// Creates or updates the device. Unchanged peers keep their sessions.
    ///
    /// # Errors
    /// If `ip`, `wg` or `wireguard-go` fails.
    pub async fn put(&self) -> Result<(), DataplaneError> {
        let Self { name, mtu, addresses, routes, settings } = self;
        let existing = listed().await?.into_iter().find(|link| link.ifname == *name);
        if existing.is_none() {
            self.create().await?;
        }
        WG.run(&["syncconf", name, "/dev/stdin"], settings.expose()).await?;

        let mut lines = format!("link set {name} mtu {mtu} up\n");
        let had = existing.into_iter().flat_map(|link| link.addr_info);
        let had = had.filter_map(|address| IpNet::new(address.local, address.prefixlen).ok());
        for address in had.filter(|address| !addresses.contains(address)) {
            let _ = writeln!(lines, "address delete {address} dev {name}");
        }
        for address in addresses {
            let _ = writeln!(lines, "address replace {address} dev {name}");
        }
        IP.run(&["-batch", "-"], &lines).await?;

        for version in ["-4", "-6"] {
            IP.run(&[version, "route", "flush", "dev", name, "proto", "static"], "").await?;
        }
        // Use `add`, not `replace`, so that a conflicting route of other software stays and causes an error.
        let lines: String =
            routes.iter().map(|net| format!("route add {net} dev {name} proto static\n")).collect();
        IP.run(&["-batch", "-"], &lines).await.map(drop)
    }
}
