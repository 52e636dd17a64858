//! Interfaces, VLAN devices and routes. The node is simulated and does not change the host's kernel.

use super::{Firewall, assert_fields};
use serde_json::{Value, json};

const TRAFFIC: &str = "name bytes_in bytes_out packets_in packets_out errors_in errors_out";

#[tokio::test(flavor = "multi_thread")]
async fn a_route_is_disabled_by_sending_its_record_back() {
    let firewall = Firewall::start().await;
    let form = json!({
        "destination": "192.0.2.7/24", "gateway": "10.0.0.9", "metric": 100, "enabled": true, "fib": 0
    });
    let reply = firewall.call("POST", "routes", &form).await;
    assert_eq!(reply.status, 201, "{reply:?}");
    let field_names = "id destination gateway interface metric enabled description created_at fib";
    assert_fields(&reply.body["data"], field_names);
    let mut record = firewall.get("routes").await["data"][0].take();
    assert_eq!(record["destination"], "192.0.2.0/24");
    record["enabled"] = json!(false);
    let path = format!("routes/{}", record["id"].as_str().unwrap());
    assert_eq!(firewall.expect_ok("PUT", &path, &record).await["data"], record);
    assert_fields(&firewall.expect_ok("DELETE", &path, &Value::Null).await, "message");

    let mixed = json!({ "destination": "2001:db8::/32", "gateway": "192.0.2.1" });
    let refused = firewall.call("POST", "routes", &mixed).await;
    assert_eq!(refused.status, 400, "{refused:?}");
    assert_fields(&refused.body, "message");
    assert!(firewall.get("routes/system?fib=0").await["data"].is_array());
    assert_eq!(firewall.get("routes/system?fib=4711").await, json!({ "data": [] }));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vlan_update_clears_omitted_fields() {
    let firewall = Firewall::start().await;
    let form = json!({
        "vlan_id": 100, "parent": "eth2", "ipv4_mode": "static", "ipv4_address": "192.0.2.5/24",
        "ipv6_address": "2001:db8::5", "mtu": 1500, "enabled": true, "description": "uplink"
    });
    let reply = firewall.call("POST", "vlans", &form).await;
    let created = &reply.body["data"];
    assert_eq!(reply.status, 201, "{reply:?}");
    let field_names =
        "id vlan_id parent ipv4_mode ipv4_address ipv6_address mtu enabled description created_at";
    assert_fields(created, field_names);
    assert_eq!(created["ipv6_address"], "2001:db8::5/64");
    assert_eq!(firewall.get("vlans").await["data"], json!([created]), "no tags without a device");
    let path = format!("vlans/{}", created["id"].as_str().unwrap());
    let form = json!({ "vlan_id": 100, "parent": "eth2", "ipv4_mode": "none", "mtu": 1500, "enabled": false });
    let now = &firewall.expect_ok("PUT", &path, &form).await["data"];
    for field in ["ipv4_address", "ipv6_address", "description"] {
        assert_eq!(now[field], Value::Null, "{now}");
    }
    assert_eq!((&now["ipv4_mode"], &now["enabled"]), (&json!("none"), &json!(false)));
    assert_fields(&firewall.expect_ok("DELETE", &path, &Value::Null).await, "message");
    let refused = firewall.call("DELETE", &path, &Value::Null).await;
    assert_eq!(refused.status, 404, "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn interfaces_are_read_and_saved_as_the_page_does() {
    let firewall = Firewall::start().await;
    let all = firewall.get("interfaces/detailed").await;
    let all = all["data"].as_array().unwrap();
    let lo = all.iter().find(|interface| interface["name"] == "lo").unwrap();
    let field_names = "mac ipv4 ipv4_netmask ipv6 status mtu media description is_vlan vlan_id vlan_parent gateway ipv4_mode role";
    assert_fields(lo, &format!("{field_names} {TRAFFIC}"));
    assert_eq!((&lo["ipv4"], &lo["ipv4_netmask"]), (&json!("127.0.0.1"), &json!("0xff000000")));
    let brief = firewall.get("interfaces").await;
    for interface in brief["data"].as_array().unwrap() {
        assert_fields(interface, "name ipv4 ipv6 status mac role");
        assert_ne!(interface["name"], "lo");
    }
    assert_fields(&firewall.get("interfaces/lo/stats").await["data"], TRAFFIC);

    let mut form = json!({
        "mtu": lo["mtu"], "enabled": true, "description": "inside", "ipv4_mode": "static",
        "ipv4_address": "127.0.0.1/8", "gateway": ""
    });
    if lo["ipv6"].is_string() {
        form["ipv6_address"] = lo["ipv6"].clone();
    }
    assert_fields(&firewall.expect_ok("PUT", "interfaces/config/lo", &form).await, "message");
    let running =
        firewall.site.call(&firewall.token, "GET", "system/config", &[], &Value::Null).await;
    let node = &running.body["data"]["config"]["nodes"]["dev"];
    assert_eq!(node["interfaces"], json!({ "lo": { "description": "inside" } }));
    form["ipv4_mode"] = json!("dhcp");
    let refused = firewall.call("PUT", "interfaces/config/lo", &form).await;
    assert_fields(&refused.body, "message");

    let wan = json!({ "role": "WAN" });
    for (method, want) in [("PUT", json!([["lo", "WAN"]])), ("DELETE", json!([]))] {
        firewall.expect_ok(method, "interfaces/lo/role", &wan).await;
        assert_eq!(firewall.get("interfaces/roles").await["data"], want);
    }
}
