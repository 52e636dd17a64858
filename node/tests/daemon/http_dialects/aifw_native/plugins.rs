//! The Plugins page.

use super::{Firewall, wait_for};
use crate::support::mock::Mock;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn a_blocklist_is_banned_and_its_end_is_logged_and_posted() {
    let (firewall, receiver) = (Firewall::start().await, Mock::start(json!({})).await);
    let toggle = async |name, enabled| {
        firewall
            .expect_ok("POST", "plugins/toggle", &json!({ "name": name, "enabled": enabled }))
            .await
    };
    let blocklist: Vec<_> = (0..250).map(|host| format!("198.51.100.{host}")).collect();
    for (name, settings) in [
        ("ip_reputation", json!({ "blocklist": blocklist })),
        ("webhook", json!({ "url": receiver.url })),
        ("logging", json!({ "max_entries": 5 })),
    ] {
        firewall
            .expect_ok("PUT", &format!("plugins/{name}/config"), &json!({ "settings": settings }))
            .await;
        toggle(name, true).await;
    }
    assert_eq!(firewall.get("plugins").await["running"], 3);
    assert_eq!(firewall.get("plugins/webhook/config").await["settings"]["url"], "********");
    wait_for("the list is banned", async || firewall.bans().len() == 250).await;
    toggle("ip_reputation", false).await;
    let lifted = || {
        let events = receiver
            .requests()
            .into_iter()
            .flat_map(|request| request["body"]["events"].as_array().unwrap().clone());
        events.filter(|event| event["type"] == "unban").count()
    };
    wait_for("each lifted ban is posted once", async || {
        firewall.bans().is_empty() && lifted() == 250
    })
    .await;
    let log = firewall.get("plugins/logging/logs").await;
    assert_eq!(log["entries"].as_array().unwrap().len(), 5, "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_request_of_the_webhook_is_repeated() {
    let firewall = Firewall::start().await;
    let refusing = Mock::refusing(|_| true, json!({})).await;
    let accepting = Mock::start(json!({})).await;
    let configure = async |name: &str, settings| {
        let path = format!("plugins/{name}/config");
        firewall.expect_ok("PUT", &path, &json!({ "settings": settings })).await;
        firewall
            .expect_ok("POST", "plugins/toggle", &json!({ "name": name, "enabled": true }))
            .await;
    };
    configure("ip_reputation", json!({ "blocklist": [] })).await;
    configure("webhook", json!({ "url": refusing.url })).await;
    configure("ip_reputation", json!({ "blocklist": ["198.51.100.1"] })).await;
    wait_for("the ban is refused", async || !refusing.requests().is_empty()).await;
    configure("webhook", json!({ "url": accepting.url })).await;
    wait_for("it is posted again", async || !accepting.requests().is_empty()).await;
    let body = &accepting.requests()[0]["body"];
    assert_eq!(body["events"][0]["type"], "ban");
    assert_eq!(*body, refusing.requests()[0]["body"]);
}
