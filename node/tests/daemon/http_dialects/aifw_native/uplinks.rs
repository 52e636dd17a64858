//! The multi-WAN pages.

use super::{Firewall, assert_fields};
use serde_json::{Value, json};

impl Firewall {
    async fn uplink(&self, method: &str, path: &str, body: &Value) -> Value {
        self.expect_ok(method, &format!("multiwan/{path}"), body).await["data"].take()
    }

    /// Creates an item, checks that it round-trips, and returns it.
    async fn create_item(&self, kind: &str, form: &Value, fields: &str) -> Value {
        let created = self.uplink("POST", kind, form).await;
        assert_fields(&created, &format!("id name created_at updated_at {fields}"));
        let path = format!("{kind}/{}", created["id"].as_str().unwrap());
        assert_eq!(self.uplink("PUT", &path, &created).await, created);
        assert_eq!(self.uplink("GET", &path, &Value::Null).await, created);
        assert!(
            self.uplink("GET", kind, &Value::Null).await.as_array().unwrap().contains(&created)
        );
        created
    }

    /// Checks that another node imports the export, even with AiFw's own id for the default instance.
    async fn assert_importable(&self) {
        let all = self.uplink("GET", "config.yaml", &Value::Null).await;
        let (other, theirs) = (
            Self::start().await,
            all.to_string().replace("\"default\"", "\"00000000-0000-0000-0000-000000000001\""),
        );
        other.uplink("POST", "apply-yaml", &serde_json::from_str(&theirs).unwrap()).await;
        assert_eq!(other.uplink("GET", "config.yaml", &Value::Null).await, all);
    }

    /// Duplicates `policy`, enables the copy and reorders it both ways. Returns the copy's id.
    async fn duplicate(&self, policy: &str) -> String {
        let copy = self.uplink("POST", &format!("policies/{policy}/duplicate"), &Value::Null).await;
        assert_eq!((&copy["name"], &copy["status"]), (&json!("web (copy)"), &json!("disabled")));
        let copy = copy["id"].as_str().unwrap();
        assert_eq!(
            self.uplink("PUT", &format!("policies/{copy}/toggle"), &json!({ "enabled": true }))
                .await["status"],
            "active"
        );
        for order in [[copy, policy], [policy, copy]] {
            self.uplink("PUT", "policies/reorder", &json!({ "policy_ids": order })).await;
            assert_eq!(self.uplink("GET", "policies", &Value::Null).await[0]["id"], order[0]);
        }
        assert!(
            self.refusal("PUT", &format!("multiwan/policies/{copy}"), &json!({ "dscp_in": 46 }))
                .await
                .contains("dscp_in")
        );
        copy.to_owned()
    }

    /// Creates an instance, a gateway in it, a group and a policy for the group. Returns their ids.
    async fn create_all(&self) -> [String; 4] {
        let form = json!({ "name": "wan2", "fib_number": 1, "description": null });
        let instance = self
            .create_item(
                "instances",
                &form,
                "fib_number description mgmt_reachable status interfaces",
            )
            .await;
        let form = json!({
            "name": "isp2", "instance_id": instance["id"], "interface": "core", "next_hop": "192.0.2.1", "monitor_kind": "icmp",
            "monitor_target": "", "monitor_port": null, "loss_pct_down": 20.5, "weight": 2,
        });
        let fields = "instance_id interface next_hop ip_version monitor_kind monitor_target monitor_port monitor_expect interval_ms timeout_ms
            loss_pct_down loss_pct_up latency_ms_down latency_ms_up consec_fail_down consec_ok_up weight dampening_secs dscp_tag enabled
            state last_rtt_ms last_jitter_ms last_loss_pct last_mos last_probe_ts";
        let gateway = self.create_item("gateways", &form, fields).await;
        let form = json!({ "name": "out", "policy": "weighted_lb", "preempt": true, "sticky": "none", "kill_states_on_failover": true });
        let group = self
            .create_item(
                "groups",
                &form,
                "policy preempt sticky hysteresis_ms kill_states_on_failover members",
            )
            .await;
        let form = json!({
            "priority": 10, "name": "web", "status": "active", "ip_version": "v4", "iface_in": null, "src_addr": "any", "dst_addr": "any",
            "dst_port": "80:443", "protocol": "tcp", "action_kind": "set_group", "target_id": group["id"],
        });
        let fields = "priority status ip_version iface_in src_addr dst_addr src_port dst_port protocol dscp_in geoip_country schedule_id
            action_kind target_id sticky fallback_target_id description";
        let policy = self.create_item("policies", &form, fields).await;
        assert_eq!(
            (&policy["action_kind"], &policy["ip_version"]),
            (&form["action_kind"], &form["ip_version"])
        );
        [instance, gateway, group, policy].map(|created| created["id"].as_str().unwrap().to_owned())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn items_are_created_and_changed_and_deleted_only_when_unreferenced() {
    let (firewall, none) = (Firewall::start().await, Value::Null);
    let [instance, gateway, group, policy] = firewall.create_all().await;
    let form = json!({ "name": "office", "src_instance_id": instance, "dst_instance_id": "default", "prefix": "192.0.2.0/24", "ports": null });
    let leak = firewall
        .create_item(
            "leaks",
            &form,
            "src_instance_id dst_instance_id prefix protocol ports direction enabled",
        )
        .await;
    for (path, form, want) in [
        (
            format!("groups/{group}/members"),
            json!({ "gateway_id": gateway, "tier": 2 }),
            json!({ "group_id": group, "gateway_id": gateway, "tier": 2, "weight": 1 }),
        ),
        (
            format!("instances/{instance}/members"),
            json!({ "interface": "eth9" }),
            json!({ "instance_id": instance, "interface": "eth9" }),
        ),
    ] {
        assert_eq!(firewall.uplink("POST", &path, &form).await, want);
        firewall
            .uplink("PUT", path.trim_end_matches("/members"), &json!({ "name": "other" }))
            .await;
        assert_eq!(
            firewall.uplink("GET", &path, &none).await,
            json!([want]),
            "omitted fields are kept"
        );
    }
    let copy = firewall.duplicate(&policy).await;
    firewall.assert_importable().await;
    for path in [
        format!("gateways/{gateway}"),
        format!("groups/{group}"),
        format!("instances/{instance}"),
        "instances/default".into(),
    ] {
        assert_eq!(
            firewall.call("DELETE", &format!("multiwan/{path}"), &none).await.status,
            409,
            "{path}"
        );
    }
    let leak = leak["id"].as_str().unwrap();
    let paths = format!(
        "leaks/{leak} policies/{copy} policies/{policy} groups/{group}/members/{gateway} groups/{group} gateways/{gateway}
         instances/{instance}/members/eth9 instances/{instance}"
    );
    for path in paths.split_whitespace() {
        firewall.uplink("DELETE", path, &none).await;
        assert_eq!(
            firewall.call("DELETE", &format!("multiwan/{path}"), &none).await.status,
            404,
            "{path}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn probes_flows_and_previews_use_the_format_of_the_pages() {
    let (firewall, none) = (Firewall::start().await, Value::Null);
    let [_, gateway, group, _] = firewall.create_all().await;
    // A simulated node sends no probes, and it ignores the result that the button submits.
    let probed = firewall
        .uplink(
            "POST",
            &format!("gateways/{gateway}/probe-now"),
            &json!({ "success": true, "rtt_ms": 10.0 }),
        )
        .await;
    assert_eq!(probed["state"], "unknown");
    for (method, path, want) in [
        ("GET", format!("gateways/{gateway}/sla?window=7d"), json!([])),
        ("GET", format!("gateways/{gateway}/events"), json!([])),
        ("GET", format!("groups/{group}/active"), json!({ "selection": "none", "gateways": [] })),
        ("GET", "flows".into(), json!([])),
        ("GET", "fibs".into(), json!({ "net_fibs": 65536, "used": [0, 1] })),
        ("POST", "flows/pbr:1/migrate".into(), json!({ "killed": 0 })),
        ("POST", "apply".into(), Value::Null),
        ("POST", "leaks/seed-mgmt".into(), Value::Null),
    ] {
        assert_eq!(firewall.uplink(method, &path, &none).await, want, "{path}");
    }
    assert_eq!(
        firewall.uplink("POST", "enable-fibs", &json!({ "reboot": true })).await["reboot_scheduled"],
        false
    );
    let policies = |target: &str| json!({ "policies": [{ "priority": 1, "name": "all", "action_kind": "set_gateway", "target_id": target }] });
    let reply = firewall.uplink("POST", "preview", &policies(&gateway)).await;
    assert_fields(&reply, "affected_flows would_strand_mgmt new_rules removed_rules validation");
    assert_eq!(
        reply["new_rules"],
        json!([format!("1: any on access from any to any by {gateway}")])
    );
    assert_eq!(
        reply["removed_rules"],
        json!([format!("10: tcp on access from any to any port 80:443 by {group}")])
    );
    assert_eq!(
        firewall.uplink("POST", "preview", &policies("nothing")).await["validation"][0]["severity"],
        "error"
    );
}
