//! Login lockout by username and by client address. Its duration is tested elsewhere, with a controllable clock.

use crate::http_access::fixture::{Fixture, refusal};
use crate::support::site::Reply;
use serde_json::{Value, json};

/// Failed logins allowed before the lockout.
const FAILURES_ALLOWED: usize = 5;

impl Fixture {
    /// Sends later requests from another loopback address.
    fn use_source_address(&mut self, host: u8) {
        let client = reqwest::Client::builder().danger_accept_invalid_certs(true);
        let address = std::net::IpAddr::from([127, 0, 0, host]);
        self.site.http = client.local_address(address).build().unwrap();
    }

    async fn authenticate(&self, endpoint: &str, username: &str, password: &str) -> Reply {
        let body = json!({ "username": username, "password": password });
        self.send("POST", &format!("/api/v1/auth/{endpoint}"), &[], &body).await
    }

    /// Returns the counters of logins (succeeded, failed, locked) and of refused requests (no credential, no
    /// permission).
    async fn counts(&self) -> Vec<u64> {
        let text = self.site.http.get(format!("{}/metrics", self.site.url)).send().await.unwrap();
        let text = text.text().await.unwrap();
        let all = text.lines().filter(|line| {
            line.starts_with("tandem_api_logins_total{")
                || line.starts_with("tandem_api_refused_total{")
        });
        all.map(|line| line.rsplit_once(' ').unwrap().1.parse().unwrap()).take(5).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn usernames_and_addresses_are_locked_out_separately_and_counted() {
    let mut node = Fixture::start().await;
    let admin = [("authorization", node.admin.as_str())];
    let oli = json!({ "username": "oli", "password": "battery staple", "role": "operator" });
    assert_eq!(node.send("POST", "/api/v1/auth/users", &admin, &oli).await.status, 201);
    let operator = format!("Bearer {}", node.site.token("oli", "battery staple").await);
    assert_eq!(node.counts().await, [2, 0, 0, 0, 0]);

    node.use_source_address(2);
    for _ in 0..FAILURES_ALLOWED {
        let reply = node.authenticate("login", "admin", "guess").await;
        let want = (401, "bad_credentials", "Incorrect username or password");
        assert_eq!(refusal(&reply), want);
    }
    node.use_source_address(3);
    let locked = node.authenticate("login", "admin", "tandem-dev").await;
    assert_eq!((locked.status, refusal(&locked).1), (429, "locked_out"));
    let seconds: u64 = locked.headers["retry-after"].to_str().unwrap().parse().unwrap();
    assert!((200..=300).contains(&seconds), "{seconds}");
    assert_eq!(node.authenticate("login", "oli", "battery staple").await.status, 200);

    for name in 0..FAILURES_ALLOWED {
        assert_eq!(node.authenticate("login", &format!("user{name}"), "guess").await.status, 401);
    }
    assert_eq!(
        node.authenticate("login", "oli", "battery staple").await.status,
        429,
        "the address is locked out"
    );
    node.use_source_address(4);
    assert_eq!(node.authenticate("login", "oli", "battery staple").await.status, 200);

    for (method, path, authorization) in
        [("GET", "/api/v1/groups", "Bearer junk"), ("DELETE", "/api/v1/subscribers/1", &operator)]
    {
        node.send(method, path, &[("authorization", authorization)], &Value::Null).await;
    }
    assert_eq!(node.counts().await, [4, 10, 2, 1, 1]);

    node.use_source_address(5);
    registration_is_off_by_default_and_rate_limited(&node).await;
}

async fn registration_is_off_by_default_and_rate_limited(node: &Fixture) {
    // A refusal that is not about a password does not count as a failed login.
    for _ in 0..2 * FAILURES_ALLOWED {
        let closed = node.authenticate("register", "guest", "12345678").await;
        assert_eq!(refusal(&closed), (403, "denied", "Registration is closed"));
    }
    let admin = [("authorization", node.admin.as_str())];
    let open = json!({ "allow_registration": true, "max_login_attempts": 2 });
    assert_eq!(node.send("PUT", "/api/v1/auth/settings", &admin, &open).await.status, 200);
    for n in 0..2 {
        let created = node.authenticate("register", &format!("guest{n}"), "12345678").await;
        assert_eq!((created.status, &created.body["data"]["role"]), (201, &json!("viewer")));
    }
    assert_eq!(refusal(&node.authenticate("register", "guest", "12345678").await).1, "locked_out");
}
