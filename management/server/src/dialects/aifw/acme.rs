//! The ACME page.

use super::forms::{Form, extract, text};
use super::rows::{Node, Style, Table, copied, name_of, number, plain_name, shown, time_of};
use super::{AifwResult, Bare, Json, bad_request, read, time};
use crate::http::extract::{ApiResult, Body, NoQuery, PathArg};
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
    row: |one| {
        let status = &one["status"];
        let days = status["expires_at"].as_i64().map(|end| {
            end.saturating_sub_unsigned(context::clock::wall().as_secs()).div_euclid(86_400)
        });
        let row = json!({
            "dns_provider_id": number(&one["dns_provider"]), "status": status["state"], "issued_at": time_of(&status["issued_at"]),
            "expires_at": time_of(&status["expires_at"]), "days_until_expiry": days, "has_cert": days.is_some(),
            "last_renew_attempt": time_of(&status["attempted_at"]), "last_renew_error": status["error"],
        });
        shown(one, &CERTIFICATE, row)
    },
    object: |form, current, state| {
        let mut object = copied(form, &CERTIFICATE, current);
        if object["id"].is_null() {
            object["id"] = json!(plain_name(&text(form, "common_name").replace('*', "wildcard")));
        }
        if let Some(id) = form.get("dns_provider_id").and_then(Value::as_u64) {
            object["dns_provider"] = json!(name_of(&acme::PROVIDERS, state, &id.to_string())?);
        }
        Ok(object)
    },
};

static PROVIDERS: Table = Table {
    kind: &acme::PROVIDERS,
    style: Style::Numbered,
    row: |one| {
        let (is_route53, has_secret) = (one["kind"] == "route53", !one["secret"].is_null());
        let row = json!({ "name": one["id"], "has_token": has_secret, "has_secret": is_route53 && has_secret, "extra": shown(one, &EXTRA, json!({})) });
        shown(one, &["kind", "zone"], row)
    },
    object: |form, current, _| {
        let extra = form.get("extra").and_then(Value::as_object).cloned().unwrap_or_default();
        let mut object = copied(&extra, &EXTRA, copied(form, &["kind", "zone"], current));
        object["id"] = json!(plain_name(&text(form, "name")));
        let secrets: &[_] = if object["kind"] == "route53" {
            &[("api_token", "key_name"), ("aws_secret_key", "secret")]
        } else {
            &[("api_token", "secret")]
        };
        for (theirs, ours) in
            secrets.iter().filter(|(theirs, _)| form.get(*theirs).is_some_and(Value::is_string))
        {
            object[ours] = json!(Some(text(form, theirs)).filter(|text| !text.is_empty()));
        }
        Ok(object)
    },
};

static TARGETS: Table = Table {
    kind: &acme::TARGETS,
    style: Style::Numbered,
    row: |one| {
        let file = |extension| {
            format!("certificates/{}.{extension}", one["id"].as_str().unwrap_or_default())
        };
        let (kind, config) = match one["kind"].as_str() {
            Some("file") => ("file", json!({ "cert_path": file("crt"), "key_path": file("key") })),
            Some("webhook") => ("webhook", shown(one, &["url", "auth_header"], json!({}))),
            _ => ("local-tls-store", json!({})),
        };
        json!({ "cert_id": number(&one["certificate"]), "kind": kind, "config": config, "last_run_at": null, "last_run_ok": false, "last_run_error": null })
    },
    object: |form, current, _| {
        let config = form.get("config").and_then(Value::as_object).cloned().unwrap_or_default();
        if ["cert_path", "key_path"].iter().any(|key| text(&config, key).starts_with('/')) {
            return Err(bad_request(
                "The files are written to certificates/ in each node's data directory; leave the configuration empty",
            ));
        }
        let mut object = copied(
            &config,
            &["url", "auth_header"],
            copied(form, &["kind", "certificate"], current),
        );
        if object["kind"] == "local-tls-store" {
            object["kind"] = json!("api");
        }
        Ok(object)
    },
};

fn account_form(account: &AcmeAccount) -> Bare<Value> {
    let mut form = json!(account);
    form["id"] = json!((!account.contact_email.is_empty()).then_some(1));
    Bare(form)
}

async fn account(api: Node) -> AifwResult<Bare<Value>> {
    Ok(account_form(&acme::show_acme_account(api, read(NoQuery {})).await?.0))
}

async fn register(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Bare<Value>> {
    Ok(account_form(
        &acme::register_acme_account(
            caller,
            api,
            Body(extract(form, &["contact_email", "directory_url"])?),
        )
        .await?
        .0,
    ))
}

async fn certificate(api: &Node, id: PathArg<String>) -> AifwResult<PathArg<String>> {
    Ok(PathArg(CERTIFICATES.find(api, &id.0).await?.0))
}

/// Reports an action's outcome, which is 200 even for a failure.
fn outcome(
    result: ApiResult<AcmeStatus>,
    problem: fn(AcmeStatus) -> Option<String>,
) -> Bare<Value> {
    let expires_at = result.as_ref().ok().and_then(|status| status.0.expires_at).map(time);
    let problem = result.map_or_else(|error| Some(error.to_string()), |status| problem(status.0));
    Bare(
        json!({ "ok": problem.is_none(), "message": problem.as_deref().unwrap_or("Done"), "expires_at": expires_at }),
    )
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
    Ok(acme::acme_certificate_pem(api.clone(), certificate(&api, id).await?, read(NoQuery {}))
        .await?)
}

async fn key(caller: Caller, api: Node, id: PathArg<String>) -> AifwResult<Response> {
    Ok(acme::acme_key_pem(caller, api.clone(), certificate(&api, id).await?, read(NoQuery {}))
        .await?)
}

async fn targets(api: Node, id: PathArg<String>) -> AifwResult<Bare<Vec<Value>>> {
    let (name, certificate) = CERTIFICATES.find(&api, &id.0).await?;
    let row = |target: &Value| {
        let (mut row, status) = (TARGETS.row_of(target), &certificate["status"]);
        let delivery = &status["webhooks"][target["id"].as_str().unwrap_or_default()];
        let at = time_of(if target["kind"] == "webhook" {
            &delivery["at"]
        } else {
            &status["issued_at"]
        });
        (row["last_run_ok"], row["last_run_at"], row["last_run_error"]) = (
            json!(at.is_some() && delivery["error"].is_null()),
            json!(at),
            delivery["error"].clone(),
        );
        row
    };
    Ok(Bare(
        acme::list_certificate_targets(api, PathArg(name), read(NoQuery {}))
            .await?
            .0
            .items
            .iter()
            .map(row)
            .collect(),
    ))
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
    // While the proxy uses the certificate it stays, and so must its targets.
    if settings.config.proxy.tls_certs.values().all(|one| one.acme.as_ref() != Some(&name)) {
        for (target, _) in
            settings.config.acme.targets.iter().filter(|(_, target)| target.certificate == name)
        {
            TARGETS.remove(&api, &caller, target).await?;
        }
    }
    CERTIFICATES.remove(&api, &caller, &name).await
}

/// Lists the providers, and the server of the DHCP page, which dynamic DNS records can use too.
async fn providers(api: Node) -> AifwResult<Bare<Vec<Value>>> {
    let (mut rows, settings) =
        (PROVIDERS.rows(&api).await?, running(&*api.read(ReadLevel::default()).await?));
    let ddns = Some(&settings.config.ddns).filter(|ddns| !ddns.dns_server.is_empty());
    rows.extend(ddns.map(|ddns| {
        json!({ "id": DDNS_SERVER, "name": "RFC 2136", "kind": "rfc2136", "zone": ddns.forward_zone, "has_token": true, "has_secret": false, "extra": {} })
    }));
    Ok(Bare(rows))
}

async fn test(caller: Caller, api: Node, id: PathArg<String>) -> AifwResult<Bare<Value>> {
    let name = PathArg(PROVIDERS.find(&api, &id.0).await?.0);
    let error =
        acme::test_dns_provider(caller, api, name).await.err().map(|error| error.to_string());
    Ok(Bare(
        json!({ "ok": error.is_none(), "message": error.as_deref().unwrap_or("A TXT record was created and deleted") }),
    ))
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
