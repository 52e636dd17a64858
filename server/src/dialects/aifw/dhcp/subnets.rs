//! Pools of DHCP.

use crate::dialects::aifw::rules::{address, given};
use crate::dialects::aifw::{Answer, Created, Data, Done, Json, read};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::operations::dhcp;
use api::types::dhcp::{DhcpOption, DhcpSubnet, DhcpSubnetRequest};
use axum::Router;
use axum::extract::State;
use axum::routing::{get, put};
use management::caller::Caller;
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
    /// What follows from the lease time is `null`: the form would send it back beside another one.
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
    /// Nobody keeps it.
    created_at: &'static str,
}

fn joined(servers: &[Ipv4Addr]) -> Option<String> {
    given(servers.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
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
            domain_name: subnet.domain_name.and_then(given),
            lease_time: subnet.lease_time,
            max_lease_time: None,
            renewal_time: Some(subnet.renewal_time).filter(|s| *s != renewal),
            rebinding_time: Some(subnet.rebinding_time).filter(|s| *s != rebinding),
            preferred_time: None,
            subnet_type: subnet.subnet_type,
            delegated_length: None,
            enabled: subnet.enabled,
            description: given(subnet.description),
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
    /// Not AiFw's: a new pool needs it where several groups serve DHCP.
    group: Option<String>,
}

impl Form {
    /// What is left off is as for all pools, or cleared.
    async fn request(self, api: State<Arc<Api>>) -> Answer<DhcpSubnetRequest> {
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

async fn list(api: State<Arc<Api>>) -> Answer<Data<Vec<Record>>> {
    let Enveloped(list, _) = dhcp::list_subnets(api, read(NoQuery {})).await?;
    Ok(Data(list.subnets.into_iter().map(Into::into).collect()))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> Answer<Created<Record>> {
    let request = Body(form.request(api.clone()).await?);
    let (_, Enveloped(made, _)) = dhcp::create_subnet(caller, api, request).await?;
    Ok(Created(made.into()))
}

async fn change(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
    Json(form): Json<Form>,
) -> Answer<Data<Record>> {
    let request = Body(form.request(api.clone()).await?);
    let Enveloped(now, _) = dhcp::update_subnet(caller, api, id, request).await?;
    Ok(Data(now.into()))
}

async fn remove(caller: Caller, api: State<Arc<Api>>, id: PathArg<String>) -> Answer<Done> {
    let Enveloped(gone, _) = dhcp::delete_subnet(caller, api, id).await?;
    Ok(Done(format!("DHCP pool {} is removed", gone.id)))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/dhcp/v4/subnets", get(list).post(add))
        .route("/api/v1/dhcp/v4/subnets/{id}", put(change).delete(remove))
}
