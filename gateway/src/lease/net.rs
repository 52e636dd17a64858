//! Quorum lease transport: QUIC datagrams, authenticated with the node certificates.
//!
//! TCP is unsuitable because one retransmission takes longer than a lease. Every node connects to every other, and
//! sends on the connection that last received, so one dead connection of a pair never delays a response.

use crate::clock;
use crate::supervisor;
use bytes::Bytes;
use model::{ClusterId, NodeId};
use quinn::congestion::{Controller, ControllerFactory};
use raft_store::Identity;
use std::any::Any;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tracing::{debug, info, warn};

/// Capacity of the actor's inbox. Excess datagrams are dropped, as on a full socket.
const INBOX_MAX: usize = 1024;
/// A connection that is idle for this long is reopened.
const IDLE_TIMEOUT: Duration = Duration::from_millis(1500);
/// Timeout of a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(400);
const RECONNECT_DELAY: Duration = Duration::from_millis(50);

/// The ID and lease address of every other voter.
pub type Peers = BTreeMap<NodeId, SocketAddr>;

/// This node's endpoint and its lease connections.
pub(super) struct Transport {
    endpoint: quinn::Endpoint,
    links: Arc<Links>,
    inbox: mpsc::Receiver<(NodeId, Bytes)>,
    connectors: BTreeMap<NodeId, (SocketAddr, tokio::task::JoinHandle<()>)>,
    me: NodeId,
}

struct Links {
    cluster: ClusterId,
    latest: Mutex<BTreeMap<NodeId, quinn::Connection>>,
    inbox: mpsc::Sender<(NodeId, Bytes)>,
}

impl Transport {
    /// Binds `listen`; must run inside the runtime that will drive it.
    pub(super) fn bind(listen: SocketAddr, identity: &Identity) -> std::io::Result<Self> {
        let bad = |e: &dyn std::fmt::Display| std::io::Error::other(e.to_string());
        let tls = identity.rustls_server().map_err(|e| bad(&e))?;
        let server_tls = quinn::crypto::rustls::QuicServerConfig::try_from(with_alpn_server(&tls))
            .map_err(|e| bad(&e))?;
        let mut server = quinn::ServerConfig::with_crypto(Arc::new(server_tls));
        server.transport_config(transport_config());
        let client_tls = quinn::crypto::rustls::QuicClientConfig::try_from(with_alpn_client(
            &identity.rustls_client().map_err(|e| bad(&e))?,
        ))
        .map_err(|e| bad(&e))?;
        let mut client = quinn::ClientConfig::new(Arc::new(client_tls));
        client.transport_config(transport_config());
        let mut endpoint = quinn::Endpoint::server(server, listen)?;
        endpoint.set_default_client_config(client);
        let (tx, inbox) = mpsc::channel(INBOX_MAX);
        let links = Arc::new(Links {
            cluster: identity.cluster_id.clone(),
            latest: Mutex::new(BTreeMap::new()),
            inbox: tx,
        });
        supervisor::spawn_vital(accept(endpoint.clone(), links.clone()));
        Ok(Self { endpoint, links, inbox, connectors: BTreeMap::new(), me: identity.node })
    }

    /// Connects to new peers and drops removed ones.
    pub(super) fn set_peers(&mut self, peers: &Peers) {
        self.connectors.retain(|id, (addr, task)| {
            let keep = peers.get(id) == Some(addr);
            if !keep {
                task.abort();
            }
            keep
        });
        for (&id, &addr) in peers.iter().filter(|(id, _)| **id != self.me) {
            if !self.connectors.contains_key(&id) {
                let task =
                    tokio::spawn(connect_loop(self.endpoint.clone(), id, addr, self.links.clone()));
                self.connectors.insert(id, (addr, task));
            }
        }
    }

    /// Sends a datagram if a connection is up. Loss is not an error.
    pub(super) fn send(&self, to: NodeId, message: Vec<u8>) {
        let link = self.links.latest().get(&to).cloned();
        if let Some(link) = link
            && let Err(error) = link.send_datagram(Bytes::from(message))
        {
            debug!(%to, %error, "lease datagram not sent");
        }
    }

    pub(super) async fn recv(&mut self) -> Option<(NodeId, Bytes)> {
        self.inbox.recv().await
    }
}

impl Links {
    fn latest(&self) -> std::sync::MutexGuard<'_, BTreeMap<NodeId, quinn::Connection>> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads one connection until it ends.
    async fn serve(&self, peer: NodeId, link: &quinn::Connection) {
        self.latest().insert(peer, link.clone());
        while let Ok(datagram) = link.read_datagram().await {
            {
                let mut latest = self.latest();
                if latest.get(&peer).is_none_or(|l| l.stable_id() != link.stable_id()) {
                    latest.insert(peer, link.clone());
                }
            }
            if self.inbox.try_send((peer, datagram)).is_err() {
                debug!(%peer, "lease inbox full, datagram dropped");
            }
        }
        let mut latest = self.latest();
        if latest.get(&peer).is_some_and(|l| l.stable_id() == link.stable_id()) {
            latest.remove(&peer);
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

async fn accept(endpoint: quinn::Endpoint, links: Arc<Links>) {
    while let Some(incoming) = endpoint.accept().await {
        let links = links.clone();
        tokio::spawn(async move {
            let Ok(link) = incoming.await else { return };
            match links.peer_of(&link) {
                Some(peer) => links.serve(peer, &link).await,
                None => {
                    warn!(from = %link.remote_address(), "lease connection from a node outside this cluster")
                }
            }
        });
    }
}

async fn connect_loop(
    endpoint: quinn::Endpoint,
    peer: NodeId,
    addr: SocketAddr,
    links: Arc<Links>,
) {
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
                links.serve(peer, &link).await;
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
