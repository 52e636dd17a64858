//! Configuration history, import and export, and commit-confirm.

use super::rules::non_empty;
use super::{AifwResult, Bare, Data, Done, Json, bad_request, read, time};
use crate::http::extract::{Body, Enveloped, NoQuery, OptionalBody, WithMessage};
use crate::http::router::App;
use crate::http::routes::{get, post, put};
use crate::operations::config::TREE_BYTES_MAX;
use crate::operations::{confirm, history, interfaces};
use api::types::config::HistoryQuery;
use api::types::history::{
    ArmRequest, CheckResponse, DiffQuery, HistoryEntry, RestoreRequest, Retention,
    RetentionRequest, SaveRequest, VersionQuery,
};
use api::types::interface::{InterfaceDetail, NodeQuery};
use axum::Router;
use axum::extract::{DefaultBodyLimit, Query, State};
use context::clock;
use management::auth::caller::Caller;
use management::service::Api;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// JSON pointers to the rule sections that reference interfaces.
const RULES: [&str; 2] = ["/firewall/rules", "/firewall/nat"];

#[derive(Serialize)]
struct Version {
    version: u64,
    hash: String,
    applied: bool,
    applied_at: String,
    rolled_back: bool,
    created_by: String,
    created_at: String,
    comment: Option<String>,
    resource_count: usize,
}

impl From<HistoryEntry> for Version {
    fn from(entry: HistoryEntry) -> Self {
        Self {
            version: entry.version,
            hash: entry.hash,
            applied: entry.applied,
            applied_at: time(entry.applied_at),
            rolled_back: entry.rolled_back,
            created_by: entry.created_by,
            created_at: time(entry.created_at),
            comment: non_empty(entry.comment),
            resource_count: entry.resource_count,
        }
    }
}

/// Returns the configuration history, newest first.
pub(super) async fn versions(api: State<Arc<Api>>) -> AifwResult<Vec<HistoryEntry>> {
    let Enveloped(list, _) = history::list_history(api, read(HistoryQuery::default())).await?;
    Ok(list.versions)
}

#[derive(Deserialize)]
struct Limit {
    limit: Option<usize>,
}

async fn list(
    api: State<Arc<Api>>,
    Query(Limit { limit }): Query<Limit>,
) -> AifwResult<Data<Vec<Version>>> {
    let all = versions(api).await?.into_iter().map(Into::into);
    Ok(Data(all.take(limit.unwrap_or(usize::MAX)).collect()))
}

#[derive(Deserialize)]
struct VersionParam {
    version: u64,
}

async fn tree(api: State<Arc<Api>>, version: u64) -> AifwResult<Value> {
    let query = VersionQuery { version: Some(version) };
    let Enveloped(view, _) = history::show_history_version(api, read(query)).await?;
    Ok(view.config)
}

async fn show(
    api: State<Arc<Api>>,
    Query(VersionParam { version }): Query<VersionParam>,
) -> AifwResult<Bare<Value>> {
    Ok(Bare(tree(api, version).await?))
}

/// Rule counts of two versions, and the numbers of added and removed rules.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Counts {
    added: usize,
    removed: usize,
    v1_count: usize,
    v2_count: usize,
}

/// Returns the IDs of the rules in the section of a tree at `pointer`.
fn rule_ids(tree: &Value, pointer: &str) -> BTreeSet<String> {
    match tree.pointer(pointer).and_then(Value::as_object) {
        Some(rules) => rules.keys().cloned().collect(),
        None => BTreeSet::new(),
    }
}

impl Counts {
    fn of(v1: &Value, v2: &Value, pointer: &str) -> Self {
        let v1 = rule_ids(v1, pointer);
        let v2 = rule_ids(v2, pointer);
        Self {
            added: v2.difference(&v1).count(),
            removed: v1.difference(&v2).count(),
            v1_count: v1.len(),
            v2_count: v2.len(),
        }
    }
}

#[derive(Deserialize)]
struct VersionPair {
    v1: u64,
    v2: u64,
}

#[derive(Serialize)]
struct Difference {
    v1: u64,
    v2: u64,
    v1_hash: String,
    v2_hash: String,
    rules_diff: Counts,
    nat_diff: Counts,
    total_v1: usize,
    total_v2: usize,
    identical: bool,
    v1_json: Value,
    v2_json: Value,
}

/// Moves the firewall's sections to the top level of the tree, where the UI expects them.
fn with_rules_on_top(mut tree: Value) -> Value {
    let firewall = tree.get_mut("firewall").map(Value::take).unwrap_or_default();
    if let (Value::Object(tree), Value::Object(firewall)) = (&mut tree, firewall) {
        tree.remove("firewall");
        tree.extend(firewall);
    }
    tree
}

/// Returns the number of objects in a version, or 0 if it is not among `all`.
fn resource_count(all: &[HistoryEntry], version: u64) -> usize {
    all.iter().find(|entry| entry.version == version).map_or(0, |entry| entry.resource_count)
}

async fn compare(
    api: State<Arc<Api>>,
    Query(VersionPair { v1, v2 }): Query<VersionPair>,
) -> AifwResult<Data<Difference>> {
    let query = DiffQuery { v1: Some(v1), v2: Some(v2), from: None, to: None };
    let Enveloped(diff, _) = history::diff_versions(api.clone(), read(query)).await?;
    let all = versions(api.clone()).await?;
    let old = tree(api.clone(), v1).await?;
    let new = tree(api, v2).await?;
    Ok(Data(Difference {
        v1,
        v2,
        v1_hash: diff.v1_hash,
        v2_hash: diff.v2_hash,
        rules_diff: Counts::of(&old, &new, RULES[0]),
        nat_diff: Counts::of(&old, &new, RULES[1]),
        total_v1: resource_count(&all, v1),
        total_v2: resource_count(&all, v2),
        identical: diff.identical,
        v1_json: with_rules_on_top(old),
        v2_json: with_rules_on_top(new),
    }))
}

async fn check(api: State<Arc<Api>>) -> AifwResult<Data<CheckResponse>> {
    let Enveloped(found, _) = history::check_running_config(api, read(NoQuery {})).await?;
    Ok(Data(found))
}

#[derive(Deserialize)]
struct Comment {
    comment: Option<String>,
}

async fn save(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(Comment { comment }): Json<Comment>,
) -> AifwResult<Done> {
    let request = SaveRequest { comment: comment.unwrap_or_default() };
    let WithMessage(message, ..) = history::save_config(caller, api, OptionalBody(request)).await?;
    Ok(Done(message))
}

/// The export file.
#[derive(Serialize)]
struct Export {
    version: &'static str,
    exported_at: String,
    config: Value,
    /// Always empty: the routes are part of `config`.
    static_routes: [Value; 0],
}

async fn export(api: State<Arc<Api>>) -> AifwResult<Bare<Export>> {
    let config = history::export_config(api, read(NoQuery {})).await?.0;
    let exported_at = time(clock::wall().as_secs());
    Ok(Bare(Export { version: env!("CARGO_PKG_VERSION"), exported_at, config, static_routes: [] }))
}

/// Maps each interface that rules reference but this node lacks to its replacement. The same name keeps it; `null`
/// drops its rules.
type InterfaceMap = BTreeMap<String, Option<String>>;

#[derive(Deserialize)]
struct Import {
    config: Option<Value>,
    #[serde(default)]
    interface_map: InterfaceMap,
}

impl Import {
    fn tree(self) -> AifwResult<Value> {
        let tree = self.config.ok_or_else(|| bad_request("The file has no config section"))?;
        Ok(mapped(tree, &self.interface_map))
    }
}

/// Returns the interface names that a tree's rules reference.
fn interfaces_of(tree: &Value) -> BTreeSet<String> {
    let rules = RULES.iter().filter_map(|pointer| tree.pointer(pointer)?.as_object());
    let names = rules.flat_map(Map::values).filter_map(|rule| rule.get("interface")?.as_str());
    names.map(str::to_owned).collect()
}

/// Applies an interface map to a tree's rules.
fn mapped(mut tree: Value, map: &InterfaceMap) -> Value {
    for pointer in RULES {
        let Some(Value::Object(rules)) = tree.pointer_mut(pointer) else { continue };
        rules.retain(|_, rule| {
            let Some(interface) = rule.get_mut("interface") else { return true };
            match interface.as_str().and_then(|name| map.get(name)) {
                Some(Some(name)) => *interface = json!(name),
                Some(None) => return false,
                None => {}
            }
            true
        });
    }
    tree
}

async fn import(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(file): Json<Import>,
) -> AifwResult<Done> {
    let WithMessage(message, ..) = history::import_config(caller, api, Body(file.tree()?)).await?;
    Ok(Done(message))
}

#[derive(Deserialize)]
struct Restore {
    version: u64,
    #[serde(default)]
    interface_map: InterfaceMap,
}

async fn restore(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(Restore { version, interface_map }): Json<Restore>,
) -> AifwResult<Done> {
    let keeps_all_names = interface_map.iter().all(|(old, new)| new.as_ref() == Some(old));
    let WithMessage(message, ..) = if keeps_all_names {
        let request = RestoreRequest { version, interface_map: BTreeMap::new() };
        history::restore_config(caller, api, Body(request)).await?
    } else {
        let tree = mapped(tree(api.clone(), version).await?, &interface_map);
        history::import_config(caller, api, Body(tree)).await?
    };
    Ok(Done(message))
}

#[derive(Serialize)]
struct PresentInterface {
    name: String,
    mac: Option<String>,
    ipv4: Option<String>,
    ipv6: Option<String>,
    ipv4_mode: String,
    status: String,
}

impl From<InterfaceDetail> for PresentInterface {
    fn from(detail: InterfaceDetail) -> Self {
        Self {
            name: detail.interface.name,
            mac: detail.interface.mac,
            ipv4: detail.interface.ipv4,
            ipv6: detail.interface.ipv6,
            ipv4_mode: detail.ipv4_mode,
            status: detail.interface.status,
        }
    }
}

/// Numbers of objects that are dropped if no missing interface is mapped.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct Dropped {
    rules: usize,
    nat: usize,
    wireguard: usize,
    carp: usize,
    queues: usize,
    rate_limits: usize,
    pfsync: bool,
}

#[derive(Serialize)]
struct Preview {
    interfaces_found: BTreeSet<String>,
    interfaces_missing: BTreeSet<String>,
    interfaces_present: Vec<PresentInterface>,
    suggestions: BTreeMap<String, String>,
    drop_summary_if_unmapped: Dropped,
}

/// Returns whether `name` is a cluster-wide port or role name instead of a node's own interface.
fn is_cluster_wide(name: &str) -> bool {
    let port = name.strip_prefix("port").is_some_and(|n| n.bytes().all(|b| b.is_ascii_digit()));
    port || matches!(name, "access" | "core")
}

async fn preview(api: State<Arc<Api>>, tree: &Value) -> AifwResult<Bare<Preview>> {
    let here = interfaces::list_interface_details(api, read(NodeQuery::default()));
    let Enveloped(here, _) = here.await?;
    let found = interfaces_of(tree);
    let is_here = |name: &String| here.interfaces.iter().any(|i| i.interface.name == *name);
    let missing: BTreeSet<String> =
        found.iter().filter(|name| !is_cluster_wide(name) && !is_here(name)).cloned().collect();
    let drop_missing: InterfaceMap = missing.iter().map(|name| (name.clone(), None)).collect();
    let remaining = mapped(tree.clone(), &drop_missing);
    Ok(Bare(Preview {
        drop_summary_if_unmapped: Dropped {
            rules: Counts::of(tree, &remaining, RULES[0]).removed,
            nat: Counts::of(tree, &remaining, RULES[1]).removed,
            ..Dropped::default()
        },
        interfaces_found: found,
        interfaces_missing: missing,
        interfaces_present: here.interfaces.into_iter().map(Into::into).collect(),
        suggestions: BTreeMap::new(),
    }))
}

async fn preview_import(
    api: State<Arc<Api>>,
    Json(file): Json<Import>,
) -> AifwResult<Bare<Preview>> {
    preview(api, &file.tree()?).await
}

async fn preview_restore(
    api: State<Arc<Api>>,
    Query(VersionParam { version }): Query<VersionParam>,
) -> AifwResult<Bare<Preview>> {
    let tree = tree(api.clone(), version).await?;
    preview(api, &tree).await
}

async fn retention(api: State<Arc<Api>>) -> AifwResult<Bare<Retention>> {
    let Enveloped(retention, _) = history::show_retention(api, read(NoQuery {})).await?;
    Ok(Bare(retention))
}

#[derive(Deserialize)]
struct RetentionForm {
    max_versions: u32,
}

async fn set_retention(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(RetentionForm { max_versions }): Json<RetentionForm>,
) -> AifwResult<Bare<Retention>> {
    let request = RetentionRequest { max_versions };
    history::set_retention(caller, api.clone(), Body(request)).await?;
    retention(api).await
}

#[derive(Deserialize)]
struct Window {
    timeout_secs: Option<u32>,
    description: Option<String>,
}

async fn open_window(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(Window { timeout_secs, description }): Json<Window>,
) -> AifwResult<Done> {
    let defaults = ArmRequest::default();
    let request = ArmRequest {
        timeout_secs: timeout_secs.unwrap_or(defaults.timeout_secs),
        description: description.unwrap_or(defaults.description),
    };
    let WithMessage(message, ..) = confirm::open_window(caller, api, OptionalBody(request)).await?;
    Ok(Done(message))
}

async fn confirm_window(caller: Caller, api: State<Arc<Api>>) -> AifwResult<Done> {
    let WithMessage(message, ..) = confirm::confirm_window(caller, api).await?;
    Ok(Done(message))
}

#[derive(Serialize)]
struct WindowState {
    active: bool,
    expires_at: String,
    seconds_remaining: u64,
    description: String,
}

async fn show_window(api: State<Arc<Api>>) -> AifwResult<Bare<WindowState>> {
    let Enveloped(current, _) = confirm::show_window(api, read(NoQuery {})).await?;
    Ok(Bare(WindowState {
        active: current.active,
        expires_at: current.expires_at.map(time).unwrap_or_default(),
        seconds_remaining: current.seconds_remaining.unwrap_or(0),
        description: current.description,
    }))
}

pub(super) fn routes() -> Router<App> {
    let trees = Router::new()
        .route("/api/v1/config/import", post(import))
        .route("/api/v1/config/import-preview", post(preview_import))
        .layer(DefaultBodyLimit::max(TREE_BYTES_MAX));
    Router::new()
        .route("/api/v1/config/history", get(list))
        .route("/api/v1/config/version", get(show))
        .route("/api/v1/config/diff", get(compare))
        .route("/api/v1/config/check", get(check))
        .route("/api/v1/config/save", post(save))
        .route("/api/v1/config/export", get(export))
        .route("/api/v1/config/restore", post(restore))
        .route("/api/v1/config/restore-preview", get(preview_restore))
        .route("/api/v1/config/retention", get(retention).merge(put(set_retention)))
        .route("/api/v1/config/commit-confirm", post(open_window))
        .route("/api/v1/config/commit-confirm/confirm", post(confirm_window))
        .route("/api/v1/config/commit-confirm/status", get(show_window))
        .merge(trees)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree() -> Value {
        json!({
            "system": { "name": "south" },
            "firewall": {
                "rules": {
                    "a": { "action": "block", "interface": "em0" },
                    "b": { "action": "pass", "interface": "em1" },
                    "c": { "action": "pass" },
                },
                "nat": { "d": { "interface": "em0" } },
            },
        })
    }

    #[test]
    fn an_interface_map_moves_keeps_or_drops_rules() {
        let map = |pairs: Value| serde_json::from_value::<InterfaceMap>(pairs).unwrap();
        assert_eq!(interfaces_of(&tree()).into_iter().collect::<Vec<_>>(), ["em0", "em1"]);
        assert_eq!(mapped(tree(), &map(json!({ "em0": "em0", "em9": null }))), tree());
        let moved = mapped(tree(), &map(json!({ "em0": "eth0", "em1": null })));
        let rules =
            json!({ "a": { "action": "block", "interface": "eth0" }, "c": { "action": "pass" } });
        assert_eq!(moved["firewall"]["rules"], rules);
        assert_eq!(moved["firewall"]["nat"]["d"]["interface"], "eth0");
        let counts = Counts { added: 0, removed: 1, v1_count: 3, v2_count: 2 };
        assert_eq!(Counts::of(&tree(), &moved, RULES[0]), counts);
    }

    #[test]
    fn firewall_sections_move_to_the_top_level() {
        let moved = with_rules_on_top(tree());
        assert_eq!(moved["rules"]["c"]["action"], "pass");
        assert_eq!((&moved["system"]["name"], moved.get("firewall")), (&json!("south"), None));
        assert_eq!(with_rules_on_top(json!({})), json!({}));
    }
}
