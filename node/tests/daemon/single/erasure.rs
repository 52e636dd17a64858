//! A former customer's personal data.

use crate::support::site::Site;
use model::Collection;
use raft_store::State;
use serde_json::{Value, json};

const CONTACT: [(&str, &str); 5] = [
    ("full_name", "Ann Example"),
    ("phone", "+1 555 0100"),
    ("email", "ann@example.org"),
    ("street_address", "1 Example Street"),
    ("note", "her sister is Bea"),
];

fn contact() -> Value {
    Value::from_iter(CONTACT)
}

fn has_contact(state: &State) -> bool {
    let mut documents = Collection::ALL.into_iter().flat_map(|of| state.documents(of));
    documents.any(|(_, document)| {
        let text = String::from_utf8_lossy(&document.value);
        CONTACT.iter().any(|(_, value)| text.contains(value))
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_customer_leaves_no_contact_details_and_no_history() {
    let site = Site::start(&[]).await;
    let token = site.token("admin", "tandem-dev").await;
    let call = async |method, path: &str, body: Value| {
        let reply = site.call(&token, method, path, &[], &body).await;
        assert_eq!(reply.status, 200, "{method} {path}: {}", reply.body);
        reply.body
    };
    let user = "subscribers/users/user0@dev";
    let mut record = contact();
    record["password"] = json!("secret-one");
    call("PUT", user, record).await;
    call("PUT", user, json!({ "phone": "+1 555 0199" })).await;
    let after =
        call("GET", "auth/audit?limit=1", Value::Null).await["data"]["audit"][0]["after"].take();
    assert_eq!((&after["phone"], &after["email"]), (&json!("*** (changed)"), &json!("***")));

    call("PUT", &format!("{user}/state"), json!({ "state": "suspended" })).await;
    let past = "subscribers/past?username=user0@dev";
    assert_eq!(call("GET", past, Value::Null).await["data"]["count"], 1);
    call("DELETE", user, Value::Null).await;
    assert_eq!(call("GET", past, Value::Null).await["data"]["count"], 0);
    assert!(!has_contact(&site.daemon.member.get().unwrap().context.store.state()));
}

#[tokio::test(flavor = "multi_thread")]
async fn contact_details_that_an_older_release_stored_are_masked_and_then_erased() {
    let site = Site::start(&[]).await;
    let record = json!({
        "actor": "eve", "role": "admin", "credential": "token", "address": null, "request_id": "", "node": "n1",
        "action": "local_user.remove", "object": "local_user/ann", "before": contact(), "after": null, "outcome": "done",
    });
    let key = "9".repeat(20);
    site.put_document(Collection::AuditSubscriber, &key, &record).await;
    let token = site.token("admin", "tandem-dev").await;
    let newest = async || {
        let path = "auth/audit?kind=subscriber&limit=1";
        site.call(&token, "GET", path, &[], &Value::Null).await.body["data"]["audit"][0].take()
    };
    let shown = newest().await;
    assert_eq!(shown["before"]["full_name"], "***");

    // The task runs at each start of a node, and this node's may have ended before the record was written.
    let context = site.daemon.member.get().unwrap().context.clone();
    management::audit::erase_stored(context.clone()).await;
    assert!(!has_contact(&context.store.state()));
    assert_eq!(newest().await, shown, "the record keeps its time");
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_records_of_the_oldest_releases_expire_with_their_kind() {
    let site = Site::start(&[]).await;
    let context = site.daemon.member.get().unwrap().context.clone();
    // Logins are kept for one year, and changes for three.
    let two_years_ago_s = context.store.now().as_secs() - 730 * 86_400;
    for (key, action) in [("1", "login"), ("2", "role.create")] {
        let record = json!({
            "actor": "eve", "role": "admin", "credential": "token", "address": null, "request_id": "", "node": "n1",
            "action": action, "object": "x", "before": null, "after": null, "outcome": "done", "recorded_at_s": two_years_ago_s,
        });
        site.put_document(Collection::Audit, key, &record).await;
    }
    // The node's own task may have looked before the records were written.
    let task = tokio::spawn(management::audit::expire_oldest(context.clone()));
    let has = |key| context.store.state().document(Collection::Audit, key).is_some();
    crate::support::trio::eventually("the login has expired", || (!has("1")).then_some(())).await;
    assert!(has("2"));
    task.abort();
}
