//! The walled garden's HTTP server. The kernel sends it restricted subscribers' connections to port 80, and it answers
//! every request with a redirect to `walled_garden.url`.
//!
//! A *restricted* subscriber can reach only a few destinations, which are called the walled garden.

use context::settings::running;
use raft_store::Store;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::OnceLock;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tracing::warn;

/// Maximum open connections, in total and from one address or /64.
const CONNECTIONS_MAX: usize = 512;
const CONNECTIONS_EACH_MAX: usize = 16;
/// Lifetime of a connection.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum bytes read from a connection.
const REQUEST_BYTES_MAX: u64 = 64 * 1024;
/// Delay after a failed accept, such as for lack of descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The server, which starts when it is first needed.
#[derive(Debug, Default)]
pub struct RedirectServer {
    port: OnceLock<u16>,
}

impl RedirectServer {
    /// Returns the server's port if the configuration has a URL.
    pub(super) async fn port(&self, store: &Store) -> Option<u16> {
        if running(&store.state()).config.walled_garden.url.is_empty() {
            return None;
        }
        if self.port.get().is_none() {
            // An IPv6 socket accepts IPv4 too. The fallback is for a host without IPv6.
            let listener = match TcpListener::bind((Ipv6Addr::UNSPECIFIED, 0)).await {
                Ok(listener) => Ok(listener),
                Err(_) => TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)).await,
            };
            let listener = listener
                .inspect_err(
                    |error| warn!(%error, "cannot listen for the walled garden's HTTP requests"),
                )
                .ok()?;
            self.port.set(listener.local_addr().ok()?.port()).ok()?;
            context::supervisor::spawn_vital(serve(listener, store.clone()));
        }
        self.port.get().copied()
    }
}

/// Accepts connections, within the limits in total and for each host. The total bounds the descriptors that subscribers
/// can take from the daemon, and the limit for each host keeps one subscriber from taking them all.
async fn serve(listener: TcpListener, store: Store) {
    let mut tasks = JoinSet::new();
    // The number of open connections by IPv4 address or IPv6 /64. A host without any has no entry, so the map is
    // bounded.
    let mut open = BTreeMap::<u128, usize>::new();
    loop {
        tokio::select! {
            // At the limit, new connections wait in the listener's backlog.
            accepted = listener.accept(), if tasks.len() < CONNECTIONS_MAX => {
                let Ok((stream, from)) = accepted else {
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                    continue;
                };
                // An IPv6 subscriber can send from any address of its /64, so the prefix counts as one host.
                let host = match from.ip().to_canonical() {
                    IpAddr::V4(address) => address.to_bits().into(),
                    IpAddr::V6(address) => address.to_bits() >> 64,
                };
                let url = running(&store.state()).config.walled_garden.url.clone();
                let is_within_limit = open.get(&host).is_none_or(|count| *count < CONNECTIONS_EACH_MAX);
                // The server outlives the removal of the URL, and then closes every connection.
                if !url.is_empty() && is_within_limit {
                    *open.entry(host).or_default() += 1;
                    tasks.spawn(async move {
                        // A client that fails or stalls just gets no redirect.
                        let _ = tokio::time::timeout(TIMEOUT, redirect(stream, &url)).await;
                        host
                    });
                }
            }
            Some(Ok(host)) = tasks.join_next() => {
                open.entry(host).and_modify(|count| *count -= 1);
                if open.get(&host) == Some(&0) {
                    open.remove(&host);
                }
            }
        }
    }
}

async fn redirect(mut stream: TcpStream, url: &str) -> io::Result<u64> {
    stream.read_u8().await?;
    let response = format!(
        "HTTP/1.1 302 Found\r\nLocation: {url}\r\nCache-Control: no-store\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await?;
    // Closing with unread data would send a RST, which may overtake the response.
    tokio::io::copy(&mut stream.take(REQUEST_BYTES_MAX), &mut tokio::io::sink()).await
}
