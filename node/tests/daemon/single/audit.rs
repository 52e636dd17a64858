//! Audit records of changed and deleted objects.

use crate::support::site::Site;
use model::Collection;
use serde_json::{Value, json};

const SECRET: &str = "0123456789abcdef";

/// Stores a dead letter, as a failed webhook delivery does.
async fn dead_letter(site: &Site) {
    let letter =
        json!({ "webhook": "a1b2c3d4", "attempts": 10, "error": "answered 500", "event": null });
    site.put_document(Collection::WebhookDeadLetter, "7-1", &letter).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_has_the_previous_value_but_no_secret() {
    let token = "165f9a790787fc38";
    let site = Site::start(&[("api.freeradius.token", json!(token))]).await;
    let admin = site.token("admin", "tandem-dev").await;
    dead_letter(&site).await;
    let batch =
        json!({ "name": "wifi", "strategy": "prefix", "prefix": "wifi", "number_of_users": 2 });
    let created = site.call(token, "POST", "batch", &[], &batch).await;
    let password = created.body["user_credentials"][0][1].as_str().unwrap().to_owned();
    let hook =
        json!({ "url": "https://crm.example.net/x", "events": ["session.up"], "secret": SECRET });
    let hook = site.call(&admin, "POST", "webhooks", &[], &hook).await.body;
    let hook = format!("webhooks/{}", hook["data"]["id"].as_str().unwrap());
    let draft = json!({ "path": "api.purenas.key", "value": SECRET });
    site.call(&admin, "POST", "system/config/set", &[], &draft).await;

    let ban = "policy/bans/all/198.51.100.7";
    // The request, its audit action, and a JSON pointer that must exist in `before`.
    let rows = [
        ("DELETE", hook.as_str(), Value::Null, "webhook.delete", "/url"),
        ("DELETE", "webhooks/dead-letters/7-1", Value::Null, "dead_letter.delete", "/error"),
        ("PUT", ban, Value::Null, "policy.ban", "/banned"),
        ("DELETE", ban, Value::Null, "policy.ban", "/banned"),
        (
            "PUT",
            "radius/users/wifi1",
            json!({ "is_active": false }),
            "radius.user_update",
            "/batch",
        ),
        ("DELETE", "radius/users/wifi1", Value::Null, "radius.user_remove", "/is_active"),
        ("DELETE", "radius/batches/wifi", Value::Null, "radius.batch_remove", "/users"),
        ("POST", "system/config/discard", Value::Null, "config.discard", "/changes/0/path"),
    ];
    for (method, path, body, action, pointer) in rows {
        let done = site.call(&admin, method, path, &[], &body).await;
        assert_eq!(done.status, 200, "{method} {path}: {}", done.body);
        let trail = site.call(&admin, "GET", "auth/audit?limit=1", &[], &Value::Null).await.body;
        let record = &trail["data"]["audit"][0];
        assert_eq!(record["action"], action, "{record}");
        assert!(record["before"].pointer(pointer).is_some(), "{action} lacks {pointer}: {record}");
        for secret in [SECRET, password.as_str(), token] {
            assert!(!record.to_string().contains(secret), "{action} leaks {secret}");
        }
    }
    let bans = site.call(&admin, "GET", "auth/audit?limit=6", &[], &Value::Null).await.body;
    let was = |n: usize| bans["data"]["audit"][n]["before"]["banned"].clone();
    assert_eq!((was(4), was(5)), (json!(true), json!(false)), "banned, then unbanned");
}
