//! Hearing the VRRP adverts of others on the core network.

use super::{CbpfInsn, JEQ, LDB_ABS, LDH_ABS, Outgoing, PacketSocket, RET, Received, WHOLE};
use socket2::{Domain, InterfaceIndexOrAddress, Socket, Type};
use std::io;
use std::net::Ipv4Addr;

/// Where IPv4 adverts go. RFC 9568 §5.1.1.2.
const GROUP: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 18);

/// Passes VRRP over IPv4, of untagged frames.
const FILTER: [CbpfInsn; 6] = [
    (LDH_ABS, 0, 0, 12),
    (JEQ, 0, 2, 0x0800),
    (LDB_ABS, 0, 0, 23),
    (JEQ, 1, 0, 112),
    (RET, 0, 0, 0),
    (RET, 0, 0, WHOLE),
];

/// Takes part in the multicast group of VRRP on one interface, and sends nothing to it.
#[derive(Debug)]
pub struct Adverts {
    frames: PacketSocket,
    /// Cards and switches pass the group on only to those who have joined it.
    _joined: Socket,
    interface: String,
    index: u32,
}

impl Adverts {
    /// Joins the group.
    ///
    /// # Errors
    /// When the interface does not exist, or the process lacks `CAP_NET_RAW`.
    pub fn open(interface: &str) -> io::Result<Self> {
        let index = nix::net::if_::if_nametoindex(interface)?;
        let joined = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
        joined.join_multicast_v4_n(&GROUP, &InterfaceIndexOrAddress::Index(index))?;
        let frames = PacketSocket::open(interface, Some(&FILTER), Outgoing::Ignore)?;
        Ok(Self { frames, _joined: joined, interface: interface.to_owned(), index })
    }

    /// Receives one whole frame.
    ///
    /// # Errors
    /// As [`PacketSocket::recv`].
    pub async fn recv(&self, buf: &mut [u8]) -> io::Result<Received> {
        self.frames.recv(buf).await
    }

    /// Whether the interface is still the one that was opened: one that was made anew has another number.
    #[must_use]
    pub fn is_there(&self) -> bool {
        nix::net::if_::if_nametoindex(self.interface.as_str())
            .is_ok_and(|index| index == self.index)
    }
}
