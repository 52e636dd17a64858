//! The DHCP pages.

use super::{Firewall, assert_fields};
use serde_json::{Value, json};

const USAGE: &str = "subnet total allocated available utilization";
const SUBNET: &str = "id network pool_start pool_end gateway dns_servers domain_name lease_time max_lease_time
    renewal_time rebinding_time preferred_time subnet_type delegated_length enabled description trusted_relays
    ntp_servers options created_at";

#[tokio::test(flavor = "multi_thread")]
async fn the_overview_saves_what_it_has_read() {
    let firewall = Firewall::start().await;
    let status = firewall.get("dhcp/status").await;
    let field_names =
        "running version uptime total_subnets total_reservations active_leases ha pool_stats";
    assert_fields(&status, field_names);
    assert_fields(&status["pool_stats"][0], USAGE);
    assert_eq!(firewall.get("dhcp/ha/status").await, status["ha"]);
    assert_fields(&status["ha"], "mode role peer_state healthy");
    let ha = firewall.get("dhcp/ha/config").await;
    assert_fields(
        &ha,
        "mode peer listen scope_split mclt partner_down_delay node_id peers tls_cert tls_key tls_ca",
    );
    assert!(ha["node_id"].is_u64());
    assert_fields(&firewall.get("dhcp/pool-stats").await["data"][0], USAGE);
    assert!(firewall.get("dhcp/metrics").await.as_str().unwrap().contains("tandem_sessions"));

    let mut config = firewall.get("dhcp/v4/config").await;
    let version = async || firewall.get("config/history?limit=10000").await["data"][0].clone();
    let before = version().await;
    firewall.expect_ok("PUT", "dhcp/v4/config", &config).await;
    assert_eq!(version().await, before, "nothing was changed");
    config["default_lease_time"] = json!(900);
    config["domain_name"] = json!("home.example");
    assert_fields(&firewall.expect_ok("PUT", "dhcp/v4/config", &config).await, "message");
    config["max_lease_time"] = json!(900);
    assert_eq!(firewall.get("dhcp/v4/config").await, config);
    let refused = json!({ "log_level": "trace" });
    config.as_object_mut().unwrap().extend(refused.as_object().unwrap().clone());
    assert_eq!(firewall.call("PUT", "dhcp/v4/config", &config).await.status, 400);
    assert_fields(&firewall.expect_ok("POST", "dhcp/v4/apply", &Value::Null).await, "message");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subnet_uses_the_global_settings_for_omitted_fields() {
    let firewall = Firewall::start().await;
    let mut form = json!({
        "network": "100.70.0.0/24", "pool_start": "100.70.0.20", "pool_end": "100.70.0.220",
        "gateway": "100.70.0.1", "subnet_type": "address", "enabled": true, "trusted_relays": [],
        "options": [{ "code": 150, "value_type": "ip", "value": "192.0.2.9" }],
        "ntp_servers": ["192.0.2.1"], "domain_name": "home.example", "description": "flats"
    });
    let reply = firewall.call("POST", "dhcp/v4/subnets", &form).await;
    let created = &reply.body["data"];
    assert_eq!(reply.status, 201, "{reply:?}");
    assert_fields(created, SUBNET);
    assert_eq!(
        (&created["ntp_servers"], &created["lease_time"]),
        (&json!("192.0.2.1"), &json!(86_400))
    );
    assert_eq!(
        (&created["renewal_time"], &created["max_lease_time"]),
        (&Value::Null, &Value::Null)
    );

    let path = format!("dhcp/v4/subnets/{}", created["id"].as_str().unwrap());
    for field in ["ntp_servers", "domain_name", "description"] {
        form.as_object_mut().unwrap().remove(field);
    }
    form["lease_time"] = json!(3600);
    let now = &firewall.expect_ok("PUT", &path, &form).await["data"];
    for field in ["ntp_servers", "domain_name", "description", "renewal_time"] {
        assert_eq!(now[field], Value::Null, "{now}");
    }
    let all = firewall.get("dhcp/v4/subnets").await;
    assert!(all["data"].as_array().unwrap().contains(now), "{all}");
    assert_fields(&firewall.expect_ok("DELETE", &path, &Value::Null).await, "message");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_is_reserved_and_released() {
    let firewall = Firewall::start().await;
    let leases = firewall.get("dhcp/v4/leases").await;
    let lease = &leases["data"][0];
    let field_names =
        "ip_address mac_address hostname client_id state lease_time starts expires subnet";
    assert_fields(lease, field_names);
    assert_eq!(
        (&lease["state"], lease["subnet"].as_str().unwrap().contains('/')),
        (&json!("bound"), true)
    );
    let address = lease["ip_address"].as_str().unwrap();
    let mut form =
        json!({ "ip_address": address, "mac_address": "02:00:00:00:00:01", "hostname": "nas" });
    let reply = firewall.call("POST", "dhcp/v4/reservations", &form).await;
    assert_eq!(reply.status, 201, "{reply:?}");
    let field_names =
        "id subnet_id mac_address ip_address hostname client_id description created_at";
    assert_fields(&reply.body["data"], field_names);
    form = json!({ "ip_address": address, "mac_address": "02-00-00-00-00-07" });
    let path = format!("dhcp/v4/reservations/{address}");
    let now = firewall.expect_ok("PUT", &path, &form).await;
    assert_eq!(
        (&now["data"]["hostname"], &now["data"]["mac_address"]),
        (&Value::Null, &json!("02:00:00:00:00:07"))
    );
    assert_eq!(firewall.get("dhcp/v4/reservations").await["data"], json!([now["data"]]));
    assert_fields(&firewall.expect_ok("DELETE", &path, &Value::Null).await, "message");
    let lease = format!("dhcp/v4/leases/{address}");
    assert_fields(&firewall.expect_ok("DELETE", &lease, &Value::Null).await, "message");
    assert_eq!(firewall.call("DELETE", &lease, &Value::Null).await.status, 404);
}
