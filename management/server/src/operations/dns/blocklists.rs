//! DNS filtering: downloaded blocklists, custom blocks and the allowlist.

use super::{SECTION, config};
use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::{WriteErrors, amend};
use crate::operations::items::Items;
use crate::operations::services::change;
use api::types::config::{BlocklistConfig, DnsConfig, SetRequest, is_domain};
use api::types::dns::{
    Blocklist, BlocklistList, BlocklistOutcome, BlocklistOutcomes, BlocklistsEnabled, DnsPattern,
    DnsPatternList, DnsPatternRequest,
};
use api::types::{Deleted, Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use axum::http::StatusCode;
use futures::future::join_all;
use management::addons::blocklists::{ListState, refresh, state_of};
use management::auth::caller::{Caller, Meta};
use management::config::{Amendment, meta_of_running, shown_url};
use management::service::Api;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;

const LISTS: Items<BlocklistConfig> =
    Items { noun: "block list", at: &[SECTION, "blocklists"], of: |all| &all.dns.blocklists };
const BLOCKED: Items<String> =
    Items { noun: "blocked name", at: &[SECTION, "customblocks"], of: |all| &all.dns.customblocks };
const ALLOWED: Items<String> =
    Items { noun: "allowed name", at: &[SECTION, "whitelist"], of: |all| &all.dns.whitelist };

fn to_info(id: &str, config: BlocklistConfig, status: ListState) -> Blocklist {
    let is_downloaded = status.updated_at > 0;
    Blocklist {
        id: id.to_owned(),
        config: BlocklistConfig { url: shown_url(&config.url), ..config },
        last_updated: if is_downloaded { Some(status.updated_at) } else { None },
        last_sha256: if is_downloaded { Some(status.sha256) } else { None },
        rule_count: status.names,
        last_error: status.error,
    }
}

fn list_of(dns: &DnsConfig, id: &str) -> Result<BlocklistConfig, ApiError> {
    let list = dns.blocklists.get(id).cloned();
    list.ok_or_else(|| ApiError::not_found(format!("{SECTION}.blocklists.{id}")))
}

/// List blocklists
#[utoipa::path(
    get, path = "/api/v1/dns/blocklists", tag = "dns",
    responses((status = 200, description = "The complete list", body = Envelope<BlocklistList>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn list_blocklists(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<BlocklistList> {
    let state = api.read(level).await?;
    let all = config(&state).blocklists.into_iter();
    let blocklists: Vec<_> =
        all.map(|(id, config)| to_info(&id, config, state_of(&state, &id))).collect();
    let list = BlocklistList { count: blocklists.len(), blocklists };
    Ok(Enveloped(list, meta_of_running(&state)))
}

/// Create a blocklist
///
/// One node downloads it within seconds and replicates its names to all data nodes.
#[utoipa::path(
    post, path = "/api/v1/dns/blocklists", tag = "dns", request_body = BlocklistConfig,
    responses((status = 201, description = "The new list", body = Envelope<Blocklist>), WriteErrors),
    security(("jwt" = ["dns:write"])),
)]
pub async fn create_blocklist(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(config): Body<BlocklistConfig>,
) -> Result<(StatusCode, Enveloped<Blocklist>), ApiError> {
    let (id, meta) = LISTS.add(&api, &config, &caller).await?;
    Ok((StatusCode::CREATED, Enveloped(to_info(&id, config, ListState::default()), meta)))
}

/// Show a blocklist
#[utoipa::path(
    get, path = "/api/v1/dns/blocklists/{id}", tag = "dns",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "The list", body = Envelope<Blocklist>),
        (status = 404, description = "No such list", body = ErrorBody),
    ),
    security(("jwt" = ["dns:read"])),
)]
pub async fn show_blocklist(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<Blocklist> {
    let state = api.read(level).await?;
    let list = list_of(&config(&state), &id)?;
    Ok(Enveloped(to_info(&id, list, state_of(&state, &id)), meta_of_running(&state)))
}

/// Replace a blocklist
#[utoipa::path(
    put, path = "/api/v1/dns/blocklists/{id}", tag = "dns",
    params(("id" = String, Path, description = "Object ID")),
    request_body = BlocklistConfig,
    responses(
        (status = 200, description = "The updated object", body = Envelope<Blocklist>),
        (status = 404, description = "No such list", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn update_blocklist(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(config): Body<BlocklistConfig>,
) -> ApiResult<Blocklist> {
    let meta = LISTS.replace(&api, &id, &config, &caller).await?;
    let status = state_of(&api.member()?.context.store.state(), &id);
    Ok(Enveloped(to_info(&id, config, status), meta))
}

/// Delete a blocklist
#[utoipa::path(
    delete, path = "/api/v1/dns/blocklists/{id}", tag = "dns",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "Deleted", body = Envelope<Deleted>),
        (status = 404, description = "No such list", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn delete_blocklist(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    let meta = LISTS.remove(&api, &id, &caller).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

async fn refresh_one(
    api: &Api,
    id: &str,
    list: &BlocklistConfig,
) -> Result<BlocklistOutcome, ApiError> {
    let status = refresh(&api.member()?.context, id, list).await?;
    Ok(BlocklistOutcome {
        source_id: id.to_owned(),
        ok: status.error.is_none(),
        rule_count: status.names,
        bytes: status.octets,
        sha256: status.sha256,
        error: status.error,
    })
}

/// Refresh a blocklist now
///
/// The responding node downloads it and replicates its names to all data nodes.
#[utoipa::path(
    post, path = "/api/v1/dns/blocklists/{id}/refresh", tag = "dns",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "The outcome", body = Envelope<BlocklistOutcome>),
        (status = 404, description = "No such list", body = ErrorBody),
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn refresh_blocklist(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<BlocklistOutcome> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let outcome = refresh_one(&api, &id, &list_of(&config(&state), &id)?).await?;
    Ok(Enveloped(outcome, Meta::at(api.member()?.context.store.state().applied())))
}

/// Refresh all blocklists now
#[utoipa::path(
    post, path = "/api/v1/dns/blocklists/refresh-all", tag = "dns",
    responses((status = 200, description = "Outcome for each enabled list", body = Envelope<BlocklistOutcomes>)),
    security(("jwt" = ["dns:write"])),
)]
pub async fn refresh_blocklists(State(api): State<Arc<Api>>) -> ApiResult<BlocklistOutcomes> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let lists = config(&state).blocklists;
    let used = lists.iter().filter(|(_, list)| list.enabled);
    let outcomes = join_all(used.map(|(id, list)| refresh_one(&api, id, list))).await;
    let outcomes = outcomes.into_iter().collect::<Result<Vec<_>, _>>()?;
    let meta = Meta::at(api.member()?.context.store.state().applied());
    Ok(Enveloped(BlocklistOutcomes { count: outcomes.len(), outcomes }, meta))
}

/// Show whether DNS blocking is enabled
#[utoipa::path(
    get, path = "/api/v1/dns/blocklists/enabled", tag = "dns",
    responses((status = 200, description = "The current setting", body = Envelope<BlocklistsEnabled>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn show_blocking(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<BlocklistsEnabled> {
    let state = api.read(level).await?;
    let enabled = config(&state).blocklists_enabled;
    Ok(Enveloped(BlocklistsEnabled { enabled }, meta_of_running(&state)))
}

/// Enable or disable DNS blocking
#[utoipa::path(
    put, path = "/api/v1/dns/blocklists/enabled", tag = "dns", request_body = BlocklistsEnabled,
    responses((status = 200, description = "The updated object", body = Envelope<BlocklistsEnabled>), WriteErrors),
    security(("jwt" = ["dns:write"])),
)]
pub async fn set_blocking(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(wanted): Body<BlocklistsEnabled>,
) -> ApiResult<BlocklistsEnabled> {
    let path = format!("{SECTION}.blocklists_enabled");
    let value = SetRequest { path, value: json!(wanted.enabled) };
    let (_, meta) = change(&api, &[value], &caller).await?;
    Ok(Enveloped(wanted, meta))
}

fn patterns(all: BTreeMap<String, String>) -> DnsPatternList {
    let patterns: Vec<_> =
        all.into_iter().map(|(id, note)| DnsPattern { pattern: id.clone(), id, note }).collect();
    DnsPatternList { count: patterns.len(), patterns }
}

/// Adds a domain to the list `kind`.
async fn add_pattern(
    api: &Api,
    kind: &str,
    request: DnsPatternRequest,
    caller: &Caller,
) -> Result<(StatusCode, Enveloped<DnsPattern>), ApiError> {
    // An entry always covers its subdomains, so a leading wildcard adds nothing.
    let id = request.pattern.trim_start_matches("*.").trim_end_matches('.').to_ascii_lowercase();
    if !is_domain(&id) {
        return Err(ApiError::invalid("pattern", "is not a valid domain name"));
    }
    let put = Amendment::put(&[SECTION, kind, &id], &request.note)?;
    let plan = |_: &raft_store::State| Ok(vec![put.clone()]);
    let meta = amend(api, &format!("{SECTION}.{kind}: {id}"), caller, &plan).await?;
    let pattern = DnsPattern { pattern: id.clone(), id, note: request.note };
    Ok((StatusCode::CREATED, Enveloped(pattern, meta)))
}

/// List custom blocked domains
#[utoipa::path(
    get, path = "/api/v1/dns/customblocks", tag = "dns",
    responses((status = 200, description = "The complete list", body = Envelope<DnsPatternList>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn list_customblocks(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DnsPatternList> {
    let state = api.read(level).await?;
    Ok(Enveloped(patterns(config(&state).customblocks), meta_of_running(&state)))
}

/// Block a domain and its subdomains
#[utoipa::path(
    post, path = "/api/v1/dns/customblocks", tag = "dns", request_body = DnsPatternRequest,
    responses((status = 201, description = "The stored entry", body = Envelope<DnsPattern>), WriteErrors),
    security(("jwt" = ["dns:write"])),
)]
pub async fn create_customblock(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<DnsPatternRequest>,
) -> Result<(StatusCode, Enveloped<DnsPattern>), ApiError> {
    add_pattern(&api, "customblocks", request, &caller).await
}

/// Delete a custom block
#[utoipa::path(
    delete, path = "/api/v1/dns/customblocks/{id}", tag = "dns",
    params(("id" = String, Path, description = "The domain")),
    responses(
        (status = 200, description = "Deleted", body = Envelope<Deleted>),
        (status = 404, description = "Not found", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn delete_customblock(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    let meta = BLOCKED.remove(&api, &id, &caller).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

/// List allowlisted domains
#[utoipa::path(
    get, path = "/api/v1/dns/whitelist", tag = "dns",
    responses((status = 200, description = "The complete list", body = Envelope<DnsPatternList>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn list_allowed_domains(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DnsPatternList> {
    let state = api.read(level).await?;
    Ok(Enveloped(patterns(config(&state).whitelist), meta_of_running(&state)))
}

/// Allow a domain and its subdomains
#[utoipa::path(
    post, path = "/api/v1/dns/whitelist", tag = "dns", request_body = DnsPatternRequest,
    responses((status = 201, description = "The stored entry", body = Envelope<DnsPattern>), WriteErrors),
    security(("jwt" = ["dns:write"])),
)]
pub async fn create_allowed_domain(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<DnsPatternRequest>,
) -> Result<(StatusCode, Enveloped<DnsPattern>), ApiError> {
    add_pattern(&api, "whitelist", request, &caller).await
}

/// Remove a domain from the allowlist
#[utoipa::path(
    delete, path = "/api/v1/dns/whitelist/{id}", tag = "dns",
    params(("id" = String, Path, description = "The domain")),
    responses(
        (status = 200, description = "Deleted", body = Envelope<Deleted>),
        (status = 404, description = "Not found", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn delete_allowed_domain(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    let meta = ALLOWED.remove(&api, &id, &caller).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

pub(super) fn routes() -> Routes {
    routes![
        list_blocklists,
        create_blocklist,
        show_blocklist,
        update_blocklist,
        delete_blocklist,
        refresh_blocklist,
        refresh_blocklists,
        show_blocking,
        set_blocking,
        list_customblocks,
        create_customblock,
        delete_customblock,
        list_allowed_domains,
        create_allowed_domain,
        delete_allowed_domain,
    ]
}
