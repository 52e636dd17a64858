//! Logins, 2FA, WebSocket tickets and login settings.

use super::{Firewall, assert_fields};
use crate::support::totp::code_at;
use context::clock;
use serde_json::{Value, json};

const TOKENS: &str = "access_token refresh_token access_expires_at refresh_expires_at token_type";

#[tokio::test(flavor = "multi_thread")]
async fn tokens_are_issued_refreshed_and_revoked() {
    let firewall = Firewall::start().await;
    let login = json!({ "username": "admin", "password": "tandem-dev" });
    let first = firewall.expect_ok("POST", "auth/login", &login).await;
    assert_fields(&first, "tokens totp_required");
    assert_eq!(first["totp_required"], false);
    assert_fields(&first["tokens"], TOKENS);
    assert!(first["tokens"]["access_expires_at"].as_str().unwrap().ends_with('Z'));
    let refresh = json!({ "refresh_token": first["tokens"]["refresh_token"] });
    let next = firewall.expect_ok("POST", "auth/refresh", &refresh).await;
    assert_fields(&next, TOKENS);
    let token = next["access_token"].as_str().unwrap();
    let me = firewall.call_as(token, "GET", "auth/me", &Value::Null).await.body;
    assert_fields(&me, "id username role role_id permissions totp_enabled auth_provider");
    let ticket = firewall.expect_ok("POST", "auth/ws-ticket", &Value::Null).await;
    assert_fields(&ticket, "ticket expires_in_seconds");
    let refresh = json!({ "refresh_token": next["refresh_token"] });
    let reply = firewall.call_as(token, "POST", "auth/logout", &refresh).await;
    assert_fields(&reply.body, "message");
    assert_eq!(firewall.call_as(token, "GET", "auth/me", &Value::Null).await.status, 401);
    let newcomer = json!({ "username": "eve", "password": "Correct1horse" });
    assert_eq!(firewall.call_as("", "POST", "auth/register", &newcomer).await.status, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_factor_login_is_set_up_required_and_disabled() {
    let firewall = Firewall::start().await;
    let setup = firewall.expect_ok("POST", "auth/totp/setup", &Value::Null).await;
    assert_fields(&setup, "secret provisioning_uri recovery_codes");
    let wrong = firewall.call("POST", "auth/totp/verify", &json!({ "code": "000000" })).await;
    assert_eq!(wrong.status, 401);
    let code = json!({ "code": code_at(setup["secret"].as_str().unwrap(), clock::wall()) });
    assert_fields(&firewall.expect_ok("POST", "auth/totp/verify", &code).await, "message");

    let mut login = json!({ "username": "admin", "password": "tandem-dev" });
    let first = firewall.expect_ok("POST", "auth/login", &login).await;
    assert_eq!(first, json!({ "tokens": null, "totp_required": true }));
    login["totp_code"] = setup["recovery_codes"][0].clone();
    assert_fields(&firewall.expect_ok("POST", "auth/totp/login", &login).await, TOKENS);
    let code = json!({ "code": setup["recovery_codes"][1] });
    assert_fields(&firewall.expect_ok("POST", "auth/totp/disable", &code).await, "message");
    assert_eq!(firewall.get("auth/me").await["totp_enabled"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_settings_page_saves_what_it_has_read() {
    let firewall = Firewall::start().await;
    let before = firewall.get("auth/settings").await;
    assert_fields(
        &before,
        "access_token_expiry_mins refresh_token_expiry_days require_totp require_totp_for_oauth
         auto_create_oauth_users max_login_attempts lockout_duration_secs allow_registration
         password_min_length",
    );
    let page = json!({ "access_token_expiry_mins": 480, "require_totp": false });
    assert_fields(&firewall.expect_ok("PUT", "auth/settings", &page).await, "message");
    assert_eq!(firewall.get("auth/settings").await["access_token_expiry_mins"], 480);
}
