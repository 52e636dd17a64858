//! ACME certificates in a cluster, issued by Pebble and judged by OpenSSL.

use crate::support::acme::Authority;
use crate::support::mock::Mock;
use crate::support::trio::{Trio, eventually};
use api::types::acme::AcmeState;
use api::types::config::{CommitRequest, SetRequest};
use context::settings::certificate::Issued;
use serde_json::{Value, json};

async fn commit(trio: &Trio, path: &str, value: Value) {
    trio.client(0).config_set(&SetRequest { path: path.to_owned(), value }).await.unwrap();
    trio.client(0).config_commit(&CommitRequest::default()).await.unwrap();
}

fn issued(trio: &Trio, name: &str) -> Option<Issued> {
    Issued::of(&trio.any().context.store.state(), name)
}

/// Waits until every node presents the current certificate for `host`, and OpenSSL accepts it.
async fn wait_until_served(trio: &Trio, authority: &Authority, name: &str, host: &str) {
    for daemon in &trio.daemons {
        let connect = format!(
            "openssl s_client -connect {} -CAfile root.pem -verify_return_error -servername {host} -verify_hostname {host}",
            daemon.config.api_addr
        );
        eventually("the node serves the certificate", || {
            let leaf = issued(trio, name)?.chain_pem.split("-----END").next()?.to_owned();
            authority.run(&connect).ok().filter(|output| output.contains(&leaf))
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_serves_a_certificate_that_is_renewed_after_the_leader_died() {
    let Some(authority) = Authority::start(30).await else { return };
    let (dir, receiver) = (tempfile::tempdir().unwrap(), Mock::start(Value::Null).await);
    let (mut trio, mut acme) = (Trio::start(dir.path()).await, authority.settings.clone());
    acme["certificates"] = json!({
        "web": { "common_name": "BNG.example.net", "challenge_type": "http-01" },
        "wild": { "common_name": "noc.example.net", "sans": ["*.noc.example.net"], "dns_provider": "own" },
    });
    acme["targets"] = json!({
        "a": { "certificate": "web" }, "b": { "certificate": "wild" }, "copy": { "certificate": "web", "kind": "file" },
        "hook": { "certificate": "web", "kind": "webhook", "url": receiver.url, "auth_header": "Bearer hook" },
    });
    commit(&trio, "acme", acme).await;
    wait_until_served(&trio, &authority, "web", "bng.example.net").await;
    wait_until_served(&trio, &authority, "wild", "a.noc.example.net").await;
    eventually("the challenge's records are gone", || {
        authority.look_up("_acme-challenge.noc.example.net TXT").is_empty().then_some(())
    })
    .await;

    let (first, leader) =
        (issued(&trio, "web").unwrap(), eventually("a node leads", || trio.leader()).await);
    let at = trio.members().position(|member| member.context.me == leader).unwrap();
    trio.crash(at).await;
    let renewed = eventually("it is renewed", || {
        issued(&trio, "web").filter(|now| now.not_after > first.not_after)
    })
    .await;
    assert_ne!(renewed.key_pem, first.key_pem);
    wait_until_served(&trio, &authority, "web", "bng.example.net").await;
    let is_renewed = |request: &Value| {
        request["body"]["cert_pem"] == renewed.chain_pem
            && request["authorization"] == "Bearer hook"
    };
    eventually("the webhook gets it", || receiver.requests().into_iter().find(is_renewed)).await;
    let key = trio.daemons[1].config.data_dir.join("certificates/copy.key");
    eventually("the file has it", || {
        (std::fs::read_to_string(&key).ok()? == issued(&trio, "web")?.key_pem.expose())
            .then_some(())
    })
    .await;

    let old_version =
        format!("openssl s_client -tls1_2 -connect {}", trio.daemons[1].config.api_addr);
    assert!(authority.run(&old_version).is_ok());
    commit(&trio, "api.tls.min_version", json!("tls13")).await;
    eventually("TLS 1.2 is refused", || authority.run(&old_version).err()).await;
    commit(&trio, "acme", json!({})).await;
    eventually("the keys are deleted", || {
        (issued(&trio, "web").is_none() && !key.exists()).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_order_names_its_cause_and_a_manual_one_its_records() {
    let Some(authority) = Authority::start(86_400).await else { return };
    let dir = tempfile::tempdir().unwrap();
    let (trio, mut acme) = (Trio::start(dir.path()).await, authority.settings.clone());
    acme["dns_providers"]["hand"] = json!({ "kind": "manual", "zone": "example.net" });
    acme["certificates"] = json!({
        "absent": { "common_name": "absent.example.net", "challenge_type": "http-01", "auto_renew": false },
        "manual": { "common_name": "mail.example.net", "dns_provider": "hand" },
    });
    commit(&trio, "acme", acme).await;
    let client = trio.client(2);
    client.test_dns_provider("own").await.unwrap();
    let failed = client.acme_renew("absent").await.unwrap().data;
    assert!(
        failed.state == AcmeState::Failed
            && failed.error.as_ref().unwrap().contains("could not resolve"),
        "{failed:?}"
    );

    let pending = client.acme_renew("manual").await.unwrap().data;
    authority.add_record(pending.error.unwrap().split_once("again: ").unwrap().1);
    let done = client.acme_renew("manual").await.unwrap().data;
    assert_eq!((done.state, done.error), (AcmeState::Active, None));
}
