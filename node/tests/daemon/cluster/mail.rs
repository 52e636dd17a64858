//! Email from a cluster to a real SMTP server.

use crate::support::smtp::SmtpServer;
use crate::support::trio::{Trio, eventually};
use api::types::config::{CommitRequest, SetRequest};
use context::eligibility::Fault;
use serde_json::{Value, json};

/// Sets and commits one value.
pub(super) async fn commit(trio: &Trio, path: &str, value: Value) {
    let client = trio.client(0);
    client.config_set(&SetRequest { path: path.to_owned(), value }).await.unwrap();
    client.config_commit(&CommitRequest::default()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_death_of_the_active_node_and_its_return_are_each_reported_once() {
    let Some(server) = SmtpServer::start("starttls").await else { return };
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    let active = trio.wait_for_active("the group is served", |_| true).await;
    commit(&trio, "system.name", json!("Süd\r\nBcc: x@example.net")).await;
    commit(&trio, "mail", server.settings.clone()).await;

    let at = trio.members().position(|member| member.context.me == active).unwrap();
    let config = trio.crash(at).await;
    let alert = format!("{} is unreachable", config.name);
    let failover = format!("Failover of g1 from {} to ", config.name);
    eventually("the alert arrives", || (server.notices(&alert) > 0).then_some(())).await;
    // The next leader must not repeat anything.
    let leader = eventually("a node leads", || trio.leader()).await;
    let next = trio.members().find(|member| member.context.me != leader).unwrap().clone();
    next.context.store.transfer_leader(next.context.me).await.unwrap();
    trio.restart(config).await;
    let resolved = format!("Resolved: {alert}");
    eventually("its end arrives", || (server.notices(&resolved) > 0).then_some(())).await;

    let messages = server.messages();
    assert_eq!(
        [&failover, &alert, &resolved].map(|text| server.notices(text)),
        [1; 3],
        "{messages:#?}"
    );
    assert!(messages[0].subject.starts_with("[Süd  Bcc: x@example.net] "), "{messages:#?}");
    assert_eq!(messages[0].to, ["noc@example.net", "oncall@example.net"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_notice_waits_while_the_server_refuses_it() {
    let Some(server) = SmtpServer::start("implicit").await else { return };
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::start(dir.path()).await;
    let active = trio.wait_for_active("the group is served", |_| true).await;
    let mut settings = server.settings.clone();
    settings["password"] = json!("wrong");
    commit(&trio, "mail", settings).await;
    let refused = trio.client(1).mail_test().await.unwrap_err();
    assert!(refused.code() == Some("upstream") && refused.to_string().contains("535"), "{refused}");

    trio.set(active, Fault::Disk, Some("its disk is slow"));
    trio.wait_for_active("the group has moved", |node| node != active).await;
    eventually("an attempt has failed", || {
        let state = trio.any().context.store.state();
        let stored: Value = serde_json::from_slice(
            &state.document(model::Collection::Config, "mail-progress")?.value,
        )
        .ok()?;
        let waits_s = stored["wait_until"].as_u64()?.saturating_sub(state.time().as_secs());
        (waits_s > 30 && stored["wait_version"].is_u64()).then_some(())
    })
    .await;
    commit(&trio, "mail.password", json!("smtp-password")).await;
    eventually("the notice arrives", || {
        (server.messages().iter().any(|one| one.body.contains(" of g1 from "))).then_some(())
    })
    .await;
}
