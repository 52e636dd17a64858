//! The import from OPNsense.

use super::Firewall;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn an_import_commits_what_the_preview_lists_and_can_be_repeated() {
    let (firewall, xml) = (
        Firewall::start().await,
        include_str!("../../../../../management/src/addons/opnsense/sample.xml"),
    );
    let request =
        json!({ "xml": xml, "interface_map": { "opt1": "port1" }, "import_system_settings": true });
    let preview = firewall.expect_ok("POST", "config/preview-opnsense", &request).await;
    assert_eq!(
        (&preview["counts"]["rules"], &preview["plan"]["routes"][0]["network"]),
        (&json!(4), &json!("10.9.0.0/16")),
        "{preview}"
    );
    let rules = async || firewall.get("rules").await["data"].as_array().unwrap().len();
    assert_eq!(rules().await, 0);
    for _ in 0..2 {
        let done = firewall.expect_ok("POST", "config/import-opnsense", &request).await;
        assert_eq!(
            (&done["skipped"], &done["commit_confirm_started"], rules().await),
            (&preview["skipped"], &json!(true), 4)
        );
        firewall.expect_ok("POST", "config/commit-confirm/confirm", &Value::Null).await;
    }
    let refused =
        json!({ "xml": xml.replace("Europe/Berlin", "Mars/Base"), "import_system_settings": true });
    assert!(
        firewall.refusal("POST", "config/import-opnsense", &refused).await.contains("timezone")
    );
    assert_eq!(firewall.get("config/commit-confirm/status").await["active"], false);
    assert_eq!(
        firewall.expect_ok("POST", "config/preview-opnsense", &json!({ "xml": "<a>" })).await["valid"],
        false
    );
}
