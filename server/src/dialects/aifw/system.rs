//! The machine of the node that answers, and the words for those who log in.

use super::{Answer, Bare, Json, read};
use crate::http::extract::{Body, Enveloped, NoQuery, Told};
use crate::http::router::App;
use crate::operations::machine;
use api::types::machine::{Banner, BannerRequest, GeneralRequest, SettingsChanged};
use axum::Router;
use axum::extract::State;
use axum::routing::get;
use management::caller::Caller;
use management::service::Api;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Serialize, Deserialize)]
struct General {
    hostname: String,
    domain: String,
    timezone: String,
}

/// What a change still needs.
#[derive(Serialize)]
struct Report {
    ok: bool,
    requires_reboot: bool,
    /// Which one: none, since the node's own services take the change up.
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

async fn general(api: State<Arc<Api>>) -> Answer<Bare<General>> {
    let Enveloped(now, _) = machine::show_general(api, read(NoQuery {})).await?;
    let (hostname, domain, timezone) = (now.hostname, now.domain, now.timezone);
    Ok(Bare(General { hostname, domain, timezone }))
}

async fn set_general(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(General { hostname, domain, timezone }): Json<General>,
) -> Answer<Bare<Report>> {
    let request = GeneralRequest {
        hostname: Some(hostname),
        domain: Some(domain),
        timezone: Some(timezone),
        ..GeneralRequest::default()
    };
    let Told(_, changed, _) = machine::set_general(caller, api, Body(request)).await?;
    Ok(Bare(changed.into()))
}

#[derive(Deserialize)]
struct Words {
    login_banner: String,
    motd: String,
}

async fn banner(api: State<Arc<Api>>) -> Answer<Bare<Banner>> {
    let Enveloped(now, _) = machine::show_banner(api, read(NoQuery {})).await?;
    Ok(Bare(now))
}

async fn set_banner(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(Words { login_banner, motd }): Json<Words>,
) -> Answer<Bare<Report>> {
    let request = BannerRequest { login_banner: Some(login_banner), motd: Some(motd) };
    let Told(_, changed, _) = machine::set_banner(caller, api, Body(request)).await?;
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
    let Enveloped(now, _) = machine::machine_info(api, read(NoQuery {})).await;
    let temperature = |(core, celsius)| Temperature { core, celsius };
    Bare(Info {
        hostname: now.hostname,
        domain: now.domain,
        os_version: now.os_version,
        kernel: now.kernel,
        uptime_secs: now.uptime_secs,
        load_avg: now.load_avg,
        cpu_model: now.cpu_model,
        cpu_count: now.cpu_count,
        cpu_usage_pct: now.cpu_usage_pct,
        mem_total_bytes: now.mem_total_bytes,
        mem_used_bytes: now.mem_used_bytes,
        disk_total_bytes: now.disk_total_bytes,
        disk_used_bytes: now.disk_used_bytes,
        temperatures_c: now.temperatures_c.into_iter().enumerate().map(temperature).collect(),
    })
}

async fn timezones() -> Answer<Bare<Vec<String>>> {
    let Enveloped(list, _) = machine::list_timezones(read(NoQuery {})).await?;
    Ok(Bare(list.timezones))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/system/general", get(general).put(set_general))
        .route("/api/v1/system/banner", get(banner).put(set_banner))
        .route("/api/v1/system/info", get(info))
        .route("/api/v1/system/timezones", get(timezones))
}
