//! Devices of WireGuard: the kernel's, or where it has none those of `wireguard-go`, as `wg-quick` does it.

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
/// The group of links that tells ours from others, also those of a former process.
const GROUP: &str = "182";
/// The mark of what our devices send; it has none of the bits that mark packets of subscribers.
pub const MARK: u32 = 0x182;

/// A device as it is to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Device {
    /// Its name.
    pub name: String,
    /// Largest packet, in octets.
    pub mtu: u16,
    /// Its addresses, in their order.
    pub addresses: Vec<IpNet>,
    /// Further networks that are reached through it.
    pub routes: BTreeSet<IpNet>,
    /// Keys, port, [`MARK`] and peers, as wg(8) reads them.
    pub settings: Secret,
}

/// Asks whether the tools are there.
///
/// # Errors
/// [`DataplaneError::ToolMissing`].
pub async fn check() -> Result<(), DataplaneError> {
    WG.run(&["--version"], "").await.map(drop)
}

/// A link as `ip -json address` lists it; one that does not fit the question is empty.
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

/// Removes our devices but those with these names.
///
/// # Errors
/// What `ip` says.
pub async fn keep_only(names: &[&str]) -> Result<(), DataplaneError> {
    for link in listed().await?.iter().filter(|link| !names.contains(&link.ifname.as_str())) {
        IP.run(&["link", "delete", &link.ifname], "").await?;
    }
    Ok(())
}

/// Makes the address that peers dial the machine's own, for tunnels without a device; `None` takes it away.
///
/// # Errors
/// What `ip` says.
pub async fn answer_at(address: Option<std::net::Ipv4Addr>) -> Result<(), DataplaneError> {
    const OURS: &str = "dev lo label lo:vpn";
    let there = IP.run(&["-oneline", "-batch", "-"], &format!("address show {OURS}\n")).await?;
    let lines = match address {
        Some(address) if there.contains(&format!(" {address}/")) => return Ok(()),
        Some(address) => format!("address flush {OURS}\naddress replace {address}/32 {OURS}\n"),
        None if there.trim().is_empty() => return Ok(()),
        None => format!("address flush {OURS}\n"),
    };
    IP.run(&["-4", "-batch", "-"], &lines).await.map(drop)
}

/// What WireGuard knows of a device and its peers, as `wg show DEVICE dump` prints it: with its secrets.
///
/// # Errors
/// What `wg` says.
pub async fn dump(name: &str) -> Result<Secret, DataplaneError> {
    WG.run(&["show", name, "dump"], "").await.map(Secret::new)
}

impl Device {
    /// Whether the machine has a link of its name.
    #[must_use]
    pub fn exists(&self) -> bool {
        if_nametoindex(self.name.as_str()).is_ok()
    }

    async fn make(&self) -> Result<(), DataplaneError> {
        let name = self.name.as_str();
        if self.exists() {
            let detail = format!("another program has a link called {name}");
            return Err(DataplaneError::Tool { program: IP.program, detail });
        }
        if let Err(refused) = IP.run(&["link", "add", name, "type", "wireguard"], "").await {
            match IN_USERSPACE.run(&[name], "").await {
                Err(DataplaneError::ToolMissing { .. }) => return Err(refused),
                made => made?,
            };
        }
        IP.run(&["link", "set", name, "group", GROUP], "").await.map(drop)
    }

    /// Makes it, or changes the one that is there; peers that stay keep their sessions.
    ///
    /// # Errors
    /// What the tools say.
    pub async fn put(&self) -> Result<(), DataplaneError> {
        let Self { name, mtu, addresses, routes, settings } = self;
        let there = listed().await?.into_iter().find(|link| link.ifname == *name);
        if there.is_none() {
            self.make().await?;
        }
        WG.run(&["syncconf", name, "/dev/stdin"], settings.expose()).await?;
        let mut lines = format!("link set {name} mtu {mtu} up\n");
        let had = there.into_iter().flat_map(|link| link.addr_info);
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
        // Not `replace`: a route of somebody else's stays, and this is told.
        let lines: String =
            routes.iter().map(|net| format!("route add {net} dev {name} proto static\n")).collect();
        IP.run(&["-batch", "-"], &lines).await.map(drop)
    }
}
