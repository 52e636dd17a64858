//! The local certificate authority.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::types::ca::{
    Ca, CaRequest, Certificate, CertificateList, CertificateRequest, IssuedCertificate,
};
use api::types::{Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use management::addons::ca::LocalCa;
use management::auth::caller::{Caller, Meta};
use management::service::Api;
use std::sync::Arc;

fn pem(text: String) -> Response {
    ([(header::CONTENT_TYPE, "application/x-pem-file"), (header::CACHE_CONTROL, "no-store")], text)
        .into_response()
}

/// Show the local CA
#[utoipa::path(
    get, path = "/api/v1/ca", tag = "ca",
    responses(
        (status = 200, description = "The CA", body = Envelope<Ca>),
        (status = 404, description = "There is no local CA", body = ErrorBody),
    ),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_ca(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<Ca> {
    let ca = LocalCa::read(&api, level).await?;
    Ok(Enveloped(ca.view()?, Meta::at(ca.revision())))
}

/// Create the local CA
#[utoipa::path(
    post, path = "/api/v1/ca", tag = "ca", request_body = CaRequest,
    responses(
        (status = 201, description = "The CA", body = Envelope<Ca>),
        (status = 409, description = "A CA exists, and `replace` is not set", body = ErrorBody),
        (status = 422, description = "The body is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn create_ca(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<CaRequest>,
) -> Result<(StatusCode, Enveloped<Ca>), ApiError> {
    let ca = LocalCa::create(&api, &caller, &request).await?;
    Ok((StatusCode::CREATED, Enveloped(ca.view()?, Meta::at(ca.revision()))))
}

/// Download the CA's certificate
#[utoipa::path(
    get, path = "/api/v1/ca/cert.pem", tag = "ca",
    responses(
        (status = 200, description = "The certificate", body = String, content_type = "application/x-pem-file"),
        (status = 404, description = "There is no local CA", body = ErrorBody),
    ),
    security(("jwt" = ["settings:read"])),
)]
pub async fn download_ca(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Result<Response, ApiError> {
    Ok(pem(LocalCa::read(&api, level).await?.certificate_pem()))
}

/// Download the revocation list
///
/// It is signed for each request, and valid for seven days.
#[utoipa::path(
    get, path = "/api/v1/ca/crl", tag = "ca",
    responses(
        (status = 200, description = "An X.509 CRL", body = String, content_type = "application/x-pem-file"),
        (status = 404, description = "There is no local CA", body = ErrorBody),
    ),
    security(("jwt" = ["settings:read"])),
)]
pub async fn download_crl(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Result<Response, ApiError> {
    Ok(pem(LocalCa::read(&api, level).await?.view()?.crl_pem))
}

/// List the issued certificates
#[utoipa::path(
    get, path = "/api/v1/ca/certs", tag = "ca",
    responses(
        (status = 200, description = "The certificates", body = Envelope<CertificateList>),
        (status = 404, description = "There is no local CA", body = ErrorBody),
    ),
    security(("jwt" = ["settings:read"])),
)]
pub async fn list_certificates(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<CertificateList> {
    let ca = LocalCa::read(&api, level).await?;
    Ok(Enveloped(CertificateList { certificates: ca.certificates() }, Meta::at(ca.revision())))
}

/// Issue a certificate
#[utoipa::path(
    post, path = "/api/v1/ca/certs", tag = "ca", request_body = CertificateRequest,
    responses(
        (status = 201, description = "The certificate and its key", body = Envelope<IssuedCertificate>),
        (status = 404, description = "There is no local CA", body = ErrorBody),
        (status = 409, description = "The CA has expired or is full", body = ErrorBody),
        (status = 422, description = "The body is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn issue_certificate(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<CertificateRequest>,
) -> Result<(StatusCode, Enveloped<IssuedCertificate>), ApiError> {
    let ca = LocalCa::read(&api, ReadLevel::Linearizable).await?;
    let (issued, revision) = ca.issue(&api, &caller, &request).await?;
    Ok((StatusCode::CREATED, Enveloped(issued, Meta::at(revision))))
}

/// Show a certificate
#[utoipa::path(
    get, path = "/api/v1/ca/certs/{id}", tag = "ca", params(("id" = String, Path, description = "Serial number")),
    responses(
        (status = 200, description = "The certificate", body = Envelope<Certificate>),
        (status = 404, description = "No such certificate", body = ErrorBody),
    ),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_certificate(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Certificate> {
    let ca = LocalCa::read(&api, level).await?;
    Ok(Enveloped(ca.certificate(&id)?, Meta::at(ca.revision())))
}

/// Download a certificate
#[utoipa::path(
    get, path = "/api/v1/ca/certs/{id}/cert.pem", tag = "ca", params(("id" = String, Path, description = "Serial number")),
    responses(
        (status = 200, description = "The certificate", body = String, content_type = "application/x-pem-file"),
        (status = 404, description = "No such certificate", body = ErrorBody),
    ),
    security(("jwt" = ["settings:read"])),
)]
pub async fn download_certificate(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
    PathArg(id): PathArg<String>,
) -> Result<Response, ApiError> {
    Ok(pem(LocalCa::read(&api, level).await?.certificate(&id)?.certificate_pem))
}

/// Download a certificate's private key
///
/// Each download is audited.
#[utoipa::path(
    get, path = "/api/v1/ca/certs/{id}/key.pem", tag = "ca", params(("id" = String, Path, description = "Serial number")),
    responses(
        (status = 200, description = "The key (PKCS #8)", body = String, content_type = "application/x-pem-file"),
        (status = 404, description = "No such certificate", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn download_certificate_key(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
    PathArg(id): PathArg<String>,
) -> Result<Response, ApiError> {
    let key = LocalCa::read(&api, level).await?.private_key(&api, &caller, &id).await?;
    Ok(pem(key.expose().to_owned()))
}

/// Revoke a certificate
#[utoipa::path(
    post, path = "/api/v1/ca/certs/{id}/revoke", tag = "ca", params(("id" = String, Path, description = "Serial number")),
    responses(
        (status = 200, description = "The revoked certificate", body = Envelope<Certificate>),
        (status = 404, description = "No such certificate", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn revoke_certificate(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Certificate> {
    let ca = LocalCa::read(&api, ReadLevel::Linearizable).await?;
    let (certificate, revision) = ca.revoke(&api, &caller, &id).await?;
    Ok(Enveloped(certificate, Meta::at(revision)))
}

/// Delete a certificate and its key
///
/// It stays on the revocation list until it expires.
#[utoipa::path(
    delete, path = "/api/v1/ca/certs/{id}", tag = "ca", params(("id" = String, Path, description = "Serial number")),
    responses(
        (status = 200, description = "The deleted certificate", body = Envelope<Certificate>),
        (status = 404, description = "No such certificate", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn delete_certificate(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Certificate> {
    let ca = LocalCa::read(&api, ReadLevel::Linearizable).await?;
    let (certificate, revision) = ca.delete(&api, &caller, &id).await?;
    Ok(Enveloped(certificate, Meta::at(revision)))
}

pub(crate) fn routes() -> Routes {
    routes![
        show_ca,
        create_ca,
        download_ca,
        download_crl,
        list_certificates,
        issue_certificate,
        show_certificate,
        download_certificate,
        download_certificate_key,
        revoke_certificate,
        delete_certificate
    ]
}
