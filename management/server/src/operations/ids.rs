//! Intrusion detection: settings, alerts and rules.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read, check_limit};
use crate::http::routes::{Routes, routes};
use crate::operations::config::WriteErrors;
use crate::operations::objects::{Fields, Kind, Section, Subject, change_keys, kind, section};
use crate::operations::services::request_all;
use api::types::config::{IdsConfig, IdsOverrideConfig, IdsRulesetConfig, IdsSuppressionConfig};
use api::types::ids::{
    AlertBuffer, AlertList, AlertQuery, ClassifyRequest, IdsAlert, IdsRule, IdsRuleList, IdsStats,
    RuleQuery,
};
use api::types::object::ObjectList;
use api::types::{Envelope, ErrorBody};
use api::{ApiError, Permission, ReadLevel};
use axum::extract::State;
use context::peer::request;
use context::settings::running;
use futures::future::join_all;
use management::addons::ids;
use management::audit::AuditEvent;
use management::auth::caller::{Caller, Meta};
use management::errors::not_installed;
use management::scan;
use management::service::Api;
use model::{Collection, NodeRole};
use serde_json::{Value, json};
use services::{IDS, has_managed_services};
use std::sync::Arc;
use std::time::Duration;

pub(crate) const PAGE_MAX: u32 = 1000;
const NOTES_BYTES_MAX: usize = 1000;
/// Time for which a request waits for another node's search or downloads.
const PEER_PATIENCE: Duration = Duration::from_secs(20);

const SUBJECT: Subject =
    Subject { tag: "ids", reads: Permission::IdsRead, writes: Permission::IdsWrite };
pub(crate) static SETTINGS: Section = section!(SUBJECT, "ids/config", "intrusion detection settings", ids: IdsConfig,
    [enabled, home_net, block, ban_s, never_ban, alert_retention_s, alerts_max_mb]);
pub(crate) static RULESETS: Kind = Kind {
    status: Some(|_, state, id| json!({ "downloads": ids::download::status(state, id) })),
    ..kind!(SUBJECT, "ids/rulesets", "rule set", ids.rulesets: IdsRulesetConfig)
};
pub(crate) static SUPPRESSIONS: Kind =
    kind!(SUBJECT, "ids/suppressions", "suppression", ids.suppressions: IdsSuppressionConfig);

/// Show the intrusion detection's statistics
#[utoipa::path(
    get, path = "/api/v1/ids/stats", tag = "ids",
    responses(
        (status = 200, description = "Done", body = Envelope<IdsStats>),
    ),
    security(("jwt" = ["ids:read"])),
)]
pub async fn ids_stats(State(api): State<Arc<Api>>, read: Read<NoQuery>) -> ApiResult<IdsStats> {
    let state = api.read(read.level).await?;
    let meta = Meta::at(state.applied());
    let responses = request_all(&api, &request::IdsStatus).await?;
    let nodes = responses.into_iter().filter_map(|(node, engine)| Some((node, engine?))).collect();
    let statistics = scan(move || ids::statistics(&state)).await?;
    Ok(Enveloped(IdsStats { nodes, ..statistics }, meta))
}

/// Download the rule sets now
///
/// Each data node does so, and Suricata reloads those that have changed. The response waits 20 s for that, and lists the rule sets.
#[utoipa::path(
    post, path = "/api/v1/ids/reload", tag = "ids",
    responses(
        (status = 200, description = "Done", body = Envelope<Value>),
        (status = 409, description = "The intrusion detection is disabled", body = ErrorBody),
        (status = 503, description = "Suricata is not installed", body = ErrorBody),
    ),
    security(("jwt" = ["ids:write"])),
)]
pub async fn reload_ids(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> ApiResult<ObjectList<Value>> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let context = &api.member()?.context;
    if !running(&state).config.ids.enabled {
        return Err(ApiError::conflict("ids.enabled is false: there is nothing to reload"));
    }
    if has_managed_services(context) && !IDS.is_installed() {
        return Err(not_installed(&IDS));
    }
    let requests = join_all(
        state.nodes().map(|node| context.request(node.id, &request::IdsReload, PEER_PATIENCE)),
    );
    // The responses are ignored, because each node stores its own outcome.
    let reload = async { Ok(requests.await) };
    let audit = AuditEvent::new("ids.reload", "ids");
    api.audited(&(&caller).into(), audit, Value::Null, reload).await?;
    let state = api.read(ReadLevel::Linearizable).await?;
    let items = RULESETS.all(&api, &state);
    Ok(Enveloped(ObjectList { count: items.len(), items }, Meta::at(state.applied())))
}

/// List intrusion alerts
#[utoipa::path(
    get, path = "/api/v1/ids/alerts", tag = "ids",
    params(AlertQuery),
    responses(
        (status = 200, description = "A page of at most 1,000, newest first", body = Envelope<AlertList>),
    ),
    security(("jwt" = ["ids:read"])),
)]
pub async fn list_ids_alerts(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<AlertQuery>,
) -> ApiResult<AlertList> {
    check_limit(query.limit, PAGE_MAX)?;
    let state = api.read(level).await?;
    let meta = Meta::at(state.applied());
    Ok(Enveloped(scan(move || ids::page(&state, &query)).await?, meta))
}

fn buffer(state: &raft_store::State) -> AlertBuffer {
    AlertBuffer {
        alerts_total: state.document_count(Collection::IdsAlert),
        bytes: state.document_bytes(Collection::IdsAlert),
    }
}

/// Show the size of the stored alerts
#[utoipa::path(
    get, path = "/api/v1/ids/alerts/buffer-stats", tag = "ids",
    responses(
        (status = 200, description = "Done", body = Envelope<AlertBuffer>),
    ),
    security(("jwt" = ["ids:read"])),
)]
pub async fn ids_alert_buffer(
    State(api): State<Arc<Api>>,
    read: Read<NoQuery>,
) -> ApiResult<AlertBuffer> {
    let state = api.read(read.level).await?;
    Ok(Enveloped(buffer(&state), Meta::at(state.applied())))
}

/// Delete all intrusion alerts
#[utoipa::path(
    delete, path = "/api/v1/ids/alerts", tag = "ids",
    responses(
        (status = 200, description = "What was deleted", body = Envelope<AlertBuffer>),
    ),
    security(("jwt" = ["ids:write"])),
)]
pub async fn delete_ids_alerts(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> ApiResult<AlertBuffer> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let deleted = buffer(&state);
    // The deletions may need several Raft log entries. The first one carries the audit record.
    let mut batches = ids::deletions(&state, |_, _| true).into_iter();
    let audit = AuditEvent::new("ids.purge", "ids/alerts").before(json!(deleted));
    let committed =
        api.commit(&(&caller).into(), batches.next().unwrap_or_default(), audit).await?;
    for batch in batches {
        api.journal()?.write(batch).await?;
    }
    Ok(Enveloped(deleted, Meta::at(committed.revision)))
}

/// Returns an alert and the document that stores it.
fn alert<'a>(
    state: &'a raft_store::State,
    id: &str,
) -> Result<(IdsAlert, &'a raft_store::Document), ApiError> {
    if let Some(stored) = state.document(Collection::IdsAlert, id)
        && let Some(alert) = ids::alert_of(id, stored)
    {
        return Ok((alert, stored));
    }
    Err(ApiError::not_found("that alert"))
}

/// Show an intrusion alert
#[utoipa::path(
    get, path = "/api/v1/ids/alerts/{id}", tag = "ids",
    params(("id" = String, Path, description = "The alert's ID")),
    responses(
        (status = 200, description = "Done", body = Envelope<IdsAlert>),
        (status = 404, description = "No such object", body = ErrorBody),
    ),
    security(("jwt" = ["ids:read"])),
)]
pub async fn show_ids_alert(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    read: Read<NoQuery>,
) -> ApiResult<IdsAlert> {
    let state = api.read(read.level).await?;
    Ok(Enveloped(alert(&state, &id)?.0, Meta::at(state.applied())))
}

/// Classifies an alert, or acknowledges it if there is no `verdict`.
async fn review(
    api: &Api,
    caller: &Caller,
    id: &str,
    verdict: Option<ClassifyRequest>,
) -> ApiResult<IdsAlert> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let (mut alert, stored) = alert(&state, id)?;
    match verdict {
        Some(verdict) => {
            alert.classification = verdict.classification;
            alert.analyst_notes = verdict.notes;
        }
        None => alert.acknowledged = true,
    }
    let after =
        json!({ "acknowledged": alert.acknowledged, "classification": alert.classification });
    let audit = AuditEvent::new("ids.review", format!("alert/{id}")).after(after);
    let committed =
        api.commit(&caller.into(), vec![ids::replace(stored, alert.clone())], audit).await?;
    Ok(Enveloped(alert, Meta::at(committed.revision)))
}

/// Acknowledge an intrusion alert
#[utoipa::path(
    put, path = "/api/v1/ids/alerts/{id}/acknowledge", tag = "ids",
    params(("id" = String, Path, description = "The alert's ID")),
    responses(
        (status = 200, description = "Done", body = Envelope<IdsAlert>),
        (status = 404, description = "No such object", body = ErrorBody),
    ),
    security(("jwt" = ["ids:write"])),
)]
pub async fn acknowledge_ids_alert(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<IdsAlert> {
    review(&api, &caller, &id, None).await
}

/// Classify an intrusion alert
#[utoipa::path(
    put, path = "/api/v1/ids/alerts/{id}/classify", tag = "ids", request_body = ClassifyRequest,
    params(("id" = String, Path, description = "The alert's ID")),
    responses(
        (status = 200, description = "Done", body = Envelope<IdsAlert>),
        (status = 404, description = "No such object", body = ErrorBody),
        (status = 422, description = "The notes are too long", body = ErrorBody),
    ),
    security(("jwt" = ["ids:write"])),
)]
pub async fn classify_ids_alert(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(verdict): Body<ClassifyRequest>,
) -> ApiResult<IdsAlert> {
    if verdict.notes.as_ref().is_some_and(|notes| notes.len() > NOTES_BYTES_MAX) {
        return Err(ApiError::invalid(
            "notes",
            format!("must have at most {NOTES_BYTES_MAX} bytes"),
        ));
    }
    review(&api, &caller, &id, Some(verdict)).await
}

/// List intrusion detection rules
///
/// They are those of the responding node, or of an active node if that is a witness.
#[utoipa::path(
    get, path = "/api/v1/ids/rules", tag = "ids",
    params(RuleQuery),
    responses(
        (status = 200, description = "A page of at most 1,000", body = Envelope<IdsRuleList>),
    ),
    security(("jwt" = ["ids:read"])),
)]
pub async fn list_ids_rules(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<RuleQuery>,
) -> ApiResult<IdsRuleList> {
    check_limit(query.limit, PAGE_MAX)?;
    let state = api.read(level).await?;
    let context = &api.member()?.context;
    let is_witness = state.node(context.me).is_some_and(|node| node.role != NodeRole::Data);
    // Only data nodes download the rules, so a witness forwards the query to an active node.
    let forward_to = if is_witness { state.groups().find_map(|group| group.owner) } else { None };
    let found = match forward_to {
        Some(active) => {
            context.request(active, &query, PEER_PATIENCE).await.map_err(|error| error.to_string())
        }
        None => ids::rules::search(context, query).await,
    };
    Ok(Enveloped(found.map_err(ApiError::conflict)?, Meta::at(state.applied())))
}

/// Search intrusion detection rules
///
/// The same as `ids/rules`.
#[utoipa::path(
    get, path = "/api/v1/ids/rules/search", tag = "ids",
    params(RuleQuery),
    responses(
        (status = 200, description = "A page of at most 1,000", body = Envelope<IdsRuleList>),
    ),
    security(("jwt" = ["ids:read"])),
)]
pub async fn search_ids_rules(
    api: State<Arc<Api>>,
    read: Read<RuleQuery>,
) -> ApiResult<IdsRuleList> {
    list_ids_rules(api, read).await
}

/// Show an intrusion detection rule
#[utoipa::path(
    get, path = "/api/v1/ids/rules/{id}", tag = "ids",
    params(("id" = u32, Path, description = "The rule's signature ID")),
    responses(
        (status = 200, description = "Done", body = Envelope<IdsRule>),
        (status = 404, description = "No such object", body = ErrorBody),
    ),
    security(("jwt" = ["ids:read"])),
)]
pub async fn show_ids_rule(
    api: State<Arc<Api>>,
    PathArg(sid): PathArg<u32>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<IdsRule> {
    let query = RuleQuery { sid: Some(sid), ..RuleQuery::default() };
    let Enveloped(found, meta) = list_ids_rules(api, Read { level, query }).await?;
    let Some(rule) = found.rules.into_iter().next() else {
        return Err(ApiError::not_found(format!("rule {sid}")));
    };
    Ok(Enveloped(rule, meta))
}

/// Disable a rule, or replace its action
///
/// The change is stored in `ids.overrides`, so it outlasts downloads.
#[utoipa::path(
    put, path = "/api/v1/ids/rules/{id}", tag = "ids", request_body = IdsOverrideConfig,
    params(("id" = u32, Path, description = "The rule's signature ID")),
    responses(
        (status = 200, description = "Done", body = Envelope<IdsOverrideConfig>),
        WriteErrors,
    ),
    security(("jwt" = ["ids:write"])),
)]
pub async fn override_ids_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(sid): PathArg<u32>,
    Body(change): Body<IdsOverrideConfig>,
) -> ApiResult<IdsOverrideConfig> {
    // An override that changes nothing is removed from the configuration, by setting it to null.
    let value = if change == IdsOverrideConfig::default() { Value::Null } else { json!(change) };
    let mut fields = Fields::new();
    fields.insert(sid.to_string(), value);
    let (_, meta) = change_keys(&api, &caller, &["ids", "overrides"], fields).await?;
    Ok(Enveloped(change, meta))
}

pub(crate) fn routes() -> Routes {
    let actions = routes![
        ids_stats,
        reload_ids,
        list_ids_alerts,
        ids_alert_buffer,
        delete_ids_alerts,
        show_ids_alert,
        acknowledge_ids_alert,
        classify_ids_alert,
        list_ids_rules,
        search_ids_rules,
        show_ids_rule,
        override_ids_rule,
    ];
    [SETTINGS.routes(), RULESETS.routes(), SUPPRESSIONS.routes()]
        .into_iter()
        .fold(actions, Routes::merge)
}
