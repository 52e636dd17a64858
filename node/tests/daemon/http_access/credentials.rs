//! Login responses, and the scope of each kind of credential.

use crate::http_access::fixture::Fixture;
use crate::http_access::permissions::assert_unauthorized;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn each_credential_works_only_in_its_own_scheme_and_scope() {
    let node = Fixture::start().await;
    a_login_has_no_envelope_and_its_token_works_until_logout(&node).await;
    a_credential_in_the_wrong_scheme_is_rejected(&node).await;
    a_ticket_is_for_one_stream(&node).await;
}

async fn a_login_has_no_envelope_and_its_token_works_until_logout(node: &Fixture) {
    let login = json!({ "username": "admin", "password": "tandem-dev" });
    let reply = node.send("POST", "/api/v1/auth/login", &[], &login).await;
    assert_eq!(reply.headers["cache-control"], "no-store");
    let body = reply.body;
    let pair = json!({
        "access_token": body["access_token"], "access_expires_at": body["access_expires_at"],
        "refresh_token": body["refresh_token"], "refresh_expires_at": body["refresh_expires_at"],
        "token_type": "bearer",
    });
    let mut want = pair.clone();
    want["tokens"] = pair;
    want["expires_in"] = body["expires_in"].clone();
    want["role"] = json!("admin");
    (want["totp_required"], want["totp_setup_required"]) = (json!(false), json!(false));
    assert_eq!(body, want);
    let seconds = |field: &str| body[field].as_u64().unwrap();
    // Some time passes while the login is committed.
    assert!((3570..=3600).contains(&seconds("expires_in")), "{body}");
    assert_eq!(seconds("refresh_expires_at") - seconds("access_expires_at"), 30 * 86_400 - 3600);

    let token = format!("Bearer {}", body["access_token"].as_str().unwrap());
    let token = [("authorization", token.as_str())];
    let me = node.send("GET", "/api/v1/auth/me", &token, &Value::Null).await.body;
    assert_eq!(
        (&me["data"]["role_id"], &me["data"]["credential"]),
        (&json!("admin"), &json!("token"))
    );
    let out = node.send("POST", "/api/v1/auth/logout", &token, &Value::Null).await.body;
    assert_eq!(out, json!({ "status": "ok", "data": {}, "message": "Logged out" }));
    let me = node.send("GET", "/api/v1/auth/me", &token, &Value::Null).await;
    assert_unauthorized(&me, "after the logout");
}

async fn a_credential_in_the_wrong_scheme_is_rejected(node: &Fixture) {
    let admin = [("authorization", node.admin.as_str())];
    let key = json!({ "name": "k", "permissions": ["cluster:read"] });
    let key = node.send("POST", "/api/v1/auth/api-keys", &admin, &key).await;
    let key = key.body["data"]["key"].as_str().unwrap();
    let token = node.admin.strip_prefix("Bearer ").unwrap();
    for (value, status) in [
        (format!("bearer {token}"), 200),
        (format!("apikey {key}"), 200),
        (format!("ApiKey {key}x"), 401),
        (format!("ApiKey {token}"), 401),
        (format!("Bearer {key}"), 401),
        (format!("Basic {token}"), 401),
        (token.to_owned(), 401),
        ("Bearer ".to_owned(), 401),
        (format!("Bearer {token}x"), 401),
    ] {
        let headers = [("authorization", value.as_str())];
        let reply = node.send("GET", "/api/v1/groups", &headers, &Value::Null).await;
        assert_eq!(reply.status, status, "{value}");
    }
}

/// A ticket is rejected on an ordinary endpoint, and is not used up by that.
async fn a_ticket_is_for_one_stream(node: &Fixture) {
    let admin = [("authorization", node.admin.as_str())];
    let ticket = node.send("POST", "/api/v1/auth/ws-ticket", &admin, &Value::Null).await.body;
    let ticket = ticket["ticket"].as_str().unwrap();
    let call = async |path: &str| {
        let path = format!("/api/v1/{path}ticket={ticket}");
        node.send("GET", &path, &[], &Value::Null).await
    };
    assert_unauthorized(&call("groups?").await, "a ticket at a list");
    assert_eq!(call("events/subscribers?type=pppoe&").await.status, 200);
    assert_unauthorized(&call("events/subscribers?type=pppoe&").await, "a spent ticket");
}
