//! The socket through which a port is probed.

use dataplane::PacketSocket;
use model::MacAddr;
use std::io;

/// The methods of [`PacketSocket`] that the probes use. The cluster simulation has its own implementation.
pub trait ProbeSocket: Send + Sync {
    /// Reads a frame without waiting, and returns its length.
    fn try_recv(&self, buf: &mut [u8]) -> io::Result<usize>;

    /// Sends a frame. One that cannot be sent is like one that is lost.
    fn send(&self, frame: &[u8]);

    /// Returns the port's address; `None` while its interface is missing.
    fn mac(&self) -> Option<MacAddr>;
}

impl ProbeSocket for PacketSocket {
    fn try_recv(&self, buf: &mut [u8]) -> io::Result<usize> {
        Self::try_recv(self, buf).map(|received| received.len)
    }

    fn send(&self, frame: &[u8]) {
        let _ = Self::send(self, frame);
    }

    fn mac(&self) -> Option<MacAddr> {
        // The interface may have been recreated.
        Self::mac(self).or_else(|| self.rebind().ok().and_then(|()| Self::mac(self)))
    }
}
