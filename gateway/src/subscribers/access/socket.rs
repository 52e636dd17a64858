//! The socket for a port's control frames.

use dataplane::{PacketSocket, Received};
use futures::future::BoxFuture;
use std::io;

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
