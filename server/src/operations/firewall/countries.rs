//! Where addresses are, and rules about whole countries.

use super::{Refusals, new_id, running};
use crate::http::extract::{Answer, Body, Enveloped, Message, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::configuration;
use api::ApiError;
use api::types::firewall::{
    CountryLookup, CountryRule, CountryRuleList, CountryRuleRequest, FirewallConfig, RuleConfig,
};
use api::types::{Envelope, ErrorBody, MessageAnswer};
use axum::extract::State;
use axum::http::StatusCode;
use gateway::kernel::geoip;
use management::caller::Caller;
use management::service::Api;
use std::net::IpAddr;
use std::sync::Arc;

/// List the rules about countries
///
/// The filter rules whose source is one, such as `country:NZ`.
#[utoipa::path(
    get, path = "/api/v1/geoip", tag = "firewall",
    responses((status = 200, description = "All of them", body = Envelope<CountryRuleList>)),
    security(("jwt" = ["geoip:read"])),
)]
pub async fn list_country_rules(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<CountryRuleList> {
    let (firewall, meta) = running(&api, level).await?;
    let rules = firewall.country_rules();
    Ok(Enveloped(CountryRuleList { count: rules.len(), rules }, meta))
}

/// Block or allow a country
///
/// Makes a filter rule about connections that begin there and come in at the core. Every data node needs the file of
/// `firewall.countries_file`.
#[utoipa::path(
    post, path = "/api/v1/geoip", tag = "firewall", request_body = CountryRuleRequest,
    responses((status = 201, description = "The rule", body = Envelope<CountryRule>), Refusals),
    security(("jwt" = ["geoip:write"])),
)]
pub async fn create_country_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<CountryRuleRequest>,
) -> Result<(StatusCode, Enveloped<CountryRule>), ApiError> {
    let id = new_id(&api, &caller)?;
    let edit = |firewall: &mut FirewallConfig| firewall.add_country_rule(&id, &request);
    let what = "rule about a country made";
    let (made, meta) = configuration(&api)?.change_firewall(what, &(&caller).into(), edit).await?;
    Ok((StatusCode::CREATED, Enveloped(made, meta)))
}

/// Change a rule about a country
#[utoipa::path(
    put, path = "/api/v1/geoip/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Its id")),
    request_body = CountryRuleRequest,
    responses(
        (status = 200, description = "The rule as it is now", body = Envelope<CountryRule>),
        (status = 404, description = "No such rule", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["geoip:write"])),
)]
pub async fn update_country_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<CountryRuleRequest>,
) -> Answer<CountryRule> {
    let edit = |firewall: &mut FirewallConfig| firewall.change_country_rule(&id, &request);
    let what = format!("rule {id} changed");
    let (now, meta) = configuration(&api)?.change_firewall(&what, &(&caller).into(), edit).await?;
    Ok(Enveloped(now, meta))
}

/// Remove a rule about a country
#[utoipa::path(
    delete, path = "/api/v1/geoip/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Its id")),
    responses(
        (status = 200, description = "It is gone", body = MessageAnswer),
        (status = 404, description = "No such rule", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["geoip:write"])),
)]
pub async fn delete_country_rule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Result<Message, ApiError> {
    let edit = |firewall: &mut FirewallConfig| {
        firewall.country_rule(&id)?;
        firewall.remove_item::<RuleConfig>(&id)
    };
    let what = format!("rule {id} removed");
    let (_, meta) = configuration(&api)?.change_firewall(&what, &(&caller).into(), edit).await?;
    Ok(Message("Rule removed", meta))
}

/// Find the country of an address
#[utoipa::path(
    get, path = "/api/v1/geoip/lookup/{ip}", tag = "firewall",
    params(("ip" = String, Path, description = "An IPv4 or IPv6 address")),
    responses(
        (status = 200, description = "What the file of this node says", body = Envelope<CountryLookup>),
        (status = 409, description = "This node cannot read the file", body = ErrorBody),
    ),
    security(("jwt" = ["geoip:read"])),
)]
pub async fn look_up_country(
    State(api): State<Arc<Api>>,
    PathArg(ip): PathArg<IpAddr>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<CountryLookup> {
    let (firewall, meta) = running(&api, level).await?;
    let all = geoip::open(firewall.countries_file()).await.map_err(ApiError::conflict)?;
    let found = all.look_up(ip).map(|(country, net)| (country.to_string(), net.to_string()));
    let (country, network) = found.unzip();
    Ok(Enveloped(CountryLookup { ip, country, network, built_at: all.built_at() }, meta))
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
