//! FreeRADIUS accounting reports sent to different nodes.

use crate::support::trio::{Trio, eventually};
use api::types::config::{CommitRequest, SetRequest};
use api::types::radius::RadiusSessionQuery;
use futures::future::join_all;
use serde_json::json;

const TOKEN: &str = "165f9a790787fc38e5cc12c1640db230";

/// Sends an accounting report to a node and retries until it is committed, as a RADIUS server does, so it may be stored
/// twice. Returns whether it was the session's first report.
async fn send_report(trio: &Trio, node: usize, status: &str, session_time_s: usize) -> bool {
    let http = reqwest::Client::builder().danger_accept_invalid_certs(true).build().unwrap();
    let url = format!("https://{}/api/v1/accounting/", trio.daemons[node].config.api_addr);
    let report = json!({
        "status_type": status, "session_id": "s", "unique_id": "session",
        "nas_ip_address": "192.0.2.1", "session_time": session_time_s, "output_octets": session_time_s * 1000,
    });
    for _ in 0..50 {
        let answer = http.post(&url).bearer_auth(TOKEN).json(&report).send().await.unwrap();
        match answer.status().as_u16() {
            201 => return true,
            200 => return false,
            503 | 504 => {}
            _ => panic!("{}", answer.text().await.unwrap()),
        }
    }
    panic!("no node took the report")
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_of_one_session_to_all_nodes_make_one_record() {
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::start(dir.path()).await;
    eventually("a leader", || trio.leader()).await;
    let set = SetRequest { path: "api.freeradius.token".into(), value: json!(TOKEN) };
    trio.client(0).config_set(&set).await.unwrap();
    trio.client(0).config_commit(&CommitRequest::default()).await.unwrap();

    let interims = (0..60).map(|n| send_report(&trio, n % 3, "Interim-Update", n));
    let first = join_all(interims).await.into_iter().filter(|is_first| *is_first).count();
    assert_eq!(first, 1, "one of them was the first");
    send_report(&trio, 1, "Stop", 60).await;
    send_report(&trio, 2, "Interim-Update", 30).await;
    for node in 0..3 {
        let stored = trio.client(node).radius_sessions(&RadiusSessionQuery::default()).await;
        let stored = stored.unwrap().data;
        assert_eq!(stored.total, 1);
        let record = &stored.sessions[0];
        assert_eq!(
            (record.usage.session_time, record.usage.output_octets),
            (Some(60), Some(60_000))
        );
        assert!(record.stop_time.is_some(), "{record:?}");
    }
}
