//! The second step of a 2FA login, with a challenge or with the password.

use crate::http_access::fixture::{Fixture, refusal};
use crate::http_access::permissions::assert_unauthorized;
use crate::support::totp::code_at;
use context::clock;
use serde_json::{Value, json};

const LOGIN: &str = "/api/v1/auth/login";
const SECOND: &str = "/api/v1/auth/totp/login";

/// Enables 2FA for the administrator and returns the recovery codes.
async fn set_up(node: &Fixture) -> Vec<String> {
    let admin = [("authorization", node.admin.as_str())];
    let setup = node.send("POST", "/api/v1/auth/totp/setup", &admin, &Value::Null).await.body;
    let code = code_at(setup["data"]["secret"].as_str().unwrap(), clock::wall());
    let code = json!({ "code": code });
    assert_eq!(node.send("POST", "/api/v1/auth/totp/verify", &admin, &code).await.status, 200);
    serde_json::from_value(setup["data"]["recovery_codes"].clone()).unwrap()
}

async fn challenge(node: &Fixture) -> Value {
    let first = json!({ "username": "admin", "password": "tandem-dev" });
    node.send("POST", LOGIN, &[], &first).await.body["challenge"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_step_accepts_a_challenge_or_the_password_and_limits_attempts() {
    let node = Fixture::start().await;
    let codes = set_up(&node).await;
    let first = challenge(&node).await;
    let bearer = format!("Bearer {}", first.as_str().unwrap());
    let me = node.send("GET", "/api/v1/auth/me", &[("authorization", &bearer)], &Value::Null).await;
    assert_unauthorized(&me, "a challenge is not an access token");
    for body in [
        json!({ "challenge": first, "code": codes[0] }),
        json!({ "username": "admin", "password": "tandem-dev", "totp_code": codes[1] }),
    ] {
        let reply = node.send("POST", SECOND, &[], &body).await;
        assert_eq!((reply.status, &reply.body["role"]), (200, &json!("admin")), "{body}");
    }
    let code = &codes[2];
    for (body, status, why) in [
        (json!({ "challenge": first, "code": "1" }), 401, "bad_code"),
        (json!({ "challenge": "x", "code": code }), 401, "unauthorized"),
        (json!({ "challenge": first, "username": "admin", "code": code }), 422, "invalid"),
        (json!({ "username": "admin", "code": code }), 422, "invalid"),
        (json!({ "challenge": first }), 422, "invalid"),
        (json!({ "username": "admin", "password": "x", "code": code }), 401, "bad_credentials"),
    ] {
        let reply = node.send("POST", SECOND, &[], &body).await;
        let (got, code, _) = refusal(&reply);
        assert_eq!((got, code), (status, why), "{body}");
    }

    // Two of these counted as failed attempts. A correct password does not reset the count, so three more cause a
    // lockout.
    for n in 0..3 {
        let guess = json!({ "challenge": challenge(&node).await, "code": format!("x{n}") });
        let reply = node.send("POST", SECOND, &[], &guess).await;
        assert_eq!(refusal(&reply).1, "bad_code");
    }
    let right = json!({ "username": "admin", "password": "tandem-dev" });
    let reply = node.send("POST", LOGIN, &[], &right).await;
    assert_eq!(refusal(&reply).1, "locked_out");
}
