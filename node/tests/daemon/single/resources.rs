//! Things that run out, in the status, in `doctor` and in the metrics.

use crate::support::accounting::connect_pppoe;
use crate::support::site::Site;
use api::types::ApiKeyRequest;
use api::types::config::{CommitRequest, SetRequest};
use api::types::operations::BackupRequest;
use api::types::problem::{HealthCheck, Problem};
use client::Client;
use serde_json::{Value, json};

/// Returns what `doctor` finds in one check.
async fn found(client: &Client, check: HealthCheck) -> Vec<Problem> {
    let mut problems = client.diagnose().await.unwrap().data.problems;
    problems.retain(|problem| problem.check == check);
    problems
}

async fn metric(client: &Client, series: &str) -> i64 {
    let text = client.metrics().await.unwrap();
    let value = text.lines().find_map(|line| line.strip_prefix(series));
    value.expect(series).trim().parse().unwrap()
}

/// Returns a PPPoE pool in 100.`net`.0.0/24.
fn pool(net: u8, addresses: u8) -> Value {
    json!({
        "group": "dev", "service": "pppoe", "prefix_len": 24, "gateway": format!("100.{net}.0.1"),
        "range": format!("100.{net}.0.2-100.{net}.0.{}", addresses + 1),
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_pool_is_a_problem_only_until_another_continues_it() {
    let site = Site::with_sessions(0, &[("pools.pppoe", pool(64, 4))]).await;
    let client = site.client().await;
    for n in 0..4 {
        connect_pppoe(site.daemon.member.get().unwrap(), n).await;
    }
    let problems = found(&client, HealthCheck::Pools).await;
    assert_eq!(problems[0].cause, "The addresses of pool pppoe are nearly used up");

    site.set(&[("pools.second", pool(70, 100)), ("pools.pppoe.next", json!("second"))]).await;
    assert_eq!(found(&client, HealthCheck::Pools).await, []);
    let series = r#"tandem_resource_left{kind="addresses",name="pppoe,second"}"#;
    assert_eq!(metric(&client, series).await, 100);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_a_key_and_a_backup_have_deadlines() {
    let site = Site::start(&[]).await;
    let client = site.client().await;
    let now = site.daemon.member.get().unwrap().context.store.now().as_secs();

    let change = SetRequest { path: "pools.dhcp.lease_s".into(), value: json!(3600) };
    client.config_set(&change).await.unwrap();
    let request = CommitRequest { confirm_s: Some(600), ..CommitRequest::default() };
    client.config_commit(&request).await.unwrap();
    let problems = found(&client, HealthCheck::Services).await;
    assert_eq!(problems[0].cause, "A commit by admin awaits confirmation");
    assert!((now + 600..now + 700).contains(&problems[0].runs_out_at.unwrap()));
    client.config_commit(&CommitRequest::default()).await.unwrap();
    assert_eq!(found(&client, HealthCheck::Services).await, []);

    let expires_at = Some(now + 3600);
    let permissions = vec!["cluster:read".to_owned()];
    let request = ApiKeyRequest { name: "billing".into(), permissions, expires_at };
    let key = client.create_api_key(&request).await.unwrap().data;
    let series = format!(r#"tandem_resource_left_seconds{{kind="api_key",name="{}"}}"#, key.id);
    assert!(!client.metrics().await.unwrap().contains(&series), "nobody uses it");
    client.with_token(key.key).cluster().await.unwrap();
    assert_eq!(found(&client, HealthCheck::Certificates).await, [], "most of its life is left");
    assert!((3400..=3600).contains(&metric(&client, &series).await));
    client.delete_api_key(&key.id).await.unwrap();
    assert!(!client.metrics().await.unwrap().contains(&series));

    let series = r#"tandem_resource_left_seconds{kind="backup",name="cluster"}"#;
    assert!((86_400..=2 * 86_400).contains(&metric(&client, series).await));
    client.backup(BackupRequest::new_key().unwrap()).await.unwrap();
    assert!(metric(&client, series).await > 7 * 86_400);
}
