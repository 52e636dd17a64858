//! The sockets for a port's control frames, and for L2TP.

use dataplane::{PacketSocket, Received};
use futures::future::BoxFuture;
use std::io;
use std::net::SocketAddr;

/// The methods of [`PacketSocket`] that the access task uses. The cluster simulation has its own implementation.
pub trait FrameSocket: Send + Sync {
    /// See [`PacketSocket::recv_batch`].
    fn recv_batch<'a>(
        &'a self,
        bufs: &'a mut [Vec<u8>],
        out: &'a mut Vec<Received>,
    ) -> BoxFuture<'a, io::Result<usize>>;

    /// See [`PacketSocket::send_batch`].
    fn send_batch(&self, frames: &[&[u8]]) -> io::Result<usize>;

    /// See [`PacketSocket::rebind`].
    fn rebind(&self) -> io::Result<()>;
}

impl FrameSocket for PacketSocket {
    fn recv_batch<'a>(
        &'a self,
        bufs: &'a mut [Vec<u8>],
        out: &'a mut Vec<Received>,
    ) -> BoxFuture<'a, io::Result<usize>> {
        Box::pin(Self::recv_batch(self, bufs, out))
    }

    fn send_batch(&self, frames: &[&[u8]]) -> io::Result<usize> {
        Self::send_batch(self, frames)
    }

    fn rebind(&self) -> io::Result<()> {
        Self::rebind(self)
    }
}

/// The UDP socket of the L2TP endpoint. The cluster simulation has its own implementation.
pub trait TunnelSocket: Send + Sync {
    /// Waits for a datagram, and returns its length and sender. Cancel-safe.
    fn receive<'a>(&'a self, buf: &'a mut [u8]) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>>;

    /// Sends a datagram without waiting.
    fn transmit(&self, datagram: &[u8], to: SocketAddr) -> io::Result<()>;
}

impl TunnelSocket for tokio::net::UdpSocket {
    fn receive<'a>(&'a self, buf: &'a mut [u8]) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>> {
        Box::pin(self.recv_from(buf))
    }

    fn transmit(&self, datagram: &[u8], to: SocketAddr) -> io::Result<()> {
        // Tokio would refuse until it has seen a new socket writable.
        socket2::SockRef::from(self).send_to(datagram, &to.into()).map(drop)
    }
}
