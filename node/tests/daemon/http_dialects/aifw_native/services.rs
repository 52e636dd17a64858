//! The DNS resolver and NTP pages.

use super::{Firewall, assert_fields};
use axum::Router;
use axum::routing::get;
use serde_json::{Value, json};
use tokio::net::TcpListener;

#[tokio::test(flavor = "multi_thread")]
async fn settings_round_trip_and_fixed_values_are_refused() {
    let firewall = Firewall::start().await;
    assert_fields(&firewall.get("dns").await, "servers");
    assert_fields(
        &firewall.get("dns/resolver/status").await,
        "running version backend total_hosts total_domains total_acls queries_total cache_hits
         cache_misses listening_udp listening_tcp last_switch_at last_switch_result probe_enabled",
    );
    assert_fields(&firewall.get("time/status").await, "running version sources_count");
    for (path, name, wanted, fixed) in [
        ("dns/resolver/config", "cache_max_ttl", json!(3600), "port"),
        ("time/config", "ntp_rate_burst", json!(8), "ptp_domain"),
    ] {
        let mut form = firewall.get(path).await;
        form[name] = wanted;
        assert_fields(&firewall.expect_ok("PUT", path, &form).await, "message");
        assert_eq!(firewall.get(path).await, form);
        form[fixed] = json!(7);
        assert_eq!(firewall.call("PUT", path, &form).await.status, 400, "{path}");
    }
    let mut form = firewall.get("dns/resolver/config").await;
    form["forwarding_enabled"] = json!(true);
    form["forwarding_servers"] = json!(["192.0.2.53"]);
    firewall.expect_ok("PUT", "dns/resolver/config", &form).await;
    assert_eq!(firewall.get("dns/resolver/config").await, form);
    let applied = firewall.expect_ok("POST", "dns/resolver/apply", &Value::Null).await;
    assert_fields(&applied, "backend enabled probe_udp probe_tcp rolled_back previous message");
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_are_created_disabled_and_deleted() {
    let firewall = Firewall::start().await;
    let host = json!({
        "hostname": "portal", "domain": "isp.example", "record_type": "A", "value": "192.0.2.80",
        "mx_priority": null, "description": null, "enabled": true,
    });
    let domain = |server| json!({ "domain": "corp.example", "server": server, "enabled": true });
    let source = json!({ "address": "ntp.example.net", "nts": false, "min_poll": 4, "max_poll": 10, "enabled": true });
    for (path, form) in [
        ("dns/resolver/hosts", host),
        ("dns/resolver/domains", domain("192.0.2.53")),
        ("dns/resolver/domains", domain("192.0.2.53:5353")),
        ("time/sources", source),
    ] {
        let reply = firewall.call("POST", path, &form).await;
        assert_eq!(reply.status, 201, "{reply:?}");
        let mut record = firewall.get(path).await["data"][0].take();
        assert_eq!(record["id"], reply.body["data"]["id"]);
        let one = format!("{path}/{}", record["id"].as_str().unwrap());
        record["enabled"] = json!(false);
        firewall.expect_ok("PUT", &one, &record).await;
        assert_eq!(firewall.get(path).await["data"][0], record);
        assert_fields(&firewall.expect_ok("DELETE", &one, &Value::Null).await, "message");
        assert_eq!(firewall.get(path).await["data"], json!([]));
    }
    let acl = json!({ "network": "198.51.100.0/24", "action": "allow", "description": null });
    let acl = firewall.expect_ok("POST", "dns/resolver/acls", &acl).await["data"].take();
    assert_eq!(firewall.get("dns/resolver/acls").await["data"], json!([acl]));
    let one = format!("dns/resolver/acls/{}", acl["id"].as_str().unwrap());
    assert_fields(&firewall.expect_ok("DELETE", &one, &Value::Null).await, "message");
    assert_eq!(firewall.get("dns/resolver/acls").await["data"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn buttons_switch_the_services_on_and_off() {
    let firewall = Firewall::start().await;
    firewall.expect_ok("POST", "time/sources", &json!({ "address": "192.0.2.123" })).await;
    let report = "backend enabled probe_udp probe_tcp rolled_back previous message";
    for (service, answer) in [("dns/resolver", report), ("time", "message")] {
        for (button, is_on) in
            [("start", true), ("apply", true), ("restart", true), ("stop", false)]
        {
            let body =
                firewall.expect_ok("POST", &format!("{service}/{button}"), &Value::Null).await;
            assert_fields(&body, answer);
            let form = firewall.get(&format!("{service}/config")).await;
            assert_eq!(form["enabled"], is_on, "{service}/{button}");
        }
        let log = firewall.get(&format!("{service}/logs")).await;
        assert_eq!(log, json!({ "data": [] }), "this node runs no daemons");
    }
    let stats = firewall.get("dns/stats").await;
    assert_fields(&stats, "ts cache rpz");
    assert_fields(
        &stats["cache"],
        "entries max_entries hits misses insertions evictions hit_rate_pct",
    );
    assert_fields(&stats["rpz"], "rules zones hits per_zone");
}

#[tokio::test(flavor = "multi_thread")]
async fn block_lists_are_fetched_one_by_one_or_all() {
    let firewall = Firewall::start().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let names = Router::new().route("/", get(async || "0.0.0.0 ads.example\n"));
    tokio::spawn(async move { axum::serve(listener, names).await });
    let form = json!({ "name": "ads", "category": "ads", "url": url, "format": "hosts" });
    let list = firewall.expect_ok("POST", "dns/blocklists", &form).await;
    let one = format!("dns/blocklists/{}", list["id"].as_str().unwrap());
    let fetched = firewall.expect_ok("POST", &format!("{one}/refresh"), &Value::Null).await;
    assert_fields(&fetched, "source_id ok rule_count bytes sha256");
    assert_eq!((&fetched["ok"], &fetched["rule_count"]), (&json!(true), &json!(1)));
    assert_eq!(firewall.get(&one).await["rule_count"], 1);
    let all = firewall.expect_ok("POST", "dns/blocklists/refresh-all", &Value::Null).await;
    assert_eq!(all, json!([fetched]));
}

#[tokio::test(flavor = "multi_thread")]
async fn blocklists_and_single_domains_have_no_envelope() {
    let firewall = Firewall::start().await;
    let form = json!({
        "name": "ads", "category": "ads", "url": "https://lists.example.net/ads.txt",
        "format": "hosts", "enabled": false, "action": "nxdomain", "redirect_ip": null,
    });
    let list = firewall.expect_ok("POST", "dns/blocklists", &form).await;
    let one = format!("dns/blocklists/{}", list["id"].as_str().unwrap());
    let changed = firewall.expect_ok("PUT", &one, &json!({ "action": "nodata" })).await;
    assert_eq!((&changed["action"], &changed["name"]), (&json!("nodata"), &json!("ads")));
    assert_eq!(firewall.get("dns/blocklists?category=ads").await, json!([changed]));
    assert_eq!(firewall.get("dns/blocklists?enabled=true").await, json!([]));
    assert_eq!(firewall.call("DELETE", &one, &Value::Null).await.status, 204);
    for path in ["dns/customblocks", "dns/whitelist"] {
        let entry = firewall.expect_ok("POST", path, &json!({ "pattern": "x.example" })).await;
        assert_eq!(firewall.get(path).await, json!([entry]));
        let one = format!("{path}/{}", entry["id"].as_str().unwrap());
        assert_eq!(firewall.call("DELETE", &one, &Value::Null).await.status, 204);
    }
    let mut schedule = firewall.get("dns/blocklists/schedule").await;
    assert_fields(&schedule, "cron on_boot concurrency enabled");
    schedule["cron"] = json!("0 0 */6 * * *");
    assert_eq!(firewall.expect_ok("PUT", "dns/blocklists/schedule", &schedule).await, schedule);
    let off =
        firewall.expect_ok("PUT", "dns/blocklists/enabled", &json!({ "enabled": false })).await;
    assert_eq!(off, json!({ "enabled": false }));
}
