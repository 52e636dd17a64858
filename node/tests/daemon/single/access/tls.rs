//! Certificate reload on a running node.

use super::*;
use api::types::LoginRequest;
use client::{Client, ClientConfig, ClientError, TlsTrust};
use model::Secret;
use std::path::Path;
use std::time::Duration;

/// Timeout for the daemon to notice changed files, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Writes a new certificate and key, and returns the fingerprint.
fn put_certificate(chain: &Path, key: &Path) -> String {
    let created = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
    std::fs::write(chain, created.cert.pem()).unwrap();
    std::fs::write(key, created.signing_key.serialize_pem()).unwrap();
    raft_store::fingerprint(&created.cert.pem())
}

fn client(url: &str, sha256: &str) -> Client {
    let trust = TlsTrust::Fingerprint { sha256: sha256.to_owned() };
    let timeout = Duration::from_secs(30);
    Client::new(ClientConfig { urls: vec![url.to_owned()], token: None, trust, timeout }).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_certificate_is_served_to_new_connections_and_old_ones_stay_open() {
    raft_store::crypto_provider();
    let dir = tempfile::tempdir().unwrap();
    let (chain, key) = (dir.path().join("api.pem"), dir.path().join("api.key"));
    let old = put_certificate(&chain, &key);
    let args = DevArgs {
        listen: free(3),
        data_dir: Some(dir.path().to_owned()),
        sessions: 0,
        password: PASSWORD.into(),
    };
    let mut config = dev::config(&args, dir.path().join("node"));
    config.api_tls = Some((chain.clone(), key.clone()));
    let daemon = Daemon::prepare(config).await.unwrap();
    let serving = tokio::spawn(daemon.clone().run());
    dev::begin(&daemon, &args).await.unwrap();
    listens(args.listen).await;

    let url = format!("https://{}", args.listen);
    let login = LoginRequest { username: "admin".into(), password: Secret::new(PASSWORD) };
    let first = client(&url, &old);
    let token = first.login(&login).await.unwrap().data.access_token;
    let first = first.with_token(token.clone());
    first.version().await.unwrap();

    let new = put_certificate(&chain, &key);
    let reloaded = async {
        loop {
            match client(&url, &new).with_token(token.clone()).version().await {
                Ok(_) => return,
                Err(ClientError::Unreachable { .. }) => {}
                Err(other) => panic!("{other}"),
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, reloaded).await.expect("the new certificate is served");
    // This client would reject the new certificate, so it must still be on its old connection.
    first.version().await.unwrap();
    assert!(client(&url, &old).with_token(token).version().await.is_err());

    // The health checks follow the file too.
    let mut params = rcgen::CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.not_after = rcgen::date_time_ymd(2020, 1, 1);
    let expired = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
    std::fs::write(&chain, expired.pem()).unwrap();
    let problems = first.diagnose().await.unwrap().data.problems;
    let cause = format!("The certificate {} on dev has expired", chain.display());
    assert!(problems.iter().any(|problem| problem.cause == cause), "{problems:?}");
    serving.abort();
}
