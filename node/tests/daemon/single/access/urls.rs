//! The token in a stored URL reaches only those who may see secrets.

use super::*;

/// Nothing listens on this port.
const URL: &str = "https://127.0.0.1:1/hook?token=T0KEN";
const MASKED: &str = "https://127.0.0.1:1/********";

/// Returns a node with [`URL`] in a webhook and in several settings, and the path of its blocklist.
async fn start() -> (Node, String) {
    let node = Node::new(0).await;
    let admin = node.admin().await;
    let hook = json!({ "url": URL, "events": ["session.up"] });
    node.call("POST", "webhooks", &admin, hook).await.is(200);
    let list = json!({ "name": "ads", "url": URL, "enabled": false });
    let list = node.call("POST", "dns/blocklists", &admin, list).await.is(201);
    let provider = json!({ "providers": { "own": { "endpoint": URL, "model": "m" } } });
    node.call("PUT", "settings/ai", &admin, provider).await.is(200);
    node.call("PUT", "ddns/config", &admin, json!({ "ip_echo_url_v4": URL })).await.is(200);
    let service = json!({ "id": "portal", "config": { "servers": [{ "url": URL }] } });
    node.call("POST", "reverse-proxy/http/services", &admin, service).await.is(201);
    (node, format!("dns/blocklists/{}", list["data"]["id"].as_str().unwrap()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_gets_only_the_server_of_a_url() {
    let (node, _) = start().await;
    node.add_user("olga", "operator").await;
    let admin = node.admin().await;
    let reader = node.auth("olga", "password").await;

    for path in [
        "webhooks",
        "dns/blocklists",
        "settings/ai",
        "ddns/config",
        "reverse-proxy/http/services",
        "system/config",
        "config/export",
    ] {
        let shown = node.get(path, &reader).await.is(200).to_string();
        assert!(shown.contains(MASKED) && !shown.contains("T0KEN"), "{path}: {shown}");
        let whole = node.get(path, &admin).await.is(200).to_string();
        assert!(whole.contains(URL), "{path}: {whole}");
    }
    let error = node.get("settings/ai/models?provider=own", &reader).await.is(502).to_string();
    assert!(error.contains(MASKED) && !error.contains("T0KEN"), "{error}");
    let audit = node.get("auth/audit", &admin).await.is(200).to_string();
    assert!(audit.contains(MASKED) && !audit.contains("T0KEN"), "{audit}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_url_that_is_written_back_masked_keeps_its_token() {
    let (node, list) = start().await;
    let permissions = [
        "backup:read",
        "backup:write",
        "dns:read",
        "dns:write",
        "proxy:read",
        "proxy:write",
        "settings:read",
        "settings:write",
        "webhooks:read",
        "webhooks:write",
    ];
    node.add_role("editor", &permissions).await;
    node.add_user("eve", "editor").await;
    let admin = node.admin().await;
    let eve = node.auth("eve", "password").await;

    for path in ["settings/ai", "ddns/config", "reverse-proxy/http/services/portal"] {
        let shown = node.get(path, &eve).await.is(200)["data"].take();
        assert!(shown.to_string().contains(MASKED), "{path}: {shown}");
        node.call("PUT", path, &eve, shown).await.is(200);
    }
    let renamed = json!({ "name": "renamed", "url": MASKED, "enabled": false });
    node.call("PUT", &list, &eve, renamed).await.is(200);
    let tree = node.get("config/export", &eve).await.is(200);
    node.call("POST", "config/import", &eve, tree).await.is(200);
    let stored = node.get("config/export", &admin).await.is(200).to_string();
    assert_eq!(stored.matches(URL).count(), 4, "{stored}");

    let moved = json!({ "name": "ads", "url": "https://127.0.0.2:1/********", "enabled": false });
    node.call("PUT", &list, &eve, moved).await.is(422);
    // A program that manages webhooks finds its own by the URL.
    assert_eq!(node.get("webhooks", &eve).await.is(200)["data"]["webhooks"][0]["url"], URL);
}
