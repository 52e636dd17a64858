//! GeoIP rules and lookups.

use super::{WriteErrors, new_id, running};
use crate::http::extract::{ApiResult, Body, Enveloped, Message, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::configuration;
use api::ApiError;
use api::types::firewall::{
    CountryLookup, CountryRule, CountryRuleList, CountryRuleRequest, FirewallConfig, RuleConfig,
    add_country_rule, change_country_rule, country_rule, country_rules, remove_item,
};
use api::types::{Envelope, ErrorBody, MessageAnswer};
use axum::extract::State;
use axum::http::StatusCode;
use gateway::kernel::geoip;
use management::auth::caller::Caller;
use management::service::Api;
use std::net::IpAddr;
use std::sync::Arc;

/// List GeoIP rules
///
/// These are the firewall rules whose source is a country, such as `country:NZ`.
#[utoipa::path(
    get, path = "/api/v1/geoip", tag = "firewall",
    responses((status = 200, description = "The complete list", body = Envelope<CountryRuleList>)),
    security(("jwt" = ["geoip:read"])),
)]
pub async fn list_country_rules(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<CountryRuleList> {
    let (firewall, meta) = running(&api, level).await?;
    let rules = country_rules(&firewall);
    Ok(Enveloped(CountryRuleList { count: rules.len(), rules }, meta))
}

/// Block or allow a country
///
/// Creates a firewall rule for connections from that country that arrive on the core interface. Every data node needs
/// the GeoIP database named in `firewall.countries_file`.
#[utoipa::path(
    post, path = "/api/v1/geoip", tag = "firewall", request_body = CountryRuleRequest,
    responses((status = 201, description = "The rule", body = Envelope<CountryRule>), WriteErrors),
    security(("jwt" = ["geoip:write"])),
)]
pub async fn create_country_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<CountryRuleRequest>,
) -> Result<(StatusCode, Enveloped<CountryRule>), ApiError> {
    let id = new_id(&api, &caller)?;
    let edit = |firewall: &mut FirewallConfig| add_country_rule(firewall, &id, &request);
    let what = "GeoIP rule created";
    let (created, meta) =
        configuration(&api)?.change_firewall(what, &(&caller).into(), edit).await?;
    Ok((StatusCode::CREATED, Enveloped(created, meta)))
}

/// Update a GeoIP rule
#[utoipa::path(
    put, path = "/api/v1/geoip/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Object ID")),
    request_body = CountryRuleRequest,
    responses(
        (status = 200, description = "The updated rule", body = Envelope<CountryRule>),
        (status = 404, description = "No such rule", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["geoip:write"])),
)]
pub async fn update_country_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<CountryRuleRequest>,
) -> ApiResult<CountryRule> {
    let edit = |firewall: &mut FirewallConfig| change_country_rule(firewall, &id, &request);
    let what = format!("rule {id} changed");
    let (now, meta) = configuration(&api)?.change_firewall(&what, &(&caller).into(), edit).await?;
    Ok(Enveloped(now, meta))
}

/// Delete a GeoIP rule
#[utoipa::path(
    delete, path = "/api/v1/geoip/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "Deleted", body = MessageAnswer),
        (status = 404, description = "No such rule", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["geoip:write"])),
)]
pub async fn delete_country_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Result<Message, ApiError> {
    let edit = |firewall: &mut FirewallConfig| {
        country_rule(firewall, &id)?;
        remove_item::<RuleConfig>(firewall, &id)
    };
    let what = format!("rule {id} removed");
    let (_, meta) = configuration(&api)?.change_firewall(&what, &(&caller).into(), edit).await?;
    Ok(Message("Rule removed", meta))
}

/// Look up the country of an address
#[utoipa::path(
    get, path = "/api/v1/geoip/lookup/{ip}", tag = "firewall",
    params(("ip" = String, Path, description = "An IPv4 or IPv6 address")),
    responses(
        (status = 200, description = "Result from this node's GeoIP database", body = Envelope<CountryLookup>),
        (status = 409, description = "This node cannot read the GeoIP database", body = ErrorBody),
    ),
    security(("jwt" = ["geoip:read"])),
)]
pub async fn look_up_country(
    State(api): State<Arc<Api>>,
    PathArg(ip): PathArg<IpAddr>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<CountryLookup> {
    let (firewall, meta) = running(&api, level).await?;
    let database = geoip::open(firewall.countries_file()).await.map_err(ApiError::conflict)?;
    let found = database.look_up(ip).map(|(country, net)| (country.to_string(), net.to_string()));
    let (country, network) = found.unzip();
    Ok(Enveloped(CountryLookup { ip, country, network, built_at: database.built_at() }, meta))
}

pub(super) fn routes() -> Routes {
    routes![
        list_country_rules,
        create_country_rule,
        update_country_rule,
        delete_country_rule,
        look_up_country,
    ]
}
