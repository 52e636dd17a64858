//! Small groups of settings.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::WriteErrors;
use crate::operations::objects::{Fields, Section, Subject, section};
use api::types::config::{
    ApiConfig, ApiTlsConfig, DashboardConfig, DnsConfig, IdsConfig, SystemConfig,
};
use api::types::{Envelope, ErrorBody};
use api::{ApiError, Permission};
use axum::extract::State;
use management::auth::caller::Caller;
use management::config::meta_of_running;
use management::service::Api;
use serde_json::Value;
use std::sync::Arc;

const SYSTEM: Subject = Subject {
    tag: "configuration",
    reads: Permission::SettingsRead,
    writes: Permission::SettingsWrite,
};
const DNS: Subject =
    Subject { tag: "dns", reads: Permission::DnsRead, writes: Permission::DnsWrite };

pub(crate) static TLS: Section =
    section!(SYSTEM, "settings/tls", "TLS policy of the API", api.tls: ApiTlsConfig, []);
pub(crate) static HISTORY: Section = section!(SYSTEM, "settings/dashboard-history", "length of the dashboards' history", dashboard: DashboardConfig, [history_s]);
pub(crate) static VALKEY: Section = section!(SYSTEM, "settings/valkey", "Valkey settings", dashboard: DashboardConfig, [valkey_enabled, valkey_url, valkey_password, history_s]);
pub(crate) static ALERTS: Section = section!(SYSTEM, "settings/ids-alerts", "retention of intrusion alerts", ids: IdsConfig, [alert_retention_s, alerts_max_mb]);
static SCHEDULE: Section = section!(DNS, "dns/blocklists/schedule", "schedule of the DNS blocklists", dns: DnsConfig, [blocklists_enabled, refresh_hours]);
/// The values of `{section}`.
static NAMED: [Section; 3] = [
    section!(SYSTEM, "general", "", system: SystemConfig, []),
    section!(SYSTEM, "metrics", "", dashboard: DashboardConfig, []),
    section!(SYSTEM, "api_server", "", api: ApiConfig, []),
];

fn named(name: &str) -> Result<&'static Section, ApiError> {
    NAMED
        .iter()
        .find(|section| section.path == name)
        .ok_or_else(|| ApiError::not_found("a section other than general, metrics and api_server"))
}

/// Show a section of settings
///
/// Secrets are masked.
#[utoipa::path(
    get, path = "/api/v1/settings/{section}", tag = "configuration",
    params(("section" = String, Path, description = "`general` (the section `system`), `metrics` (`dashboard`) or `api_server` (`api`)")),
    responses(
        (status = 200, description = "Done", body = Envelope<Value>),
        (status = 404, description = "No such object", body = ErrorBody),
    ),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_section(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    read: Read<NoQuery>,
) -> ApiResult<Value> {
    let state = api.read(read.level).await?;
    Ok(Enveloped(named(&name)?.view(&state).into(), meta_of_running(&state)))
}

/// Change a section of settings
///
/// Absent keys and masked secrets are kept. `null` restores a default.
#[utoipa::path(
    put, path = "/api/v1/settings/{section}", tag = "configuration", request_body = Value,
    params(("section" = String, Path, description = "`general` (the section `system`), `metrics` (`dashboard`) or `api_server` (`api`)")),
    responses(
        (status = 200, description = "Done", body = Envelope<Value>),
        (status = 404, description = "No such object", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn change_section(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    Body(fields): Body<Fields>,
) -> ApiResult<Fields> {
    named(&name)?.change(&api, &caller, fields).await
}

pub(crate) fn routes() -> Routes {
    [&TLS, &HISTORY, &VALKEY, &ALERTS, &SCHEDULE]
        .map(Section::routes)
        .into_iter()
        .fold(routes![show_section, change_section], Routes::merge)
}
