//! The backup page: versions, diffs, export and import, and commit-confirm.

use super::{Firewall, assert_fields};
use serde_json::{Value, json};

const PREVIEW: &str =
    "interfaces_found interfaces_missing interfaces_present suggestions drop_summary_if_unmapped";

/// Adds a rule as the web interface does, on a network interface that is configured but does not exist.
async fn add_rule(firewall: &Firewall) {
    firewall.site.set(&[("nodes.dev.interfaces.em7.mtu", json!(1500))]).await;
    let rule = json!({
        "action": "block", "direction": "in", "protocol": "tcp", "interface": "em7",
        "src_addr": "any", "dst_addr": "any", "dst_port_start": 25, "dst_port_end": 25,
        "src_invert": false, "dst_invert": false, "gateway": null, "status": "active",
    });
    firewall.expect_ok("POST", "rules", &rule).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_version_is_saved_compared_and_restored() {
    let firewall = Firewall::start().await;
    let saved = firewall.expect_ok("POST", "config/save", &json!({ "comment": null })).await;
    assert_fields(&saved, "message");
    let history = firewall.get("config/history?limit=10000").await;
    let version = &history["data"][0];
    assert_fields(
        version,
        "version hash applied applied_at rolled_back created_by created_at comment resource_count",
    );
    let v1 = version["version"].as_u64().unwrap();
    add_rule(&firewall).await;
    let v2 = firewall.get("config/history").await["data"][0]["version"].as_u64().unwrap();
    let diff = firewall.get(&format!("config/diff?v1={v1}&v2={v2}")).await["data"].take();
    assert_fields(
        &diff,
        "v1 v2 v1_hash v2_hash rules_diff nat_diff total_v1 total_v2 identical v1_json v2_json",
    );
    let counts = json!({ "added": 1, "removed": 0, "v1_count": 0, "v2_count": 1 });
    assert_eq!((&diff["rules_diff"], &diff["identical"]), (&counts, &json!(false)));
    assert_eq!(diff["v2_json"]["rules"].as_object().unwrap().len(), 1);
    assert!(firewall.get(&format!("config/version?version={v2}")).await["firewall"].is_object());
    assert_fields(&firewall.get("config/check").await["data"], "valid errors warnings info");

    let preview = firewall.get(&format!("config/restore-preview?version={v2}")).await;
    assert_fields(&preview, PREVIEW);
    assert_eq!(preview["interfaces_missing"], json!(["em7"]));
    assert_eq!(preview["drop_summary_if_unmapped"]["rules"], 1);
    for (map, want) in [
        (json!({ "em7": null }), None),
        (json!({ "em7": "em7" }), Some("em7")),
        (json!({ "em7": "lo" }), Some("lo")),
        (json!({}), Some("em7")),
    ] {
        let body = json!({ "version": v2, "interface_map": map });
        assert_fields(&firewall.expect_ok("POST", "config/restore", &body).await, "message");
        let rules = firewall.get("rules").await;
        assert_eq!(rules["data"][0]["interface"].as_str(), want, "{body}: {rules}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_is_imported_with_an_interface_mapping() {
    let firewall = Firewall::start().await;
    add_rule(&firewall).await;
    let mut file = firewall.get("config/export").await;
    assert_fields(&file, "version exported_at config static_routes");
    assert_fields(&firewall.expect_ok("POST", "config/import-preview", &file).await, PREVIEW);
    file["interface_map"] = json!({ "em7": "lo" });
    assert_fields(&firewall.expect_ok("POST", "config/import", &file).await, "message");
    assert_eq!(firewall.get("rules").await["data"][0]["interface"], "lo");
    let refused = firewall.call("POST", "config/import", &json!({ "rules": [] })).await;
    assert_eq!(refused.status, 400, "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_window_is_opened_shown_and_confirmed() {
    let firewall = Firewall::start().await;
    let closed =
        json!({ "active": false, "expires_at": "", "seconds_remaining": 0, "description": "" });
    assert_eq!(firewall.get("config/commit-confirm/status").await, closed);
    let body = json!({ "timeout_secs": 300, "description": "new uplink" });
    assert_fields(&firewall.expect_ok("POST", "config/commit-confirm", &body).await, "message");
    assert_eq!(firewall.call("POST", "config/commit-confirm", &body).await.status, 409);
    let open = firewall.get("config/commit-confirm/status").await;
    assert_eq!((&open["active"], &open["description"]), (&json!(true), &json!("new uplink")));
    let confirmed = firewall.expect_ok("POST", "config/commit-confirm/confirm", &Value::Null).await;
    assert_fields(&confirmed, "message");
    assert_eq!(firewall.get("config/commit-confirm/status").await, closed);

    let kept = firewall.expect_ok("PUT", "config/retention", &json!({ "max_versions": 20 })).await;
    assert_fields(&kept, "max_versions current_count");
    assert_eq!(firewall.get("config/retention").await["max_versions"], 20);
    let refused = firewall.call("PUT", "config/retention", &json!({ "max_versions": 900 })).await;
    assert_eq!((refused.status, refused.body.is_string()), (400, true));
}
