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
