//! The typed client against a real node and against misbehaving servers.

use crate::http_contract::trust;
use crate::support::site::Site;
use api::types::{Envelope, GroupList, RateRequest, SubscriberQuery};
use api::{ApiError, ReadLevel};
use axum::extract::Request;
use axum::http::header::LOCATION;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::IntoResponse as _;
use axum::routing::get;
use axum::{Json, Router};
use client::{Client, ClientConfig, ClientError, TlsTrust};
use model::Secret;
use std::assert_matches;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tower::ServiceExt as _;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Serves `router` over plain HTTP on loopback and returns its URL.
async fn serve(router: Router) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let service = router.into_make_service_with_connect_info::<SocketAddr>();
    tokio::spawn(async move { axum::serve(listener, service).await });
    url
}

/// Starts a server that returns this error for every request. Returns its URL and its request counter.
async fn refusing(refusal: ApiError) -> (String, Arc<AtomicUsize>) {
    let requests = Arc::new(AtomicUsize::new(0));
    let count = requests.clone();
    let refuse = move || {
        count.fetch_add(1, Ordering::Relaxed);
        std::future::ready(refusal.clone())
    };
    (serve(Router::new().fallback(refuse)).await, requests)
}

/// Returns a mock node that serves only an empty group list.
fn healthy() -> Router {
    let none = async || Json(Envelope::new(GroupList { groups: vec![], count: 0 }));
    Router::new()
        .route("/api/v1/groups", get(none))
        .fallback(async |uri: Uri| ApiError::not_found(uri.to_string()))
}

/// Returns a URL at which nothing listens.
pub(crate) async fn dead_url() -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    format!("http://{}", listener.local_addr().unwrap())
}

fn client(urls: &[&String], token: Option<&String>, timeout: Duration) -> Client {
    let config = ClientConfig {
        urls: urls.iter().map(ToString::to_string).collect(),
        token: token.map(|token| Secret::new(token.as_str())),
        trust: TlsTrust::Insecure,
        timeout,
    };
    Client::new(config).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_client_sends_all_parameters_to_a_trusted_node() {
    let site = Site::start(&[]).await;
    trust::check(&site).await;
    let c = site.client().await;
    assert!(c.health().await.unwrap().data.initialised);
    assert!(c.metrics().await.unwrap().contains("tandem_sessions"));
    assert_eq!(c.version().await.unwrap().data.node, "dev");
    assert_eq!(c.cluster().await.unwrap().data.leader.as_deref(), Some("dev"));
    assert_eq!(c.groups().await.unwrap().data.count, 1);
    assert_eq!(c.group("dev").await.unwrap().data.vrid, 1);
    assert_eq!(c.subscriber_totals(ReadLevel::Linearizable).await.unwrap().data.total, 4);

    let all = c.subscribers(&SubscriberQuery::default(), ReadLevel::Local).await.unwrap();
    assert!(all.body.starts_with(r#"{"status":"ok","data":{"sessions":["#), "{}", all.body);
    let sessions = all.data.sessions;
    let mut query = SubscriberQuery {
        service: Some(api::types::TypeFilter::Dhcp),
        limit: Some(5),
        after: Some(sessions[1].id),
        username: Some(sessions[3].username.clone()),
        ip: Some(sessions[3].ip_address),
        mac: Some(sessions[3].mac_address),
        ..SubscriberQuery::default()
    };
    let found = c.subscribers(&query, ReadLevel::Linearizable).await.unwrap().data;
    assert_eq!(found.sessions, sessions[3..]);
    query.ipv6 = "2001:db8:7003::1".parse().ok();
    assert_eq!(c.subscribers(&query, ReadLevel::Local).await.unwrap().data.count, 0);

    let id = sessions[3].id;
    let one = c.subscriber(id, ReadLevel::Local).await.unwrap().data;
    assert_eq!(one.hostname.as_deref(), Some("cpe3"));
    let rate = RateRequest { rate_down: 7, rate_up: 8 };
    let changed = c.set_rate(id, &rate).await.unwrap();
    assert_eq!(changed.data.rate_up, 8);
    let once = c.with_idempotency_key("k1");
    let done = once.disconnect(id).await.unwrap();
    assert_eq!(done.data.reason, "admin_reset");
    assert!(done.revision > changed.revision);
    assert_eq!(once.disconnect(id).await.unwrap(), done, "the idempotency key is sent");
}

#[tokio::test]
async fn a_local_read_sets_the_consistency_parameter() {
    let c = client(&[&serve(healthy()).await], None, TIMEOUT);
    for (level, query) in [(ReadLevel::Local, "?consistency=local"), (ReadLevel::Linearizable, "")]
    {
        let totals = c.subscriber_totals(level).await.unwrap_err().to_string();
        assert_eq!(totals, format!("/api/v1/subscribers/summary{query} not found"));
        let list = c.subscribers(&SubscriberQuery::default(), level).await.unwrap_err();
        assert_eq!(list.to_string(), format!("/api/v1/subscribers{query} not found"));
    }
}

#[tokio::test]
async fn an_unavailable_node_is_skipped_and_a_refusal_is_final() {
    let healthy = serve(healthy()).await;
    let client = |urls: &[&String]| client(urls, None, TIMEOUT);
    let (dead, dead_too) = (dead_url().await, dead_url().await);
    assert_eq!(client(&[&dead, &healthy]).groups().await.unwrap().data.count, 0);
    match client(&[&dead, &dead_too]).groups().await {
        Err(ClientError::Unreachable { tried }) => {
            let urls: Vec<_> = tried.iter().map(|(url, _)| url).collect();
            assert_eq!(urls, [&dead, &dead_too]);
            assert!(tried[0].1.contains("refused"), "{tried:?}");
        }
        other => panic!("{other:?}"),
    }

    let refusals = [
        (ApiError::NoLeader { retry_after_s: 2 }, Some(2)),
        (ApiError::Starting { step: "1 of 3 entries applied".into() }, Some(1)),
        (ApiError::Stopping, Some(1)),
        (ApiError::NotInitialised, None),
        (ApiError::OutOfService { message: "damaged".into() }, None),
    ];
    for (refusal, retry_after) in refusals {
        let code = refusal.label();
        let (url, requests) = refusing(refusal).await;
        let both = client(&[&url, &healthy]);
        both.groups().await.unwrap();
        // The client now tries the node that responded first.
        assert_eq!(both.members().await.unwrap_err().code(), Some("not_found"));
        assert_eq!(requests.load(Ordering::Relaxed), 1, "{code}");
        match client(&[&url]).groups().await {
            Err(ClientError::Api { status: 503, body, retry_after_s, .. }) => {
                assert_eq!((body.code.as_str(), retry_after_s), (code, retry_after));
            }
            other => panic!("{code}: {other:?}"),
        }
    }
    // While other nodes are unreachable, an uninitialised node must not suggest that a cluster has to be created.
    let (new, _) = refusing(ApiError::NotInitialised).await;
    let got = client(&[&new, &dead]).groups().await;
    assert_matches!(got, Err(ClientError::Unreachable { .. }));
}

#[tokio::test]
async fn a_patient_client_waits_for_startup_and_reports_progress() {
    let (requests, node) = (Arc::new(AtomicUsize::new(0)), healthy());
    let late = move |request: Request| {
        let (n, node) = (requests.fetch_add(1, Ordering::Relaxed), node.clone());
        async move {
            let step = format!("{n} of 3 entries applied");
            let starting = ApiError::Starting { step }.into_response();
            if n < 3 { starting } else { node.oneshot(request).await.unwrap() }
        }
    };
    let url = serve(Router::new().fallback(late)).await;
    let progress = Arc::new(Mutex::new(Vec::new()));
    let sink = progress.clone();
    let impatient = client(&[&dead_url().await, &url], None, TIMEOUT);
    let patient = impatient.with_startup_wait(TIMEOUT, move |text| {
        sink.lock().unwrap().push(text.to_owned());
    });
    assert_eq!(impatient.groups().await.unwrap_err().code(), Some("starting"));
    patient.groups().await.unwrap();
    let want = [1, 2].map(|n| format!("This node is starting: {n} of 3 entries applied"));
    assert_eq!(*progress.lock().unwrap(), want);
}

#[tokio::test]
async fn a_foreign_server_is_reported_and_its_redirect_is_not_followed() {
    let url = serve(Router::new().fallback(async || "<html>it works</html>")).await;
    let got = client(&[&url], None, TIMEOUT).health().await;
    assert_matches!(got, Err(ClientError::Foreign { status: 200, .. }));

    let (elsewhere, requests) = refusing(ApiError::Forbidden { permission: None }).await;
    let moved = move |_: HeaderMap| {
        let to = [(LOCATION, elsewhere.clone())];
        std::future::ready((StatusCode::TEMPORARY_REDIRECT, to))
    };
    let url = serve(Router::new().fallback(moved)).await;
    let got = client(&[&url], Some(&"secret".to_owned()), TIMEOUT).groups().await;
    assert_matches!(got, Err(ClientError::Foreign { status: 307, .. }));
    assert_eq!(requests.load(Ordering::Relaxed), 0, "the credential was for the first server only");
}

#[tokio::test]
async fn a_timeout_leaves_the_outcome_unknown() {
    let silent = Router::new().fallback(async || std::future::pending::<String>().await);
    let url = serve(silent).await;
    let got = client(&[&url], None, Duration::from_millis(200)).health().await;
    assert_matches!(got, Err(ClientError::Timeout { .. }));
}
