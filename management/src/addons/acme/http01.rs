//! Answers HTTP-01 challenges (RFC 8555 §8.3). The port is open only while an order is running.

use super::{ORDER_TIMEOUT, POLL_INTERVAL, Progress};
use context::peer::request::AcmeChallenges;
use context::settings::running;
use context::{NodeContext, clock};
use futures::StreamExt as _;
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

const CONNECTIONS_MAX: usize = 64;
const REQUEST_BYTES_MAX: u64 = 8192;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Time in which the listener of the previous order closes.
const BIND_PATIENCE: Duration = Duration::from_secs(1);

async fn bind(port: u16) -> io::Result<TcpListener> {
    let deadline = clock::now() + BIND_PATIENCE;
    loop {
        match TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).await {
            Ok(listener) => return Ok(listener),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && clock::now() < deadline => {
                clock::until(Some(clock::now() + POLL_INTERVAL)).await;
            }
            // The host may have no IPv6.
            Err(_) => return TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await,
        }
    }
}

async fn respond(mut stream: TcpStream, tokens: &BTreeMap<String, String>) -> io::Result<()> {
    let mut lines = BufReader::new((&mut stream).take(REQUEST_BYTES_MAX)).lines();
    let request = lines.next_line().await?.unwrap_or_default();
    // Skip the headers, which end at an empty line.
    while lines.next_line().await?.is_some_and(|header| !header.is_empty()) {}
    let token = request
        .strip_prefix("GET /.well-known/acme-challenge/")
        .and_then(|rest| rest.split(' ').next());
    let (status, body) = match token.and_then(|token| tokens.get(token)) {
        Some(proof) => ("200 OK", proof.as_str()),
        None => ("404 Not Found", ""),
    };
    let response = format!(
        "HTTP/1.1 {status}\r\ncontent-type: text/plain\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(response.as_bytes()).await
}

/// Opens the port, and answers in the background until the order ends or times out.
pub(crate) async fn answer(context: &NodeContext, request: AcmeChallenges) -> Result<(), String> {
    let store = context.store.clone();
    let port = running(&context.store.state()).config.acme.http_port;
    let listener =
        bind(port).await.map_err(|error| format!("cannot listen on port {port}: {error}"))?;
    tokio::spawn(async move {
        let connections =
            futures::stream::poll_fn(|task| listener.poll_accept(task).map(Result::ok));
        let serve = connections.for_each_concurrent(CONNECTIONS_MAX, async |(stream, _)| {
            // The CA reports what it could not fetch.
            let _ = tokio::time::timeout(REQUEST_TIMEOUT, respond(stream, &request.tokens)).await;
        });
        // The order has ended when its progress is written again.
        let ends = async {
            while Progress::revision(&store.state(), &request.certificate) == Some(request.revision)
            {
                clock::until(Some(clock::now() + POLL_INTERVAL)).await;
            }
        };
        tokio::select! {
            () = serve => {}
            _ = tokio::time::timeout(ORDER_TIMEOUT, ends) => {}
        }
    });
    Ok(())
}
