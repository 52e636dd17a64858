//! NFLOG listener for packets that firewall rules log (`linux/netfilter/nfnetlink_log.h`).

use super::open_socket;
use super::wire::{self, GENERIC_BYTES, Message, find};
use crate::sys::netlink::attribute;
use crate::sys::syscall;
use nix::errno::Errno;
use nix::net::if_::if_indextoname;
use nix::sys::socket::{MsgFlags, recv, send};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsRawFd as _, OwnedFd};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// NFLOG group of our rules, chosen to avoid the low numbers that other software uses.
pub(crate) const GROUP: u16 = 182;
/// Text before and after the rule ID in a log prefix.
pub(crate) const PREFIX: (&str, &str) = ("tandem ", ": ");

/// `NFNL_SUBSYS_ULOG` and `NFULNL_MSG_CONFIG`, and the attributes of that message.
const CONFIG: u16 = 4 << 8 | 1;
const CFG_CMD: u16 = 1;
const CFG_MODE: u16 = 2;
const CFG_QTHRESH: u16 = 5;
const CMD_BIND: u8 = 1;
/// `NFULNL_COPY_PACKET` with a copy range of 64 bytes.
const MODE: [u8; 6] = [0, 0, 0, 64, 2, 0];
/// Attributes of a packet.
const INDEV: u16 = 4;
const PAYLOAD: u16 = 9;
const PREFIX_TEXT: u16 = 10;
const TCP: u8 = 6;
const UDP: u8 = 17;

/// A packet that a rule has logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedPacket {
    /// Rule ID.
    pub rule: String,
    /// Ingress interface.
    pub interface: String,
    /// IP protocol or next header.
    pub protocol: u8,
    /// Source; the port is 0 if the packet has none.
    pub source: SocketAddr,
    /// Destination.
    pub destination: SocketAddr,
}

/// Returns the protocol, source and destination of an IP packet.
fn endpoints(packet: &[u8]) -> Option<(u8, SocketAddr, SocketAddr)> {
    fn address<const N: usize>(packet: &[u8], at: usize) -> Option<IpAddr>
    where
        IpAddr: From<[u8; N]>,
    {
        packet.get(at..)?.first_chunk::<N>().map(|bytes| IpAddr::from(*bytes))
    }
    let first = *packet.first()?;
    let (source, destination, protocol, upper) = if first >> 4 == 4 {
        let source = address::<4>(packet, 12)?;
        let destination = address::<4>(packet, 16)?;
        let header_bytes = usize::from(first & 0x0f) * 4;
        // Only the first fragment has the transport header.
        let is_first_fragment = packet[6] & 0x1f == 0 && packet[7] == 0;
        let upper = if is_first_fragment { packet.get(header_bytes..) } else { None };
        (source, destination, packet[9], upper)
    } else {
        (address::<16>(packet, 8)?, address::<16>(packet, 24)?, packet[6], packet.get(40..))
    };
    let (source_port, destination_port) = match (protocol, upper) {
        (TCP | UDP, Some(&[a, b, c, d, ..])) => {
            (u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d]))
        }
        _ => (0, 0),
    };
    let source = SocketAddr::new(source, source_port);
    let destination = SocketAddr::new(destination, destination_port);
    Some((protocol, source, destination))
}

fn parse(body: &[u8]) -> Option<LoggedPacket> {
    let attributes = body.get(GENERIC_BYTES..)?;
    let prefix = str::from_utf8(find(attributes, PREFIX_TEXT)?).ok()?.trim_end_matches('\0');
    let rule = prefix.strip_circumfix(PREFIX.0, PREFIX.1)?.to_owned();
    let index = find(attributes, INDEV).and_then(<[u8]>::first_chunk);
    let name = index.and_then(|index| if_indextoname(u32::from_be_bytes(*index)).ok());
    let interface = name.map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let (protocol, source, destination) = endpoints(find(attributes, PAYLOAD)?)?;
    Some(LoggedPacket { rule, interface, protocol, source, destination })
}

/// Receives the packets that firewall rules log in this network namespace.
pub struct PacketLog(AsyncFd<OwnedFd>);

impl PacketLog {
    /// Binds to the NFLOG group and requests each packet without batching.
    ///
    /// # Errors
    /// If the socket cannot be opened or configured.
    pub fn open() -> io::Result<Self> {
        let socket = open_socket()?;
        let settings = [
            attribute(CFG_CMD, &[CMD_BIND]),
            attribute(CFG_MODE, &MODE),
            attribute(CFG_QTHRESH, &1_u32.to_be_bytes()),
        ];
        let request = wire::for_resource(CONFIG, GROUP, &settings.concat());
        send(socket.as_raw_fd(), &request, MsgFlags::empty())?;
        Ok(Self(syscall::register(socket)?))
    }

    /// Waits for the next logged packets. Packets are lost if they arrive faster than they are read.
    ///
    /// # Errors
    /// If the kernel lacks NFLOG, or another program has bound the group.
    pub async fn next(&self) -> io::Result<Vec<LoggedPacket>> {
        let mut buffer = vec![0; 8 << 10];
        let read = |socket: &OwnedFd| match recv(
            socket.as_raw_fd(),
            &mut buffer,
            MsgFlags::MSG_DONTWAIT,
        ) {
            // The socket has overflowed. The lost packets are no reason to stop listening.
            Err(Errno::ENOBUFS) => Ok(0),
            other => Ok(other?),
        };
        let len = self.0.async_io(Interest::READABLE, read).await?;
        let mut all = Vec::new();
        let mut errno = 0;
        wire::read_as(&buffer[..len], parse, |_, message| match message {
            Message::Entry(packet) => all.push(packet),
            Message::Status(number) => errno = number,
            Message::Other | Message::Done => {}
        })
        .map_err(io::Error::other)?;
        if errno == 0 { Ok(all) } else { Err(io::Error::from_raw_os_error(errno)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_come_from_first_fragments_only_and_short_packets_are_rejected() {
        let mut v4 = vec![0x45, 0, 0, 28, 0, 0, 0x40, 0, 64, UDP, 0, 0, 192, 0, 2, 1, 192, 0, 2, 2];
        v4.extend([0x9c, 0x40, 0, 53]);
        let mut v6 = vec![0; 44];
        (v6[0], v6[6], v6[23], v6[39], v6[43]) = (0x60, TCP, 1, 2, 25);
        let shown = |packet: &[u8]| endpoints(packet).map(|(_, from, to)| format!("{from} {to}"));
        assert_eq!(shown(&v4).unwrap(), "192.0.2.1:40000 192.0.2.2:53");
        assert_eq!(shown(&v6).unwrap(), "[::1]:0 [::2]:25");
        v4[7] = 185;
        assert_eq!(shown(&v4).unwrap(), "192.0.2.1:0 192.0.2.2:0");
        assert!((0..20).all(|len| endpoints(&v4[..len]).is_none()));
        assert!((0..40).all(|len| endpoints(&v6[..len]).is_none()));
    }
}
