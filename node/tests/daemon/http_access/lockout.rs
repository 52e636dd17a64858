//! Whoever guesses is slowed down, by name and by address. How long it lasts is tried where the clock can be turned.

use crate::http_access::stock::{Stock, refusal};
use crate::support::site::Answer;
use serde_json::{Value, json};

/// Failures that are free.
const FREE: usize = 5;

impl Stock {
    /// Asks from another address of this machine from here on.
    fn move_to(&mut self, host: u8) {
        let client = reqwest::Client::builder().danger_accept_invalid_certs(true);
        let address = std::net::IpAddr::from([127, 0, 0, host]);
        self.site.http = client.local_address(address).build().unwrap();
    }

    async fn enter(&self, door: &str, username: &str, password: &str) -> Answer {
        let body = json!({ "username": username, "password": password });
        self.send("POST", &format!("/api/v1/auth/{door}"), &[], &body).await
    }

    /// Counters of logins and refused requests: succeeded, failed, locked; without credential, without permission.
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
async fn a_name_and_an_address_are_locked_each_for_itself_and_all_is_counted() {
    let mut node = Stock::start().await;
    let admin = [("authorization", node.admin.as_str())];
    let oli = json!({ "username": "oli", "password": "battery staple", "role": "operator" });
    assert_eq!(node.send("POST", "/api/v1/auth/users", &admin, &oli).await.status, 201);
    let operator = format!("Bearer {}", node.site.token("oli", "battery staple").await);
    assert_eq!(node.counts().await, [2, 0, 0, 0, 0]);

    node.move_to(2);
    for _ in 0..FREE {
        let answer = node.enter("login", "admin", "guess").await;
        let want = (401, "bad_credentials", "Incorrect username or password");
        assert_eq!(refusal(&answer), want);
    }
    node.move_to(3);
    let locked = node.enter("login", "admin", "tandem-dev").await;
    assert_eq!((locked.status, refusal(&locked).1), (429, "locked_out"));
    let seconds: u64 = locked.headers["retry-after"].to_str().unwrap().parse().unwrap();
    assert!((200..=300).contains(&seconds), "{seconds}");
    assert_eq!(node.enter("login", "oli", "battery staple").await.status, 200);

    for name in 0..FREE {
        assert_eq!(node.enter("login", &format!("user{name}"), "guess").await.status, 401);
    }
    assert_eq!(node.enter("login", "oli", "battery staple").await.status, 429, "its address");
    node.move_to(4);
    assert_eq!(node.enter("login", "oli", "battery staple").await.status, 200);

    for (method, path, authorization) in
        [("GET", "/api/v1/groups", "Bearer junk"), ("DELETE", "/api/v1/subscribers/1", &operator)]
    {
        node.send(method, path, &[("authorization", authorization)], &Value::Null).await;
    }
    assert_eq!(node.counts().await, [4, 10, 2, 1, 1]);

    node.move_to(5);
    registration_is_closed_until_a_setting_opens_it_and_slow_then(&node).await;
}

async fn registration_is_closed_until_a_setting_opens_it_and_slow_then(node: &Stock) {
    // A refusal that is not about a password is no guess.
    for _ in 0..2 * FREE {
        let closed = node.enter("register", "guest", "12345678").await;
        assert_eq!(refusal(&closed), (403, "denied", "Registration is closed"));
    }
    let admin = [("authorization", node.admin.as_str())];
    let open = json!({ "allow_registration": true, "max_login_attempts": 2 });
    assert_eq!(node.send("PUT", "/api/v1/auth/settings", &admin, &open).await.status, 200);
    for n in 0..2 {
        let made = node.enter("register", &format!("guest{n}"), "12345678").await;
        assert_eq!((made.status, &made.body["data"]["role"]), (201, &json!("viewer")));
    }
    assert_eq!(refusal(&node.enter("register", "guest", "12345678").await).1, "locked_out");
}
