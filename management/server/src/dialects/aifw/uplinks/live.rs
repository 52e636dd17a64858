//! Multi-WAN probes and flows, and stubs for AiFw actions that Linux does not need.

use super::records::{mos, record};
use super::{Id, Node, Records, items, settings};
use crate::dialects::aifw::{AifwResult, Data, Done, Json, read, time};
use crate::http::extract::{Body, NoQuery, PathArg, Read};
use crate::http::router::App;
use crate::http::routes::{get, post};
use crate::operations::uplinks;
use crate::operations::uplinks::actions::{self, FIBS};
use api::ApiError;
use api::types::config::{Sharing, UplinkPolicyConfig, UplinksConfig};
use api::types::uplinks::{
    FlowWay, GatewayEvent, GatewaySample, PreviewRequest, SlaQuery, UplinkFlow, UplinkFlowList,
};
use api::types::uplinks::{Migrated, RoutingTables};
use axum::Router;
use management::auth::caller::Caller;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

fn sample_row(gateway: &str, one: &GatewaySample) -> Value {
    json!({
        "gateway_id": gateway, "bucket_ts": time(one.at), "samples": one.samples,
        "rtt_avg": one.rtt_avg, "rtt_p95": one.rtt_p95, "rtt_p99": one.rtt_p99,
        "jitter_avg": one.jitter_avg, "loss_pct": one.loss_pct, "up_seconds": one.up_seconds,
        "mos_avg": mos(one.rtt_avg, one.jitter_avg, one.loss_pct),
    })
}

async fn sla(api: Node, id: Id, query: Read<SlaQuery>) -> AifwResult<Data<Vec<Value>>> {
    let gateway = id.0.clone();
    let samples = uplinks::gateway_sla(api, id, query).await?.0.samples;
    Ok(Data(samples.iter().map(|one| sample_row(&gateway, one)).collect()))
}

fn event_row(gateway: &str, index: usize, one: &GatewayEvent) -> Value {
    json!({
        "id": index, "gateway_id": gateway, "ts": time(one.at), "from_state": one.from,
        "to_state": one.to, "reason": one.reason, "probe_snapshot_json": null,
    })
}

async fn events(api: Node, id: Id) -> AifwResult<Data<Vec<Value>>> {
    let gateway = id.0.clone();
    let all = uplinks::gateway_events(api, id, read(NoQuery {})).await?.0.events;
    Ok(Data(all.iter().enumerate().map(|(index, one)| event_row(&gateway, index, one)).collect()))
}

/// Runs a real probe, and ignores the result that AiFw's buttons send along.
async fn probe(api: Node, id: Id) -> AifwResult<Data<Value>> {
    let gateway = uplinks::probe_gateway(api, id).await?.0;
    // Only the record of a policy depends on the other settings.
    Ok(Data(record("gateways", &gateway, &UplinksConfig::default())))
}

async fn active(api: Node, id: Id) -> AifwResult<Data<Value>> {
    let is_single = settings(&api)
        .await?
        .groups
        .get(&id.0)
        .is_some_and(|group| group.policy == Sharing::Failover);
    let gateways = uplinks::active_gateways(api, id, read(NoQuery {})).await?.0.gateways;
    let selection = if gateways.is_empty() {
        "none"
    } else if is_single {
        "single"
    } else {
        "weighted"
    };
    Ok(Data(json!({ "selection": selection, "gateways": gateways })))
}

/// Returns the names of a flow's gateways. They replace the interface name, because uplinks share one interface.
fn names(way: &FlowWay, all: &UplinksConfig) -> Option<String> {
    let mut names = Vec::new();
    for id in &way.gateways {
        match all.gateways.get(id) {
            Some(gateway) if !gateway.name.is_empty() => names.push(gateway.name.as_str()),
            Some(_) | None => names.push(id.as_str()),
        }
    }
    if names.is_empty() { None } else { Some(names.join(", ")) }
}

fn flow_row(index: usize, one: &UplinkFlow, all: &UplinksConfig) -> Value {
    json!({
        "id": index, "protocol": one.protocol, "src": one.src, "dst": one.dst,
        "iface": names(&one.way, all), "rtable": one.way.fib_number,
        "bytes": one.bytes.unwrap_or(0), "age_secs": 0,
    })
}

async fn flows(api: Node) -> AifwResult<Data<Vec<Value>>> {
    let all = settings(&api).await?;
    let flows = uplinks::uplink_flows(api, read(NoQuery {})).await?.0.flows;
    Ok(Data(flows.iter().enumerate().map(|(index, one)| flow_row(index, one, &all)).collect()))
}

/// Formats the source or the destination of a policy.
fn endpoint(address: &str, port: Option<&str>) -> String {
    match port {
        Some(port) => format!("{address} port {port}"),
        None => address.to_owned(),
    }
}

fn policy_line(one: &UplinkPolicyConfig) -> String {
    let from = endpoint(&one.src_addr, one.src_port.as_deref());
    let to = endpoint(&one.dst_addr, one.dst_port.as_deref());
    let protocol = json!(one.protocol);
    let protocol = protocol.as_str().unwrap_or_default();
    let interface = one.iface_in.as_deref().unwrap_or("access");
    format!("{}: {protocol} on {interface} from {from} to {to} by {}", one.priority, one.target_id)
}

/// Formats each enabled policy as one line.
fn lines(policies: &BTreeMap<String, UplinkPolicyConfig>) -> BTreeSet<String> {
    policies.values().filter(|one| one.enabled).map(policy_line).collect()
}

/// Returns the row of a flow that the new policies would move.
fn moved_row(one: &UplinkFlow, all: &UplinksConfig) -> Value {
    json!({
        "src": one.src, "dst": one.dst, "protocol": one.protocol, "bytes": one.bytes.unwrap_or(0),
        "current_iface": names(&one.way, all),
        "future_iface": one.future_way.as_ref().and_then(|way| names(way, all)),
    })
}

async fn preview(api: Node, Json(new): Json<Records>) -> AifwResult<Data<Value>> {
    let all = settings(&api).await?;
    let policies = items("policies", &BTreeMap::new(), new.policies, None)?;
    let current = lines(&all.policies);
    let planned = lines(&policies);
    let mut notes = Vec::new();
    let preview = match uplinks::preview_uplinks(api, Body(PreviewRequest { policies })).await {
        Ok(preview) => preview.0,
        Err(error @ ApiError::Invalid { .. }) => {
            notes.push(json!({ "severity": "error", "message": error.to_string() }));
            UplinkFlowList::default()
        }
        Err(error) => return Err(error.into()),
    };
    if preview.is_partial {
        notes.push(json!({ "severity": "info", "message": "More flows may move than are listed" }));
    }
    let moved: Vec<_> = preview.flows.iter().map(|one| moved_row(one, &all)).collect();
    Ok(Data(json!({
        "affected_flows": moved, "would_strand_mgmt": false, "validation": notes,
        "new_rules": Vec::from_iter(planned.difference(&current)), "removed_rules": Vec::from_iter(current.difference(&planned)),
    })))
}

/// Applies nothing, since changes take effect immediately, but reports a node whose kernel rejected them.
async fn apply(api: Node) -> AifwResult<Done> {
    actions::apply_uplinks(api).await?;
    Ok(Done("Applied on every data node".to_owned()))
}

async fn fibs(api: Node) -> AifwResult<Data<RoutingTables>> {
    Ok(Data(actions::list_fibs(api, read(NoQuery {})).await?.0))
}

/// A policy's label is `pbr:` and its ID. No flow has another label.
async fn migrate(caller: Caller, api: Node, label: PathArg<String>) -> AifwResult<Data<Migrated>> {
    let policy = PathArg(label.0.trim_start_matches("pbr:").to_owned());
    match actions::migrate_flows(caller, api, policy).await {
        Err(ApiError::NotFound { .. }) => Ok(Data(Migrated { killed: 0 })),
        other => Ok(Data(other?.0)),
    }
}

async fn enable_fibs() -> Data<Value> {
    Data(json!({
        "message": "All routing tables are always available on Linux", "net_fibs": FIBS,
        "already_enabled": true, "reboot_scheduled": false,
    }))
}

async fn seed_management_leak() -> Done {
    Done("No leak is needed: a node's own traffic always uses the host's routes".to_owned())
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/multiwan/gateways/{id}/sla", get(sla))
        .route("/api/v1/multiwan/gateways/{id}/events", get(events))
        .route("/api/v1/multiwan/gateways/{id}/probe-now", post(probe))
        .route("/api/v1/multiwan/groups/{id}/active", get(active))
        .route("/api/v1/multiwan/flows", get(flows))
        .route("/api/v1/multiwan/flows/{label}/migrate", post(migrate))
        .route("/api/v1/multiwan/preview", post(preview))
        .route("/api/v1/multiwan/apply", post(apply))
        .route("/api/v1/multiwan/fibs", get(fibs))
        .route("/api/v1/multiwan/enable-fibs", post(enable_fibs))
        .route("/api/v1/multiwan/leaks/seed-mgmt", post(seed_management_leak))
}
