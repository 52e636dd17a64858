//! Sends the assignment log to a collector, each record at least once.
//!
//! One data node sends, from its own files. The revision up to which the collector has the records is replicated, so
//! another node continues after a failover, and an absent collector only delays them.

use super::files::{self, Reader, Segment};
use super::record::{Kind, Line, Record};
use super::writer::blocking;
use super::{ipfix, syslog};
use api::types::config::{CollectorConfig, CollectorTransport};
use gateway::context::NodeContext;
use gateway::settings::{document, running, version};
use model::{Collection, Revision};
use raft_store::{Command, DocumentBatch, DocumentOp, Expect, State};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use tracing::{info, warn};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A batch ends at the first mark after this many records.
const BATCH_RECORDS: usize = 10_000;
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
            Self::Syslog => (&running.config.assignment_log.syslog, 514, CollectorTransport::Tcp),
            Self::Ipfix => (&running.config.assignment_log.ipfix, 4739, CollectorTransport::Udp),
        };
        let collector = collector.as_ref()?;
        Some((collector.socket(port)?, collector.transport.unwrap_or(transport)))
    }
}

/// Reads the records after a revision, across files.
pub(super) struct Tail {
    directory: PathBuf,
    file: Option<(Segment, Reader)>,
    /// The revision of the last mark that has been read.
    pub(super) revision: Revision,
    /// Records before that mark, and records after it.
    pub(super) ready: Vec<Record>,
    unmarked: Vec<Record>,
}

impl Tail {
    pub(super) fn new(directory: PathBuf, revision: Revision) -> Self {
        Self { directory, file: None, revision, ready: Vec::new(), unmarked: Vec::new() }
    }

    /// Reads until a batch is ready or the log ends. Blocks.
    pub(super) fn read(&mut self) -> io::Result<()> {
        while self.ready.len() < BATCH_RECORDS {
            // List first: a file that has a successor is finished.
            let all = files::list(&self.directory)?;
            let next = match &mut self.file {
                None => {
                    all.iter().rfind(|segment| segment.revision <= self.revision).or(all.first())
                }
                Some((segment, reader)) => {
                    while let Some(line) = reader.next_line()? {
                        match line {
                            Line::Record(record)
                                if record.kind != Kind::Hold && record.revision > self.revision =>
                            {
                                self.unmarked.push(record)
                            }
                            Line::Mark(_, revision) => {
                                self.ready.append(&mut self.unmarked);
                                self.revision = self.revision.max(revision);
                                if self.ready.len() >= BATCH_RECORDS {
                                    return Ok(());
                                }
                            }
                            Line::Record(_) | Line::Gap(..) => {}
                        }
                    }
                    all.iter().find(|other| *other > segment)
                }
            };
            let Some(next) = next else { break };
            self.file = Some((next.clone(), next.read()?));
        }
        Ok(())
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
    let any: SocketAddr = if to.is_ipv4() {
        (Ipv4Addr::UNSPECIFIED, 0).into()
    } else {
        (Ipv6Addr::UNSPECIFIED, 0).into()
    };
    let socket = UdpSocket::bind(any).await?;
    socket.connect(to).await?;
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
        let host = running(state).config.radius.nas_identifier(state.cluster_id());
        let messages = match self.format {
            Format::Syslog => {
                records.iter().flat_map(|record| syslog::messages(record, &host)).collect()
            }
            Format::Ipfix => ipfix::messages(records, self.context.store.now()),
        };
        if transport == CollectorTransport::Udp {
            return send_udp(to, &messages).await;
        }
        // Syslog messages are framed by their length. RFC 6587 §3.4.1.
        let frame = |message: &Vec<u8>| {
            if self.format == Format::Syslog {
                format!("{} ", message.len())
            } else {
                String::new()
            }
        };
        let bytes: Vec<u8> = messages
            .iter()
            .flat_map(|message| [frame(message).as_bytes(), message].concat())
            .collect();
        tokio::time::timeout(TCP_TIMEOUT, send_tcp(to, &bytes)).await?
    }

    /// Sends a batch if there is one. Returns whether it did.
    async fn step(&mut self) -> io::Result<bool> {
        let (state, key) = (self.context.store.state(), self.format.key());
        let stored: Option<Revision> =
            state.document(Collection::Config, key).and_then(document::read);
        let tail = self.tail.take();
        let (collector, position) = match (self.format.collector(&state), stored) {
            _ if !self.context.is_first_owner(&state) => return Ok(false),
            (None, None) => return Ok(false),
            (None, Some(_)) => {
                return self
                    .commit(document::delete(Collection::Config, key, Expect::Any))
                    .await
                    .map(|()| false);
            }
            // A new collector gets the records since the commit that added it.
            (Some(_), None) => {
                return self
                    .commit(document::put(
                        Collection::Config,
                        key,
                        &version(&state),
                        Expect::Absent,
                    ))
                    .await
                    .map(|()| false);
            }
            (Some(collector), Some(position)) => (collector, position),
        };
        let tail = tail.filter(|(_, from)| *from >= position);
        let (mut tail, mut from) = tail
            .unwrap_or_else(|| (Tail::new(super::directory(&self.context), position), position));
        tail = blocking(move || tail.read().map(|()| tail)).await?;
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
    let (mut exporter, mut is_down) = (Exporter { context, format, tail: None }, false);
    while status.has_changed().is_ok() {
        match exporter.step().await {
            Ok(true) if std::mem::take(&mut is_down) => info!(
                event = "TANDEM-COLLECTOR-UP",
                ?format,
                "the collector receives assignment records again"
            ),
            Err(error) if !std::mem::replace(&mut is_down, true) => {
                warn!(event = "TANDEM-COLLECTOR-DOWN", ?format, %error, "cannot send assignment records; they wait on the disk");
            }
            Ok(_) | Err(_) => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
