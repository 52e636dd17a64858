//! What the configuration says of interfaces: how it stands over what the machine has, and how a request changes it.

use api::ApiError;
use api::types::Configuration;
use api::types::config::InterfaceConfig;
use api::types::interface::{InterfaceRequest, InterfaceSettings};
use ipnet::IpNet;
use management::config::Amendment;

/// The first address of a family.
pub(crate) fn first(config: &InterfaceConfig, is_ipv6: bool) -> Option<String> {
    config.addresses.iter().find(|address| address.contains(':') == is_ipv6).cloned()
}

/// Puts what the configuration says in the place of what the machine has.
pub(crate) fn overlay(settings: &mut InterfaceSettings, config: &InterfaceConfig) {
    if let Some(address) = first(config, false) {
        settings.ipv4_address = Some(address);
        "static".clone_into(&mut settings.ipv4_mode);
    }
    settings.ipv6_address = first(config, true).or(settings.ipv6_address.take());
    settings.gateway = config.gateway.clone().or(settings.gateway.take());
    settings.mtu = config.mtu.unwrap_or(settings.mtu);
    settings.enabled = config.enabled.unwrap_or(settings.enabled);
    settings.description.clone_from(&config.description);
}

/// Changes the first address of a family, or takes it away.
fn readdress(
    config: &mut InterfaceConfig,
    is_ipv6: bool,
    address: Option<String>,
) -> Result<(), ApiError> {
    let field = if is_ipv6 { "ipv6_address" } else { "ipv4_address" };
    if let Some(text) = &address
        && text.parse::<IpNet>().map(|net| net.addr().is_ipv6()) != Ok(is_ipv6)
    {
        let example = if is_ipv6 { "2001:db8::5/64" } else { "192.0.2.5/24" };
        let message = format!("is no address with prefix length, such as {example}");
        return Err(ApiError::invalid(field, message));
    }
    let at = config.addresses.iter().position(|there| there.contains(':') == is_ipv6);
    match (at, address) {
        (Some(at), Some(address)) => config.addresses[at] = address,
        (Some(at), None) => drop(config.addresses.remove(at)),
        (None, address) => config.addresses.extend(address),
    }
    Ok(())
}

/// What the configuration says after a request. Only what differs from `now` is asked for, so that what was read may be
/// sent back.
pub(crate) fn edited(
    mut config: InterfaceConfig,
    request: &InterfaceRequest,
    now: &InterfaceSettings,
) -> Result<InterfaceConfig, ApiError> {
    // An empty text takes a value away.
    let asked = |asked: &Option<String>, now: &Option<String>| {
        let asked = asked.as_ref().filter(|asked| *asked != now.as_deref().unwrap_or_default());
        asked.map(|text| Some(text.clone()).filter(|text| !text.is_empty()))
    };
    let machines = |what: &str, value: &Option<String>| {
        let value = value.as_deref().unwrap_or_default();
        ApiError::conflict(format!(
            "the machine's own tools have set the {what} {value} on {}: take it out there first",
            now.name
        ))
    };
    let ipv4 = match request.ipv4_mode.as_deref() {
        Some("none") if now.ipv4_mode != "none" => Some(None),
        None | Some("static" | "none") => asked(&request.ipv4_address, &now.ipv4_address),
        Some("dhcp") if now.ipv4_mode == "dhcp" => None,
        Some(_) => {
            let why = "is static or none: a DHCP client is for the machine's own tools";
            return Err(ApiError::invalid("ipv4_mode", why));
        }
    };
    if let Some(address) = ipv4 {
        if now.ipv4_address.is_some() && first(&config, false).is_none() {
            return Err(machines("IPv4 address", &now.ipv4_address));
        }
        readdress(&mut config, false, address)?;
    }
    // IPv6 addresses stand side by side.
    if let Some(address) = asked(&request.ipv6_address, &now.ipv6_address) {
        readdress(&mut config, true, address)?;
    }
    if let Some(gateway) = asked(&request.gateway, &now.gateway) {
        if now.gateway.is_some() && config.gateway.is_none() {
            return Err(machines("default route through", &now.gateway));
        }
        config.gateway = gateway;
    }
    config.mtu = request.mtu.filter(|mtu| *mtu != now.mtu).or(config.mtu);
    config.enabled = request.enabled.filter(|on| *on != now.enabled).or(config.enabled);
    if let Some(description) = &request.description {
        config.description.clone_from(description);
    }
    Ok(config)
}

/// What an interface is to be after a request that was taken.
pub(super) fn merge(now: &mut InterfaceSettings, request: InterfaceRequest) {
    let is_none = request.ipv4_mode.as_deref() == Some("none");
    let ipv4 = if is_none { Some(String::new()) } else { request.ipv4_address };
    for (value, asked) in [
        (&mut now.ipv4_address, ipv4),
        (&mut now.ipv6_address, request.ipv6_address),
        (&mut now.gateway, request.gateway),
    ] {
        if let Some(asked) = asked {
            *value = Some(asked).filter(|text| !text.is_empty());
        }
    }
    if now.ipv4_mode != "dhcp" {
        let mode = if now.ipv4_address.is_some() { "static" } else { "none" };
        mode.clone_into(&mut now.ipv4_mode);
    }
    now.mtu = request.mtu.unwrap_or(now.mtu);
    now.enabled = request.enabled.unwrap_or(now.enabled);
    now.description = request.description.unwrap_or_else(|| std::mem::take(&mut now.description));
}

/// The changes of the tree that make one interface another; none when it is the same.
pub(super) fn amendments(
    config: &Configuration,
    (node, name): (&str, &str),
    new: &InterfaceConfig,
) -> Result<Vec<Amendment>, ApiError> {
    let place = ["nodes", node, "interfaces", name];
    Ok(if config_of(config, node, name) == *new {
        vec![]
    } else if *new == InterfaceConfig::default() {
        vec![Amendment::remove(&place)]
    } else {
        vec![Amendment::put(&place, new)?]
    })
}

pub(crate) fn config_of(config: &Configuration, node: &str, name: &str) -> InterfaceConfig {
    let node = config.nodes.get(node);
    node.and_then(|node| node.interfaces.get(name)).cloned().unwrap_or_default()
}
