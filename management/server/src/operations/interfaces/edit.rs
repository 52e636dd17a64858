//! Interface settings: overlays the configuration on the host's values, and applies requests to it.

use api::ApiError;
use api::types::Configuration;
use api::types::config::{InterfaceAddress, InterfaceConfig};
use api::types::interface::{InterfaceRequest, InterfaceSettings};
use management::config::Amendment;

/// Returns the first configured address of a family.
pub(crate) fn first(config: &InterfaceConfig, is_ipv6: bool) -> Option<String> {
    config.addresses.iter().find(|address| is_of_family(address, is_ipv6)).map(ToString::to_string)
}

/// Overlays the configured values on the host's.
pub(crate) fn overlay(settings: &mut InterfaceSettings, config: &InterfaceConfig) {
    if let Some(address) = first(config, false) {
        settings.ipv4_address = Some(address);
        "static".clone_into(&mut settings.ipv4_mode);
    }
    settings.ipv6_address = first(config, true).or(settings.ipv6_address.take());
    settings.gateway = config.gateway.clone().map(String::from).or(settings.gateway.take());
    settings.mtu = config.mtu.unwrap_or(settings.mtu);
    settings.enabled = config.enabled.unwrap_or(settings.enabled);
    settings.description.clone_from(&config.description);
}

fn is_of_family(address: &InterfaceAddress, is_ipv6: bool) -> bool {
    address.get().is_some_and(|net| net.addr().is_ipv6() == is_ipv6)
}

/// Replaces or removes the first address of a family.
fn set_address(
    config: &mut InterfaceConfig,
    is_ipv6: bool,
    address: Option<String>,
) -> Result<(), ApiError> {
    let field = if is_ipv6 { "ipv6_address" } else { "ipv4_address" };
    let address = address.map(InterfaceAddress::from);
    if let Some(address) = &address
        && !is_of_family(address, is_ipv6)
    {
        let example = if is_ipv6 { "2001:db8::5/64" } else { "192.0.2.5/24" };
        let message = format!("must be an address with a prefix length, such as {example}");
        return Err(ApiError::invalid(field, message));
    }
    let at = config.addresses.iter().position(|existing| is_of_family(existing, is_ipv6));
    match (at, address) {
        (Some(at), Some(address)) => config.addresses[at] = address,
        (Some(at), None) => drop(config.addresses.remove(at)),
        (None, address) => config.addresses.extend(address),
    }
    Ok(())
}

/// Applies a request to an interface's configuration. Values equal to `current` are ignored, so that a client can send
/// back what it read.
pub(crate) fn edited(
    mut config: InterfaceConfig,
    request: &InterfaceRequest,
    current: &InterfaceSettings,
) -> Result<InterfaceConfig, ApiError> {
    // An empty string clears a value.
    let requested = |requested: &Option<String>, current: &Option<String>| {
        let requested = requested
            .as_ref()
            .filter(|requested| *requested != current.as_deref().unwrap_or_default());
        requested.map(|text| Some(text.clone()).filter(|text| !text.is_empty()))
    };
    let host_conflict = |what: &str, value: &Option<String>| {
        let value = value.as_deref().unwrap_or_default();
        ApiError::conflict(format!(
            "the host's own network tools set the {what} {value} on {}: remove it there first",
            current.name
        ))
    };
    let ipv4 = match request.ipv4_mode.as_deref() {
        Some("none") if current.ipv4_mode != "none" => Some(None),
        None | Some("static" | "none") => requested(&request.ipv4_address, &current.ipv4_address),
        Some("dhcp") if current.ipv4_mode == "dhcp" => None,
        Some(_) => {
            let why =
                "must be static or none: configure a DHCP client with the host's own network tools";
            return Err(ApiError::invalid("ipv4_mode", why));
        }
    };
    if let Some(address) = ipv4 {
        if current.ipv4_address.is_some() && first(&config, false).is_none() {
            return Err(host_conflict("IPv4 address", &current.ipv4_address));
        }
        set_address(&mut config, false, address)?;
    }
    // IPv6 addresses can coexist with the host's own.
    if let Some(address) = requested(&request.ipv6_address, &current.ipv6_address) {
        set_address(&mut config, true, address)?;
    }
    if let Some(gateway) = requested(&request.gateway, &current.gateway) {
        if current.gateway.is_some() && config.gateway.is_none() {
            return Err(host_conflict("default route via", &current.gateway));
        }
        config.gateway = gateway.map(Into::into);
    }
    config.mtu = request.mtu.filter(|mtu| *mtu != current.mtu).or(config.mtu);
    config.enabled = request.enabled.filter(|on| *on != current.enabled).or(config.enabled);
    if let Some(description) = &request.description {
        config.description.clone_from(description);
    }
    Ok(config)
}

/// Applies an accepted request to the settings for the response.
pub(super) fn merge(current: &mut InterfaceSettings, request: InterfaceRequest) {
    let is_none = request.ipv4_mode.as_deref() == Some("none");
    let ipv4 = if is_none { Some(String::new()) } else { request.ipv4_address };
    for (value, requested) in [
        (&mut current.ipv4_address, ipv4),
        (&mut current.ipv6_address, request.ipv6_address),
        (&mut current.gateway, request.gateway),
    ] {
        if let Some(requested) = requested {
            *value = Some(requested).filter(|text| !text.is_empty());
        }
    }
    if current.ipv4_mode != "dhcp" {
        let mode = if current.ipv4_address.is_some() { "static" } else { "none" };
        mode.clone_into(&mut current.ipv4_mode);
    }
    current.mtu = request.mtu.unwrap_or(current.mtu);
    current.enabled = request.enabled.unwrap_or(current.enabled);
    current.description =
        request.description.unwrap_or_else(|| std::mem::take(&mut current.description));
}

/// Returns the amendments that set an interface's configuration to `new`; none if it is unchanged.
pub(super) fn amendments(
    config: &Configuration,
    node: &str,
    name: &str,
    new: &InterfaceConfig,
) -> Result<Vec<Amendment>, ApiError> {
    let path = ["nodes", node, "interfaces", name];
    Ok(if config_of(config, node, name) == *new {
        vec![]
    } else if *new == InterfaceConfig::default() {
        vec![Amendment::remove(&path)]
    } else {
        vec![Amendment::put(&path, new)?]
    })
}

pub(crate) fn config_of(config: &Configuration, node: &str, name: &str) -> InterfaceConfig {
    let node = config.nodes.get(node);
    node.and_then(|node| node.interfaces.get(name)).cloned().unwrap_or_default()
}
