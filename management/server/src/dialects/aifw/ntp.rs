//! NTP service.

use super::forms::{Form, check, extract, fields, to_form};
use super::interfaces::MessageError;
use super::{AifwResult, Bare, Created, Data, Done, Json, read};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg, WithMessage};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::time;
use api::types::config::TimeSourceConfig;
use api::types::ntp::{TimeSettings, TimeSource};
use api::types::service::ServiceLogQuery;
use axum::Router;
use axum::extract::{Query, State};
use management::auth::caller::Caller;
use management::service::Api;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::Arc;

const SETTINGS: [&str; 7] = [
    "enabled",
    "clock_discipline",
    "clock_step_threshold_ms",
    "clock_panic_threshold_ms",
    "ntp_enabled",
    "ntp_rate_limit",
    "ntp_rate_burst",
];
const SOURCE: [&str; 5] = ["address", "nts", "min_poll", "max_poll", "enabled"];

/// Read-only fields of the form.
fn fixed() -> Form {
    fields(json!({
        "log_level": "info",
        "ntp_listen": "0.0.0.0:123",
        "ntp_interfaces": [],
        "nts_enabled": false,
        "nts_ke_listen": "",
        "nts_certificate": "",
        "nts_private_key": "",
        "ptp_enabled": false,
        "ptp_domain": 0,
        "ptp_interface": "",
        "ptp_transport": "udp-ipv4",
        "ptp_priority1": 128,
        "ptp_priority2": 128,
        "ptp_delay_mechanism": "e2e",
        "metrics_enabled": false,
        "metrics_listen": "",
        "management_enabled": false,
        "management_listen": "",
    }))
}

#[derive(Serialize)]
struct Status {
    running: bool,
    version: String,
    sources_count: usize,
}

async fn status(api: State<Arc<Api>>) -> AifwResult<Bare<Status>> {
    let Enveloped(current, _) = time::time_status(api, read(NoQuery {})).await?;
    Ok(Bare(Status {
        running: current.running,
        version: current.version,
        sources_count: current.sources_count,
    }))
}

async fn settings(api: State<Arc<Api>>) -> AifwResult<Bare<Form>> {
    let Enveloped(current, _) = time::time_config(api, read(NoQuery {})).await?;
    Ok(Bare(to_form(&current, &SETTINGS, fixed())))
}

async fn change(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> Result<Done, MessageError> {
    check(&form, &fixed())?;
    let request: TimeSettings = extract(form, &SETTINGS)?;
    let WithMessage(text, ..) = time::set_time_config(caller, api, Body(request)).await?;
    Ok(Done(text))
}

async fn apply(api: State<Arc<Api>>) -> Result<Done, MessageError> {
    Ok(Done(time::apply_time(api).await?.0.to_owned()))
}

async fn start(caller: Caller, api: State<Arc<Api>>) -> Result<Done, MessageError> {
    let WithMessage(text, ..) = time::start_time(caller, api).await?;
    Ok(Done(text))
}

async fn stop(caller: Caller, api: State<Arc<Api>>) -> Result<Done, MessageError> {
    let WithMessage(text, ..) = time::stop_time(caller, api).await?;
    Ok(Done(text))
}

async fn restart(caller: Caller, api: State<Arc<Api>>) -> Result<Done, MessageError> {
    let WithMessage(text, ..) = time::restart_time(caller, api).await?;
    Ok(Done(text))
}

/// Query parameters of a service log.
#[derive(Deserialize)]
pub(super) struct Lines {
    lines: Option<u32>,
    search: Option<String>,
}

impl From<Lines> for ServiceLogQuery {
    fn from(Lines { lines, search }: Lines) -> Self {
        Self { lines: lines.map(|lines| lines.clamp(1, Self::LINES_MAX)), search }
    }
}

async fn log(api: State<Arc<Api>>, Query(lines): Query<Lines>) -> AifwResult<Data<Vec<String>>> {
    let Enveloped(log, _) = time::time_log(api, read(lines.into())).await?;
    Ok(Data(log.lines))
}

#[derive(Serialize)]
struct Source {
    id: String,
    address: String,
    nts: bool,
    min_poll: u8,
    max_poll: u8,
    enabled: bool,
}

impl From<TimeSource> for Source {
    fn from(source: TimeSource) -> Self {
        Self {
            id: source.id,
            address: source.address,
            nts: source.nts,
            min_poll: source.min_poll,
            max_poll: source.max_poll,
            enabled: source.enabled,
        }
    }
}

async fn sources(api: State<Arc<Api>>) -> AifwResult<Data<Vec<Source>>> {
    let Enveloped(list, _) = time::list_time_sources(api, read(NoQuery {})).await?;
    Ok(Data(list.sources.into_iter().map(Into::into).collect()))
}

async fn add_source(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Created<Source>> {
    let request: TimeSourceConfig = extract(form, &SOURCE)?;
    let (_, Enveloped(source, _)) = time::create_time_source(caller, api, Body(request)).await?;
    Ok(Created(source.into()))
}

async fn change_source(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
    Json(form): Json<Form>,
) -> AifwResult<Done> {
    let request: TimeSourceConfig = extract(form, &SOURCE)?;
    let changed = time::update_time_source(caller, api, id, Body(request)).await?;
    Ok(Done(format!("{} updated", changed.0.address)))
}

async fn remove_source(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
) -> AifwResult<Done> {
    time::delete_time_source(caller, api, id).await?;
    Ok(Done("Time source deleted".to_owned()))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/time/status", get(status))
        .route("/api/v1/time/config", get(settings).merge(put(change)))
        .route("/api/v1/time/apply", post(apply))
        .route("/api/v1/time/start", post(start))
        .route("/api/v1/time/stop", post(stop))
        .route("/api/v1/time/restart", post(restart))
        .route("/api/v1/time/logs", get(log))
        .route("/api/v1/time/sources", get(sources).merge(post(add_source)))
        .route("/api/v1/time/sources/{id}", put(change_source).merge(delete(remove_source)))
}
