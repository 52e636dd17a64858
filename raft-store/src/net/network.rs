//! Client side of the Raft transport: implements openraft's network traits.
//!
//! A *lane* is a traffic class with its own connection, so that votes and heartbeats never queue behind entries or
//! snapshots. A peer may be reachable over several network *paths*, of which one is selected at a time.

use super::KEY_REMOVED;
use super::peers::{Client, Lane, Peers, within};
use super::snapshot::send;
use crate::metrics::Counters;
use crate::raft::machine::Published;
use crate::raft::snapshot::SnapshotHandle;
use crate::raft::wire::{AppendResult, WireError, append_result, proto};
use crate::raft::{Snapshot, TypeConfig, Vote};
use crate::store::Clock;
use futures::stream::{BoxStream, Stream, StreamExt as _};
use model::NodeId;
use openraft::base::BoxFuture;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

/// Maximum append requests in flight to one peer.
const APPENDS_IN_FLIGHT_MAX: usize = 32;

type RpcError = RPCError<TypeConfig>;
type AppendItem = Result<AppendResult, RpcError>;

/// Creates the per-peer clients for openraft.
pub(crate) struct Factory {
    pub(crate) peers: Arc<Peers>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) published: Arc<Published>,
    pub(crate) clock: Clock,
}

impl Factory {
    fn network(&self, target: u64, node: &BasicNode, lane: Lane) -> PeerNetwork {
        PeerNetwork {
            peers: Arc::clone(&self.peers),
            counters: Arc::clone(&self.counters),
            published: Arc::clone(&self.published),
            clock: Arc::clone(&self.clock),
            target,
            addr: node.addr.clone(),
            lane,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Factory {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> PeerNetwork {
        self.network(target, node, Lane::Append)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &BasicNode) -> PeerNetwork {
        self.network(target, node, Lane::Control)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &BasicNode) -> PeerNetwork {
        self.network(target, node, Lane::Bulk)
    }
}

/// Client for one peer on one lane.
pub(crate) struct PeerNetwork {
    peers: Arc<Peers>,
    counters: Arc<Counters>,
    published: Arc<Published>,
    clock: Clock,
    target: u64,
    addr: String,
    lane: Lane,
}

fn unreachable(status: &Status) -> RpcError {
    RPCError::Unreachable(Unreachable::new(status))
}

fn path_changed() -> RpcError {
    unreachable(&Status::unavailable("another path to the peer was selected"))
}

fn malformed(e: &WireError) -> RpcError {
    RPCError::Unreachable(Unreachable::new(e))
}

impl PeerNetwork {
    fn client(&self, lane: Lane) -> Result<Client, RpcError> {
        self.peers.client(self.target, &self.addr, lane).map_err(|s| unreachable(&s))
    }

    /// Converts an error response. If the peer reports that this node was removed, which it knows from the Raft log,
    /// stops the store.
    fn refused(&self, status: &Status) -> RpcError {
        if status.metadata().contains_key(KEY_REMOVED) {
            self.published.fatal.report_removal(NodeId(self.target));
        }
        unreachable(status)
    }

    fn vote_response(&self, reply: proto::VoteReply) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let response = VoteResponse::try_from(reply).map_err(|e| malformed(&e))?;
        // A voter whose disk was reverted could elect a candidate that lacks committed entries.
        if response.vote_granted
            && !self.published.counts_vote(NodeId(self.target), response.last_log_id)
        {
            return Err(unreachable(&Status::data_loss("the voter has lost entries")));
        }
        Ok(response)
    }
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = SnapshotHandle;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> AppendItem {
        let mut client = self.client(self.lane)?;
        let mut request = proto::AppendRequest::from(rpc);
        request.time_ms = self.published.time_ms(&self.clock);
        let indexes = self.published.acknowledged.indexes().into_iter();
        request.acknowledged =
            indexes.map(|(node, index)| proto::Acknowledged { node, index }).collect();
        let call = client.heartbeat(request);
        let reply = within(option.hard_ttl(), call).await;
        self.peers.record_heartbeat(self.target, reply.as_ref().err());
        let reply = reply.map_err(|s| self.refused(&s))?;
        append_result(reply).map_err(|e| malformed(&e))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendItem>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        // An append on the control lane is a heartbeat, which is a single call; see `append_entries`.
        if self.lane == Lane::Control {
            return openraft::network::stream_append_sequential(self, input, option);
        }
        Box::pin(async move {
            let mut input = input;
            // Wait for the first request before connecting: openraft implements its backoff by delaying only that
            // request.
            let Some(first) = input.next().await else {
                return Ok(futures::stream::empty().boxed());
            };

            let superseded = self.peers.superseded(self.target, &self.addr);
            let superseded = superseded.map_err(|s| unreachable(&s))?;
            let mut client = self.client(Lane::Append)?;
            let timeouts = self.peers.timeouts();
            let (requests, outgoing) = mpsc::channel(APPENDS_IN_FLIGHT_MAX);
            let sent = Instant::now();
            // Cannot fail: the channel is empty.
            drop(requests.try_send(first.into()));
            // The call may have to connect first, so its timeout covers both the connection and an append.
            let call = client.append(ReceiverStream::new(outgoing));
            let replies = tokio::select! {
                replies = within(timeouts.connect + timeouts.append_timeout, call) => {
                    replies.map_err(|s| unreachable(&s))?
                }
                () = superseded.cancelled() => return Err(path_changed()),
            };

            let pipeline = Pipeline {
                input: Some(input),
                requests: Some(requests),
                replies,
                in_flight: VecDeque::from([sent]),
                reply_timeout: timeouts.append_timeout,
                superseded,
            };
            let stream = futures::stream::unfold(Some(pipeline), |pipeline| async move {
                let mut pipeline = pipeline?;
                let item = pipeline.next().await?;
                // A transport error, a conflict or a higher vote is the last item of the stream, because the requests
                // behind it assume that this one was appended.
                let was_appended = matches!(item, Ok(Ok(_)));
                let remaining = if was_appended { Some(pipeline) } else { None };
                Some((item, remaining))
            });
            Ok(stream.boxed())
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let mut client = self.client(Lane::Control)?;
        let call = client.vote(proto::VoteRequest::from(rpc));
        let reply = within(option.hard_ttl(), call).await.map_err(|s| self.refused(&s))?;
        self.vote_response(reply)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let mut client = self.client(Lane::Control)?;
        let call = client.pre_vote(proto::VoteRequest::from(rpc));
        let reply = within(option.hard_ttl(), call).await.map_err(|s| self.refused(&s))?;
        self.vote_response(reply)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let client = self.client(Lane::Bulk)?;
        let transfer = send(client, vote, &snapshot, &self.counters);
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            done = transfer => {
                let vote = done.map_err(|s| StreamingError::Unreachable(Unreachable::new(&s)))?;
                Ok(SnapshotResponse::new(vote))
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let mut client = self.client(Lane::Control)?;
        let request = proto::TransferRequest {
            from_leader: Some((*req.from_leader()).into()),
            to: *req.to_node_id(),
            last: req.last_log_id().map(|id| (*id).into()),
        };
        let call = client.transfer_leader(request);
        let reply = within(option.hard_ttl(), call).await.map_err(|s| unreachable(&s))?;
        Ok(if reply.refused.is_empty() {
            Ok(())
        } else {
            // openraft only logs this error and it cannot carry the peer's reason, so log the reason here.
            tracing::warn!(peer = self.target, reason = reply.refused, "leader transfer refused");
            let expected = req.last_log_id().copied();
            Err(TransferLeaderError::LogNotFlushed { expected, actual: None })
        })
    }
}

/// Pipelined append requests and their in-order responses.
///
/// openraft's request stream is polled here rather than by the HTTP client. It holds a lock for its whole lifetime, so
/// it must be dropped together with the response stream.
struct Pipeline<S> {
    /// `None` once openraft has no further requests.
    input: Option<S>,
    /// Dropped together with `input`, which ends the request stream to the peer.
    requests: Option<mpsc::Sender<proto::AppendRequest>>,
    replies: Streaming<proto::AppendReply>,
    /// Send times of the requests that await a response.
    in_flight: VecDeque<Instant>,
    reply_timeout: Duration,
    /// Ends the stream when another path is selected. Otherwise it would stay on the old path until that path fails.
    superseded: CancellationToken,
}

impl<S> Pipeline<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    /// Sends requests until the next response arrives. Returns `None` once the input and the responses have ended.
    async fn next(&mut self) -> Option<AppendItem> {
        loop {
            // Responses come in order, so the oldest request is the first to time out. An idle stream has no timeout.
            let due = self.in_flight.front().map(|sent| *sent + self.reply_timeout);
            let overdue = async {
                match due {
                    Some(due) => tokio::time::sleep_until(due).await,
                    None => std::future::pending().await,
                }
            };
            // At the limit no further request is taken, so that entries for a slow peer do not pile up in memory.
            let has_capacity = self.in_flight.len() < APPENDS_IN_FLIGHT_MAX;
            let request = async {
                match self.input.as_mut() {
                    Some(input) if has_capacity => input.next().await,
                    Some(_) | None => std::future::pending().await,
                }
            };

            // The order matters: a response that has arrived wins over its timeout.
            tokio::select! {
                biased;
                () = self.superseded.cancelled() => return Some(Err(path_changed())),
                reply = self.replies.message() => {
                    self.in_flight.pop_front();
                    return self.map_reply(reply);
                }
                request = request => match request {
                    Some(request) => {
                        // Cannot be full: the capacity equals the in-flight limit.
                        if let Some(requests) = &self.requests {
                            drop(requests.try_send(request.into()));
                        }
                        self.in_flight.push_back(Instant::now());
                    }
                    None => {
                        // Keep reading the remaining responses; the server then ends the stream.
                        self.input = None;
                        self.requests = None;
                    }
                },
                () = overdue => {
                    let text = format!("no response to an append within {:?}", self.reply_timeout);
                    return Some(Err(unreachable(&Status::deadline_exceeded(text))));
                }
            }
        }
    }

    fn map_reply(&self, reply: Result<Option<proto::AppendReply>, Status>) -> Option<AppendItem> {
        match reply {
            Ok(Some(reply)) => Some(append_result(reply).map_err(|e| malformed(&e))),
            Ok(None) if self.input.is_none() => None,
            Ok(None) => Some(Err(unreachable(&Status::unavailable("the peer ended the stream")))),
            Err(status) => Some(Err(unreachable(&status))),
        }
    }
}
