//! Random requests with random credentials must never cause a server error.

use super::*;
use crate::support::operations::{Operation, operations};
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;

/// Number of requests per run.
const REQUESTS: usize = 600;

/// Returns a random value, which may or may not be valid for some field.
fn value(random: &mut Pcg64) -> Value {
    let text = [
        "admin",
        "eve",
        "viewer",
        "engineer",
        "dns:read",
        "users:write",
        "password",
        "",
        "\u{0}",
        "ä\u{202e}",
        "../..",
        "123456",
        "$2b$12$x",
    ];
    match random.random_range(0..12) {
        0 => Value::Null,
        1 => json!(random.random::<bool>()),
        2 => json!(random.random::<i64>()),
        3 => json!(1),
        4 => json!([text[random.random_range(0..text.len())]]),
        5 => json!({}),
        6 => json!("x".repeat(random.random_range(0..5000))),
        _ => json!(text[random.random_range(0..text.len())]),
    }
}

/// Returns the operations to test: all except those that would stop the node, and those of FreeRADIUS, which have their
/// own error format.
fn operations_under_test() -> Vec<Operation> {
    // Removing the only node and creating another cluster are tested elsewhere. Streams never end.
    let skipped = ["/oauth/", "/failover", "/events/", "/stream", "/v1/ws"];
    let mut all = operations();
    all.retain(|operation| {
        let mut credentials = operation.credentials();
        !credentials.any(|(name, _)| name == "freeradius_token")
            && !skipped.iter().any(|part| operation.path.contains(part))
    });
    all
}

fn body(random: &mut Pcg64) -> String {
    const FIELDS: &[&str] = &[
        "username",
        "password",
        "password_hash",
        "role",
        "enabled",
        "totp_enabled",
        "name",
        "permissions",
        "description",
        "expires_at",
        "code",
        "challenge",
        "refresh_token",
        "token",
        "rate_down",
        "rate_up",
        "max_login_attempts",
        "password_min_length",
        "ttl_s",
        "path",
        "value",
        "comment",
        "confirm_s",
        "version",
        "back",
        "zzz",
    ];
    match random.random_range(0..12) {
        0 => String::new(),
        1 => "{\"x\":".repeat(300),
        2 => format!("{}1{}", "[".repeat(20_000), "]".repeat(20_000)),
        3 => format!("{{\"name\":\"{}\"}}", "x".repeat(70_000)),
        4 => value(random).to_string(),
        5 => "{\"rate_down\":1e400,\"rate_up\":1}".to_owned(),
        _ => {
            let count = random.random_range(0..4);
            let fields = (0..count).map(|_| {
                let field = FIELDS[random.random_range(0..FIELDS.len())];
                (field.to_owned(), value(random))
            });
            Value::Object(fields.collect()).to_string()
        }
    }
}

/// Takes the same seed as the property tests, and prints it.
#[tokio::test(flavor = "multi_thread")]
async fn no_sequence_of_requests_makes_a_node_fail() {
    let seed = std::env::var("PROPTEST_RNG_SEED").ok().and_then(|s| s.parse().ok());
    let seed: u64 = seed.unwrap_or_else(rand::random);
    println!("PROPTEST_RNG_SEED={seed}");
    let mut random = Pcg64::seed_from_u64(seed);
    let node = Node::new(2).await;
    let operations = operations_under_test();
    let (admin, other) = (node.admin().await, {
        node.add_user("eve", "engineer").await;
        node.auth("eve", "password").await
    });
    let ids = [
        "admin",
        "eve",
        "viewer",
        "1",
        "0",
        "%00",
        "%ff",
        "%2e%2e",
        "x%2fy",
        "99999999999999999999",
    ];
    for n in 0..REQUESTS {
        let Operation { method, path: template, .. } =
            &operations[random.random_range(0..operations.len())];
        let id = ids[random.random_range(0..ids.len())];
        let path = template.replace("{id}", id).replace("{name}", id).replace("{version}", id);
        let auth = [
            admin.as_str(),
            other.as_str(),
            "Bearer x",
            "Bearer a.b.c",
            "ApiKey tdm_x",
            "Basic eDp5",
            "",
        ];
        let auth = auth[random.random_range(0..auth.len())];
        let version = format!("\"{}\"", random.random_range(0..40));
        let mut headers = vec![("authorization", auth), ("if-match", &version)];
        headers.truncate(random.random_range(1..=2));
        if auth.is_empty() {
            headers.remove(0);
        }
        let body = body(&mut random);
        let reply = node.send(method, &path, &headers, body.clone()).await;
        let status = reply.status.as_u16();
        let row = || format!("request {n}: {method} {path} {body:.200}: {status} {}", reply.json);
        // 501 is an operation that is not provided; 503 means no quorum.
        assert!(status < 500 || matches!(status, 501 | 503), "{}", row());
        if status >= 400 {
            let json = &reply.json;
            assert_eq!(json["status"], "error", "{}", row());
            assert!(json["code"].is_string() && json["message"] == json["detail"], "{}", row());
        }
    }
    // An enabled administrator must remain.
    let state = node.state();
    let admins = state.api_users().filter(|u| u.role.is_admin() && u.enabled).count();
    assert!(admins > 0);
}
