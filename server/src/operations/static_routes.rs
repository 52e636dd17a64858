//! Static routes.

use crate::http::extract::{Answer, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::amend;
use crate::operations::network::list_routes;
use api::ApiError;
use api::types::config::{RouteConfig, route_key};
use api::types::network::RouteList;
use api::types::route::{StaticRouteInfo, StaticRouteList, StaticRouteRequest};
use api::types::{Deleted, Envelope, ErrorBody};
use axum::extract::State;
use axum::http::StatusCode;
use dataplane::StaticRoutes;
use gateway::settings::settings;
use management::caller::Caller;
use management::config::{Amendment, meta_of_running};
use management::service::Api;
use model::{Ipv4Net, StaticRoute};
use std::collections::BTreeSet;
use std::sync::Arc;

const SECTION: &str = "routes";
const DEFAULT: &str = "0.0.0.0/0";

/// The key in the configuration for what stands in paths, where a slash has no place.
fn key_of(id: &str) -> String {
    match id.rsplit_once('-') {
        Some((address, prefix_len)) => format!("{address}/{prefix_len}"),
        None => id.to_owned(),
    }
}

/// The key of a destination in a routing table, of which 0 is `main`.
fn key_to(destination: &str, fib: u32) -> Result<String, ApiError> {
    let text = if destination == "default" { DEFAULT } else { destination };
    let network: Result<Ipv4Net, _> = text.parse();
    let network = network.map_err(|e| ApiError::invalid("destination", e.to_string()))?;
    Ok(route_key(network, if fib == 0 { StaticRoute::MAIN } else { fib }))
}

fn shown(key: &str, route: &RouteConfig, there: Option<&BTreeSet<String>>) -> StaticRouteInfo {
    let (destination, table) = key.split_once('@').unwrap_or((key, "0"));
    StaticRouteInfo {
        id: key.replace('/', "-"),
        destination: destination.to_owned(),
        gateway: route.gateway.clone(),
        interface: route.interface.clone(),
        fib: table.parse().unwrap_or_default(),
        metric: route.metric,
        enabled: route.enabled,
        description: route.description.clone(),
        installed: there.map(|there| there.contains(key)),
    }
}

/// Keys of the static routes in this node's kernel; `None` where none are put.
async fn installed(api: &Api) -> Option<BTreeSet<String>> {
    let plane = api.process.config.dataplane.as_ref()?;
    if plane.simulated {
        return None;
    }
    let there = StaticRoutes::open().ok()?.there().await.ok()?;
    Some(there.iter().map(|route| route_key(route.destination, route.table)).collect())
}

/// Adds a route, or changes the one of that id.
async fn put(
    api: &Api,
    id: Option<String>,
    request: StaticRouteRequest,
    caller: &Caller,
) -> Answer<StaticRouteInfo> {
    let key = key_to(&request.destination, request.fib)?;
    let route = RouteConfig {
        gateway: request.gateway.to_string(),
        interface: request.interface,
        metric: request.metric,
        enabled: request.enabled,
        description: request.description,
    };
    let old = id.as_deref().map(key_of);
    let plan = |state: &raft_store::State| {
        let there = settings(state).routes;
        let mut amendments = Vec::new();
        if let Some(old) = &old {
            if !there.contains_key(old) {
                return Err(ApiError::not_found(format!("route to {old}")));
            }
            if *old != key {
                amendments.push(Amendment::remove(&[SECTION, old]));
            }
        }
        if old.as_ref() != Some(&key) && there.contains_key(&key) {
            return Err(ApiError::conflict(format!("there is a route to {key}")));
        }
        amendments.push(Amendment::put(&[SECTION, &key], &route)?);
        Ok(amendments)
    };
    let meta = amend(api, &format!("route to {key}"), caller, plan).await?;
    Ok(Enveloped(shown(&key, &route, None), meta))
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
) -> Answer<StaticRouteList> {
    let state = api.read(level).await?;
    let there = installed(&api).await;
    let routes = settings(&state).routes;
    let routes: Vec<_> = routes.iter().map(|(k, r)| shown(k, r, there.as_ref())).collect();
    let node = api.process.config.name.clone();
    let list = StaticRouteList { node, count: routes.len(), routes };
    Ok(Enveloped(list, meta_of_running(&state)))
}

/// Add a static route
///
/// Every data node puts it into its kernel, and again when it is lost there.
#[utoipa::path(
    post, path = "/api/v1/routes", tag = "routing",
    request_body = StaticRouteRequest,
    responses(
        (status = 201, description = "The new route", body = Envelope<StaticRouteInfo>),
        (status = 409, description = "There is one to that destination in that table", body = ErrorBody),
        (status = 412, description = "The configuration is not at the version that `If-Match` names", body = ErrorBody),
        (status = 422, description = "Everything that is wrong", body = ErrorBody),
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

/// Change a static route
///
/// Another destination moves it, and changes its id.
#[utoipa::path(
    put, path = "/api/v1/routes/{id}", tag = "routing",
    params(("id" = String, Path, description = "Its destination, such as `192.0.2.0-24`")),
    request_body = StaticRouteRequest,
    responses(
        (status = 200, description = "As it is now", body = Envelope<StaticRouteInfo>),
        (status = 404, description = "No such route", body = ErrorBody),
        (status = 412, description = "The configuration is not at the version that `If-Match` names", body = ErrorBody),
        (status = 422, description = "Everything that is wrong", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:write"])),
)]
pub async fn update_static_route(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<StaticRouteRequest>,
) -> Answer<StaticRouteInfo> {
    put(&api, Some(id), request, &caller).await
}

/// Remove a static route
#[utoipa::path(
    delete, path = "/api/v1/routes/{id}", tag = "routing",
    params(("id" = String, Path, description = "Its destination, such as `192.0.2.0-24`")),
    responses(
        (status = 200, description = "It is gone", body = Envelope<Deleted>),
        (status = 404, description = "No such route", body = ErrorBody),
        (status = 412, description = "The configuration is not at the version that `If-Match` names", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:write"])),
)]
pub async fn delete_static_route(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Answer<Deleted> {
    let key = key_of(&id);
    let plan = |state: &raft_store::State| {
        if !settings(state).routes.contains_key(&key) {
            return Err(ApiError::not_found(format!("route to {key}")));
        }
        Ok(vec![Amendment::remove(&[SECTION, &key])])
    };
    let meta = amend(&api, &format!("no route to {key}"), &caller, plan).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

/// List kernel routes, as AiFw names them
#[utoipa::path(
    get, path = "/api/v1/routes/system", tag = "routing",
    responses((status = 200, description = "Routes of the node that answers", body = Envelope<RouteList>)),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn list_system_routes(api: State<Arc<Api>>, read: Read<NoQuery>) -> Answer<RouteList> {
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
            assert_eq!(key_to(text, fib).expect(text), key);
            let id = key.replace('/', "-");
            assert_eq!((key_of(&id), key_of(key)), (key.to_owned(), key.to_owned()));
        }
        assert!(key_to("192.0.2.1/24", 0).is_err());
    }
}
