//! Connection pool for peers. Connections are opened lazily, kept alive, and reopened after a failure.

use super::paths::{AdditionalAddresses, NetworkPath};
use super::{KEY_CLUSTER, KEY_FROM, KEY_VERSION, MESSAGE_BYTES_MAX, PROTOCOL_VERSION, Timeouts};
use crate::RaftTiming;
use crate::identity::Identity;
use crate::raft::wire::proto::raft_client::RaftClient;
use hyper_util::rt::TokioIo;
use model::NodeId;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Request, Status};

/// HTTP/2 flow control windows, large enough for a snapshot to fill a high-latency link.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;

/// Time without a heartbeat response after which a warning is logged.
const WARN_AFTER: Duration = Duration::from_secs(1);
/// Minimum interval between those warnings.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// Traffic class. Each lane has its own connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// Votes and heartbeats.
    Control,
    /// Entries.
    Append,
    /// Snapshots.
    Bulk,
    /// Forwarded proposals and all other requests.
    Forward,
}

pub(crate) type Client = RaftClient<InterceptedService<Channel, SenderMetadata>>;

/// Interceptor that adds the sender's node id, cluster id and protocol version to each request.
#[derive(Clone, Debug)]
pub(crate) struct SenderMetadata {
    from: MetadataValue<Ascii>,
    cluster: MetadataValue<Ascii>,
    version: MetadataValue<Ascii>,
}

impl Interceptor for SenderMetadata {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let metadata = request.metadata_mut();
        metadata.insert(KEY_FROM, self.from.clone());
        metadata.insert(KEY_CLUSTER, self.cluster.clone());
        metadata.insert(KEY_VERSION, self.version.clone());
        Ok(request)
    }
}

/// Converts text to a metadata value.
fn ascii(text: &str) -> Result<MetadataValue<Ascii>, String> {
    MetadataValue::try_from(text).map_err(|_| format!("{text:?} is not ASCII"))
}

/// The connections to one node.
#[derive(Debug)]
struct Peer {
    addr: String,
    /// Cancelled when another path to the node is selected.
    superseded: CancellationToken,
    control: Channel,
    append: Channel,
    bulk: Channel,
    forward: Channel,
}

/// The connections to all nodes.
#[derive(Debug)]
pub(crate) struct Peers {
    identity: Identity,
    sender_metadata: SenderMetadata,
    timeouts: Timeouts,
    peers: Mutex<BTreeMap<u64, Arc<Peer>>>,
    /// The path to each node that is not reached at its cluster address. Lock `peers` first.
    paths: Mutex<BTreeMap<NodeId, NetworkPath>>,
    /// The members' current addresses. They override the address that a replication stream began with.
    /// Lock `peers` first.
    members: Mutex<BTreeMap<NodeId, String>>,
    /// Where this node also listens, and for whom.
    pub(crate) additional: watch::Sender<AdditionalAddresses>,
    silent: Mutex<BTreeMap<u64, Silence>>,
}

/// Tracks a peer that is not responding to heartbeats.
#[derive(Clone, Copy, Debug)]
struct Silence {
    since: Instant,
    logged_at: Option<Instant>,
}

impl Peers {
    pub(crate) fn new(identity: Identity, timing: &RaftTiming) -> Result<Self, String> {
        let sender_metadata = SenderMetadata {
            from: ascii(&identity.node.to_string())?,
            cluster: ascii(&identity.cluster_id.0)?,
            version: ascii(&PROTOCOL_VERSION.to_string())?,
        };
        let timeouts = Timeouts::new(timing);
        Ok(Self {
            identity,
            sender_metadata,
            timeouts,
            peers: Mutex::default(),
            paths: Mutex::default(),
            members: Mutex::default(),
            additional: watch::Sender::default(),
            silent: Mutex::default(),
        })
    }

    /// Records the result of a heartbeat to `node` and logs a rate-limited warning while it is unreachable. openraft
    /// would log every failure.
    pub(super) fn record_heartbeat(&self, node: u64, failure: Option<&Status>) {
        let mut silent = self.silent.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(status) = failure else {
            // The end of a silence is logged only if the silence itself was.
            if let Some(silence) = silent.remove(&node)
                && silence.logged_at.is_some()
            {
                tracing::info!(event = "TANDEM-PEER-BACK", node, "member is responding again");
            }
            return;
        };
        let now = Instant::now();
        let silence = silent.entry(node).or_insert(Silence { since: now, logged_at: None });
        let is_long = now >= silence.since + WARN_AFTER;
        let was_logged_recently = silence.logged_at.is_some_and(|at| now < at + WARN_INTERVAL);
        if is_long && !was_logged_recently {
            silence.logged_at = Some(now);
            let reason = status.message();
            tracing::warn!(event = "TANDEM-PEER-SILENT", node, reason, "member is not responding");
        }
    }

    pub(super) fn timeouts(&self) -> Timeouts {
        self.timeouts
    }

    /// Returns a client for `node` at `addr`. Does not connect or block.
    pub(crate) fn client(&self, node: u64, addr: &str, lane: Lane) -> Result<Client, Status> {
        let peer = self.peer(node, addr)?;
        let channel = match lane {
            Lane::Control => &peer.control,
            Lane::Append => &peer.append,
            Lane::Bulk => &peer.bulk,
            Lane::Forward => &peer.forward,
        };
        Ok(RaftClient::with_interceptor(channel.clone(), self.sender_metadata.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// Returns a token that is cancelled once the current connections to `node` are on a path that is no longer used.
    pub(super) fn superseded(&self, node: u64, addr: &str) -> Result<CancellationToken, Status> {
        Ok(self.peer(node, addr)?.superseded.clone())
    }

    /// Selects the additional paths in use. New requests get new connections wherever the path changes.
    pub(crate) fn set_paths(&self, new: BTreeMap<NodeId, NetworkPath>) {
        let mut peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        let mut paths = self.paths.lock().unwrap_or_else(PoisonError::into_inner);
        peers.retain(|node, peer| {
            let is_same = paths.get(&NodeId(*node)) == new.get(&NodeId(*node));
            if !is_same {
                peer.superseded.cancel();
            }
            is_same
        });
        *paths = new;
    }

    /// Returns the connections to `node`, creating them if needed. `addr` is used only if `node` is not a known member.
    fn peer(&self, node: u64, addr: &str) -> Result<Arc<Peer>, Status> {
        let mut peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        let members = self.members.lock().unwrap_or_else(PoisonError::into_inner);
        let addr = members.get(&NodeId(node)).map_or(addr, String::as_str);
        if let Some(peer) = peers.get(&node)
            && peer.addr == addr
        {
            return Ok(Arc::clone(peer));
        }
        let (endpoint, local) = self
            .endpoint(node, addr)
            .map_err(|e| Status::invalid_argument(format!("node {node} at {addr}: {e}")))?;
        let peer = Arc::new(Peer {
            addr: addr.to_owned(),
            superseded: CancellationToken::new(),
            control: connect(&endpoint, local),
            append: connect(&endpoint, local),
            bulk: connect(&endpoint, local),
            forward: connect(&endpoint, local),
        });
        peers.insert(node, Arc::clone(&peer));
        Ok(peer)
    }

    /// Returns the endpoint on the current path to `node`, and this node's address on an additional path.
    fn endpoint(
        &self,
        node: u64,
        addr: &str,
    ) -> Result<(Endpoint, Option<IpAddr>), tonic::transport::Error> {
        let node = NodeId(node);
        let path = self.paths.lock().unwrap_or_else(PoisonError::into_inner).get(&node).copied();
        let (local, addr) = match (path, addr.parse::<SocketAddr>()) {
            (Some(NetworkPath { local, remote }), Ok(addr)) => {
                (Some(local), SocketAddr::new(remote, addr.port()).to_string())
            }
            (None, _) | (_, Err(_)) => (None, addr.to_owned()),
        };
        let endpoint = Endpoint::from_shared(format!("https://{addr}"))?
            .local_address(local)
            .tls_config(self.identity.tonic_client(node))?
            .tcp_nodelay(true)
            .connect_timeout(self.timeouts.connect)
            .http2_keep_alive_interval(self.timeouts.keepalive_interval)
            .keep_alive_timeout(self.timeouts.keepalive_timeout)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        Ok((endpoint, local))
    }

    /// Returns a channel without the sender metadata, for tests that forge it.
    #[cfg(test)]
    pub(super) fn channel(&self, node: u64, addr: &str) -> Result<Channel, Status> {
        Ok(self.peer(node, addr)?.control.clone())
    }

    /// Drops the connections to former members and to former addresses.
    pub(crate) fn set_members(&self, new: &BTreeMap<NodeId, String>) {
        let mut peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        let mut members = self.members.lock().unwrap_or_else(PoisonError::into_inner);
        peers.retain(|node, peer| match new.get(&NodeId(*node)) {
            Some(addr) if *addr != peer.addr => {
                peer.superseded.cancel();
                false
            }
            Some(_) => true,
            None => false,
        });
        if *members != *new {
            members.clone_from(new);
        }
    }
}

/// Returns a channel that connects when it is first used.
fn connect(endpoint: &Endpoint, local: Option<IpAddr>) -> Channel {
    let Some(host) = platform::simulated() else { return endpoint.connect_lazy() };
    endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: Uri| {
        let remote = uri.authority().and_then(|authority| authority.as_str().parse().ok());
        let stream = remote.map(|remote| host.connect(local, remote));
        async { stream.ok_or(io::ErrorKind::InvalidInput)?.await.map(TokioIo::new) }
    }))
}

/// Awaits a gRPC response for at most `limit`.
pub(crate) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, Status> {
    match tokio::time::timeout(limit, call).await {
        Ok(response) => response.map(tonic::Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded(format!("no response within {limit:?}"))),
    }
}

/// Returns whether the request certainly did not reach the peer's Raft, so that a retry elsewhere cannot apply it
/// twice.
pub(crate) fn was_never_sent(status: &Status) -> bool {
    // The peer authenticates the sender before it passes a request to Raft.
    if matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated) {
        return true;
    }
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}
