//! Certificate verification in the typed client.

use crate::support::site::Site;
use client::{Client, ClientConfig, ClientError, TlsTrust};
use model::ClusterId;
use raft_store::{ClusterCa, fingerprint};
use std::time::Duration;

fn client(url: &str, trust: TlsTrust) -> Result<Client, ClientError> {
    let timeout = Duration::from_secs(30);
    Client::new(ClientConfig { urls: vec![url.to_owned()], token: None, trust, timeout })
}

/// Checks which trust settings accept the node's certificate.
pub(crate) async fn check(site: &Site) {
    let identity = &site.daemon.member.get().unwrap().identity;
    let other = ClusterCa::generate(&ClusterId("other".into())).unwrap().cert_pem;
    // The certificate has the IP address, but not this name.
    let renamed = site.url.replace("127.0.0.1", "localhost");
    let ca = |pem: &str| TlsTrust::Ca { pem: pem.to_owned() };
    let pin = |pem: &str| TlsTrust::Fingerprint { sha256: fingerprint(pem) };
    let sha256 = fingerprint(&identity.ca_pem).to_uppercase();
    let pairs: Vec<_> = sha256.as_bytes().chunks(2).map(String::from_utf8_lossy).collect();
    let colons = TlsTrust::Fingerprint { sha256: pairs.join(":") };
    let rows = [
        ("its CA", &site.url, ca(&identity.ca_pem), true),
        ("another CA", &site.url, ca(&other), false),
        ("its CA, another name", &renamed, ca(&identity.ca_pem), false),
        ("fingerprint of the CA", &site.url, pin(&identity.ca_pem), true),
        ("fingerprint with colons", &site.url, colons, true),
        ("fingerprint of the CA, another name", &renamed, pin(&identity.ca_pem), true),
        ("fingerprint of the node", &site.url, pin(&identity.cert_pem), true),
        ("fingerprint of another CA", &site.url, pin(&other), false),
        ("system CAs", &site.url, TlsTrust::System, false),
        ("no verification", &renamed, TlsTrust::Insecure, true),
    ];
    for (row, url, trust, accepted) in rows {
        match (client(url, trust).unwrap().health().await, accepted) {
            (Ok(_), true) | (Err(ClientError::Unreachable { .. }), false) => {}
            (other, _) => panic!("{row}: {other:?}"),
        }
    }
}

#[test]
fn invalid_trust_settings_are_rejected() {
    let rows = [
        (TlsTrust::Ca { pem: String::new() }, "holds no certificate"),
        (TlsTrust::Ca { pem: "-----BEGIN CERTIFICATE-----\nx".into() }, "TLS set-up"),
        (TlsTrust::Fingerprint { sha256: "abc".into() }, "64 hexadecimal digits"),
    ];
    for (trust, part) in rows {
        let text = client("https://192.0.2.1", trust).expect_err(part).to_string();
        assert!(text.contains(part), "{text}");
    }
}
