//! Accounting goes on when the node dies that brings records to the servers.

use crate::support::accountant::{Accountant, SECRET, dial, eventually};
use crate::support::trio::Trio;
use ::radius::{Attributes, Value as _, attr};
use api::types::config::{CommitRequest, SetRequest};
use serde_json::json;
use std::sync::atomic::Ordering;

#[tokio::test(flavor = "multi_thread")]
async fn the_next_owner_tells_what_the_dead_one_could_not() {
    let dir = tempfile::tempdir().unwrap();
    let accountant = Accountant::start().await;
    let mut trio = Trio::start(dir.path()).await;
    let port = accountant.address.port();
    let server = json!({"address": "127.0.0.1", "port": port, "secret": SECRET});
    let accounting = json!({"servers": {"a": server}, "timeout_s": 3});
    let value = json!({"nas_address": "192.0.2.1", "accounting": accounting});
    let set = SetRequest { path: "radius".into(), value };
    trio.client(0).config_set(&set).await.unwrap();
    trio.client(0).config_commit(&CommitRequest::default()).await.unwrap();

    let owner = trio.served_by("the group is served", |_| true).await;
    let session = dial(trio.member(owner), 1).await;
    let missed = || accountant.missed.load(Ordering::Acquire) > 0;
    eventually("the owner asks in vain", || missed().then_some(())).await;
    let index = trio.members().position(|member| member.local.me == owner).unwrap();
    trio.crash(index).await;
    accountant.is_there.store(true, Ordering::Release);

    let start = accountant.record(0).await;
    let seconds = u32::try_from(session.started_at.as_secs()).unwrap();
    assert_eq!(start.get(attr::EVENT_TIMESTAMP), Some(&seconds.write()[..]), "as it happened");
    trio.served_by("another node serves", |node| node != owner).await;
    trio.client(0).disconnect(session.id).await.unwrap();
    let stop = accountant.record(1).await;
    let names = |record: &Attributes| {
        let of = [attr::ACCT_SESSION_ID, attr::USER_NAME, attr::NAS_IDENTIFIER, attr::CLASS];
        of.map(|name| record.get(name).unwrap().to_vec())
    };
    assert_eq!(names(&stop), names(&start));
    assert_eq!(names(&start)[0], session.accounting_id().write());
    let waiting = || trio.any().local.store.state().accounting_len();
    eventually("nothing waits", || (waiting() == 0).then_some(())).await;
    assert_eq!(accountant.told.lock().unwrap().len(), 2, "one beginning and one end");
}
