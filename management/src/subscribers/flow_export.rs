//! Flow export: sums up the data plane's samples, and sends them to the collectors.
//!
//! Nothing is replicated. A standby sends only templates, so its path to the collectors is tested before a failover.

mod encoder;
mod table;

use crate::outbound::udp_to;
use api::types::config::{FlowCollectorConfig, FlowExportConfig};
use api::types::problem::{HealthCheck, Problem};
use dataplane::Dataplane;
use encoder::Encoder;
use gateway::clock;
use gateway::context::NodeContext;
use gateway::settings::{replaced, running, version};
use gateway::subscribers::access::EventCounters;
use model::Tick;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use table::Flows;
use tokio::net::UdpSocket;

const NAME: &str = "flow_export";
/// How often the samples are read. This is also the precision of a flow's times.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// With this many flows, the export does not wait for its interval.
const FLOWS_MAX: usize = 32_768;
/// Datagrams are sent in bursts with a pause after each, so that the collector's socket buffer holds them.
const BURST: usize = 32;
const PAUSE: Duration = Duration::from_millis(2);
/// A fault is reported for this long beyond an interval, since hosts limit their ICMP errors.
const REPORT_TIME: Duration = Duration::from_secs(10);

struct Collector {
    name: String,
    config: FlowCollectorConfig,
    encoder: Encoder,
    socket: Option<UdpSocket>,
    failure: Option<(Tick, io::Error)>,
}

impl Collector {
    /// Sends without waiting for the socket, so that a dead collector does not delay the others.
    async fn send(&mut self, datagram: &[u8]) -> io::Result<()> {
        let socket = match self.socket.take() {
            Some(socket) => socket,
            None => {
                let socket =
                    udp_to(self.config.socket().ok_or(io::ErrorKind::InvalidInput)?).await?;
                socket.writable().await?;
                socket
            }
        };
        // That is the ICMP error of an earlier datagram.
        let earlier = socket.take_error()?;
        let sent = socket.try_send(datagram);
        // After other errors, the source address may be gone.
        let is_usable = |error: &io::Error| {
            [io::ErrorKind::WouldBlock, io::ErrorKind::ConnectionRefused].contains(&error.kind())
        };
        self.socket = sent.as_ref().err().is_none_or(is_usable).then_some(socket);
        sent.and(earlier.map_or(Ok(()), Err))
    }

    async fn send_all(&mut self, datagrams: Vec<Vec<u8>>, counters: &EventCounters) {
        for burst in datagrams.chunks(BURST) {
            for datagram in burst {
                if let Err(error) = self.send(datagram).await {
                    counters.add(NAME, "send_failed");
                    self.failure = Some((clock::now(), error));
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// The export with one version of the settings.
struct Exporter {
    context: NodeContext,
    plane: Arc<Dataplane>,
    counters: Arc<EventCounters>,
    interval: Duration,
    collectors: Vec<Collector>,
    flows: Flows,
    due: Tick,
    lost_at: Option<Tick>,
}

impl Exporter {
    /// Reads the samples. Returns each collector's datagrams if an export is due. Blocks.
    fn poll(&mut self, is_last: bool) -> Vec<Vec<Vec<u8>>> {
        let ((samples, lost), now) = (self.plane.take_samples(), clock::wall());
        table::add(&mut self.flows, &samples, &self.plane, &self.context.store.state(), now);
        self.counters.add_many(NAME, "samples", samples.len() as u64);
        self.counters.add_many(NAME, "samples_lost", lost);
        self.lost_at = self.lost_at.max((lost > 0).then(clock::now));
        if !is_last && clock::now() < self.due && self.flows.len() < FLOWS_MAX {
            return Vec::new();
        }
        self.due = clock::now() + self.interval;
        let flows = std::mem::take(&mut self.flows);
        self.counters.add_many(NAME, "flows", flows.len() as u64);
        self.collectors.iter_mut().map(|collector| collector.encoder.encode(&flows, now)).collect()
    }

    fn problems(&self) -> Vec<Problem> {
        let (node, check) = (&self.context.config.name, HealthCheck::FlowExport);
        let is_recent = |at: &Tick| clock::now().since(*at) < self.interval + REPORT_TIME;
        let failed = self.collectors.iter().filter_map(|Collector { name, failure, .. }| {
            let (_, error) = failure.as_ref().filter(|(at, _)| is_recent(at))?;
            Some(check.warning(
                format!("{node} cannot send flows to {name}"),
                format!("Cause: {error}. Check the collector, its port and the route to it."),
            ))
        });
        let lost = self.lost_at.filter(is_recent).map(|_| {
            check.warning(
                format!("{node} loses packet samples, so collectors show too little traffic"),
                "Raise flow_export.sampling.",
            )
        });
        failed.chain(lost).collect()
    }

    /// Runs until the settings change. The last flows are sent with the rate at which they were sampled.
    async fn run(mut self, config: &FlowExportConfig) -> io::Result<()> {
        self.plane.set_sampling(config.sampling.into()).map_err(io::Error::other)?;
        let (mut ticks, mut is_last) = (tokio::time::interval(POLL_INTERVAL), false);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while !is_last {
            ticks.tick().await;
            let store = &self.context.store;
            is_last = store.status().has_changed().is_err()
                || running(&store.state()).config.flow_export != *config;
            if is_last {
                self.plane.set_sampling(0).map_err(io::Error::other)?;
            }
            let exports;
            (exports, self) =
                tokio::task::spawn_blocking(move || (self.poll(is_last), self)).await?;
            let sent = self
                .collectors
                .iter_mut()
                .zip(exports)
                .map(|(collector, all)| collector.send_all(all, &self.counters));
            futures::future::join_all(sent).await;
            self.context.health.report(NAME, self.problems());
        }
        Ok(())
    }
}

/// Runs on a data node until its store stops.
pub(crate) async fn run(context: NodeContext, counters: Arc<EventCounters>) {
    let Some(plane) = &context.dataplane else { return };
    loop {
        let state = context.store.state();
        let (config, seen) = (running(&state).config.flow_export.clone(), version(&state));
        drop(state);
        let collectors =
            Vec::from_iter(config.collectors.iter().map(|(name, collector)| Collector {
                name: name.clone(),
                config: collector.clone(),
                encoder: Encoder::new(collector, config.sampling.into(), context.me, clock::wall()),
                socket: None,
                failure: None,
            }));
        let exporter = Exporter {
            context: context.clone(),
            plane: plane.clone(),
            counters: counters.clone(),
            interval: Duration::from_secs(config.interval_s.into()),
            collectors,
            flows: Flows::new(),
            due: Tick::ZERO,
            lost_at: None,
        };
        let error =
            if config.collectors.is_empty() { None } else { exporter.run(&config).await.err() };
        context.health.report(
            NAME,
            error.map(|error| {
                HealthCheck::FlowExport.warning(
                    format!("{} exports no flows", context.config.name),
                    format!("Cause: {error}. The next commit tries again."),
                )
            }),
        );
        if replaced(&context.store, seen).await.is_err() {
            return;
        }
    }
}
