//! Dynamic DNS.

use super::acme::DDNS_SERVER;
use super::forms::{Form, check, extract, fields, to_form};
use super::rows::{name_of, number};
use super::{AifwResult, Bare, Done, Json, read, time};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::acme::PROVIDERS;
use crate::operations::ddns;
use api::types::config::DdnsRecordConfig;
use api::types::ddns::{DdnsPolling, DdnsRecord, DdnsServer};
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use management::auth::caller::Caller;
use management::service::Api;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;

const SERVER: [&str; 6] =
    ["forward_zone", "reverse_zone_v4", "dns_server", "tsig_key", "tsig_algorithm", "ttl"];
const POLLING: [&str; 3] = ["poll_interval_secs", "ip_echo_url_v4", "ip_echo_url_v6"];
const RECORD: [&str; 8] =
    ["provider", "hostname", "record_type", "source", "interface", "explicit_ip", "ttl", "enabled"];

/// Read-only fields. DHCPv6 clients are not registered.
fn fixed() -> Form {
    fields(json!({ "reverse_zone_v6": "" }))
}

async fn server(api: State<Arc<Api>>) -> AifwResult<Bare<Form>> {
    let Enveloped(current, _) = ddns::show_ddns_server(api, read(NoQuery {})).await?;
    let mut form = to_form(&current, &SERVER, fixed());
    form.extend(fields(json!({ "enabled": current.leases, "tsig_secret": "" })));
    Ok(Bare(form))
}

/// Updates the server settings. An empty secret keeps the current one.
async fn set_server(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Done> {
    check(&form, &fixed())?;
    let leases = form.get("enabled").and_then(Value::as_bool);
    let secret = form.get("tsig_secret").and_then(Value::as_str).filter(|text| !text.is_empty());
    let tsig_secret = secret.map(model::Secret::new);
    let request = DdnsServer { leases, tsig_secret, ..extract(form, &SERVER)? };
    ddns::set_ddns_server(caller, api, Body(request)).await?;
    Ok(Done("Settings applied".to_owned()))
}

async fn polling(api: State<Arc<Api>>) -> AifwResult<Bare<DdnsPolling>> {
    Ok(Bare(ddns::show_ddns_polling(api, read(NoQuery {})).await?.0))
}

async fn set_polling(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Bare<DdnsPolling>> {
    Ok(Bare(ddns::set_ddns_polling(caller, api, Body(extract(form, &POLLING)?)).await?.0))
}

fn record(DdnsRecord { id, record, outcome }: DdnsRecord) -> Form {
    let status =
        outcome.as_ref().map(|outcome| if outcome.error.is_none() { "ok" } else { "error" });
    let outcome = outcome.unwrap_or_default();
    let last_ipv4 = outcome.addresses.iter().copied().find(IpAddr::is_ipv4);
    let last_ipv6 = outcome.addresses.iter().copied().find(IpAddr::is_ipv6);
    let more = json!({
        "id": id, "provider_id": number(&json!(record.provider)).unwrap_or(DDNS_SERVER),
        "provider_name": record.provider.as_deref().unwrap_or("RFC 2136"),
        "last_ip": last_ipv4, "last_ipv6": last_ipv6,
        "last_updated": outcome.updated_at.map(time), "last_status": status, "last_error": outcome.error,
    });
    // The first field, `provider`, appears as `provider_id` and `provider_name` instead.
    to_form(&record, &RECORD[1..], fields(more))
}

async fn list(api: State<Arc<Api>>) -> AifwResult<Bare<Vec<Form>>> {
    let Enveloped(all, _) = ddns::list_ddns_records(api, read(NoQuery {})).await?;
    Ok(Bare(all.records.into_iter().map(record).collect()))
}

/// Converts a form. The UI sends empty fields for settings that the record's source does not use.
fn record_of(api: &Api, mut form: Form) -> AifwResult<Body<DdnsRecordConfig>> {
    form.retain(|name, value| value != "" && name != "provider");
    // A record without a provider uses the server in the section `ddns`.
    if let Some(id) = form.get("provider_id").and_then(Value::as_u64)
        && id != DDNS_SERVER
    {
        let name = name_of(&PROVIDERS, &api.member()?.context.store.state(), &id.to_string())?;
        form.insert("provider".to_owned(), json!(name));
    }
    Ok(Body(extract(form, &RECORD)?))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Bare<Form>> {
    let (_, created) =
        ddns::create_ddns_record(caller, api.clone(), record_of(&api, form)?).await?;
    Ok(Bare(record(created.0)))
}

async fn change(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
    Json(form): Json<Form>,
) -> AifwResult<Bare<Form>> {
    let request = record_of(&api, form)?;
    Ok(Bare(record(ddns::update_ddns_record(caller, api, id, request).await?.0)))
}

async fn remove(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
) -> AifwResult<StatusCode> {
    ddns::delete_ddns_record(caller, api, id).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn write(api: State<Arc<Api>>, id: PathArg<String>) -> AifwResult<Bare<Value>> {
    let error = ddns::write_ddns_record(api, id).await?.0.error;
    let message = error.as_deref().unwrap_or("The record is up to date");
    Ok(Bare(json!({ "ok": error.is_none(), "message": message })))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/dhcp/ddns", get(server).merge(put(set_server)))
        .route("/api/v1/ddns/config", get(polling).merge(put(set_polling)))
        .route("/api/v1/ddns/records", get(list).merge(post(add)))
        .route("/api/v1/ddns/records/{id}", put(change).merge(delete(remove)))
        .route("/api/v1/ddns/records/{id}/update", post(write))
}
