//! Core-side IPv6 probe endpoint: counts upstream probes and probes every address of every subscriber.

use super::ipv6::{PROBE_INTERVAL, SOURCES};
use super::pace::Pace;
use super::{Plan, Shared};
use crate::network::TARGET6;
use crate::probe::{Probe, STRAY_SEQ, SUBSCRIBER_PORT, TARGET_PORT};
use anyhow::Result;
use dataplane::boottime_now;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::net::UdpSocket;

/// Longer than any probe.
const BYTES: usize = 64;

/// Runs until the subscribers stop.
pub(super) async fn run(plan: Plan, shared: Arc<Shared>) -> Result<()> {
    let dual_stack = plan.dual_stack();
    let socket = UdpSocket::bind((TARGET6, TARGET_PORT)).await?;
    let mut pace = Pace::new(PROBE_INTERVAL);
    let mut tick = plan.ticks();
    while !shared.stop.load(Ordering::Acquire) {
        tokio::select! {
            readable = socket.readable() => readable?,
            _ = tick.tick() => {}
        }
        let mut buf = [0u8; BYTES];
        while let Ok((len, from)) = socket.try_recv_from(&mut buf) {
            arrived(&shared, &buf[..len], from);
        }
        if !shared.probing.load(Ordering::Acquire) {
            continue;
        }
        while let Some(at) = pace.due(dual_stack.len() * SOURCES.len(), boottime_now()) {
            let (i, source) = (dual_stack[at / SOURCES.len()], at % SOURCES.len());
            if let Some(address) = shared.seen[i].ipv6.addresses()[source] {
                let probe = Probe { session: u32::try_from(i)?, seq: 1 };
                // A full queue or an ICMP error is a lost probe, which is what is being measured.
                let _ = socket.try_send_to(&probe.emit(), (address, SUBSCRIBER_PORT).into());
            }
        }
    }
    Ok(())
}

fn arrived(shared: &Shared, payload: &[u8], from: SocketAddr) {
    let Some(probe) = Probe::parse(payload) else { return };
    if probe.seq == STRAY_SEQ {
        shared.spoofed.fetch_add(1, Ordering::Relaxed);
        return;
    }
    let (Ok(session), SocketAddr::V6(from)) = (usize::try_from(probe.session), from) else {
        return;
    };
    let Some(seen) = shared.seen.get(session) else { return };
    if let Some(source) = seen.ipv6.source_of(*from.ip()) {
        seen.ipv6.up[source].arrived(probe.seq, boottime_now());
    }
}
