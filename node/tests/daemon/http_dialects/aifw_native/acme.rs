//! The ACME page, and dynamic DNS through its providers.

use super::{Firewall, assert_fields};
use crate::support::acme::Authority;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_serves_a_certificate_and_dynamic_dns_and_keeps_its_secret() {
    let Some(authority) = Authority::start(86_400).await else { return };
    let (firewall, own) = (Firewall::start().await, &authority.settings["dns_providers"]["own"]);
    firewall
        .site
        .set(&[("acme.ca_certificate", authority.settings["ca_certificate"].clone())])
        .await;
    assert_eq!(
        firewall.expect_ok("PUT", "acme/account", &authority.settings).await["registered"],
        true
    );
    let form = json!({ "name": "My Knot", "kind": "rfc2136", "zone": "example.net", "api_token": own["secret"], "extra": own });
    let provider = firewall.expect_ok("POST", "acme/dns-providers", &form).await;
    assert_fields(&provider, "id name kind zone has_token has_secret extra");
    let path = format!("acme/dns-providers/{}", provider["id"].as_u64().unwrap());
    assert_eq!(firewall.expect_ok("PUT", &path, &provider).await, provider);
    assert_eq!(firewall.call("POST", "acme/dns-providers", &form).await.status, 409);
    assert_eq!(firewall.expect_ok("POST", &format!("{path}/test"), &Value::Null).await["ok"], true);

    let form = json!({ "common_name": "*.example.net", "dns_provider_id": provider["id"], "auto_renew": false });
    let created = firewall.expect_ok("POST", "acme/certs", &form).await;
    assert_fields(
        &created,
        "id common_name sans challenge_type dns_provider_id status auto_renew renew_days_before_expiry issued_at expires_at \
         days_until_expiry last_renew_attempt last_renew_error has_cert",
    );
    let certificate = format!("acme/certs/{}", created["id"]);
    let target = json!({ "kind": "local-tls-store", "config": { "reload_service": "aifw_api" } });
    firewall.expect_ok("POST", &format!("{certificate}/targets"), &target).await;
    let renewed = firewall.expect_ok("POST", &format!("{certificate}/renew"), &Value::Null).await;
    assert_eq!(renewed["ok"], true, "{renewed}");
    assert_eq!(firewall.get(&format!("{certificate}/targets")).await[0]["last_run_ok"], true);
    assert!(
        firewall
            .get(&format!("{certificate}/key.pem"))
            .await
            .as_str()
            .unwrap()
            .contains("PRIVATE KEY")
    );
    assert_eq!(firewall.call("DELETE", &path, &Value::Null).await.status, 409);
    assert_eq!(firewall.call("DELETE", &certificate, &Value::Null).await.status, 204);

    let form = json!({ "provider_id": provider["id"], "hostname": "gw.example.net", "source": "explicit", "explicit_ip": "192.0.2.7" });
    let record = firewall.expect_ok("POST", "ddns/records", &form).await;
    assert_eq!(
        (&record["provider_id"], &record["provider_name"]),
        (&provider["id"], &json!("My-Knot"))
    );
    firewall
        .expect_ok(
            "POST",
            &format!("ddns/records/{}/update", record["id"].as_str().unwrap()),
            &Value::Null,
        )
        .await;
    assert_eq!(authority.look_up("gw.example.net A"), "192.0.2.7");
    for path in ["acme/dns-providers", "config/export", "auth/audit"] {
        assert!(
            !firewall.get(path).await.to_string().contains(own["secret"].as_str().unwrap()),
            "{path}"
        );
    }
}
