//! The page of the local certificate authority. Its downloads are those of the native API.

use super::forms::{Form, comma_separated, extract};
use super::{AifwResult, Bare, Data, Done, Json, bad_request, read, time};
use crate::http::extract::{Body, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post};
use crate::operations::ca;
use api::ApiError;
use api::types::ca::{Ca, CaRequest, Certificate, CertificateStatus};
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use management::auth::caller::Caller;
use management::service::Api;
use serde_json::{Value, json};
use std::sync::Arc;

/// Turns the absence of a CA into `None`.
fn optional<T>(result: Result<T, ApiError>) -> Result<Option<T>, ApiError> {
    match result {
        Err(ApiError::NotFound { .. }) => Ok(None),
        result => result.map(Some),
    }
}

/// Converts the CA. Without one, all texts are empty.
fn authority(ca: Option<&Ca>) -> Bare<Value> {
    let Some(ca) = ca else {
        return Bare(json!({
            "initialized": false, "subject": "", "serial": "", "not_before": "", "not_after": "",
            "fingerprint": "", "algorithm": "",
        }));
    };
    let bytes = hex::decode(&ca.fingerprint).unwrap_or_default();
    let fingerprint: Vec<_> = bytes.iter().map(|byte| format!("{byte:02X}")).collect();
    Bare(json!({
        "initialized": true, "subject": ca.subject, "serial": ca.serial,
        "not_before": time(ca.not_before), "not_after": time(ca.not_after),
        "fingerprint": fingerprint.join(":"), "algorithm": "ECDSA P-256",
    }))
}

fn certificate(one: &Certificate) -> Value {
    json!({
        "id": one.id, "serial": one.id, "cert_type": one.cert_type, "common_name": one.common_name,
        "sans": one.sans.join(","), "status": one.status, "not_before": time(one.not_before),
        "not_after": time(one.not_after), "revoked_at": one.revoked_at.map(time), "created_at": time(one.created_at),
    })
}

async fn show(api: State<Arc<Api>>) -> AifwResult<Bare<Value>> {
    let found = optional(ca::show_ca(api, read(NoQuery {})).await)?;
    Ok(authority(found.as_ref().map(|found| &found.0)))
}

async fn create(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(mut form): Json<Form>,
) -> AifwResult<(StatusCode, Bare<Value>)> {
    form.retain(|_, value| value != "");
    let request = CaRequest {
        replace: true,
        ..extract(form, &["common_name", "organization", "validity_days"])?
    };
    let (status, created) = ca::create_ca(caller, api, Body(request)).await?;
    Ok((status, authority(Some(&created.0))))
}

async fn list(api: State<Arc<Api>>) -> AifwResult<Data<Vec<Value>>> {
    let found = optional(ca::list_certificates(api, read(NoQuery {})).await)?;
    let Some(list) = found else { return Ok(Data(Vec::new())) };
    Ok(Data(list.0.certificates.iter().map(certificate).collect()))
}

/// Splits the text that the UI sends, such as `dns:a.example, ip:192.0.2.1`.
fn alternative_names(text: &str) -> Vec<&str> {
    let names = comma_separated(text).map(|name| match name.split_once(':') {
        Some((kind, name)) if ["dns", "ip"].contains(&&*kind.trim().to_lowercase()) => name.trim(),
        _ => name,
    });
    names.filter(|name| !name.is_empty()).collect()
}

async fn issue(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(mut form): Json<Form>,
) -> AifwResult<(StatusCode, Bare<Value>)> {
    if let Some(Value::String(text)) = form.get("sans") {
        form["sans"] = alternative_names(text).into();
    }
    let request = extract(form, &["cert_type", "common_name", "sans", "validity_days"])?;
    let issued = optional(ca::issue_certificate(caller, api, Body(request)).await)?;
    let (status, issued) = issued.ok_or_else(|| bad_request("create the CA first"))?;
    let issued = issued.0;
    let body = json!({
        "id": issued.certificate.id, "certificate_pem": issued.certificate.certificate_pem,
        "private_key_pem": issued.private_key_pem, "ca_certificate_pem": issued.ca_certificate_pem,
    });
    Ok((status, Bare(body)))
}

async fn show_one(api: State<Arc<Api>>, id: PathArg<String>) -> AifwResult<Bare<Value>> {
    let found = ca::show_certificate(api, read(NoQuery {}), id).await?.0;
    let mut body = certificate(&found);
    body["certificate_pem"] = found.certificate_pem.into();
    Ok(Bare(body))
}

async fn revoke(
    caller: Caller,
    api: State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> AifwResult<Done> {
    let found = ca::show_certificate(api.clone(), read(NoQuery {}), PathArg(id.clone())).await?.0;
    if found.status != CertificateStatus::Active {
        return Err(ApiError::not_found(format!("active certificate {id}")).into());
    }
    ca::revoke_certificate(caller, api, PathArg(id)).await?;
    Ok(Done("Certificate revoked".to_owned()))
}

async fn remove(caller: Caller, api: State<Arc<Api>>, id: PathArg<String>) -> AifwResult<Done> {
    ca::delete_certificate(caller, api, id).await?;
    Ok(Done("Certificate deleted".to_owned()))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/ca", get(show).merge(post(create)))
        .route("/api/v1/ca/cert.pem", get(ca::download_ca))
        .route("/api/v1/ca/crl", get(ca::download_crl))
        .route("/api/v1/ca/certs", get(list).merge(post(issue)))
        .route("/api/v1/ca/certs/{id}", get(show_one).merge(delete(remove)))
        .route("/api/v1/ca/certs/{id}/cert.pem", get(ca::download_certificate))
        .route("/api/v1/ca/certs/{id}/key.pem", get(ca::download_certificate_key))
        .route("/api/v1/ca/certs/{id}/revoke", post(revoke))
}
