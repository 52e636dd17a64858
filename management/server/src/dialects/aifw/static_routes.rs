//! Static routes, and this node's kernel routing table.

use super::interfaces::MessageError;
use super::rules::{address, non_empty};
use super::{Created, Data, Done, Json, bad_request, read};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::static_routes;
use api::types::network::RouteInfo;
use api::types::route::{StaticRouteInfo, StaticRouteRequest};
use axum::Router;
use axum::extract::{Query, State};
use management::auth::caller::Caller;
use management::service::Api;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Serialize)]
struct Record {
    id: String,
    destination: String,
    gateway: String,
    interface: Option<String>,
    metric: u32,
    enabled: bool,
    description: Option<String>,
    /// Not stored; always empty.
    created_at: &'static str,
    fib: u32,
}

impl From<StaticRouteInfo> for Record {
    fn from(route: StaticRouteInfo) -> Self {
        Self {
            id: route.id,
            destination: route.destination,
            gateway: route.gateway,
            interface: route.interface,
            metric: route.metric,
            enabled: route.enabled,
            description: non_empty(route.description),
            created_at: "",
            fib: route.fib,
        }
    }
}

#[derive(Deserialize)]
struct Form {
    destination: String,
    gateway: String,
    interface: Option<String>,
    metric: Option<u32>,
    enabled: Option<bool>,
    description: Option<String>,
    fib: Option<u32>,
}

impl Form {
    fn request(self) -> Result<StaticRouteRequest, MessageError> {
        let gateway = self
            .gateway
            .trim()
            .parse()
            .map_err(|_| bad_request(format!("{:?} is not an IP address", self.gateway)))?;
        Ok(StaticRouteRequest {
            destination: address(Some(&self.destination)),
            gateway,
            interface: self.interface.filter(|name| !name.is_empty()),
            fib: self.fib.unwrap_or_default(),
            metric: self.metric.unwrap_or_default(),
            enabled: self.enabled.unwrap_or(true),
            description: self.description.unwrap_or_default(),
        })
    }
}

/// A route in the format of `netstat -rn`.
#[derive(Serialize)]
struct Line {
    destination: String,
    gateway: String,
    flags: String,
    interface: String,
}

impl From<RouteInfo> for Line {
    fn from(route: RouteInfo) -> Self {
        let is_host = route.destination != "default" && !route.destination.contains('/');
        let flags = [
            (true, 'U'),
            (route.gateway.is_some(), 'G'),
            (is_host, 'H'),
            (route.protocol.as_deref() != Some("kernel"), 'S'),
            (route.kind == "blackhole", 'B'),
            (matches!(route.kind.as_str(), "unreachable" | "prohibit"), 'R'),
        ];
        Self {
            flags: flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).collect(),
            destination: route.destination,
            gateway: route.gateway.unwrap_or_else(|| "link".to_owned()),
            interface: route.interface.unwrap_or_default(),
        }
    }
}

#[derive(Deserialize)]
struct Table {
    #[serde(default)]
    fib: u32,
}

async fn list(api: State<Arc<Api>>) -> Result<Data<Vec<Record>>, MessageError> {
    let Enveloped(list, _) = static_routes::list_static_routes(api, read(NoQuery {})).await?;
    Ok(Data(list.routes.into_iter().map(Into::into).collect()))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> Result<Created<Record>, MessageError> {
    let request = Body(form.request()?);
    let (_, Enveloped(created, _)) =
        static_routes::create_static_route(caller, api, request).await?;
    Ok(Created(created.into()))
}

async fn change(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
    Json(form): Json<Form>,
) -> Result<Data<Record>, MessageError> {
    let request = Body(form.request()?);
    let Enveloped(current, _) =
        static_routes::update_static_route(caller, api, id, request).await?;
    Ok(Data(current.into()))
}

async fn remove(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
) -> Result<Done, MessageError> {
    let Enveloped(deleted, _) = static_routes::delete_static_route(caller, api, id).await?;
    Ok(Done(format!("Route {} deleted", deleted.id)))
}

/// Lists the IPv4 routes of one table. FIB 0 is the table `main`.
async fn list_kernel(
    api: State<Arc<Api>>,
    Query(Table { fib }): Query<Table>,
) -> Result<Data<Vec<Line>>, MessageError> {
    let table = if fib == 0 { "main".to_owned() } else { fib.to_string() };
    let Enveloped(list, _) = static_routes::list_system_routes(api, read(NoQuery {})).await?;
    let of_table = |route: &RouteInfo| route.table == table && !route.destination.contains(':');
    Ok(Data(list.routes.into_iter().filter(of_table).map(Into::into).collect()))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/routes", get(list).merge(post(add)))
        .route("/api/v1/routes/{id}", put(change).merge(delete(remove)))
        .route("/api/v1/routes/system", get(list_kernel))
}
