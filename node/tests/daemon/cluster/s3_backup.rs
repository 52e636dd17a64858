//! Backups from a cluster to a real S3 server.

use super::events::connect_pppoe;
use super::mail::commit;
use super::recovery::KEY;
use crate::support::s3::{S3Server, SECRET};
use crate::support::trio::{Machine, Trio, client, config, eventually};
use api::types::config::CommitRequest;
use api::types::s3_backup::{S3BackupStatus, S3ImportRequest, S3Test};
use model::{NodeRole, Secret};
use serde_json::json;

async fn wait_for(trio: &Trio, what: &str, holds: fn(&S3BackupStatus) -> bool) -> S3BackupStatus {
    let status = || management::cluster::backup::status(&trio.any().context.store.state());
    eventually(what, || Some(status()).filter(holds)).await
}

async fn keys(trio: &Trio) -> Vec<String> {
    trio.client(1).s3_list().await.unwrap().data.backups.into_iter().map(|one| one.key).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scheduled_backup_is_stored_once_pruned_and_restored() {
    let Some(server) = S3Server::start().await else { return };
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    connect_pppoe(&trio, 1..5).await;
    commit(&trio, "system.location", json!("before")).await;
    let mut settings = server.settings();
    (settings["enabled"], settings["key"], settings["keep"]) = (json!(true), json!(KEY), json!(2));
    settings["secret_access_key"] = json!("wrong");
    commit(&trio, "s3_backup", settings).await;
    let error = wait_for(&trio, "it fails", |status| status.error.is_some()).await.error.unwrap();
    assert!(error.contains("SignatureDoesNotMatch") && !error.contains("X-Amz"), "{error}");

    commit(&trio, "s3_backup.secret_access_key", json!(SECRET)).await;
    let first =
        wait_for(&trio, "it works", |status| status.error.is_none()).await.stored.unwrap().key;
    assert_eq!(keys(&trio).await, [first.as_str()]);
    let works = S3Test { write: true, read: true, delete: true, error: None };
    assert_eq!(trio.client(2).s3_test().await.unwrap().data, works);

    commit(&trio, "system.location", json!("after")).await;
    trio.client(2).s3_import(&S3ImportRequest { key: first }).await.unwrap();
    trio.client(2).config_commit(&CommitRequest::default()).await.unwrap();
    assert_eq!(trio.client(2).config().await.unwrap().data.config["system"]["location"], "before");

    let foreign = "south/tandem-other-20200101T000000.000Z.backup";
    server.request("PUT", foreign).unwrap();
    let second = trio.client(0).s3_backup().await.unwrap().data.key;
    let third = trio.client(1).s3_backup().await.unwrap().data.key;
    assert_eq!(keys(&trio).await, [third.as_str(), &second, foreign]);
    let garbage = trio.client(2).s3_import(&S3ImportRequest { key: foreign.into() }).await;
    assert_eq!(garbage.unwrap_err().code(), Some("invalid"));

    for _ in 0..3 {
        trio.crash(0).await;
    }
    let path = dir.path().join("downloaded");
    std::fs::write(&path, server.request("GET", &third).unwrap()).unwrap();
    let fresh = Machine::start(config("n9", NodeRole::Data, dir.path())).await;
    let (file, token) = (std::fs::File::open(path).unwrap(), &fresh.daemon.bootstrap);
    let restored = client(&fresh.daemon, None).restore(file, &Secret::new(KEY), false, token).await;
    assert_eq!(restored.unwrap().data.sessions, 4);
}
