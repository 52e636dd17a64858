//! Acknowledged warnings in the API, the metrics and the web console.

use crate::support::site::Site;
use crate::support::trio::eventually;
use api::ReadLevel;
use api::types::problem::{AcknowledgeRequest, HealthCheck, Problem};
use client::Client;
use context::NodeContext;
use serde_json::{Value, json};

const CAUSE: &str = "The collector is silent";

fn context(site: &Site) -> &NodeContext {
    &site.daemon.member.get().unwrap().context
}

/// Makes a check of the node find the problem.
fn report(site: &Site, is_critical: bool) {
    let problem = HealthCheck::FlowExport.warning(CAUSE, "Start it.").critical_if(is_critical);
    context(site).health.report("test", [problem]);
}

/// Returns the problem if it counts, which it does not while it is acknowledged.
async fn open(client: &Client) -> Option<Problem> {
    let problems = client.cluster().await.unwrap().data.problems;
    problems.into_iter().find(|problem| problem.cause == CAUSE)
}

fn request(duration_s: u64) -> AcknowledgeRequest {
    AcknowledgeRequest { reason: "It is being moved".to_owned(), duration_s }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_acknowledged_warning_is_set_apart_until_it_is_critical_or_the_time_is_up() {
    let site = Site::start(&[]).await;
    let client = site.client().await;
    report(&site, false);
    let id = open(&client).await.unwrap().id;
    let done = client.acknowledge(&id, &request(3600)).await.unwrap().data;
    assert_eq!((&*done.by, &*done.cause, done.until - done.at), ("admin", CAUSE, 3600));

    assert_eq!(open(&client).await, None);
    let diagnosis = client.diagnose().await.unwrap().data;
    assert!(diagnosis.problems.iter().all(|problem| problem.id != id));
    assert_eq!(diagnosis.acknowledged[0].acknowledgement, Some(done));
    eventually("the background check has seen the acknowledgement", || {
        context(&site).health.cluster_problems()?.into_iter().find(Problem::is_acknowledged)
    })
    .await;
    assert!(!client.metrics().await.unwrap().contains(r#"check="flow_export""#));

    report(&site, true);
    assert_eq!(open(&client).await.unwrap().id, id);
    let refused = client.acknowledge(&id, &request(3600)).await.unwrap_err();
    assert!(refused.to_string().contains("only a warning can be acknowledged"), "{refused}");

    report(&site, false);
    let until = client.acknowledge(&id, &request(1)).await.unwrap().data.until;
    eventually("the time is up", || (context(&site).store.now().as_secs() >= until).then_some(()))
        .await;
    assert!(open(&client).await.is_some());
    assert_eq!(client.acknowledgements(ReadLevel::Linearizable).await.unwrap().data.count, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_acknowledgement_needs_a_reason_and_an_end_and_can_be_made_in_the_console() {
    let site = Site::start(&[]).await;
    let client = site.client().await;
    let token = site.token("admin", "tandem-dev").await;
    report(&site, false);
    let id = open(&client).await.unwrap().id;
    let path = format!("cluster/acknowledgements/{id}");
    for body in [
        json!({ "reason": "x" }),
        json!({ "duration_s": 60 }),
        json!({ "reason": " ", "duration_s": 60 }),
        json!({ "reason": "two\nlines", "duration_s": 60 }),
        json!({ "reason": "x".repeat(201), "duration_s": 60 }),
        json!({ "reason": "x", "duration_s": 0 }),
        json!({ "reason": "x", "duration_s": 90 * 86_400 + 1 }),
    ] {
        assert_eq!(site.call(&token, "PUT", &path, &[], &body).await.status, 422, "{body}");
    }

    assert!(site.page(&token, "/problems").await.contains(CAUSE));
    let fields = [("id", &*id), ("reason", "<b>Moved"), ("duration_s", "3600")];
    site.submit(&token, "/problems/acknowledge", &fields).await;
    assert_eq!(open(&client).await, None);
    for path in ["/problems", "/"] {
        let page = site.page(&token, path).await;
        let (above, below) = page.split_once(">Acknowledged</h").unwrap();
        assert!(!above.contains(CAUSE) && below.contains(CAUSE), "{path}: {page}");
        assert!(below.contains("Moved") && !below.contains("<b>Moved"), "{path}: {page}");
    }
    site.submit(&token, "/problems/withdraw", &[("id", &*id)]).await;
    assert!(open(&client).await.is_some());

    let log = site.call(&token, "GET", "auth/audit?kind=change&limit=2", &[], &Value::Null).await;
    let records = &log.body["data"]["audit"];
    assert_eq!(records[0]["action"], "problem.withdraw");
    assert_eq!(records[1]["action"], "problem.acknowledge");
    assert_eq!(records[1]["after"]["reason"], "<b>Moved");
}
