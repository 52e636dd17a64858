//! This node's network interfaces in API form, for clients and for other nodes.

use crate::errors::internal;
use api::ApiError;
use api::types::config::NodeConfig;
use api::types::interface::{InterfaceDetail, InterfaceDetailList, XdpStatus};
use api::types::network::Interface;
use context::NodeContext;
use context::node_config::{AccessConfig, Config};
use dataplane::host::{self, HostLink};
use model::Ipv4Net;
use std::net::Ipv4Addr;

/// Converts a link to API form. `own` is the node's `bngd.toml` and `settings` its section of the cluster
/// configuration.
pub fn to_info(link: HostLink, own: &Config, settings: &NodeConfig) -> Interface {
    let plane = own.dataplane.as_ref();
    let access = plane.iter().flat_map(|p| &p.access).filter(|a| a.interface == link.name);
    let access: Vec<&AccessConfig> = access.collect();
    let is_core = own.core().has(&link.name);
    let label = settings.interfaces.get(&link.name).map(|config| config.role).unwrap_or_default();
    let ipv4 = link.addresses.iter().find(|address| !address.contains(':')).cloned();
    let ipv6 = link.addresses.iter().find(|address| address.contains(':')).cloned();
    let groups: Vec<&str> = access.iter().map(|a| &*a.group).collect();

    Interface {
        // The use of the interface in `bngd.toml` takes precedence over its label in the cluster configuration.
        role: match (access.first(), is_core) {
            (Some(_), _) => "access",
            (None, true) => "core",
            (None, false) => label.as_str(),
        }
        .to_owned(),
        port: access.first().map(|a| a.port),
        group: if groups.is_empty() { None } else { Some(groups.join(", ")) },
        status: match (link.enabled, link.carrier) {
            (true, true) => "up",
            (true, false) => "down",
            (false, _) => "disabled",
        }
        .to_owned(),
        ipv4,
        ipv6,
        index: link.index,
        name: link.name,
        mac: link.mac,
        mtu: link.mtu,
        addresses: link.addresses,
        bytes_in: link.traffic.bytes_in,
        bytes_out: link.traffic.bytes_out,
        packets_in: link.traffic.packets_in,
        packets_out: link.traffic.packets_out,
        errors_in: link.traffic.errors_in,
        errors_out: link.traffic.errors_out,
    }
}

fn netmask(address: &str) -> Option<String> {
    let prefix_len = address.split_once('/')?.1.parse().ok()?;
    Ipv4Net::around(Ipv4Addr::BROADCAST, prefix_len).map(|mask| mask.address().to_string())
}

fn xdp_status(context: &NodeContext, interface: &Interface) -> Option<XdpStatus> {
    let plane = context.dataplane.as_ref()?;
    let attachment = plane.xdp_attachment(&interface.name)?;
    // The number of CPUs across which sessions are spread is not reported for the core interface.
    let cpus = if interface.role == "core" { None } else { plane.steered_cpus() };
    let mut reason = attachment.reason().to_owned();
    let stuck = plane.stuck_offloads(&interface.name);
    if !stuck.is_empty() {
        reason += &format!("; the driver keeps {} on", stuck.join(", "));
    }
    Some(XdpStatus { mode: attachment.mode().to_owned(), reason, cpus })
}

/// Returns this host's interfaces.
///
/// # Errors
/// [`ApiError::Internal`] if the kernel query fails.
pub async fn interface_details(
    context: &NodeContext,
    state: &raft_store::State,
) -> Result<InterfaceDetailList, ApiError> {
    let own: &Config = &context.config;
    let links = host::links().await;
    let routes = host::routes().await;
    let links = links.map_err(internal)?;
    let routes = routes.map_err(internal)?;
    let settings = context::settings::settings(state).nodes.remove(&own.name).unwrap_or_default();

    let mut interfaces = Vec::new();
    for link in links {
        let default = routes.iter().find(|route| {
            route.destination == "default" && route.interface.as_ref() == Some(&link.name)
        });
        let gateway = default.and_then(|route| route.gateway).map(|gateway| gateway.to_string());
        let vlan = link.vlan.clone();
        let dynamic = link.dynamic;
        let interface = to_info(link, own, &settings);
        let config = settings.interfaces.get(&interface.name);
        interfaces.push(InterfaceDetail {
            netmask: interface.ipv4.as_deref().and_then(netmask),
            ipv4_mode: match (&interface.ipv4, dynamic) {
                (None, _) => "none",
                (Some(_), true) => "dhcp",
                (Some(_), false) => "static",
            }
            .to_owned(),
            gateway,
            is_vlan: vlan.is_some(),
            vlan_id: vlan.as_ref().map(|vlan| vlan.id),
            vlan_parent: vlan.map(|vlan| vlan.parent),
            description: config.map(|config| config.description.clone()).unwrap_or_default(),
            xdp: xdp_status(context, &interface),
            interface,
        });
    }
    Ok(InterfaceDetailList { node: own.name.clone(), count: interfaces.len(), interfaces })
}
