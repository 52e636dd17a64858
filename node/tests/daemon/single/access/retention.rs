//! Retention of audit records, and paging across their kinds.

use super::*;

/// Repeats the newest audit record until its collection would hold nothing else if it dropped the oldest.
async fn flood(node: &Node, action: &str) {
    let state = node.state();
    let audit = Collection::ALL.into_iter().filter(|of| of.label().starts_with("audit"));
    let newest = audit.filter_map(|of| Some((of, state.documents(of).next_back()?.1)));
    let (collection, record) = newest.max_by_key(|(_, record)| record.created).unwrap();
    assert_eq!(serde_json::from_slice::<Value>(&record.value).unwrap()["action"], action);
    let max = collection.limits().documents_max;
    node.put_documents(collection, DocKey::FromRevision, &record.value, max).await;
    assert_eq!(node.state().document_count(collection), max, "{action}");
}

/// Returns the IDs and actions of all records that match `query`, read in pages of `limit`.
async fn read_all(node: &Node, auth: &str, query: &str, limit: usize) -> Vec<(String, String)> {
    let (mut all, mut before) = (Vec::new(), String::new());
    loop {
        let page =
            node.get(&format!("auth/audit?limit={limit}{query}{before}"), auth).await.is(200);
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let records = page["data"]["audit"].as_array().unwrap();
        all.extend(records.iter().map(|record| (text(&record["id"]), text(&record["action"]))));
        let Some(next) = page["data"]["next"].as_str() else { return all };
        before = format!("&before={next}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn floods_of_lookups_logins_refusals_and_edits_displace_no_other_record() {
    let node = Node::new(0).await;
    let admin = node.admin().await;
    node.add_user("eve", "engineer").await;
    let eve = node.auth("eve", "password").await;
    let edit = json!({ "path": "system.name", "value": "south" });
    node.call("POST", "system/config/set", &admin, edit.clone()).await.is(200);
    node.call("POST", "system/config/commit", &eve, json!({})).await.is(200);
    node.get("cgnat/holders/203.0.113.1", &admin).await.is(200);
    node.call("DELETE", "subscribers/1", &admin, Value::Null).await.is(404);
    let mut earlier = read_all(&node, &admin, "", 100).await;
    // Eve's own login may be displaced by her later ones.
    earlier.remove(earlier.iter().position(|(_, action)| action == "login").unwrap());

    node.get("cgnat/holders/203.0.113.2", &eve).await.is(200);
    flood(&node, "address.ask").await;
    node.auth("eve", "password").await;
    flood(&node, "login").await;
    node.call("DELETE", "subscribers/1", &eve, Value::Null).await.is(404);
    flood(&node, "session.disconnect").await;
    node.call("POST", "system/config/set", &eve, edit).await.is(200);
    flood(&node, "config.set").await;

    let older = format!("auth/audit?limit={}&before={}", earlier.len(), earlier[0].0.clone() + "0");
    let page = node.get(&older, &admin).await.is(200);
    let kept: Vec<_> = page["data"]["audit"].as_array().unwrap().iter().map(|r| &r["id"]).collect();
    assert_eq!(json!(kept), json!(earlier.iter().map(|(id, _)| id).collect::<Vec<_>>()));
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_merge_all_kinds_with_the_records_of_release_0_2_0() {
    let node = Node::new(0).await;
    for (action, outcome) in
        [("role.create", "done"), ("address.ask", "done"), ("user.delete", "refused: x")]
    {
        let record = json!({
            "actor": "ann", "role": "admin", "credential": "token", "address": null, "request_id": "r", "node": "n1",
            "action": action, "object": "x", "before": null, "after": null, "outcome": outcome,
        });
        let value = record.to_string().into_bytes();
        node.put_documents(Collection::Audit, DocKey::FromRevision, &value, 1).await;
    }
    let admin = node.admin().await;
    node.get("cgnat/holders/203.0.113.1", &admin).await.is(200);
    node.call("PUT", "policy/bans/all/198.51.100.7", &admin, Value::Null).await.is(200);
    node.call("DELETE", "subscribers/1", &admin, Value::Null).await.is(404);
    node.call("PUT", "auth/settings", &admin, json!({ "max_login_attempts": 9 })).await.is(200);
    let all = "settings.update session.disconnect policy.ban address.ask login user.delete address.ask role.create";
    let rows = [
        ("", all),
        ("&kind=change", "settings.update role.create"),
        ("&kind=lookup,lookup", "address.ask address.ask"),
        ("&kind=refused,subscriber", "session.disconnect policy.ban user.delete"),
    ];
    for (query, want) in rows {
        for limit in [1, 3, 100] {
            let records = read_all(&node, &admin, query, limit).await;
            let actions: Vec<_> = records.iter().map(|(_, action)| action.as_str()).collect();
            assert_eq!(actions.join(" "), want, "{query} in pages of {limit}");
        }
    }
    let refused = node.get("auth/audit?kind=changes", &admin).await.is(400);
    assert!(refused["message"].as_str().unwrap().contains("change, subscriber"), "{refused}");
}
