//! The pages of the reverse proxy.

use super::{Firewall, assert_fields};
use serde_json::{Value, json};

/// Returns a form for each table, with the fields of its rows.
fn forms() -> [(&'static str, Value, &'static str); 7] {
    let servers =
        json!({ "servers": [{ "url": "http://127.0.0.1:1" }], "passHostHeader": true }).to_string();
    [
        (
            "entrypoints",
            json!({ "name": "web", "address": ":8000", "config_json": "{}" }),
            "address config_json enabled",
        ),
        (
            "entrypoints",
            json!({ "name": "game", "address": ":8000/udp" }),
            "address config_json enabled",
        ),
        (
            "http/services",
            json!({ "name": "portal", "service_type": "loadBalancer", "config_json": servers }),
            "service_type config_json enabled",
        ),
        (
            "http/middlewares",
            json!({ "name": "login", "middleware_type": "basicAuth", "config_json": r#"{"users":["ann:$apr1$x$hidden"],"realm":""}"# }),
            "middleware_type config_json enabled",
        ),
        (
            "http/routers",
            json!({ "name": "portal", "rule": "Path(`/`)", "service": "portal", "entry_points": r#"["web"]"#, "middlewares": r#"["login"]"#, "tls_json": null }),
            "rule service entry_points middlewares priority tls_json enabled",
        ),
        (
            "tls/certs",
            json!({ "name": "own", "cert_file": "/a.crt", "key_file": "/a.key", "stores_json": "[]" }),
            "cert_file key_file stores_json",
        ),
        (
            "tls/options",
            json!({ "name": "modern", "config_json": r#"{"minVersion":"VersionTLS13"}"# }),
            "config_json",
        ),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_survive_being_sent_back_and_objects_in_use_stay() {
    let firewall = Firewall::start().await;
    for (table, form, fields) in forms() {
        let row = firewall.expect_ok("POST", &format!("reverse-proxy/{table}"), &form).await;
        assert_fields(&row, &format!("id name created_at {fields}"));
        firewall
            .expect_ok(
                "PUT",
                &format!("reverse-proxy/{table}/{}", row["id"].as_str().unwrap()),
                &row,
            )
            .await;
        assert!(
            firewall
                .get(&format!("reverse-proxy/{table}"))
                .await
                .as_array()
                .unwrap()
                .contains(&row),
            "{row}"
        );
        assert!(!row.to_string().contains("hidden"), "{row}");
    }
    let state = firewall.site.daemon.member.get().unwrap().context.store.state();
    assert_eq!(
        context::settings::running(&state).config.proxy.http_middlewares["login"]
            .users
            .as_ref()
            .unwrap()
            .expose(),
        "ann:$apr1$x$hidden"
    );
    let refused = firewall.call("DELETE", "reverse-proxy/http/services/portal", &Value::Null).await;
    assert_eq!(
        (refused.status, refused.body),
        (409, json!("portal is in use: proxy.http_routers.portal.service"))
    );
    let elsewhere = json!({ "name": "ssh", "address": "10.0.0.1:22" });
    assert!(
        firewall
            .refusal("POST", "reverse-proxy/entrypoints", &elsewhere)
            .await
            .contains("only a port")
    );
    let started = firewall.expect_ok("POST", "reverse-proxy/start", &Value::Null).await;
    assert!(started["message"].as_str().unwrap().contains("proxy.address"), "{started}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tcp_router_takes_entry_points_separated_by_commas() {
    let firewall = Firewall::start().await;
    let add = async |table: &str, form: Value| {
        firewall.expect_ok("POST", &format!("reverse-proxy/{table}"), &form).await
    };
    add("entrypoints", json!({ "name": "a", "address": ":5432" })).await;
    add("entrypoints", json!({ "name": "b", "address": ":5433" })).await;
    let servers = r#"{"servers":[{"address":"127.0.0.1:1"}]}"#;
    add("tcp/services", json!({ "name": "db", "config_json": servers })).await;
    let router =
        json!({ "name": "db", "rule": "HostSNI(`*`)", "service": "db", "entry_points": "a, b" });
    assert_eq!(add("tcp/routers", router).await["entry_points"], r#"["a","b"]"#);
}
