//! Response contents of the native API. The AthenaBNG endpoints are tested in `single/athena.rs`.

use crate::http_contract::https::HttpsClient;
use crate::support::accounting::connect_pppoe;
use crate::support::site::Site;
use model::Session;
use serde_json::{Value, json};

/// Method, path, body, a JSON pointer into `data`, and the value expected there.
type Row<'a> = (&'a str, &'a str, Value, &'a str, Value);

const NONE: Value = Value::Null;

async fn check(https: &HttpsClient, rows: &[Row<'_>]) {
    for (method, path, body, pointer, want) in rows {
        let data = https.data(method, path, body).await;
        assert_eq!(data.pointer(pointer), Some(want), "{method} {path} {body}: {data}");
    }
}

async fn sessions(https: &HttpsClient) {
    let all = https.data("GET", "subscribers", &NONE).await["sessions"].take();
    let id = |n: usize| all[n]["id"].clone();
    let second_page = format!("subscribers?limit=2&after={}", id(1));
    let by_address = format!("subscribers?ip={}", all[1]["ip_address"].as_str().unwrap());
    let rate = format!("subscribers/{}/rate", id(0));
    let text_rates = json!({ "rate_down": "5 Mbit/s", "rate_up": "unlimited" });
    let rows = [
        ("GET", "subscribers?limit=2", NONE, "/next", id(1)),
        ("GET", &second_page, NONE, "/sessions/0/id", id(2)),
        ("GET", "subscribers?type=dhcp", NONE, "/sessions/0/id", id(1)),
        ("GET", "subscribers?username=user2@dev", NONE, "/sessions/0/id", id(2)),
        ("GET", "subscribers?username=user2@dev&type=pppoe", NONE, "/sessions/0/id", id(2)),
        ("GET", &by_address, NONE, "/sessions/0/id", id(1)),
        ("GET", "subscribers?mac=02:00:00:00:00:03", NONE, "/sessions/0/id", id(3)),
        ("GET", "subscribers?mac=02%3A00%3A00%3A00%3A00%3A03", NONE, "/count", json!(1)),
        ("GET", "subscribers?search=pool:dhcp", NONE, "/sessions/0/id", id(1)),
        ("GET", "subscribers?search=port1", NONE, "/sessions/0/id", id(0)),
        ("GET", "subscribers?search=port1.10", NONE, "/count", json!(0)),
        ("GET", "subscribers?order=rate&limit=2", NONE, "/count", json!(2)),
        ("GET", "subscribers/line?username=nobody", NONE, "/steps", json!([])),
        ("GET", "subscribers/place?name=nowhere", NONE, "/steps", json!([])),
        ("PUT", &rate, text_rates.clone(), "/rate_down", json!(5_000_000)),
        ("PUT", &rate, text_rates, "/rate_up", json!(0)),
        ("GET", "leases?limit=1", NONE, "/next", id(1)),
        ("GET", "leases?limit=5", NONE, "/leases/0/hostname", json!("cpe1")),
        ("GET", "pools", NONE, "/pools/2/sessions", json!(2)),
        ("GET", "pools/pppoe", NONE, "/service", json!("pppoe")),
    ];
    check(https, &rows).await;
}

/// Checks the CGNAT endpoints. `session` is the only session behind the public address.
async fn cgnat(https: &HttpsClient, session: &Session) {
    let block = session.nat.unwrap();
    let holders = |port: u16| format!("cgnat/holders/203.0.113.1?port={port}");
    let (inside, outside) = (holders(block.last_port), holders(block.first_port - 1));
    let rows = [
        ("GET", "cgnat/sessions", NONE, "/sessions/0/last_port", json!(block.last_port)),
        ("GET", "cgnat/stats", NONE, "/cgnat", json!(1)),
        ("GET", "pools/cgnat", NONE, "/nat/used", json!(1)),
        ("GET", &inside, NONE, "/holders/0/id", json!(session.id)),
        ("GET", &outside, NONE, "/count", json!(0)),
    ];
    check(https, &rows).await;
}

async fn cluster_and_machine(https: &HttpsClient) {
    let without = https.call("POST", "cluster/join-tokens", "null").await;
    assert_eq!(without.status, 200, "the body is optional: {}", without.body);
    let device = json!({ "vlan_id": 100, "parent": "eth2" });
    let route = json!({ "destination": "192.0.2.0/24", "gateway": "10.0.0.9" });
    let rows = [
        ("GET", "system/version", NONE, "/api", json!("v1")),
        ("GET", "system/health", NONE, "/serving/0", json!("dev")),
        ("GET", "cluster", NONE, "/leader", json!("dev")),
        ("GET", "cluster", NONE, "/nodes/0/raft_state", json!("leader")),
        ("GET", "cluster/members", NONE, "/members/0/role", json!("data")),
        ("GET", "groups", NONE, "/count", json!(1)),
        ("GET", "groups/dev", NONE, "/virtual_mac", json!("00:00:5e:00:01:01")),
        ("GET", "groups/dev", NONE, "/fence", json!("open")),
        ("GET", "interfaces/detailed", NONE, "/node", json!("dev")),
        ("GET", "interfaces/lo/stats", NONE, "/name", json!("lo")),
        ("GET", "interfaces/lo/role", NONE, "/role", json!("other")),
        ("GET", "interfaces/roles?node=dev", NONE, "/roles/0/node", json!("dev")),
        ("GET", "interfaces/config/lo", NONE, "/enabled", json!(true)),
        ("PUT", "interfaces/config/lo", json!({ "node": "dev" }), "/node", json!("dev")),
        (
            "PUT",
            "interfaces/lo/role",
            json!({ "role": "management" }),
            "/role",
            json!("management"),
        ),
        ("POST", "vlans", device, "/id", json!("eth2.100")),
        ("GET", "vlans?node=dev", NONE, "/vlans/0/id", json!("eth2.100")),
        ("GET", "vlans", NONE, "/vlans/0/kind", json!("device")),
        ("GET", "vlans", NONE, "/vlans/2/id", json!("port1.100")),
        ("GET", "vlans", NONE, "/vlans/2/outer", json!(100)),
        ("DELETE", "vlans/eth2.100", NONE, "/id", json!("eth2.100")),
        ("POST", "routes", route, "/id", json!("192.0.2.0-24")),
        ("GET", "routes", NONE, "/routes/0/id", json!("192.0.2.0-24")),
        ("GET", "routes/system", NONE, "/node", json!("dev")),
        ("DELETE", "routes/192.0.2.0-24", NONE, "/id", json!("192.0.2.0-24")),
    ];
    check(https, &rows).await;
}

async fn dhcp(https: &HttpsClient) {
    let leases = https.data("GET", "dhcp/v4/leases?limit=1", &NONE).await;
    let leased = leases["leases"][0]["ip_address"].as_str().unwrap();
    assert_eq!(leases["next"], leases["leases"][0]["session_id"]);
    let lease = format!("dhcp/v4/leases/{leased}");
    let subnet = json!({
        "network": "100.70.0.0/24", "pool_start": "100.70.0.10", "pool_end": "100.70.0.99",
        "gateway": "100.70.0.1",
    });
    let reserved = json!({ "ip_address": leased, "mac_address": "02:00:00:00:00:01" });
    let reservation = format!("dhcp/v4/reservations/{leased}");
    let rows = [
        ("GET", "dhcp/status", NONE, "/ha/mode", json!("raft")),
        ("GET", "dhcp/ha/status", NONE, "/healthy", json!(true)),
        ("GET", "dhcp/ha/config", NONE, "/node_id", json!("dev")),
        ("GET", "dhcp/pool-stats", NONE, "/pools/0/allocated", json!(2)),
        ("GET", "dhcp/v4/config", NONE, "/default_lease_time", json!(86_400)),
        (
            "PUT",
            "dhcp/v4/config",
            json!({ "default_lease_time": 900 }),
            "/default_lease_time",
            json!(900),
        ),
        ("POST", "dhcp/v4/apply", NONE, "", json!({})),
        ("POST", "dhcp/v4/subnets", subnet, "/id", json!("100.70.0.0-24")),
        ("GET", "dhcp/v4/subnets", NONE, "/subnets/0/id", json!("100.70.0.0-24")),
        ("DELETE", "dhcp/v4/subnets/100.70.0.0-24", NONE, "/id", json!("100.70.0.0-24")),
        ("POST", "dhcp/v4/reservations", reserved, "/id", json!(leased)),
        ("GET", "dhcp/v4/reservations", NONE, "/reservations/0/state", json!("leased")),
        ("DELETE", &reservation, NONE, "/id", json!(leased)),
        ("DELETE", &lease, NONE, "/id", json!(leased)),
        ("GET", "dhcp/pool-stats", NONE, "/pools/0/allocated", json!(1)),
    ];
    check(https, &rows).await;
}

async fn configuration(https: &HttpsClient) {
    let name = json!({ "path": "system.name", "value": "north" });
    https.data("POST", "system/config/set", &name).await;
    https.data("POST", "system/config/commit", &NONE).await;
    let running = https.data("GET", "system/config", &NONE).await;
    let mut tree = running["config"].clone();
    tree["system"]["name"] = json!("south");
    let first = format!("system/config/archive/{}", running["version"]);
    let path = json!({ "path": "system.name" });
    let nowhere = json!({ "path": "pools.pppoe.gateway", "value": "nowhere" });
    let rows = [
        ("POST", "system/config/set", nowhere, "/errors/0/path", json!("pools.pppoe.gateway")),
        ("GET", "system/config/candidate", NONE, "/pending", json!(true)),
        ("POST", "system/config/load", tree, "/changes/0/after", json!("south")),
        ("POST", "system/config/commit", json!({ "confirm_s": 60 }), "/confirmed", json!(false)),
        ("POST", "system/config/commit", NONE, "/confirmed", json!(true)),
        ("GET", "system/config/archive?limit=1", NONE, "/count", json!(1)),
        ("GET", &first, NONE, "/config/system/name", json!("north")),
        (
            "POST",
            "system/config/rollback",
            json!({ "back": 1 }),
            "/changes/0/after",
            json!("north"),
        ),
        ("POST", "system/config/discard", NONE, "/count", json!(1)),
        ("POST", "system/config/delete", path, "/changes/0/before", json!("south")),
    ];
    check(https, &rows).await;
}

/// Creates, reorders, changes and removes a rule.
async fn firewall(https: &HttpsClient) {
    let block = |port: &str| json!({ "action": "block", "protocol": "udp", "rule_match": { "dst_port": port } });
    let old = https.data("POST", "rules", &block("25")).await["id"].take();
    let created = https.data("POST", "rules", &block("53")).await;
    assert_eq!(created["rule_match"]["dst_port"], "53");
    let id = created["id"].as_str().unwrap();
    let (rule, order) = (format!("rules/{id}"), json!({ "order": [id, old] }).to_string());
    let some = json!({ "rule_ids": [old] }).to_string();
    let rows = [
        ("PUT", "rules/reorder", order.as_str(), 200),
        ("PUT", "rules/reorder", &some, 422),
        ("PUT", &rule, r#"{"status":"disabled"}"#, 200),
        ("PUT", &rule, r#"{"dst_addr":"nobody"}"#, 422),
        ("POST", "nat", r#"{"nat_type":"nat64"}"#, 422),
        ("DELETE", "aliases/nobody", "", 404),
    ];
    for (method, path, body, status) in rows {
        let reply = https.call(method, path, body).await;
        assert_eq!(reply.status, status, "{method} {path} {body}: {}", reply.body);
    }
    let list = https.data("GET", "rules", &NONE).await;
    assert_eq!(
        (&list["rules"][0]["id"], &list["rules"][0]["status"]),
        (&json!(id), &json!("disabled"))
    );
    let gone = https.call("DELETE", &rule, "").await.body;
    assert_eq!(gone, json!({ "status": "ok", "data": {}, "message": "Rule removed" }));
    assert_eq!(https.call("GET", &rule, "").await.status, 404);
}

/// Metrics and API documentation need no credential.
async fn open_pages(anonymous: &HttpsClient) {
    let page = async |path: &str| {
        let reply = anonymous.request("GET", path, "").send().await.unwrap();
        assert_eq!(reply.status(), 200, "{path}");
        let kind = reply.headers()["content-type"].to_str().unwrap().to_owned();
        (kind, reply.text().await.unwrap())
    };
    let (kind, metrics) = page("/metrics").await;
    assert_eq!(kind, "text/plain; version=0.0.4; charset=utf-8");
    assert!(metrics.contains("\ntandem_sessions"), "{metrics}");
    let document: Value = serde_json::from_str(&page("/api/openapi.json").await.1).unwrap();
    assert_eq!(document, serde_json::to_value(server::http::openapi()).unwrap());
    let (_, docs) = page("/api/docs/").await;
    assert!(docs.contains("swagger-ui"), "{docs}");
    assert!(!docs.contains("://"), "the page loads an external resource: {docs}");
    assert!(page("/api/docs/swagger-ui-bundle.js").await.1.len() > 100_000);
    let (_, redoc) = page("/api/redoc").await;
    assert!(redoc.contains("<redoc") && !redoc.contains("://"), "{redoc}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_responds_in_the_standard_envelope() {
    // A new session gets its address from the first pool of the chain.
    let shared = json!({
        "next": "pppoe",
        "group": "dev", "service": "pppoe", "range": "100.66.0.2-100.66.0.9", "prefix_len": 24,
        "gateway": "100.66.0.1",
        "nat": { "public": "203.0.113.1-203.0.113.1", "ports_per_block": 1024 },
    });
    let site = Site::start(&[("pools.cgnat", shared)]).await;
    let https = HttpsClient::of(&site).await;
    sessions(&https).await;
    let session = connect_pppoe(site.daemon.member.get().unwrap(), 1).await;
    cgnat(&https, &session).await;
    cluster_and_machine(&https).await;
    dhcp(&https).await;
    configuration(&https).await;
    firewall(&https).await;
    open_pages(&HttpsClient::at(&site.url, "")).await;
}
