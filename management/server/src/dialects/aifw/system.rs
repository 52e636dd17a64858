//! Host settings of this node, login banner and message of the day.

use super::{AifwResult, Bare, Json, read};
use crate::http::extract::{Body, Enveloped, NoQuery, WithMessage};
use crate::http::router::App;
use crate::http::routes::{get, put};
use crate::operations::machine;
use api::types::machine::{Banner, BannerRequest, GeneralRequest, SettingsChanged};
use axum::Router;
use axum::extract::State;
use management::auth::caller::Caller;
use management::service::Api;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Serialize, Deserialize)]
struct General {
    hostname: String,
    domain: String,
    timezone: String,
}

/// Follow-up actions that a change requires.
#[derive(Serialize)]
struct Report {
    ok: bool,
    requires_reboot: bool,
    /// Always `null`: the node's services pick up changes on their own.
    requires_service_restart: Option<String>,
    warning: Option<String>,
}

impl From<SettingsChanged> for Report {
    fn from(changed: SettingsChanged) -> Self {
        Self {
            ok: changed.ok,
            requires_reboot: changed.requires_reboot,
            requires_service_restart: None,
            warning: changed.warning,
        }
    }
}

async fn general(api: State<Arc<Api>>) -> AifwResult<Bare<General>> {
    let Enveloped(current, _) = machine::show_general(api, read(NoQuery {})).await?;
    Ok(Bare(General {
        hostname: current.hostname,
        domain: current.domain,
        timezone: current.timezone,
    }))
}

async fn set_general(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(General { hostname, domain, timezone }): Json<General>,
) -> AifwResult<Bare<Report>> {
    let request = GeneralRequest {
        hostname: Some(hostname),
        domain: Some(domain),
        timezone: Some(timezone),
        ..GeneralRequest::default()
    };
    let WithMessage(_, changed, _) = machine::set_general(caller, api, Body(request)).await?;
    Ok(Bare(changed.into()))
}

#[derive(Deserialize)]
struct BannerForm {
    login_banner: String,
    motd: String,
}

async fn banner(api: State<Arc<Api>>) -> AifwResult<Bare<Banner>> {
    let Enveloped(current, _) = machine::show_banner(api, read(NoQuery {})).await?;
    Ok(Bare(current))
}

async fn set_banner(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(BannerForm { login_banner, motd }): Json<BannerForm>,
) -> AifwResult<Bare<Report>> {
    let request = BannerRequest { login_banner: Some(login_banner), motd: Some(motd) };
    let WithMessage(_, changed, _) = machine::set_banner(caller, api, Body(request)).await?;
    Ok(Bare(changed.into()))
}

#[derive(Serialize)]
struct Temperature {
    core: usize,
    celsius: f64,
}

#[derive(Serialize)]
struct Info {
    hostname: String,
    domain: String,
    os_version: String,
    kernel: String,
    uptime_secs: u64,
    load_avg: [f64; 3],
    cpu_model: String,
    cpu_count: u32,
    cpu_usage_pct: f64,
    mem_total_bytes: u64,
    mem_used_bytes: u64,
    disk_total_bytes: u64,
    disk_used_bytes: u64,
    temperatures_c: Vec<Temperature>,
}

async fn info(api: State<Arc<Api>>) -> Bare<Info> {
    let Enveloped(current, _) = machine::machine_info(api, read(NoQuery {})).await;
    let temperature = |(core, celsius)| Temperature { core, celsius };
    Bare(Info {
        hostname: current.hostname,
        domain: current.domain,
        os_version: current.os_version,
        kernel: current.kernel,
        uptime_secs: current.uptime_secs,
        load_avg: current.load_avg,
        cpu_model: current.cpu_model,
        cpu_count: current.cpu_count,
        cpu_usage_pct: current.cpu_usage_pct,
        mem_total_bytes: current.mem_total_bytes,
        mem_used_bytes: current.mem_used_bytes,
        disk_total_bytes: current.disk_total_bytes,
        disk_used_bytes: current.disk_used_bytes,
        temperatures_c: current.temperatures_c.into_iter().enumerate().map(temperature).collect(),
    })
}

async fn timezones() -> AifwResult<Bare<Vec<String>>> {
    let Enveloped(list, _) = machine::list_timezones(read(NoQuery {})).await?;
    Ok(Bare(list.timezones))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/system/general", get(general).merge(put(set_general)))
        .route("/api/v1/system/banner", get(banner).merge(put(set_banner)))
        .route("/api/v1/system/info", get(info))
        .route("/api/v1/system/timezones", get(timezones))
}
