//! A UDP flow and a TCP connection between a subscriber and the target, with the host kernel's sockets at both ends.

use super::{PATIENCE, wire};
use crate::lab::netns;
use crate::lab::topology::{TARGET, TARGET6};
use anyhow::{Context as _, Result, bail, ensure};
use nix::libc::linger;
use nix::sys::socket::{setsockopt, sockopt};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::time::timeout;

/// The target's port for the first subscriber. Each has its own, by which the wire knows it behind CGNAT.
pub(super) const FIRST_PORT: u16 = 9000;
/// Time without any datagram after which the rest of a burst counts as lost.
const LOST_AFTER: Duration = Duration::from_secs(20);
/// Retransmission interval of a datagram that must arrive.
const RETRY: Duration = Duration::from_secs(1);
const DATAGRAM_BYTES_MAX: usize = 9000;

/// A direction, and the index of the end that sends in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Up,
    Down,
}

impl Direction {
    pub(super) const BOTH: [Self; 2] = [Self::Up, Self::Down];
}

/// Both ends of a subscriber's flows in one address family; the subscriber's end is first.
pub(super) struct Flow {
    pub(super) subscriber: usize,
    pub(super) address: IpAddr,
    udp: [UdpSocket; 2],
    tcp: [TcpStream; 2],
}

impl fmt::Display for Flow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "subscriber {} at {}", self.subscriber, self.address)
    }
}

/// Binds a UDP socket in a namespace.
pub(super) fn bind_udp(namespace: &str, address: SocketAddr) -> Result<UdpSocket> {
    let socket = netns::within(namespace, || Ok(std::net::UdpSocket::bind(address)?))?;
    socket.set_nonblocking(true)?;
    Ok(UdpSocket::from_std(socket)?)
}

/// Returns the target's address in the family of `address`.
pub(super) fn target_for(address: IpAddr) -> IpAddr {
    if address.is_ipv4() { TARGET.into() } else { TARGET6.into() }
}

/// Repeats a datagram until it arrives, and returns its source.
async fn deliver(from: &UdpSocket, to: &UdpSocket, bytes: usize) -> Result<SocketAddr> {
    let mut buffer = [0; DATAGRAM_BYTES_MAX];
    for _ in 0..PATIENCE.as_secs() / RETRY.as_secs() {
        // After an ICMP error, one call fails.
        let _ = from.send(&vec![0; bytes]).await;
        while let Ok(received) = timeout(RETRY, to.recv_from(&mut buffer)).await {
            match received? {
                (len, source) if len == bytes => return Ok(source),
                _ => {}
            }
        }
    }
    bail!("no datagram of {bytes} bytes arrives")
}

impl Flow {
    /// Opens the flows from the subscriber's side.
    ///
    /// # Errors
    /// Fails if nothing gets through in time.
    pub(super) async fn open(subscriber: usize, address: IpAddr) -> Result<Self> {
        let own = SocketAddr::new(address, 0);
        let target = SocketAddr::new(target_for(address), FIRST_PORT + u16::try_from(subscriber)?);
        let udp = [bind_udp(wire::NAMESPACE, own)?, bind_udp("tdm-core", target)?];
        udp[0].connect(target).await?;
        udp[1].connect(deliver(&udp[0], &udp[1], 1).await.context("upstream")?).await?;
        deliver(&udp[1], &udp[0], 1).await.context("downstream")?;

        let listener = netns::within("tdm-core", || Ok(std::net::TcpListener::bind(target)?))?;
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        let new = if address.is_ipv4() { TcpSocket::new_v4 } else { TcpSocket::new_v6 };
        let socket = netns::within(wire::NAMESPACE, || Ok(new()?))?;
        socket.bind(own)?;
        let both = async { tokio::try_join!(socket.connect(target), listener.accept()) };
        let (client, (server, _)) =
            timeout(PATIENCE, both).await.context("TCP does not connect")??;
        for end in [&client, &server] {
            // A closed socket must not retransmit into the next case.
            setsockopt(end, sockopt::Linger, &linger { l_onoff: 1, l_linger: 0 })?;
        }
        Ok(Self { subscriber, address, udp, tcp: [client, server] })
    }

    fn ends(&self, direction: Direction) -> (&UdpSocket, &UdpSocket) {
        (&self.udp[direction as usize], &self.udp[1 - direction as usize])
    }

    /// Sends datagrams without a pause.
    ///
    /// # Errors
    /// The socket's error.
    pub(super) async fn send(
        &self,
        direction: Direction,
        count: usize,
        bytes: usize,
    ) -> Result<()> {
        let payload = vec![0x5a; bytes];
        for _ in 0..count {
            self.ends(direction).0.send(&payload).await?;
        }
        Ok(())
    }

    /// Sends datagrams without a pause, and waits for them.
    ///
    /// # Errors
    /// Fails unless all arrive with a valid checksum.
    pub(super) async fn burst(
        &self,
        direction: Direction,
        count: usize,
        bytes: usize,
    ) -> Result<()> {
        let (to, mut buffer) = (self.ends(direction).1, [0; DATAGRAM_BYTES_MAX]);
        while to.try_recv(&mut buffer).is_ok() {}
        self.send(direction, count, bytes).await?;
        let mut arrived = 0;
        while arrived < count {
            let Ok(len) = timeout(LOST_AFTER, to.recv(&mut buffer)).await else {
                bail!("{self}, {direction:?}: {arrived} of {count} datagrams arrived");
            };
            arrived += usize::from(len? == bytes);
        }
        Ok(())
    }

    /// Repeats a datagram until it arrives.
    ///
    /// # Errors
    /// Fails on timeout.
    pub(super) async fn deliver(&self, direction: Direction, bytes: usize) -> Result<()> {
        let (from, to) = self.ends(direction);
        deliver(from, to, bytes).await.map(drop).with_context(|| format!("{self}, {direction:?}"))
    }

    /// Sends `bytes` through the TCP connection in each direction at once.
    ///
    /// # Errors
    /// Fails unless they arrive unchanged.
    pub(super) async fn transfer(&mut self, bytes: usize) -> Result<()> {
        let sent: Vec<u8> = (0..=250).cycle().take(bytes).collect();
        let exchange = async |stream: &mut TcpStream| {
            let ((mut reader, mut writer), mut received) = (stream.split(), vec![0; bytes]);
            tokio::try_join!(writer.write_all(&sent), reader.read_exact(&mut received))?;
            ensure!(received == sent, "the data has changed");
            Ok(())
        };
        let [client, server] = &mut self.tcp;
        let both = async { tokio::try_join!(exchange(client), exchange(server)) };
        let done =
            timeout(PATIENCE, both).await.context("the connection stalls").and_then(|both| both);
        done.map(drop).with_context(|| self.to_string())
    }
}
