//! The Plugins page.

use super::rows::Node;
use super::{AifwResult, Bare, Done, Json, read, time};
use crate::http::extract::{Body, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{get, post, put};
use crate::operations::plugins;
use api::types::plugin::{Plugin, PluginSettings, PluginToggle};
use axum::Router;
use management::auth::caller::Caller;
use serde_json::{Value, json};

fn row(plugin: &Plugin) -> Value {
    let hooks: &[_] = if plugin.name == "ip_reputation" {
        &["timer"]
    } else {
        &["connection_new", "connection_closed", "log_event"]
    };
    json!({
        "name": plugin.name, "version": env!("CARGO_PKG_VERSION"), "description": plugin.description, "author": "Tandem",
        "state": if plugin.enabled { "running" } else { "stopped" }, "hooks": hooks,
    })
}

async fn list(api: Node) -> AifwResult<Bare<Value>> {
    let all = plugins::list_plugins(api, read(NoQuery {})).await?.0.plugins;
    let running = all.iter().filter(|plugin| plugin.enabled).count();
    Ok(Bare(
        json!({ "plugins": all.iter().map(row).collect::<Vec<_>>(), "total": all.len(), "running": running }),
    ))
}

async fn discover(api: Node) -> AifwResult<Bare<Value>> {
    let all = plugins::discover_plugins(api, read(NoQuery {})).await?.0.plugins;
    let found: Vec<_> = all
        .iter()
        .map(|plugin| json!({ "manifest": row(plugin), "path": "built in", "installed": true }))
        .collect();
    Ok(Bare(json!({ "plugins": found, "plugin_dir": "" })))
}

async fn toggle(caller: Caller, api: Node, Json(request): Json<PluginToggle>) -> AifwResult<Done> {
    let plugin = plugins::toggle_plugin(caller, api, Body(request)).await?.0;
    Ok(Done(format!("{} is {}", plugin.name, if plugin.enabled { "enabled" } else { "disabled" })))
}

async fn show(api: Node, name: PathArg<String>) -> AifwResult<Bare<Plugin>> {
    Ok(Bare(plugins::show_plugin(api, name, read(NoQuery {})).await?.0))
}

async fn configure(
    caller: Caller,
    api: Node,
    name: PathArg<String>,
    Json(request): Json<PluginSettings>,
) -> AifwResult<Done> {
    plugins::configure_plugin(caller, api, name, Body(request)).await?;
    Ok(Done("Settings applied".to_owned()))
}

async fn log(api: Node, PathArg(name): PathArg<String>) -> AifwResult<Bare<Value>> {
    let entries =
        plugins::plugin_log(api.clone(), PathArg(name.clone()), read(NoQuery {})).await?.0.entries;
    let lines: Vec<_> =
        entries.iter().map(|entry| format!("{} {}", time(entry.at), entry.message)).collect();
    let Bare(all) = list(api).await?;
    let message = lines.last().map_or("No entries", String::as_str);
    let stats = json!({ "total_plugins": all["total"], "running": all["running"] });
    Ok(Bare(json!({ "name": name, "message": message, "entries": lines, "stats": stats })))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/plugins", get(list))
        .route("/api/v1/plugins/discover", get(discover))
        .route("/api/v1/plugins/toggle", post(toggle))
        .route("/api/v1/plugins/{name}/config", get(show).merge(put(configure)))
        .route("/api/v1/plugins/{name}/logs", get(log))
}
