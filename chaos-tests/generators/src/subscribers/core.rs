//! Core-side probe endpoint: counts upstream probes and sends downstream ones.

use super::load::{self, BYTES, LoadPace};
use super::pace::Pacer;
use super::{Plan, Shared};
use crate::network::TARGET;
use crate::probe::{Probe, SUBSCRIBER_PORT, TARGET_PORT};
use anyhow::Result;
use dataplane::boottime_now;
use model::Tick;
use nix::sys::socket::{setsockopt, sockopt};
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::net::UdpSocket;

/// Holds the probes of a stall of the host. The default holds 250, and the rest would count as lost by the gateway.
const RECEIVE_BUFFER_BYTES: usize = 32 << 20;

struct Core {
    plan: Plan,
    shared: Arc<Shared>,
    socket: UdpSocket,
    seq: Vec<u64>,
}

/// Runs until the subscribers stop.
pub(super) async fn run(plan: Plan, shared: Arc<Shared>) -> Result<()> {
    let socket = UdpSocket::bind(SocketAddrV4::new(TARGET, TARGET_PORT)).await?;
    setsockopt(&socket, sockopt::RcvBufForce, &RECEIVE_BUFFER_BYTES)?;
    let mut core = Core { plan, shared, socket, seq: vec![0; plan.total()] };
    let mut pacer = Pacer::new(&plan);
    let mut load_pace = LoadPace::default();
    let mut tick = plan.ticks();
    while !core.shared.stop.load(Ordering::Acquire) {
        tokio::select! {
            readable = core.socket.readable() => readable?,
            _ = tick.tick() => {}
        }
        core.receive();
        let now = boottime_now();
        for load in core.shared.loads() {
            for _ in 0..load_pace.due(load.session, load.down_bps, now) {
                core.send(load.session, &load::payload(load.session));
            }
        }
        if !core.shared.probing.load(Ordering::Acquire) {
            continue;
        }
        let probe_all = core.shared.probe_all.load(Ordering::Acquire);
        while let Some(i) = pacer.due(now, probe_all) {
            core.probe(i)?;
        }
    }
    Ok(())
}

impl Core {
    fn receive(&self) {
        let mut buf = [0u8; BYTES];
        while let Ok((len, from)) = self.socket.try_recv_from(&mut buf) {
            self.arrived(&buf[..len], from, boottime_now());
        }
    }

    fn arrived(&self, payload: &[u8], from: SocketAddr, now: Tick) {
        let Some(probe) = Probe::parse(payload) else { return };
        let session = usize::try_from(probe.session).ok();
        let Some(seen) = session.and_then(|i| self.shared.seen.get(i)) else { return };
        if load::is_load(payload) {
            seen.up_bytes.fetch_add(load::packet_bytes(), Ordering::Relaxed);
            return;
        }
        if let SocketAddr::V4(from) = from {
            seen.seen_from(from);
        }
        seen.up.arrived(probe.seq, now);
    }

    fn probe(&mut self, i: usize) -> Result<()> {
        if self.shared.seen[i].address().is_some() {
            self.seq[i] += 1;
            let probe = Probe { session: u32::try_from(i)?, seq: self.seq[i] };
            self.send(i, &probe.emit());
        }
        Ok(())
    }

    /// Sends to a subscriber. One behind CGNAT is reached through its existing NAT mapping.
    fn send(&self, i: usize, payload: &[u8]) {
        let seen = &self.shared.seen[i];
        let to = if self.plan.is_private(i) {
            seen.outside()
        } else {
            seen.address().map(|address| SocketAddrV4::new(address, SUBSCRIBER_PORT))
        };
        if let Some(to) = to {
            // A full queue or an ICMP error is a lost probe, which is what is being measured.
            let _ = self.socket.try_send_to(payload, to.into());
        }
    }
}
