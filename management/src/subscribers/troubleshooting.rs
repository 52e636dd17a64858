//! Collects a subscriber's login trace or packet capture from all data nodes, so that it continues across a failover.

mod pcapng;

use api::ApiError;
use api::types::trace::{CaptureRequest, TraceEvent, TraceRequest};
use context::peer::{PeerRequest, request};
use context::{NodeContext, clock};
use futures::future::join_all;
use futures::{Stream, StreamExt as _, stream};
use model::{NodeId, NodeRole, Tick};
use std::time::Duration;

/// Time between the starts of two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout of a poll. It is well below the time after which the other nodes give up.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// A data node, and whether its last poll succeeded.
struct Source {
    id: NodeId,
    name: String,
    is_up: bool,
}

/// Polls the data nodes until a deadline.
struct Poller {
    context: NodeContext,
    sources: Vec<Source>,
    next_at: Tick,
    ends_at: Tick,
    is_done: bool,
}

impl Poller {
    fn new(context: NodeContext, seconds: u32) -> Self {
        let state = context.store.state();
        let data = state.nodes().filter(|node| node.role == NodeRole::Data);
        let sources =
            data.map(|node| Source { id: node.id, name: node.name.clone(), is_up: true }).collect();
        let now = clock::now();
        Self {
            context,
            sources,
            next_at: now,
            ends_at: now + Duration::from_secs(seconds.into()),
            is_done: false,
        }
    }

    /// Waits for the next round and polls each node. `request` is told whether the round is the last. Errors are
    /// returned only for nodes that had responded before.
    async fn round<R: PeerRequest>(
        &mut self,
        request: impl FnOnce(bool) -> R,
    ) -> Vec<(usize, Result<R::Response, String>)> {
        clock::until(Some(self.next_at)).await;
        self.next_at = clock::now() + POLL_INTERVAL;
        self.is_done = clock::now() >= self.ends_at;
        let request = request(self.is_done);
        let polls =
            self.sources.iter().map(|node| self.context.request(node.id, &request, POLL_TIMEOUT));
        let responses = join_all(polls).await;
        let mut results = Vec::new();
        for (index, (source, response)) in self.sources.iter_mut().zip(responses).enumerate() {
            let was_up = source.is_up;
            source.is_up = response.is_ok();
            if was_up || source.is_up {
                results
                    .push((index, response.map_err(|error| format!("{}: {error}", source.name))));
            }
        }
        results
    }

    /// Makes the first round, which fails if no node takes part.
    async fn start<R: PeerRequest>(&mut self, request: R) -> Result<Vec<String>, ApiError> {
        let results = self.round(|_| request).await;
        let errors: Vec<String> =
            results.into_iter().filter_map(|(_, result)| result.err()).collect();
        if errors.len() == self.sources.len() {
            return Err(ApiError::conflict(format!(
                "no data node can take part: {}",
                errors.join("; ")
            )));
        }
        self.is_done = false;
        Ok(errors)
    }

    /// Makes the next round the last.
    fn stop(&mut self) {
        self.ends_at = Tick::ZERO;
    }
}

fn remark(message: String) -> TraceEvent {
    TraceEvent {
        at_ms: clock::wall().0,
        node: String::new(),
        direction: None,
        protocol: "trace".to_owned(),
        peer: String::new(),
        message,
    }
}

fn missing(error: &str) -> String {
    format!("nothing is recorded on {error}")
}

/// Starts a login trace. It ends at its limits, or soon after the stream is dropped.
///
/// # Errors
/// No data node can run it.
pub async fn trace(
    context: NodeContext,
    TraceRequest { name, seconds }: TraceRequest,
) -> Result<impl Stream<Item = TraceEvent>, ApiError> {
    let request = request::Trace { id: rand::random(), name, is_last: false };
    let mut poller = Poller::new(context, seconds);
    let errors = poller.start(request.clone()).await?;
    let started = format!("tracing {:?} for {seconds} s", request.name);
    let first = [started].into_iter().chain(errors.iter().map(|error| missing(error)));
    let first: Vec<_> = first.map(remark).collect();

    let rounds = stream::unfold((poller, request, 0), async |(mut poller, request, count)| {
        if poller.is_done {
            return None;
        }
        let mut events = Vec::new();
        for (index, result) in
            poller.round(|is_last| request::Trace { is_last, ..request.clone() }).await
        {
            let node = || poller.sources[index].name.clone();
            let new = result.unwrap_or_else(|error| vec![remark(missing(&error))]);
            events.extend(new.into_iter().map(|event| TraceEvent { node: node(), ..event }));
        }
        events.sort_by_key(|event| event.at_ms);
        let count = count + events.len();
        if count >= TraceRequest::EVENTS_MAX {
            poller.stop();
        }
        if poller.is_done {
            events.push(remark(format!("ended after {count} events")));
        }
        Some((stream::iter(events), (poller, request, count)))
    });
    Ok(stream::iter(first).chain(rounds.flatten()))
}

/// A capture in progress.
struct Capture {
    poller: Poller,
    request: request::Capture,
    bytes_left: usize,
    /// For each node, the frames that were missed, and why it was not polled for a while.
    gaps: Vec<(u64, String)>,
}

impl Capture {
    /// Returns the blocks of the next round.
    async fn next(&mut self) -> Vec<u8> {
        let mut packets = Vec::new();
        let request = |is_last| request::Capture { is_last, ..self.request.clone() };
        for (index, result) in self.poller.round(request).await {
            match result {
                Ok(new) => {
                    self.gaps[index].0 += new.missed;
                    packets.extend(new.packets.into_iter().map(|packet| (index, packet)));
                }
                Err(error) => self.gaps[index].1 = missing(&error),
            }
        }

        let mut blocks = Vec::new();
        packets.sort_by_key(|(_, packet)| packet.at_us);
        for (index, packet) in packets {
            let block = pcapng::packet(index, &packet);
            if block.len() > self.bytes_left {
                // The capture has reached its size. Not even a smaller packet of the last round may follow.
                self.bytes_left = 0;
                self.poller.stop();
                break;
            }
            self.bytes_left -= block.len();
            blocks.extend(block);
        }

        if self.poller.is_done {
            for (index, (missed, comment)) in self.gaps.iter().enumerate() {
                blocks.extend(pcapng::statistics(index, clock::wall().0 * 1000, *missed, comment));
            }
        }
        blocks
    }
}

/// Starts a packet capture, and returns the parts of a pcapng file with one interface for each data node.
///
/// # Errors
/// No data node can run it.
pub async fn capture(
    context: NodeContext,
    CaptureRequest { name, seconds, megabytes, snap_bytes }: CaptureRequest,
) -> Result<impl Stream<Item = Vec<u8>>, ApiError> {
    let request = request::Capture { id: rand::random(), name, snap_bytes, is_last: false };
    let mut poller = Poller::new(context, seconds);
    let errors = poller.start(request.clone()).await?;
    let comments = [format!("Subscriber {}", request.name)]
        .into_iter()
        .chain(errors.iter().map(|error| missing(error)));
    let mut header = pcapng::section(&comments.collect::<Vec<_>>().join("\n"));
    header.extend(poller.sources.iter().flat_map(|node| pcapng::interface(&node.name, snap_bytes)));
    let gaps = vec![Default::default(); poller.sources.len()];
    let capture = Capture { poller, request, bytes_left: megabytes as usize * 1_000_000, gaps };
    let rounds = stream::unfold(capture, async |mut capture| {
        if capture.poller.is_done { None } else { Some((capture.next().await, capture)) }
    });
    Ok(stream::iter([header]).chain(rounds.filter(|blocks| std::future::ready(!blocks.is_empty()))))
}
