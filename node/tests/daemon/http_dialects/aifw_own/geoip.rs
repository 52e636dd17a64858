//! The pages about countries, blocked packets, and the table of connections.

use super::{Firewall, assert_fields};
use api::types::config::{CommitRequest, SetRequest};
use serde_json::{Value, json};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../gateway/src/kernel/geoip/sample.mmdb");

impl Firewall {
    /// Sets what AiFw has no form for.
    pub(super) async fn set(&self, path: &str, value: Value) {
        let client = self.site.client().await;
        client.config_set(&SetRequest { path: path.into(), value }).await.unwrap();
        client.config_commit(&CommitRequest::default()).await.unwrap();
    }

    /// The sentence of a refusal.
    pub(super) async fn refusal(&self, method: &str, path: &str, body: &Value) -> String {
        let told = self.ask(method, path, body).await;
        assert_eq!(told.status, 400, "{method} {path} {body}: {told:?}");
        told.body.as_str().unwrap().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_country_is_looked_up_blocked_before_all_other_rules_and_allowed_behind_them() {
    let firewall = Firewall::start().await;
    let block = |code: &str| json!({ "country_code": code, "action": "block" });
    firewall.set("firewall.countries_file", json!("/nowhere.mmdb")).await;
    assert!(firewall.refusal("POST", "geoip", &block("NZ")).await.contains("geoipupdate"));
    firewall.set("firewall.countries_file", json!(FILE)).await;
    let found = json!({ "ip": "198.51.100.7", "country": "NZ", "network": "198.51.100.0/24" });
    assert_eq!(firewall.get("geoip/lookup/198.51.100.7").await, found);
    assert_eq!(firewall.get("geoip/lookup/192.0.2.1").await["country"], Value::Null);
    assert!(firewall.refusal("POST", "geoip", &block("UK")).await.contains("no address in UK"));
    assert!(firewall.refusal("POST", "geoip", &block("New Zealand")).await.contains("two letters"));

    firewall.set("firewall.rules.zz", json!({ "action": "pass" })).await;
    let made = firewall.done("POST", "geoip", &block("nz")).await["data"].take();
    assert_fields(&made, "id country action label status created_at updated_at");
    assert_eq!(firewall.get("geoip").await["data"], json!([made]));
    let client = firewall.site.client().await;
    let first = async || client.rules().await.unwrap().data.rules.remove(0);
    assert_eq!(first().await.rule_match.src_addr, "country:NZ");
    let path = format!("geoip/{}", made["id"].as_str().unwrap());
    let allow = json!({ "country_code": "NZ", "action": "allow", "status": "disabled" });
    assert_eq!(firewall.done("PUT", &path, &allow).await["data"]["status"], "disabled");
    assert_eq!(first().await.id, "zz");
    assert_eq!(firewall.ask("DELETE", "geoip/zz", &Value::Null).await.status, 404);
    firewall.done("DELETE", &path, &Value::Null).await;
    assert_eq!(firewall.get("geoip").await["data"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_table_of_connections_has_a_size_within_bounds() {
    let firewall = Firewall::start().await;
    assert_eq!(firewall.get("blocked").await["data"], json!([]));
    let size = |states| json!({ "max_states": states });
    let table = firewall.done("PUT", "settings/pf-tuning", &size(250_000)).await;
    assert_fields(
        &table,
        "configured_max_states live_max_states current_states min_states max_states",
    );
    assert!(firewall.refusal("PUT", "settings/pf-tuning", &size(999)).await.contains("max_states"));
    assert_eq!(firewall.get("settings/pf-tuning").await["configured_max_states"], 250_000);
}
