//! `If-Match` on a running node: a write applies only to the version that the caller has read.

use crate::support::site::{Reply, Site};
use futures::future::join_all;
use serde_json::{Value, json};
use std::assert_matches;

/// A node and an administrator's token.
struct Admin {
    site: Site,
    token: String,
}

impl Admin {
    async fn open() -> Self {
        let site = Site::start(&[]).await;
        Self { token: site.token("admin", "tandem-dev").await, site }
    }

    async fn call(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &Value,
    ) -> Reply {
        self.site.call(&self.token, method, path, headers, body).await
    }

    async fn get(&self, path: &str) -> Value {
        let reply = self.call("GET", path, &[], &Value::Null).await;
        assert_eq!(reply.status, 200, "{path}: {}", reply.body);
        reply.body
    }

    /// Returns the `ETag` of a resource.
    async fn tag(&self, path: &str) -> String {
        let reply = self.call("GET", path, &[], &Value::Null).await;
        let tag = reply.headers.get("etag").unwrap_or_else(|| panic!("{path} has no version"));
        tag.to_str().unwrap().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_applies_only_to_the_version_that_was_read() {
    let node = Admin::open().await;
    let sessions = node.get("subscribers?type=pppoe").await;
    let session = format!("subscribers/{}", sessions["data"]["sessions"][0]["id"]);
    let rate = format!("{session}/rate");
    let rows = [
        // the path that returns the version, then the write
        (session.as_str(), "PUT", rate.as_str(), json!({ "rate_down": 5000, "rate_up": 6000 })),
        ("auth/settings", "PUT", "auth/settings", json!({ "max_login_attempts": 9 })),
        ("system/general", "PUT", "system/general", json!({ "name": "north" })),
        ("system/banner", "PUT", "system/banner", json!({ "login_banner": "Hands off" })),
        ("config/retention", "PUT", "config/retention", json!({ "max_versions": 9 })),
        ("rules", "POST", "rules", json!({ "action": "block", "protocol": "tcp" })),
        ("aliases", "POST", "aliases", json!({ "name": "home", "alias_type": "host" })),
        (
            "dhcp/v4/reservations",
            "POST",
            "dhcp/v4/reservations",
            json!({ "ip_address": "100.65.0.99", "mac_address": "02:00:00:00:00:63" }),
        ),
        (
            "routes",
            "POST",
            "routes",
            json!({ "destination": "192.0.2.0/24", "gateway": "10.0.0.9" }),
        ),
        ("interfaces/lo/role", "PUT", "interfaces/lo/role", json!({ "role": "management" })),
        ("interfaces/config/lo", "PUT", "interfaces/config/lo", json!({ "description": "id" })),
        ("vlans", "POST", "vlans", json!({ "vlan_id": 100, "parent": "eth2" })),
        ("vlans", "PUT", "vlans/eth2.100", json!({ "vlan_id": 7, "parent": "eth2" })),
        ("vlans", "DELETE", "vlans/eth2.7", Value::Null),
        (
            "system/config/candidate",
            "POST",
            "system/config/set",
            json!({ "path": "system.contact", "value": "noc" }),
        ),
        ("system/config/compare", "POST", "system/config/commit", json!({})),
        ("system/config", "POST", "config/save", json!({ "comment": "before the move" })),
        (session.as_str(), "DELETE", session.as_str(), Value::Null),
    ];
    for (read, method, write, body) in rows {
        let row = format!("{method} {write}");
        let tag = node.tag(read).await;
        let refused = node.call(method, write, &[("if-match", "\"1\"")], &body).await;
        assert_eq!(refused.status, 412, "{row}: {}", refused.body);
        let message = refused.body["message"].as_str().unwrap();
        assert!(message.contains(&format!("revision {}", tag.trim_matches('"'))), "{message}");
        assert_eq!(node.tag(read).await, tag, "{row} changed something");

        let done = node.call(method, write, &[("if-match", &tag)], &body).await;
        assert_matches!(done.status, 200 | 201, "{row}: {}", done.body);
        let again = node.call(method, write, &[("if-match", &tag)], &body).await;
        assert_matches!(again.status, 404 | 412, "{row} again: {}", again.body);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_of_several_concurrent_writers_succeeds() {
    let node = Admin::open().await;
    let sessions = node.get("subscribers?type=dhcp").await;
    let session = format!("subscribers/{}", sessions["data"]["sessions"][0]["id"]);
    for (read, method, write, field) in [
        (session.as_str(), "PUT", format!("{session}/rate"), "rate_down"),
        ("system/general", "PUT", "system/general".to_owned(), "name"),
        ("system/config/candidate", "POST", "system/config/set".to_owned(), "value"),
    ] {
        let tag = node.tag(read).await;
        let one = async |n: u32| {
            let body = match field {
                "rate_down" => json!({ "rate_down": 1000 + n, "rate_up": 0 }),
                "name" => json!({ "name": format!("site{n}") }),
                _ => json!({ "path": "system.contact", "value": format!("noc{n}") }),
            };
            node.call(method, &write, &[("if-match", &tag)], &body).await.status
        };
        let mut all = join_all((0..8).map(one)).await;
        all.sort_unstable();
        assert_eq!(all, [200, 412, 412, 412, 412, 412, 412, 412], "{method} {write}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_succeeds_although_the_version_has_changed() {
    let node = Admin::open().await;
    let tag = node.tag("system/general").await;
    let headers = [("if-match", tag.as_str()), ("idempotency-key", "order-1")];
    let body = json!({ "name": "north" });
    for _ in 0..2 {
        assert_eq!(node.call("PUT", "system/general", &headers, &body).await.status, 200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_static_subscriber_and_a_webhook_show_their_version_in_lists() {
    let node = Admin::open().await;
    let path = "policy/subscribers/100.65.200.1";
    let allow = json!({ "allowed": true });
    let any = [("if-match", "*")];
    let refused = node.call("PUT", &format!("{path}/allowed"), &any, &allow).await;
    assert_eq!(refused.status, 412, "the subscriber does not exist yet: {}", refused.body);
    let created = node.call("PUT", &format!("{path}/allowed"), &[], &allow).await.body;
    let hook = json!({ "url": "https://crm.example.net/x", "events": ["session.up"] });
    let hook = node.call("POST", "webhooks", &[], &hook).await.body;
    let hook = format!("webhooks/{}", hook["data"]["id"].as_str().unwrap());
    for (list, name, path) in
        [("policy/subscribers", "subscribers", path), ("webhooks", "webhooks", hook.as_str())]
    {
        let listed = node.get(list).await["data"][name][0]["revision"].as_u64().unwrap();
        for (revision, status) in [(listed - 1, 412), (listed, 200), (listed, 404)] {
            let version = revision.to_string();
            let reply = node.call("DELETE", path, &[("if-match", &version)], &Value::Null).await;
            assert_eq!(reply.status, status, "{path} at {revision}: {}", reply.body);
        }
    }
    assert!(created["data"]["revision"].as_u64().is_some_and(|revision| revision > 0), "{created}");
    let ban = "policy/bans/all/198.51.100.7";
    let refused = node.call("PUT", ban, &any, &Value::Null).await;
    assert_eq!(refused.status, 400, "a ban has no version: {}", refused.body);
    assert_eq!(node.get("policy/bans").await["data"]["count"], 0);
}
