//! UDP, for QUIC.

use super::{Inbox, Network, State};
use crate::disk::SimulatedDisk;
use crate::lock;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use std::collections::BTreeMap;
use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

#[derive(Debug)]
struct Datagram {
    from: SocketAddr,
    to: SocketAddr,
    bytes: Vec<u8>,
}

#[derive(Debug, Default)]
pub(super) struct Udp {
    /// By time of arrival, then in the order of sending.
    in_flight: BTreeMap<(Duration, u64), Datagram>,
    sockets: BTreeMap<SocketAddr, Inbox<Datagram>>,
}

impl State {
    pub(super) fn deliver_datagrams(&mut self) {
        while let Some(next) = self.udp.in_flight.first_entry().filter(|e| e.key().0 <= self.now) {
            let datagram = next.remove();
            if self.passes(datagram.from.ip(), datagram.to.ip())
                && let Some(inbox) = self.udp.sockets.get_mut(&datagram.to)
            {
                inbox.push(datagram);
            }
        }
    }
}

impl Network {
    /// Binds a socket on the machine that has `disk`.
    pub(crate) fn bind_udp(
        &self,
        local: SocketAddr,
        disk: SimulatedDisk,
    ) -> Arc<dyn AsyncUdpSocket> {
        lock(&self.0).udp.sockets.insert(local, Inbox::default());
        Arc::new(Socket { network: self.clone(), local, disk })
    }
}

#[derive(Debug)]
struct Socket {
    network: Network,
    local: SocketAddr,
    /// Tells whether the power has failed within the current tick.
    disk: SimulatedDisk,
}

impl Drop for Socket {
    fn drop(&mut self) {
        lock(&self.network.0).udp.sockets.remove(&self.local);
    }
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        if !self.disk.has_power() {
            return Ok(());
        }
        let mut state = lock(&self.network.0);
        let (from, to) = (self.local, transmit.destination);
        for _ in 0..=u8::from(state.is_lossy()) {
            let key = (state.send(from, to, transmit.contents.len()), state.new_id());
            state
                .udp
                .in_flight
                .insert(key, Datagram { from, to, bytes: transmit.contents.to_vec() });
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut state = lock(&self.network.0);
        let inbox = state.udp.sockets.get_mut(&self.local).ok_or(io::ErrorKind::NotConnected)?;
        let Datagram { from, bytes, .. } = ready!(inbox.poll_pop(cx));
        let len = bytes.len();
        bufs[0][..len].copy_from_slice(&bytes);
        meta[0] = RecvMeta { addr: from, len, stride: len, ecn: None, dst_ip: None };
        Poll::Ready(Ok(1))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.local)
    }
}

#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
