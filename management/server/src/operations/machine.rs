//! Host settings of this node, and the cluster's site information and login banner.
//!
//! Cluster-wide values are stored in the configuration's `system` section. Per-host values are stored on the host, by
//! its own services at the daemon's request.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, Read, WithMessage};
use crate::http::routes::{Routes, routes};
use crate::operations::config::{configuration, show_config};
use crate::operations::history::change;
use api::types::config::ConfigView;
use api::types::machine::{
    Banner, BannerRequest, GeneralRequest, GeneralSettings, MachineChange, MachineInfo,
    SettingsChanged, TimezoneList,
};
use api::types::{ActionAnswer, Configuration, Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use management::audit::AuditEvent;
use management::auth::caller::{Caller, IfMatch, Meta};
use management::service::Api;
use management::system::host;
use management::system::machine;
use management::system::process::Process;
use serde_json::{Value, json};
use std::sync::Arc;

/// Returns information about this node's host.
fn host_info(node: &Process) -> MachineInfo {
    let host = host::info();
    let (disk_total, disk_free) = dataplane::host::disk(&node.config.data_dir).unwrap_or_default();
    MachineInfo {
        node: node.config.name.clone(),
        domain: host::domain(&host.hostname),
        hostname: host.hostname.split('.').next().unwrap_or_default().to_owned(),
        os_version: host.os_full_release,
        kernel: host.os_release,
        timezone: host::timezone(),
        uptime_secs: host.uptime.seconds,
        load_avg: [host.load.la1, host.load.la5, host.load.la15],
        cpu_model: host.cpu.name,
        cpu_count: host.cpu.cores,
        cpu_usage_pct: node.live.value("system.cpu_percent"),
        mem_total_bytes: host.memory.total,
        mem_used_bytes: host.memory.used,
        mem_free_bytes: host.memory.free,
        disk_total_bytes: disk_total,
        disk_used_bytes: disk_total.saturating_sub(disk_free),
        disk_free_bytes: disk_free,
        temperatures_c: host::temperatures(),
    }
}

/// Show this node's host information
#[utoipa::path(
    get, path = "/api/v1/system/info", tag = "system",
    responses((status = 200, description = "Host information", body = Envelope<MachineInfo>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn machine_info(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> Enveloped<MachineInfo> {
    Enveloped(host_info(&api.process), Meta::default())
}

/// Returns a string from the configuration's `system` section.
fn system_value(view: &ConfigView, key: &str) -> String {
    let value = view.config.get("system").and_then(|system| system.get(key));
    value.and_then(Value::as_str).unwrap_or_default().to_owned()
}

/// Show the host and site settings
#[utoipa::path(
    get, path = "/api/v1/system/general", tag = "system",
    responses((status = 200, description = "The settings", body = Envelope<GeneralSettings>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_general(
    State(api): State<Arc<Api>>,
    read: Read<NoQuery>,
) -> ApiResult<GeneralSettings> {
    let Enveloped(view, meta) = show_config(State(api.clone()), read).await?;
    let hostname = host::hostname();
    let settings = GeneralSettings {
        node: api.process.config.name.clone(),
        domain: host::domain(&hostname),
        hostname: hostname.split('.').next().unwrap_or_default().to_owned(),
        timezone: host::timezone(),
        name: system_value(&view, "name"),
        location: system_value(&view, "location"),
        contact: system_value(&view, "contact"),
    };
    Ok(Enveloped(settings, meta))
}

/// Checks quorum and `If-Match` in advance, so that the host is not changed when the configuration write would fail.
async fn check_version(api: &Api, caller: &Caller) -> Result<(), ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let (view, _) = configuration(api)?.view(&state)?;
    match caller.if_match {
        IfMatch::Revision(wanted) if wanted.0 != view.version => {
            let message = format!(
                "the configuration is at revision {}, which does not match If-Match: read it again and retry",
                view.version
            );
            Err(ApiError::PreconditionFailed { message })
        }
        IfMatch::Any | IfMatch::Present | IfMatch::Revision(_) => Ok(()),
    }
}

/// Applies and audits a change of the host.
async fn change_host(api: &Api, change: &MachineChange, caller: &Caller) -> Result<(), ApiError> {
    let node = &api.process.config.name;
    if !api.member()?.context.has_kernel() {
        let why = format!("node {node} is simulated, so it cannot manage its host");
        return Err(ApiError::conflict(why));
    }
    let before = host_info(&api.process);
    let MachineChange { hostname, timezone, motd } = change;
    let audit = AuditEvent::new("machine.change", format!("machine/{node}")).before(json!({
        "hostname": before.hostname,
        "timezone": before.timezone,
        "motd": motd.as_ref().map(|_| machine::motd()),
    }));
    let after = json!({ "hostname": hostname, "timezone": timezone, "motd": motd });
    api.audited(&caller.into(), audit, after, machine::change(node, change)).await
}

/// Changes the host first and then the `system` section, so that a host error leaves everything unchanged.
async fn change_host_and_site(
    api: &Api,
    machine: &MachineChange,
    fields: &[(&'static str, Option<String>)],
    caller: &Caller,
) -> Result<WithMessage<SettingsChanged>, ApiError> {
    let mut values: Vec<(&str, Value)> = Vec::new();
    let mut section = serde_json::Map::new();
    for (path, text) in fields {
        let Some(text) = text else { continue };
        values.push((*path, json!(text)));
        section.insert(path.trim_start_matches("system.").to_owned(), json!(text));
    }
    Configuration::check(&json!({ "system": section }))
        .map_err(|errors| ApiError::Invalid { errors })?;
    let is_changed = !machine.is_empty();
    if is_changed {
        check_version(api, caller).await?;
        change_host(api, machine, caller).await?;
    }
    let WithMessage(text, changed, meta) = change(api, &values, caller).await?;
    let text = if is_changed { format!("Host settings updated\n{text}") } else { text };
    Ok(WithMessage(text, changed, meta))
}

/// Returns the requested value if it differs from the current one. A client may send back what it has read.
fn if_different(requested: Option<String>, current: &str) -> Option<String> {
    requested.filter(|requested| requested != current)
}

/// Update the host and site settings
///
/// Name, location and contact take effect immediately on all nodes. Hostname and time zone apply to the responding
/// node's host and require systemd; without it, the request fails and nothing changes. The domain is read-only but may
/// be sent back unchanged.
#[utoipa::path(
    put, path = "/api/v1/system/general", tag = "system", request_body = GeneralRequest,
    responses(
        (status = 200, description = "Done", body = ActionAnswer<SettingsChanged>),
        (status = 409, description = "The node cannot change its host's settings", body = ErrorBody),
        (status = 412, description = "The configuration's version does not match `If-Match`", body = ErrorBody),
        (status = 422, description = "A value is read-only or too long", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn set_general(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<GeneralRequest>,
) -> Result<WithMessage<SettingsChanged>, ApiError> {
    let machine = host_info(&api.process);
    if if_different(request.domain, &machine.domain).is_some() {
        let why =
            format!("is a host setting of node {}: change it in /etc/hosts there", machine.node);
        return Err(ApiError::invalid("domain", why));
    }
    let change = MachineChange {
        hostname: if_different(request.hostname, &machine.hostname),
        timezone: if_different(request.timezone, &machine.timezone),
        motd: None,
    };
    // The client may have read these values from a different node.
    if let Some(node) = if_different(request.node, &machine.node)
        && !change.is_empty()
    {
        let why = format!(
            "hostname and time zone apply to the responding node, {}: send the request to {node}",
            machine.node
        );
        return Err(ApiError::invalid("node", why));
    }
    let fields = [
        ("system.name", request.name),
        ("system.location", request.location),
        ("system.contact", request.contact),
    ];
    change_host_and_site(&api, &change, &fields, &caller).await
}

/// Show the login banner and the message of the day
#[utoipa::path(
    get, path = "/api/v1/system/banner", tag = "system",
    responses((status = 200, description = "The banner and the message of the day", body = Envelope<Banner>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_banner(State(api): State<Arc<Api>>, read: Read<NoQuery>) -> ApiResult<Banner> {
    let Enveloped(view, meta) = show_config(State(api), read).await?;
    let banner = Banner { login_banner: system_value(&view, "banner"), motd: machine::motd() };
    Ok(Enveloped(banner, meta))
}

/// Update the login banner and the message of the day
///
/// The banner takes effect immediately on all nodes; `GET /api/v1/health` returns it and `bngctl login` displays it.
/// `motd` applies to the responding node's host, which shows it after `/etc/motd`.
#[utoipa::path(
    put, path = "/api/v1/system/banner", tag = "system", request_body = BannerRequest,
    responses(
        (status = 200, description = "Done", body = ActionAnswer<SettingsChanged>),
        (status = 409, description = "The node cannot change its host's settings", body = ErrorBody),
        (status = 412, description = "The configuration's version does not match `If-Match`", body = ErrorBody),
        (status = 422, description = "A text is too long", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn set_banner(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<BannerRequest>,
) -> Result<WithMessage<SettingsChanged>, ApiError> {
    let motd = request.motd.filter(|motd| *motd != machine::motd());
    let change = MachineChange { motd, ..MachineChange::default() };
    change_host_and_site(&api, &change, &[("system.banner", request.login_banner)], &caller).await
}

/// List the host's time zones
#[utoipa::path(
    get, path = "/api/v1/system/timezones", tag = "system",
    responses((status = 200, description = "The time zone names", body = Envelope<TimezoneList>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn list_timezones(_: Read<NoQuery>) -> ApiResult<TimezoneList> {
    let timezones = host::timezones();
    Ok(Enveloped(TimezoneList { count: timezones.len(), timezones }, Meta::default()))
}

pub(crate) fn routes() -> Routes {
    routes![machine_info, show_general, set_general, show_banner, set_banner, list_timezones]
}
