//! DHCP pools, which AiFw calls subnets.

use crate::dialects::aifw::rules::{address, non_empty};
use crate::dialects::aifw::{AifwResult, Created, Data, Done, Json, read};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::dhcp;
use api::types::dhcp::{DhcpOption, DhcpSubnet, DhcpSubnetRequest};
use axum::Router;
use axum::extract::State;
use management::auth::caller::Caller;
use management::service::Api;
use model::lease_timers;
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use std::sync::Arc;

#[derive(Serialize)]
struct Record {
    id: String,
    network: String,
    pool_start: Ipv4Addr,
    pool_end: Ipv4Addr,
    gateway: Ipv4Addr,
    dns_servers: Option<String>,
    domain_name: Option<String>,
    lease_time: u32,
    /// Timers derived from the lease time are `null`; otherwise the form would send them back with a new lease time.
    max_lease_time: Option<u32>,
    renewal_time: Option<u32>,
    rebinding_time: Option<u32>,
    preferred_time: Option<u32>,
    subnet_type: String,
    delegated_length: Option<u8>,
    enabled: bool,
    description: Option<String>,
    trusted_relays: Vec<String>,
    ntp_servers: Option<String>,
    options: Vec<DhcpOption>,
    /// Not stored; always empty.
    created_at: &'static str,
}

fn joined(servers: &[Ipv4Addr]) -> Option<String> {
    non_empty(servers.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
}

/// Returns a timer unless it is the one that is `derived` from the lease time.
fn unless_derived(seconds: u32, derived: u32) -> Option<u32> {
    if seconds == derived { None } else { Some(seconds) }
}

impl From<DhcpSubnet> for Record {
    fn from(subnet: DhcpSubnet) -> Self {
        let (renewal, rebinding) = lease_timers(subnet.lease_time);
        Self {
            id: subnet.id,
            network: subnet.network,
            pool_start: subnet.pool_start,
            pool_end: subnet.pool_end,
            gateway: subnet.gateway,
            dns_servers: joined(&subnet.dns_servers),
            domain_name: subnet.domain_name.and_then(non_empty),
            lease_time: subnet.lease_time,
            max_lease_time: None,
            renewal_time: unless_derived(subnet.renewal_time, renewal),
            rebinding_time: unless_derived(subnet.rebinding_time, rebinding),
            preferred_time: None,
            subnet_type: subnet.subnet_type,
            delegated_length: None,
            enabled: subnet.enabled,
            description: non_empty(subnet.description),
            trusted_relays: subnet.trusted_relays,
            ntp_servers: joined(&subnet.ntp_servers),
            options: subnet.options,
            created_at: "",
        }
    }
}

#[derive(Deserialize)]
struct Form {
    network: String,
    pool_start: Ipv4Addr,
    pool_end: Ipv4Addr,
    gateway: Ipv4Addr,
    dns_servers: Option<Vec<Ipv4Addr>>,
    domain_name: Option<String>,
    lease_time: Option<u32>,
    max_lease_time: Option<u32>,
    renewal_time: Option<u32>,
    rebinding_time: Option<u32>,
    preferred_time: Option<u32>,
    subnet_type: Option<String>,
    delegated_length: Option<u8>,
    enabled: Option<bool>,
    description: Option<String>,
    trusted_relays: Option<Vec<String>>,
    ntp_servers: Option<Vec<Ipv4Addr>>,
    options: Option<Vec<DhcpOption>>,
    /// An extension to AiFw: required for a new pool if several groups serve DHCP.
    group: Option<String>,
}

impl Form {
    /// Converts the form. Omitted fields take the common setting or are cleared.
    async fn request(self, api: State<Arc<Api>>) -> AifwResult<DhcpSubnetRequest> {
        let Enveloped(all, _) = dhcp::dhcp_config(api, read(NoQuery {})).await?;
        Ok(DhcpSubnetRequest {
            name: None,
            network: address(Some(&self.network)),
            pool_start: self.pool_start,
            pool_end: self.pool_end,
            gateway: self.gateway,
            dns_servers: Some(self.dns_servers.or(all.dns_servers).unwrap_or_default()),
            lease_time: self.lease_time.or(all.default_lease_time),
            group: self.group,
            renewal_time: Some(self.renewal_time.unwrap_or_default()),
            rebinding_time: Some(self.rebinding_time.unwrap_or_default()),
            domain_name: Some(self.domain_name.unwrap_or_default()),
            ntp_servers: Some(self.ntp_servers.unwrap_or_default()),
            options: Some(self.options.unwrap_or_default()),
            description: Some(self.description.unwrap_or_default()),
            max_lease_time: self.max_lease_time,
            enabled: self.enabled,
            subnet_type: self.subnet_type,
            trusted_relays: self.trusted_relays,
            preferred_time: self.preferred_time,
            delegated_length: self.delegated_length,
        })
    }
}

async fn list(api: State<Arc<Api>>) -> AifwResult<Data<Vec<Record>>> {
    let Enveloped(list, _) = dhcp::list_subnets(api, read(NoQuery {})).await?;
    Ok(Data(list.subnets.into_iter().map(Into::into).collect()))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Created<Record>> {
    let request = Body(form.request(api.clone()).await?);
    let (_, Enveloped(created, _)) = dhcp::create_subnet(caller, api, request).await?;
    Ok(Created(created.into()))
}

async fn change(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
    Json(form): Json<Form>,
) -> AifwResult<Data<Record>> {
    let request = Body(form.request(api.clone()).await?);
    let Enveloped(current, _) = dhcp::update_subnet(caller, api, id, request).await?;
    Ok(Data(current.into()))
}

async fn remove(caller: Caller, api: State<Arc<Api>>, id: PathArg<String>) -> AifwResult<Done> {
    let Enveloped(deleted, _) = dhcp::delete_subnet(caller, api, id).await?;
    Ok(Done(format!("DHCP pool {} deleted", deleted.id)))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/dhcp/v4/subnets", get(list).merge(post(add)))
        .route("/api/v1/dhcp/v4/subnets/{id}", put(change).merge(delete(remove)))
}
