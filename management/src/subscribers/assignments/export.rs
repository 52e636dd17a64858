//! Sends the assignment log to a collector, each record at least once.
//!
//! One data node sends, from its own files. The revision up to which the collector has the records is replicated, so
//! another node continues after a failover, and an absent collector only delays them.

use super::record::Record;
use super::tail::{Gap, Tail};
use super::writer::blocking;
use super::{ipfix, syslog};
use api::types::config::{CollectorConfig, CollectorTransport};
use api::types::timestamp;
use context::settings::{document, running, version};
use context::{NodeContext, clock};
use failover::time::Offsets;
use model::{Collection, Revision, Tick, UnixMs};
use raft_store::{Command, DocumentBatch, DocumentOp, Expect, State};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tracing::{info, warn};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for a copy of the records that this node lacks.
const GAP_WAIT: Duration = Duration::from_secs(600);
/// Timeout for a TCP connection with its whole batch.
const TCP_TIMEOUT: Duration = Duration::from_secs(30);
/// Datagrams are sent in bursts with a pause after each, so that the collector's socket buffer holds them.
const UDP_BURST: usize = 32;
const UDP_PAUSE: Duration = Duration::from_millis(10);
/// How long to wait for an ICMP error after the last datagram.
const UDP_ERROR_WAIT: Duration = Duration::from_millis(300);

/// The protocol of a collector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Syslog,
    Ipfix,
}

impl Format {
    /// Returns the key of its position in [`Collection::Config`].
    const fn key(self) -> &'static str {
        match self {
            Self::Syslog => "exported-syslog",
            Self::Ipfix => "exported-ipfix",
        }
    }

    fn collector(self, state: &State) -> Option<(SocketAddr, CollectorTransport)> {
        let running = running(state);
        let (collector, port, transport): (&Option<CollectorConfig>, _, _) = match self {
            Self::Syslog => {
                (&running.config.assignment_log.syslog, syslog::PORT, CollectorTransport::Tcp)
            }
            Self::Ipfix => (&running.config.assignment_log.ipfix, 4739, CollectorTransport::Udp),
        };
        let collector = collector.as_ref()?;
        Some((collector.socket(port)?, collector.transport.unwrap_or(transport)))
    }
}

async fn send_tcp(to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
    let mut stream = TcpStream::connect(to).await?;
    stream.write_all(bytes).await?;
    stream.shutdown().await?;
    // Neither protocol has acknowledgements, but a collector closes the connection only when it has read everything.
    stream.read(&mut [0]).await.map(drop)
}

async fn send_udp(to: SocketAddr, messages: &[Vec<u8>]) -> io::Result<()> {
    let socket = crate::outbound::udp_to(to).await?;
    for burst in messages.chunks(UDP_BURST) {
        for message in burst {
            socket.send(message).await?;
        }
        tokio::time::sleep(UDP_PAUSE).await;
    }
    tokio::time::sleep(UDP_ERROR_WAIT).await;
    socket.take_error()?.map_or(Ok(()), Err)
}

struct Exporter {
    context: NodeContext,
    format: Format,
    /// The reader, and the replicated position that it continues from.
    tail: Option<(Tail, Revision)>,
    /// Since when a gap has held up the reader.
    waits_since: Option<Tick>,
}

impl Exporter {
    async fn commit(&self, op: DocumentOp) -> io::Result<()> {
        let command = Command::Documents(DocumentBatch { ops: vec![op], also: Vec::new() });
        self.context.store.propose(command).await.map(drop).map_err(io::Error::other)
    }

    async fn send(
        &self,
        (to, transport): (SocketAddr, CollectorTransport),
        records: &[Record],
        state: &State,
    ) -> io::Result<()> {
        let running = running(state);
        // Records keep the cluster time. Collectors get it corrected by its offset from the nodes' clocks.
        let offsets = Offsets::of(state);
        let corrected = |at: UnixMs| UnixMs(at.0.saturating_add_signed(offsets.at(at)));
        let records: Vec<_> = records
            .iter()
            .map(|record| Record { at: corrected(record.at), ..record.clone() })
            .collect();

        let host = running.config.radius.nas_identifier(state.cluster_id());
        let messages = match self.format {
            Format::Syslog => {
                records.iter().flat_map(|record| syslog::messages(record, &host)).collect()
            }
            Format::Ipfix => ipfix::messages(&records, corrected(self.context.store.now())),
        };
        let bytes = match (transport, self.format) {
            (CollectorTransport::Udp, _) => return send_udp(to, &messages).await,
            (CollectorTransport::Tcp, Format::Ipfix) => messages.concat(),
            (CollectorTransport::Tcp, Format::Syslog) => {
                syslog::stream(&messages, running.config.assignment_log.syslog_framing, to.port())
            }
        };
        tokio::time::timeout(TCP_TIMEOUT, send_tcp(to, &bytes)).await?
    }

    /// Returns whether to continue after a gap, or to wait for a copy of another node's records.
    fn may_pass(&mut self, gap: Gap, state: &State) -> bool {
        // The first file begins with a gap. It hides nothing unless a session has ended.
        if state.past_sessions(None).next().is_none() {
            return true;
        }
        let now = clock::now();
        let waits_since = *self.waits_since.get_or_insert(now);
        let is_over = now.since(waits_since) >= GAP_WAIT;
        if is_over {
            warn!(
                event = "TANDEM-COLLECTOR-GAP",
                format = ?self.format,
                from = (gap.from.0 > 0).then(|| timestamp(gap.from)),
                until = timestamp(gap.until),
                "no reachable node has the assignment records of this time; the export continues without them"
            );
        }
        is_over
    }

    /// Sends a batch if there is one. Returns whether it did.
    async fn step(&mut self) -> io::Result<bool> {
        let state = self.context.store.state();
        let key = self.format.key();
        let stored: Option<Revision> =
            state.document(Collection::Config, key).and_then(document::read);
        let tail = self.tail.take();
        let collector = self.format.collector(&state);
        // Only one data node exports.
        if !self.context.is_first_owner(&state) {
            return Ok(false);
        }

        let (collector, position) = match (collector, stored) {
            (None, None) => return Ok(false),
            // The collector has been removed from the configuration.
            (None, Some(_)) => {
                self.commit(document::delete(Collection::Config, key, Expect::Any)).await?;
                return Ok(false);
            }
            // A new collector gets the records since the commit that added it.
            (Some(_), None) => {
                let op = document::put(Collection::Config, key, &version(&state), Expect::Absent);
                self.commit(op).await?;
                return Ok(false);
            }
            (Some(collector), Some(position)) => (collector, position),
        };

        // A reader that is behind the replicated position is replaced: another node has exported meanwhile.
        let (mut tail, mut from) = match tail {
            Some((tail, from)) if from >= position => (tail, from),
            Some(_) | None => (Tail::new(super::directory(&self.context), position), position),
        };
        let gap;
        (gap, tail) = blocking(move || tail.read().map(|gap| (gap, tail))).await?;
        match gap {
            Some(gap) if self.may_pass(gap, &state) => tail.pass(gap),
            Some(_) => {}
            None => self.waits_since = None,
        }

        // Records that cannot be sent stay in the reader for the next step.
        let mut result = Ok(false);
        if !tail.ready.is_empty() {
            result = self.send(collector, &tail.ready, &state).await.map(|()| true);
            if result.is_ok() {
                tail.ready.clear();
                // If this fails, the next batch's position covers these records.
                let _ = self
                    .commit(document::put(Collection::Config, key, &tail.revision, Expect::Present))
                    .await;
                from = tail.revision;
            }
        }
        self.tail = Some((tail, from));
        result
    }
}

/// Exports until the store stops.
pub(super) async fn run(context: NodeContext, format: Format) {
    let status = context.store.status();
    let mut exporter = Exporter { context, format, tail: None, waits_since: None };
    // An outage of the collector is logged only at its start and at its end.
    let mut is_down = false;
    while status.has_changed().is_ok() {
        match exporter.step().await {
            Ok(true) if is_down => {
                is_down = false;
                info!(
                    event = "TANDEM-COLLECTOR-UP",
                    ?format,
                    "the collector receives assignment records again"
                );
            }
            Err(error) if !is_down => {
                is_down = true;
                warn!(event = "TANDEM-COLLECTOR-DOWN", ?format, %error, "cannot send assignment records; they wait on the disk");
            }
            Ok(_) | Err(_) => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
