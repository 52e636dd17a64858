//! The FreeRADIUS dialect over the real API of a running node, and what operators see of it.

use crate::support::site::Site;
use api::ClientError;
use api::types::AuditQuery;
use api::types::radius::{
    AccountingAttributes, RadiusSessionQuery, RadiusUserQuery, RadiusUserUpdate,
};
use axum::body::Body;
use axum::http::Request;
use futures::future::join_all;
use model::Collection;
use reqwest::StatusCode;
use serde_json::{Value, json};
use tower::ServiceExt as _;

const TOKEN: &str = "165f9a790787fc38e5cc12c1640db230";

async fn start() -> Site {
    Site::start(&[("api.freeradius.token", json!(TOKEN))]).await
}

async fn post(site: &Site, path: &str, body: Value) -> (StatusCode, Value) {
    let request = site.http.post(format!("{}/api/v1/{path}/", site.url)).bearer_auth(TOKEN);
    let answer = request.json(&body).send().await.unwrap();
    let (status, text) = (answer.status(), answer.text().await.unwrap());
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
    let (status, made) = post(site, "batch", body).await;
    assert_eq!(status, 201, "{made}");
    assert_eq!(made["users"].as_array().unwrap().len(), usize::try_from(count).unwrap());
    serde_json::from_value(made["user_credentials"].clone()).unwrap()
}

/// What a user is told.
async fn enter(site: &Site, (username, password): &(String, String)) -> Value {
    let body = json!({ "username": username, "password": password });
    let (status, answer) = post(site, "authorize", body).await;
    assert_eq!(status, 200, "{answer}");
    answer
}

#[tokio::test(flavor = "multi_thread")]
async fn users_of_a_batch_come_in_until_they_are_shut_out_expire_or_go() {
    let site = start().await;
    let client = site.client().await;
    let made = batch(&site, "first", 300, None).await;
    let accept = json!({ "control:Auth-Type": "Accept" });
    for user in [&made[0], &made[299]] {
        assert_eq!(enter(&site, user).await, accept);
        assert_eq!(enter(&site, &(user.0.clone(), made[1].1.clone())).await, Value::Null);
    }
    assert_eq!(made[299].0, "wifi300");

    let name = made[0].0.as_str();
    let shut = RadiusUserUpdate { is_active: false };
    assert!(!client.update_radius_user(name, &shut).await.unwrap().data.user.is_active);
    assert_eq!(enter(&site, &made[0]).await, Value::Null);
    client.update_radius_user(name, &RadiusUserUpdate { is_active: true }).await.unwrap();
    assert_eq!(enter(&site, &made[0]).await, accept);

    let over = batch(&site, "over", 1, Some("2020-02-29")).await;
    assert_eq!(over[0].0, "wifi301", "numbers go on");
    assert_eq!(enter(&site, &over[0]).await, Value::Null);
    let later = batch(&site, "later", 1, Some("2099-12-31")).await;
    assert!(enter(&site, &later[0]).await["reply:Session-Timeout"].as_u64().unwrap() > 86_400);

    let again =
        json!({ "name": "first", "strategy": "prefix", "prefix": "x", "number_of_users": 1 });
    let (status, answer) = post(&site, "batch", again).await;
    assert_eq!(
        (status.as_u16(), answer["name"][0].as_str()),
        (400, Some("radius batch with this name already exists."))
    );
    client.remove_radius_batch("first").await.unwrap();
    assert_eq!(enter(&site, &made[299]).await, Value::Null);
    let query = RadiusUserQuery::default();
    let left: Vec<_> = client.radius_users(&query).await.unwrap().data.users;
    let left: Vec<_> = left.iter().map(|user| user.user.username.as_str()).collect();
    assert_eq!(left, ["wifi301", "wifi302"]);
    assert_eq!(batch(&site, "first", 1, None).await[0].0, "wifi1", "names are free again");
    let gone = client.remove_radius_user("nobody").await;
    assert!(matches!(gone, Err(ClientError::Api { status: 404, .. })), "{gone:?}");

    let audit = client.audit(&AuditQuery::default()).await.unwrap();
    let recorded = |action: &str| audit.data.audit.iter().any(|entry| entry.action == action);
    assert!(recorded("radius.batch_create") && recorded("radius.batch_remove"));
    assert!(recorded("radius.user_update") && !audit.body.contains(&made[299].1));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_batch_lets_nobody_in_and_is_made_anew() {
    let site = start().await;
    let client = site.client().await;
    // As the first two entries of a batch leave it.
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
    assert_eq!(enter(&site, &("wifi1".into(), "secret".into())).await, Value::Null);
    assert!(!client.radius_batches().await.unwrap().data.batches[0].is_complete);

    let made = batch(&site, "b", 2, None).await;
    assert_eq!(made[0].0, "wifi1", "who is nobody's leaves his name");
    assert_eq!(enter(&site, &made[0]).await["control:Auth-Type"], "Accept");
    assert_eq!(enter(&site, &("wifi1".into(), "secret".into())).await, Value::Null);
}

fn report(id: usize, status: &str, lasted_s: u64) -> Value {
    json!({
        "status_type": status, "session_id": "s", "unique_id": format!("session{id}"),
        "nas_ip_address": "192.0.2.1", "username": format!("user{id}"),
        "session_time": lasted_s, "input_octets": lasted_s * 10,
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_that_come_together_share_entries_of_the_log() {
    const SESSIONS: usize = 150;
    let site = start().await;
    // Over connections they would come one after the other.
    let router = server::http::routers(site.daemon.api()).own;
    let tell = |report: Value| {
        let request = Request::post("/api/v1/accounting/")
            .header("authorization", format!("Bearer {TOKEN}"))
            .header("content-type", "application/json")
            .body(Body::from(report.to_string()));
        let answer = router.clone().oneshot(request.unwrap());
        async { answer.await.unwrap().status().as_u16() }
    };
    let store = &site.daemon.member.get().unwrap().local.store;
    let before = store.state().applied().0;
    let all = (0..SESSIONS).flat_map(|id| {
        let all = [("Start", 0), ("Stop", 120), ("Interim-Update", 60)];
        all.map(|(status, lasted_s)| report(id, status, lasted_s))
    });
    let told = join_all(all.map(tell)).await;
    let count = |status: u16| told.iter().filter(|told| **told == status).count();
    assert_eq!((count(201), count(200)), (SESSIONS, 2 * SESSIONS), "{told:?}");
    let entries = store.state().applied().0 - before;
    assert!(entries < 50, "{entries} entries for {} reports", 3 * SESSIONS);

    // One that is too long does not take others with it.
    let mut long = report(1, "Interim-Update", 130);
    for (name, _) in AccountingAttributes::default().all() {
        if !name.ends_with("_address") {
            long[name] = json!("\"".repeat(253));
        }
    }
    assert_eq!(tokio::join!(tell(long), tell(report(2, "Stop", 130))), (400, 200));

    let client = site.client().await;
    let query =
        RadiusSessionQuery { username: Some("user7".into()), ..RadiusSessionQuery::default() };
    let found = client.radius_sessions(&query).await.unwrap().data;
    assert_eq!((found.total, found.sessions[0].usage.input_octets), (1, Some(1200)));
    assert!(found.sessions[0].stop_time.is_some());
    let open = RadiusSessionQuery { is_open: Some(true), ..RadiusSessionQuery::default() };
    assert_eq!(client.radius_sessions(&open).await.unwrap().data.total, 0);
}
