//! Static routes.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::items::Items;
use crate::operations::network::list_routes;
use api::ApiError;
use api::types::config::{RouteConfig, route_key};
use api::types::network::RouteList;
use api::types::route::{StaticRouteInfo, StaticRouteList, StaticRouteRequest};
use api::types::{Deleted, Envelope, ErrorBody};
use axum::extract::State;
use axum::http::StatusCode;
use dataplane::StaticRoutes;
use ipnet::IpNet;
use management::auth::caller::Caller;
use management::config::meta_of_running;
use management::service::Api;
use model::{Ipv4Net, Ipv6Net, StaticRoute};
use std::collections::BTreeSet;
use std::sync::Arc;

const ROUTES: Items<RouteConfig> =
    Items { noun: "route to", at: &["routes"], of: |all| &all.routes };
const DEFAULT: &str = "0.0.0.0/0";

/// Converts a route ID, which has `-` for `/` to fit in a URL path, to its configuration key.
fn key_from_id(id: &str) -> String {
    match id.rsplit_once('-') {
        Some((address, prefix_len)) => format!("{address}/{prefix_len}"),
        None => id.to_owned(),
    }
}

/// Returns the configuration key for a destination in a routing table. FIB 0 is `main`.
fn key_for_destination(destination: &str, fib: u32) -> Result<String, ApiError> {
    let text = if destination == "default" { DEFAULT } else { destination };
    let network = if text.contains(':') {
        text.parse()
            .map(|net: Ipv6Net| IpNet::new_assert(net.address().into(), net.prefix_len()))
            .map_err(|e| e.to_string())
    } else {
        text.parse()
            .map(|net: Ipv4Net| IpNet::new_assert(net.address().into(), net.prefix_len()))
            .map_err(|e| e.to_string())
    };
    let network = network.map_err(|why| ApiError::invalid("destination", why))?;
    Ok(route_key(network, if fib == 0 { StaticRoute::MAIN } else { fib }))
}

fn to_info(key: &str, route: &RouteConfig, existing: Option<&BTreeSet<String>>) -> StaticRouteInfo {
    let (destination, table) = key.split_once('@').unwrap_or((key, "0"));
    StaticRouteInfo {
        id: key.replace('/', "-"),
        destination: destination.to_owned(),
        gateway: route.gateway.to_string(),
        interface: route.interface.clone(),
        fib: table.parse().unwrap_or_default(),
        metric: route.metric,
        enabled: route.enabled,
        description: route.description.clone(),
        installed: existing.map(|existing| existing.contains(key)),
    }
}

/// Returns the keys of the static routes in this node's kernel; `None` if the node installs no routes.
async fn installed(api: &Api) -> Option<BTreeSet<String>> {
    let plane = api.process.config.dataplane.as_ref()?;
    if plane.simulated {
        return None;
    }
    let existing = StaticRoutes::open().ok()?.list().await.ok()?;
    Some(existing.iter().map(|route| route_key(route.destination, route.table)).collect())
}

/// Creates a route, or updates the route `id`.
async fn put(
    api: &Api,
    id: Option<String>,
    request: StaticRouteRequest,
    caller: &Caller,
) -> ApiResult<StaticRouteInfo> {
    let key = key_for_destination(&request.destination, request.fib)?;
    let route = RouteConfig {
        gateway: request.gateway.into(),
        interface: request.interface,
        metric: request.metric,
        enabled: request.enabled,
        description: request.description,
    };
    let old = id.as_deref().map(key_from_id);
    let meta = ROUTES
        .any()
        .write(api, caller, (old.as_deref(), &key), &|_| Ok(serde_json::json!(route)))
        .await?;
    Ok(Enveloped(to_info(&key, &route, None), meta))
}

/// List static routes
#[utoipa::path(
    get, path = "/api/v1/routes", tag = "routing",
    responses((status = 200, description = "All static routes", body = Envelope<StaticRouteList>)),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn list_static_routes(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<StaticRouteList> {
    let state = api.read(level).await?;
    let existing = installed(&api).await;
    let routes = ROUTES.all(&state);
    let routes: Vec<_> = routes.iter().map(|(k, r)| to_info(k, r, existing.as_ref())).collect();
    let node = api.process.config.name.clone();
    let list = StaticRouteList { node, count: routes.len(), routes };
    Ok(Enveloped(list, meta_of_running(&state)))
}

/// Create a static route
///
/// Every data node installs it in its kernel, and restores it if it is deleted there.
#[utoipa::path(
    post, path = "/api/v1/routes", tag = "routing",
    request_body = StaticRouteRequest,
    responses(
        (status = 201, description = "The new route", body = Envelope<StaticRouteInfo>),
        (status = 409, description = "The table already has a route to that destination", body = ErrorBody),
        (status = 412, description = "The configuration's version does not match `If-Match`", body = ErrorBody),
        (status = 422, description = "Validation failed; all errors are listed", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:write"])),
)]
pub async fn create_static_route(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<StaticRouteRequest>,
) -> Result<(StatusCode, Enveloped<StaticRouteInfo>), ApiError> {
    Ok((StatusCode::CREATED, put(&api, None, request, &caller).await?))
}

/// Update a static route
///
/// A different destination moves the route and changes its ID.
#[utoipa::path(
    put, path = "/api/v1/routes/{id}", tag = "routing",
    params(("id" = String, Path, description = "Destination, such as `192.0.2.0-24`")),
    request_body = StaticRouteRequest,
    responses(
        (status = 200, description = "The updated object", body = Envelope<StaticRouteInfo>),
        (status = 404, description = "No such route", body = ErrorBody),
        (status = 412, description = "The configuration's version does not match `If-Match`", body = ErrorBody),
        (status = 422, description = "Validation failed; all errors are listed", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:write"])),
)]
pub async fn update_static_route(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<StaticRouteRequest>,
) -> ApiResult<StaticRouteInfo> {
    put(&api, Some(id), request, &caller).await
}

/// Delete a static route
#[utoipa::path(
    delete, path = "/api/v1/routes/{id}", tag = "routing",
    params(("id" = String, Path, description = "Destination, such as `192.0.2.0-24`")),
    responses(
        (status = 200, description = "Deleted", body = Envelope<Deleted>),
        (status = 404, description = "No such route", body = ErrorBody),
        (status = 412, description = "The configuration's version does not match `If-Match`", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:write"])),
)]
pub async fn delete_static_route(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    let meta = ROUTES.remove(&api, &key_from_id(&id), &caller).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

/// List kernel routes, at AiFw's path
#[utoipa::path(
    get, path = "/api/v1/routes/system", tag = "routing",
    responses((status = 200, description = "Routes of the responding node", body = Envelope<RouteList>)),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn list_system_routes(api: State<Arc<Api>>, read: Read<NoQuery>) -> ApiResult<RouteList> {
    list_routes(api, read).await
}

pub(crate) fn routes() -> Routes {
    routes![
        list_static_routes,
        create_static_route,
        update_static_route,
        delete_static_route,
        list_system_routes,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_has_no_slash_and_names_its_destination() {
        for (text, fib, key) in [
            ("192.0.2.0/24", 0, "192.0.2.0/24"),
            ("192.0.2.7", 254, "192.0.2.7/32"),
            ("default", 0, DEFAULT),
            ("default", 100, "0.0.0.0/0@100"),
        ] {
            assert_eq!(key_for_destination(text, fib).expect(text), key);
            let id = key.replace('/', "-");
            assert_eq!((key_from_id(&id), key_from_id(key)), (key.to_owned(), key.to_owned()));
        }
        assert!(key_for_destination("192.0.2.1/24", 0).is_err());
    }
}
