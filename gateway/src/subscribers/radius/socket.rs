//! A UDP port that answers from the address that was asked: a server takes an answer from no other one.

use quinn::udp::{RecvMeta, Transmit, UdpSocketState};
use std::io::IoSliceMut;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// What the kernel hands over at once, at most.
pub(super) const HEARD_OCTETS_MAX: usize = 65_535;

pub(super) struct Socket {
    io: UdpSocket,
    state: UdpSocketState,
}

impl Socket {
    /// Both families on one socket, or IPv4 alone where the kernel has nothing else.
    pub(super) async fn bind(port: u16) -> std::io::Result<Self> {
        let io = match UdpSocket::bind((Ipv6Addr::UNSPECIFIED, port)).await {
            Ok(socket) => socket,
            Err(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).await?,
        };
        let state = UdpSocketState::new((&io).into())?;
        Ok(Self { io, state })
    }

    /// Datagrams of one sender, each of `stride` octets but the last.
    pub(super) async fn recv(&self, octets: &mut [u8]) -> std::io::Result<RecvMeta> {
        let mut heard = [RecvMeta::default()];
        let mut read = || {
            let mut buffers = [IoSliceMut::new(octets)];
            self.state.recv((&self.io).into(), &mut buffers, &mut heard)
        };
        self.io.async_io(Interest::READABLE, &mut read).await?;
        let [heard] = heard;
        let from = SocketAddr::new(heard.addr.ip().to_canonical(), heard.addr.port());
        Ok(RecvMeta { addr: from, ..heard })
    }

    pub(super) async fn answer(
        &self,
        payload: &[u8],
        to: SocketAddr,
        asked: Option<IpAddr>,
    ) -> std::io::Result<()> {
        let destination = match (to.ip(), self.io.local_addr()?) {
            (IpAddr::V4(ip), SocketAddr::V6(_)) => (ip.to_ipv6_mapped(), to.port()).into(),
            _ => to,
        };
        let answer = Transmit {
            destination,
            ecn: None,
            contents: payload,
            segment_size: None,
            src_ip: asked,
        };
        let send = || self.state.try_send((&self.io).into(), &answer);
        self.io.async_io(Interest::WRITABLE, send).await
    }
}
