//! Finds what Tandem has added to the kernel by its marks, and removes it.
//!
//! Each function attempts all of its steps, and returns the first failure.

use crate::config::{Config, NasAddress};
use crate::ebpf::loader;
use crate::error::DataplaneError;
use crate::interfaces::settings::{Interfaces, Link};
use crate::interfaces::setup::Links;
use crate::interfaces::wireguard;
use crate::qos::Trees;
use crate::routing::hairpin::HOP_MAC;
use crate::routing::host_routes::HostRoutes;
use crate::routing::pools::{GATEWAY_PROTOCOL, Routes};
use crate::routing::static_routes::INTERGROUP_TABLE;
use crate::routing::uplinks;
use crate::sys::rtnl::{failed, ignore_missing};
use crate::sys::tool::{IP, NFT, TC};
use aya::programs::TcAttachType;
use netlink_packet_route::address::{AddressAttribute, AddressMessage};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::Path;

/// The protocol numbers of all routes in `routing`.
const ROUTE_PROTOCOLS: RangeInclusive<u8> = 180..=185;
/// The labels of the services' addresses on the loopback interface.
const SERVICE_LABELS: [&str; 3] = ["lo:proxy", "lo:l2tp", "lo:vpn"];

/// Removes the routes, policy rules, neighbours and loopback addresses. `keep` are the host's own loopback addresses.
pub(super) async fn remove_routing(
    cfg: &Config,
    keep: &BTreeSet<IpAddr>,
) -> Result<(), DataplaneError> {
    let routes = Routes::open().await?;
    let mut results = vec![remove_host_routes(cfg, &routes).await];
    results.push(remove_loopback_addresses(&routes, keep).await);

    let has_ipv6 = Path::new("/proc/sys/net/ipv6").exists();
    let families: &[&str] = if has_ipv6 { &["-4", "-6"] } else { &["-4"] };
    let mut commands = vec![
        format!("rule flush table {INTERGROUP_TABLE}"),
        format!("rule flush protocol {}", u8::from(uplinks::PROTOCOL)),
    ];
    for protocol in ROUTE_PROTOCOLS {
        commands.push(format!("route flush table all proto {protocol}"));
    }
    for &family in families {
        for command in &commands {
            let args = Vec::from_iter([family].into_iter().chain(command.split(' ')));
            results.push(IP.run(&args, "").await.map(drop));
        }
    }
    results.push(remove_neighbours().await);
    results.into_iter().collect()
}

/// Removes the routes to single subscribers. Those inside the pools have the kernel's protocol number.
async fn remove_host_routes(cfg: &Config, routes: &Routes) -> Result<(), DataplaneError> {
    let ports = BTreeSet::from_iter(cfg.access_interfaces().flat_map(Links::index));
    let mut installed = routes.list_host_routes().await?;
    installed.retain(|_, route| ports.contains(&route.interface));
    routes.change_host_routes(&installed, &HostRoutes::new()).await
}

fn is_marked(attribute: &AddressAttribute) -> bool {
    if let AddressAttribute::Label(label) = attribute {
        return SERVICE_LABELS.contains(&label.as_str());
    }
    *attribute == AddressAttribute::Protocol(GATEWAY_PROTOCOL)
}

fn is_among(message: &AddressMessage, addresses: &BTreeSet<IpAddr>) -> bool {
    addresses.iter().any(|one| message.attributes.contains(&AddressAttribute::Address(*one)))
}

async fn remove_loopback_addresses(
    routes: &Routes,
    keep: &BTreeSet<IpAddr>,
) -> Result<(), DataplaneError> {
    let error = |e| failed("remove the gateway addresses".to_owned(), &e);
    let unmarked = BTreeSet::from([NasAddress::LOCAL.into()]);
    let mut result = Ok(());
    for message in routes.loopback_addresses().await? {
        let is_ours = message.attributes.iter().any(is_marked) || is_among(&message, &unmarked);
        if is_ours && !is_among(&message, keep) {
            let deleted = routes.handle.address().del(message).execute().await;
            result = result.and(ignore_missing(deleted));
        }
    }
    result.map_err(error)
}

/// Removes the next hops of the hairpin and discard routes.
async fn remove_neighbours() -> Result<(), DataplaneError> {
    #[derive(Deserialize)]
    struct Neighbour {
        dst: String,
        dev: String,
        lladdr: Option<String>,
    }
    let listed = IP.run(&["-json", "neighbour", "show", "nud", "permanent"], "").await?;
    let neighbours: Vec<Neighbour> = serde_json::from_str(&listed).unwrap_or_default();
    let ours = Some(model::MacAddr(HOP_MAC).to_string());
    for Neighbour { dst, dev, lladdr } in &neighbours {
        if *lladdr == ours {
            IP.run(&["neighbour", "delete", dst, "dev", dev], "").await?;
        }
    }
    Ok(())
}

/// Removes the tc programs and the shaper from an interface that has the programs.
pub(super) async fn remove_from_port(name: &str) -> Result<(), DataplaneError> {
    let had_egress = loader::detach_tc(name, TcAttachType::Egress);
    let had_ingress = loader::detach_tc(name, TcAttachType::Ingress);
    if !had_egress && !had_ingress {
        return Ok(());
    }
    Trees::remove(name).await?;
    // Another program's filters need the qdisc too.
    for hook in ["ingress", "egress"] {
        if !TC.run(&["filter", "show", "dev", name, hook], "").await?.trim().is_empty() {
            return Ok(());
        }
    }
    TC.run(&["qdisc", "del", "dev", name, "clsact"], "").await.map(drop)
}

/// Removes the tc and XDP programs, the shaper and the nftables tables.
pub(super) async fn remove_filters(cfg: &Config, links: &[Link]) -> Result<(), DataplaneError> {
    let mut results = Vec::new();
    for link in links {
        results.push(remove_from_port(&link.name).await);
        // A release that failed may have detached the programs, and left the shaper.
        if cfg.access_interfaces().any(|name| name == link.name) {
            results.push(Trees::remove(&link.name).await);
        }
    }
    // Removing the last pin of an XDP link detaches it.
    results.push(
        empty_pin_dir(&cfg.pin_dir)
            .map_err(|source| DataplaneError::BpfFs { path: cfg.pin_dir.clone(), source }),
    );
    results.push(remove_tables().await);
    results.into_iter().collect()
}

/// Removes the pins, but not their directory, which shows that the release is not complete.
fn empty_pin_dir(pin_dir: &Path) -> std::io::Result<()> {
    for layout in std::fs::read_dir(pin_dir)? {
        loader::remove_pins(&layout?.path())?;
    }
    Ok(())
}

async fn remove_tables() -> Result<(), DataplaneError> {
    let mut script = String::new();
    for table in NFT.run(&["list", "tables"], "").await?.lines() {
        if table.starts_with("table inet tandem_") {
            script += &format!("delete {table}\n");
        }
    }
    NFT.run(&["-f", "-"], &script).await.map(drop)
}

/// Removes the devices of WireGuard and L2TP, and the VLAN devices and addresses of the cluster configuration.
pub(super) async fn remove_devices() -> Result<(), DataplaneError> {
    let tunnels = wireguard::keep_only(&[]).await;
    crate::tunnel_device::remove().await?;
    let report = Interfaces::open()?.set(&[]).await?;
    if let Some((name, detail)) = report.refused.into_iter().next() {
        return Err(DataplaneError::Netlink { action: format!("give {name} back"), detail });
    }
    tunnels
}
