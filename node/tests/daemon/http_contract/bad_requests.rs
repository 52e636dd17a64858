//! Error responses to malformed requests and unknown objects.

use crate::http_contract::https::HttpsClient;
use crate::support::site::{Site, send_request};
use api::ApiError;
use futures::stream;
use serde_json::Value;
use std::time::Duration;
use tokio::time::interval;

/// Method, path, body, expected status, error code and message fragment. `ID` stands for a session id.
type Row = (&'static str, &'static str, &'static str, u16, &'static str, &'static str);

const RATE: &str = "subscribers/ID/rate";

const MALFORMED: [Row; 25] = [
    ("PUT", RATE, "{", 400, "bad_request", "EOF"),
    ("PUT", RATE, r#"{"rate_down":1,"rate_up":1}x"#, 400, "bad_request", "not JSON"),
    ("PUT", RATE, "[]", 422, "invalid", "invalid length 0"),
    ("PUT", RATE, r#"{"rate_down":1}"#, 422, "invalid", "missing field `rate_up`"),
    ("PUT", RATE, r#"{"rate_down":-1,"rate_up":1}"#, 422, "invalid", "rate_down: "),
    ("PUT", RATE, r#"{"rate_down":1,"rate_up":"5X"}"#, 422, "invalid", "rate_up: "),
    ("PUT", RATE, r#"{"rate_down":1,"rate_up":1,"x":1}"#, 422, "invalid", "unknown field `x`"),
    ("PUT", RATE, r#"{"rate_down":1,"rate_up":2000000000000}"#, 422, "invalid", "rate_up: "),
    ("GET", "subscribers/x", "", 400, "bad_request", "Cannot parse"),
    ("GET", "subscribers/-1", "", 400, "bad_request", "Cannot parse"),
    ("GET", "subscribers/99999999999999999999", "", 400, "bad_request", "Cannot parse"),
    ("GET", "subscribers?type=pptp", "", 400, "bad_request", "pptp"),
    ("GET", "subscribers?limit=0", "", 400, "bad_request", "limit must be 1 to 1000"),
    ("GET", "subscribers?limit=1001", "", 400, "bad_request", "limit must be"),
    ("GET", "subscribers?user=x", "", 400, "bad_request", "unknown field `user`"),
    ("GET", "subscribers?ip=1.2.3", "", 400, "bad_request", "IP"),
    ("GET", "subscribers?consistency=some", "", 400, "bad_request", "consistency"),
    ("GET", "groups?consistency=local&consistency=local", "", 400, "bad_request", "twice"),
    ("GET", "groups?x=1", "", 400, "bad_request", "unknown field `x`"),
    ("GET", "leases?limit=0", "", 400, "bad_request", "limit must be"),
    ("GET", "cgnat/holders/x", "", 400, "bad_request", "x"),
    ("POST", "cluster/join-tokens", r#"{"ttl_s":1}"#, 422, "invalid", "ttl_s: "),
    ("POST", "cluster/join-tokens", r#"{"role":"king"}"#, 422, "invalid", "role: "),
    ("POST", "cluster/join-tokens", r#"{"replace":true}"#, 422, "invalid", "name: "),
    ("POST", "cluster/admit", "{}", 422, "invalid", "missing field `token`"),
];

const NOT_FOUND: [Row; 13] = [
    ("GET", "subscribers/999", "", 404, "not_found", "subscriber 999 not found"),
    ("DELETE", "subscribers/999", "", 404, "not_found", "subscriber 999 not found"),
    (
        "PUT",
        "subscribers/999/rate",
        r#"{"rate_down":1,"rate_up":1}"#,
        404,
        "not_found",
        "subscriber 999 not found",
    ),
    ("GET", "groups/north", "", 404, "not_found", "group north not found"),
    ("POST", "groups/north/failover", "", 404, "not_found", "group north"),
    ("POST", "groups/dev/failover", r#"{"to":"bng9"}"#, 404, "not_found", "bng9"),
    ("POST", "groups/dev/failover", r#"{"node":"bng9"}"#, 422, "invalid", "unknown field"),
    ("GET", "pools/none", "", 404, "not_found", "pool none not found"),
    ("PUT", "cluster/members/9/drain", r#"{"drained":true}"#, 404, "not_found", "member 9"),
    ("DELETE", "cluster/members/9", "", 404, "not_found", "member 9"),
    ("POST", "cluster/leader", r#"{"to":"bng9"}"#, 404, "not_found", "member bng9"),
    ("GET", "nothing", "", 404, "no_such_path", "No such path"),
    ("GET", "/elsewhere", "", 404, "no_such_path", "No such path"),
];

async fn check_table(https: &HttpsClient, session: &str) {
    for (method, path, body, status, code, part) in MALFORMED.into_iter().chain(NOT_FOUND) {
        let refused = https.call(method, &path.replace("ID", session), body).await;
        let (got_status, got_code, text) = refused.refusal();
        assert_eq!((got_status, got_code), (status, code), "{method} {path} {body}: {text}");
        assert!(text.contains(part), "{method} {path} {body}: {text}");
    }
    let long = format!(r#"{{"rate_down":1,"rate_up":1{}}}"#, " ".repeat(70_000));
    let refused = https.call("PUT", &RATE.replace("ID", session), &long).await;
    assert_eq!((refused.status, refused.refusal().1), (413, "too_large"));
    for key in ["", "a b", &"k".repeat(129)] {
        let request = https.request("DELETE", &format!("subscribers/{session}"), "");
        let request = request.header("idempotency-key", key).header("x-request-id", "r-1");
        let refused = send_request(request).await;
        assert_eq!(refused.refusal().1, "bad_request", "{key:?}");
        assert_eq!(refused.header("x-request-id"), Some("r-1"));
    }
}

/// Sends an endless body at one byte per second.
async fn check_slow(https: &HttpsClient, method: &str, path: &str) {
    let bytes = stream::unfold(interval(Duration::from_secs(1)), async |mut clock| {
        clock.tick().await;
        Some((Ok::<_, std::io::Error>(" "), clock))
    });
    let request = https.request(method, path, "").header("content-type", "application/json");
    let refused = send_request(request.body(reqwest::Body::wrap_stream(bytes))).await;
    assert_eq!((refused.status, refused.refusal().1), (408, "too_slow"), "{method} {path}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_malformed_request_is_refused_with_its_field_and_changes_nothing() {
    let site = Site::start(&[]).await;
    let https = HttpsClient::of(&site).await;
    let sessions = https.data("GET", "subscribers", &Value::Null).await;
    let id = sessions["sessions"][0]["id"].to_string();
    let rate = RATE.replace("ID", &id);
    tokio::join!(
        check_slow(&https, "PUT", &rate),
        check_slow(&https, "POST", "auth/login"),
        check_table(&https, &id)
    );
    assert_eq!(https.data("GET", "subscribers", &Value::Null).await, sessions);
}

#[test]
fn the_cause_of_an_internal_error_is_not_disclosed() {
    let body = serde_json::to_string(&ApiError::internal("secret path").body()).unwrap();
    assert!(!body.contains("secret path"), "{body}");
}
