//! The live status WebSocket.

use crate::http_access::fixture::Fixture;
use context::eligibility::Fault;
use futures::{SinkExt as _, StreamExt as _};
use raft_store::node_name;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

type Socket = WebSocketStream<TlsStream<TcpStream>>;

/// Timeout for something that happens every second, with margin for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);

async fn connect(node: &Fixture, query: &str, authorization: &str) -> Result<Socket, Error> {
    let daemon = &node.site.daemon;
    let (at, identity) = (daemon.config.api_listen, &daemon.member.get().unwrap().identity);
    let name = node_name(&identity.cluster_id, identity.node).try_into().unwrap();
    let stream = TcpStream::connect(at).await.unwrap();
    let tls = TlsConnector::from(identity.rustls_client().unwrap());
    let stream = tls.connect(name, stream).await.unwrap();
    let mut request = format!("wss://{at}/api/v1/ws{query}").into_client_request().unwrap();
    if !authorization.is_empty() {
        request.headers_mut().insert("authorization", authorization.parse().unwrap());
    }
    client_async(request, stream).await.map(|(socket, _)| socket)
}

/// Returns a query string with a new ticket.
async fn ticket(node: &Fixture, authorization: &str) -> String {
    let headers = [("authorization", authorization)];
    let created = node.send("POST", "/api/v1/auth/ws-ticket", &headers, &Value::Null).await.body;
    format!("?ticket={}", created["ticket"].as_str().unwrap())
}

async fn next(socket: &mut Socket) -> Message {
    let message = tokio::time::timeout(TIMEOUT, socket.next()).await.expect("a message in time");
    message.unwrap().unwrap()
}

/// Returns the next frame that matches the predicate.
async fn frame(socket: &mut Socket, matches: impl Fn(&Value) -> bool) -> Value {
    loop {
        let frame = serde_json::from_str(next(socket).await.to_text().unwrap()).unwrap();
        if matches(&frame) {
            return frame;
        }
    }
}

/// Waits for the close frame and returns its reason.
async fn end(socket: &mut Socket) -> String {
    loop {
        if let Message::Close(reason) = next(socket).await {
            return reason.unwrap().reason.to_string();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_socket_streams_status_until_logout_flooding_or_shutdown() {
    let node = Fixture::start().await;
    a_ticket_opens_one_socket_that_shows_the_node(&node).await;
    a_socket_ends_with_the_login_that_opened_it(&node).await;
    client_messages_are_ignored_up_to_a_limit(&node).await;
    let mut socket = connect(&node, "", &node.admin).await.unwrap();
    node.site.daemon.phase.stopping();
    assert_eq!(end(&mut socket).await, "the node is stopping");
}

async fn a_ticket_opens_one_socket_that_shows_the_node(node: &Fixture) {
    let query = ticket(node, &node.admin).await;
    let mut socket = connect(node, &query, "").await.unwrap();
    let Err(Error::Http(refused)) = connect(node, &query, "").await else {
        panic!("the ticket was accepted twice")
    };
    assert_eq!(refused.status(), 401);

    let update = frame(&mut socket, |frame| frame["type"] == "status_update").await;
    for part in ["status", "system", "connections", "interfaces", "services", "metrics"] {
        assert!(update.get(part).is_some(), "{part} in {update}");
    }
    let fitness = &node.site.daemon.member.get().unwrap().context.eligibility;
    fitness.set(Fault::Interface, Some("eth1 is missing".to_owned()));
    let changed = frame(&mut socket, |frame| frame["event"]["type"] == "health_changed").await;
    let event = json!({ "type": "health_changed", "node": "dev", "healthy": false, "reason": "eth1 is missing" });
    assert_eq!(changed, json!({ "channel": "cluster", "event": event }));
}

/// This also holds for a socket opened with a ticket.
async fn a_socket_ends_with_the_login_that_opened_it(node: &Fixture) {
    let other = format!("Bearer {}", node.site.token("admin", "tandem-dev").await);
    let query = ticket(node, &other).await;
    let mut sockets =
        [connect(node, "", &other).await.unwrap(), connect(node, &query, "").await.unwrap()];
    let mut stays = connect(node, "", &node.admin).await.unwrap();
    let headers = [("authorization", other.as_str())];
    node.send("POST", "/api/v1/auth/logout", &headers, &Value::Null).await;
    for socket in &mut sockets {
        assert_eq!(end(socket).await, "the login has ended");
    }
    stays.send(Message::Ping("still there?".into())).await.unwrap();
    while !next(&mut stays).await.is_pong() {}
}

async fn client_messages_are_ignored_up_to_a_limit(node: &Fixture) {
    let mut flooding = connect(node, "", &node.admin).await.unwrap();
    for _ in 0..100 {
        // The node may already have closed the socket.
        let _ = flooding.send(Message::text("{\"subscribe\":\"all\"}")).await;
    }
    assert_eq!(end(&mut flooding).await, "too many frames");
    let mut large = connect(node, "", &node.admin).await.unwrap();
    let _ = large.send(Message::text("x".repeat(100_000))).await;
    let closed = async { while large.next().await.is_some_and(|message| message.is_ok()) {} };
    tokio::time::timeout(TIMEOUT, closed).await.expect("a large frame ends it");
}
