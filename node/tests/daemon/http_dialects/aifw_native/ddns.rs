//! The dynamic DNS pages, and DHCP service control and logs.

use super::{Firewall, assert_fields};
use crate::support::ports::free;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn a_ddns_record_needs_a_server_and_reports_a_failed_update() {
    let firewall = Firewall::start().await;
    let record = json!({
        "provider_id": 1, "hostname": "gw.dyn.example", "record_type": "a", "source": "explicit",
        "interface": "", "explicit_ip": "192.0.2.7", "ttl": 60, "enabled": true,
    });
    assert!(firewall.refusal("POST", "ddns/records", &record).await.contains("ddns.dns_server"));
    let mut server = firewall.get("dhcp/ddns").await;
    assert_fields(
        &server,
        "enabled forward_zone reverse_zone_v4 reverse_zone_v6 dns_server tsig_key tsig_algorithm tsig_secret ttl",
    );
    // Nothing listens at this address.
    server["dns_server"] = json!(free(1).to_string());
    (server["forward_zone"], server["tsig_key"]) = (json!("dyn.example"), json!("k"));
    (server["tsig_secret"], server["enabled"]) = (json!("c2VjcmV0"), json!(true));
    firewall.expect_ok("PUT", "dhcp/ddns", &server).await;
    server["tsig_secret"] = json!("");
    assert_eq!(firewall.get("dhcp/ddns").await, server, "the secret is not shown");
    firewall.expect_ok("PUT", "dhcp/ddns", &server).await;

    let created = firewall.expect_ok("POST", "ddns/records", &record).await;
    let path = format!("ddns/records/{}", created["id"].as_str().unwrap());
    let tried = firewall.expect_ok("POST", &format!("{path}/update"), &Value::Null).await;
    let why = tried["message"].as_str().unwrap();
    assert!(tried["ok"] == false && why.contains("update of dyn.example at "), "{tried}");
    let mut listed = firewall.get("ddns/records").await[0].take();
    assert_eq!((&listed["last_status"], &listed["last_ip"]), (&json!("error"), &Value::Null));
    listed["enabled"] = json!(false);
    assert_eq!(firewall.expect_ok("PUT", &path, &listed).await, listed);
    assert_eq!(firewall.call("DELETE", &path, &Value::Null).await.status, 204);
    let mut polling = firewall.get("ddns/config").await;
    polling["poll_interval_secs"] = json!(60);
    assert_eq!(firewall.expect_ok("PUT", "ddns/config", &polling).await, polling);
}

#[tokio::test(flavor = "multi_thread")]
async fn dhcp_stops_starts_and_logs_lease_events() {
    let firewall = Firewall::start().await;
    for (action, is_running) in
        [("stop", false), ("stop", false), ("start", true), ("restart", true)]
    {
        assert_fields(
            &firewall.expect_ok("POST", &format!("dhcp/{action}"), &Value::Null).await,
            "message",
        );
        assert_eq!(firewall.get("dhcp/status").await["running"], is_running, "{action}");
    }
    let refused = firewall.call("PUT", "dhcp/ha/config", &json!({ "mode": "standalone" })).await;
    assert!(refused.status == 409 && refused.body["detail"].is_string(), "{refused:?}");
    let lease = firewall.get("dhcp/v4/leases").await["data"][0].take();
    let address = lease["ip_address"].as_str().unwrap();
    firewall.expect_ok("DELETE", &format!("dhcp/v4/leases/{address}"), &Value::Null).await;
    let lines = firewall.get(&format!("dhcp/logs?lines=1&search={address}")).await["data"].take();
    assert!(
        lines[0].as_str().unwrap().ends_with(&format!("has lost {address}: lease_ended")),
        "{lines}"
    );
}
