//! Per-object operations on firewall rules, NAT rules, aliases and schedules, modelled on AiFw's API. Each change takes
//! effect immediately. To apply several atomically, edit the `firewall` section of the candidate configuration.

pub mod countries;
pub mod named;
pub mod nat;
pub mod observed;

use crate::http::extract::{ApiResult, Body, Enveloped, Message, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::configuration;
use api::types::firewall::{
    BlockLogging, FirewallConfig, Item, RenderedRules, Rule, RuleConfig, RuleList, RuleOrder,
    RuleRequest, add_item, change_item, item, item_id, items, remove_item,
};
use api::types::zone::local as local_time;
use api::types::{Envelope, ErrorBody, MessageAnswer};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use axum::http::StatusCode;
use context::settings::{cluster_access, settings, wanted_firewall};
use dataplane::FirewallText;
use management::auth::caller::{Caller, Meta, Reply};
use management::config::meta_of_running;
use management::errors::unreadable;
use management::service::Api;
use std::sync::Arc;
use utoipa::IntoResponses;

/// Error responses of a firewall write.
#[derive(IntoResponses)]
#[expect(dead_code, reason = "only documents responses")]
enum WriteErrors {
    /// The candidate has a conflicting change, or there are too many concurrent changes
    #[response(status = 409)]
    Conflict(ErrorBody),
    /// The configuration's version does not match `If-Match`
    #[response(status = 412)]
    Changed(ErrorBody),
    /// Validation failed, here or on a data node
    #[response(status = 422)]
    Invalid(ErrorBody),
}

/// Returns the running firewall configuration.
async fn running(api: &Api, level: ReadLevel) -> Reply<FirewallConfig> {
    let state = api.read(level).await?;
    Ok((settings(&state).firewall, meta_of_running(&state)))
}

/// Renders the rules as nftables text, as this node has or would have them.
async fn rendered(api: &Api, level: ReadLevel) -> Reply<FirewallText> {
    let state = api.read(level).await?;
    let context = &api.member()?.context;
    let firewall = wanted_firewall(&state).map_err(unreadable)?;
    let cluster = cluster_access(&state);
    let now = local_time(&settings(&state).system.timezone, context.store.now());
    let text = match &context.dataplane {
        Some(plane) => plane.firewall_text(&firewall, &cluster, now),
        None => dataplane::firewall_text(&firewall, &cluster, now),
    };
    Ok((text, Meta::at(state.applied())))
}

/// Returns a unique item ID, which is stable across retries with the same `Idempotency-Key`.
fn new_id(api: &Api, caller: &Caller) -> Result<String, ApiError> {
    Ok(item_id(api.now(), &api.secret_for(caller, "firewall-id")?))
}

/// Creates an item.
async fn create<I: Item>(api: &Api, caller: &Caller, request: I::Request) -> ApiResult<I::View> {
    let id = new_id(api, caller)?;
    let what = format!("{} created", I::WHAT);
    let edit = |firewall: &mut FirewallConfig| add_item::<I>(firewall, &id, request.clone());
    let (created, meta) = configuration(api)?.change_firewall(&what, &caller.into(), edit).await?;
    Ok(Enveloped(created, meta))
}

/// Updates an item.
async fn update<I: Item>(
    api: &Api,
    caller: &Caller,
    id: &str,
    request: I::Request,
) -> ApiResult<I::View> {
    let what = format!("{} {id} changed", I::WHAT);
    let edit = |firewall: &mut FirewallConfig| change_item::<I>(firewall, id, request.clone());
    let (now, meta) = configuration(api)?.change_firewall(&what, &caller.into(), edit).await?;
    Ok(Enveloped(now, meta))
}

/// Deletes an item.
async fn remove<I: Item>(api: &Api, caller: &Caller, id: &str) -> Result<Meta, ApiError> {
    let what = format!("{} {id} removed", I::WHAT);
    let edit = |firewall: &mut FirewallConfig| remove_item::<I>(firewall, id);
    Ok(configuration(api)?.change_firewall(&what, &caller.into(), edit).await?.1)
}

/// Reorders the items of one kind.
async fn reorder<I: Item>(api: &Api, caller: &Caller, order: &RuleOrder) -> Result<Meta, ApiError> {
    let what = format!("{} order changed", I::WHAT);
    let edit = |firewall: &mut FirewallConfig| api::types::firewall::reorder::<I>(firewall, order);
    Ok(configuration(api)?.change_firewall(&what, &caller.into(), edit).await?.1)
}

/// List firewall rules
///
/// In evaluation order.
#[utoipa::path(
    get, path = "/api/v1/rules", tag = "firewall",
    responses((status = 200, description = "The complete list", body = Envelope<RuleList>)),
    security(("jwt" = ["rules:read"])),
)]
pub async fn list_rules(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<RuleList> {
    let (firewall, meta) = running(&api, level).await?;
    let rules = items::<RuleConfig>(&firewall);
    Ok(Enveloped(RuleList { count: rules.len(), rules }, meta))
}

/// Create a firewall rule
///
/// The rule is appended unless `priority` is given, and is in effect on every data node when the response is sent.
/// Established flows are not affected.
#[utoipa::path(
    post, path = "/api/v1/rules", tag = "firewall",
    request_body = RuleRequest,
    responses((status = 201, description = "The rule", body = Envelope<Rule>), WriteErrors),
    security(("jwt" = ["rules:write"])),
)]
pub async fn create_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<RuleRequest>,
) -> Result<(StatusCode, Enveloped<Rule>), ApiError> {
    Ok((StatusCode::CREATED, create::<RuleConfig>(&api, &caller, request).await?))
}

/// Show a firewall rule
#[utoipa::path(
    get, path = "/api/v1/rules/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "The rule", body = Envelope<Rule>),
        (status = 404, description = "No such rule", body = ErrorBody),
    ),
    security(("jwt" = ["rules:read"])),
)]
pub async fn show_rule(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<Rule> {
    let (firewall, meta) = running(&api, level).await?;
    Ok(Enveloped(item::<RuleConfig>(&firewall, &id)?, meta))
}

/// Update a firewall rule
///
/// Omitted fields keep their values.
#[utoipa::path(
    put, path = "/api/v1/rules/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Object ID")),
    request_body = RuleRequest,
    responses(
        (status = 200, description = "The updated rule", body = Envelope<Rule>),
        (status = 404, description = "No such rule", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["rules:write"])),
)]
pub async fn update_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<RuleRequest>,
) -> ApiResult<Rule> {
    update::<RuleConfig>(&api, &caller, &id, request).await
}

/// Delete a firewall rule
#[utoipa::path(
    delete, path = "/api/v1/rules/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "Deleted", body = MessageAnswer),
        (status = 404, description = "No such rule", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["rules:write"])),
)]
pub async fn delete_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Result<Message, ApiError> {
    Ok(Message("Rule removed", remove::<RuleConfig>(&api, &caller, &id).await?))
}

/// Reorder firewall rules
///
/// The list must contain each rule exactly once.
#[utoipa::path(
    put, path = "/api/v1/rules/reorder", tag = "firewall",
    request_body = RuleOrder,
    responses((status = 200, description = "Reordered", body = MessageAnswer), WriteErrors),
    security(("jwt" = ["rules:write"])),
)]
pub async fn reorder_rules(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(order): Body<RuleOrder>,
) -> Result<Message, ApiError> {
    Ok(Message("Rules reordered", reorder::<RuleConfig>(&api, &caller, &order).await?))
}

/// Show the built-in rules
///
/// The responding node's nftables rules for cluster traffic, CGNAT port blocks, and subscriber traffic to the node
/// itself.
#[utoipa::path(
    get, path = "/api/v1/rules/system", tag = "firewall",
    responses((status = 200, description = "The lines of text", body = Envelope<RenderedRules>)),
    security(("jwt" = ["rules:read"])),
)]
pub async fn show_system_rules(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<RenderedRules> {
    let (text, meta) = rendered(&api, level).await?;
    Ok(Enveloped(RenderedRules { count: text.fixed.len(), lines: text.fixed }, meta))
}

/// Show whether all blocked packets are logged
#[utoipa::path(
    get, path = "/api/v1/rules/block-logging", tag = "firewall",
    responses((status = 200, description = "The current setting", body = Envelope<BlockLogging>)),
    security(("jwt" = ["rules:read"])),
)]
pub async fn show_block_logging(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<BlockLogging> {
    let (firewall, meta) = running(&api, level).await?;
    Ok(Enveloped(BlockLogging { enabled: firewall.block_logging }, meta))
}

/// Enable or disable logging of all blocked packets
///
/// When disabled, only rules with `log` log their packets.
#[utoipa::path(
    put, path = "/api/v1/rules/block-logging", tag = "firewall",
    request_body = BlockLogging,
    responses((status = 200, description = "The updated object", body = Envelope<BlockLogging>), WriteErrors),
    security(("jwt" = ["rules:write"])),
)]
pub async fn set_block_logging(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(wanted): Body<BlockLogging>,
) -> ApiResult<BlockLogging> {
    let edit = |firewall: &mut FirewallConfig| {
        firewall.block_logging = wanted.enabled;
        Ok(wanted)
    };
    let what = "block logging changed";
    let (now, meta) = configuration(&api)?.change_firewall(what, &(&caller).into(), edit).await?;
    Ok(Enveloped(now, meta))
}

pub(crate) fn routes() -> Routes {
    let rules = routes![
        list_rules,
        create_rule,
        show_rule,
        update_rule,
        delete_rule,
        reorder_rules,
        show_system_rules,
        show_block_logging,
        set_block_logging,
    ];
    let more = [nat::routes(), named::routes(), countries::routes(), observed::routes()];
    more.into_iter().fold(rules, Routes::merge)
}
