//! The ACME page.

use super::forms::{Form, extract, text};
use super::rows::{Node, Style, Table, copied, name_of, number, plain_name, shown, time_of};
use super::rules::non_empty;
use super::{AifwResult, Bare, Json, bad_request, read, time};
use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::acme;
use api::ReadLevel;
use api::types::acme::{AcmeAccount, AcmeState, AcmeStatus};
use axum::Router;
use axum::response::Response;
use context::settings::running;
use management::auth::caller::Caller;
use serde_json::{Value, json};

/// The provider ID of the server in the section `ddns`.
pub(super) const DDNS_SERVER: u64 = 1;
const CERTIFICATE: [&str; 5] =
    ["common_name", "sans", "challenge_type", "auto_renew", "renew_days_before_expiry"];
/// The settings of a provider that the UI keeps in `extra`.
const EXTRA: [&str; 5] = ["zone_id", "server", "key_name", "tsig_algorithm", "propagation_s"];

static CERTIFICATES: Table = Table {
    kind: &acme::CERTIFICATES,
    style: Style::Numbered,
    row: certificate_row,
    object: certificate_object,
};

fn certificate_row(one: &Value) -> Value {
    let status = &one["status"];
    let days = status["expires_at"].as_i64().map(|end| {
        end.saturating_sub_unsigned(context::clock::wall().as_secs()).div_euclid(86_400)
    });
    let row = json!({
        "dns_provider_id": number(&one["dns_provider"]),
        "status": status["state"],
        "issued_at": time_of(&status["issued_at"]),
        "expires_at": time_of(&status["expires_at"]),
        "days_until_expiry": days,
        "has_cert": days.is_some(),
        "last_renew_attempt": time_of(&status["attempted_at"]),
        "last_renew_error": status["error"],
    });
    shown(one, &CERTIFICATE, row)
}

fn certificate_object(form: &Form, current: Value, state: &raft_store::State) -> AifwResult<Value> {
    let mut object = copied(form, &CERTIFICATE, current);
    // A new certificate is named after its common name.
    if object["id"].is_null() {
        object["id"] = json!(plain_name(&text(form, "common_name").replace('*', "wildcard")));
    }
    if let Some(id) = form.get("dns_provider_id").and_then(Value::as_u64) {
        object["dns_provider"] = json!(name_of(&acme::PROVIDERS, state, &id.to_string())?);
    }
    Ok(object)
}

static PROVIDERS: Table = Table {
    kind: &acme::PROVIDERS,
    style: Style::Numbered,
    row: provider_row,
    object: provider_object,
};

fn provider_row(one: &Value) -> Value {
    let is_route53 = one["kind"] == "route53";
    let has_secret = !one["secret"].is_null();
    let row = json!({
        "name": one["id"],
        "has_token": has_secret,
        "has_secret": is_route53 && has_secret,
        "extra": shown(one, &EXTRA, json!({})),
    });
    shown(one, &["kind", "zone"], row)
}

fn provider_object(form: &Form, current: Value, _: &raft_store::State) -> AifwResult<Value> {
    let extra = form.get("extra").and_then(Value::as_object).cloned().unwrap_or_default();
    let object = copied(form, &["kind", "zone"], current);
    let mut object = copied(&extra, &EXTRA, object);
    object["id"] = json!(plain_name(&text(form, "name")));
    let secrets: &[_] = if object["kind"] == "route53" {
        &[("api_token", "key_name"), ("aws_secret_key", "secret")]
    } else {
        &[("api_token", "secret")]
    };
    for &(theirs, ours) in secrets {
        // An omitted or `null` secret keeps its value, and an empty one is removed.
        if form.get(theirs).is_some_and(Value::is_string) {
            object[ours] = json!(non_empty(text(form, theirs)));
        }
    }
    Ok(object)
}

static TARGETS: Table =
    Table { kind: &acme::TARGETS, style: Style::Numbered, row: target_row, object: target_object };

fn target_row(one: &Value) -> Value {
    let (kind, config) = match one["kind"].as_str() {
        Some("file") => {
            let name = one["id"].as_str().unwrap_or_default();
            let paths = json!({
                "cert_path": format!("certificates/{name}.crt"),
                "key_path": format!("certificates/{name}.key"),
            });
            ("file", paths)
        }
        Some("webhook") => ("webhook", shown(one, &["url", "auth_header"], json!({}))),
        _ => ("local-tls-store", json!({})),
    };
    json!({
        "cert_id": number(&one["certificate"]), "kind": kind, "config": config,
        "last_run_at": null, "last_run_ok": false, "last_run_error": null,
    })
}

fn target_object(form: &Form, current: Value, _: &raft_store::State) -> AifwResult<Value> {
    let config = form.get("config").and_then(Value::as_object).cloned().unwrap_or_default();
    if ["cert_path", "key_path"].iter().any(|key| text(&config, key).starts_with('/')) {
        return Err(bad_request(
            "The files are written to certificates/ in each node's data directory; leave the configuration empty",
        ));
    }
    let object = copied(form, &["kind", "certificate"], current);
    let mut object = copied(&config, &["url", "auth_header"], object);
    if object["kind"] == "local-tls-store" {
        object["kind"] = json!("api");
    }
    Ok(object)
}

fn account_form(account: &AcmeAccount) -> Bare<Value> {
    let mut form = json!(account);
    form["id"] = if account.contact_email.is_empty() { Value::Null } else { json!(1) };
    Bare(form)
}

async fn account(api: Node) -> AifwResult<Bare<Value>> {
    Ok(account_form(&acme::show_acme_account(api, read(NoQuery {})).await?.0))
}

async fn register(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Bare<Value>> {
    let request = Body(extract(form, &["contact_email", "directory_url"])?);
    let account = acme::register_acme_account(caller, api, request).await?.0;
    Ok(account_form(&account))
}

/// Returns the name of the certificate that an ID from the UI stands for.
async fn certificate(api: &Node, id: PathArg<String>) -> AifwResult<PathArg<String>> {
    Ok(PathArg(CERTIFICATES.find(api, &id.0).await?.0))
}

/// Reports an action's outcome, which is 200 even for a failure.
fn outcome(
    result: ApiResult<AcmeStatus>,
    problem: fn(AcmeStatus) -> Option<String>,
) -> Bare<Value> {
    let (expires_at, problem) = match result {
        Ok(Enveloped(status, _)) => (status.expires_at.map(time), problem(status)),
        Err(error) => (None, Some(error.to_string())),
    };
    let message = problem.as_deref().unwrap_or("Done");
    Bare(json!({ "ok": problem.is_none(), "message": message, "expires_at": expires_at }))
}

async fn renew(caller: Caller, api: Node, id: PathArg<String>) -> AifwResult<Bare<Value>> {
    let name = certificate(&api, id).await?;
    Ok(outcome(acme::renew_acme_certificate(caller, api, name).await, |status| {
        if status.state == AcmeState::Renewing {
            Some("The order is still running; reload the page in a minute".to_owned())
        } else {
            status.error
        }
    }))
}

async fn publish(caller: Caller, api: Node, id: PathArg<String>) -> AifwResult<Bare<Value>> {
    let name = certificate(&api, id).await?;
    Ok(outcome(acme::publish_acme_certificate(caller, api, name).await, |status| {
        status.webhooks.into_values().find_map(|delivery| delivery.error)
    }))
}

async fn chain(api: Node, id: PathArg<String>) -> AifwResult<Response> {
    let name = certificate(&api, id).await?;
    Ok(acme::acme_certificate_pem(api, name, read(NoQuery {})).await?)
}

async fn key(caller: Caller, api: Node, id: PathArg<String>) -> AifwResult<Response> {
    let name = certificate(&api, id).await?;
    Ok(acme::acme_key_pem(caller, api, name, read(NoQuery {})).await?)
}

/// Returns a target's row with the outcome of its last delivery, which the certificate's `status` has.
fn target_with_last_run(target: &Value, status: &Value) -> Value {
    let delivery = &status["webhooks"][target["id"].as_str().unwrap_or_default()];
    // Only webhooks have a record of their delivery.
    let at = if target["kind"] == "webhook" {
        time_of(&delivery["at"])
    } else {
        time_of(&status["issued_at"])
    };
    let mut row = TARGETS.row_of(target);
    row["last_run_ok"] = json!(at.is_some() && delivery["error"].is_null());
    row["last_run_at"] = json!(at);
    row["last_run_error"] = delivery["error"].clone();
    row
}

async fn targets(api: Node, id: PathArg<String>) -> AifwResult<Bare<Vec<Value>>> {
    let (name, certificate) = CERTIFICATES.find(&api, &id.0).await?;
    let list = acme::list_certificate_targets(api, PathArg(name), read(NoQuery {})).await?.0;
    let status = &certificate["status"];
    Ok(Bare(list.items.iter().map(|target| target_with_last_run(target, status)).collect()))
}

async fn add_target(
    caller: Caller,
    api: Node,
    id: PathArg<String>,
    Json(mut form): Json<Form>,
) -> AifwResult<Response> {
    form.insert("certificate".to_owned(), json!(certificate(&api, id).await?.0));
    TARGETS.save(&api, &caller, None, &form).await
}

/// Deletes a certificate and its targets.
async fn remove(caller: Caller, api: Node, id: PathArg<String>) -> AifwResult<Response> {
    let name = certificate(&api, id).await?.0;
    let settings = running(&*api.read(ReadLevel::default()).await?);
    // A certificate that the proxy uses cannot be deleted, so its targets must stay too.
    let is_used =
        settings.config.proxy.tls_certs.values().any(|one| one.acme.as_ref() == Some(&name));
    if !is_used {
        for (target_name, target) in &settings.config.acme.targets {
            if target.certificate == name {
                TARGETS.remove(&api, &caller, target_name).await?;
            }
        }
    }
    CERTIFICATES.remove(&api, &caller, &name).await
}

/// Lists the providers, and the server of the DHCP page, which dynamic DNS records can use too.
async fn providers(api: Node) -> AifwResult<Bare<Vec<Value>>> {
    let mut rows = PROVIDERS.rows(&api).await?;
    let settings = running(&*api.read(ReadLevel::default()).await?);
    let ddns = &settings.config.ddns;
    if !ddns.dns_server.is_empty() {
        rows.push(json!({
            "id": DDNS_SERVER, "name": "RFC 2136", "kind": "rfc2136", "zone": ddns.forward_zone,
            "has_token": true, "has_secret": false, "extra": {},
        }));
    }
    Ok(Bare(rows))
}

async fn test(caller: Caller, api: Node, id: PathArg<String>) -> AifwResult<Bare<Value>> {
    let name = PathArg(PROVIDERS.find(&api, &id.0).await?.0);
    let error =
        acme::test_dns_provider(caller, api, name).await.err().map(|error| error.to_string());
    let message = error.as_deref().unwrap_or("A TXT record was created and deleted");
    Ok(Bare(json!({ "ok": error.is_none(), "message": message })))
}

pub(super) fn routes() -> Router<App> {
    let actions = Router::new()
        .route("/api/v1/acme/account", get(account).merge(put(register)).merge(post(register)))
        .route("/api/v1/acme/certs/{id}", delete(remove))
        .route("/api/v1/acme/certs/{id}/renew", post(renew))
        .route("/api/v1/acme/certs/{id}/publish", post(publish))
        .route("/api/v1/acme/certs/{id}/cert.pem", get(chain))
        .route("/api/v1/acme/certs/{id}/key.pem", get(key))
        .route("/api/v1/acme/certs/{id}/targets", get(targets).merge(post(add_target)))
        .route("/api/v1/acme/dns-providers", get(providers))
        .route("/api/v1/acme/dns-providers/{id}/test", post(test));
    let tables = [
        CERTIFICATES.edit_routes(),
        CERTIFICATES.list_route(),
        PROVIDERS.edit_routes(),
        PROVIDERS.delete_route(),
        TARGETS.routes(),
    ];
    tables.into_iter().fold(actions, Router::merge)
}
