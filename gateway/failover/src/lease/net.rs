//! Quorum lease transport: QUIC datagrams, authenticated with the node certificates.
//!
//! TCP is unsuitable because one retransmission takes longer than a lease. Every node connects to every other over each
//! path, and sends each message over all paths. On a path it uses the connection that last received, so one dead
//! connection of a pair never delays a response.
//!
//! The quorum lease is a majority's short-lived permission to forward, typically for 200 ms. A path is a pair of a
//! local and a remote address. The primary path joins two nodes' cluster addresses. Additional addresses, such as those
//! on the core network, give further paths, so that the lease survives the failure of one network.

use bytes::Bytes;
use context::lease::{Paths, PeerPaths, Peers};
use context::{clock, supervisor};
use model::{ClusterId, NodeId};
use platform::Bug;
use quinn::Runtime as _;
use quinn::congestion::{Controller, ControllerFactory};
use quorum_lease::Timing;
use raft_store::{AdditionalAddresses, Identity, NetworkPath};
use socket2::{Domain, Protocol, Socket, Type};
use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tracing::{debug, info, warn};

/// Capacity of the actor's inbox. Excess datagrams are dropped, as on a full socket.
const INBOX_MAX: usize = 1024;
/// A connection that is idle for this long is reopened.
const IDLE_TIMEOUT: Duration = Duration::from_millis(1500);
/// Timeout of a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(400);
const RECONNECT_DELAY: Duration = Duration::from_millis(50);
/// A probe of a path and its reply. Both are shorter than any lease message. Only members with an additional address
/// are probed, so never an older release.
const PROBE: &[u8] = &[0xfe];
const PROBE_REPLY: &[u8] = &[0xff];

/// This node's endpoints and their lease connections.
pub(super) struct Transport {
    listen: SocketAddr,
    server: quinn::ServerConfig,
    client: quinn::ClientConfig,
    /// One endpoint for each of this node's addresses.
    endpoints: BTreeMap<IpAddr, quinn::Endpoint>,
    links: Arc<Links>,
    inbox: mpsc::Receiver<(NodeId, Bytes)>,
    peers: Peers,
    additional: watch::Receiver<AdditionalAddresses>,
    connectors: BTreeMap<Target, AbortHandle>,
    me: NodeId,
}

/// The far end of an outgoing connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Target {
    peer: NodeId,
    path: NetworkPath,
    port: u16,
}

type Latest = BTreeMap<(NodeId, NetworkPath), quinn::Connection>;

struct Links {
    cluster: ClusterId,
    timing: Timing,
    paths: Paths,
    latest: Mutex<Latest>,
    inbox: mpsc::Sender<(NodeId, Bytes)>,
}

impl Transport {
    /// Binds `listen`; must run inside the runtime that will drive it.
    pub(super) fn bind(
        listen: SocketAddr,
        identity: &Identity,
        timing: Timing,
        paths: Paths,
    ) -> std::io::Result<Self> {
        // Every node both accepts and opens connections, so each endpoint is a server and a client.
        let tls = identity.rustls_server().map_err(|e| tls_error(&e))?;
        let server_tls = quinn::crypto::rustls::QuicServerConfig::try_from(with_alpn_server(&tls))
            .map_err(|e| tls_error(&e))?;
        let mut server = quinn::ServerConfig::with_crypto(Arc::new(server_tls));
        server.transport_config(transport_config());

        let tls = identity.rustls_client().map_err(|e| tls_error(&e))?;
        let client_tls = quinn::crypto::rustls::QuicClientConfig::try_from(with_alpn_client(&tls))
            .map_err(|e| tls_error(&e))?;
        let mut client = quinn::ClientConfig::new(Arc::new(client_tls));
        client.transport_config(transport_config());

        let (tx, inbox) = mpsc::channel(INBOX_MAX);
        let additional = paths.addresses.subscribe();
        let cluster = identity.cluster_id.clone();
        let links = Links { cluster, timing, paths, latest: Mutex::default(), inbox: tx };
        let mut this = Self {
            listen,
            server,
            client,
            endpoints: BTreeMap::new(),
            links: Arc::new(links),
            inbox,
            peers: Peers::new(),
            additional,
            connectors: BTreeMap::new(),
            me: identity.node,
        };
        // Only the primary address must be bound. `reconfigure` opens the additional ones, and merely logs a failure.
        this.open_endpoint(listen.ip())?;
        Ok(this)
    }

    fn open_endpoint(&mut self, local: IpAddr) -> std::io::Result<()> {
        let is_primary = local == self.listen.ip();
        let socket = bind_udp(SocketAddr::new(local, self.listen.port()), is_primary)?;
        let server = Some(self.server.clone());
        let runtime = Arc::new(quinn::TokioRuntime);
        let config = quinn::EndpointConfig::default();
        let mut endpoint =
            quinn::Endpoint::new_with_abstract_socket(config, server, socket, runtime)?;
        endpoint.set_default_client_config(self.client.clone());
        supervisor::spawn_vital(accept(endpoint.clone(), local, is_primary, self.links.clone()));
        self.endpoints.insert(local, endpoint);
        Ok(())
    }

    /// Connects to new peers and drops removed ones.
    pub(super) fn set_peers(&mut self, peers: &Peers) {
        self.peers.clone_from(peers);
        self.peers.remove(&self.me);
        self.reconfigure();
    }

    /// Opens and closes endpoints and connections to match the peers and addresses. The others are not disturbed.
    fn reconfigure(&mut self) {
        let additional = self.additional.borrow_and_update().clone();
        self.set_endpoints(&additional.own);

        let mut targets = BTreeSet::new();
        // `paths.peers` shares the state of each path with the tasks that steer Raft to a working path and report the
        // paths to the operator.
        self.links.paths.peers.send_modify(|states| {
            states.retain(|peer, _| self.peers.contains_key(peer));
            for (&peer, addr) in &self.peers {
                let primary = NetworkPath { local: self.listen.ip(), remote: addr.ip() };
                let paths: Vec<_> =
                    [primary].into_iter().chain(additional.paths_to(peer)).collect();
                states.entry(peer).or_default().set(&paths);
                targets.extend(paths.iter().map(|&path| Target { peer, path, port: addr.port() }));
            }
        });

        // A connector reconnects for ever, and dropping its handle would not stop it.
        self.connectors.retain(|target, task| {
            let keep = targets.contains(target);
            if !keep {
                task.abort();
            }
            keep
        });
        for target in targets {
            // A local address has no endpoint if its port could not be bound.
            if let Some(endpoint) = self.endpoints.get(&target.path.local) {
                self.connectors.entry(target).or_insert_with(|| {
                    let connector = connect_loop(endpoint.clone(), target, self.links.clone());
                    tokio::spawn(connector).abort_handle()
                });
            }
        }
    }

    fn set_endpoints(&mut self, additional: &[IpAddr]) {
        self.endpoints.retain(|address, endpoint| {
            let keep = *address == self.listen.ip() || additional.contains(address);
            if !keep {
                endpoint.close(0_u8.into(), b"");
            }
            keep
        });
        for &address in additional {
            if !self.endpoints.contains_key(&address)
                && let Err(error) = self.open_endpoint(address)
            {
                warn!(event = "TANDEM-PATH-UNAVAILABLE", %address, %error, "cannot listen for lease datagrams at an additional address; free the port and restart bngd");
            }
        }
    }

    /// Sends a datagram over every path that has a connection. Loss is not an error.
    pub(super) fn send(&self, to: NodeId, message: Vec<u8>) {
        let message = Bytes::from(message);
        for ((_, path), link) in self.links.latest().iter().filter(|((peer, _), _)| *peer == to) {
            if Bug::SinglePath.is_planted() && path.local != self.listen.ip() {
                continue;
            }
            if let Err(error) = link.send_datagram(message.clone()) {
                debug!(%to, %error, "lease datagram not sent");
            }
        }
    }

    /// Returns the next datagram; a message arrives once for each path. Meanwhile follows changes of addresses.
    pub(super) async fn recv(&mut self) -> Option<(NodeId, Bytes)> {
        loop {
            tokio::select! {
                datagram = self.inbox.recv() => return datagram,
                Ok(()) = self.additional.changed() => self.reconfigure(),
            }
        }
    }
}

/// A connection that is being read. Dropping this stops its use for sending.
struct Served<'a> {
    links: &'a Links,
    key: (NodeId, NetworkPath),
    link: &'a quinn::Connection,
}

impl Served<'_> {
    fn is_latest(&self, latest: &Latest) -> bool {
        latest.get(&self.key).is_some_and(|link| link.stable_id() == self.link.stable_id())
    }

    fn make_latest(&self) {
        let mut latest = self.links.latest();
        if !self.is_latest(&latest) {
            latest.insert(self.key, self.link.clone());
        }
    }
}

impl Drop for Served<'_> {
    fn drop(&mut self) {
        let mut latest = self.links.latest();
        if self.is_latest(&latest) {
            latest.remove(&self.key);
        }
    }
}

impl Links {
    fn latest(&self) -> MutexGuard<'_, Latest> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state of the paths to `peer`. `change` returns whether the path for Raft changed.
    fn update(&self, peer: NodeId, change: impl FnOnce(&mut PeerPaths) -> bool) {
        self.paths.peers.send_if_modified(|peers| peers.get_mut(&peer).is_some_and(change));
    }

    fn set_up(&self, peer: NodeId, path: NetworkPath, is_up: bool) {
        self.update(peer, |paths| {
            paths.set_up(path, is_up);
            false
        });
    }

    /// Reads one connection until it ends.
    async fn serve(&self, peer: NodeId, path: NetworkPath, link: &quinn::Connection) {
        let served = Served { links: self, key: (peer, path), link };
        served.make_latest();
        while let Ok(datagram) = link.read_datagram().await {
            served.make_latest();
            if datagram == PROBE {
                // If this fails, the next read does too.
                drop(link.send_datagram(Bytes::from_static(PROBE_REPLY)));
            } else if datagram == PROBE_REPLY {
                let silence = self.timing.lease / 2;
                self.update(peer, |paths| paths.on_reply(path, clock::now(), silence));
            } else if self.inbox.try_send((peer, datagram)).is_err() {
                debug!(%peer, "lease inbox full, datagram dropped");
            }
        }
    }

    /// Probes a connection once per renewal interval, while there are several paths to choose from. Never returns.
    async fn probe(&self, peer: NodeId, link: &quinn::Connection) {
        loop {
            if self.paths.peers.borrow().get(&peer).is_some_and(PeerPaths::has_choice) {
                drop(link.send_datagram(Bytes::from_static(PROBE)));
            }
            clock::until(Some(clock::now() + self.timing.renew)).await;
        }
    }

    /// Returns the node ID in the peer's certificate, or `None` if it belongs to another cluster.
    fn peer_of(&self, link: &quinn::Connection) -> Option<NodeId> {
        let certs = link
            .peer_identity()?
            .downcast::<Vec<rustls::pki_types::CertificateDer<'static>>>()
            .ok()?;
        let (cluster, node) = raft_store::peer_node_id(certs.first()?)?;
        (cluster == self.cluster).then_some(node)
    }
}

fn tls_error(error: &dyn std::fmt::Display) -> std::io::Error {
    std::io::Error::other(error.to_string())
}

fn bind_udp(
    address: SocketAddr,
    is_primary: bool,
) -> std::io::Result<Arc<dyn quinn::AsyncUdpSocket>> {
    if let Some(host) = platform::simulated() {
        return Ok(host.bind_udp(address));
    }
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
    // An interface without carrier may not have an additional address yet.
    match address {
        SocketAddr::V4(_) => socket.set_freebind_v4(!is_primary)?,
        SocketAddr::V6(_) => socket.set_freebind_v6(!is_primary)?,
    }
    socket.bind(&address.into())?;
    quinn::TokioRuntime.wrap_udp_socket(socket.into())
}

async fn accept(endpoint: quinn::Endpoint, local: IpAddr, is_primary: bool, links: Arc<Links>) {
    while let Some(incoming) = endpoint.accept().await {
        let path = NetworkPath { local, remote: incoming.remote_address().ip() };
        // An additional address may be public, and a handshake takes this thread's time.
        if !is_primary && !links.paths.addresses.borrow().is_peer(path.remote) {
            incoming.ignore();
            continue;
        }
        let links = links.clone();
        tokio::spawn(async move {
            let Ok(link) = incoming.await else { return };
            match links.peer_of(&link) {
                Some(peer) => links.serve(peer, path, &link).await,
                None => {
                    warn!(from = %link.remote_address(), "lease connection from a node outside this cluster")
                }
            }
        });
    }
}

/// Keeps a connection to `target` open, and reads and probes it. Runs until it is aborted.
async fn connect_loop(endpoint: quinn::Endpoint, target: Target, links: Arc<Links>) {
    let Target { peer, path, port } = target;
    let addr = SocketAddr::new(path.remote, port);
    let name = raft_store::node_name(&links.cluster, peer);
    loop {
        let attempt = async {
            match endpoint.connect(addr, &name) {
                Ok(connecting) => connecting.await.map_err(|e| e.to_string()),
                Err(e) => Err(e.to_string()),
            }
        };
        match tokio::time::timeout(CONNECT_TIMEOUT, attempt).await {
            Ok(Ok(link)) if links.peer_of(&link) == Some(peer) => {
                info!(%peer, %addr, "lease connection up");
                links.set_up(peer, path, true);
                tokio::select! {
                    () = links.serve(peer, path, &link) => {}
                    () = links.probe(peer, &link) => {}
                }
                links.set_up(peer, path, false);
                info!(%peer, %addr, "lease connection down");
            }
            Ok(Ok(_)) => warn!(%peer, %addr, "another node answers at the peer's lease address"),
            Ok(Err(error)) => debug!(%peer, %addr, error, "lease connection failed"),
            Err(_) => debug!(%peer, %addr, "lease connection timed out"),
        }
        clock::until(Some(clock::now() + RECONNECT_DELAY)).await;
    }
}

fn transport_config() -> Arc<quinn::TransportConfig> {
    let mut t = quinn::TransportConfig::default();
    t.max_idle_timeout(Some(IDLE_TIMEOUT.try_into().expect("1.5 s fits a QUIC varint")))
        .keep_alive_interval(Some(Duration::from_millis(300)))
        .initial_rtt(Duration::from_millis(20))
        .datagram_receive_buffer_size(Some(256 * 1024))
        .datagram_send_buffer_size(64 * 1024)
        .max_concurrent_bidi_streams(0u8.into())
        .max_concurrent_uni_streams(0u8.into())
        .congestion_controller_factory(Arc::new(NoCongestionControl));
    Arc::new(t)
}

/// Disables congestion control.
///
/// A renewal is about 100 bytes every 25 ms and is useless if delayed. After an outage, a real controller would hold
/// renewals back until the earlier ones are declared lost.
struct NoCongestionControl;

impl ControllerFactory for NoCongestionControl {
    fn build(self: Arc<Self>, _now: Instant, _mtu: u16) -> Box<dyn Controller> {
        Box::new(UnlimitedWindow)
    }
}

#[derive(Clone, Debug)]
struct UnlimitedWindow;

impl Controller for UnlimitedWindow {
    fn on_congestion_event(
        &mut self,
        _now: Instant,
        _sent: Instant,
        _persistent: bool,
        _lost: u64,
    ) {
    }

    fn on_mtu_update(&mut self, _mtu: u16) {}

    fn window(&self) -> u64 {
        1 << 24
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        1 << 24
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

const ALPN: &[u8] = b"tandem-lease/1";

fn with_alpn_server(tls: &Arc<rustls::ServerConfig>) -> rustls::ServerConfig {
    let mut tls = tls.as_ref().clone();
    tls.alpn_protocols = vec![ALPN.to_vec()];
    tls.max_early_data_size = u32::MAX;
    tls
}

fn with_alpn_client(tls: &Arc<rustls::ClientConfig>) -> rustls::ClientConfig {
    let mut tls = tls.as_ref().clone();
    tls.alpn_protocols = vec![ALPN.to_vec()];
    tls
}
