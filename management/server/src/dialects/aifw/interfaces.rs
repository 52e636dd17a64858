//! Network interfaces of this node.

use super::rules::non_empty;
use super::{AifwError, Data, Done, Json, read};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg, WithMessage};
use crate::http::router::App;
use crate::http::routes::{delete, get, put};
use crate::operations::{interfaces, network};
use api::ApiError;
use api::types::interface::{InterfaceDetail, InterfaceRequest, NodeQuery, RoleRequest};
use api::types::network::Interface;
use axum::Router;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use management::auth::caller::Caller;
use management::service::Api;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Our role name for an interface without a role.
const NO_ROLE: &str = "other";
/// FreeBSD's default prefix length for an IPv6 address.
const PREFIX_LEN: u8 = 64;

/// An error of the form `{"message": …}`, which the alias, interface, route and VLAN pages display.
pub(super) struct MessageError(AifwError);

impl From<ApiError> for MessageError {
    fn from(error: ApiError) -> Self {
        Self(error.into())
    }
}

impl From<AifwError> for MessageError {
    fn from(error: AifwError) -> Self {
        Self(error)
    }
}

impl IntoResponse for MessageError {
    fn into_response(self) -> Response {
        (self.0.status, Done(self.0.error.to_string())).into_response()
    }
}

/// Strips the prefix length from an address.
fn bare(address: &str) -> String {
    address.split('/').next().unwrap_or_default().to_owned()
}

/// Returns the first IPv6 address that is not link-local.
fn global(interface: &Interface) -> Option<String> {
    let mut all = interface.addresses.iter();
    all.find(|text| text.contains(':') && !text.starts_with("fe80:")).map(|text| bare(text))
}

pub(super) fn with_prefix_len(address: &str) -> String {
    if address.contains('/') { address.to_owned() } else { format!("{address}/{PREFIX_LEN}") }
}

/// Maps a role to AiFw's name: core and upstream are WAN, access is LAN.
pub(super) fn role(role: &str) -> Option<String> {
    let label = match role {
        "core" | "upstream" => "WAN",
        "access" => "LAN",
        NO_ROLE => return None,
        other => other,
    };
    Some(label.to_owned())
}

/// Returns the administrative status instead of the link state, because forms send it back.
fn status(interface: &Interface) -> &'static str {
    if interface.status == "disabled" { "down" } else { "up" }
}

#[derive(Serialize)]
struct Summary {
    name: String,
    ipv4: Option<String>,
    ipv6: Option<String>,
    status: &'static str,
    mac: Option<String>,
    role: Option<String>,
}

impl From<Interface> for Summary {
    fn from(interface: Interface) -> Self {
        Self {
            ipv4: interface.ipv4.as_deref().map(bare),
            ipv6: global(&interface),
            status: status(&interface),
            role: role(&interface.role),
            name: interface.name,
            mac: interface.mac,
        }
    }
}

#[derive(Serialize)]
struct Record {
    #[serde(flatten)]
    summary: Summary,
    ipv4_netmask: Option<String>,
    mtu: u32,
    media: Option<String>,
    description: Option<String>,
    is_vlan: bool,
    vlan_id: Option<u16>,
    vlan_parent: Option<String>,
    #[serde(flatten)]
    traffic: Traffic,
    gateway: Option<String>,
    ipv4_mode: String,
}

#[derive(Serialize)]
struct Traffic {
    bytes_in: u64,
    bytes_out: u64,
    packets_in: u64,
    packets_out: u64,
    errors_in: u64,
    errors_out: u64,
}

impl From<&Interface> for Traffic {
    fn from(interface: &Interface) -> Self {
        Self {
            bytes_in: interface.bytes_in,
            bytes_out: interface.bytes_out,
            packets_in: interface.packets_in,
            packets_out: interface.packets_out,
            errors_in: interface.errors_in,
            errors_out: interface.errors_out,
        }
    }
}

impl From<InterfaceDetail> for Record {
    fn from(detail: InterfaceDetail) -> Self {
        let netmask = detail.netmask.and_then(|mask| mask.parse::<Ipv4Addr>().ok());
        Self {
            ipv4_netmask: netmask.map(|mask| format!("{:#010x}", mask.to_bits())),
            mtu: detail.interface.mtu,
            media: None,
            description: non_empty(detail.description),
            is_vlan: detail.is_vlan,
            vlan_id: detail.vlan_id,
            vlan_parent: detail.vlan_parent,
            traffic: (&detail.interface).into(),
            gateway: detail.gateway,
            ipv4_mode: detail.ipv4_mode,
            summary: detail.interface.into(),
        }
    }
}

#[derive(Serialize)]
struct Counters {
    name: String,
    #[serde(flatten)]
    traffic: Traffic,
}

#[derive(Deserialize)]
struct Form {
    ipv4_mode: Option<String>,
    ipv4_address: Option<String>,
    gateway: Option<String>,
    ipv6_address: Option<String>,
    mtu: Option<u32>,
    enabled: Option<bool>,
    description: Option<String>,
}

#[derive(Deserialize)]
struct RoleForm {
    role: String,
}

/// Returns whether an interface is the loopback. Linux has only one, whereas FreeBSD has `lo0`, `lo1` and so on.
pub(super) fn is_loopback(name: &str) -> bool {
    name == "lo"
}

async fn list(api: State<Arc<Api>>) -> Result<Data<Vec<Summary>>, MessageError> {
    let Enveloped(list, _) = network::list_interfaces(api, read(NoQuery {})).await?;
    let others = list.interfaces.into_iter().filter(|interface| !is_loopback(&interface.name));
    Ok(Data(others.map(Into::into).collect()))
}

async fn details(api: State<Arc<Api>>) -> Result<Vec<InterfaceDetail>, MessageError> {
    let list = interfaces::list_interface_details(api, read(NodeQuery::default()));
    let Enveloped(list, _) = list.await?;
    Ok(list.interfaces)
}

/// Returns the MTU of each existing interface.
pub(super) async fn mtus(api: State<Arc<Api>>) -> Result<BTreeMap<String, u32>, MessageError> {
    let all = details(api).await?.into_iter();
    Ok(all.map(|detail| (detail.interface.name, detail.interface.mtu)).collect())
}

async fn list_details(api: State<Arc<Api>>) -> Result<Data<Vec<Record>>, MessageError> {
    Ok(Data(details(api).await?.into_iter().map(Into::into).collect()))
}

async fn list_roles(api: State<Arc<Api>>) -> Result<Data<Vec<(String, String)>>, MessageError> {
    let list = interfaces::list_interface_roles(api, read(NodeQuery::default()));
    let Enveloped(list, _) = list.await?;
    let pairs = list.roles.into_iter().filter_map(|found| Some((found.name, role(&found.role)?)));
    Ok(Data(pairs.collect()))
}

async fn count(
    api: State<Arc<Api>>,
    name: PathArg<String>,
) -> Result<Data<Counters>, MessageError> {
    let stats = interfaces::interface_stats(api, name, read(NodeQuery::default()));
    let Enveloped(stats, _) = stats.await?;
    let traffic = (&stats.interface).into();
    Ok(Data(Counters { name: stats.interface.name, traffic }))
}

async fn assign_role(
    caller: Caller,
    api: State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    requested: &str,
) -> Result<Done, MessageError> {
    let current =
        interfaces::interface_role(api.clone(), PathArg(name.clone()), read(NodeQuery::default()));
    let Enveloped(current, _) = current.await?;
    // WAN stands for two roles, so an unchanged label keeps the current role.
    let is_unchanged = role(&current.role).as_deref() == Some(requested);
    let label = requested.to_lowercase();
    let role = if is_unchanged {
        current.role
    } else if label == "wan" {
        "upstream".to_owned()
    } else {
        label
    };
    let request = Body(RoleRequest { role });
    let query = read(NodeQuery::default());
    let WithMessage(message, ..) =
        interfaces::set_interface_role(caller, api, PathArg(name), query, request).await?;
    Ok(Done(message))
}

async fn set_role(
    caller: Caller,
    api: State<Arc<Api>>,
    name: PathArg<String>,
    Json(RoleForm { role }): Json<RoleForm>,
) -> Result<Done, MessageError> {
    assign_role(caller, api, name, &role).await
}

async fn drop_role(
    caller: Caller,
    api: State<Arc<Api>>,
    name: PathArg<String>,
) -> Result<Done, MessageError> {
    assign_role(caller, api, name, NO_ROLE).await
}

/// Updates an interface. Omitted fields keep their values.
async fn configure(
    caller: Caller,
    api: State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    Json(form): Json<Form>,
) -> Result<Done, MessageError> {
    let all = details(api.clone()).await?;
    let addresses = all.into_iter().filter(|detail| detail.interface.name == name);
    let existing: Vec<_> = addresses.flat_map(|detail| detail.interface.addresses).collect();
    // The form has the address without a prefix length; skip an existing address so that it keeps its own.
    let ipv6_address = match form.ipv6_address.as_deref() {
        None | Some("") => None,
        Some(address) if existing.iter().any(|text| bare(text) == address) => None,
        Some(address) => Some(with_prefix_len(address)),
    };
    let request = InterfaceRequest {
        ipv4_mode: form.ipv4_mode,
        ipv4_address: form.ipv4_address,
        gateway: form.gateway,
        ipv6_address,
        mtu: form.mtu,
        enabled: form.enabled,
        description: form.description,
        ..InterfaceRequest::default()
    };
    let query = read(NodeQuery::default());
    let WithMessage(message, ..) =
        interfaces::set_interface(caller, api, PathArg(name), query, Body(request)).await?;
    Ok(Done(message))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/interfaces", get(list))
        .route("/api/v1/interfaces/detailed", get(list_details))
        .route("/api/v1/interfaces/roles", get(list_roles))
        .route("/api/v1/interfaces/{name}/stats", get(count))
        .route("/api/v1/interfaces/{name}/role", put(set_role).merge(delete(drop_role)))
        .route("/api/v1/interfaces/config/{name}", put(configure))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_only_begins_with_lo_is_not_the_loopback() {
        assert!(is_loopback("lo"));
        assert!(!is_loopback("lom1"));
        assert!(!is_loopback("local"));
    }
}
