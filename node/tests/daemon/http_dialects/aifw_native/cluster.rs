//! The Cluster pages on a single node. The console lab tests them with a failover.

use super::{Firewall, assert_fields};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_is_standalone_and_its_lists_are_read_only() {
    let firewall = Firewall::start().await;
    let status = firewall.get("cluster/status").await;
    assert_fields(&status, "role peer_reachable pfsync_state_count last_snapshot_hash");
    assert_eq!((&status["role"], &status["peer_reachable"]), (&json!("standalone"), &json!(false)));
    assert_fields(&firewall.get("cluster/nodes").await[0], "id name address role health last_seen");
    let address = firewall.get("cluster/carp").await[0].take();
    assert_fields(&address, "id vhid virtual_ip prefix interface password status");
    assert_eq!(firewall.get("cluster/pfsync").await, Value::Null);
    assert_eq!(firewall.get("cluster/health").await, json!([]));
    firewall.expect_ok("POST", "cluster/snapshot/force", &Value::Null).await;
    for (method, path, advice) in [
        ("POST", "cluster/nodes", "bngctl cluster add"),
        ("DELETE", "cluster/carp/g1", "section groups"),
        ("PUT", "cluster/pfsync", "always on"),
        ("POST", "cluster/health", "built in"),
    ] {
        let reply = firewall.call(method, path, &json!({})).await;
        assert!(reply.status == 409 && reply.body.to_string().contains(advice), "{reply:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_viewer_reads_the_cluster_but_cannot_move_groups() {
    let firewall = Firewall::start().await;
    let user = json!({ "username": "eve", "password": "Long-enough-1", "role": "viewer" });
    firewall.expect_ok("POST", "auth/users", &user).await;
    let eve = firewall.log_in("eve", "Long-enough-1").await;
    for (token, method, path, want) in [
        ("", "GET", "cluster/status", 401),
        (&eve, "GET", "cluster/status", 200),
        (&eve, "POST", "cluster/promote", 403),
        (&eve, "POST", "cluster/demote", 403),
    ] {
        assert_eq!(
            firewall.call_as(token, method, path, &Value::Null).await.status,
            want,
            "{path}"
        );
    }
}
