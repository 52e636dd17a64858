//! The local CA in a cluster, judged by OpenSSL.

use crate::support::trio::{Trio, eventually};
use api::types::ca::{Ca, CaRequest, CertificateRequest, CertificateType, IssuedCertificate};
use std::path::Path;
use std::process::Command;

/// Verifies a certificate strictly and against the CA's revocation list, and returns OpenSSL's verdict.
fn verify(dir: &Path, ca: &Ca, issued: &IssuedCertificate, options: &str) -> String {
    let files = [
        ("ca", &ca.certificate_pem),
        ("crl", &ca.crl_pem),
        ("cert", &issued.certificate.certificate_pem),
    ];
    for (name, text) in files {
        std::fs::write(dir.join(name), text).unwrap();
    }
    let args = format!("verify -x509_strict -crl_check -CAfile ca -CRLfile crl {options} cert");
    let output = Command::new("openssl").args(args.split(' ')).current_dir(dir).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_issues_and_revokes_certificates_that_openssl_accepts() {
    if Command::new("openssl").arg("version").output().is_err() {
        println!("SKIPPED: openssl is not installed");
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let (mut trio, dir) = (Trio::start(dir.path()).await, dir.path());
    let request = CaRequest {
        common_name: "Zürich, \"CA\"".into(),
        validity_days: 30,
        ..CaRequest::default()
    };
    let ca = trio.client(0).create_ca(&request).await.unwrap().data;
    let mut request = CertificateRequest {
        cert_type: CertificateType::Server,
        common_name: "bng.example.net".into(),
        sans: vec!["2001:db8::1".into(), "*.noc.example.net".into()],
        validity_days: 365,
    };
    let issue_once = async |node| {
        trio.client(node)
            .with_idempotency_key("once")
            .issue_certificate(&request)
            .await
            .unwrap()
            .data
    };
    let (server, retried) = (issue_once(1).await, issue_once(2).await);
    assert_eq!(retried.private_key_pem, server.private_key_pem);
    assert_eq!(server.certificate.not_after, ca.not_after);
    request.cert_type = CertificateType::Client;
    request.sans = vec!["ann@example.net".into()];
    let client = trio.client(2).issue_certificate(&request).await.unwrap().data;
    for (issued, options, verdict) in [
        (&server, "-purpose sslserver -verify_hostname bng.example.net", "OK"),
        (&server, "-verify_hostname a.noc.example.net -verify_ip 2001:db8::1", "OK"),
        (&server, "-purpose sslclient", "certificate purpose"),
        (&client, "-purpose sslclient -verify_email ann@example.net", "OK"),
        (&client, "-purpose sslserver", "certificate purpose"),
    ] {
        let found = verify(dir, &ca, issued, options);
        assert!(found.contains(verdict), "{options}: {found}");
    }

    trio.client(1).revoke_certificate(&server.certificate.id.to_uppercase()).await.unwrap();
    let ca = trio.client(2).ca().await.unwrap().data;
    assert!(verify(dir, &ca, &server, "-purpose any").contains("certificate revoked"));
    assert!(verify(dir, &ca, &client, "-purpose any").contains("OK"));

    // A deleted certificate stays revoked, also without the node that created the CA.
    trio.client(0).delete_certificate(&client.certificate.id).await.unwrap();
    trio.crash(0).await;
    eventually("there is a leader", || trio.leader()).await;
    let ca = trio.client_of_all(0).ca().await.unwrap().data;
    assert!(verify(dir, &ca, &client, "-purpose any").contains("certificate revoked"));
    assert_eq!(trio.client_of_all(1).certificates().await.unwrap().data.certificates.len(), 1);
}
