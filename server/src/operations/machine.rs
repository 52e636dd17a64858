//! The machine below the node, and the words that the cluster shows.
//!
//! What is the same everywhere stands in the section `system` of the configuration. What belongs to one machine is kept
//! there: its own services write it, when the daemon asks them.

use crate::http::extract::{Answer, Body, Enveloped, NoQuery, Read, Told};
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
use management::audit::Act;
use management::caller::{Caller, IfMatch, Meta};
use management::host;
use management::machine;
use management::process::Process;
use management::service::Api;
use serde_json::{Value, json};
use std::sync::Arc;

/// The machine below a node.
fn machine_of(node: &Process) -> MachineInfo {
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

/// The machine of this node
#[utoipa::path(
    get, path = "/api/v1/system/info", tag = "system",
    responses((status = 200, description = "The machine", body = Envelope<MachineInfo>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn machine_info(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> Enveloped<MachineInfo> {
    Enveloped(machine_of(&api.process), Meta::default())
}

/// A word of the section `system` of the configuration.
fn word(view: &ConfigView, key: &str) -> String {
    let value = view.config.get("system").and_then(|system| system.get(key));
    value.and_then(Value::as_str).unwrap_or_default().to_owned()
}

/// Names of the machine and of the site
#[utoipa::path(
    get, path = "/api/v1/system/general", tag = "system",
    responses((status = 200, description = "The names", body = Envelope<GeneralSettings>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_general(
    State(api): State<Arc<Api>>,
    read: Read<NoQuery>,
) -> Answer<GeneralSettings> {
    let Enveloped(view, meta) = show_config(State(api.clone()), read).await?;
    let hostname = host::hostname();
    let settings = GeneralSettings {
        node: api.process.config.name.clone(),
        domain: host::domain(&hostname),
        hostname: hostname.split('.').next().unwrap_or_default().to_owned(),
        timezone: host::timezone(),
        name: word(&view, "name"),
        location: word(&view, "location"),
        contact: word(&view, "contact"),
    };
    Ok(Enveloped(settings, meta))
}

/// Refuses what the configuration would refuse for its version or without a quorum. The machine has neither, so it would be
/// changed all the same.
async fn check_version(api: &Api, caller: &Caller) -> Result<(), ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let (view, _) = configuration(api)?.view(&state)?;
    match caller.if_match {
        IfMatch::Revision(wanted) if wanted.0 != view.version => {
            let message = format!(
                "the configuration is at revision {}, not at the one that If-Match names: read it again, then decide",
                view.version
            );
            Err(ApiError::PreconditionFailed { message })
        }
        IfMatch::Any | IfMatch::Present | IfMatch::Revision(_) => Ok(()),
    }
}

/// Changes the machine: all of it, or nothing.
async fn change_machine(
    api: &Api,
    change: &MachineChange,
    caller: &Caller,
) -> Result<(), ApiError> {
    let node = &api.process.config.name;
    if !api.member()?.local.has_kernel() {
        let why = format!("node {node} is simulated: the machine below it is not its own");
        return Err(ApiError::conflict(why));
    }
    let before = machine_of(&api.process);
    let MachineChange { hostname, timezone, motd } = change;
    let act = Act::new("machine.change", format!("machine/{node}")).before(json!({
        "hostname": before.hostname,
        "timezone": before.timezone,
        "motd": motd.as_ref().map(|_| machine::motd()),
    }));
    let after = json!({ "hostname": hostname, "timezone": timezone, "motd": motd });
    api.noted(&caller.into(), act, after, machine::change(node, change)).await
}

/// Changes the machine of this node first, then words of the section `system`: a machine that cannot be changed leaves
/// everything as it is.
async fn change_both(
    api: &Api,
    machine: &MachineChange,
    words: &[(&'static str, Option<String>)],
    caller: &Caller,
) -> Result<Told<SettingsChanged>, ApiError> {
    let value =
        |(path, word): &(&'static str, Option<String>)| Some((*path, json!(word.as_ref()?)));
    let values: Vec<(&str, Value)> = words.iter().filter_map(value).collect();
    let key = |path: &str| path.trim_start_matches("system.").to_owned();
    let section: serde_json::Map<_, _> =
        values.iter().map(|(path, word)| (key(path), word.clone())).collect();
    Configuration::check(&json!({ "system": section }))
        .map_err(|errors| ApiError::Invalid { errors })?;
    let is_changed = !machine.is_empty();
    if is_changed {
        check_version(api, caller).await?;
        change_machine(api, machine, caller).await?;
    }
    let Told(text, changed, meta) = change(api, &values, caller).await?;
    let text = if is_changed { format!("The machine is changed\n{text}") } else { text };
    Ok(Told(text, changed, meta))
}

/// Change names of the site and of the machine
///
/// Name, location and contact take effect at once, on all nodes. Host name and time zone are those of the machine that answers, and need its
/// systemd; where that is missing, the answer says so and nothing is changed. The domain may be sent back as it was read, and another one is refused.
#[utoipa::path(
    put, path = "/api/v1/system/general", tag = "system", request_body = GeneralRequest,
    responses(
        (status = 200, description = "Done", body = ActionAnswer<SettingsChanged>),
        (status = 409, description = "The machine cannot be changed from here", body = ErrorBody),
        (status = 412, description = "The configuration is not at the version that `If-Match` names", body = ErrorBody),
        (status = 422, description = "A value that cannot be set here, or is too long", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn set_general(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<GeneralRequest>,
) -> Result<Told<SettingsChanged>, ApiError> {
    let machine = machine_of(&api.process);
    let new = |asked: Option<String>, is: &str| asked.filter(|asked| asked != is);
    if new(request.domain, &machine.domain).is_some() {
        let why = format!("belongs to the machine of node {}: use /etc/hosts there", machine.node);
        return Err(ApiError::invalid("domain", why));
    }
    let change = MachineChange {
        hostname: new(request.hostname, &machine.hostname),
        timezone: new(request.timezone, &machine.timezone),
        motd: None,
    };
    // Whoever read from one node may reach another one now.
    if let Some(node) = new(request.node, &machine.node).filter(|_| !change.is_empty()) {
        let why = format!(
            "host name and time zone are those of {}, which answers: ask {node}",
            machine.node
        );
        return Err(ApiError::invalid("node", why));
    }
    let words = [
        ("system.name", request.name),
        ("system.location", request.location),
        ("system.contact", request.contact),
    ];
    change_both(&api, &change, &words, &caller).await
}

/// Words for those who log in
#[utoipa::path(
    get, path = "/api/v1/system/banner", tag = "system",
    responses((status = 200, description = "The words", body = Envelope<Banner>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_banner(State(api): State<Arc<Api>>, read: Read<NoQuery>) -> Answer<Banner> {
    let Enveloped(view, meta) = show_config(State(api), read).await?;
    let banner = Banner { login_banner: word(&view, "banner"), motd: machine::motd() };
    Ok(Enveloped(banner, meta))
}

/// Change the words for those who log in
///
/// The banner takes effect at once, on all nodes: `GET /api/v1/health` has it, and `bngctl login` shows it. `motd` is shown by the machine that answers, below
/// its `/etc/motd`.
#[utoipa::path(
    put, path = "/api/v1/system/banner", tag = "system", request_body = BannerRequest,
    responses(
        (status = 200, description = "Done", body = ActionAnswer<SettingsChanged>),
        (status = 409, description = "The machine cannot be changed from here", body = ErrorBody),
        (status = 412, description = "The configuration is not at the version that `If-Match` names", body = ErrorBody),
        (status = 422, description = "Too long", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn set_banner(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<BannerRequest>,
) -> Result<Told<SettingsChanged>, ApiError> {
    let motd = request.motd.filter(|motd| *motd != machine::motd());
    let change = MachineChange { motd, ..MachineChange::default() };
    change_both(&api, &change, &[("system.banner", request.login_banner)], &caller).await
}

/// Time zones that this machine knows
#[utoipa::path(
    get, path = "/api/v1/system/timezones", tag = "system",
    responses((status = 200, description = "Their names", body = Envelope<TimezoneList>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn list_timezones(_: Read<NoQuery>) -> Answer<TimezoneList> {
    let timezones = host::timezones();
    Ok(Enveloped(TimezoneList { count: timezones.len(), timezones }, Meta::default()))
}

pub(crate) fn routes() -> Routes {
    routes![machine_info, show_general, set_general, show_banner, set_banner, list_timezones]
}
