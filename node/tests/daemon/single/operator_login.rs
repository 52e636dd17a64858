//! Operators' login by RADIUS, with a server that ignores the case of names.

use crate::support::site::{Reply, Site};
use model::Secret;
use radius::server::Received;
use radius::{Attributes, Code, attr};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use tokio::net::UdpSocket;

/// The password chooses the response: `bare` lacks the Service-Type, `ask` is challenged, and others name the group.
fn respond(request: &Received, secret: &Secret) -> (Code, Attributes) {
    let (password, mut reply) =
        (String::from_utf8(request.password(secret).unwrap()).unwrap(), Attributes::default());
    let (code, group) = match (&*password, request.packet.attributes.get(attr::STATE)) {
        ("ask", None) => (Code::AccessChallenge, ""),
        ("123", Some(b"asked")) | ("full" | "bare" | "", None) => (Code::AccessAccept, "full"),
        ("read" | "gold", None) => (Code::AccessAccept, &*password),
        _ => (Code::AccessReject, ""),
    };
    reply.push(attr::MIKROTIK_GROUP, &group.to_owned());
    reply.push(attr::STATE, &b"asked".to_vec());
    reply.push_some(attr::SERVICE_TYPE, (password != "bare").then_some(&6_u32));
    (code, reply)
}

/// Returns a node, and the number of requests that are not the health check's.
async fn site() -> (Site, Arc<AtomicUsize>) {
    let (socket, requests) =
        (UdpSocket::bind("127.0.0.1:0").await.unwrap(), Arc::new(AtomicUsize::new(0)));
    let server = json!({ "address": "127.0.0.1", "port": socket.local_addr().unwrap().port(), "secret": "shared" });
    let count = requests.clone();
    tokio::spawn(async move {
        let (secret, mut buffer) = (Secret::new("shared"), [0; 1500]);
        while let Ok((len, from)) = socket.recv_from(&mut buffer).await {
            let request = Received::open(&buffer[..len], &secret).unwrap();
            count.fetch_add(
                usize::from(request.packet.attributes.get(attr::CALLING_STATION_ID).is_some()),
                SeqCst,
            );
            // This password sends a push notification that nobody approves.
            if request.password(&secret).unwrap() == b"push" {
                continue;
            }
            let (code, reply) = respond(&request, &secret);
            socket.send_to(&request.answer(code, &reply, &secret).unwrap(), from).await.unwrap();
        }
    });
    let roles = [("full", "admin"), ("read", "viewer")].map(
        |(value, role)| json!({ "attribute": "mikrotik-group", "value": value, "role": role }),
    );
    let settings = json!({ "servers": { "a": server }, "roles": roles, "timeout_s": 20 });
    (Site::start(&[("operator_login", settings)]).await, requests)
}

async fn log_in(site: &Site, username: &str, password: &str) -> Reply {
    site.call("", "POST", "auth/login", &[], &json!({ "username": username, "password": password }))
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_operators_account_with_a_name_of_its_own_gets_in() {
    let (site, requests) = site().await;
    let admin = site.token("admin", "tandem-dev").await;
    let limit = async |attempts: u32| {
        site.call(&admin, "PUT", "auth/settings", &[], &json!({ "max_login_attempts": attempts }))
            .await
            .status
    };
    assert_eq!(limit(50).await, 200);
    for (name, password, role, is_asked) in [
        ("ann", "full", Some("admin"), true),
        ("ann", "read", Some("viewer"), true),
        ("bob", "gold", None, true),
        ("bob", "bare", None, true),
        ("bob", "wrong", None, true),
        ("bob", "", None, false),
        ("bob", "\0", None, false),
        ("ann", "radius:", None, true),
        ("ANN", "full", None, false),
        ("Ann@isp.net", "full", None, false),
        ("ann ", "full", None, false),
        ("admin", "full", None, false),
        ("Admin", "full", None, false),
    ] {
        let before = requests.load(SeqCst);
        let reply = log_in(&site, name, password).await;
        let got = (reply.status, reply.body["role"].as_str(), requests.load(SeqCst) > before);
        assert_eq!(got, (role.map_or(401, |_| 200), role, is_asked), "{name} {password}");
    }
    let users = site.client().await.users().await.unwrap().data.users;
    let of_radius = users.iter().filter(|user| user.auth_provider == "radius");
    assert_eq!(Vec::from_iter(of_radius.map(|user| &user.username)), ["ann"]);
    assert_eq!(limit(3).await, 200);
    let before = requests.load(SeqCst);
    assert_eq!((log_in(&site, "bob", "full").await.status, requests.load(SeqCst)), (429, before));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unapproved_push_counts_towards_the_lockout_but_a_dead_server_does_not() {
    let (site, _) = site().await;
    let admin = site.token("admin", "tandem-dev").await;
    let limit = json!({ "max_login_attempts": 3 });
    assert_eq!(site.call(&admin, "PUT", "auth/settings", &[], &limit).await.status, 200);
    let fail_three_times = async || {
        let logins = (0..3).map(|_| log_in(&site, "ann", "push"));
        for reply in futures::future::join_all(logins).await {
            assert_eq!(reply.status, 502);
        }
    };

    // After a short timeout, a silent server counts as dead.
    site.set(&[("operator_login.timeout_s", json!(2))]).await;
    fail_three_times().await;
    assert_eq!(log_in(&site, "ann", "full").await.status, 200);

    site.set(&[("operator_login.timeout_s", json!(21))]).await;
    fail_three_times().await;
    assert_eq!(log_in(&site, "ann", "full").await.status, 429);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_challenge_is_answered_in_one_or_two_steps_and_is_no_token() {
    let (site, _) = site().await;
    let challenge = log_in(&site, "ann", "ask").await.body["challenge"].take();
    for (body, status) in [
        (json!({ "challenge": challenge, "code": "124" }), 401),
        (json!({ "challenge": challenge, "code": "123" }), 200),
        (json!({ "username": "ann", "password": "ask", "code": "123" }), 200),
    ] {
        assert_eq!(
            site.call("", "POST", "auth/totp/login", &[], &body).await.status,
            status,
            "{body}"
        );
    }
    assert_eq!(
        site.call(challenge.as_str().unwrap(), "GET", "auth/me", &[], &Value::Null).await.status,
        401
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_challenge_counts_as_2fa_but_not_for_tokens_without_it() {
    let (site, _) = site().await;
    let users =
        async |token: &str| site.call(token, "GET", "auth/users", &[], &Value::Null).await.status;
    let (ann_without, bob) = (site.token("ann", "full").await, site.token("bob", "full").await);
    let login = json!({ "username": "ann", "password": "ask", "code": "123" });
    let ann =
        site.call("", "POST", "auth/totp/login", &[], &login).await.body["access_token"].take();
    let (ann, required) = (ann.as_str().unwrap(), json!({ "require_totp": true }));
    let listed = site.client().await.with_token(Secret::new(ann)).users().await.unwrap().data.users;
    let challenged = listed.iter().filter(|user| user.radius_challenge);
    assert_eq!(Vec::from_iter(challenged.map(|user| &user.username)), ["ann"]);
    assert_eq!(site.call(ann, "PUT", "auth/settings", &[], &required).await.status, 200);
    assert_eq!([users(ann).await, users(&ann_without).await, users(&bob).await], [200, 401, 403]);
    assert_eq!(users(&site.token("ann", "full").await).await, 403);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_without_a_role_ends_the_users_logins_and_suspends_its_keys() {
    let (site, _) = site().await;
    let users =
        async |token: &str| site.call(token, "GET", "auth/users", &[], &Value::Null).await.status;
    let token = site.token("ann", "full").await;
    let key = site.client().await.with_token(Secret::new(&*token));
    let request =
        serde_json::from_value(json!({ "name": "a", "permissions": ["users:read"] })).unwrap();
    let key = key.clone().with_token(key.create_api_key(&request).await.unwrap().data.key);
    assert_eq!((log_in(&site, "ann", "wrong").await.status, users(&token).await), (401, 200));
    assert_eq!((log_in(&site, "ann", "gold").await.status, users(&token).await), (401, 401));
    assert!(key.users().await.is_err());
    site.token("ann", "full").await;
    assert!(key.users().await.is_ok());
    let misspelled = json!([{ "attribute": "Mikrotik-Group", "value": "full", "role": "viewr" }]);
    site.set(&[("operator_login.roles", misspelled)]).await;
    assert_eq!(log_in(&site, "ann", "full").await.status, 401);
    assert!(key.users().await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_users_token_stays_invalid_when_the_name_returns() {
    let (site, _) = site().await;
    let (admin, password) = (site.token("admin", "tandem-dev").await, "A-long-local-passw0rd");
    let local = json!({ "username": "vic", "password": password, "role": "admin" });
    let mut removed = Vec::<String>::new();
    for is_local in [false, false, true, true, false] {
        if is_local {
            assert_eq!(site.call(&admin, "POST", "auth/users", &[], &local).await.status, 201);
        }
        let token = site.token("vic", if is_local { password } else { "read" }).await;
        for old in &removed {
            assert_eq!(site.call(old, "GET", "auth/me", &[], &Value::Null).await.status, 401);
        }
        assert_eq!(
            site.call(&admin, "DELETE", "auth/users/vic", &[], &Value::Null).await.status,
            200
        );
        removed.push(token);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn its_keys_expire_and_a_local_administrator_stays() {
    let (site, _) = site().await;
    let token = site.token("ann", "full").await;
    let call = async |method, path, body| site.call(&token, method, path, &[], &body).await;
    let expiry = call("POST", "auth/api-keys", json!({ "name": "a", "permissions": [] }))
        .await
        .body["data"]["expires_at"]
        .as_u64()
        .unwrap();
    assert_eq!(
        call(
            "POST",
            "auth/api-keys",
            json!({ "name": "b", "permissions": [], "expires_at": expiry + 3600 })
        )
        .await
        .status,
        422
    );
    for (method, body) in [
        ("DELETE", Value::Null),
        ("PUT", json!({ "enabled": false })),
        ("PUT", json!({ "role": "viewer" })),
    ] {
        assert_eq!(call(method, "auth/users/admin", body).await.status, 409);
    }
    let password = json!({ "password": "A-long-local-passw0rd" });
    let refusal = call("PUT", "auth/users/ann", password).await.body;
    assert!(refusal.to_string().contains("logs in by RADIUS"), "{refusal}");
    let test = call("POST", "auth/radius/test", json!({ "username": "bob", "password": "bare" }))
        .await
        .body;
    assert!(test["data"]["remarks"].to_string().contains("no Service-Type"), "{test}");
    let test =
        call("POST", "auth/radius/test", json!({ "username": "o'neil", "password": "full" }))
            .await
            .body;
    assert_eq!(test["data"]["outcome"], "rejected", "{test}");
    site.set(&[("operator_login", json!({}))]).await;
    assert_eq!(call("GET", "auth/me", Value::Null).await.status, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_console_edits_the_roles_as_a_table() {
    let (site, _) = site().await;
    let (token, path) = (site.token("admin", "tandem-dev").await, "/settings?at=operator_login");
    let page = site.page(&token, path).await;
    assert!(
        page.contains(r#"name="roles.value" value="read" aria-label="Value, row 2""#),
        "{page}"
    );
    let save = async |rows: &[[&str; 3]]| {
        let names = ["roles.attribute", "roles.value", "roles.role"];
        let cells = rows.iter().flat_map(|row| names.into_iter().zip(*row));
        site.submit(&token, path, &Vec::from_iter(cells.chain([("_shown.roles", "")]))).await
    };
    let refusal =
        save(&[["Mikrotik-Group", "full", "admin"], ["Class", &"<b>".repeat(99), "viewer"]]).await;
    assert!(refusal.contains("operator_login.roles, row 2, value: "), "{refusal}");
    assert!(refusal.contains(r#"value="Class""#) && !refusal.contains("<b>"), "{refusal}");
    save(&[["", "", ""], ["Mikrotik-Group", "gold", "viewer"], ["Class", "a, b=1", "viewer"]])
        .await;
    let stored = site.call(&token, "GET", "system/config", &[], &Value::Null).await.body;
    assert_eq!(stored["data"]["config"]["operator_login"]["roles"][1]["value"], "a, b=1");
    assert_eq!(log_in(&site, "ann", "full").await.status, 401);
    assert_eq!(log_in(&site, "bob", "gold").await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_role_that_the_server_gives_cannot_be_deleted() {
    let (site, _) = site().await;
    let admin = site.token("admin", "tandem-dev").await;
    let role = json!({ "name": "noc", "permissions": ["subscribers:read"] });
    assert_eq!(site.call(&admin, "POST", "auth/roles", &[], &role).await.status, 201);
    let rule = json!({ "attribute": "Mikrotik-Group", "value": "noc", "role": "noc" });
    site.set(&[("operator_login.roles", json!([rule]))]).await;
    assert_eq!(site.call(&admin, "DELETE", "auth/roles/noc", &[], &Value::Null).await.status, 409);
}
