//! Daemons of others that run beside ours on every data node, and what is the same for all of them.

use crate::http::extract::{Answer, Enveloped, NoQuery, PathArg, Read, Told, check_limit};
use crate::http::routes::{Routes, routes};
use crate::operations::config::{Refusals, configuration};
use crate::operations::dhcp::caught_up;
use api::ApiError;
use api::types::config::SetRequest;
use api::types::service::{
    NodeServices, ServiceInfo, ServiceList, ServiceLog, ServiceLogQuery, ServiceSwitched,
};
use api::types::{Envelope, ErrorBody};
use axum::extract::State;
use futures::future::join_all;
use gateway::peer::Request;
use gateway::services::{DAEMONS, Daemon, has_companions};
use management::audit::Act;
use management::caller::{Caller, Meta};
use management::moves::STATUS_TIMEOUT;
use management::service::Api;
use model::{Node, NodeRole};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::sync::Arc;

/// How long a node may take that has to ask other programs first.
const PROGRAMS_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(2500);

/// Asks every data node, this one included; what each answers, by name.
pub(super) async fn ask_all<T: DeserializeOwned>(
    api: &Api,
    request: &Request,
) -> Result<Vec<(String, Option<T>)>, ApiError> {
    let local = &api.member()?.local;
    let state = local.store.state();
    let asks_others = matches!(request, Request::Services | Request::Ipsec);
    let within = if asks_others { PROGRAMS_TIMEOUT } else { STATUS_TIMEOUT };
    let ask =
        async |node: &Node| (node.name.clone(), local.ask(node.id, request, within).await.ok());
    let data = state.nodes().filter(|node| node.role == NodeRole::Data);
    Ok(join_all(data.map(ask)).await)
}

/// Changes settings of a daemon at once; also tells which nodes lack it.
pub(super) async fn change(
    api: &Api,
    values: &[SetRequest],
    caller: &Caller,
) -> Result<(Vec<String>, Meta), ApiError> {
    let (done, meta) = configuration(api)?.change(values, "", &caller.into()).await?;
    Ok((done.warnings.into_iter().map(|warning| warning.message).collect(), meta))
}

/// Changes those settings of a section that a request has; also tells what was done, and the state that has them.
pub(super) async fn change_settings<T: Serialize + Sync>(
    api: &Api,
    section: &str,
    request: &T,
    caller: &Caller,
) -> Result<(String, Arc<raft_store::State>, Meta), ApiError> {
    let given = serde_json::to_value(request).map_err(|e| ApiError::internal(e.to_string()))?;
    let given = given.as_object().cloned().unwrap_or_default();
    let path = |key: &str| format!("{section}.{key}");
    let values: Vec<_> =
        given.into_iter().map(|(key, value)| SetRequest { path: path(&key), value }).collect();
    let (warnings, meta) = change(api, &values, caller).await?;
    let state = caught_up(api, meta).await?;
    Ok((sentence("In force on every data node", &warnings), state, meta))
}

/// What was done, and where it does not work yet.
fn sentence(done: &str, warnings: &[String]) -> String {
    std::iter::once(done).chain(warnings.iter().map(String::as_str)).collect::<Vec<_>>().join("; ")
}

/// Switches a daemon on or off, on all data nodes and for good.
pub(super) async fn switch(
    api: &Api,
    daemon: &Daemon,
    enabled: bool,
    caller: &Caller,
) -> Result<Told<ServiceSwitched>, ApiError> {
    let value = SetRequest { path: format!("{}.enabled", daemon.section), value: json!(enabled) };
    let (warnings, meta) = change(api, &[value], caller).await?;
    let done = if enabled { "On for every data node" } else { "Off on every data node" };
    let text = sentence(done, &warnings);
    Ok(Told(text, ServiceSwitched { name: daemon.name.to_owned(), enabled, warnings }, meta))
}

/// Starts a daemon anew on all data nodes.
pub(super) async fn restart(
    api: &Api,
    daemon: &Daemon,
    enabled: bool,
    caller: &Caller,
) -> Result<Told<ServiceSwitched>, ApiError> {
    let name = daemon.name.to_owned();
    if !enabled {
        let why = format!("{}.enabled is false: there is nothing to restart", daemon.section);
        return Err(ApiError::conflict(why));
    }
    let journal = api.journal()?;
    let act = Act::new("service.restart", format!("service/{name}"));
    let note = journal.begin(&caller.into(), act).await;
    let request = Request::RestartService { name: name.clone() };
    let answers = ask_all::<Option<bool>>(api, &request).await?;
    let (mut warnings, mut lacking) = (Vec::new(), 0);
    for (node, answer) in &answers {
        match answer {
            Some(Some(false)) => {
                lacking += 1;
                warnings.push(format!("{} is not installed on {node}", daemon.program()));
            }
            None => warnings.push(format!("{node} does not answer")),
            // It has one, or is simulated.
            Some(Some(true) | None) => {}
        }
    }
    journal.end(note, "done", json!({ "warnings": warnings })).await;
    if lacking > 0 && lacking == answers.len() {
        return Err(daemon.not_installed());
    }
    let meta = Meta::at(api.member()?.local.store.state().applied());
    let text = sentence("Restarted", &warnings);
    Ok(Told(text, ServiceSwitched { name, enabled, warnings }, meta))
}

/// How a daemon is on this node; nothing is known of it where none runs.
pub(super) async fn here(api: &Api, daemon: &Daemon) -> Result<ServiceInfo, ApiError> {
    Ok(api.member()?.companions.get(daemon.name).await.unwrap_or_default())
}

/// The log of a daemon on this node.
pub(super) async fn log(api: &Api, daemon: &Daemon, query: ServiceLogQuery) -> Answer<ServiceLog> {
    check_limit(query.lines, ServiceLogQuery::LINES_MAX)?;
    let member = api.member()?;
    if has_companions(&member.local) && !daemon.is_installed() {
        return Err(daemon.not_installed());
    }
    let count = usize::try_from(query.lines.unwrap_or(ServiceLogQuery::LINES_DEFAULT));
    let search = query.search.unwrap_or_default().to_lowercase();
    let is_wanted = |line: &str| line.to_lowercase().contains(&search);
    let lines = member.companions.log(daemon.name, count.unwrap_or(usize::MAX), is_wanted).await;
    let lines = lines.map_err(ApiError::conflict)?;
    let node = api.process.config.name.clone();
    Ok(Enveloped(ServiceLog { node, count: lines.len(), lines }, Meta::default()))
}

/// List the daemons beside `bngd`
///
/// On every data node: what the configuration wants, what runs, and what is missing.
#[utoipa::path(
    get, path = "/api/v1/services", tag = "system",
    responses((status = 200, description = "By node", body = Envelope<ServiceList>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn list_services(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> Answer<ServiceList> {
    let answers = ask_all::<Vec<ServiceInfo>>(&api, &Request::Services).await?;
    let nodes: Vec<_> =
        answers.into_iter().map(|(node, services)| NodeServices { node, services }).collect();
    Ok(Enveloped(ServiceList { count: nodes.len(), nodes }, Meta::default()))
}

fn named(name: &str) -> Result<&'static Daemon, ApiError> {
    let daemon = DAEMONS.into_iter().find(|daemon| daemon.name == name);
    daemon.ok_or_else(|| ApiError::not_found(format!("service {name}")))
}

/// Run a daemon on every data node
#[utoipa::path(
    post, path = "/api/v1/services/{name}/start", tag = "system",
    params(("name" = String, Path, description = "As the list has it: `time`, `dns`, `bgp`, `zebra` or `ipsec`")),
    responses((status = 200, description = "It is switched on", body = Envelope<ServiceSwitched>),
        (status = 404, description = "No such service", body = ErrorBody), Refusals),
    security(("jwt" = ["settings:write"])),
)]
pub async fn start_service(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
) -> Result<Told<ServiceSwitched>, ApiError> {
    switch(&api, named(&name)?, true, &caller).await
}

/// End a daemon on every data node
#[utoipa::path(
    post, path = "/api/v1/services/{name}/stop", tag = "system",
    params(("name" = String, Path, description = "As the list has it: `time`, `dns`, `bgp`, `zebra` or `ipsec`")),
    responses((status = 200, description = "It is switched off", body = Envelope<ServiceSwitched>),
        (status = 404, description = "No such service", body = ErrorBody), Refusals),
    security(("jwt" = ["settings:write"])),
)]
pub async fn stop_service(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
) -> Result<Told<ServiceSwitched>, ApiError> {
    switch(&api, named(&name)?, false, &caller).await
}

/// Start a daemon anew on every data node
///
/// All do so at once: with `bgp`, the core loses the routes to subscribers for some seconds.
#[utoipa::path(
    post, path = "/api/v1/services/{name}/restart", tag = "system",
    params(("name" = String, Path, description = "As the list has it: `time`, `dns`, `bgp`, `zebra` or `ipsec`")),
    responses((status = 200, description = "They were told", body = Envelope<ServiceSwitched>),
        (status = 404, description = "No such service", body = ErrorBody),
        (status = 409, description = "It is off", body = ErrorBody)),
    security(("jwt" = ["settings:write"])),
)]
pub async fn restart_service(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
) -> Result<Told<ServiceSwitched>, ApiError> {
    let (daemon, state) = (named(&name)?, api.read(api::ReadLevel::Linearizable).await?);
    restart(&api, daemon, daemon.is_enabled(&gateway::settings::running(&state).config), &caller)
        .await
}

/// Show what a daemon has said on the node that answers
#[utoipa::path(
    get, path = "/api/v1/services/{name}/logs", tag = "system",
    params(("name" = String, Path, description = "As the list has it: `time`, `dns`, `bgp`, `zebra` or `ipsec`"), ServiceLogQuery),
    responses((status = 200, description = "Its newest lines", body = Envelope<ServiceLog>),
        (status = 404, description = "No such service", body = ErrorBody)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn service_log(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    read: Read<ServiceLogQuery>,
) -> Answer<ServiceLog> {
    log(&api, named(&name)?, read.query).await
}

pub(crate) fn routes() -> Routes {
    routes![list_services, start_service, stop_service, restart_service, service_log]
}
