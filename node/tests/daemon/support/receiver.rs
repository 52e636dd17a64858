//! A mock webhook receiver.

use api::types::event::SubscriberEvent;
use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use hmac::{Hmac, KeyInit as _, Mac};
use sha2::Sha256;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex};

/// The webhook's signing secret.
pub(crate) const SECRET: &str = "a secret of the receiver";

/// An HTTP server on loopback that records deliveries.
pub(crate) struct Receiver {
    pub(crate) url: String,
    /// The status code to respond with.
    status: Arc<AtomicU16>,
    accepted: Arc<Mutex<Vec<(HeaderMap, Bytes)>>>,
    /// Number of deliveries that got an error status.
    pub(crate) refused: Arc<AtomicU16>,
}

impl Receiver {
    pub(crate) async fn start() -> Self {
        let status = Arc::new(AtomicU16::new(200));
        let accepted: Arc<Mutex<Vec<(HeaderMap, Bytes)>>> = Arc::default();
        let refused = Arc::new(AtomicU16::new(0));
        let (answer, log, refusals) = (status.clone(), accepted.clone(), refused.clone());
        let take = async move |headers: HeaderMap, body: Bytes| {
            let status = StatusCode::from_u16(answer.load(Ordering::SeqCst)).unwrap();
            if status.is_success() {
                log.lock().unwrap().push((headers, body));
            } else {
                refusals.fetch_add(1, Ordering::SeqCst);
            }
            status
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/events", listener.local_addr().unwrap());
        let router = Router::new().route("/events", post(take));
        tokio::spawn(async move { axum::serve(listener, router).await });
        Self { url, status, accepted, refused }
    }

    pub(crate) fn respond_with(&self, status: u16) {
        self.status.store(status, Ordering::SeqCst);
    }

    /// Returns the accepted events in order, without duplicates, and verifies every signature.
    pub(crate) fn events(&self) -> Vec<SubscriberEvent> {
        let mut events: Vec<SubscriberEvent> = Vec::new();
        for (headers, body) in &*self.accepted.lock().unwrap() {
            let mac = Hmac::<Sha256>::new_from_slice(SECRET.as_bytes()).unwrap();
            let want = hex::encode(mac.chain_update(body).finalize().into_bytes());
            assert_eq!(headers["x-tandem-signature"], format!("sha256={want}"));
            let event: SubscriberEvent = serde_json::from_slice(body).unwrap();
            assert_eq!(headers["x-tandem-event"], event.event.label());
            let delivery = headers["x-tandem-delivery"].to_str().unwrap();
            assert!(delivery.ends_with(&format!(":{}", event.id)), "{delivery}");
            if !events.contains(&event) {
                events.push(event);
            }
        }
        events
    }
}
