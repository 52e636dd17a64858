//! Admission, connection limits and idle timeouts of the API listeners.
//!
//! Each connection uses a file descriptor, and the Raft log, the quorum lease and the data plane need descriptors too,
//! so idle clients must not exhaust them. A per-address limit keeps one client from locking out the others.

use super::allowlist::Allowlist;
use axum_server::accept::Accept;
use axum_server::tls_rustls::{RustlsAcceptor, RustlsConfig};
use std::collections::BTreeMap;
use std::future::{Ready, ready};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready as poll_ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

/// Maximum number of concurrent connections.
const CONNECTIONS_MAX: usize = 2048;
/// Maximum number of concurrent connections per client address. A reverse proxy counts as one address.
const PER_ADDRESS_MAX: usize = 512;
/// Timeout for receiving a request's headers, including the wait for the request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout of a connection without traffic. Longer than any request and than the keep-alive interval of streams.
const IDLE_TIMEOUT: Duration = Duration::from_secs(150);
/// Time for which a client that `api.allowed` no longer lists still gets data, such as the response to that very commit.
const EXCLUSION_GRACE: Duration = Duration::from_secs(2);

/// Returns the API's TLS server, limited by `connections`.
pub fn server(
    address: SocketAddr,
    tls: RustlsConfig,
    connections: Connections,
) -> axum_server::Server<SocketAddr, RustlsAcceptor<Connections>> {
    with_header_timeout(
        axum_server::bind(address).acceptor(RustlsAcceptor::new(tls).acceptor(connections)),
    )
}

/// Like [`server`], for clients without TLS.
pub fn plain_server(
    address: SocketAddr,
    connections: Connections,
) -> axum_server::Server<SocketAddr, Connections> {
    with_header_timeout(axum_server::bind(address).acceptor(connections))
}

/// Sets the header read timeout.
fn with_header_timeout<A>(
    mut server: axum_server::Server<SocketAddr, A>,
) -> axum_server::Server<SocketAddr, A> {
    server.http_builder().http1().header_read_timeout(HEADER_TIMEOUT);
    server
}

/// Admits, counts and limits open connections. Clones share the counts and the allowlist.
#[derive(Clone, Debug, Default)]
pub struct Connections(Arc<Mutex<Counts>>);

#[derive(Debug, Default)]
struct Counts {
    connections: usize,
    by_address: BTreeMap<IpAddr, usize>,
    refused: u64,
    allowlist: Arc<Allowlist>,
    not_allowed: u64,
}

impl Connections {
    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of connections rejected by a limit.
    #[must_use]
    pub fn refused(&self) -> u64 {
        self.counts().refused
    }

    /// Returns the number of connections and requests rejected by `api.allowed`.
    #[must_use]
    pub fn not_allowed(&self) -> u64 {
        self.counts().not_allowed
    }

    pub(super) fn count_not_allowed(&self) {
        self.counts().not_allowed += 1;
    }

    pub(super) fn allowlist(&self) -> Arc<Allowlist> {
        self.counts().allowlist.clone()
    }

    /// Replaces the allowlist, for open connections too.
    pub fn set_allowlist(&self, list: Allowlist) {
        self.counts().allowlist = Arc::new(list);
    }

    fn acquire(&self, address: IpAddr) -> Option<Permit> {
        let address = address.to_canonical();
        let mut counts = self.counts();
        let from_address = counts.by_address.get(&address).copied().unwrap_or(0);
        if counts.connections >= CONNECTIONS_MAX || from_address >= PER_ADDRESS_MAX {
            counts.refused += 1;
            return None;
        }
        counts.connections += 1;
        counts.by_address.insert(address, from_address + 1);
        Some(Permit { connections: self.clone(), address })
    }

    /// Judges a new connection by the allowlist. `None` is a refusal, which is counted.
    fn standing_of(&self, address: IpAddr) -> Option<Standing> {
        let list = self.allowlist();
        if list.permits(address) {
            Some(Standing::Allowed)
        } else if list.expects_node() {
            Some(Standing::MayJoin)
        } else {
            self.count_not_allowed();
            None
        }
    }

    /// Counts a new connection and starts its idle timeout. Fails if the client is not allowed or a limit is reached.
    fn admit(&self, stream: TcpStream) -> io::Result<Connection> {
        let address = stream.peer_addr()?.ip();
        let standing = self.standing_of(address).ok_or(io::ErrorKind::PermissionDenied)?;
        // Responses are written in one piece, so Nagle's algorithm would only delay them.
        stream.set_nodelay(true)?;
        let permit =
            self.acquire(address).ok_or_else(|| io::Error::other("too many connections"))?;
        let idle_timer = Box::pin(sleep(IDLE_TIMEOUT));
        Ok(Connection { stream, last_active: Instant::now(), idle_timer, standing, permit })
    }
}

/// How the allowlist regards the client of an open connection.
#[derive(Clone, Copy, Debug)]
enum Standing {
    Allowed,
    /// It is not listed, and may only ask for admission to the cluster.
    MayJoin,
    /// It was allowed until this time.
    Excluded(Instant),
}

/// Permit for one connection, released on drop.
#[derive(Debug)]
struct Permit {
    connections: Connections,
    address: IpAddr,
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut counts = self.connections.counts();
        counts.connections -= 1;
        if let Some(n) = counts.by_address.get_mut(&self.address) {
            *n -= 1;
            if *n == 0 {
                counts.by_address.remove(&self.address);
            }
        }
    }
}

impl<S> Accept<TcpStream, S> for Connections {
    type Stream = Connection;
    type Service = S;
    type Future = Ready<io::Result<(Connection, S)>>;

    fn accept(&self, stream: TcpStream, service: S) -> Self::Future {
        ready(self.admit(stream).map(|connection| (connection, service)))
    }
}

/// An accepted connection with an idle timeout.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    /// Time of the last read or write.
    last_active: Instant,
    idle_timer: Pin<Box<Sleep>>,
    standing: Standing,
    permit: Permit,
}

impl Connection {
    /// Fails once the client has been taken off the allowlist. Its event streams would otherwise go on, since they need no
    /// further request.
    fn check_standing(&mut self) -> io::Result<()> {
        let is_allowed = self.permit.connections.allowlist().permits(self.permit.address);
        match self.standing {
            _ if is_allowed => self.standing = Standing::Allowed,
            Standing::Allowed => self.standing = Standing::Excluded(Instant::now()),
            Standing::Excluded(since) if since.elapsed() > EXCLUSION_GRACE => {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            Standing::Excluded(_) | Standing::MayJoin => {}
        }
        Ok(())
    }

    /// Restarts the idle timeout if the I/O operation completed.
    fn track<T>(&mut self, poll: Poll<T>) -> Poll<T> {
        if poll.is_ready() {
            self.last_active = Instant::now();
        }
        poll
    }

    /// Completes when the idle timeout expires.
    fn poll_idle(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            poll_ready!(self.idle_timer.as_mut().poll(cx));
            let until = self.last_active + IDLE_TIMEOUT;
            if Instant::now() >= until {
                return Poll::Ready(());
            }
            self.idle_timer.as_mut().reset(until);
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        if read.is_pending() {
            poll_ready!(self.poll_idle(cx));
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        self.track(read)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_standing()?;
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.track(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_standing()?;
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.track(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum_server::tls_rustls::RustlsConfig;
    use rustls::{ClientConfig, RootCertStore, pki_types::ServerName};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[test]
    fn limits_apply_per_address_and_in_total() {
        let connections = Connections::default();
        let from = |n: u8| IpAddr::from([192, 0, 2, n]);
        let mut first: Vec<_> =
            (0..PER_ADDRESS_MAX).map(|_| connections.acquire(from(1)).unwrap()).collect();
        assert!(connections.acquire(from(1)).is_none());
        assert!(
            connections.acquire("::ffff:192.0.2.1".parse().unwrap()).is_none(),
            "the same address"
        );
        let mut others = Vec::new();
        for n in 2..=4 {
            others.extend((0..PER_ADDRESS_MAX).map(|_| connections.acquire(from(n)).unwrap()));
        }
        assert_eq!(first.len() + others.len(), CONNECTIONS_MAX);
        assert!(connections.acquire(from(5)).is_none(), "the global limit is reached");
        assert_eq!(connections.refused(), 3);
        first.pop();
        let last = connections.acquire(from(5)).unwrap();
        drop((first, others, last));
        let counts = connections.counts();
        assert_eq!((counts.connections, counts.by_address.len()), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_leaves_the_allowlist_gets_its_last_response_and_then_nothing() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let connections = Connections::default();
        let mut open = connections.admit(listener.accept().await.unwrap().0).unwrap();
        // Loopback is always allowed, so the connection is given another client.
        let remote = IpAddr::from([203, 0, 113, 9]);
        open.permit = connections.acquire(remote).unwrap();

        let list = serde_json::json!({ "networks": ["192.0.2.0/28"], "members": [] });
        connections.set_allowlist(serde_json::from_value(list).unwrap());
        open.write_all(b"committed").await.unwrap();
        tokio::time::advance(EXCLUSION_GRACE * 2).await;
        assert!(open.write_all(b"an event").await.is_err());
        assert!(connections.standing_of(remote).is_none());
        assert!(connections.standing_of(IpAddr::from([192, 0, 2, 7])).is_some());
        assert_eq!(connections.not_allowed(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn traffic_restarts_the_idle_timeout() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        let connections = Connections::default();
        let (mut accepted, ()) = connections.accept(stream, ()).await.unwrap();
        let start = Instant::now();
        tokio::time::advance(IDLE_TIMEOUT / 2).await;
        accepted.write_all(b"still here").await.unwrap();
        let mut answer = [0; 10];
        client.read_exact(&mut answer).await.unwrap();
        let error = accepted.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert!(start.elapsed() >= IDLE_TIMEOUT + IDLE_TIMEOUT / 2, "{:?}", start.elapsed());
        drop(accepted);
        assert_eq!(connections.counts().connections, 0);
    }

    /// Returns the time until the server closes the connection.
    async fn time_to_close(mut client: impl AsyncRead + Unpin) -> Duration {
        let start = Instant::now();
        let read = client.read(&mut [0; 64]).await;
        assert!(!matches!(read, Ok(1..)), "closed without a response: {read:?}");
        start.elapsed()
    }

    #[tokio::test]
    async fn stalled_clients_are_disconnected() {
        raft_store::crypto_provider();
        let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        let (chain, key) = (made.cert.pem(), made.signing_key.serialize_pem());
        let tls = RustlsConfig::from_pem(chain.into(), key.into()).await.unwrap();
        let (connections, handle) = (Connections::default(), axum_server::Handle::new());
        let local = SocketAddr::from(([127, 0, 0, 1], 0));
        let server = server(local, tls, connections.clone()).handle(handle.clone());
        tokio::spawn(server.serve(axum::Router::new().into_make_service()));
        let at = handle.listening().await.unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(made.cert.der().clone()).unwrap();
        let config = ClientConfig::builder_with_provider(raft_store::crypto_provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        let handshake = async || {
            let name = ServerName::try_from("localhost").unwrap();
            connector.connect(name, TcpStream::connect(at).await.unwrap()).await.unwrap()
        };
        let (silent, idle) = (TcpStream::connect(at).await.unwrap(), handshake().await);
        let (slow, mut writer) = tokio::io::split(handshake().await);
        writer.write_all(b"GET / HTTP/1.1\r\nx-long: ").await.unwrap();
        assert_eq!(connections.counts().connections, 3);

        // Use simulated time from here on.
        tokio::time::pause();
        let drip = async {
            while writer.write_all(b"x").await.is_ok() && writer.flush().await.is_ok() {
                sleep(Duration::from_secs(1)).await;
            }
        };
        let (silent, idle, slow, ()) =
            tokio::join!(time_to_close(silent), time_to_close(idle), time_to_close(slow), drip);
        assert!(silent < HEADER_TIMEOUT, "without a handshake: {silent:?}");
        // Tokio rounds timers up to whole milliseconds.
        let rounded = Duration::from_millis(1);
        assert!(idle <= IDLE_TIMEOUT + rounded, "without a request: {idle:?}");
        assert!(slow <= HEADER_TIMEOUT + Duration::from_secs(1), "byte by byte: {slow:?}");
        assert_eq!(connections.counts().connections, 0);
    }
}
