//! What the name service blocks: lists that others keep, single domains, and what is never blocked.

use super::{SECTION, config};
use crate::http::extract::{Answer, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::{Refusals, amend};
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
use management::blocklists::{ListState, refresh, state_of};
use management::caller::{Caller, Meta};
use management::config::{Amendment, meta_of_running};
use management::service::Api;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;

const LISTS: Items<BlocklistConfig> =
    Items { at: &[SECTION, "blocklists"], of: |all| &all.dns.blocklists };
const BLOCKED: Items<String> =
    Items { at: &[SECTION, "customblocks"], of: |all| &all.dns.customblocks };
const ALLOWED: Items<String> = Items { at: &[SECTION, "whitelist"], of: |all| &all.dns.whitelist };

fn shown(id: &str, config: BlocklistConfig, known: ListState) -> Blocklist {
    let is_known = known.updated_at > 0;
    Blocklist {
        id: id.to_owned(),
        config,
        last_updated: is_known.then_some(known.updated_at),
        last_sha256: is_known.then_some(known.sha256),
        rule_count: known.names,
        last_error: known.error,
    }
}

fn list_of(dns: &DnsConfig, id: &str) -> Result<BlocklistConfig, ApiError> {
    let list = dns.blocklists.get(id).cloned();
    list.ok_or_else(|| ApiError::not_found(format!("{SECTION}.blocklists.{id}")))
}

/// List block lists
#[utoipa::path(
    get, path = "/api/v1/dns/blocklists", tag = "dns",
    responses((status = 200, description = "All of them", body = Envelope<BlocklistList>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn list_blocklists(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<BlocklistList> {
    let state = api.read(level).await?;
    let all = config(&state).blocklists.into_iter();
    let blocklists: Vec<_> =
        all.map(|(id, config)| shown(&id, config, state_of(&state, &id))).collect();
    let list = BlocklistList { count: blocklists.len(), blocklists };
    Ok(Enveloped(list, meta_of_running(&state)))
}

/// Add a block list
///
/// One node fetches it some seconds later, and all data nodes have its names from then on.
#[utoipa::path(
    post, path = "/api/v1/dns/blocklists", tag = "dns", request_body = BlocklistConfig,
    responses((status = 201, description = "The new list", body = Envelope<Blocklist>), Refusals),
    security(("jwt" = ["dns:write"])),
)]
pub async fn create_blocklist(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(config): Body<BlocklistConfig>,
) -> Result<(StatusCode, Enveloped<Blocklist>), ApiError> {
    let (id, meta) = LISTS.add(&api, &config, &caller).await?;
    Ok((StatusCode::CREATED, Enveloped(shown(&id, config, ListState::default()), meta)))
}

/// Show a block list
#[utoipa::path(
    get, path = "/api/v1/dns/blocklists/{id}", tag = "dns",
    params(("id" = String, Path, description = "Its id")),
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
) -> Answer<Blocklist> {
    let state = api.read(level).await?;
    let list = list_of(&config(&state), &id)?;
    Ok(Enveloped(shown(&id, list, state_of(&state, &id)), meta_of_running(&state)))
}

/// Change a block list
///
/// The body takes the place of what is there.
#[utoipa::path(
    put, path = "/api/v1/dns/blocklists/{id}", tag = "dns",
    params(("id" = String, Path, description = "Its id")),
    request_body = BlocklistConfig,
    responses(
        (status = 200, description = "As it is now", body = Envelope<Blocklist>),
        (status = 404, description = "No such list", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn update_blocklist(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(config): Body<BlocklistConfig>,
) -> Answer<Blocklist> {
    let meta = LISTS.replace(&api, &id, &config, &caller).await?;
    let known = state_of(&api.member()?.local.store.state(), &id);
    Ok(Enveloped(shown(&id, config, known), meta))
}

/// Remove a block list
#[utoipa::path(
    delete, path = "/api/v1/dns/blocklists/{id}", tag = "dns",
    params(("id" = String, Path, description = "Its id")),
    responses(
        (status = 200, description = "It is gone", body = Envelope<Deleted>),
        (status = 404, description = "No such list", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn delete_blocklist(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Answer<Deleted> {
    let meta = LISTS.remove(&api, &id, &caller).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

async fn look(api: &Api, id: &str, list: &BlocklistConfig) -> Result<BlocklistOutcome, ApiError> {
    let known = refresh(&api.member()?.local, id, list).await?;
    Ok(BlocklistOutcome {
        source_id: id.to_owned(),
        ok: known.error.is_none(),
        rule_count: known.names,
        bytes: known.octets,
        sha256: known.sha256,
        error: known.error,
    })
}

/// Fetch a block list now
///
/// The node that answers fetches it; all data nodes have its names then.
#[utoipa::path(
    post, path = "/api/v1/dns/blocklists/{id}/refresh", tag = "dns",
    params(("id" = String, Path, description = "Its id")),
    responses(
        (status = 200, description = "What became of it", body = Envelope<BlocklistOutcome>),
        (status = 404, description = "No such list", body = ErrorBody),
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn refresh_blocklist(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Answer<BlocklistOutcome> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let outcome = look(&api, &id, &list_of(&config(&state), &id)?).await?;
    Ok(Enveloped(outcome, Meta::at(api.member()?.local.store.state().applied())))
}

/// Fetch all block lists now
#[utoipa::path(
    post, path = "/api/v1/dns/blocklists/refresh-all", tag = "dns",
    responses((status = 200, description = "What became of each that is used", body = Envelope<BlocklistOutcomes>)),
    security(("jwt" = ["dns:write"])),
)]
pub async fn refresh_blocklists(State(api): State<Arc<Api>>) -> Answer<BlocklistOutcomes> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let lists = config(&state).blocklists;
    let used = lists.iter().filter(|(_, list)| list.enabled);
    let outcomes = join_all(used.map(|(id, list)| look(&api, id, list))).await;
    let outcomes = outcomes.into_iter().collect::<Result<Vec<_>, _>>()?;
    let meta = Meta::at(api.member()?.local.store.state().applied());
    Ok(Enveloped(BlocklistOutcomes { count: outcomes.len(), outcomes }, meta))
}

/// Show whether anything is blocked
#[utoipa::path(
    get, path = "/api/v1/dns/blocklists/enabled", tag = "dns",
    responses((status = 200, description = "Whether it is", body = Envelope<BlocklistsEnabled>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn show_blocking(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<BlocklistsEnabled> {
    let state = api.read(level).await?;
    let enabled = config(&state).blocklists_enabled;
    Ok(Enveloped(BlocklistsEnabled { enabled }, meta_of_running(&state)))
}

/// Block, or block nothing
#[utoipa::path(
    put, path = "/api/v1/dns/blocklists/enabled", tag = "dns", request_body = BlocklistsEnabled,
    responses((status = 200, description = "As it is now", body = Envelope<BlocklistsEnabled>), Refusals),
    security(("jwt" = ["dns:write"])),
)]
pub async fn set_blocking(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(wanted): Body<BlocklistsEnabled>,
) -> Answer<BlocklistsEnabled> {
    let path = format!("{SECTION}.blocklists_enabled");
    let value = SetRequest { path, value: json!(wanted.enabled) };
    let (_, meta) = change(&api, &[value], &caller).await?;
    Ok(Enveloped(wanted, meta))
}

fn patterns(all: BTreeMap<String, String>) -> DnsPatternList {
    let pattern = |(id, note): (String, String)| DnsPattern { pattern: id.clone(), id, note };
    let patterns: Vec<_> = all.into_iter().map(pattern).collect();
    DnsPatternList { count: patterns.len(), patterns }
}

/// Adds a domain to those of a kind.
async fn add_pattern(
    api: &Api,
    kind: &str,
    request: DnsPatternRequest,
    caller: &Caller,
) -> Result<(StatusCode, Enveloped<DnsPattern>), ApiError> {
    let id = request.pattern.trim_start_matches("*.").trim_end_matches('.').to_ascii_lowercase();
    if !is_domain(&id) {
        return Err(ApiError::invalid("pattern", "is no domain"));
    }
    let put = Amendment::put(&[SECTION, kind, &id], &request.note)?;
    let plan = |_: &raft_store::State| Ok(vec![put.clone()]);
    let meta = amend(api, &format!("{SECTION}.{kind}: {id}"), caller, plan).await?;
    let pattern = DnsPattern { pattern: id.clone(), id, note: request.note };
    Ok((StatusCode::CREATED, Enveloped(pattern, meta)))
}

/// List domains that are blocked by hand
#[utoipa::path(
    get, path = "/api/v1/dns/customblocks", tag = "dns",
    responses((status = 200, description = "All of them", body = Envelope<DnsPatternList>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn list_customblocks(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<DnsPatternList> {
    let state = api.read(level).await?;
    Ok(Enveloped(patterns(config(&state).customblocks), meta_of_running(&state)))
}

/// Block a domain with all below it
#[utoipa::path(
    post, path = "/api/v1/dns/customblocks", tag = "dns", request_body = DnsPatternRequest,
    responses((status = 201, description = "As it is kept", body = Envelope<DnsPattern>), Refusals),
    security(("jwt" = ["dns:write"])),
)]
pub async fn create_customblock(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<DnsPatternRequest>,
) -> Result<(StatusCode, Enveloped<DnsPattern>), ApiError> {
    add_pattern(&api, "customblocks", request, &caller).await
}

/// Forget a domain by hand
#[utoipa::path(
    delete, path = "/api/v1/dns/customblocks/{id}", tag = "dns",
    params(("id" = String, Path, description = "The domain")),
    responses(
        (status = 200, description = "It is forgotten", body = Envelope<Deleted>),
        (status = 404, description = "It is not there", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn delete_customblock(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Answer<Deleted> {
    let meta = BLOCKED.remove(&api, &id, &caller).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

/// List domains that are never blocked
#[utoipa::path(
    get, path = "/api/v1/dns/whitelist", tag = "dns",
    responses((status = 200, description = "All of them", body = Envelope<DnsPatternList>)),
    security(("jwt" = ["dns:read"])),
)]
pub async fn list_allowed_domains(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<DnsPatternList> {
    let state = api.read(level).await?;
    Ok(Enveloped(patterns(config(&state).whitelist), meta_of_running(&state)))
}

/// Allow a domain with all below it
#[utoipa::path(
    post, path = "/api/v1/dns/whitelist", tag = "dns", request_body = DnsPatternRequest,
    responses((status = 201, description = "As it is kept", body = Envelope<DnsPattern>), Refusals),
    security(("jwt" = ["dns:write"])),
)]
pub async fn create_allowed_domain(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<DnsPatternRequest>,
) -> Result<(StatusCode, Enveloped<DnsPattern>), ApiError> {
    add_pattern(&api, "whitelist", request, &caller).await
}

/// Forget a domain that is never blocked
#[utoipa::path(
    delete, path = "/api/v1/dns/whitelist/{id}", tag = "dns",
    params(("id" = String, Path, description = "The domain")),
    responses(
        (status = 200, description = "It is forgotten", body = Envelope<Deleted>),
        (status = 404, description = "It is not there", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["dns:write"])),
)]
pub async fn delete_allowed_domain(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Answer<Deleted> {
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
