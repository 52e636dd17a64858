//! GeoIP rules.

use super::forms::{Form, extract};
use super::rules::non_empty;
use super::{AifwResult, Bare, Created, Data, Done, Json, read, time};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::firewall::countries;
use api::types::firewall::{CountryLookup, CountryRule};
use axum::Router;
use axum::extract::State;
use management::auth::caller::Caller;
use management::service::Api;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;

fn to_form(rule: CountryRule) -> Value {
    let created = time(rule.created_at.unwrap_or(0));
    json!({
        "id": rule.id, "country": rule.country, "action": rule.action, "label": non_empty(rule.label),
        "status": rule.status, "created_at": created, "updated_at": created,
    })
}

async fn list(api: State<Arc<Api>>) -> AifwResult<Data<Vec<Value>>> {
    let Enveloped(list, _) = countries::list_country_rules(api, read(NoQuery {})).await?;
    Ok(Data(list.rules.into_iter().map(to_form).collect()))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Created<Value>> {
    let request = Body(extract(form, &["country_code", "action"])?);
    let (_, Enveloped(rule, _)) = countries::create_country_rule(caller, api, request).await?;
    Ok(Created(to_form(rule)))
}

async fn change(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
    Json(form): Json<Form>,
) -> AifwResult<Data<Value>> {
    let request = Body(extract(form, &["country_code", "action", "status"])?);
    Ok(Data(to_form(countries::update_country_rule(caller, api, id, request).await?.0)))
}

async fn remove(caller: Caller, api: State<Arc<Api>>, id: PathArg<String>) -> AifwResult<Done> {
    Ok(Done(countries::delete_country_rule(caller, api, id).await?.0.to_owned()))
}

async fn look_up(api: State<Arc<Api>>, ip: PathArg<IpAddr>) -> AifwResult<Bare<Value>> {
    let Enveloped(CountryLookup { ip, country, network, .. }, _) =
        countries::look_up_country(api, ip, read(NoQuery {})).await?;
    Ok(Bare(json!({ "ip": ip, "country": country, "network": network })))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/geoip", get(list).merge(post(add)))
        .route("/api/v1/geoip/{id}", put(change).merge(delete(remove)))
        .route("/api/v1/geoip/lookup/{ip}", get(look_up))
}
