//! The page of the local certificate authority.

use super::{Firewall, assert_fields};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn a_ca_is_created_issues_and_is_replaced() {
    let firewall = Firewall::start().await;
    let request =
        json!({ "cert_type": "server", "common_name": "a.example", "sans": ["192.0.2.1"] });
    assert_eq!(firewall.get("ca").await["initialized"], false);
    assert_eq!(firewall.get("ca/certs").await, json!({ "data": [] }));
    assert!(firewall.refusal("POST", "ca/certs", &request).await.contains("CA first"));

    let form = json!({ "common_name": "", "organization": "Example", "key_type": "ec" });
    let ca = firewall.expect_ok("POST", "ca", &form).await;
    assert_fields(&ca, "initialized subject serial not_before not_after fingerprint algorithm");
    assert_eq!(ca["subject"], "O=Example, CN=Tandem Local CA");
    let issued = firewall.expect_ok("POST", "ca/certs", &request).await;
    let path = format!("ca/certs/{}", issued["id"].as_str().unwrap());
    assert_eq!(firewall.get("ca/cert.pem").await, issued["ca_certificate_pem"]);
    assert_eq!(firewall.get(&format!("{path}/cert.pem")).await, issued["certificate_pem"]);
    assert_eq!(firewall.get(&format!("{path}/key.pem")).await, issued["private_key_pem"]);

    for status in [200, 404] {
        assert_eq!(
            firewall.call("POST", &format!("{path}/revoke"), &Value::Null).await.status,
            status
        );
    }
    let listed = &firewall.get("ca/certs").await["data"][0];
    assert_fields(
        listed,
        "id cert_type common_name sans serial not_before not_after status revoked_at created_at",
    );
    assert_eq!([&listed["sans"], &listed["status"]], ["a.example,192.0.2.1", "revoked"]);

    assert_ne!(firewall.expect_ok("POST", "ca", &form).await["fingerprint"], ca["fingerprint"]);
    assert_eq!(firewall.call("GET", &path, &Value::Null).await.status, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_request_names_its_field() {
    let firewall = Firewall::start().await;
    firewall.expect_ok("POST", "ca", &json!({})).await;
    for (field, value, named) in [
        ("common_name", json!("a\nb"), "common_name"),
        ("common_name", json!("x".repeat(65)), "common_name"),
        ("common_name", json!("no host name"), "sans"),
        ("sans", json!(["a.example", "bücher.example"]), "sans[1]"),
        ("sans", json!(vec!["a"; 33]), "at most 32"),
        ("validity_days", json!(0), "validity_days"),
    ] {
        let mut request = json!({ "cert_type": "server", "common_name": "a.example" });
        request[field] = value;
        let why = firewall.refusal("POST", "ca/certs", &request).await;
        assert!(why.contains(named), "{request}: {why}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn alternative_names_may_be_one_text_with_commas() {
    let firewall = Firewall::start().await;
    firewall.expect_ok("POST", "ca", &json!({})).await;
    let sans = "IP:192.0.2.1, 2001:db8::1,dns: b.example,";
    let request = json!({ "cert_type": "server", "common_name": "a.example", "sans": sans });
    firewall.expect_ok("POST", "ca/certs", &request).await;
    let listed = firewall.get("ca/certs").await;
    assert_eq!(listed["data"][0]["sans"], "a.example,192.0.2.1,2001:db8::1,b.example");
}
