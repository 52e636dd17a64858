//! Checks every operation against the credentials and the permission that the OpenAPI document states for it.

use crate::http_access::fixture::{Fixture, in_order, refusal};
use crate::support::operations::{Operation, operations};
use crate::support::site::Reply;
use api::{Permission, PermissionSet};
use serde_json::{Value, json};
use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};

/// Operations that need no credential, other than those for bootstrap.
const OPEN: [&str; 10] = [
    "GET /api/v1/auth/oauth",
    "GET /metrics",
    "GET /api/v1/health",
    "POST /api/v1/auth/login",
    "POST /api/v1/auth/totp/login",
    "POST /api/v1/auth/refresh",
    "POST /api/v1/auth/register",
    "POST /api/v1/cluster/admit",
    "GET /api/v1/auth/oauth/{provider}/authorize",
    "GET /api/v1/auth/oauth/{provider}/callback",
];

/// Operations that need a credential but no permission, because they concern only the caller.
const ANY_USER: [&str; 6] = [
    "GET /api/v1/auth/me",
    "POST /api/v1/auth/logout",
    "POST /api/v1/auth/ws-ticket",
    "POST /api/v1/auth/totp/setup",
    "POST /api/v1/auth/totp/verify",
    "POST /api/v1/auth/totp/disable",
];

/// Operations that a freshly started single node refuses even to an authorised caller, with status and message.
const REFUSED: [(&str, u16, &str); 38] = [
    ("POST /api/v1/cluster/restore/assignments", 400, "Tandem-Backup-Key"),
    ("PUT /api/v1/settings/ids-alerts", 403, "section ids needs"),
    ("POST /api/v1/auth/oauth/providers", 403, "section oauth needs"),
    ("PUT /api/v1/auth/oauth/providers/{id}", 403, "section oauth needs"),
    ("DELETE /api/v1/auth/oauth/providers/{id}", 403, "section oauth needs"),
    ("POST /api/v1/acme/account", 502, "no response from the CA"),
    ("POST /api/v1/acme/certs/{id}/publish", 409, "not been issued"),
    ("GET /api/v1/acme/certs/{id}/cert.pem", 409, "not been issued"),
    ("GET /api/v1/acme/certs/{id}/key.pem", 409, "not been issued"),
    ("POST /api/v1/acme/dns-providers/{id}/test", 502, "manual"),
    ("POST /api/v1/ai/analyze", 409, "ai.enabled"),
    ("GET /api/v1/settings/ai/models", 422, "ai.providers"),
    ("POST /api/v1/settings/ai/test", 422, "ai.providers"),
    ("POST /api/v1/ids/reload", 409, "nothing to reload"),
    ("POST /api/v1/reverse-proxy/start", 422, "proxy.address"),
    ("POST /api/v1/reverse-proxy/restart", 409, "nothing to restart"),
    ("POST /api/v1/ca", 409, "exists already"),
    ("POST /api/v1/notify/smtp/test", 422, "mail.host"),
    ("GET /api/v1/backup/s3/list", 422, "s3_backup.bucket"),
    ("POST /api/v1/backup/s3/test", 422, "s3_backup.bucket"),
    ("POST /api/v1/backup/s3/run", 422, "s3_backup.bucket"),
    ("POST /api/v1/backup/s3/import", 422, "s3_backup.bucket"),
    ("POST /api/v1/radius/test", 409, "server"),
    ("POST /api/v1/auth/radius/test", 409, "server"),
    ("POST /api/v1/services/{name}/restart", 409, "nothing to restart"),
    ("GET /api/v1/dns/stream", 400, "WebSocket"),
    ("POST /api/v1/ddns/records/{id}/update", 409, "is disabled"),
    ("PUT /api/v1/dhcp/ha/config", 409, "all cluster members"),
    ("POST /api/v1/auth/api-keys", 403, "requires a login access token"),
    ("POST /api/v1/system/config/commit", 409, "nothing to commit"),
    ("POST /api/v1/groups/{name}/failover", 409, ""),
    ("PUT /api/v1/groups/{name}/hold", 409, "has a quorum"),
    ("DELETE /api/v1/groups/{name}/hold", 409, "has no hold"),
    ("POST /api/v1/cluster/leader", 409, "no other voting member"),
    ("PUT /api/v1/cluster/acknowledgements/{id}", 404, "current problem 1"),
    ("DELETE /api/v1/cluster/acknowledgements/{id}", 404, "acknowledgement 1"),
    ("DELETE /api/v1/cluster/members/{id}", 409, ""),
    ("GET /api/v1/ws", 400, "WebSocket"),
];

const FORBIDDEN: (u16, &str, &str) = (403, "forbidden", "Admin role required");

#[track_caller]
pub(crate) fn assert_unauthorized(reply: &Reply, row: &str) {
    let want = (401, "unauthorized", "Could not validate credentials");
    assert_eq!(refusal(reply), want, "{row}");
    assert_eq!(reply.headers["www-authenticate"], "Bearer", "{row}");
}

/// Creates one API key per permission, with the permission set that `allowed` returns for it.
async fn keys(
    node: &Fixture,
    allowed: impl Fn(Permission) -> PermissionSet,
) -> BTreeMap<Permission, String> {
    let needed: BTreeSet<_> = in_order().iter().filter_map(Operation::needs).collect();
    let mut keys = BTreeMap::new();
    for needs in needed {
        let key = json!({ "name": needs.as_str(), "permissions": allowed(needs).names() });
        let admin = [("authorization", node.admin.as_str())];
        let created = node.send("POST", "/api/v1/auth/api-keys", &admin, &key).await;
        keys.insert(needs, format!("ApiKey {}", created.body["data"]["key"].as_str().unwrap()));
    }
    keys
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_is_refused_without_its_credential_and_permission() {
    let node = Fixture::start().await;
    let others = |needs| PermissionSet::all().iter().filter(|p| *p != needs).collect();
    let keys = keys(&node, others).await;
    let before = node.snapshot();
    for operation in operations() {
        let (row, path) = (operation.name(), node.path(&operation));
        let call = async |method: &str, authorization: &str| {
            node.send(method, &path, &[("authorization", authorization)], &Value::Null).await
        };
        let method = operation.method.as_str();
        let key = operation.needs().map(|needs| keys[&needs].as_str());
        let (anonymous, forged, narrow, patch) = tokio::join!(
            call(method, ""),
            call(method, "Bearer a.b.c"),
            call(method, key.unwrap_or_default()),
            call("PATCH", "")
        );
        let schemes: Vec<_> = operation.credentials().map(|(name, _)| name).collect();
        match schemes.as_slice() {
            [] => {
                assert!(OPEN.contains(&row.as_str()), "{row} is open and not listed");
                assert_ne!(anonymous.status, 403, "{row}");
            }
            // These dialects refuse in their own error format.
            ["purenas_key"] => {
                for reply in [&anonymous, &forged] {
                    let want = (200, &json!({ "error": "Invalid API key" }));
                    assert_eq!((reply.status, &reply.body), want, "{row}");
                }
            }
            ["freeradius_token"] => {
                for reply in [&anonymous, &forged] {
                    let want = (403, &json!({ "detail": "Token authentication failed" }));
                    assert_eq!((reply.status, &reply.body), want, "{row}");
                }
            }
            ["bootstrap"] => assert_eq!(refusal(&anonymous).1, "already_initialised", "{row}"),
            _ => {
                assert_unauthorized(&anonymous, &row);
                assert_unauthorized(&forged, &row);
                let is_for_users = schemes != ["local"];
                assert_eq!(schemes.contains(&"api_key"), is_for_users, "{row}");
                let any = is_for_users && key.is_none();
                assert_eq!(any, ANY_USER.contains(&row.as_str()), "{row} needs a permission");
            }
        }
        if let Some(needs) = operation.needs() {
            assert_eq!(refusal(&narrow), FORBIDDEN, "{row}");
            assert_eq!(narrow.body["permission"], needs.as_str(), "{row}");
        }
        let allowed = patch.headers["allow"].to_str().unwrap();
        assert_eq!((patch.status, refusal(&patch).1), (405, "method_not_allowed"), "{row}");
        assert!(allowed.contains(method), "{row}: {allowed}");
    }
    node.assert_unchanged(&before);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_works_with_only_its_permission_and_operators_only_read() {
    let mut node = Fixture::start().await;
    let admin = [("authorization", node.admin.as_str())];
    let roles = node.send("GET", "/api/v1/auth/roles", &admin, &Value::Null).await.body;
    let roles = roles["data"]["roles"].as_array().unwrap();
    let operator = roles.iter().find(|role| role["id"] == "operator").unwrap();
    let operator = operator["permissions"].as_array().unwrap();
    let keys = keys(&node, |needs| [needs].into_iter().collect()).await;
    for operation in in_order() {
        let (row, needs) = (operation.name(), operation.needs().unwrap());
        let is_operators = operator.contains(&json!(needs.as_str()));
        // These files contain private keys.
        let has_keys =
            (row.contains("/vpn/") && row.ends_with("/config")) || row.ends_with("/key.pem");
        let reads = operation.method == "GET" && !has_keys;
        assert_eq!(is_operators, reads, "{row}");
        let done = node.perform(&operation, &keys[&needs], &[]).await;
        if operation.is_declined() {
            assert_eq!((done.status, refusal(&done).1), (501, "not_provided"), "{row}");
        } else if operation.needs_root() {
            assert!(
                done.status == 409 && refusal(&done).2.contains("cannot manage its host"),
                "{row}: {}",
                done.body
            );
        } else if row.ends_with("/reverse-proxy/validate") && !services::PROXY.is_installed() {
            assert!(done.status == 503 && refusal(&done).2.contains("traefik"), "{}", done.body);
        } else if let Some((_, status, why)) = REFUSED.iter().find(|(name, ..)| *name == row) {
            let (got, _, message) = refusal(&done);
            assert!(got == *status && message.contains(why), "{row}: {}", done.body);
        } else {
            assert_matches!(done.status, 200 | 201, "{row}: {}", done.body);
        }
    }
}
