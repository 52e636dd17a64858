//! Changes of a pool and of a RADIUS server in the web console, typed as people type them.

use crate::support::site::Site;
use serde_json::{Value, json};

async fn config(site: &Site, token: &str) -> Value {
    let reply = site.call(token, "GET", "system/config", &[], &Value::Null).await;
    reply.body["data"]["config"].clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_form_each_adds_changes_and_deletes_a_radius_server() {
    let site = Site::start(&[]).await;
    let token = site.token("admin", "tandem-dev").await;
    let secret = ("secret", "a long enough shared secret");
    let fields = [
        ("name", "billing"),
        ("address", "127.0.0.1:21812"),
        secret,
        ("login", "radius"),
        ("has_accounting", "yes"),
        ("has_coa", "yes"),
        ("nas_address", "10.0.0.1"),
        ("source", "nas-address"),
    ];
    let form = site.page(&token, "/settings/add/radius-server").await;
    assert!(form.contains(r#"<option value="nas-address" selected>"#), "{form}");
    let page = site.submit(&token, "/settings/add/radius-server", &fields).await;
    assert!(page.contains("Saved."), "{page}");
    assert_eq!(config(&site, &token).await["radius"]["source"], "nas-address");

    let own_page = "/settings/radius-server?name=billing";
    assert!(site.page(&token, own_page).await.contains(r#"value="127.0.0.1:21812""#));
    let page = site.submit(&token, own_page, &[("address", "127.0.0.2:21645"), secret]).await;
    assert!(page.contains("Saved."), "{page}");
    let radius = &config(&site, &token).await["radius"];
    assert_eq!(radius["authentication"]["servers"]["billing"]["port"], 21_645);
    assert_eq!(radius["accounting"]["servers"]["billing"]["port"], 21_646);
    assert_eq!(radius["coa"]["senders"]["billing"]["address"], "127.0.0.2");

    let page = site.submit(&token, own_page, &[("delete", "yes")]).await;
    assert!(page.contains("Saved.") && !page.contains("127.0.0.2"), "{page}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pool_is_enlarged_by_its_network_and_gets_cgnat_by_its_public_addresses() {
    let homes = json!({
        "group": "dev", "service": "pppoe", "range": "100.70.0.2-100.70.0.254", "prefix_len": 24,
        "gateway": "100.70.0.1", "on_request": true,
    });
    let site = Site::start(&[("pools.homes", homes)]).await;
    let token = site.token("admin", "tandem-dev").await;
    let fields = [
        ("range", "100.70.0.0/22"),
        ("_shown.range", "100.70.0.2-100.70.0.254"),
        ("nat.public", "203.0.113.32/28"),
        ("_shown.nat.public", ""),
    ];
    let page = site.submit(&token, "/settings?at=pools.homes", &fields).await;
    assert!(page.contains("Saved."), "{page}");
    let pool = &config(&site, &token).await["pools"]["homes"];
    assert_eq!(pool["range"], "100.70.0.2-100.70.3.254");
    assert_eq!(pool["prefix_len"], 22);
    assert_eq!(pool["nat"]["ports_per_block"], 1024);
}
