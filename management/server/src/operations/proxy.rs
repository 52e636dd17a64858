//! The reverse proxy.

use crate::http::extract::{ApiResult, Enveloped, NoQuery, Read, WithMessage};
use crate::http::routes::{Routes, routes};
use crate::operations::config::WriteErrors;
use crate::operations::objects::{Kind, Section, Subject, kind, section};
use crate::operations::services::{list_services, log, restart, switch};
use api::types::config::{
    ProxyCertificateConfig, ProxyConfig, ProxyEntrypointConfig, ProxyMiddlewareConfig,
    ProxyOptionsConfig, ProxyRouterConfig, ProxyServiceConfig,
};
use api::types::service::{ServiceList, ServiceLog, ServiceLogQuery, ServiceSwitched};
use api::types::{ActionAnswer, Envelope, ErrorBody};
use api::{ApiError, Permission, ReadLevel};
use axum::extract::State;
use context::settings::running;
use management::auth::caller::Caller;
use management::errors::not_installed;
use management::service::Api;
use services::{PROXY, check_proxy, has_managed_services};
use std::sync::Arc;

const SUBJECT: Subject =
    Subject { tag: "proxy", reads: Permission::ProxyRead, writes: Permission::ProxyWrite };
pub(crate) static SETTINGS: Section = section!(SUBJECT, "reverse-proxy/config", "reverse proxy settings", proxy: ProxyConfig,
    [enabled, address, group, log_level, access_log_enabled, access_log_format, metrics_enabled, metrics_address]);
pub(crate) static KINDS: [Kind; 11] = [
    kind!(SUBJECT, "reverse-proxy/entrypoints", "entry point", proxy.entrypoints: ProxyEntrypointConfig),
    kind!(SUBJECT, "reverse-proxy/http/routers", "HTTP router", proxy.http_routers: ProxyRouterConfig),
    kind!(SUBJECT, "reverse-proxy/http/services", "HTTP service", proxy.http_services: ProxyServiceConfig),
    kind!(SUBJECT, "reverse-proxy/http/middlewares", "HTTP middleware", proxy.http_middlewares: ProxyMiddlewareConfig),
    kind!(SUBJECT, "reverse-proxy/tcp/routers", "TCP router", proxy.tcp_routers: ProxyRouterConfig),
    kind!(SUBJECT, "reverse-proxy/tcp/services", "TCP service", proxy.tcp_services: ProxyServiceConfig),
    kind!(SUBJECT, "reverse-proxy/udp/routers", "UDP router", proxy.udp_routers: ProxyRouterConfig),
    kind!(SUBJECT, "reverse-proxy/udp/services", "UDP service", proxy.udp_services: ProxyServiceConfig),
    kind!(SUBJECT, "reverse-proxy/tls/certs", "proxy certificate", proxy.tls_certs: ProxyCertificateConfig),
    kind!(SUBJECT, "reverse-proxy/tls/options", "set of TLS options", proxy.tls_options: ProxyOptionsConfig),
    kind!(SUBJECT, "reverse-proxy/cert-resolvers", "certificate resolver", proxy.cert_resolvers: ProxyOptionsConfig),
];

/// Fails on a data node without Traefik.
fn require_traefik(api: &Api) -> Result<(), ApiError> {
    let is_missing = has_managed_services(&api.member()?.context) && !PROXY.is_installed();
    if is_missing { Err(not_installed(&PROXY)) } else { Ok(()) }
}

/// Show the reverse proxy's state on each data node
#[utoipa::path(
    get, path = "/api/v1/reverse-proxy/status", tag = "proxy",
    responses(
        (status = 200, description = "Done", body = Envelope<ServiceList>),
    ),
    security(("jwt" = ["proxy:read"])),
)]
pub async fn proxy_status(api: State<Arc<Api>>, read: Read<NoQuery>) -> ApiResult<ServiceList> {
    let Enveloped(mut list, meta) = list_services(api, read).await?;
    for services in list.nodes.iter_mut().filter_map(|node| node.services.as_mut()) {
        services.retain(|service| service.name == PROXY.name);
    }
    Ok(Enveloped(list, meta))
}

/// Start the reverse proxy on every data node
#[utoipa::path(
    post, path = "/api/v1/reverse-proxy/start", tag = "proxy",
    responses(
        (status = 200, description = "Done", body = ActionAnswer<ServiceSwitched>),
        (status = 503, description = "Traefik is not installed", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["proxy:write"])),
)]
pub async fn start_proxy(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<WithMessage<ServiceSwitched>, ApiError> {
    require_traefik(&api)?;
    switch(&api, &PROXY, true, &caller).await
}

/// Stop the reverse proxy on every data node
#[utoipa::path(
    post, path = "/api/v1/reverse-proxy/stop", tag = "proxy",
    responses(
        (status = 200, description = "Done", body = ActionAnswer<ServiceSwitched>),
        WriteErrors,
    ),
    security(("jwt" = ["proxy:write"])),
)]
pub async fn stop_proxy(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<WithMessage<ServiceSwitched>, ApiError> {
    switch(&api, &PROXY, false, &caller).await
}

/// Restart the reverse proxy on one data node after the other
#[utoipa::path(
    post, path = "/api/v1/reverse-proxy/restart", tag = "proxy",
    responses(
        (status = 200, description = "Done", body = ActionAnswer<ServiceSwitched>),
        (status = 409, description = "It is disabled", body = ErrorBody),
        (status = 503, description = "Traefik is not installed", body = ErrorBody),
    ),
    security(("jwt" = ["proxy:write"])),
)]
pub async fn restart_proxy(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<WithMessage<ServiceSwitched>, ApiError> {
    let enabled = running(&*api.read(ReadLevel::Linearizable).await?).config.proxy.enabled;
    restart(&api, &PROXY, enabled, &caller).await
}

/// Show the reverse proxy's log on this node
///
/// It includes the access log.
#[utoipa::path(
    get, path = "/api/v1/reverse-proxy/logs", tag = "proxy",
    params(ServiceLogQuery),
    responses(
        (status = 200, description = "Done", body = Envelope<ServiceLog>),
        (status = 503, description = "Traefik is not installed", body = ErrorBody),
    ),
    security(("jwt" = ["proxy:read"])),
)]
pub async fn proxy_log(
    State(api): State<Arc<Api>>,
    read: Read<ServiceLogQuery>,
) -> ApiResult<ServiceLog> {
    log(&api, &PROXY, read.query).await
}

/// Have Traefik check the reverse proxy's settings
///
/// While the proxy is enabled, each commit does so too.
#[utoipa::path(
    post, path = "/api/v1/reverse-proxy/validate", tag = "proxy",
    responses(
        (status = 200, description = "They are valid", body = Envelope<ServiceList>),
        (status = 422, description = "Traefik refuses them", body = ErrorBody),
        (status = 503, description = "Traefik is not installed", body = ErrorBody),
    ),
    security(("jwt" = ["proxy:write"])),
)]
pub async fn validate_proxy(api: State<Arc<Api>>) -> ApiResult<ServiceList> {
    let settings = running(&*api.read(ReadLevel::Linearizable).await?);
    if !PROXY.is_installed() {
        return Err(not_installed(&PROXY));
    }
    check_proxy(&settings.config.proxy)
        .await
        .map_err(|why| ApiError::invalid("proxy", why.to_string()))?;
    proxy_status(api, Read { level: ReadLevel::default(), query: NoQuery {} }).await
}

/// Confirm that the reverse proxy runs as configured
///
/// Changes take effect when they are saved. This reports a data node on which they have not.
#[utoipa::path(
    post, path = "/api/v1/reverse-proxy/apply", tag = "proxy",
    responses(
        (status = 200, description = "Done", body = Envelope<ServiceList>),
        (status = 409, description = "A data node has a problem", body = ErrorBody),
        (status = 503, description = "Traefik is not installed", body = ErrorBody),
    ),
    security(("jwt" = ["proxy:write"])),
)]
pub async fn apply_proxy(api: State<Arc<Api>>) -> ApiResult<ServiceList> {
    require_traefik(&api)?;
    let status = proxy_status(api, Read { level: ReadLevel::default(), query: NoQuery {} }).await?;
    for node in &status.0.nodes {
        let problem = match &node.services {
            Some(services) => services.iter().find_map(|service| service.problem.as_deref()),
            None => Some("it does not respond"),
        };
        if let Some(why) = problem {
            return Err(ApiError::conflict(format!("node {}: {why}", node.node)));
        }
    }
    Ok(status)
}

pub(crate) fn routes() -> Routes {
    let actions = routes![
        proxy_status,
        start_proxy,
        stop_proxy,
        restart_proxy,
        proxy_log,
        validate_proxy,
        apply_proxy
    ];
    KINDS.iter().map(Kind::routes).fold(actions.merge(SETTINGS.routes()), Routes::merge)
}
