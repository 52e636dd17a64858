//! The pages of the intrusion detection.

use super::forms::{Form, check, extract, fields, text};
use super::rows::{Node, Style, Table, copied, shown, time_of};
use super::rules::non_empty;
use super::{AifwResult, Bare, Data, Done, Json, bad_request, read, time};
use crate::http::extract::{Body, NoQuery, PathArg, Read};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::ids::{self, SETTINGS};
use api::ReadLevel;
use api::types::config::{IdsConfig, IdsOverrideConfig};
use api::types::ids::{AlertQuery, IdsAlert, IdsEngine, IdsRule, IdsStats, RuleQuery};
use axum::Router;
use axum::extract::Query;
use axum::http::Uri;
use context::settings::running;
use management::auth::caller::Caller;
use serde_json::{Value, json};

const DAY_S: u64 = 86_400;
const RULESET: [&str; 4] = ["source_url", "enabled", "auto_update", "update_interval_hours"];
const SUPPRESSION: [&str; 3] = ["sid", "suppress_type", "ip_cidr"];

static RULESETS: Table =
    Table { kind: &ids::RULESETS, style: Style::Data, row: ruleset_row, object: ruleset_object };

/// Returns the status of each download of a rule set.
fn downloads(ruleset: &Value) -> Vec<&Value> {
    match ruleset["status"]["downloads"].as_object() {
        Some(all) => all.values().collect(),
        None => Vec::new(),
    }
}

fn ruleset_row(one: &Value) -> Value {
    let latest = downloads(one).into_iter().max_by_key(|download| download["updated_at"].as_u64());
    let latest = latest.unwrap_or(&Value::Null);
    let downloaded_rules = latest["rules"].as_u64().unwrap_or(0);
    let own_rules = one["rules"].as_array().map_or(0, Vec::len) as u64;
    let name = if one["description"] == "" { &one["id"] } else { &one["description"] };
    let row = json!({
        "name": name,
        "rule_format": "suricata",
        "last_updated": time_of(&latest["updated_at"]),
        "rule_count": downloaded_rules + own_rules,
    });
    shown(one, &RULESET, row)
}

fn ruleset_object(form: &Form, current: Value, _: &raft_store::State) -> AifwResult<Value> {
    check(form, &fields(json!({ "rule_format": "suricata" })))?;
    let mut object = copied(form, &RULESET, current);
    if form.contains_key("name") {
        object["description"] = json!(text(form, "name"));
    }
    Ok(object)
}

static SUPPRESSIONS: Table = Table {
    kind: &ids::SUPPRESSIONS,
    style: Style::Data,
    row: |one| shown(one, &SUPPRESSION, json!({})),
    object: |form, _, _| {
        let mut object = copied(form, &SUPPRESSION, Value::Null);
        object["ip_cidr"] = json!(non_empty(text(form, "ip_cidr")));
        Ok(object)
    },
};

/// Read-only fields of the form.
fn fixed() -> Form {
    fields(json!({
        "external_net": ["!$HOME_NET"], "interfaces": [], "eve_log_enabled": false, "eve_log_path": null, "syslog_target": null,
        "worker_count": null, "flow_table_size": null, "stream_depth": null, "flow_stream_depth_kb": null, "flow_reassembly_budget_mb": null,
    }))
}

async fn config(api: &Node) -> AifwResult<IdsConfig> {
    Ok(running(&*api.read(ReadLevel::default()).await?).config.ids.clone())
}

fn mode(config: &IdsConfig) -> &'static str {
    match (config.enabled, config.block) {
        (false, _) => "disabled",
        (true, false) => "ids",
        (true, true) => "ips",
    }
}

fn retention_days(config: &IdsConfig) -> u64 {
    u64::from(config.alert_retention_s).div_ceil(DAY_S)
}

async fn settings(api: Node) -> AifwResult<Data<Form>> {
    let config = config(&api).await?;
    let own = json!({ "mode": mode(&config), "home_net": config.home_net, "alert_retention_days": retention_days(&config) });
    Ok(Data(fixed().into_iter().chain(fields(own)).collect()))
}

async fn set_settings(
    caller: Caller,
    api: Node,
    Json(mut form): Json<Form>,
) -> AifwResult<Data<Form>> {
    // The UI sends this default even though the log is disabled.
    if text(&form, "eve_log_path") == "/var/log/aifw/eve.json" {
        form.remove("eve_log_path");
    }
    check(&form, &fixed())?;
    let mut changes = copied(&form, &["home_net"], Value::Null);
    let current = config(&api).await?;
    match text(&form, "mode").as_str() {
        "" => {}
        "disabled" => changes["enabled"] = json!(false),
        mode @ ("ids" | "ips") => {
            changes["enabled"] = json!(true);
            changes["block"] = json!(mode == "ips");
        }
        _ => return Err(bad_request("mode: must be ids, ips or disabled")),
    }
    // The form shows the retention rounded up to days, so an unchanged number must not overwrite the exact value.
    if let Some(days) = form.get("alert_retention_days").and_then(Value::as_u64)
        && days != retention_days(&current)
    {
        changes["alert_retention_s"] = json!(days.saturating_mul(DAY_S));
    }
    SETTINGS.change(&api, &caller, fields(changes)).await?;
    settings(api).await
}

fn statistics(config: &IdsConfig, stats: &IdsStats) -> Value {
    let nodes: Vec<&IdsEngine> = stats.nodes.values().collect();
    json!({
        "mode": mode(config),
        "running": nodes.iter().any(|node| node.running),
        "loaded_rules": nodes.iter().map(|node| node.loaded_rules).max().unwrap_or(0),
        "enabled_rulesets": config.rulesets.values().filter(|set| set.enabled).count(),
        "total_rulesets": config.rulesets.len(),
        "packets_inspected": nodes.iter().map(|node| node.packets).sum::<u64>(),
        "alerts_total": stats.alerts_total,
        "flow_count": nodes.iter().map(|node| node.flows).sum::<u64>(),
        "flow_reassembly_bytes": nodes.iter().map(|node| node.reassembly_bytes).sum::<u64>(),
        "uptime_secs": nodes.iter().map(|node| node.uptime_s).max().unwrap_or(0),
        "severity_counts": stats.severity_counts,
        "top_signatures": stats.top_signatures,
        "top_sources": stats.top_sources,
    })
}

async fn stats(api: Node) -> AifwResult<Data<Value>> {
    let config = config(&api).await?;
    let stats = ids::ids_stats(api, read(NoQuery {})).await?.0;
    Ok(Data(statistics(&config, &stats)))
}

async fn buffer(api: Node) -> AifwResult<Bare<Value>> {
    let Data(all) = stats(api).await?;
    Ok(Bare(shown(&all, &["alerts_total", "running", "uptime_secs"], json!({}))))
}

fn alert_row(alert: &IdsAlert) -> Value {
    const SAME: [&str; 14] = [
        "id",
        "signature_id",
        "signature_msg",
        "severity",
        "src_ip",
        "src_port",
        "dst_ip",
        "dst_port",
        "protocol",
        "action",
        "payload_excerpt",
        "acknowledged",
        "classification",
        "analyst_notes",
    ];
    let metadata = json!({ "node": alert.node, "subscriber": alert.subscriber.as_deref().unwrap_or_default() });
    shown(
        &json!(alert),
        &SAME,
        json!({ "timestamp": time(alert.at), "rule_source": "custom", "flow_id": null, "metadata": metadata }),
    )
}

async fn alerts(api: Node, uri: Uri) -> AifwResult<Data<Vec<Value>>> {
    // AiFw uses this value for any verdict.
    let uri = uri.to_string().replace("classification=reviewed", "reviewed=true");
    let uri = uri.parse().map_err(|_| bad_request("the query is invalid"))?;
    let Query(mut query) =
        Query::<AlertQuery>::try_from_uri(&uri).map_err(|error| bad_request(error.body_text()))?;
    query.limit = query.limit.map(|limit| limit.min(ids::PAGE_MAX));
    let list = ids::list_ids_alerts(api, read(query)).await?.0;
    Ok(Data(list.alerts.iter().map(alert_row).collect()))
}

async fn alert(api: Node, id: PathArg<String>) -> AifwResult<Data<Value>> {
    Ok(Data(alert_row(&ids::show_ids_alert(api, id, read(NoQuery {})).await?.0)))
}

async fn purge(caller: Caller, api: Node) -> AifwResult<Done> {
    let deleted = ids::delete_ids_alerts(caller, api).await?.0.alerts_total;
    Ok(Done(format!("Deleted {deleted} alerts")))
}

async fn acknowledge(caller: Caller, api: Node, id: PathArg<String>) -> AifwResult<Done> {
    ids::acknowledge_ids_alert(caller, api, id).await?;
    Ok(Done("Acknowledged".to_owned()))
}

async fn classify(
    caller: Caller,
    api: Node,
    id: PathArg<String>,
    Json(form): Json<Form>,
) -> AifwResult<Done> {
    let request = Body(extract(form, &["classification", "notes"])?);
    ids::classify_ids_alert(caller, api, id, request).await?;
    Ok(Done("Classified".to_owned()))
}

fn rule_row(rule: &IdsRule) -> Value {
    let mut row = json!(rule);
    row["id"] = json!(rule.sid.to_string());
    // Suricata derives the severity from the rule's class when it loads the rule, and 3 is its default.
    row["severity"] = json!(3);
    row["last_hit"] = json!(rule.last_hit.map(time));
    row["created_at"] = json!(time(0));
    row
}

async fn rules(api: Node, query: Read<RuleQuery>) -> AifwResult<Data<Vec<Value>>> {
    Ok(Data(ids::list_ids_rules(api, query).await?.0.rules.iter().map(rule_row).collect()))
}

async fn rule(api: Node, id: PathArg<u32>) -> AifwResult<Data<Value>> {
    Ok(Data(rule_row(&ids::show_ids_rule(api, id, read(NoQuery {})).await?.0)))
}

async fn change_rule(
    caller: Caller,
    api: Node,
    id: PathArg<u32>,
    Json(form): Json<Form>,
) -> AifwResult<Done> {
    let mut change = copied(&form, &["enabled"], json!(config(&api).await?.override_of(id.0)));
    if form.contains_key("action_override") {
        change["action"] = json!(non_empty(text(&form, "action_override")));
    }
    let request: IdsOverrideConfig = extract(fields(change), &["enabled", "action"])?;
    ids::override_ids_rule(caller, api, id, Body(request)).await?;
    Ok(Done("Saved".to_owned()))
}

async fn reload(caller: Caller, api: Node) -> AifwResult<Done> {
    let sets = ids::reload_ids(caller, api).await?.0.items;
    let error = sets.iter().flat_map(downloads).find_map(|download| download["error"].as_str());
    Ok(Done(match error {
        Some(why) => format!("A download failed: {why}"),
        None => "Reloaded".to_owned(),
    }))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/ids/config", get(settings).merge(put(set_settings)))
        .route("/api/v1/ids/reload", post(reload))
        .route("/api/v1/ids/stats", get(stats))
        .route("/api/v1/ids/alerts", get(alerts).merge(delete(purge)))
        .route("/api/v1/ids/alerts/buffer-stats", get(buffer))
        .route("/api/v1/ids/alerts/{id}", get(alert))
        .route("/api/v1/ids/alerts/{id}/acknowledge", put(acknowledge))
        .route("/api/v1/ids/alerts/{id}/classify", put(classify))
        .route("/api/v1/ids/rules", get(rules))
        .route("/api/v1/ids/rules/search", get(rules))
        .route("/api/v1/ids/rules/{id}", get(rule).merge(put(change_rule)))
        .merge(RULESETS.routes())
        .merge(SUPPRESSIONS.routes())
}
