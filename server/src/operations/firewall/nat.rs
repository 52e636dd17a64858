//! Rules that translate addresses.

use super::{Refusals, create, remove, rendered, reorder, running, update};
use crate::http::extract::{Answer, Body, Enveloped, Message, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::ApiError;
use api::types::firewall::{NatItem, NatList, NatRequest, NatRuleConfig, RenderedRules, RuleOrder};
use api::types::{Envelope, ErrorBody, MessageAnswer};
use axum::extract::State;
use axum::http::StatusCode;
use management::caller::Caller;
use management::service::Api;
use std::sync::Arc;

/// List NAT rules
///
/// In the order of their evaluation: the first that matches a new flow translates it.
#[utoipa::path(
    get, path = "/api/v1/nat", tag = "firewall",
    responses((status = 200, description = "All of them", body = Envelope<NatList>)),
    security(("jwt" = ["nat:read"])),
)]
pub async fn list_nat(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<NatList> {
    let (firewall, meta) = running(&api, level).await?;
    let nat = firewall.items::<NatRuleConfig>();
    Ok(Enveloped(NatList { count: nat.len(), nat }, meta))
}

/// Make a NAT rule
#[utoipa::path(
    post, path = "/api/v1/nat", tag = "firewall",
    request_body = NatRequest,
    responses((status = 201, description = "As it is", body = Envelope<NatItem>), Refusals),
    security(("jwt" = ["nat:write"])),
)]
pub async fn create_nat_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<NatRequest>,
) -> Result<(StatusCode, Enveloped<NatItem>), ApiError> {
    Ok((StatusCode::CREATED, create::<NatRuleConfig>(&api, &caller, request).await?))
}

/// Show a NAT rule
#[utoipa::path(
    get, path = "/api/v1/nat/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Its id")),
    responses(
        (status = 200, description = "As it is", body = Envelope<NatItem>),
        (status = 404, description = "No such NAT rule", body = ErrorBody),
    ),
    security(("jwt" = ["nat:read"])),
)]
pub async fn show_nat_rule(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<NatItem> {
    let (firewall, meta) = running(&api, level).await?;
    Ok(Enveloped(firewall.item::<NatRuleConfig>(&id)?, meta))
}

/// Change a NAT rule
///
/// What the body leaves off stays.
#[utoipa::path(
    put, path = "/api/v1/nat/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Its id")),
    request_body = NatRequest,
    responses(
        (status = 200, description = "As it is now", body = Envelope<NatItem>),
        (status = 404, description = "No such NAT rule", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["nat:write"])),
)]
pub async fn update_nat_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<NatRequest>,
) -> Answer<NatItem> {
    update::<NatRuleConfig>(&api, &caller, &id, request).await
}

/// Remove a NAT rule
#[utoipa::path(
    delete, path = "/api/v1/nat/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Its id")),
    responses(
        (status = 200, description = "It is gone", body = MessageAnswer),
        (status = 404, description = "No such NAT rule", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["nat:write"])),
)]
pub async fn delete_nat_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Result<Message, ApiError> {
    let meta = remove::<NatRuleConfig>(&api, &caller, &id).await?;
    Ok(Message("NAT rule removed", meta))
}

/// Reorder NAT rules
///
/// The list names each rule once.
#[utoipa::path(
    put, path = "/api/v1/nat/reorder", tag = "firewall",
    request_body = RuleOrder,
    responses((status = 200, description = "They have this order", body = MessageAnswer), Refusals),
    security(("jwt" = ["nat:write"])),
)]
pub async fn reorder_nat_rules(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(order): Body<RuleOrder>,
) -> Result<Message, ApiError> {
    let meta = reorder::<NatRuleConfig>(&api, &caller, &order).await?;
    Ok(Message("NAT rules reordered", meta))
}

/// Show NAT rules as the kernel gets them
///
/// nftables text of the node that answers; the path has its name from elsewhere.
#[utoipa::path(
    get, path = "/api/v1/nat/pf-output", tag = "firewall",
    responses((status = 200, description = "The lines", body = Envelope<RenderedRules>)),
    security(("jwt" = ["nat:read"])),
)]
pub async fn show_rendered_nat(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<RenderedRules> {
    let (text, meta) = rendered(&api, level).await?;
    Ok(Enveloped(RenderedRules { count: text.nat.len(), lines: text.nat }, meta))
}

pub(super) fn routes() -> Routes {
    routes![
        list_nat,
        create_nat_rule,
        show_nat_rule,
        update_nat_rule,
        delete_nat_rule,
        reorder_nat_rules,
        show_rendered_nat,
    ]
}
