//! ACME certificates, their DNS providers and their targets.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::WriteErrors;
use crate::operations::objects::{Fields, Kind, Subject, change_keys, kind};
use api::types::acme::{AcmeAccount, AcmeAccountRequest, AcmeStatus};
use api::types::config::{AcmeCertificateConfig, AcmeTargetConfig, DnsProviderConfig};
use api::types::object::ObjectList;
use api::types::{Envelope, ErrorBody};
use api::{ApiError, Permission, ReadLevel};
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use context::settings::certificate::Issued;
use context::settings::running;
use management::audit::AuditEvent;
use management::auth::caller::{Caller, Meta};
use management::config::{meta_of_running, shown_url};
use management::service::Api;
use management::{addons::acme, addons::dns_provider};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// Time for which a request waits for an order. It is below the timeout of a request.
const ORDER_PATIENCE: Duration = Duration::from_secs(20);

const ACME: Subject =
    Subject { tag: "acme", reads: Permission::SettingsRead, writes: Permission::SettingsWrite };
pub(crate) static CERTIFICATES: Kind = Kind {
    status: Some(|api, state, id| json!(acme::status(state, id, api.now().as_secs()))),
    ..kind!(ACME, "acme/certs", "ACME certificate", acme.certificates: AcmeCertificateConfig)
};
pub(crate) static PROVIDERS: Kind =
    kind!(ACME, "acme/dns-providers", "DNS provider", acme.dns_providers: DnsProviderConfig);
pub(crate) static TARGETS: Kind =
    kind!(ACME, "acme/export-targets", "certificate target", acme.targets: AcmeTargetConfig);

fn account(state: &raft_store::State) -> AcmeAccount {
    let config = &running(state).config.acme;
    let registered = acme::is_registered(state, config);
    AcmeAccount {
        directory_url: shown_url(&config.directory_url),
        contact_email: config.contact_email.clone(),
        registered,
    }
}

/// Show the ACME account
#[utoipa::path(
    get, path = "/api/v1/acme/account", tag = "acme",
    responses(
        (status = 200, description = "Done", body = Envelope<AcmeAccount>),
    ),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_acme_account(
    State(api): State<Arc<Api>>,
    read: Read<NoQuery>,
) -> ApiResult<AcmeAccount> {
    let state = api.read(read.level).await?;
    Ok(Enveloped(account(&state), meta_of_running(&state)))
}

/// Set the ACME account
///
/// This accepts the CA's terms of service. The account is registered with the first order.
#[utoipa::path(
    put, path = "/api/v1/acme/account", tag = "acme", request_body = AcmeAccountRequest,
    responses(
        (status = 200, description = "Done", body = Envelope<AcmeAccount>),
        WriteErrors,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn set_acme_account(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<AcmeAccountRequest>,
) -> ApiResult<AcmeAccount> {
    let mut fields = Fields::new();
    fields.insert("contact_email".to_owned(), json!(request.contact_email));
    if let Some(directory_url) = request.directory_url {
        fields.insert("directory_url".to_owned(), json!(directory_url));
    }
    let (state, meta) = change_keys(&api, &caller, &["acme"], fields).await?;
    Ok(Enveloped(account(&state), meta))
}

/// Set the ACME account and register it now
#[utoipa::path(
    post, path = "/api/v1/acme/account", tag = "acme", request_body = AcmeAccountRequest,
    responses(
        (status = 200, description = "Done", body = Envelope<AcmeAccount>),
        (status = 502, description = "The settings are stored, but the CA is unreachable or refuses the account", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn register_acme_account(
    caller: Caller,
    api: State<Arc<Api>>,
    request: Body<AcmeAccountRequest>,
) -> ApiResult<AcmeAccount> {
    if request.0.contact_email.is_empty() {
        return Err(ApiError::invalid("contact_email", "is missing"));
    }
    let Enveloped(account, meta) = set_acme_account(caller, api.clone(), request).await?;
    let context = &api.member()?.context;
    acme::register(context, &running(&context.store.state()).config.acme).await?;
    Ok(Enveloped(AcmeAccount { registered: true, ..account }, meta))
}

/// Returns the state of a certificate, or 404 if it is not configured.
async fn status(api: &Api, id: &str) -> ApiResult<AcmeStatus> {
    let state = api.read(ReadLevel::Linearizable).await?;
    CERTIFICATES.one(api, &state, id)?;
    Ok(Enveloped(acme::status(&state, id, api.now().as_secs()), Meta::at(state.applied())))
}

/// Order a certificate now
///
/// The Raft leader runs the order. The response waits 20 s for it; after that its `state` is `renewing`.
#[utoipa::path(
    post, path = "/api/v1/acme/certs/{id}/renew", tag = "acme",
    params(("id" = String, Path, description = "The certificate's name")),
    responses(
        (status = 200, description = "The certificate's state", body = Envelope<AcmeStatus>),
        (status = 404, description = "No such object", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn renew_acme_certificate(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<AcmeStatus> {
    // An unknown certificate gets 404 before anything is ordered.
    status(&api, &id).await?;
    acme::renew(&api.member()?.context, &id, &(&caller).into(), ORDER_PATIENCE).await?;
    status(&api, &id).await
}

/// Returns a certificate's chain and key: 404 if it is not configured, and 409 if it has not been issued.
async fn issued(api: &Api, id: &str, level: ReadLevel) -> Result<Issued, ApiError> {
    let state = api.read(level).await?;
    CERTIFICATES.one(api, &state, id)?;
    Issued::of(&state, id)
        .ok_or_else(|| ApiError::conflict(format!("{id} has not been issued yet")))
}

/// Send a certificate to its webhook targets again
#[utoipa::path(
    post, path = "/api/v1/acme/certs/{id}/publish", tag = "acme",
    params(("id" = String, Path, description = "The certificate's name")),
    responses(
        (status = 200, description = "The certificate's state, with each outcome", body = Envelope<AcmeStatus>),
        (status = 404, description = "No such object", body = ErrorBody),
        (status = 409, description = "It has not been issued yet", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn publish_acme_certificate(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<AcmeStatus> {
    issued(&api, &id, ReadLevel::Linearizable).await?;
    let audit = AuditEvent::new("acme.publish", format!("certificate/{id}"));
    api.audited(&(&caller).into(), audit, Value::Null, acme::publish(&api.member()?.context, &id))
        .await?;
    status(&api, &id).await
}

fn pem(text: String) -> Response {
    ([(header::CONTENT_TYPE, "application/x-pem-file")], text).into_response()
}

/// Download an ACME certificate with its chain
#[utoipa::path(
    get, path = "/api/v1/acme/certs/{id}/cert.pem", tag = "acme",
    params(("id" = String, Path, description = "The certificate's name")),
    responses(
        (status = 200, description = "The file", body = String, content_type = "application/x-pem-file"),
        (status = 404, description = "No such object", body = ErrorBody),
        (status = 409, description = "It has not been issued yet", body = ErrorBody),
    ),
    security(("jwt" = ["settings:read"])),
)]
pub async fn acme_certificate_pem(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    read: Read<NoQuery>,
) -> Result<Response, ApiError> {
    Ok(pem(issued(&api, &id, read.level).await?.chain_pem))
}

/// Download an ACME certificate's private key
///
/// Each download is audited.
#[utoipa::path(
    get, path = "/api/v1/acme/certs/{id}/key.pem", tag = "acme",
    params(("id" = String, Path, description = "The certificate's name")),
    responses(
        (status = 200, description = "The file", body = String, content_type = "application/x-pem-file"),
        (status = 404, description = "No such object", body = ErrorBody),
        (status = 409, description = "It has not been issued yet", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn acme_key_pem(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    read: Read<NoQuery>,
) -> Result<Response, ApiError> {
    let key = issued(&api, &id, read.level).await?.key_pem;
    // The entry changes nothing. It carries the audit record, which is stored before the key is sent.
    let audit = AuditEvent::new("acme.key", format!("certificate/{id}"));
    api.commit(&(&caller).into(), Vec::new(), audit).await?;
    Ok(pem(key.expose().to_owned()))
}

/// List a certificate's targets
///
/// The list is that of `acme/export-targets`, for one certificate.
#[utoipa::path(
    get, path = "/api/v1/acme/certs/{id}/targets", tag = "acme",
    params(("id" = String, Path, description = "The certificate's name")),
    responses(
        (status = 200, description = "Done", body = Envelope<Value>),
        (status = 404, description = "No such object", body = ErrorBody),
    ),
    security(("jwt" = ["settings:read"])),
)]
pub async fn list_certificate_targets(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    read: Read<NoQuery>,
) -> ApiResult<ObjectList<Value>> {
    let state = api.read(read.level).await?;
    CERTIFICATES.one(&api, &state, &id)?;
    let items: Vec<_> = TARGETS
        .all(&api, &state)
        .into_iter()
        .filter(|target| target["certificate"] == id)
        .collect();
    Ok(Enveloped(ObjectList { count: items.len(), items }, meta_of_running(&state)))
}

/// Add a target to a certificate
#[utoipa::path(
    post, path = "/api/v1/acme/certs/{id}/targets", tag = "acme", request_body = AcmeTargetConfig,
    params(("id" = String, Path, description = "The certificate's name")),
    responses(
        (status = 201, description = "The target", body = Envelope<Value>),
        WriteErrors,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn create_certificate_target(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(mut fields): Body<Fields>,
) -> Result<(StatusCode, Enveloped<Value>), ApiError> {
    fields.insert("certificate".to_owned(), json!(id));
    Ok((StatusCode::CREATED, TARGETS.write(&api, &caller, None, fields).await?))
}

/// Test a DNS provider
///
/// The responding node creates a TXT record and deletes it again.
#[utoipa::path(
    post, path = "/api/v1/acme/dns-providers/{id}/test", tag = "acme",
    params(("id" = String, Path, description = "The provider's name")),
    responses(
        (status = 200, description = "The provider", body = Envelope<Value>),
        (status = 404, description = "No such object", body = ErrorBody),
        (status = 502, description = "The provider is unreachable or refuses a change", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn test_dns_provider(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Value> {
    let state = api.read(ReadLevel::Linearizable).await?;
    // This fails for an unknown provider, so the index below cannot panic.
    let view = PROVIDERS.one(&api, &state, &id)?;
    let settings = running(&state);
    let test = dns_provider::test(&api.member()?.context, &settings.config.acme.dns_providers[&id]);
    let audit = AuditEvent::new("acme.test", format!("dns-provider/{id}"));
    api.audited(&(&caller).into(), audit, Value::Null, test).await?;
    Ok(Enveloped(view, Meta::at(state.applied())))
}

pub(crate) fn routes() -> Routes {
    let actions = routes![
        show_acme_account,
        set_acme_account,
        register_acme_account,
        renew_acme_certificate,
        publish_acme_certificate,
        acme_certificate_pem,
        acme_key_pem,
        list_certificate_targets,
        create_certificate_target,
        test_dns_provider,
    ];
    [&CERTIFICATES, &PROVIDERS, &TARGETS].map(Kind::routes).into_iter().fold(actions, Routes::merge)
}
