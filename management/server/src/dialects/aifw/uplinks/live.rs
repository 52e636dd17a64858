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

async fn sla(api: Node, id: Id, query: Read<SlaQuery>) -> AifwResult<Data<Vec<Value>>> {
    let gateway = id.0.clone();
    let sample = |one: GatewaySample| {
        json!({
            "gateway_id": gateway, "bucket_ts": time(one.at), "samples": one.samples, "rtt_avg": one.rtt_avg, "rtt_p95": one.rtt_p95,
            "rtt_p99": one.rtt_p99, "jitter_avg": one.jitter_avg, "loss_pct": one.loss_pct, "up_seconds": one.up_seconds,
            "mos_avg": mos(one.rtt_avg, one.jitter_avg, one.loss_pct),
        })
    };
    Ok(Data(
        uplinks::gateway_sla(api, id, query).await?.0.samples.into_iter().map(sample).collect(),
    ))
}

async fn events(api: Node, id: Id) -> AifwResult<Data<Vec<Value>>> {
    let gateway = id.0.clone();
    let event = |(n, one): (usize, GatewayEvent)| {
        json!({
            "id": n, "gateway_id": gateway, "ts": time(one.at), "from_state": one.from, "to_state": one.to, "reason": one.reason,
            "probe_snapshot_json": null,
        })
    };
    let all = uplinks::gateway_events(api, id, read(NoQuery {})).await?.0.events;
    Ok(Data(all.into_iter().enumerate().map(event).collect()))
}

/// Runs a real probe, and ignores the result that AiFw's buttons send along.
async fn probe(api: Node, id: Id) -> AifwResult<Data<Value>> {
    Ok(Data(record(
        "gateways",
        &uplinks::probe_gateway(api, id).await?.0,
        &UplinksConfig::default(),
    )))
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
    let name = |id: &String| {
        all.gateways.get(id).map(|one| one.name.clone()).filter(|name| !name.is_empty())
    };
    let names: Vec<_> =
        way.gateways.iter().map(|id| name(id).unwrap_or_else(|| id.clone())).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

async fn flows(api: Node) -> AifwResult<Data<Vec<Value>>> {
    let all = settings(&api).await?;
    let flow = |(n, one): (usize, UplinkFlow)| {
        json!({
            "id": n, "protocol": one.protocol, "src": one.src, "dst": one.dst, "iface": names(&one.way, &all),
            "rtable": one.way.fib_number, "bytes": one.bytes.unwrap_or(0), "age_secs": 0,
        })
    };
    Ok(Data(
        uplinks::uplink_flows(api, read(NoQuery {}))
            .await?
            .0
            .flows
            .into_iter()
            .enumerate()
            .map(flow)
            .collect(),
    ))
}

/// Formats each enabled policy as one line.
fn lines(policies: &BTreeMap<String, UplinkPolicyConfig>) -> BTreeSet<String> {
    let line = |one: &UplinkPolicyConfig| {
        let end = |address: &str, port: &Option<String>| {
            port.iter().fold(address.to_owned(), |end, port| format!("{end} port {port}"))
        };
        let (from, to) = (end(&one.src_addr, &one.src_port), end(&one.dst_addr, &one.dst_port));
        let (protocol, by) = (json!(one.protocol), one.iface_in.as_deref().unwrap_or("access"));
        format!(
            "{}: {} on {by} from {from} to {to} by {}",
            one.priority,
            protocol.as_str().unwrap_or_default(),
            one.target_id
        )
    };
    policies.values().filter(|one| one.enabled).map(line).collect()
}

async fn preview(api: Node, Json(new): Json<Records>) -> AifwResult<Data<Value>> {
    let all = settings(&api).await?;
    let policies = items("policies", &BTreeMap::new(), new.policies, None)?;
    let (current, planned) = (lines(&all.policies), lines(&policies));
    let note =
        |severity: &str, message: String| json!({ "severity": severity, "message": message });
    let (preview, mut notes) =
        match uplinks::preview_uplinks(api, Body(PreviewRequest { policies })).await {
            Err(error @ ApiError::Invalid { .. }) => {
                (UplinkFlowList::default(), vec![note("error", error.to_string())])
            }
            preview => (preview?.0, Vec::new()),
        };
    notes.extend(
        preview.is_partial.then(|| note("info", "More flows may move than are listed".to_owned())),
    );
    let moved = |one: &UplinkFlow| {
        json!({
            "src": one.src, "dst": one.dst, "protocol": one.protocol, "bytes": one.bytes.unwrap_or(0),
            "current_iface": names(&one.way, &all), "future_iface": one.future_way.as_ref().and_then(|way| names(way, &all)),
        })
    };
    Ok(Data(json!({
        "affected_flows": preview.flows.iter().map(moved).collect::<Vec<_>>(), "would_strand_mgmt": false, "validation": notes,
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

pub(super) fn routes() -> Router<App> {
    let enable = async || {
        Data(
            json!({ "message": "All routing tables are always available on Linux", "net_fibs": FIBS, "already_enabled": true, "reboot_scheduled": false }),
        )
    };
    let seed = async || {
        Done("No leak is needed: a node's own traffic always uses the host's routes".to_owned())
    };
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
        .route("/api/v1/multiwan/enable-fibs", post(enable))
        .route("/api/v1/multiwan/leaks/seed-mgmt", post(seed))
}
