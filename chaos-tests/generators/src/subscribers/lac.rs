//! The simulated LAC: a [`Relay`] on one UDP socket.

use super::{Relay, Shared};
use crate::network::{SIMULATED_LAC, lac_socket};
use anyhow::Result;
use ether::Frame;
use model::Tick;
use nix::sys::socket::{setsockopt, sockopt};
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::net::UdpSocket;

const BUFFER_BYTES: usize = 32 << 20;

/// The subscribers that arrive through L2TP: first those of l2tpns, then those of the simulated LAC.
#[derive(Clone, Copy, Debug)]
pub struct Wholesale {
    /// The cluster's endpoint.
    pub lns: Ipv4Addr,
    /// Subscribers of l2tpns.
    pub l2tpns: usize,
    /// Subscribers of the simulated LAC.
    pub simulated: usize,
    /// Its tunnels. Each opens with its first call, and is not replaced when it ends.
    pub tunnels: u16,
    /// Whether three quarters of its calls have proxy LCP and proxy authentication.
    pub uses_proxy: bool,
}

/// State of the simulated LAC, shared between threads.
#[derive(Debug, Default)]
pub struct LacState {
    /// Tunnels that have ended.
    pub tunnels_ended: AtomicUsize,
    /// Calls whose proxy LCP and authentication the server accepted.
    pub proxy_accepted: AtomicUsize,
    /// Calls that it renegotiated although their options were valid, or accepted although their MRU was too large.
    pub proxy_unexpected: AtomicUsize,
    /// The tunnels' socket.
    pub socket: OnceLock<std::net::UdpSocket>,
}

/// A LAC that carries the subscribers' PPP in tunnels to the cluster.
pub struct SimulatedLac {
    relay: Relay,
    shared: Arc<Shared>,
    socket: UdpSocket,
}

impl SimulatedLac {
    /// Opens its socket. The tunnels open with their first calls.
    ///
    /// # Errors
    /// Fails if the lab has no wholesale network.
    pub fn open(plan: Wholesale, shared: Arc<Shared>) -> Result<Self> {
        let socket = lac_socket(SIMULATED_LAC, plan.lns)?;
        setsockopt(&socket, sockopt::RcvBufForce, &BUFFER_BYTES)?;
        setsockopt(&socket, sockopt::SndBufForce, &BUFFER_BYTES)?;
        let socket = UdpSocket::from_std(shared.lac.socket.get_or_init(|| socket).try_clone()?)?;
        Ok(Self { relay: Relay::new(plan.tunnels, plan.uses_proxy), shared, socket })
    }

    /// Waits for a datagram; forever without a LAC.
    pub async fn readable(lac: Option<&Self>) {
        match lac {
            Some(lac) => drop(lac.socket.readable().await),
            None => std::future::pending().await,
        }
    }

    /// Reads the server's datagrams, without waiting.
    pub fn receive(&mut self, buf: &mut [u8], now: Tick) {
        while let Ok(len) = self.socket.try_recv(buf) {
            self.relay.receive(&buf[..len], now);
        }
    }

    /// Handles a frame of subscriber `i`.
    pub fn on_frame(&mut self, i: usize, frame: &Frame<'_>) {
        self.relay.on_frame(i, frame);
        self.flush();
    }

    fn flush(&mut self) {
        for datagram in self.relay.datagrams.drain(..) {
            // The first attempt may only report the ICMP error of an earlier datagram.
            let _ = self.socket.try_send(&datagram).or_else(|_| self.socket.try_send(&datagram));
        }
    }

    /// Sends the control messages that are due. Returns the frames for subscribers.
    pub fn poll(&mut self, now: Tick) -> Vec<Vec<u8>> {
        let (frames, state) = (self.relay.poll(now), &self.shared.lac);
        state.tunnels_ended.store(self.relay.tunnels_ended, Ordering::Relaxed);
        state.proxy_accepted.store(self.relay.proxy_accepted, Ordering::Relaxed);
        state.proxy_unexpected.store(self.relay.proxy_unexpected, Ordering::Relaxed);
        self.flush();
        frames
    }
}
