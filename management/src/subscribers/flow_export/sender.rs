//! Encodes and paces the datagrams for one collector in a task of its own, so that samples are read meanwhile.

use super::NAME;
use super::encoder::{Datagram, Encoder};
use super::table::Flows;
use crate::outbound::{udp_from, udp_to};
use api::types::config::FlowCollectorConfig;
use api::types::flow_export::FlowCollectorStatus;
use context::clock;
use model::Tick;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use subscribers::access::EventCounters;
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, watch};

/// Datagrams are sent in bursts with a pause after each, so that the collector's socket buffer holds them.
const BURST: usize = 32;
const PAUSE: Duration = Duration::from_millis(2);
/// Maximum number of exports that wait. Beyond it the reader waits too, and counts the samples that it loses.
const QUEUED_MAX: usize = 4;

/// A sender's counters, and when it last failed.
#[derive(Clone, Default)]
pub(super) struct Progress {
    pub(super) status: FlowCollectorStatus,
    pub(super) failed_at: Option<Tick>,
}

/// The handle of a collector's task. Once it is dropped, the task sends what is queued and ends.
pub(super) struct Sender {
    queue: mpsc::Sender<Arc<Flows>>,
    pub(super) progress: watch::Receiver<Progress>,
}

impl Sender {
    pub(super) fn start(
        name: &str,
        config: FlowCollectorConfig,
        encoder: Encoder,
        counters: Arc<EventCounters>,
    ) -> Self {
        let status = FlowCollectorStatus {
            name: name.to_owned(),
            address: config.socket(),
            ..FlowCollectorStatus::default()
        };
        let (report, progress) = watch::channel(Progress { status, failed_at: None });
        let (queue, exports) = mpsc::channel(QUEUED_MAX);
        tokio::spawn(Task { config, socket: None, counters, report }.run(encoder, exports));
        Self { queue, progress }
    }

    /// Queues the flows of one export.
    pub(super) async fn queue(&self, export: Arc<Flows>) -> io::Result<()> {
        self.queue.send(export).await.map_err(|_| io::Error::other("a collector's task has ended"))
    }

    /// Waits until all that is queued has been sent.
    pub(super) async fn finish(self) -> Progress {
        let Self { queue, mut progress } = self;
        drop(queue);
        while progress.changed().await.is_ok() {}
        progress.borrow().clone()
    }
}

/// Returns a socket that is connected to the collector, from the first source address that this host has.
async fn connect(config: &FlowCollectorConfig) -> io::Result<UdpSocket> {
    let to = config.socket().ok_or(io::ErrorKind::InvalidInput)?;
    if config.source_addresses.is_empty() {
        return udp_to(to).await;
    }
    let mut error = io::Error::other("this node has none of the collector's source_addresses");
    for source in &config.source_addresses {
        // With ip_nonlocal_bind, another node's IPv4 address is refused only by `connect`.
        match udp_from(*source, to).await {
            Ok(socket) => return Ok(socket),
            Err(other) if other.kind() == io::ErrorKind::AddrNotAvailable => {}
            Err(other) => error = other,
        }
    }
    Err(error)
}

struct Task {
    config: FlowCollectorConfig,
    socket: Option<UdpSocket>,
    counters: Arc<EventCounters>,
    report: watch::Sender<Progress>,
}

impl Task {
    /// Sends without waiting for the socket. Returns the ICMP error of an earlier datagram, if there is one.
    async fn send(&mut self, datagram: &[u8]) -> io::Result<Option<io::Error>> {
        let socket = match self.socket.take() {
            Some(socket) => socket,
            None => {
                let socket = connect(&self.config).await?;
                socket.writable().await?;
                socket
            }
        };
        let earlier = socket.take_error()?;
        let sent = socket.try_send(datagram);
        // After other errors, the source address may be gone.
        let is_usable = match &sent {
            Ok(_) => true,
            Err(error) => {
                matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::ConnectionRefused)
            }
        };
        if is_usable {
            self.socket = Some(socket);
        }
        sent.map(|_| earlier)
    }

    async fn send_burst(&mut self, burst: &[Datagram], progress: &mut Progress) {
        let status = &mut progress.status;
        for datagram in burst {
            let sent = self.send(&datagram.bytes).await;
            if sent.is_ok() {
                status.datagrams += 1;
                status.records += datagram.flows as u64;
            }
            if let Ok(Some(error)) | Err(error) = sent {
                self.counters.add(NAME, "send_failed");
                status.errors += 1;
                status.last_error = Some(error.to_string());
                status.last_error_at = Some(clock::wall().as_secs());
                progress.failed_at = Some(clock::now());
            }
        }
        status.source =
            self.socket.as_ref().and_then(|socket| Some(socket.local_addr().ok()?.ip()));
    }

    async fn run(mut self, mut encoder: Encoder, mut exports: mpsc::Receiver<Arc<Flows>>) {
        let mut progress = self.report.borrow().clone();
        while let Some(flows) = exports.recv().await {
            let encode = move || (encoder.encode(&flows, clock::wall()), encoder);
            let Ok((export, same)) = tokio::task::spawn_blocking(encode).await else { return };
            encoder = same;
            for burst in export.chunks(BURST) {
                self.send_burst(burst, &mut progress).await;
                self.report.send_replace(progress.clone());
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::table::Record;
    use super::*;
    use dataplane::SampledFlow;

    /// Returns the source ports of the flows from 100.64.0.1 to 192.0.2.1 in a datagram. The ports follow the addresses.
    fn source_ports(datagram: &[u8]) -> impl Iterator<Item = u16> {
        let records = datagram.windows(10);
        let records = records.filter(|record| record.starts_with(&[100, 64, 0, 1, 192, 0, 2, 1]));
        records.map(|record| u16::from_be_bytes([record[8], record[9]]))
    }

    #[tokio::test]
    async fn exports_of_several_bursts_are_queued_at_once_and_arrive_whole() {
        const FLOWS: u16 = 1000;
        let collector = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let config = FlowCollectorConfig {
            address: "127.0.0.1".into(),
            port: Some(collector.local_addr().unwrap().port()),
            ..FlowCollectorConfig::default()
        };
        let flow = |port| SampledFlow {
            source: ([100, 64, 0, 1], port).into(),
            destination: ([192, 0, 2, 1], 53).into(),
            protocol: 17,
            class: 0,
            input: 1,
            output: 2,
            is_down: false,
        };
        let flows =
            Arc::new(Flows::from_iter((0..FLOWS).map(|port| (flow(port), Record::default()))));
        let encoder = || Encoder::new(&config, 1, model::NodeId(1), clock::wall());
        let datagrams = 2 * encoder().encode(&flows, clock::wall()).len();
        assert!(datagrams > 2 * BURST, "{datagrams}");
        let sender = Sender::start("a", config.clone(), encoder(), Arc::default());
        sender.queue(flows.clone()).await.unwrap();
        sender.queue(flows).await.unwrap();
        assert_eq!(sender.progress.borrow().status.datagrams, 0, "the reader has not waited");
        let mut ports = Vec::new();
        let receive = async {
            for _ in 0..datagrams {
                let mut datagram = [0; 1500];
                let length = collector.recv(&mut datagram).await.unwrap();
                ports.extend(source_ports(&datagram[..length]));
            }
        };
        tokio::time::timeout(Duration::from_secs(60), receive).await.unwrap();
        ports.sort_unstable();
        let each_twice: Vec<u16> = (0..FLOWS).flat_map(|port| [port, port]).collect();
        assert_eq!(ports, each_twice);
        let status = sender.finish().await.status;
        assert_eq!(
            (status.datagrams, status.records, status.errors),
            (datagrams as u64, 2 * u64::from(FLOWS), 0)
        );
    }
}
