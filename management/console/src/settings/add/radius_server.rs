//! The short form for a RADIUS server. It sets up authentication, accounting and CoA in one commit.

use super::{Kind, entries, new_entry};
use crate::client::{RequestError, User};
use crate::form::{FormData, invalid};
use crate::settings::form::text;
use crate::text::url_encode;
use api::types::MemberList;
use api::types::config::{RadiusEndpoint, SetRequest, next_radius_name, path};
use api::types::interface::InterfaceDetailList;
use serde_json::{Value, json};

/// Options of `radius.login`.
pub(super) const PPPOE_LOGINS: &[(&str, &str)] = &[
    ("local-then-radius", "Local customers first, then RADIUS"),
    ("radius", "RADIUS only"),
    ("radius-then-local", "RADIUS, or local customers if it is down"),
    ("local", "Local customers only"),
];

/// Options of `radius.dhcp`.
pub(super) const DHCP_LOGINS: &[(&str, &str)] = &[
    ("open", "Do not ask RADIUS"),
    ("mac", "Ask RADIUS, by MAC address"),
    ("circuit-id", "Ask RADIUS, by circuit ID"),
];

const NAS_ADDRESS: &str = "nas-address";
const NODE: &str = "node";
/// Options of `radius.source`.
pub(super) const SOURCES: &[(&str, &str)] =
    &[(NAS_ADDRESS, "The NAS address"), (NODE, "Each data node's own address")];

/// Returns a name that no server or CoA sender has.
fn free_name(radius: &Value) -> String {
    let maps = [
        &radius["authentication"]["servers"],
        &radius["accounting"]["servers"],
        &radius["coa"]["senders"],
    ];
    let names = maps.into_iter().filter_map(Value::as_object).flat_map(|map| map.keys());
    next_radius_name(names.map(String::as_str))
}

/// Returns the NAS address, or else the core address of the first group.
fn nas_address(tree: &Value) -> String {
    if let Some(address) = tree["radius"]["nas_address"].as_str() {
        return address.to_owned();
    }
    let Some((_, group)) = entries(&tree["groups"]).next() else { return String::new() };
    let with_prefix_len = text(&group["core_address"]);
    with_prefix_len.split('/').next().unwrap_or_default().to_owned()
}

/// Proposes to use a first server for everything, and a further server in the same way as the others.
pub(super) fn defaults(tree: &Value) -> FormData {
    let radius = &tree["radius"];
    let is_first = entries(&radius["authentication"]["servers"]).next().is_none();
    // With this order, the local customers can still log in.
    let login =
        if is_first { "local-then-radius" } else { radius["login"].as_str().unwrap_or("local") };
    let mut form = FormData::default()
        .with("name", free_name(radius))
        .with("login", login)
        .with("dhcp", text(&radius["dhcp"]))
        .with("nas_address", nas_address(tree));
    if is_first || radius["accounting"].get("servers").is_some() {
        form = form.with("has_accounting", "yes");
    }
    if is_first || radius["coa"].get("senders").is_some() {
        form = form.with("has_coa", "yes");
    }
    form
}

pub(super) fn changes(
    name: &str,
    sent: &FormData,
    tree: &Value,
) -> Result<Vec<SetRequest>, RequestError> {
    let typed = sent.text("address").parse::<RadiusEndpoint>();
    let server = typed.map_err(|error| invalid("address", error.to_string()))?;
    let Some(secret) = sent.secret("secret") else { return Err(invalid("secret", "is required")) };
    let host = json!({ "address": server.address, "secret": secret.expose() });

    let mut authentication = host.clone();
    let mut accounting = host.clone();
    if let Some(port) = server.port {
        authentication["port"] = port.into();
        accounting["port"] = server.accounting_port().into();
    }
    let mut changes = vec![new_entry(tree, Kind::RadiusServer.map(), name, authentication)?];
    if sent.has("has_accounting", "yes") {
        changes.push(new_entry(tree, &["radius", "accounting", "servers"], name, accounting)?);
    }
    if sent.has("has_coa", "yes") {
        changes.push(new_entry(tree, &["radius", "coa", "senders"], name, host)?);
    }
    for key in ["login", "dhcp", "nas_address", "source"] {
        if let Some(value) = sent.given(key) {
            changes.push(SetRequest { path: path(&["radius", key]), value: value.into() });
        }
    }
    Ok(changes)
}

/// Proposes the NAS address as the source of requests if this is the first server, as `bngctl radius add` does.
pub(super) async fn default_source(user: &User, tree: &Value) -> &'static str {
    // Existing servers know the cluster by its present source addresses.
    if !crate::settings::radius::servers(tree).is_empty() {
        return if tree["radius"]["source"] == NAS_ADDRESS { NAS_ADDRESS } else { NODE };
    }
    let nas_address = nas_address(tree);
    let Ok(members) = user.get::<MemberList>("/api/v1/cluster/members").await else { return NODE };
    for member in members.members {
        let path = format!("/api/v1/interfaces/detailed?node={}", url_encode(&member.name));
        let Ok(list) = user.get::<InterfaceDetailList>(&path).await else { continue };
        let mut own = list.interfaces.iter().flat_map(|link| &link.interface.addresses);
        // An address that is also a node's own cannot be the source on other nodes.
        if own.any(|own| own.split('/').next() == Some(&nas_address)) {
            return NODE;
        }
    }
    NAS_ADDRESS
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::add::tests::sent;

    #[test]
    fn the_first_server_is_set_up_for_everything() {
        let tree = json!({ "groups": { "south": { "core_address": "192.0.2.1/24" } } });
        let form = defaults(&tree).with("address", "192.0.2.10:1645").with("secret", "shared");
        let server =
            |port: u16| json!({ "address": "192.0.2.10", "port": port, "secret": "shared" });
        let want = json!([
            { "path": "radius.authentication.servers.radius1", "value": server(1645) },
            { "path": "radius.accounting.servers.radius1", "value": server(1646) },
            { "path": "radius.coa.senders.radius1", "value": { "address": "192.0.2.10", "secret": "shared" } },
            { "path": "radius.login", "value": "local-then-radius" },
            { "path": "radius.nas_address", "value": "192.0.2.1" },
        ]);
        assert_eq!(json!(changes(form.text("name"), &form, &tree).unwrap()), want);
    }

    #[test]
    fn a_further_server_is_used_like_the_others() {
        let servers = json!({ "servers": { "radius1": {} } });
        let tree = json!({ "radius": { "login": "radius", "authentication": servers } });
        let form = defaults(&tree);
        assert_eq!([form.text("name"), form.text("login")], ["radius2", "radius"]);
        assert!(!form.has("has_accounting", "yes") && !form.has("has_coa", "yes"));
        let taken = sent(&[("address", "192.0.2.10"), ("secret", "shared")]);
        assert!(changes("radius1", &taken, &tree).is_err());
    }
}
