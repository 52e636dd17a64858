//! Invalid requests get a precise error and change nothing.

use crate::http_access::fixture::{Fixture, NOWHERE, refusal};
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_request_is_explained_and_changes_nothing() {
    let node = Fixture::start().await;
    let before = node.snapshot();
    bodies_and_queries(&node).await;
    versions(&node).await;
    node.assert_unchanged(&before);
    webhooks(&node).await;
}

async fn bodies_and_queries(node: &Fixture) {
    let deep = format!("{}1{}", "[".repeat(500), "]".repeat(500));
    let deep = format!(r#"{{"name":"x","permissions":{deep}}}"#);
    let rows: &[(&str, &str, &str, u16, &str)] = &[
        ("POST", "users", r#"{"username":"x","pass":"y"}"#, 422, "unknown field"),
        ("POST", "users", r#"{"username":1}"#, 422, "username: "),
        ("POST", "roles", r#"{"name":"x","permissions":["a:b"]}"#, 422, "permissions[0]: "),
        ("POST", "roles", r#"{"name":"x","permissions":"all"}"#, 422, "permissions: "),
        ("POST", "roles", &deep, 422, "permissions[0]"),
        ("POST", "api-keys", r#"{"name":"x","expires_at":"soon"}"#, 422, "expires_at: "),
        (
            "POST",
            "api-keys",
            r#"{"name":"a\tb","permissions":[]}"#,
            422,
            "name: must not contain control",
        ),
        ("POST", "api-keys", r#"{"name":"x"}"#, 422, "missing field `permissions`"),
        ("POST", "api-keys", r#"{"permissions":[]}"#, 422, "missing field `name`"),
        ("PUT", "settings", r#"{"max_login_attempts":0}"#, 422, "max_login_attempts: "),
        ("PUT", "settings", r#"{"lock":1}"#, 422, "unknown field"),
        ("PUT", "users/nobody", "{}", 404, "user nobody not found"),
        ("DELETE", "roles/none", "", 404, "role none not found"),
        ("DELETE", "api-keys/none", "", 404, "API key none not found"),
        ("GET", "audit?limit=0", "", 400, "limit must be 1 to 1000"),
        ("GET", "audit?limit=1001", "", 400, "limit must be"),
        ("GET", "audit?offset=1", "", 400, "unknown field"),
        ("POST", "totp/verify", r#"{"code":123456}"#, 422, "code: "),
        ("POST", "login", r#"{"username":"x"}"#, 422, "missing field `password`"),
    ];
    for (method, path, body, status, part) in rows {
        let url = format!("{}/api/v1/auth/{path}", node.site.url);
        let request = node.site.http.request(method.parse().unwrap(), url);
        let request =
            request.header(AUTHORIZATION, &node.admin).header(CONTENT_TYPE, "application/json");
        let reply = request.body((*body).to_owned()).send().await.unwrap();
        let got = reply.status().as_u16();
        let reply: Value = reply.json().await.unwrap();
        let text = reply["message"].as_str().unwrap();
        assert!(got == *status && text.contains(part), "{method} {path} {body}: {got} {text}");
    }
}

async fn versions(node: &Fixture) {
    for value in ["\"x\"", "\"7\", \"8\"", "-7", "99999999999999999999", " "] {
        for (method, path, body) in [
            ("PUT", "auth/users/admin", json!({})),
            ("DELETE", "auth/users/admin", Value::Null),
            ("PUT", "auth/settings", json!({})),
        ] {
            let headers = [("authorization", node.admin.as_str()), ("if-match", value)];
            let reply = node.send(method, &format!("/api/v1/{path}"), &headers, &body).await;
            let (status, code, _) = refusal(&reply);
            assert_eq!((status, code), (400, "bad_request"), "{method} {path} {value:?}");
        }
    }
    // A simulated node would refuse the hostname change with 409, but the version is checked first.
    let headers = [("authorization", node.admin.as_str()), ("if-match", "1")];
    let names = json!({ "hostname": "rack8", "name": "x" });
    let refused = node.send("PUT", "/api/v1/system/general", &headers, &names).await;
    assert_eq!(refusal(&refused).1, "precondition_failed");
}

/// All invalid fields are reported at once, and no valid ones.
async fn webhooks(node: &Fixture) {
    let long = format!("{NOWHERE}{}", "x".repeat(2048));
    let rows: [(Value, &[&str]); 8] = [
        (json!({"url": NOWHERE, "events": ["session.up"]}), &[]),
        (json!({"url": "http://127.0.0.1:1", "events": ["session.down"]}), &[]),
        (json!({"url": "ftp://127.0.0.1:1", "events": []}), &["url", "events"]),
        (json!({"url": "https://u:p@127.0.0.1:1", "events": ["session.up"]}), &["url"]),
        (
            json!({"url": "nowhere", "events": ["session.up"], "secret": "short"}),
            &["url", "secret"],
        ),
        (json!({"url": long, "events": ["session.up"]}), &["url"]),
        (json!({"url": NOWHERE, "events": ["session.gone"]}), &["events[0]"]),
        (json!({"url": NOWHERE, "events": ["session.up"], "x": 1}), &["x"]),
    ];
    for (body, want) in rows {
        let admin = [("authorization", node.admin.as_str())];
        let reply = node.send("POST", "/api/v1/webhooks", &admin, &body).await;
        let errors = reply.body["errors"].as_array().into_iter().flatten();
        let paths: Vec<_> = errors.map(|error| error["path"].as_str().unwrap()).collect();
        let status = if want.is_empty() { 200 } else { 422 };
        assert_eq!((reply.status, paths.as_slice()), (status, want), "{body}");
    }
}
