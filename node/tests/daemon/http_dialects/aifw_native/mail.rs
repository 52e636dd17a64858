//! The SMTP section of the settings page.

use super::{Firewall, assert_fields};
use crate::support::smtp::SmtpServer;
use serde_json::{Value, json};

const CONFIG: &str = "notify/smtp/config";
const TEST: &str = "notify/smtp/test";

#[tokio::test(flavor = "multi_thread")]
async fn the_password_is_kept_and_never_sent_without_verified_tls() {
    let Some(plain) = SmtpServer::start("none").await else { return };
    let Some(untrusted) = SmtpServer::start("starttls").await else { return };
    let firewall = Firewall::start().await;
    let mut form = firewall.get(CONFIG).await;
    assert_fields(
        &form,
        "enabled host port tls username has_password from_address recipients enabled_events",
    );
    (form["host"], form["port"]) = (json!("127.0.0.1"), plain.settings["port"].clone());
    (form["username"], form["password"]) = (json!("bng"), json!("smtp-password"));
    (form["from_address"], form["recipients"]) =
        (json!("a@example.net"), json!("b@example.net; c@example.net"));
    let mut form = firewall.expect_ok("PUT", CONFIG, &form).await;
    assert_eq!(
        (&form["has_password"], &form["recipients"]),
        (&json!(true), &json!("b@example.net, c@example.net"))
    );
    assert_eq!(firewall.expect_ok("PUT", CONFIG, &form).await, form);

    let tried = firewall.expect_ok("POST", TEST, &Value::Null).await;
    assert!(tried["ok"] == false && tried["message"].to_string().contains("STARTTLS"), "{tried}");
    form["port"] = untrusted.settings["port"].clone();
    let tried = firewall.expect_ok("POST", TEST, &form).await;
    assert!(
        tried["ok"] == false && tried["message"].to_string().contains("certificate"),
        "{tried}"
    );
    form["tls"] = json!("none");
    assert!(firewall.refusal("PUT", CONFIG, &form).await.contains("mail.tls"));
    form["enabled_events"] = json!(["pruned"]);
    assert!(firewall.refusal("PUT", CONFIG, &form).await.contains("pruned"));
    assert!(plain.messages().is_empty() && untrusted.messages().is_empty());
}
