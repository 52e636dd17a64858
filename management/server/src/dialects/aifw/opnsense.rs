//! The import from OPNsense on the Backup page.

use super::rows::{Node, shown};
use super::{AifwResult, Bare, Json};
use crate::http::extract::Body;
use crate::http::router::App;
use crate::http::routes::post;
use crate::operations::opnsense::{self, BODY_BYTES_MAX};
use api::ApiError;
use api::types::opnsense::{OpnsenseImport, OpnsenseRequest};
use axum::Router;
use axum::extract::DefaultBodyLimit;
use management::auth::caller::Caller;
use serde_json::{Value, json};

/// Adds to a row what its rule matches.
fn traffic(one: &Value, mut row: Value) -> Value {
    for (theirs, ours) in [("src", "src_addr"), ("dst", "dst_addr"), ("protocol", "protocol")] {
        row[theirs] = json!(one[ours].as_str().unwrap_or("any"));
    }
    shown(one, &["src_port", "dst_port", "label"], row)
}

fn rule_row(one: &Value) -> Value {
    let row = json!({
        "action": one["action"],
        "direction": one["direction"].as_str().unwrap_or("any"),
        "interface": one["interface"],
        "ip_version": one["ip_version"].as_str().unwrap_or("both"),
        "disabled": one["enabled"] == false,
        "log": one["log"] == true,
    });
    traffic(one, row)
}

fn nat_row(one: &Value) -> Value {
    let row = json!({
        "kind": one["nat_type"],
        "interface": one["interface"].as_str().unwrap_or("core"),
        "redirect": one["redirect_addr"].as_str().unwrap_or_default(),
    });
    traffic(one, row)
}

fn alias_row(name: &str, one: &Value) -> Value {
    json!({ "name": name, "kind": one["alias_type"], "entries": one["entries"] })
}

fn route_row(network: &str, one: &Value) -> Value {
    json!({
        "network": network,
        "gateway": one["gateway"],
        "gateway_name": one["gateway"],
        "disabled": one["enabled"] == false,
    })
}

/// Returns a row for each object that the import sets under `prefix`. `row` gets the object's name and value.
fn rows(import: &OpnsenseImport, prefix: &str, row: fn(&str, &Value) -> Value) -> Vec<Value> {
    let mut rows = Vec::new();
    for (path, value) in &import.changes {
        if let Some(name) = path.strip_prefix(prefix)
            && !value.is_null()
        {
            rows.push(row(name.trim_matches('"'), value));
        }
    }
    rows
}

/// Returns the objects that are imported, in the form of the preview's tables.
fn plan(import: &OpnsenseImport) -> Value {
    json!({
        "rules": rows(import, "firewall.rules.", |_, one| rule_row(one)),
        "nat": rows(import, "firewall.nat.", |_, one| nat_row(one)),
        "aliases": rows(import, "firewall.aliases.", alias_row),
        "routes": rows(import, "routes.", route_row),
    })
}

async fn preview(api: Node, Json(request): Json<OpnsenseRequest>) -> AifwResult<Bare<Value>> {
    let (import, error) = match opnsense::preview_opnsense(api, Body(request)).await {
        Err(error @ ApiError::Invalid { .. }) => {
            (OpnsenseImport::default(), Some(error.to_string()))
        }
        other => (other?.0, None),
    };
    let mut counts = json!(import.counts);
    counts["gateways"] = json!(0);
    counts["dns_servers"] = json!(0);
    Ok(Bare(json!({
        "valid": error.is_none(), "error": error, "kind": import.kind, "version": null, "counts": counts,
        "system": { "hostname": import.hostname, "domain": null, "dns_servers": [], "timezone": import.changes.get("system.timezone") },
        "interfaces_found": Vec::from_iter(import.interfaces.keys()), "interfaces_system": ["core", "access"],
        "interfaces_need_mapping": import.interfaces.values().any(String::is_empty),
        "diff": { "alias_name_collisions": [], "duplicate_rule_signatures": 0, "nat_external_port_collisions": [] },
        "skipped": import.skipped, "plan": plan(&import),
    })))
}

async fn import(
    caller: Caller,
    api: Node,
    Json(request): Json<OpnsenseRequest>,
) -> AifwResult<Bare<Value>> {
    let import = opnsense::import_opnsense(caller, api, Body(request)).await?.0;
    let mut applied = json!(import.counts);
    applied["dns_servers"] = json!(0);
    applied["hostname"] = json!(import.changes.contains_key("system.name"));
    let message =
        format!("Imported {} changes; {} notes", import.changes.len(), import.skipped.len());
    Ok(Bare(shown(
        &json!(import),
        &["skipped", "pre_import_version", "commit_confirm_started"],
        json!({ "message": message, "applied": applied }),
    )))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/config/preview-opnsense", post(preview))
        .route("/api/v1/config/import-opnsense", post(import))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
}
