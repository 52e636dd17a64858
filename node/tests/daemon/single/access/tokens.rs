//! Access tokens, refresh tokens, 2FA, API keys and stream tickets.

use super::*;
use crate::support::totp::code_at;
use api::ApiError;
use context::clock;
use model::Collection;
use server::operations::auth::credentials;

async fn refresh(node: &Node, token: &Value) -> Reply {
    node.call("POST", "auth/refresh", "", json!({ "refresh_token": token })).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refresh_token_is_single_use_and_reuse_ends_the_login() {
    let node = Node::new(0).await;
    let first = node.login_as("admin", PASSWORD).await.is(200);
    let second = refresh(&node, &first["refresh_token"]).await.is(200);
    assert_ne!(second["refresh_token"], first["refresh_token"]);
    // A client that retries after a lost response gets the same token, and is not treated as reusing one.
    let again = refresh(&node, &first["refresh_token"]).await.is(200);
    assert_eq!(again["refresh_token"], second["refresh_token"]);
    let third = refresh(&node, &second["refresh_token"]).await.is(200);
    let other = node.login_as("admin", PASSWORD).await.is(200);
    node.get("auth/me", &bearer(&third)).await.is(200);

    refresh(&node, &first["refresh_token"]).await.is(401);
    refresh(&node, &third["refresh_token"]).await.is(401);
    node.get("auth/me", &bearer(&third)).await.is(401);
    node.get("auth/me", &bearer(&other)).await.is(200);
    refresh(&node, &other["refresh_token"]).await.is(200);
    let audit = node.audit(3).await;
    assert!(audit.iter().any(|r| r["action"] == "token.reused"), "{audit:?}");
    for junk in ["", "x", "a.b", &"0".repeat(97)] {
        refresh(&node, &json!(junk)).await.is(401);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_refreshes_return_the_same_token() {
    let node = Node::new(0).await;
    let login = node.login_as("admin", PASSWORD).await.is(200);
    let token = &login["refresh_token"];
    let (a, b, c) =
        tokio::join!(refresh(&node, token), refresh(&node, token), refresh(&node, token));
    let (a, b, c) = (a.is(200), b.is(200), c.is(200));
    assert_eq!(a["refresh_token"], b["refresh_token"]);
    assert_eq!(a["refresh_token"], c["refresh_token"]);
    refresh(&node, &a["refresh_token"]).await.is(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_logout_ends_the_access_token_and_its_refresh_tokens() {
    let node = Node::new(0).await;
    let login = node.login_as("admin", PASSWORD).await.is(200);
    let auth = bearer(&login);
    node.call("POST", "auth/logout", &auth, Value::Null).await.is(200);
    node.get("auth/me", &auth).await.is(401);
    refresh(&node, &login["refresh_token"]).await.is(401);
    let junk = json!({ "refresh_token": "x" });
    node.call("POST", "auth/logout", &node.admin().await, junk).await.is(422);
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_follow_changes_of_password_account_and_role() {
    let node = Node::new(0).await;
    let admin = node.admin().await;
    node.add_user("eve", "operator").await;
    let login = node.login_as("eve", "password").await.is(200);
    let auth = bearer(&login);
    node.get("auth/users", &auth).await.is(200);
    node.call("PUT", "auth/users/eve", &admin, json!({ "role": "viewer" })).await.is(200);
    node.get("auth/users", &auth).await.is(403);
    node.get("subscribers", &auth).await.is(200);
    node.call("PUT", "auth/users/eve", &admin, json!({ "password": "password2" })).await.is(200);
    node.get("subscribers", &auth).await.is(401);
    refresh(&node, &login["refresh_token"]).await.is(401);
    node.login_as("eve", "password").await.is(401);
    let auth = node.auth("eve", "password2").await;
    node.call("PUT", "auth/users/eve", &admin, json!({ "enabled": false })).await.is(200);
    node.get("subscribers", &auth).await.is(401);
    node.login_as("eve", "password2").await.is(401);
    node.call("PUT", "auth/users/eve", &admin, json!({ "enabled": true })).await.is(200);
    node.get("subscribers", &auth).await.is(401);
    let auth = node.auth("eve", "password2").await;
    node.call("DELETE", "auth/users/eve", &admin, Value::Null).await.is(200);
    node.get("subscribers", &auth).await.is(401);
    assert_eq!(families(&node, "eve"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_factor_login_from_setup_to_removal() {
    let node = Node::new(0).await;
    let admin = node.admin().await;
    let strict = json!({ "require_totp": true });
    node.call("PUT", "auth/settings", &admin, strict.clone()).await.is(422);
    let setup = node.call("POST", "auth/totp/setup", &admin, Value::Null).await.is(200);
    let secret = setup["data"]["secret"].as_str().unwrap().to_owned();
    let recovery: Vec<String> =
        serde_json::from_value(setup["data"]["recovery_codes"].clone()).unwrap();
    let code = |ahead_s| code_at(&secret, clock::wall().plus_secs(ahead_s));
    // 2FA is not required until the first code has been verified.
    node.login_as("admin", PASSWORD).await.is(200);
    node.call("POST", "auth/totp/verify", &admin, json!({ "code": "1234567" })).await.is(401);
    node.call("POST", "auth/totp/verify", &admin, json!({ "code": code(0) })).await.is(200);
    node.call("POST", "auth/totp/setup", &admin, Value::Null).await.is(409);
    let me = node.get("auth/me", &admin).await.is(200);
    assert_eq!(me["data"]["totp_enabled"], true);

    let first = node.login_as("admin", PASSWORD).await.is(200);
    assert_eq!((&first["totp_required"], &first["tokens"]), (&json!(true), &Value::Null));
    let step = |code: String| json!({ "challenge": first["challenge"], "code": code });
    let next = code(30);
    let login = node.call("POST", "auth/totp/login", "", step(next.clone())).await.is(200);
    node.get("auth/me", &bearer(&login)).await.is(200);
    node.call("POST", "auth/totp/login", "", step(next)).await.is(401);
    node.call("POST", "auth/totp/login", "", step(recovery[0].clone())).await.is(200);
    node.call("POST", "auth/totp/login", "", step(recovery[0].clone())).await.is(401);

    // With `require_totp`, a user without 2FA gets a token that allows only the setup.
    node.call("PUT", "auth/settings", &admin, strict).await.is(200);
    let body = json!({ "username": "eve", "password": "password", "role": "operator" });
    node.call("POST", "auth/users", &admin, body).await.is(201);
    let eve = node.login_as("eve", "password").await.is(200);
    assert_eq!(eve["totp_setup_required"], true);
    node.get("subscribers", &bearer(&eve)).await.is(403);
    node.call("POST", "auth/totp/setup", &bearer(&eve), Value::Null).await.is(200);

    let body = json!({ "code": recovery[1] });
    node.call("POST", "auth/totp/disable", &admin, body).await.is(200);
    let login = node.login_as("admin", PASSWORD).await.is(200);
    assert_eq!(login["totp_setup_required"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_api_key_is_kept_as_a_digest_and_never_allows_more_than_its_owner() {
    let node = Node::new(0).await;
    node.add_role("ops", &["users:read", "users:write", "cluster:read", "dns:read"]).await;
    node.add_user("eve", "ops").await;
    let eve = node.auth("eve", "password").await;
    let body = json!({ "name": "prom", "permissions": ["cluster:read", "dns:read"] });
    let path = "/api/v1/auth/api-keys";
    let headers = [("authorization", eve.as_str()), ("idempotency-key", "k-1")];
    let created = node.send("POST", path, &headers, body.to_string()).await.is(201);
    let again = node.send("POST", path, &headers, body.to_string()).await.is(201);
    assert_eq!(created["data"], again["data"], "a retry returns the same key");
    let text = created["data"]["key"].as_str().unwrap();
    let key = format!("ApiKey {text}");
    node.get("groups", &key).await.is(200);
    node.get("subscribers", &key).await.is(403);
    node.get("groups", &format!("ApiKey {}", &text[..text.len() - 1])).await.is(401);
    node.get("groups", &format!("ApiKey {text}0")).await.is(401);
    for collection in Collection::ALL {
        for (_, document) in node.state().documents(collection) {
            let document = String::from_utf8_lossy(&document.value).into_owned();
            assert!(!document.contains(text) && !document.contains("tandem-test"), "{document}");
        }
    }
    let list = node.get("auth/api-keys", &eve).await.is(200);
    assert_eq!(list["data"]["count"], 1);
    assert!(list["data"]["api_keys"][0]["last_used_at"].is_u64());
    assert!(!list.to_string().contains(text));

    let wide = json!({ "name": "x", "permissions": ["settings:write"] });
    node.call("POST", "auth/api-keys", &eve, wide).await.is(403);
    let late = json!({ "name": "x", "permissions": [], "expires_at": 1000 });
    node.call("POST", "auth/api-keys", &eve, late).await.is(422);
    // Reducing the owner's role also reduces the key.
    let body = json!({ "permissions": ["users:read", "dns:read"] });
    node.call("PUT", "auth/roles/ops", &node.admin().await, body).await.is(200);
    node.get("groups", &key).await.is(403);
    let id = created["data"]["id"].as_str().unwrap();
    let admin = node.admin().await;
    node.call("DELETE", &format!("auth/api-keys/{id}"), &admin, Value::Null).await.is(200);
    node.get("groups", &key).await.is(401);
    node.call("DELETE", &format!("auth/api-keys/{id}"), &admin, Value::Null).await.is(404);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_is_single_use() {
    let node = Node::new(0).await;
    let created =
        node.call("POST", "auth/ws-ticket", &node.admin().await, Value::Null).await.is(200);
    let ticket = created["ticket"].as_str().unwrap();
    assert_eq!((ticket.len(), &created["expires_in_seconds"]), (64, &json!(30)));
    let (a, b) = tokio::join!(
        credentials::redeem_ticket(&node.api, ticket),
        credentials::redeem_ticket(&node.api, ticket)
    );
    let won = [&a, &b].into_iter().filter(|r| r.is_ok()).count();
    assert_eq!(won, 1, "{a:?} {b:?}");
    assert_eq!(credentials::redeem_ticket(&node.api, ticket).await, Err(ApiError::Unauthorized));
    assert_eq!(credentials::redeem_ticket(&node.api, "").await, Err(ApiError::Unauthorized));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_lasts_exactly_as_long_as_its_login() {
    let node = Node::new(0).await;
    let login = node.login_as("admin", PASSWORD).await.is(200);
    let opened = async |auth: &str| {
        let created = node.call("POST", "auth/ws-ticket", auth, Value::Null).await.is(200);
        credentials::redeem_ticket(&node.api, created["ticket"].as_str().unwrap()).await.unwrap().1
    };
    let hold = opened(&bearer(&login)).await;
    assert_eq!(credentials::stream_permissions(&node.api, &hold), Ok(api::PermissionSet::all()));
    // The stream belongs to the login, so it survives a token refresh.
    let body = json!({ "refresh_token": login["refresh_token"] });
    let next = node.call("POST", "auth/refresh", "", body).await.is(200);
    assert!(credentials::stream_permissions(&node.api, &hold).is_ok());
    node.call("POST", "auth/logout", &bearer(&next), Value::Null).await.is(200);
    assert_eq!(credentials::stream_permissions(&node.api, &hold), Err(ApiError::Unauthorized));

    let admin = node.admin().await;
    let body = json!({ "name": "noc", "permissions": ["dashboard:view"] });
    let created = node.call("POST", "auth/api-keys", &admin, body).await.is(201);
    let hold = opened(&format!("ApiKey {}", created["data"]["key"].as_str().unwrap())).await;
    assert_eq!(
        credentials::stream_permissions(&node.api, &hold).unwrap().names(),
        ["dashboard:view"]
    );
    let id = created["data"]["id"].as_str().unwrap();
    node.call("DELETE", &format!("auth/api-keys/{id}"), &admin, Value::Null).await.is(200);
    assert_eq!(credentials::stream_permissions(&node.api, &hold), Err(ApiError::Unauthorized));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bcrypt_hash_is_upgraded_at_the_next_login() {
    let node = Node::new(0).await;
    let admin = node.admin().await;
    let hash = bcrypt::hash("from elsewhere", 4).unwrap();
    let body = json!({ "username": "old", "password_hash": hash });
    node.call("POST", "auth/users", &admin, body).await.is(201);
    node.login_as("old", "wrong").await.is(401);
    let hash = |node: &Node| {
        let state = node.state();
        state.api_user("old").unwrap().password_hash.expose().to_owned()
    };
    assert!(hash(&node).starts_with("$2b$"));
    let auth = node.auth("old", "from elsewhere").await;
    assert!(hash(&node).starts_with("$argon2id$"));
    node.get("subscribers", &auth).await.is(200);
    node.login_as("old", "from elsewhere").await.is(200);
    let both = json!({ "username": "x", "password": "12345678", "password_hash": "$2b$" });
    node.call("POST", "auth/users", &admin, both).await.is(422);
    let none = json!({ "username": "x" });
    node.call("POST", "auth/users", &admin, none).await.is(422);
}

#[tokio::test(flavor = "multi_thread")]
async fn logins_of_one_user_are_bounded() {
    let node = Node::new(0).await;
    let max = 64; // limit of token families per user
    let first = node.login_as("admin", PASSWORD).await.is(200);
    for _ in 0..max {
        node.login_as("admin", PASSWORD).await.is(200);
    }
    let kept = families(&node, "admin");
    assert_eq!(kept, max);
    refresh(&node, &first["refresh_token"]).await.is(401);
    node.get("auth/me", &bearer(&first)).await.is(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_of_an_identity_providers_user_ends_after_30_days_whatever_it_states() {
    use crate::support::site::Site;
    use model::{ApiRole, ApiUser, Secret};
    use sha2::{Digest as _, Sha256};

    let provider = json!({ "issuer": "https://127.0.0.1:1", "client_id": "tandem", "client_secret": "secret" });
    let site = Site::start(&[("oauth.providers.sso", provider)]).await;
    let user = ApiUser::new("ann", Secret::new("oauth:sso:17"), ApiRole::admin());
    let store = &site.daemon.member.get().unwrap().context.store;
    store.propose(raft_store::Command::PutApiUser(user)).await.unwrap().accepted().unwrap();
    for (number, owner, age_days, status) in
        [(1, "ann", 29, 200), (2, "ann", 30, 401), (3, "admin", 30, 200)]
    {
        let id = format!("{number:0digits$}", digits = api::API_KEY_ID_DIGITS);
        let key = format!("{}{id}secret", api::API_KEY_PREFIX);
        let stored = json!({
            "name": "old", "owner": owner, "prefix": "", "digest": hex::encode(Sha256::digest(&key)),
            "created_at_s": store.now().as_secs() - age_days * 86_400,
        });
        site.put_document(Collection::ApiKey, &id, &stored).await;
        let header = format!("ApiKey {key}");
        let reply =
            site.call("", "GET", "groups", &[("authorization", &header)], &Value::Null).await;
        assert_eq!(reply.status, status, "{owner} after {age_days} days");
    }
}
