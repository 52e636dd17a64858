//! The built-in plugins.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::WriteErrors;
use crate::operations::objects::change_keys;
use api::ApiError;
use api::types::plugin::{
    Plugin, PluginList, PluginLog, PluginLogEntry, PluginSettings, PluginToggle,
};
use api::types::{Envelope, ErrorBody};
use axum::extract::State;
use context::settings::running;
use management::addons::plugins::PLUGINS;
use management::auth::caller::{Caller, Meta};
use management::config::{masked, meta_of_running};
use management::service::Api;
use model::Ipv4Net;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns all plugins, with their secrets masked.
fn all(state: &raft_store::State) -> Vec<Plugin> {
    let config = &running(state).config.plugins;
    // These are in the order of `PLUGINS`.
    let sections = [json!(config.logging), json!(config.ip_reputation), json!(config.webhook)];
    let mut plugins = Vec::new();
    for ((name, description), section) in PLUGINS.into_iter().zip(sections) {
        let mut settings = masked(&["plugins", name], section);
        // The API shows `enabled` beside the settings, not among them.
        let enabled = settings.as_object_mut().and_then(|all| all.remove("enabled"));
        plugins.push(Plugin {
            name: name.to_owned(),
            description: description.to_owned(),
            enabled: enabled == Some(json!(true)),
            settings,
        });
    }
    plugins
}

fn one(state: &raft_store::State, name: &str) -> Result<Plugin, ApiError> {
    all(state)
        .into_iter()
        .find(|plugin| plugin.name == name)
        .ok_or_else(|| ApiError::not_found("that plugin"))
}

/// List the plugins
#[utoipa::path(
    get, path = "/api/v1/plugins", tag = "plugins",
    responses(
        (status = 200, description = "Done", body = Envelope<PluginList>),
    ),
    security(("jwt" = ["plugins:read"])),
)]
pub async fn list_plugins(
    State(api): State<Arc<Api>>,
    read: Read<NoQuery>,
) -> ApiResult<PluginList> {
    let state = api.read(read.level).await?;
    Ok(Enveloped(PluginList { plugins: all(&state) }, meta_of_running(&state)))
}

/// List the available plugins
///
/// These are the built-in ones. No code is loaded from disk.
#[utoipa::path(
    get, path = "/api/v1/plugins/discover", tag = "plugins",
    responses(
        (status = 200, description = "Done", body = Envelope<PluginList>),
    ),
    security(("jwt" = ["plugins:read"])),
)]
pub async fn discover_plugins(api: State<Arc<Api>>, read: Read<NoQuery>) -> ApiResult<PluginList> {
    list_plugins(api, read).await
}

/// Enable or disable a plugin
#[utoipa::path(
    post, path = "/api/v1/plugins/toggle", tag = "plugins", request_body = PluginToggle,
    responses(
        (status = 200, description = "Done", body = Envelope<Plugin>),
        (status = 404, description = "No such object", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["plugins:write"])),
)]
pub async fn toggle_plugin(
    caller: Caller,
    api: State<Arc<Api>>,
    Body(request): Body<PluginToggle>,
) -> ApiResult<Plugin> {
    let settings = [("enabled".to_owned(), json!(request.enabled))].into_iter().collect();
    configure_plugin(caller, api, PathArg(request.name), Body(PluginSettings { settings })).await
}

/// Show a plugin's settings
#[utoipa::path(
    get, path = "/api/v1/plugins/{name}/config", tag = "plugins",
    params(("name" = String, Path, description = "`logging`, `ip_reputation` or `webhook`")),
    responses(
        (status = 200, description = "Done", body = Envelope<Plugin>),
        (status = 404, description = "No such object", body = ErrorBody),
    ),
    security(("jwt" = ["plugins:read"])),
)]
pub async fn show_plugin(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    read: Read<NoQuery>,
) -> ApiResult<Plugin> {
    let state = api.read(read.level).await?;
    Ok(Enveloped(one(&state, &name)?, meta_of_running(&state)))
}

/// Change a plugin's settings
///
/// Absent settings and a masked secret are kept.
#[utoipa::path(
    put, path = "/api/v1/plugins/{name}/config", tag = "plugins", request_body = PluginSettings,
    params(("name" = String, Path, description = "`logging`, `ip_reputation` or `webhook`")),
    responses(
        (status = 200, description = "Done", body = Envelope<Plugin>),
        (status = 404, description = "No such object", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["plugins:write"])),
)]
pub async fn configure_plugin(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    Body(request): Body<PluginSettings>,
) -> ApiResult<Plugin> {
    one(&api.member()?.context.store.state(), &name)?;
    let (state, meta) = change_keys(&api, &caller, &["plugins", &name], request.settings).await?;
    Ok(Enveloped(one(&state, &name)?, meta))
}

/// Returns the log of `ip_reputation`, which is derived from the current bans of its blocklist. Oldest first.
fn reputation_log(state: &raft_store::State) -> Vec<PluginLogEntry> {
    let settings = running(state);
    let blocklist = &settings.config.plugins.ip_reputation.blocklist;
    let listed: BTreeSet<Ipv4Net> = blocklist.iter().filter_map(|text| text.parse().ok()).collect();
    let banned = state.bans().filter(|ban| listed.contains(&ban.network));
    let mut entries: Vec<_> = banned
        .map(|ban| PluginLogEntry {
            at: ban.since.as_secs(),
            message: format!("{} is banned", ban.network),
        })
        .collect();
    entries.sort_by_key(|entry| entry.at);
    entries
}

/// Show a plugin's log on this node
#[utoipa::path(
    get, path = "/api/v1/plugins/{name}/logs", tag = "plugins",
    params(("name" = String, Path, description = "`logging`, `ip_reputation` or `webhook`")),
    responses(
        (status = 200, description = "Done", body = Envelope<PluginLog>),
        (status = 404, description = "No such object", body = ErrorBody),
    ),
    security(("jwt" = ["plugins:read"])),
)]
pub async fn plugin_log(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    read: Read<NoQuery>,
) -> ApiResult<PluginLog> {
    let state = api.read(read.level).await?;
    let entries = match one(&state, &name)?.name.as_str() {
        "logging" => api.plugins.logging.entries(),
        "webhook" => api.plugins.webhook.entries(),
        _ => reputation_log(&state),
    };
    Ok(Enveloped(PluginLog { node: api.process.config.name.clone(), entries }, Meta::default()))
}

pub(crate) fn routes() -> Routes {
    routes![
        list_plugins,
        discover_plugins,
        toggle_plugin,
        show_plugin,
        configure_plugin,
        plugin_log
    ]
}
