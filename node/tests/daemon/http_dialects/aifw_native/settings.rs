//! The small sections of the settings page, and the identity providers.

use super::{Firewall, wait_for};
use crate::support::ports::free;
use serde_json::{Value, json};
use std::process::Stdio;
use tokio::process::Command;

#[tokio::test(flavor = "multi_thread")]
async fn each_form_can_be_sent_back_and_a_setting_without_effect_is_refused() {
    let firewall = Firewall::start().await;
    for (path, key, value) in [
        ("settings/tls", "min_version", json!("tls13")),
        ("settings/valkey", "retention_minutes", json!(20)),
        ("settings/dashboard-history", "history_seconds", json!(300)),
        ("settings/ids-alerts", "max_mb", json!(12)),
        ("settings/general", "location", json!("cellar")),
        ("reverse-proxy/config", "log_level", json!("WARN")),
    ] {
        let mut form = firewall.get(path).await;
        form[key] = value.clone();
        firewall.expect_ok("PUT", path, &form).await;
        assert_eq!(firewall.get(path).await[key], value, "{path}");
    }
    assert_eq!(firewall.get("settings/unknown").await, json!({}));
    for (path, key) in [
        ("settings/metrics", "backend"),
        ("settings/tls", "block_expired"),
        ("ids/config", "worker_count"),
    ] {
        assert!(
            firewall.refusal("PUT", path, &json!({ key: false })).await.contains(key),
            "{path}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_begins_at_the_provider_and_ends_only_with_our_state() {
    let firewall = Firewall::start().await;
    let form = json!({
        "name": "Staff", "provider_type": "keycloak", "client_id": "bng", "client_secret": "hidden",
        "auth_url": "https://127.0.0.1:1/auth", "token_url": "https://127.0.0.1:1/token", "userinfo_url": "https://127.0.0.1:1/me",
    });
    assert!(
        !firewall
            .expect_ok("POST", "auth/oauth/providers", &form)
            .await
            .to_string()
            .contains("hidden")
    );
    let get = async |path: &str| {
        firewall.call_as("", "GET", &format!("auth/oauth/staff/{path}"), &Value::Null).await
    };
    let begun = get("authorize?binding=mine").await.body;
    let (url, state) = (begun["authorize_url"].as_str().unwrap(), begun["state"].as_str().unwrap());
    assert!(
        url.starts_with("https://127.0.0.1:1/auth?") && url.contains("code_challenge_method=S256"),
        "{url}"
    );
    for (query, status) in [
        (format!("state={state}&binding=mine"), 400),
        (format!("code=c&state={state}"), 403),
        (format!("code=c&state=x{state}&binding=mine"), 403),
        // Nothing listens at the token endpoint.
        (format!("code=c&state={state}&binding=mine"), 502),
    ] {
        assert_eq!(get(&format!("callback?{query}")).await.status, status, "{query}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_is_stored_in_redis_and_restored_from_it() {
    let port = free(1).port().to_string();
    let arguments =
        ["--bind", "127.0.0.1", "--port", &port, "--save", "", "--requirepass", "secret"];
    let Ok(_server) = Command::new("redis-server")
        .args(arguments)
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()
    else {
        println!("SKIPPED: redis-server is not installed, so no history was stored");
        return;
    };
    let redis = async |command: &[&str]| {
        let output = Command::new("redis-cli")
            .args(["-p", &port, "-a", "secret"])
            .args(command)
            .output()
            .await
            .unwrap();
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };
    wait_for("the server responds", async || redis(&["ping"]).await == "PONG").await;
    let firewall = Firewall::start().await;
    firewall.site.set(&[("dashboard.valkey_password", json!("secret"))]).await;
    let switch = async |enabled: bool, status: &str| {
        firewall
            .expect_ok(
                "PUT",
                "settings/valkey",
                &json!({ "enabled": enabled, "url": format!("redis://127.0.0.1:{port}") }),
            )
            .await;
        wait_for(status, async || firewall.get("settings/valkey").await["status"] == status).await;
    };
    switch(true, "connected").await;
    wait_for("a sample is stored", async || !redis(&["keys", "*"]).await.is_empty()).await;
    let key = redis(&["keys", "*"]).await;
    let mut earlier: Value = serde_json::from_str(&redis(&["lindex", &key, "0"]).await).unwrap();
    earlier["at"] = json!(7);
    redis(&["lpush", &key, &earlier.to_string()]).await;
    // A change of the settings connects again, as a start does.
    firewall.site.set(&[("dashboard.history_s", json!(900))]).await;
    wait_for("the earlier sample is restored", async || {
        firewall.site.daemon.api().process.live.trace_history()[0].at == 7
    })
    .await;
    switch(false, "disabled").await;
}
