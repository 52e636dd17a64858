//! Managed services: the third-party daemons that run on every data node, and the operations common to them.

use crate::http::extract::{
    ApiResult, Enveloped, NoQuery, PathArg, Read, WithMessage, check_limit,
};
use crate::http::routes::{Routes, routes};
use crate::operations::config::{WriteErrors, configuration};
use crate::operations::dhcp::caught_up;
use api::ApiError;
use api::types::config::{ApplyRequest, SetRequest};
use api::types::service::{
    NodeServices, ServiceInfo, ServiceList, ServiceLog, ServiceLogQuery, ServiceSwitched,
};
use api::types::{Envelope, ErrorBody};
use api::url_mask::mask_urls_in;
use axum::extract::State;
use context::peer::{PeerRequest, Request, request};
use futures::future::join_all;
use management::audit::AuditEvent;
use management::auth::caller::{Caller, Meta};
use management::cluster::switchover::STATUS_TIMEOUT;
use management::config::{MASK, UrlVisibility};
use management::errors::not_installed;
use management::service::Api;
use model::{Node, NodeRole, Secret};
use serde::Serialize;
use services::{DAEMONS, Daemon, has_managed_services};

use serde_json::json;
use std::sync::Arc;

/// Timeout of requests for which a node must query other programs.
const PROGRAMS_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(2500);

/// Sends a request to every data node, including this one; returns each node's name and response.
pub(super) async fn request_all<R: PeerRequest>(
    api: &Api,
    request: &R,
) -> Result<Vec<(String, Option<R::Response>)>, ApiError> {
    let context = &api.member()?.context;
    let state = context.store.state();
    let queries_programs = matches!(request.clone().into(), Request::Services | Request::Ipsec);
    let timeout = if queries_programs { PROGRAMS_TIMEOUT } else { STATUS_TIMEOUT };
    let send = async |node: &Node| {
        (node.name.clone(), context.request(node.id, request, timeout).await.ok())
    };
    let data = state.nodes().filter(|node| node.role == NodeRole::Data);
    Ok(join_all(data.map(send)).await)
}

/// Changes a service's settings immediately; returns warnings about nodes that lack the daemon.
pub(super) async fn change(
    api: &Api,
    values: &[SetRequest],
    caller: &Caller,
) -> Result<(Vec<String>, Meta), ApiError> {
    let (done, meta) = configuration(api)?.change(values, "", &caller.into()).await?;
    Ok((done.warnings.into_iter().map(|warning| warning.message).collect(), meta))
}

/// Sets the fields of `request` in `section`; returns a message for the operator and the updated state.
pub(super) async fn change_settings<T: Serialize + Sync>(
    api: &Api,
    section: &str,
    request: &T,
    caller: &Caller,
) -> Result<(String, Arc<raft_store::State>, Meta), ApiError> {
    let fields = serde_json::to_value(request).map_err(|e| ApiError::internal(e.to_string()))?;
    let fields = fields.as_object().cloned().unwrap_or_default();
    let values: Vec<_> = fields
        .into_iter()
        .map(|(key, value)| SetRequest { path: format!("{section}.{key}"), value })
        .collect();
    let (warnings, meta) = change(api, &values, caller).await?;
    let state = caught_up(api, meta).await?;
    Ok((with_warnings("Applied on every data node", &warnings), state, meta))
}

/// Replaces a whole section, in which masked secrets are kept. Returns the updated state.
pub(super) async fn replace_section<T: Serialize + Sync>(
    api: &Api,
    section: &str,
    settings: &T,
    caller: &Caller,
) -> Result<(Arc<raft_store::State>, Meta), ApiError> {
    let value = serde_json::to_value(settings).map_err(|e| ApiError::internal(e.to_string()))?;
    let changes = vec![SetRequest { path: section.to_owned(), value }];
    let request = ApplyRequest { changes, comment: String::new() };
    let (_, meta) = configuration(api)?.apply_values(&request, &caller.into()).await?;
    Ok((caught_up(api, meta).await?, meta))
}

/// Returns the placeholder for a secret, if there is one.
pub(super) fn masked(secret: Option<&Secret>) -> Option<Secret> {
    secret.map(|_| Secret::new(MASK))
}

/// Returns a secret from a request, or the stored one for the placeholder.
pub(super) fn unmasked(given: Option<Secret>, stored: Option<&Secret>) -> Option<Secret> {
    if given.as_ref().is_some_and(|given| given.expose() == MASK) { stored.cloned() } else { given }
}

/// Joins a result message and its warnings.
fn with_warnings(done: &str, warnings: &[String]) -> String {
    std::iter::once(done).chain(warnings.iter().map(String::as_str)).collect::<Vec<_>>().join("; ")
}

/// Enables or disables a service persistently, on all data nodes.
pub(super) async fn switch(
    api: &Api,
    daemon: &Daemon,
    enabled: bool,
    caller: &Caller,
) -> Result<WithMessage<ServiceSwitched>, ApiError> {
    let value = SetRequest { path: format!("{}.enabled", daemon.section), value: json!(enabled) };
    let (warnings, meta) = change(api, &[value], caller).await?;
    let done = if enabled { "Enabled on every data node" } else { "Disabled on every data node" };
    let text = with_warnings(done, &warnings);
    Ok(WithMessage(text, ServiceSwitched { name: daemon.name.to_owned(), enabled, warnings }, meta))
}

/// Begins to restart a service on one data node after the other.
pub(super) async fn restart(
    api: &Api,
    daemon: &'static Daemon,
    enabled: bool,
    caller: &Caller,
) -> Result<WithMessage<ServiceSwitched>, ApiError> {
    let name = daemon.name.to_owned();
    if !enabled {
        let why = format!("{}.enabled is false: there is nothing to restart", daemon.section);
        return Err(ApiError::conflict(why));
    }
    let journal = api.journal()?;
    let audit = AuditEvent::new("service.restart", format!("service/{name}"));
    let pending = journal.begin(&caller.into(), audit).await;
    let responses = request_all(api, &request::Services).await?;
    let mut warnings = Vec::new();
    let mut missing = 0;
    for (node, response) in &responses {
        let Some(services) = response else {
            warnings.push(format!("{node} does not respond"));
            continue;
        };
        // A simulated node does not list the service, and does not count as lacking it.
        let service = services.iter().find(|service| service.name == name);
        if service.is_some_and(|service| !service.installed) {
            missing += 1;
            warnings.push(format!("{} is not installed on {node}", daemon.program()));
        }
    }
    let after = json!({ "warnings": warnings });
    if missing > 0 && missing == responses.len() {
        let error = not_installed(daemon);
        journal.end(pending, &format!("refused: {error}"), after).await;
        return Err(error);
    }
    journal.end(pending, "done", after).await;
    tokio::spawn(management::cluster::restart::restart_in_turn(api.member()?.clone(), daemon));
    let meta = Meta::at(api.member()?.context.store.state().applied());
    let text = with_warnings("Restarting on one data node after the other", &warnings);
    Ok(WithMessage(text, ServiceSwitched { name, enabled, warnings }, meta))
}

/// Returns a service's status on this node; the default if the node runs no services.
pub(super) async fn local_status(api: &Api, daemon: &Daemon) -> Result<ServiceInfo, ApiError> {
    Ok(api.member()?.services.get(daemon.name).await.unwrap_or_default())
}

/// Returns a service's log on this node.
pub(super) async fn log(
    api: &Api,
    daemon: &Daemon,
    query: ServiceLogQuery,
) -> ApiResult<ServiceLog> {
    check_limit(query.lines, ServiceLogQuery::LINES_MAX)?;
    let member = api.member()?;
    if has_managed_services(&member.context) && !daemon.is_installed() {
        return Err(not_installed(daemon));
    }
    let count = usize::try_from(query.lines.unwrap_or(ServiceLogQuery::LINES_DEFAULT));
    let search = query.search.unwrap_or_default().to_lowercase();
    let urls = UrlVisibility::current();
    // The search must not see more than the caller, who could otherwise guess a URL letter by letter.
    let is_wanted = |line: &str| shown_line(line, urls).to_lowercase().contains(&search);
    let lines = member.services.log(daemon.name, count.unwrap_or(usize::MAX), is_wanted).await;
    let lines = lines.map_err(|error| ApiError::conflict(error.to_string()))?;
    let lines: Vec<String> = lines.iter().map(|line| shown_line(line, urls)).collect();
    let node = api.process.config.name.clone();
    Ok(Enveloped(ServiceLog { node, count: lines.len(), lines }, Meta::default()))
}

/// Returns what a caller may see of a line of a service's log, which may quote the URLs in its configuration.
fn shown_line(line: &str, urls: UrlVisibility) -> String {
    match urls {
        UrlVisibility::Whole => line.to_owned(),
        UrlVisibility::Masked => mask_urls_in(line),
    }
}

/// List managed services
///
/// For every data node: which services are enabled, running or not installed.
#[utoipa::path(
    get, path = "/api/v1/services", tag = "system",
    responses((status = 200, description = "Status of each node", body = Envelope<ServiceList>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn list_services(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> ApiResult<ServiceList> {
    let responses = request_all(&api, &request::Services).await?;
    let nodes: Vec<_> =
        responses.into_iter().map(|(node, services)| NodeServices { node, services }).collect();
    Ok(Enveloped(ServiceList { count: nodes.len(), nodes }, Meta::default()))
}

fn named(name: &str) -> Result<&'static Daemon, ApiError> {
    let daemon = DAEMONS.into_iter().find(|daemon| daemon.name == name);
    daemon.ok_or_else(|| ApiError::not_found(format!("service {name}")))
}

/// Start a service on every data node
#[utoipa::path(
    post, path = "/api/v1/services/{name}/start", tag = "system",
    params(("name" = String, Path, description = "Service name: `time`, `dns`, `bgp`, `ospf`, `ospf6`, `bfd`, `zebra`, `ipsec`, `ids` or `proxy`")),
    responses((status = 200, description = "The service is enabled", body = Envelope<ServiceSwitched>),
        (status = 404, description = "No such service", body = ErrorBody), WriteErrors),
    security(("jwt" = ["settings:write"])),
)]
pub async fn start_service(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
) -> Result<WithMessage<ServiceSwitched>, ApiError> {
    switch(&api, named(&name)?, true, &caller).await
}

/// Stop a service on every data node
#[utoipa::path(
    post, path = "/api/v1/services/{name}/stop", tag = "system",
    params(("name" = String, Path, description = "Service name: `time`, `dns`, `bgp`, `ospf`, `ospf6`, `bfd`, `zebra`, `ipsec`, `ids` or `proxy`")),
    responses((status = 200, description = "The service is disabled", body = Envelope<ServiceSwitched>),
        (status = 404, description = "No such service", body = ErrorBody), WriteErrors),
    security(("jwt" = ["settings:write"])),
)]
pub async fn stop_service(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
) -> Result<WithMessage<ServiceSwitched>, ApiError> {
    switch(&api, named(&name)?, false, &caller).await
}

/// Restart a service on every data node
///
/// The nodes restart it one after the other, standbys first, and the response does not wait for that. A node hands its
/// groups over before it restarts a routing daemon.
#[utoipa::path(
    post, path = "/api/v1/services/{name}/restart", tag = "system",
    params(("name" = String, Path, description = "Service name: `time`, `dns`, `bgp`, `ospf`, `ospf6`, `bfd`, `zebra`, `ipsec`, `ids` or `proxy`")),
    responses((status = 200, description = "The restarts have begun", body = Envelope<ServiceSwitched>),
        (status = 404, description = "No such service", body = ErrorBody),
        (status = 409, description = "The service is disabled", body = ErrorBody)),
    security(("jwt" = ["settings:write"])),
)]
pub async fn restart_service(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
) -> Result<WithMessage<ServiceSwitched>, ApiError> {
    let daemon = named(&name)?;
    let state = api.read(api::ReadLevel::Linearizable).await?;
    let enabled = daemon.is_enabled(&context::settings::running(&state).config);
    restart(&api, daemon, enabled, &caller).await
}

/// Show a service's log on the responding node
#[utoipa::path(
    get, path = "/api/v1/services/{name}/logs", tag = "system",
    params(("name" = String, Path, description = "Service name: `time`, `dns`, `bgp`, `ospf`, `ospf6`, `bfd`, `zebra`, `ipsec`, `ids` or `proxy`"), ServiceLogQuery),
    responses((status = 200, description = "The latest log lines", body = Envelope<ServiceLog>),
        (status = 404, description = "No such service", body = ErrorBody)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn service_log(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    read: Read<ServiceLogQuery>,
) -> ApiResult<ServiceLog> {
    log(&api, named(&name)?, read.query).await
}

pub(crate) fn routes() -> Routes {
    routes![list_services, start_service, stop_service, restart_service, service_log]
}
