//! Rules, translations, aliases and schedules one by one, in the words of AiFw. Each change runs at once; what is
//! to run together is edited as `firewall` of the configuration.

pub mod countries;
pub mod named;
pub mod nat;
pub mod observed;

use crate::http::extract::{Answer, Body, Enveloped, Message, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::configuration;
use api::types::firewall::{
    BlockLogging, FirewallConfig, Item, RenderedRules, Rule, RuleConfig, RuleList, RuleOrder,
    RuleRequest, item_id,
};
use api::types::zone::local as here;
use api::types::{Envelope, ErrorBody, MessageAnswer};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use axum::http::StatusCode;
use dataplane::FirewallText;
use gateway::settings::{cluster_access, settings, wanted_firewall};
use management::caller::{Caller, Meta, Reply};
use management::config::meta_of_running;
use management::service::Api;
use std::sync::Arc;
use utoipa::IntoResponses;

/// How a change may be refused.
#[derive(IntoResponses)]
#[expect(dead_code, reason = "only describes answers")]
enum Refusals {
    /// A candidate has something else in this place, or others keep changing the configuration
    #[response(status = 409)]
    Conflict(ErrorBody),
    /// The configuration is not at the version that `If-Match` names
    #[response(status = 412)]
    Changed(ErrorBody),
    /// Everything that is wrong, here or on a data node
    #[response(status = 422)]
    Invalid(ErrorBody),
}

/// The packet filter that runs.
async fn running(api: &Api, level: ReadLevel) -> Reply<FirewallConfig> {
    let state = api.read(level).await?;
    Ok((settings(&state).firewall, meta_of_running(&state)))
}

/// Rules as nftables text, as this node has them or would have them.
async fn rendered(api: &Api, level: ReadLevel) -> Reply<FirewallText> {
    let state = api.read(level).await?;
    let local = &api.member()?.local;
    let (firewall, cluster) = (wanted_firewall(&state)?, cluster_access(&state));
    let now = here(&settings(&state).system.timezone, local.store.now());
    let text = match &local.dataplane {
        Some(plane) => plane.firewall_text(&firewall, &cluster, now),
        None => dataplane::firewall_text(&firewall, &cluster, now),
    };
    Ok((text, Meta::at(state.applied())))
}

/// An id that no other item has; the same one for the same `Idempotency-Key` of the same user.
fn new_id(api: &Api, caller: &Caller) -> Result<String, ApiError> {
    Ok(item_id(api.now(), &api.secret_for(caller, "firewall-id")?))
}

/// Makes an item.
async fn create<I: Item>(api: &Api, caller: &Caller, request: I::Request) -> Answer<I::View> {
    let id = new_id(api, caller)?;
    let what = format!("{} made", I::WHAT);
    let edit = |firewall: &mut FirewallConfig| firewall.add_item::<I>(&id, request.clone());
    let (made, meta) = configuration(api)?.change_firewall(&what, &caller.into(), edit).await?;
    Ok(Enveloped(made, meta))
}

/// Changes an item.
async fn update<I: Item>(
    api: &Api,
    caller: &Caller,
    id: &str,
    request: I::Request,
) -> Answer<I::View> {
    let what = format!("{} {id} changed", I::WHAT);
    let edit = |firewall: &mut FirewallConfig| firewall.change_item::<I>(id, request.clone());
    let (now, meta) = configuration(api)?.change_firewall(&what, &caller.into(), edit).await?;
    Ok(Enveloped(now, meta))
}

/// Removes an item.
async fn remove<I: Item>(api: &Api, caller: &Caller, id: &str) -> Result<Meta, ApiError> {
    let what = format!("{} {id} removed", I::WHAT);
    let edit = |firewall: &mut FirewallConfig| firewall.remove_item::<I>(id);
    Ok(configuration(api)?.change_firewall(&what, &caller.into(), edit).await?.1)
}

/// Gives the items of a kind another order.
async fn reorder<I: Item>(api: &Api, caller: &Caller, order: &RuleOrder) -> Result<Meta, ApiError> {
    let what = format!("{} order changed", I::WHAT);
    let edit = |firewall: &mut FirewallConfig| firewall.reorder::<I>(order);
    Ok(configuration(api)?.change_firewall(&what, &caller.into(), edit).await?.1)
}

/// List filter rules
///
/// In the order of their evaluation.
#[utoipa::path(
    get, path = "/api/v1/rules", tag = "firewall",
    responses((status = 200, description = "All of them", body = Envelope<RuleList>)),
    security(("jwt" = ["rules:read"])),
)]
pub async fn list_rules(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<RuleList> {
    let (firewall, meta) = running(&api, level).await?;
    let rules = firewall.items::<RuleConfig>();
    Ok(Enveloped(RuleList { count: rules.len(), rules }, meta))
}

/// Make a filter rule
///
/// It comes last unless `priority` says otherwise, and is in force on every data node when this answers. Flows that have
/// passed before go on.
#[utoipa::path(
    post, path = "/api/v1/rules", tag = "firewall",
    request_body = RuleRequest,
    responses((status = 201, description = "The rule", body = Envelope<Rule>), Refusals),
    security(("jwt" = ["rules:write"])),
)]
pub async fn create_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<RuleRequest>,
) -> Result<(StatusCode, Enveloped<Rule>), ApiError> {
    Ok((StatusCode::CREATED, create::<RuleConfig>(&api, &caller, request).await?))
}

/// Show a filter rule
#[utoipa::path(
    get, path = "/api/v1/rules/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Its id")),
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
) -> Answer<Rule> {
    let (firewall, meta) = running(&api, level).await?;
    Ok(Enveloped(firewall.item::<RuleConfig>(&id)?, meta))
}

/// Change a filter rule
///
/// What the body leaves off stays.
#[utoipa::path(
    put, path = "/api/v1/rules/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Its id")),
    request_body = RuleRequest,
    responses(
        (status = 200, description = "The rule as it is now", body = Envelope<Rule>),
        (status = 404, description = "No such rule", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["rules:write"])),
)]
pub async fn update_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<RuleRequest>,
) -> Answer<Rule> {
    update::<RuleConfig>(&api, &caller, &id, request).await
}

/// Remove a filter rule
#[utoipa::path(
    delete, path = "/api/v1/rules/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Its id")),
    responses(
        (status = 200, description = "It is gone", body = MessageAnswer),
        (status = 404, description = "No such rule", body = ErrorBody),
        Refusals,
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

/// Reorder filter rules
///
/// The list names each rule once.
#[utoipa::path(
    put, path = "/api/v1/rules/reorder", tag = "firewall",
    request_body = RuleOrder,
    responses((status = 200, description = "They have this order", body = MessageAnswer), Refusals),
    security(("jwt" = ["rules:write"])),
)]
pub async fn reorder_rules(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(order): Body<RuleOrder>,
) -> Result<Message, ApiError> {
    Ok(Message("Rules reordered", reorder::<RuleConfig>(&api, &caller, &order).await?))
}

/// Show the rules that are not the operators'
///
/// nftables text of the node that answers: what keeps the cluster reachable, port blocks, and what subscribers may
/// send to the node itself.
#[utoipa::path(
    get, path = "/api/v1/rules/system", tag = "firewall",
    responses((status = 200, description = "The lines", body = Envelope<RenderedRules>)),
    security(("jwt" = ["rules:read"])),
)]
pub async fn show_system_rules(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<RenderedRules> {
    let (text, meta) = rendered(&api, level).await?;
    Ok(Enveloped(RenderedRules { count: text.fixed.len(), lines: text.fixed }, meta))
}

/// Show whether all that is blocked is logged
#[utoipa::path(
    get, path = "/api/v1/rules/block-logging", tag = "firewall",
    responses((status = 200, description = "Whether it is", body = Envelope<BlockLogging>)),
    security(("jwt" = ["rules:read"])),
)]
pub async fn show_block_logging(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<BlockLogging> {
    let (firewall, meta) = running(&api, level).await?;
    Ok(Enveloped(BlockLogging { enabled: firewall.block_logging }, meta))
}

/// Log all that is blocked, or only what rules with `log` match
#[utoipa::path(
    put, path = "/api/v1/rules/block-logging", tag = "firewall",
    request_body = BlockLogging,
    responses((status = 200, description = "As it is now", body = Envelope<BlockLogging>), Refusals),
    security(("jwt" = ["rules:write"])),
)]
pub async fn set_block_logging(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(wanted): Body<BlockLogging>,
) -> Answer<BlockLogging> {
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
