//! The backups that a node keeps on its own disk.

use crate::support::accounting::eventually;
use crate::support::site::Site;
use api::types::import::ImportQuery;
use client::ClientError;
use management::cluster::backup::file;
use model::Secret;
use raft_store::State;
use serde_json::json;
use std::assert_matches;
use std::path::{Path, PathBuf};

fn data_dir(site: &Site) -> PathBuf {
    site.daemon.api().process.config.data_dir.clone()
}

/// Returns the backups whose names begin with `start`, oldest first.
fn backups(site: &Site, start: &str) -> Vec<PathBuf> {
    let files = std::fs::read_dir(data_dir(site).join("backups")).into_iter().flatten().flatten();
    let files = files.filter(|file| file.file_name().to_string_lossy().starts_with(start));
    let mut paths = Vec::from_iter(files.map(|file| file.path()));
    paths.sort();
    paths
}

async fn read(site: &Site, path: &Path) -> State {
    let key = std::fs::read_to_string(data_dir(site).join("storage.key")).unwrap();
    let content = api::file_stream(std::fs::File::open(path).unwrap(), 4096);
    file::read(&data_dir(site), content, Secret::new(key)).await.unwrap().1
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_makes_a_daily_backup_and_imports_nothing_without_a_backup() {
    let site = Site::start(&[]).await;
    let daily = eventually("a daily backup", || backups(&site, "daily-").pop()).await;
    assert!(read(&site, &daily).await.api_user("admin").is_some());

    let client = site.client().await;
    let import = async |name: &str| {
        let file = format!("username,password\n{name},secret\n").into_bytes();
        client.import_users(file, &ImportQuery::default(), |_| {}).await
    };
    import("ann").await.unwrap();
    let token = site.token("admin", "tandem-dev").await;
    let tree = site.call(&token, "GET", "config/export", &[], &json!(null)).await.body;
    assert_eq!(site.call(&token, "POST", "config/import", &[], &tree).await.status, 200);
    let [first, second] = &backups(&site, "before-import-")[..] else { panic!("expected two") };
    assert!(read(&site, first).await.subscriber("ann").is_none());
    assert!(read(&site, second).await.subscriber("ann").is_some());

    // A file in the place of the directory makes every backup fail.
    let directory = data_dir(&site).join("backups");
    std::fs::remove_dir_all(&directory).unwrap();
    std::fs::write(&directory, "").unwrap();
    assert_matches!(import("bob").await, Err(ClientError::Api { status: 409, .. }));
    assert_matches!(client.local_user("bob").await, Err(ClientError::Api { status: 404, .. }));
}
