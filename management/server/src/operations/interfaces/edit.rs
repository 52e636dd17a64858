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
    if let Some(address) = first(config, true) {
        settings.ipv6_address = Some(address);
    }
    if let Some(gateway) = config.gateway.clone() {
        settings.gateway = Some(String::from(gateway));
    }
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
        (None, Some(address)) => config.addresses.push(address),
        (None, None) => {}
    }
    Ok(())
}

/// What a request does to an address or to the gateway.
enum Change {
    Keep,
    /// Sets the value, or clears it with `None`.
    Set(Option<String>),
}

impl Change {
    /// Compares a field of the request with its current value. An empty string clears a value.
    fn of(requested: Option<&str>, current: Option<&str>) -> Self {
        let Some(requested) = requested else { return Self::Keep };
        if requested == current.unwrap_or_default() {
            Self::Keep
        } else if requested.is_empty() {
            Self::Set(None)
        } else {
            Self::Set(Some(requested.to_owned()))
        }
    }
}

/// Returns the error for a change to a value that comes from the host, and not from the configuration.
fn host_conflict(interface: &str, what: &str, value: &str) -> ApiError {
    ApiError::conflict(format!(
        "the host's own network tools set the {what} {value} on {interface}: remove it there first"
    ))
}

/// Applies a request to an interface's configuration. Values equal to `current` are ignored, so that a client can send
/// back what it read.
pub(crate) fn edited(
    mut config: InterfaceConfig,
    request: &InterfaceRequest,
    current: &InterfaceSettings,
) -> Result<InterfaceConfig, ApiError> {
    let ipv4 = match request.ipv4_mode.as_deref() {
        Some("none") if current.ipv4_mode != "none" => Change::Set(None),
        None | Some("static" | "none") => {
            Change::of(request.ipv4_address.as_deref(), current.ipv4_address.as_deref())
        }
        Some("dhcp") if current.ipv4_mode == "dhcp" => Change::Keep,
        Some(_) => {
            let why =
                "must be static or none: configure a DHCP client with the host's own network tools";
            return Err(ApiError::invalid("ipv4_mode", why));
        }
    };
    if let Change::Set(address) = ipv4 {
        // A value that is in effect but not configured comes from the host.
        if let Some(of_host) = &current.ipv4_address
            && first(&config, false).is_none()
        {
            return Err(host_conflict(&current.name, "IPv4 address", of_host));
        }
        set_address(&mut config, false, address)?;
    }
    // IPv6 addresses can coexist with the host's own.
    let ipv6 = Change::of(request.ipv6_address.as_deref(), current.ipv6_address.as_deref());
    if let Change::Set(address) = ipv6 {
        set_address(&mut config, true, address)?;
    }
    let gateway = Change::of(request.gateway.as_deref(), current.gateway.as_deref());
    if let Change::Set(gateway) = gateway {
        if let Some(of_host) = &current.gateway
            && config.gateway.is_none()
        {
            return Err(host_conflict(&current.name, "default route via", of_host));
        }
        config.gateway = gateway.map(Into::into);
    }
    if request.mtu.is_some_and(|mtu| mtu != current.mtu) {
        config.mtu = request.mtu;
    }
    if request.enabled.is_some_and(|enabled| enabled != current.enabled) {
        config.enabled = request.enabled;
    }
    if let Some(description) = &request.description {
        config.description.clone_from(description);
    }
    Ok(config)
}

/// Sets `value` if the request has that field. An empty string clears it.
fn merge_text(value: &mut Option<String>, requested: Option<String>) {
    if let Some(text) = requested {
        *value = if text.is_empty() { None } else { Some(text) };
    }
}

/// Applies an accepted request to the settings for the response.
pub(super) fn merge(current: &mut InterfaceSettings, request: InterfaceRequest) {
    if request.ipv4_mode.as_deref() == Some("none") {
        current.ipv4_address = None;
    } else {
        merge_text(&mut current.ipv4_address, request.ipv4_address);
    }
    merge_text(&mut current.ipv6_address, request.ipv6_address);
    merge_text(&mut current.gateway, request.gateway);
    if current.ipv4_mode != "dhcp" {
        let mode = if current.ipv4_address.is_some() { "static" } else { "none" };
        mode.clone_into(&mut current.ipv4_mode);
    }
    current.mtu = request.mtu.unwrap_or(current.mtu);
    current.enabled = request.enabled.unwrap_or(current.enabled);
    if let Some(description) = request.description {
        current.description = description;
    }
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
