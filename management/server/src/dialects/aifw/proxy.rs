//! The pages of the reverse proxy. The UI keeps Traefik's options as JSON in text fields.

use super::forms::{Form, check, comma_separated, fields, text};
use super::rows::{Node, Style, Table, copied, parsed, shown};
use super::{AifwResult, Bare, Done, Json, bad_request, read};
use crate::http::extract::{NoQuery, Read};
use crate::http::router::App;
use crate::http::routes::{get, post, put};
use crate::operations::proxy::{self, KINDS, SETTINGS};
use api::types::service::ServiceLogQuery;
use api::{ApiError, ReadLevel};
use axum::Router;
use context::settings::running;
use management::auth::caller::Caller;
use management::config::MASK;
use serde::Deserialize;
use serde_json::{Value, json};

/// Fields that have the same name and value in a row and in its object.
const SAME: [&str; 8] = [
    "enabled",
    "rule",
    "service",
    "priority",
    "service_type",
    "middleware_type",
    "cert_file",
    "key_file",
];
/// Fields that a row has as JSON text, with their names in the object.
const AS_TEXT: [(&str, &str); 4] = [
    ("config_json", "config"),
    ("tls_json", "tls"),
    ("entry_points", "entry_points"),
    ("middlewares", "middlewares"),
];

fn row(object: &Value) -> Value {
    let mut row = copied(&fields(object.clone()), &SAME, json!({ "name": object["id"] }));
    let mut object = object.clone();
    if !object["users"].is_null() {
        object["config"]["users"] = json!([MASK]);
    }
    for (theirs, ours) in AS_TEXT {
        if !object[ours].is_null() {
            row[theirs] = json!(object[ours].to_string());
        }
    }
    if let Some(port) = object["port"].as_u64() {
        let suffix = if object["udp"] == true { "/udp" } else { "" };
        row["address"] = json!(format!(":{port}{suffix}"));
    }
    // The row of a router with a rule has `tls_json` even without TLS.
    if !object["rule"].is_null() && row.get("tls_json").is_none() {
        row["tls_json"] = Value::Null;
    }
    if !object["cert_file"].is_null() {
        row["stores_json"] = json!("[]");
    }
    row
}

/// Removes the empty texts, lists and nulls that the UI sends for options that are not set.
fn prune(value: &mut Value) {
    let Value::Object(object) = value else { return };
    object.retain(|key, value| {
        let is_empty = value.is_null() || value == "" || *value == json!([]);
        key == "replacement" || !is_empty
    });
    for (key, value) in object {
        // An empty header value deletes that header, so it must stay.
        if !key.ends_with("Headers") {
            prune(value);
        }
    }
}

/// Sets the port and protocol of an entry point from an address such as `:443` or `0.0.0.0:5353/udp`.
fn set_address(object: &mut Value, address: &str) -> AifwResult<()> {
    let address = address.trim_start_matches("0.0.0.0");
    let (port, protocol) = address.split_once('/').unwrap_or((address, "tcp"));
    let port = port.strip_prefix(':').and_then(|port| port.parse::<u16>().ok());
    if port.is_none() || !matches!(protocol, "tcp" | "udp") {
        return Err(bad_request(
            "address: give only a port, such as :443 or :5353/udp; the address is proxy.address",
        ));
    }
    object["port"] = json!(port);
    object["udp"] = json!(protocol == "udp");
    Ok(())
}

fn object(form: &Form, mut current: Value, _: &raft_store::State) -> AifwResult<Value> {
    let mut object =
        copied(form, &SAME, json!({ "id": text(form, "name"), "acme": current["acme"].take() }));
    for (theirs, ours) in AS_TEXT {
        let value = text(form, theirs);
        // The forms of TCP and UDP routers send names separated by commas.
        object[ours] = if ours == "entry_points" && !value.is_empty() && !value.starts_with('[') {
            comma_separated(&value).collect()
        } else {
            parsed(form, theirs)?
        };
        prune(&mut object[ours]);
    }
    // The UI may nest a service's options under its type.
    if let Some(kind) = object["service_type"].as_str()
        && let Some(inner) = object["config"].get(kind)
    {
        object["config"] = inner.clone();
    }
    if object["service_type"] == "failover" && object["config"].get("healthCheck").is_some() {
        // In Traefik this only reports the health of the two services, which have their own checks.
        object["config"]["healthCheck"] = json!({});
    }
    // The users are a secret, so the object keeps them outside `config`.
    if let Some(Value::Array(users)) =
        object["config"].as_object_mut().and_then(|config| config.remove("users"))
    {
        if users.len() > 1 && users.contains(&json!(MASK)) {
            return Err(bad_request(
                "users: the stored users are secret, so replace the whole list",
            ));
        }
        object["users"] =
            json!(users.iter().filter_map(Value::as_str).collect::<Vec<_>>().join("\n"));
    }
    if form.contains_key("address") {
        set_address(&mut object, &text(form, "address"))?;
    }
    Ok(object)
}

static TABLES: [Table; KINDS.len()] = {
    let mut tables =
        [const { Table { kind: &KINDS[0], style: Style::Bare, row, object } }; KINDS.len()];
    let mut index = 0;
    while index < tables.len() {
        tables[index].kind = &KINDS[index];
        index += 1;
    }
    tables
};

fn fixed() -> Form {
    fields(json!({ "access_log_path": "", "api_dashboard": false }))
}

async fn settings(api: Node) -> AifwResult<Bare<Form>> {
    let mut form = SETTINGS.view(&*api.read(ReadLevel::default()).await?);
    form.extend(fixed());
    Ok(Bare(form))
}

async fn set_settings(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Done> {
    check(&form, &fixed())?;
    SETTINGS.change(&api, &caller, fields(copied(&form, SETTINGS.fields, Value::Null))).await?;
    Ok(Done("Settings applied".to_owned()))
}

async fn status(api: Node) -> AifwResult<Bare<Value>> {
    let nodes = proxy::proxy_status(api.clone(), read(NoQuery {})).await?.0.nodes;
    // The proxy counts as running if it runs on any node.
    let own = nodes
        .into_iter()
        .flat_map(|node| node.services)
        .flatten()
        .max_by_key(|service| service.running)
        .unwrap_or_default();
    let config = &running(&*api.read(ReadLevel::default()).await?).config.proxy;
    let counts = json!({
        "entrypoints": config.entrypoints.len(), "http_routers": config.http_routers.len(), "http_services": config.http_services.len(),
        "http_middlewares": config.http_middlewares.len(), "tcp_routers": config.tcp_routers.len(), "udp_routers": config.udp_routers.len(),
    });
    Ok(Bare(shown(&json!(own), &["running", "version"], counts)))
}

#[derive(Deserialize)]
struct LogQuery {
    lines: Option<u32>,
    search: Option<String>,
    log_type: Option<String>,
}

/// Returns whether a line is from Traefik's access log, in its text or JSON format.
fn is_access_line(line: &str) -> bool {
    line.contains(" HTTP/") || line.contains("\"RequestProtocol\"")
}

async fn log(api: Node, Read { query, .. }: Read<LogQuery>) -> AifwResult<Bare<Vec<String>>> {
    let wants_access_log = query.log_type.as_deref() != Some("server");
    let query = read(ServiceLogQuery { lines: query.lines, search: query.search });
    let lines = proxy::proxy_log(api, query).await?.0.lines;
    Ok(Bare(lines.into_iter().filter(|line| is_access_line(line) == wants_access_log).collect()))
}

/// Reports a service action, which is 200 even for a failure.
fn done(result: Result<String, ApiError>) -> Done {
    Done(result.unwrap_or_else(|error| format!("Failed: {error}")))
}

async fn start(caller: Caller, api: Node) -> Done {
    done(proxy::start_proxy(caller, api).await.map(|done| done.0))
}

async fn stop(caller: Caller, api: Node) -> Done {
    done(proxy::stop_proxy(caller, api).await.map(|done| done.0))
}

async fn restart(caller: Caller, api: Node) -> Done {
    done(proxy::restart_proxy(caller, api).await.map(|done| done.0))
}

async fn validate(api: Node) -> Done {
    done(proxy::validate_proxy(api).await.map(|_| "Traefik accepts the configuration".to_owned()))
}

async fn apply(api: Node) -> Done {
    done(proxy::apply_proxy(api).await.map(|_| "Applied on every data node".to_owned()))
}

pub(super) fn routes() -> Router<App> {
    let actions = Router::new()
        .route("/api/v1/reverse-proxy/config", get(settings).merge(put(set_settings)))
        .route("/api/v1/reverse-proxy/status", get(status))
        .route("/api/v1/reverse-proxy/logs", get(log))
        .route("/api/v1/reverse-proxy/start", post(start))
        .route("/api/v1/reverse-proxy/stop", post(stop))
        .route("/api/v1/reverse-proxy/restart", post(restart))
        .route("/api/v1/reverse-proxy/validate", post(validate))
        .route("/api/v1/reverse-proxy/apply", post(apply));
    TABLES.iter().map(Table::routes).fold(actions, Router::merge)
}
