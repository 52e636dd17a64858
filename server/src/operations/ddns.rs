//! Names that the cluster keeps up to date in a name server: those of DHCP clients, and its own.

use crate::http::extract::{Answer, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::Refusals;
use crate::operations::items::Items;
use crate::operations::services::change_settings;
use api::types::config::DdnsRecordConfig;
use api::types::ddns::{DdnsOutcome, DdnsPolling, DdnsRecord, DdnsRecordList, DdnsServer};
use api::types::{Deleted, Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use axum::http::StatusCode;
use gateway::settings::running;
use management::caller::{Caller, Meta};
use management::config::meta_of_running;
use management::ddns::records::{forget, outcome_of};
use management::service::Api;
use std::sync::Arc;
use std::time::Duration;

const SECTION: &str = "ddns";
const RECORDS: Items<DdnsRecordConfig> =
    Items { at: &[SECTION, "records"], of: |all| &all.ddns.records };
/// How long a caller waits for the node that writes.
const WRITTEN_WITHIN: Duration = Duration::from_secs(8);

fn server(state: &raft_store::State) -> DdnsServer {
    let set = running(state).config.ddns.clone();
    DdnsServer {
        leases: Some(set.leases),
        dns_server: Some(set.dns_server),
        tsig_key: Some(set.tsig_key),
        tsig_algorithm: Some(set.tsig_algorithm),
        tsig_secret: None,
        forward_zone: Some(set.forward_zone),
        reverse_zone_v4: Some(set.reverse_zone_v4),
        ttl: Some(set.ttl),
    }
}

fn polling(state: &raft_store::State) -> DdnsPolling {
    let set = running(state).config.ddns.clone();
    DdnsPolling {
        poll_interval_secs: Some(set.poll_interval_secs),
        ip_echo_url_v4: Some(set.ip_echo_url_v4),
        ip_echo_url_v6: Some(set.ip_echo_url_v6),
    }
}

/// Show the name server that takes updates
#[utoipa::path(
    get, path = "/api/v1/dhcp/ddns", tag = "ddns",
    responses((status = 200, description = "The settings, without the secret", body = Envelope<DdnsServer>)),
    security(("jwt" = ["dhcp:read"])),
)]
pub async fn show_ddns_server(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<DdnsServer> {
    let state = api.read(level).await?;
    Ok(Enveloped(server(&state), meta_of_running(&state)))
}

/// Set the name server that takes updates
///
/// With `leases`, each DHCP client that tells a host name has it in the zone for as long as it has its lease.
#[utoipa::path(
    put, path = "/api/v1/dhcp/ddns", tag = "ddns", request_body = DdnsServer,
    responses((status = 200, description = "As it is now", body = Envelope<DdnsServer>), Refusals),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn set_ddns_server(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<DdnsServer>,
) -> Answer<DdnsServer> {
    let (_, state, meta) = change_settings(&api, SECTION, &request, &caller).await?;
    Ok(Enveloped(server(&state), meta))
}

/// Show how the gateway finds its own addresses
#[utoipa::path(
    get, path = "/api/v1/ddns/config", tag = "ddns",
    responses((status = 200, description = "The settings", body = Envelope<DdnsPolling>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_ddns_polling(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<DdnsPolling> {
    let state = api.read(level).await?;
    Ok(Enveloped(polling(&state), meta_of_running(&state)))
}

/// Set how the gateway finds its own addresses
#[utoipa::path(
    put, path = "/api/v1/ddns/config", tag = "ddns", request_body = DdnsPolling,
    responses((status = 200, description = "As it is now", body = Envelope<DdnsPolling>), Refusals),
    security(("jwt" = ["settings:write"])),
)]
pub async fn set_ddns_polling(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<DdnsPolling>,
) -> Answer<DdnsPolling> {
    let (_, state, meta) = change_settings(&api, SECTION, &request, &caller).await?;
    Ok(Enveloped(polling(&state), meta))
}

/// List the names of the gateway itself
#[utoipa::path(
    get, path = "/api/v1/ddns/records", tag = "ddns",
    responses((status = 200, description = "Each with what has become of it", body = Envelope<DdnsRecordList>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn list_ddns_records(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<DdnsRecordList> {
    let state = api.read(level).await?;
    let shown =
        |(id, record): (String, _)| DdnsRecord { outcome: outcome_of(&state, &id), id, record };
    let records: Vec<_> = RECORDS.all(&state).into_iter().map(shown).collect();
    Ok(Enveloped(DdnsRecordList { count: records.len(), records }, meta_of_running(&state)))
}

/// Add a name of the gateway itself
///
/// It is written to the server of `dhcp/ddns` within seconds.
#[utoipa::path(
    post, path = "/api/v1/ddns/records", tag = "ddns", request_body = DdnsRecordConfig,
    responses((status = 201, description = "The record", body = Envelope<DdnsRecord>), Refusals),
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

/// Change a name of the gateway itself
///
/// The body takes the place of what is there.
#[utoipa::path(
    put, path = "/api/v1/ddns/records/{id}", tag = "ddns",
    params(("id" = String, Path, description = "Its id")),
    request_body = DdnsRecordConfig,
    responses(
        (status = 200, description = "As it is now", body = Envelope<DdnsRecord>),
        (status = 404, description = "No such record", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn update_ddns_record(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(record): Body<DdnsRecordConfig>,
) -> Answer<DdnsRecord> {
    let meta = RECORDS.replace(&api, &id, &record, &caller).await?;
    let outcome = outcome_of(&api.member()?.local.store.state(), &id);
    Ok(Enveloped(DdnsRecord { id, record, outcome }, meta))
}

/// Stop keeping a name up to date
///
/// The server keeps what it has.
#[utoipa::path(
    delete, path = "/api/v1/ddns/records/{id}", tag = "ddns",
    params(("id" = String, Path, description = "Its id")),
    responses(
        (status = 200, description = "It is gone", body = Envelope<Deleted>),
        (status = 404, description = "No such record", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn delete_ddns_record(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Answer<Deleted> {
    let meta = RECORDS.remove(&api, &id, &caller).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

/// Write a name of the gateway now
#[utoipa::path(
    post, path = "/api/v1/ddns/records/{id}/update", tag = "ddns",
    params(("id" = String, Path, description = "Its id")),
    responses(
        (status = 200, description = "What has become of it, good or bad", body = Envelope<DdnsOutcome>),
        (status = 404, description = "No such record", body = ErrorBody),
        (status = 409, description = "It is off, or no node has tried it in time", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn write_ddns_record(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Answer<DdnsOutcome> {
    if !RECORDS.one(&*api.read(ReadLevel::Linearizable).await?, &id)?.enabled {
        return Err(ApiError::conflict(format!("record {id} is switched off")));
    }
    let local = &api.member()?.local;
    forget(local, &id).await?;
    api.read(ReadLevel::Linearizable).await?;
    let (mut applied, outcome) = (local.store.applied(), || outcome_of(&local.store.state(), &id));
    // Whether it came is seen below.
    let _ = tokio::time::timeout(WRITTEN_WITHIN, applied.wait_for(|_| outcome().is_some())).await;
    let late = || {
        ApiError::conflict("the owner of the first group has not written it yet: look again soon")
    };
    Ok(Enveloped(outcome().ok_or_else(late)?, Meta::at(local.store.state().applied())))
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
