//! The pages for GeoIP, blocked packets and the conntrack table.

use super::{Firewall, assert_fields};
use api::types::config::{CommitRequest, SetRequest};
use serde_json::{Value, json};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../gateway/src/kernel/geoip/sample.mmdb");

impl Firewall {
    /// Sets a configuration value that AiFw has no form for.
    pub(super) async fn set(&self, path: &str, value: Value) {
        let client = self.site.client().await;
        client.config_set(&SetRequest { path: path.into(), value }).await.unwrap();
        client.config_commit(&CommitRequest::default()).await.unwrap();
    }

    /// Sends a request that must fail with 400, and returns the error text.
    pub(super) async fn refusal(&self, method: &str, path: &str, body: &Value) -> String {
        let reply = self.call(method, path, body).await;
        assert_eq!(reply.status, 400, "{method} {path} {body}: {reply:?}");
        reply.body.as_str().unwrap().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn geoip_blocks_come_before_all_other_rules_and_allows_after_them() {
    let firewall = Firewall::start().await;
    let block = |code: &str| json!({ "country_code": code, "action": "block" });
    firewall.set("firewall.countries_file", json!("/nowhere.mmdb")).await;
    assert!(firewall.refusal("POST", "geoip", &block("NZ")).await.contains("geoipupdate"));
    firewall.set("firewall.countries_file", json!(FILE)).await;
    let found = json!({ "ip": "198.51.100.7", "country": "NZ", "network": "198.51.100.0/24" });
    assert_eq!(firewall.get("geoip/lookup/198.51.100.7").await, found);
    assert_eq!(firewall.get("geoip/lookup/192.0.2.1").await["country"], Value::Null);
    assert!(firewall.refusal("POST", "geoip", &block("UK")).await.contains("no address in UK"));
    assert!(firewall.refusal("POST", "geoip", &block("New Zealand")).await.contains("two-letter"));

    firewall.set("firewall.rules.zz", json!({ "action": "pass" })).await;
    let created = firewall.expect_ok("POST", "geoip", &block("nz")).await["data"].take();
    assert_fields(&created, "id country action label status created_at updated_at");
    assert_eq!(firewall.get("geoip").await["data"], json!([created]));
    let client = firewall.site.client().await;
    let first = async || client.rules().await.unwrap().data.rules.remove(0);
    assert_eq!(first().await.rule_match.src_addr, "country:NZ");
    let path = format!("geoip/{}", created["id"].as_str().unwrap());
    let allow = json!({ "country_code": "NZ", "action": "allow", "status": "disabled" });
    assert_eq!(firewall.expect_ok("PUT", &path, &allow).await["data"]["status"], "disabled");
    assert_eq!(first().await.id, "zz");
    assert_eq!(firewall.call("DELETE", "geoip/zz", &Value::Null).await.status, 404);
    firewall.expect_ok("DELETE", &path, &Value::Null).await;
    assert_eq!(firewall.get("geoip").await["data"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_conntrack_table_size_is_bounded() {
    let firewall = Firewall::start().await;
    assert_eq!(firewall.get("blocked").await["data"], json!([]));
    let size = |states| json!({ "max_states": states });
    let table = firewall.expect_ok("PUT", "settings/pf-tuning", &size(250_000)).await;
    assert_fields(
        &table,
        "configured_max_states live_max_states current_states min_states max_states",
    );
    assert!(firewall.refusal("PUT", "settings/pf-tuning", &size(999)).await.contains("max_states"));
    assert_eq!(firewall.get("settings/pf-tuning").await["configured_max_states"], 250_000);
}
