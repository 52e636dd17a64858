//! RADIUS accounting across a failover.

use crate::support::accounting::{AccountingServer, SECRET, connect_pppoe, eventually};
use crate::support::trio::Trio;
use ::radius::{Attributes, Value as _, attr};
use api::types::config::{CommitRequest, SetRequest};
use serde_json::json;
use std::sync::atomic::Ordering;

#[tokio::test(flavor = "multi_thread")]
async fn the_new_active_node_sends_the_records_that_the_failed_one_could_not() {
    let dir = tempfile::tempdir().unwrap();
    let accounting_server = AccountingServer::start().await;
    let mut trio = Trio::start(dir.path()).await;
    let port = accounting_server.address.port();
    let server = json!({"address": "127.0.0.1", "port": port, "secret": SECRET});
    let accounting = json!({"servers": {"a": server}, "timeout_s": 3});
    let value = json!({"nas_address": "192.0.2.1", "accounting": accounting});
    let set = SetRequest { path: "radius".into(), value };
    trio.client(0).config_set(&set).await.unwrap();
    trio.client(0).config_commit(&CommitRequest::default()).await.unwrap();

    let owner = trio.wait_for_active("the group is served", |_| true).await;
    let session = connect_pppoe(trio.member(owner), 1).await;
    let missed = || accounting_server.missed.load(Ordering::Acquire) > 0;
    eventually("a request goes unanswered", || missed().then_some(())).await;
    let index = trio.members().position(|member| member.context.me == owner).unwrap();
    trio.crash(index).await;
    accounting_server.is_up.store(true, Ordering::Release);

    let start = accounting_server.record(0).await;
    let seconds = u32::try_from(session.started_at.as_secs()).unwrap();
    assert_eq!(
        start.get(attr::EVENT_TIMESTAMP),
        Some(&seconds.write()[..]),
        "the original event time"
    );
    trio.wait_for_active("another node serves", |node| node != owner).await;
    trio.client(0).disconnect(session.id).await.unwrap();
    let stop = accounting_server.record(1).await;
    let names = |record: &Attributes| {
        let of = [attr::ACCT_SESSION_ID, attr::USER_NAME, attr::NAS_IDENTIFIER, attr::CLASS];
        of.map(|name| record.get(name).unwrap().to_vec())
    };
    assert_eq!(names(&stop), names(&start));
    assert_eq!(names(&start)[0], session.accounting_id().write());
    let waiting = || trio.any().context.store.state().accounting_len();
    eventually("the queue is empty", || (waiting() == 0).then_some(())).await;
    assert_eq!(accounting_server.records.lock().unwrap().len(), 2, "one Start and one Stop");
}
