//! A UDP socket that replies from the address that the request was sent to. RADIUS servers reject replies from any
//! other address.

use quinn::udp::{RecvMeta, Transmit, UdpSocketState};
use std::io::IoSliceMut;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// Maximum bytes returned by one receive call.
pub(super) const RECEIVE_BYTES_MAX: usize = 65_535;

pub(super) struct Socket {
    io: UdpSocket,
    state: UdpSocketState,
}

impl Socket {
    /// Binds a dual-stack socket, or IPv4 only if the kernel lacks IPv6.
    pub(super) async fn bind(port: u16) -> std::io::Result<Self> {
        let io = match UdpSocket::bind((Ipv6Addr::UNSPECIFIED, port)).await {
            Ok(socket) => socket,
            Err(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).await?,
        };
        let state = UdpSocketState::new((&io).into())?;
        Ok(Self { io, state })
    }

    /// Receives datagrams from one sender. All but the last are `stride` bytes long.
    pub(super) async fn recv(&self, buffer: &mut [u8]) -> std::io::Result<RecvMeta> {
        let mut meta = [RecvMeta::default()];
        let mut read = || {
            let mut buffers = [IoSliceMut::new(buffer)];
            self.state.recv((&self.io).into(), &mut buffers, &mut meta)
        };
        self.io.async_io(Interest::READABLE, &mut read).await?;
        let [meta] = meta;
        let from = SocketAddr::new(meta.addr.ip().to_canonical(), meta.addr.port());
        Ok(RecvMeta { addr: from, ..meta })
    }

    pub(super) async fn answer(
        &self,
        payload: &[u8],
        to: SocketAddr,
        source: Option<IpAddr>,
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
            src_ip: source,
        };
        let send = || self.state.try_send((&self.io).into(), &answer);
        self.io.async_io(Interest::WRITABLE, send).await
    }
}
