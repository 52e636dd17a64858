//! Server side of the Raft transport: authenticates the peer, then dispatches to Raft or the store.

use super::snapshot::{probe, receive};
use super::{
    KEY_CLUSTER, KEY_FROM, KEY_REMOVED, KEY_REVERTED, KEY_VERSION, MESSAGE_BYTES_MAX,
    PROTOCOL_VERSION, PROTOCOL_VERSION_MIN,
};
use crate::identity::peer_node_id;
use crate::metrics::{Counters, add};
use crate::raft::wire::proto::raft_server::{Raft as RaftApi, RaftServer};
use crate::raft::wire::{WireError, append_reply, need_vote, proto};
use crate::raft::{Snapshot, TypeConfig, Vote};
use crate::store::Inner;
use futures::stream::{BoxStream, StreamExt as _};
use model::{ClusterId, NodeId, UnixMs};
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest};
use platform::Listener;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;
use tonic::metadata::MetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

/// Capacity of the cache of parsed certificate names. No cluster has more nodes.
const NAMES_CACHED_MAX: usize = 64;
/// Timeout for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;

type Names = Arc<Mutex<BTreeMap<Vec<u8>, Option<(ClusterId, NodeId)>>>>;

/// The authenticated sender of a request.
#[derive(Clone, Copy, Debug)]
struct Sender(NodeId);

/// Interceptor that accepts only nodes of this cluster.
#[derive(Clone)]
struct PeerAuth {
    cluster: ClusterId,
    names: Names,
    counters: Arc<Counters>,
}

impl PeerAuth {
    /// Returns the cluster and node that a certificate names.
    fn name(&self, cert: &[u8]) -> Option<(ClusterId, NodeId)> {
        let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(name) = names.get(cert) {
            return name.clone();
        }
        if names.len() >= NAMES_CACHED_MAX {
            names.clear();
        }
        let name = peer_node_id(cert);
        names.insert(cert.to_vec(), name.clone());
        name
    }

    /// Returns the sender if its certificate and metadata agree, and its cluster and protocol version are accepted.
    fn check(&self, request: &Request<()>) -> Result<NodeId, Status> {
        let certs = request.peer_certs();
        let cert = certs.as_ref().and_then(|c| c.first());
        let cert = cert.ok_or_else(|| Status::unauthenticated("no certificate"))?;
        let (cluster, node) = self
            .name(cert)
            .ok_or_else(|| Status::unauthenticated("the certificate names no node"))?;

        if cluster != self.cluster || metadata_text(request, KEY_CLUSTER) != self.cluster.0 {
            let text = format!("this is cluster {}, the peer belongs to {cluster}", self.cluster);
            return Err(Status::permission_denied(text));
        }
        let claimed_node = metadata_text(request, KEY_FROM);
        if claimed_node != node.to_string() {
            let text = format!("{node:?} claims to be node {claimed_node:?}");
            return Err(Status::permission_denied(text));
        }
        let version: u32 = metadata_text(request, KEY_VERSION).parse().unwrap_or(0);
        if version < PROTOCOL_VERSION_MIN {
            return Err(Status::failed_precondition(format!(
                "protocol version {version}; this node supports {PROTOCOL_VERSION_MIN} to {PROTOCOL_VERSION}"
            )));
        }
        Ok(node)
    }
}

/// Returns the value of a metadata key, or an empty string if the value is missing or not ASCII.
fn metadata_text<'a>(request: &'a Request<()>, key: &'static str) -> &'a str {
    request.metadata().get(key).and_then(|value| value.to_str().ok()).unwrap_or("")
}

impl Interceptor for PeerAuth {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        match self.check(&request) {
            Ok(node) => {
                request.extensions_mut().insert(Sender(node));
                Ok(request)
            }
            Err(status) => {
                add(&self.counters.peers_refused, 1);
                tracing::warn!(reason = status.message(), "refused a peer");
                Err(status)
            }
        }
    }
}

/// Serves until the store stops.
pub(crate) async fn serve(inner: Arc<Inner>, listener: Box<dyn Listener>) -> Result<(), String> {
    let auth = PeerAuth {
        cluster: inner.cluster.clone(),
        names: Names::default(),
        counters: Arc::clone(&inner.counters),
    };
    let timeouts = inner.peers.timeouts();
    let stop = inner.stop.clone();
    let incoming = super::listener::incoming(listener, inner.peers.additional.subscribe());
    let tls = inner.identity.tonic_server().timeout(HANDSHAKE_TIMEOUT);
    let service = RaftServer::new(Service { inner, receiving: tokio::sync::Mutex::new(()) })
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    Server::builder()
        .tls_config(tls)
        .map_err(|e| e.to_string())?
        .http2_keepalive_interval(Some(timeouts.keepalive_interval))
        .http2_keepalive_timeout(Some(timeouts.keepalive_timeout))
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .add_service(InterceptedService::new(service, auth))
        .serve_with_incoming_shutdown(incoming, stop.cancelled_owned())
        .await
        .map_err(|e| e.to_string())
}

struct Service {
    inner: Arc<Inner>,
    /// Allows only one incoming snapshot at a time.
    receiving: tokio::sync::Mutex<()>,
}

fn sender<T>(request: &Request<T>) -> Result<NodeId, Status> {
    let sender = request.extensions().get::<Sender>();
    sender.map(|s| s.0).ok_or_else(|| Status::unauthenticated("unknown sender"))
}

#[expect(clippy::needless_pass_by_value, reason = "passed to map_err")]
fn invalid(e: WireError) -> Status {
    Status::invalid_argument(e.to_string())
}

fn stopped(e: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("raft has stopped: {e}"))
}

/// Returns an error that the sender recognises by the metadata `key`.
fn refusal(key: &'static str, message: String) -> Status {
    let mut status = Status::permission_denied(message);
    status.metadata_mut().insert(key, MetadataValue::from_static("1"));
    status
}

/// Checks that the vote in a request belongs to its sender.
fn check_vote_sender(vote: &Vote, from: NodeId) -> Result<(), Status> {
    if vote.leader_id.voted_for == from.0 {
        Ok(())
    } else {
        let text = format!("node {from} sends the vote of node {}", vote.leader_id.voted_for);
        Err(Status::permission_denied(text))
    }
}

fn append_request(
    request: proto::AppendRequest,
    from: NodeId,
    inner: &Inner,
) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
    let request = AppendEntriesRequest::try_from(request).map_err(invalid)?;
    check_vote_sender(&request.vote, from)?;
    inner.published.admit(&request).map_err(Status::failed_precondition)?;
    Ok(request)
}

impl Service {
    /// Returns the sender of a Raft message, and rejects removed members.
    ///
    /// A removed node that restarts from its old disk does not know that it was removed. Several such nodes can even
    /// elect a leader, whose entries must not reach this log. The refusal makes the node stop. Its first vote
    /// request or heartbeat is refused, long before it could serve subscribers.
    fn peer<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        let from = sender(request)?;
        if !self.inner.is_removed(from) {
            return Ok(from);
        }
        Err(refusal(KEY_REMOVED, format!("node {from} was removed from the cluster")))
    }

    fn vote_request(
        &self,
        request: Request<proto::VoteRequest>,
    ) -> Result<VoteRequest<TypeConfig>, Status> {
        let from = self.peer(&request)?;
        let own = self.inner.raft().metrics().borrow_watched().vote;
        let request = request.into_inner().into_request(own).map_err(invalid)?;
        check_vote_sender(&request.vote, from)?;
        // A candidate whose disk was reverted must not lead before it has its lost entries again.
        if self.inner.published.acknowledged.is_reverted(from, request.last_log_id) {
            return Err(refusal(KEY_REVERTED, format!("node {from} has lost entries")));
        }
        Ok(request)
    }

    /// Returns the sender if it is a current member. A removed node still has a valid certificate.
    fn member<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        let from = sender(request)?;
        if self.inner.is_member(from) {
            Ok(from)
        } else {
            Err(Status::permission_denied(format!("node {from} is not a member")))
        }
    }
}

#[tonic::async_trait]
impl RaftApi for Service {
    type AppendStream = BoxStream<'static, Result<proto::AppendReply, Status>>;

    async fn vote(
        &self,
        request: Request<proto::VoteRequest>,
    ) -> Result<Response<proto::VoteReply>, Status> {
        let request = self.vote_request(request)?;
        let reply = self.inner.raft().vote(request).await.map_err(stopped)?;
        Ok(Response::new(reply.into()))
    }

    async fn pre_vote(
        &self,
        request: Request<proto::VoteRequest>,
    ) -> Result<Response<proto::VoteReply>, Status> {
        let request = self.vote_request(request)?;
        let reply = self.inner.raft().pre_vote(request).await.map_err(stopped)?;
        Ok(Response::new(reply.into()))
    }

    async fn heartbeat(
        &self,
        request: Request<proto::AppendRequest>,
    ) -> Result<Response<proto::AppendReply>, Status> {
        let from = self.peer(&request)?;
        let mut request = request.into_inner();
        // Raft may wait for the disk before it replies, and the leader's time would be late by that much.
        let received = Instant::now();
        let time_ms = request.time_ms;
        let acknowledged = std::mem::take(&mut request.acknowledged);
        let request = append_request(request, from, &self.inner)?;
        let reply = self.inner.raft().append_entries(request).await.map_err(stopped)?;

        // A heartbeat from the leader of an earlier term says nothing about the cluster as it is now.
        let is_stale_leader = matches!(reply, Err(AppendError::HigherVote(_)));
        if !is_stale_leader {
            self.inner.record_leader_heartbeat();
            let indexes = acknowledged.iter().map(|member| (member.node, member.index));
            self.inner.published.acknowledged.record(indexes);
            // The leader sends 0 while it does not know the cluster time.
            if time_ms > 0 {
                self.inner.published.clock.follow(UnixMs(time_ms), received);
            }
        }
        Ok(Response::new(append_reply(reply)))
    }

    async fn append(
        &self,
        request: Request<Streaming<proto::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let from = self.peer(&request)?;
        let input = request.into_inner().scan(Arc::clone(&self.inner), move |inner, item| {
            let checked = item.and_then(|r| append_request(r, from, inner));
            if let Err(status) = &checked {
                tracing::debug!(peer = %from, reason = status.message(), "append stream ends");
            }
            std::future::ready(checked.ok())
        });
        let replies = self.inner.raft().stream_append(input);
        let replies = replies.map(|r| r.map(append_reply).map_err(stopped));
        // On shutdown, do not wait for outstanding responses.
        let replies = replies.take_until(self.inner.stop.clone().cancelled_owned());
        Ok(Response::new(replies.boxed()))
    }

    async fn probe_snapshot(
        &self,
        request: Request<proto::SnapshotProbe>,
    ) -> Result<Response<proto::SnapshotProbeReply>, Status> {
        self.peer(&request)?;
        let have = probe(&self.inner.snapshots, request.get_ref())?;
        Ok(Response::new(proto::SnapshotProbeReply { have }))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<proto::SnapshotFrame>>,
    ) -> Result<Response<proto::SnapshotReply>, Status> {
        let from = self.peer(&request)?;
        let _guard = self
            .receiving
            .try_lock()
            .map_err(|_| Status::resource_exhausted("another snapshot transfer is in progress"))?;
        let received = receive(&self.inner.snapshots, request.into_inner(), |vote| {
            check_vote_sender(vote, from)
        })
        .await?;
        tracing::info!(peer = %from, last = ?received.meta.last_log_id, "snapshot received");
        let snapshot = Snapshot { meta: received.meta, snapshot: received.handle };
        let reply = self
            .inner
            .raft()
            .install_full_snapshot(received.vote, snapshot)
            .await
            .map_err(stopped)?;
        Ok(Response::new(proto::SnapshotReply { vote: Some(reply.vote.into()) }))
    }

    async fn transfer_leader(
        &self,
        request: Request<proto::TransferRequest>,
    ) -> Result<Response<proto::TransferReply>, Status> {
        let from = self.peer(&request)?;
        let request = request.into_inner();
        let vote = need_vote(request.from_leader).map_err(invalid)?;
        check_vote_sender(&vote, from)?;
        let request = TransferLeaderRequest::new(vote, request.to, request.last.map(Into::into));
        let reply = self.inner.raft().handle_transfer_leader(request).await.map_err(stopped)?;
        let refused = reply.err().map_or_default(|e| e.to_string());
        Ok(Response::new(proto::TransferReply { refused }))
    }

    async fn propose(
        &self,
        request: Request<proto::ProposeRequest>,
    ) -> Result<Response<proto::ProposeReply>, Status> {
        self.member(&request)?;
        Ok(Response::new(self.inner.serve_proposals(request.into_inner()).await))
    }

    async fn read_index(
        &self,
        request: Request<proto::ReadIndexRequest>,
    ) -> Result<Response<proto::ReadIndexReply>, Status> {
        self.member(&request)?;
        Ok(Response::new(self.inner.serve_read_index().await))
    }

    async fn admin(
        &self,
        request: Request<proto::AdminRequest>,
    ) -> Result<Response<proto::AdminReply>, Status> {
        self.member(&request)?;
        Ok(Response::new(self.inner.serve_admin(request.into_inner()).await.into()))
    }

    async fn level(
        &self,
        request: Request<proto::LevelRequest>,
    ) -> Result<Response<proto::LevelReply>, Status> {
        self.member(&request)?;
        Ok(Response::new(proto::LevelReply { level: crate::store::level::supported() }))
    }

    async fn time(
        &self,
        request: Request<proto::TimeRequest>,
    ) -> Result<Response<proto::TimeReply>, Status> {
        self.member(&request)?;
        Ok(Response::new(self.inner.serve_time()))
    }

    async fn call(
        &self,
        request: Request<proto::CallRequest>,
    ) -> Result<Response<proto::CallReply>, Status> {
        let from = sender(&request)?;
        // A member that a forced recovery has left out may only ask to rejoin, whatever kind its request names.
        let is_lost = self.inner.is_lost_member(from);
        if !is_lost {
            self.member(&request)?;
        }
        let request = request.into_inner();
        let kind = if is_lost { super::FROM_LOST_MEMBER.to_owned() } else { request.kind };
        Ok(Response::new(self.inner.serve_call(from, kind, request.payload).await))
    }
}
