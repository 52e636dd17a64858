//! The FreeRADIUS dialect on a running node, and its data in the operator API.

use crate::support::site::Site;
use api::types::AuditQuery;
use api::types::local_user::{BulkRequest, UserState};
use api::types::radius::{
    AccountingAttributes, RadiusSessionQuery, RadiusUserQuery, RadiusUserUpdate,
};
use axum::body::Body;
use axum::http::Request;
use client::ClientError;
use futures::future::join_all;
use model::Collection;
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::assert_matches;
use tower::ServiceExt as _;

const TOKEN: &str = "165f9a790787fc38e5cc12c1640db230";

async fn start() -> Site {
    Site::start(&[("api.freeradius.token", json!(TOKEN))]).await
}

async fn post(site: &Site, path: &str, body: Value) -> (StatusCode, Value) {
    let request = site.http.post(format!("{}/api/v1/{path}/", site.url)).bearer_auth(TOKEN);
    let reply = request.json(&body).send().await.unwrap();
    let (status, text) = (reply.status(), reply.text().await.unwrap());
    let body = if text.is_empty() { Value::Null } else { serde_json::from_str(&text).unwrap() };
    (status, body)
}

async fn batch(
    site: &Site,
    name: &str,
    count: u32,
    last_day: Option<&str>,
) -> Vec<(String, String)> {
    let body = json!({
        "name": name, "strategy": "prefix", "prefix": "wifi", "number_of_users": count,
        "expiration_date": last_day
    });
    let (status, created) = post(site, "batch", body).await;
    assert_eq!(status, 201, "{created}");
    assert_eq!(created["users"].as_array().unwrap().len(), usize::try_from(count).unwrap());
    serde_json::from_value(created["user_credentials"].clone()).unwrap()
}

/// Sends an authorize request and returns the response body.
async fn authorize(site: &Site, (username, password): &(String, String)) -> Value {
    let body = json!({ "username": username, "password": password });
    let (status, reply) = post(site, "authorize", body).await;
    assert_eq!(status, 200, "{reply}");
    reply
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_users_can_log_in_until_disabled_expired_or_removed() {
    let site = start().await;
    let client = site.client().await;
    let created = batch(&site, "first", 300, None).await;
    let accept = json!({ "control:Auth-Type": "Accept" });
    for user in [&created[0], &created[299]] {
        assert_eq!(authorize(&site, user).await, accept);
        assert_eq!(authorize(&site, &(user.0.clone(), created[1].1.clone())).await, Value::Null);
    }
    assert_eq!(created[299].0, "wifi300");

    let name = created[0].0.as_str();
    let disable = RadiusUserUpdate { is_active: false };
    assert!(!client.update_radius_user(name, &disable).await.unwrap().data.user.is_active);
    assert_eq!(authorize(&site, &created[0]).await, Value::Null);
    client.update_radius_user(name, &RadiusUserUpdate { is_active: true }).await.unwrap();
    assert_eq!(authorize(&site, &created[0]).await, accept);

    let over = batch(&site, "over", 1, Some("2020-02-29")).await;
    assert_eq!(over[0].0, "wifi301", "numbering continues");
    assert_eq!(authorize(&site, &over[0]).await, Value::Null);
    let later = batch(&site, "later", 1, Some("2099-12-31")).await;
    assert!(authorize(&site, &later[0]).await["reply:Session-Timeout"].as_u64().unwrap() > 86_400);
    client.update_radius_user(&later[0].0, &disable).await.unwrap();
    let to = |state| BulkRequest {
        usernames: vec![later[0].0.clone()],
        state: Some(state),
        ..Default::default()
    };
    for (state, changed) in
        [(UserState::Suspended, 1), (UserState::Suspended, 0), (UserState::Active, 1)]
    {
        assert_eq!(client.change_users(&to(state)).await.unwrap().data.changed, changed, "{state}");
    }

    let again =
        json!({ "name": "first", "strategy": "prefix", "prefix": "x", "number_of_users": 1 });
    let (status, reply) = post(&site, "batch", again).await;
    assert_eq!(
        (status.as_u16(), reply["name"][0].as_str()),
        (400, Some("radius batch with this name already exists."))
    );
    client.remove_radius_batch("first").await.unwrap();
    assert_eq!(authorize(&site, &created[299]).await, Value::Null);
    let query = RadiusUserQuery::default();
    let left: Vec<_> = client.radius_users(&query).await.unwrap().data.users;
    let left: Vec<_> = left.iter().map(|user| user.user.username.as_str()).collect();
    assert_eq!(left, ["wifi301", "wifi302"]);
    assert_eq!(batch(&site, "first", 1, None).await[0].0, "wifi1", "names are free again");
    let gone = client.remove_radius_user("nobody").await;
    assert_matches!(gone, Err(ClientError::Api { status: 404, .. }));

    let audit = client.audit(&AuditQuery::default()).await.unwrap();
    let recorded = |action: &str| audit.data.audit.iter().any(|entry| entry.action == action);
    assert!(recorded("radius.batch_create") && recorded("radius.batch_remove"));
    assert!(recorded("radius.user_update") && !audit.body.contains(&created[299].1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_user_changes_like_any_other_customer() {
    let site = start().await;
    let client = site.client().await;
    let import = async |file: String| {
        client
            .import_users(file.into_bytes(), &Default::default(), |_| {})
            .await
            .unwrap()
            .data
            .changed
    };
    batch(&site, "first", 1, None).await;
    import("user,password\nlocal,old".to_owned()).await;
    for (name, address) in [("local", "100.64.200.7"), ("wifi1", "100.64.200.8")] {
        let login = (name.to_owned(), "new".to_owned());
        let accept = json!({ "control:Auth-Type": "Accept", "reply:Framed-IP-Address": address });
        for (state, changed, reply) in [
            ("", 1, &accept),
            ("", 0, &accept),
            ("suspended", 1, &Value::Null),
            ("active", 1, &accept),
        ] {
            let file = format!("user,password,ip,state\n{name},new,{address},{state}");
            assert_eq!(import(file).await, changed, "{name} {state}");
            assert_eq!(authorize(&site, &login).await, *reply, "{name} {state}");
        }
    }
    // Other changes of a disabled user do not keep it from being enabled again.
    let enable = async |is_active| {
        client.update_radius_user("wifi1", &RadiusUserUpdate { is_active }).await.unwrap();
    };
    enable(false).await;
    let put = client.put_local_user("wifi1", &Default::default()).await.unwrap();
    assert_eq!(put.data.state, UserState::Suspended);
    site.add_plans(&["gold"]).await;
    let (usernames, plan) = (vec!["wifi1".to_owned()], Some("gold".to_owned()));
    client.change_users(&BulkRequest { usernames, plan, ..Default::default() }).await.unwrap();
    assert_eq!(import("user,note,state\nwifi1,edited,suspended".to_owned()).await, 1);
    enable(true).await;
    assert_eq!(client.local_user("wifi1").await.unwrap().data.state, UserState::Active);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_batch_admits_no_user_and_can_be_recreated() {
    let site = start().await;
    let client = site.client().await;
    // Store what the first two log entries of an interrupted batch leave behind.
    let begun = json!({
        "strategy": "prefix", "file": null, "prefix": "wifi", "expiration_date": null, "users": 2,
        "is_complete": false
    });
    let begun = site.put_document(Collection::RadiusBatch, "b", &begun).await;
    let user = json!({
        "password": "secret", "email": "", "first_name": "", "last_name": "", "is_active": true,
        "batch": "b", "begun": begun
    });
    site.put_document(Collection::RadiusUser, "wifi1", &user).await;
    assert_eq!(authorize(&site, &("wifi1".into(), "secret".into())).await, Value::Null);
    assert!(!client.radius_batches().await.unwrap().data.batches[0].is_complete);

    let created = batch(&site, "b", 2, None).await;
    assert_eq!(created[0].0, "wifi1", "the name of an orphaned user is reused");
    assert_eq!(authorize(&site, &created[0]).await["control:Auth-Type"], "Accept");
    assert_eq!(authorize(&site, &("wifi1".into(), "secret".into())).await, Value::Null);
}

fn report(id: usize, status: &str, session_time_s: u64) -> Value {
    json!({
        "status_type": status, "session_id": "s", "unique_id": format!("session{id}"),
        "nas_ip_address": "192.0.2.1", "username": format!("user{id}"),
        "session_time": session_time_s, "input_octets": session_time_s * 10,
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_reports_share_log_entries() {
    const SESSIONS: usize = 150;
    let site = start().await;
    // Call the router directly: over connections the requests would arrive one by one.
    let router = server::http::routers(site.daemon.api()).own;
    let send_report = |report: Value| {
        let request = Request::post("/api/v1/accounting/")
            .header("authorization", format!("Bearer {TOKEN}"))
            .header("content-type", "application/json")
            .body(Body::from(report.to_string()));
        let reply = router.clone().oneshot(request.unwrap());
        async { reply.await.unwrap().status().as_u16() }
    };
    let store = &site.daemon.member.get().unwrap().context.store;
    let before = store.state().applied().0;
    let all = (0..SESSIONS).flat_map(|id| {
        let all = [("Start", 0), ("Stop", 120), ("Interim-Update", 60)];
        all.map(|(status, session_time_s)| report(id, status, session_time_s))
    });
    let statuses = join_all(all.map(send_report)).await;
    let count = |status: u16| statuses.iter().filter(|got| **got == status).count();
    assert_eq!((count(201), count(200)), (SESSIONS, 2 * SESSIONS), "{statuses:?}");
    let entries = store.state().applied().0 - before;
    assert!(entries < 50, "{entries} entries for {} reports", 3 * SESSIONS);

    // An oversized report does not fail the others in its batch.
    let mut long = report(1, "Interim-Update", 130);
    for (name, _) in AccountingAttributes::default().all() {
        if !name.ends_with("_address") {
            long[name] = json!("\"".repeat(253));
        }
    }
    assert_eq!(tokio::join!(send_report(long), send_report(report(2, "Stop", 130))), (400, 200));

    let client = site.client().await;
    let query =
        RadiusSessionQuery { username: Some("user7".into()), ..RadiusSessionQuery::default() };
    let found = client.radius_sessions(&query).await.unwrap().data;
    assert_eq!((found.total, found.sessions[0].usage.input_octets), (1, Some(1200)));
    assert!(found.sessions[0].stop_time.is_some());
    let open = RadiusSessionQuery { is_open: Some(true), ..RadiusSessionQuery::default() };
    assert_eq!(client.radius_sessions(&open).await.unwrap().data.total, 0);
}
