//! The second step of a login, in either of its forms.

use crate::http_access::permissions::is_credential_error;
use crate::http_access::stock::{Stock, refusal};
use crate::support::totp::code_at;
use gateway::clock;
use serde_json::{Value, json};

const LOGIN: &str = "/api/v1/auth/login";
const SECOND: &str = "/api/v1/auth/totp/login";

/// Gives the administrator a second factor; its recovery codes.
async fn set_up(node: &Stock) -> Vec<String> {
    let admin = [("authorization", node.admin.as_str())];
    let setup = node.send("POST", "/api/v1/auth/totp/setup", &admin, &Value::Null).await.body;
    let code = code_at(setup["data"]["secret"].as_str().unwrap(), clock::wall());
    let code = json!({ "code": code });
    assert_eq!(node.send("POST", "/api/v1/auth/totp/verify", &admin, &code).await.status, 200);
    serde_json::from_value(setup["data"]["recovery_codes"].clone()).unwrap()
}

async fn challenge(node: &Stock) -> Value {
    let first = json!({ "username": "admin", "password": "tandem-dev" });
    node.send("POST", LOGIN, &[], &first).await.body["challenge"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_step_takes_a_challenge_or_the_password_and_few_guesses() {
    let node = Stock::start().await;
    let codes = set_up(&node).await;
    let first = challenge(&node).await;
    let bearer = format!("Bearer {}", first.as_str().unwrap());
    let me = node.send("GET", "/api/v1/auth/me", &[("authorization", &bearer)], &Value::Null).await;
    is_credential_error(&me, "a challenge is no token");
    for body in [
        json!({ "challenge": first, "code": codes[0] }),
        json!({ "username": "admin", "password": "tandem-dev", "totp_code": codes[1] }),
    ] {
        let answer = node.send("POST", SECOND, &[], &body).await;
        assert_eq!((answer.status, &answer.body["role"]), (200, &json!("admin")), "{body}");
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
        let answer = node.send("POST", SECOND, &[], &body).await;
        let (got, code, _) = refusal(&answer);
        assert_eq!((got, code), (status, why), "{body}");
    }

    // Two of these were guesses. A right password does not pay for more than three others.
    for n in 0..3 {
        let guess = json!({ "challenge": challenge(&node).await, "code": format!("x{n}") });
        let answer = node.send("POST", SECOND, &[], &guess).await;
        assert_eq!(refusal(&answer).1, "bad_code");
    }
    let right = json!({ "username": "admin", "password": "tandem-dev" });
    let answer = node.send("POST", LOGIN, &[], &right).await;
    assert_eq!(refusal(&answer).1, "locked_out");
}
