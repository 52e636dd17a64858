//! Server-sent event streams, read with a plain HTTP client.

use crate::http_access::fixture::{Fixture, refusal};
use api::types::event::EventQuery;
use client::ClientError;
use futures::future::join_all;
use model::Secret;
use reqwest::Response;
use serde_json::{Value, json};
use std::assert_matches;
use std::time::Duration;

const EVENTS: &str = "/api/v1/events/subscribers";
/// The server's limit on concurrent streams.
const STREAMS_MAX: usize = 256;
/// Timeout for something that takes a second, with margin for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);

async fn open(node: &Fixture, path: &str, authorization: &str) -> Response {
    let request = node.site.http.get(format!("{}{path}", node.site.url));
    let response = request.header("authorization", authorization).send().await.unwrap();
    assert_eq!(response.status(), 200, "{path}");
    assert_eq!(response.headers()["content-type"], "text/event-stream");
    response
}

/// Reads the next frame.
async fn next(stream: &mut Response) -> String {
    let mut text = String::new();
    while !text.ends_with("\n\n") {
        let chunk = tokio::time::timeout(TIMEOUT, stream.chunk()).await.expect("a frame in time");
        text += std::str::from_utf8(&chunk.unwrap().expect("it is open")).unwrap();
    }
    text
}

/// Waits for the end of a stream.
async fn end(mut stream: Response) {
    while stream.chunk().await.unwrap().is_some() {}
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_starts_at_the_requested_position_and_names_its_events() {
    let node = Fixture::start().await;
    a_frame_has_name_id_and_data(&node).await;
    the_position_comes_from_the_header_or_the_query(&node).await;
    a_refusal_ends_a_follower(&node).await;
}

async fn a_frame_has_name_id_and_data(node: &Fixture) {
    let admin = [("authorization", node.admin.as_str())];
    let list = node.send("GET", "/api/v1/subscribers?type=pppoe", &admin, &Value::Null).await.body;
    let session = &list["data"]["sessions"][0];
    let mut stream = open(node, &format!("{EVENTS}?events=session.down"), &node.admin).await;
    let position = next(&mut stream).await;
    assert!(position.starts_with("id: "), "a position before anything happens: {position}");

    let path = format!("/api/v1/subscribers/{}", session["id"]);
    let ended = node.send("DELETE", &path, &admin, &Value::Null).await;
    let revision = ended.headers["x-tandem-revision"].to_str().unwrap();
    let frame = next(&mut stream).await;
    let (head, body) = frame.split_once("data: ").unwrap();
    assert_eq!(head, format!("event: session.down\nid: {revision}\n"));
    let body: Value = serde_json::from_str(body).unwrap();
    let want = json!({
        "event": "session.down", "id": revision, "timestamp": body["timestamp"],
        "data": {
            "id": session["id"], "type": "PPPoE", "username": session["username"],
            "ip_address": session["ip_address"], "interface": "port1.100", "group": "dev",
            "mac_address": session["mac_address"], "assigned": [session["ip_address"]],
            "rate_down": 0, "rate_up": 0, "reason": "admin_reset",
            "bytes_in": 0, "bytes_out": 0, "seconds": body["data"]["seconds"],
        },
    });
    assert_eq!(body, want);
    let time = body["timestamp"].as_str().unwrap();
    assert!(
        time.starts_with("20") && time.ends_with('Z') && body["data"]["seconds"].is_u64(),
        "{body}"
    );
}

async fn the_position_comes_from_the_header_or_the_query(node: &Fixture) {
    let now = node.site.daemon.member.get().unwrap().context.store.state().applied().0;
    let (one, other) = (format!("{}", now - 1), format!("{now}.2"));
    let in_query = format!("?last_event_id={one}");
    for (query, header, want) in [
        ("", other.as_str(), Ok(&other)),
        (in_query.as_str(), "", Ok(&one)),
        (in_query.as_str(), other.as_str(), Ok(&other)),
        ("", "x", Err("Last-Event-ID")),
        ("?last_event_id=x", "", Err("an event id is")),
        ("?last_event_id=1000001", "", Err("has not reached revision 1000001")),
        ("?events=session.gone", "", Err("session.gone")),
        ("?colour=red", "", Err("colour")),
    ] {
        let request = node.site.http.get(format!("{}{EVENTS}{query}", node.site.url));
        let request = request.header("authorization", &node.admin).header("last-event-id", header);
        let mut response = request.send().await.unwrap();
        match want {
            Ok(from) => assert_eq!(next(&mut response).await, format!("id: {from}\n\n"), "{query}"),
            Err(why) => {
                let status = response.status();
                let text = response.text().await.unwrap();
                assert!(status == 400 && text.contains(why), "{query} {header}: {status} {text}");
            }
        }
    }
}

async fn a_refusal_ends_a_follower(node: &Fixture) {
    let client = node.site.client().await;
    let unknown_event = EventQuery { events: Some("nothing".into()), ..EventQuery::default() };
    for (client, query, want) in [
        (client.clone(), unknown_event, 400),
        (client.with_token(Secret::new("a.b.c")), EventQuery::default(), 401),
    ] {
        let refused = client.follow_events(query).next().await.unwrap_err();
        assert_matches!(refused, ClientError::Api { status, .. } if status == want);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_ends_when_its_user_loses_access_and_frees_its_slot() {
    let node = Fixture::start().await;
    let admin = [("authorization", node.admin.as_str())];
    let role = json!({ "name": "nothing", "permissions": [] });
    assert_eq!(node.send("POST", "/api/v1/auth/roles", &admin, &role).await.status, 201);
    let mut tokens = vec![node.admin.clone()];
    for name in ["oli", "eve"] {
        let user = json!({ "username": name, "password": "tandem-dev", "role": "operator" });
        assert_eq!(node.send("POST", "/api/v1/auth/users", &admin, &user).await.status, 201);
        tokens.push(format!("Bearer {}", node.site.token(name, "tandem-dev").await));
    }
    let mut streams = Vec::new();
    for token in &tokens {
        for path in [EVENTS, "/api/v1/pending/stream"] {
            let mut stream = open(&node, path, token).await;
            next(&mut stream).await;
            streams.push(stream);
        }
    }
    let more = (streams.len()..STREAMS_MAX).map(|_| open(&node, EVENTS, &node.admin));
    let _more = join_all(more).await;
    let one_more = async || node.send("GET", EVENTS, &admin, &Value::Null).await;
    let refused = one_more().await;
    assert_eq!((refused.status, refusal(&refused).1), (503, "overloaded"));

    for (name, change) in
        [("oli", json!({ "enabled": false })), ("eve", json!({ "role": "nothing" }))]
    {
        let path = format!("/api/v1/auth/users/{name}");
        assert_eq!(node.send("PUT", &path, &admin, &change).await.status, 200);
    }
    let ends = streams.split_off(2).into_iter().map(end);
    tokio::time::timeout(TIMEOUT, join_all(ends)).await.expect("they end");
    let free = async { while one_more().await.status != 200 {} };
    tokio::time::timeout(TIMEOUT, free).await.expect("a slot is free again");

    // Streams of other users stay open.
    let draft = json!({ "path": "system.name", "value": "x" });
    node.send("POST", "/api/v1/system/config/set", &admin, &draft).await;
    let all = json!({ "interface": "port1" });
    node.send("POST", "/api/v1/subscribers/disconnect-by-interface", &admin, &all).await;
    assert!(next(&mut streams[0]).await.contains("session.down"));
    assert!(next(&mut streams[1]).await.contains("system"));
}
