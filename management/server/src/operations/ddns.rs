//! Dynamic DNS for DHCP clients and for the gateway itself.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::WriteErrors;
use crate::operations::items::Items;
use crate::operations::services::change_settings;
use api::types::config::DdnsRecordConfig;
use api::types::ddns::{DdnsOutcome, DdnsPolling, DdnsRecord, DdnsRecordList, DdnsServer};
use api::types::{Deleted, Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use axum::http::StatusCode;
use context::settings::running;
use management::addons::ddns::records::{forget, outcome_of};
use management::auth::caller::{Caller, Meta};
use management::config::{meta_of_running, shown_url};
use management::service::Api;
use std::sync::Arc;
use std::time::Duration;

const SECTION: &str = "ddns";
const RECORDS: Items<DdnsRecordConfig> =
    Items { noun: "dynamic DNS record", at: &[SECTION, "records"], of: |all| &all.ddns.records };
/// Maximum time that a caller waits for the active node to send an update.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(8);

fn server(state: &raft_store::State) -> DdnsServer {
    let config = running(state).config.ddns.clone();
    DdnsServer {
        leases: Some(config.leases),
        dns_server: Some(config.dns_server),
        tsig_key: Some(config.tsig_key),
        tsig_algorithm: Some(config.tsig_algorithm),
        tsig_secret: None,
        forward_zone: Some(config.forward_zone),
        reverse_zone_v4: Some(config.reverse_zone_v4),
        ttl: Some(config.ttl),
    }
}

fn polling(state: &raft_store::State) -> DdnsPolling {
    let config = running(state).config.ddns.clone();
    DdnsPolling {
        poll_interval_secs: Some(config.poll_interval_secs),
        ip_echo_url_v4: Some(shown_url(&config.ip_echo_url_v4)),
        ip_echo_url_v6: Some(shown_url(&config.ip_echo_url_v6)),
    }
}

/// Show the dynamic DNS server
#[utoipa::path(
    get, path = "/api/v1/dhcp/ddns", tag = "ddns",
    responses((status = 200, description = "The settings, without the secret", body = Envelope<DdnsServer>)),
    security(("jwt" = ["dhcp:read"])),
)]
pub async fn show_ddns_server(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DdnsServer> {
    let state = api.read(level).await?;
    Ok(Enveloped(server(&state), meta_of_running(&state)))
}

/// Set the dynamic DNS server
///
/// With `leases`, each DHCP client that sends a hostname is registered in the zone for the duration of its lease.
#[utoipa::path(
    put, path = "/api/v1/dhcp/ddns", tag = "ddns", request_body = DdnsServer,
    responses((status = 200, description = "The updated object", body = Envelope<DdnsServer>), WriteErrors),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn set_ddns_server(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<DdnsServer>,
) -> ApiResult<DdnsServer> {
    let (_, state, meta) = change_settings(&api, SECTION, &request, &caller).await?;
    Ok(Enveloped(server(&state), meta))
}

/// Show the address detection settings
#[utoipa::path(
    get, path = "/api/v1/ddns/config", tag = "ddns",
    responses((status = 200, description = "The settings", body = Envelope<DdnsPolling>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_ddns_polling(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DdnsPolling> {
    let state = api.read(level).await?;
    Ok(Enveloped(polling(&state), meta_of_running(&state)))
}

/// Update the address detection settings
#[utoipa::path(
    put, path = "/api/v1/ddns/config", tag = "ddns", request_body = DdnsPolling,
    responses((status = 200, description = "The updated object", body = Envelope<DdnsPolling>), WriteErrors),
    security(("jwt" = ["settings:write"])),
)]
pub async fn set_ddns_polling(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<DdnsPolling>,
) -> ApiResult<DdnsPolling> {
    let (_, state, meta) = change_settings(&api, SECTION, &request, &caller).await?;
    Ok(Enveloped(polling(&state), meta))
}

/// List the gateway's dynamic DNS records
#[utoipa::path(
    get, path = "/api/v1/ddns/records", tag = "ddns",
    responses((status = 200, description = "All records, with the outcome of their last update", body = Envelope<DdnsRecordList>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn list_ddns_records(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DdnsRecordList> {
    let state = api.read(level).await?;
    let records: Vec<_> = RECORDS
        .all(&state)
        .into_iter()
        .map(|(id, record)| DdnsRecord { outcome: outcome_of(&state, &id), id, record })
        .collect();
    Ok(Enveloped(DdnsRecordList { count: records.len(), records }, meta_of_running(&state)))
}

/// Create a dynamic DNS record
///
/// The record is sent to the server configured at `dhcp/ddns` within seconds.
#[utoipa::path(
    post, path = "/api/v1/ddns/records", tag = "ddns", request_body = DdnsRecordConfig,
    responses((status = 201, description = "The record", body = Envelope<DdnsRecord>), WriteErrors),
    security(("jwt" = ["settings:write"])),
)]
pub async fn create_ddns_record(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(record): Body<DdnsRecordConfig>,
) -> Result<(StatusCode, Enveloped<DdnsRecord>), ApiError> {
    let (id, meta) = RECORDS.add(&api, &record, &caller).await?;
    Ok((StatusCode::CREATED, Enveloped(DdnsRecord { id, record, outcome: None }, meta)))
}

/// Replace a dynamic DNS record
#[utoipa::path(
    put, path = "/api/v1/ddns/records/{id}", tag = "ddns",
    params(("id" = String, Path, description = "Object ID")),
    request_body = DdnsRecordConfig,
    responses(
        (status = 200, description = "The updated object", body = Envelope<DdnsRecord>),
        (status = 404, description = "No such record", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn update_ddns_record(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(record): Body<DdnsRecordConfig>,
) -> ApiResult<DdnsRecord> {
    let meta = RECORDS.replace(&api, &id, &record, &caller).await?;
    let outcome = outcome_of(&api.member()?.context.store.state(), &id);
    Ok(Enveloped(DdnsRecord { id, record, outcome }, meta))
}

/// Delete a dynamic DNS record
///
/// Stops the updates. The record stays on the DNS server.
#[utoipa::path(
    delete, path = "/api/v1/ddns/records/{id}", tag = "ddns",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "Deleted", body = Envelope<Deleted>),
        (status = 404, description = "No such record", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn delete_ddns_record(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    let meta = RECORDS.remove(&api, &id, &caller).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

/// Update a dynamic DNS record now
#[utoipa::path(
    post, path = "/api/v1/ddns/records/{id}/update", tag = "ddns",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "Outcome of the update, successful or not", body = Envelope<DdnsOutcome>),
        (status = 404, description = "No such record", body = ErrorBody),
        (status = 409, description = "The record is disabled, or no node attempted the update in time", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn write_ddns_record(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<DdnsOutcome> {
    if !RECORDS.one(&*api.read(ReadLevel::Linearizable).await?, &id)?.enabled {
        return Err(ApiError::conflict(format!("record {id} is disabled")));
    }
    let context = &api.member()?.context;
    // The active node updates a record that has no outcome at once.
    forget(context, &id).await?;
    // This node must have applied the deletion, or it would take the old outcome for the new one.
    api.read(ReadLevel::Linearizable).await?;
    let mut applied = context.store.applied();
    let has_outcome = applied.wait_for(|_| outcome_of(&context.store.state(), &id).is_some());
    // A timeout is detected below.
    let _ = tokio::time::timeout(UPDATE_TIMEOUT, has_outcome).await;
    let Some(outcome) = outcome_of(&context.store.state(), &id) else {
        return Err(ApiError::conflict(
            "the active node of the first group has not sent the update yet: check again shortly",
        ));
    };
    Ok(Enveloped(outcome, Meta::at(context.store.state().applied())))
}

pub(crate) fn routes() -> Routes {
    routes![
        show_ddns_server,
        set_ddns_server,
        show_ddns_polling,
        set_ddns_polling,
        list_ddns_records,
        create_ddns_record,
        update_ddns_record,
        delete_ddns_record,
        write_ddns_record,
    ]
}
