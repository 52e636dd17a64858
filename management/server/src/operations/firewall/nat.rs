//! NAT rules.

use super::{WriteErrors, create, remove, rendered, reorder, running, update};
use crate::http::extract::{ApiResult, Body, Enveloped, Message, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::ApiError;
use api::types::firewall::{
    NatItem, NatList, NatRequest, NatRuleConfig, RenderedRules, RuleOrder, item, items,
};
use api::types::{Envelope, ErrorBody, MessageAnswer};
use axum::extract::State;
use axum::http::StatusCode;
use management::auth::caller::Caller;
use management::service::Api;
use std::sync::Arc;

/// List NAT rules
///
/// In evaluation order: the first rule that matches a new flow translates it.
#[utoipa::path(
    get, path = "/api/v1/nat", tag = "firewall",
    responses((status = 200, description = "The complete list", body = Envelope<NatList>)),
    security(("jwt" = ["nat:read"])),
)]
pub async fn list_nat(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<NatList> {
    let (firewall, meta) = running(&api, level).await?;
    let nat = items::<NatRuleConfig>(&firewall);
    Ok(Enveloped(NatList { count: nat.len(), nat }, meta))
}

/// Create a NAT rule
#[utoipa::path(
    post, path = "/api/v1/nat", tag = "firewall",
    request_body = NatRequest,
    responses((status = 201, description = "The object", body = Envelope<NatItem>), WriteErrors),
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
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "The object", body = Envelope<NatItem>),
        (status = 404, description = "No such NAT rule", body = ErrorBody),
    ),
    security(("jwt" = ["nat:read"])),
)]
pub async fn show_nat_rule(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<NatItem> {
    let (firewall, meta) = running(&api, level).await?;
    Ok(Enveloped(item::<NatRuleConfig>(&firewall, &id)?, meta))
}

/// Update a NAT rule
///
/// Omitted fields keep their values.
#[utoipa::path(
    put, path = "/api/v1/nat/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Object ID")),
    request_body = NatRequest,
    responses(
        (status = 200, description = "The updated object", body = Envelope<NatItem>),
        (status = 404, description = "No such NAT rule", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["nat:write"])),
)]
pub async fn update_nat_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<NatRequest>,
) -> ApiResult<NatItem> {
    update::<NatRuleConfig>(&api, &caller, &id, request).await
}

/// Delete a NAT rule
#[utoipa::path(
    delete, path = "/api/v1/nat/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "Deleted", body = MessageAnswer),
        (status = 404, description = "No such NAT rule", body = ErrorBody),
        WriteErrors,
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
/// The list must contain each rule exactly once.
#[utoipa::path(
    put, path = "/api/v1/nat/reorder", tag = "firewall",
    request_body = RuleOrder,
    responses((status = 200, description = "Reordered", body = MessageAnswer), WriteErrors),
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

/// Show the rendered NAT rules
///
/// The responding node's nftables text. The path is named after pf for compatibility with AiFw.
#[utoipa::path(
    get, path = "/api/v1/nat/pf-output", tag = "firewall",
    responses((status = 200, description = "The lines of text", body = Envelope<RenderedRules>)),
    security(("jwt" = ["nat:read"])),
)]
pub async fn show_rendered_nat(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<RenderedRules> {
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
