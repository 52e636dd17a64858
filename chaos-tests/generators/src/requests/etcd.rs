//! Requests to etcd, the baseline for replicated writes.

use super::{Caller, Tally, Turn, run};
use anyhow::Result;
use std::time::Duration;
use tokio::task::JoinHandle;
use tonic::Request;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic_prost::ProstCodec;

/// Request timeout; the same as Tandem's.
const CALL_WITHIN: Duration = Duration::from_secs(5);

/// Starts a turn with one writer on each connection.
#[must_use]
pub fn put(channels: Vec<Channel>, turn: Turn) -> JoinHandle<Result<Tally>> {
    let putters = channels.into_iter().enumerate().map(|(i, channel)| Putter::new(channel, i));
    let putters = putters.collect();
    tokio::spawn(async move { Ok(run(putters, turn).await?.1) })
}

/// Returns whether the member at the other end is the leader.
///
/// # Errors
/// Fails if the member does not respond.
pub async fn is_leader(channel: &Channel) -> Result<bool> {
    let path = "/etcdserverpb.Maintenance/Status";
    let status: StatusResponse = unary(channel, path, StatusRequest {}).await?;
    let me = status.header.map_or(0, |header| header.member_id);
    Ok(me != 0 && me == status.leader)
}

/// Writes one key repeatedly, as the Tandem benchmark writes one session.
struct Putter {
    channel: Channel,
    key: Vec<u8>,
    next: u64,
}

impl Putter {
    /// Writes the key of caller `i`.
    fn new(channel: Channel, i: usize) -> Self {
        Self { channel, key: format!("/sessions/{i}/rate").into_bytes(), next: 0 }
    }
}

impl Caller for Putter {
    async fn call(&mut self) -> Result<()> {
        self.next += 1;
        // Same body as Tandem's request; etcd just writes no audit record.
        let value = format!("{{\"rate_down\":{},\"rate_up\":{}}}", self.next, self.next);
        let request = PutRequest { key: self.key.clone(), value: value.into_bytes() };
        let PutResponse {} = unary(&self.channel, "/etcdserverpb.KV/Put", request).await?;
        Ok(())
    }
}

/// `etcdserverpb.PutRequest`, as far as it is used.
#[derive(Clone, PartialEq, prost::Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// `etcdserverpb.PutResponse`; no field is needed.
#[derive(Clone, PartialEq, prost::Message)]
struct PutResponse {}

#[derive(Clone, PartialEq, prost::Message)]
struct StatusRequest {}

/// `etcdserverpb.StatusResponse`.
#[derive(Clone, PartialEq, prost::Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

/// `etcdserverpb.ResponseHeader`.
#[derive(Clone, PartialEq, prost::Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}

async fn unary<A, B>(channel: &Channel, path: &'static str, message: A) -> Result<B>
where
    A: prost::Message + 'static,
    B: prost::Message + Default + 'static,
{
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready().await?;
    let path = PathAndQuery::from_static(path);
    let call = grpc.unary(Request::new(message), path, ProstCodec::<A, B>::default());
    Ok(tokio::time::timeout(CALL_WITHIN, call).await??.into_inner())
}
