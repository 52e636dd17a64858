//! Listener for VRRP advertisements of other routers on the core network.

use super::{CbpfInsn, JEQ, LDB_ABS, LDH_ABS, Outgoing, PacketSocket, RET, Received, WHOLE};
use socket2::{Domain, InterfaceIndexOrAddress, Socket, Type};
use std::io;
use std::net::Ipv4Addr;

/// The IPv4 VRRP multicast group. RFC 9568 §5.1.1.2.
const GROUP: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 18);

/// Passes untagged VRRP over IPv4.
const FILTER: [CbpfInsn; 6] = [
    (LDH_ABS, 0, 0, 12),
    (JEQ, 0, 2, 0x0800),
    (LDB_ABS, 0, 0, 23),
    (JEQ, 1, 0, 112),
    (RET, 0, 0, 0),
    (RET, 0, 0, WHOLE),
];

/// Receive-only member of the VRRP multicast group on one interface.
#[derive(Debug)]
pub struct VrrpListener {
    frames: PacketSocket,
    /// Holds the membership, without which NICs and switches filter the group.
    _joined: Socket,
    interface: String,
    index: u32,
}

impl VrrpListener {
    /// Joins the group.
    ///
    /// # Errors
    /// If the interface does not exist, or the process lacks `CAP_NET_RAW`.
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

    /// Whether the interface still has the ifindex it had when opened. False once it is deleted or recreated.
    #[must_use]
    pub fn is_current(&self) -> bool {
        nix::net::if_::if_nametoindex(self.interface.as_str())
            .is_ok_and(|index| index == self.index)
    }
}
