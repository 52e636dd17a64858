//! `AF_PACKET` sockets for control frames, with their classic BPF filters.

mod adverts;

pub use adverts::VrrpListener;

use crate::sys::clock::{boottime_now, realtime_ns};
use crate::sys::syscall::{self, CbpfInsn, MACS_BYTES, PacketOption, RawReceived, TAG_BYTES};
use model::{MacAddr, Tick};
use nix::sys::socket::{SockaddrStorage, getsockname, getsockopt, setsockopt, sockopt};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Receive buffer size: holds about 8,000 PADIs, as after a power cut in a district.
const RECEIVE_BUFFER_BYTES: i32 = 16 << 20;
/// Receive buffer size for port probes: holds about 1,000.
const PROBE_BUFFER_BYTES: i32 = 1 << 19;
/// Mirrors `bpf/mark.h`.
const MARK_PROBE: u32 = 0xc000_0001;
/// The IP protocol of the packets that test the core router's routes: for experiments, RFC 3692. The fast path passes them.
pub const RETURN_PROBE_PROTOCOL: u8 = 253;
/// The start of their payload, by which the data plane keeps them from subscribers.
pub const RETURN_PROBE_MAGIC: [u8; 4] = *b"TNDM";
/// Send buffer size.
const SEND_BUFFER_BYTES: i32 = 4 << 20;
/// The smallest buffer that [`PacketSocket::recv`] takes: two addresses and a tag.
const BUFFER_BYTES_MIN: usize = MACS_BYTES + TAG_BYTES;

/// Metadata of a received frame, which is at the start of the caller's buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Received {
    /// Frame length including the outer VLAN tag, truncated to the buffer.
    pub len: usize,
    /// Arrival time on the [`boottime_now`] clock; see [`PacketSocket::stamp`].
    pub at: Option<Tick>,
    /// Whether this host sent it.
    pub outgoing: bool,
}

/// A raw Ethernet socket on one interface, for the control frames that the daemon answers itself.
///
/// Frames go out through the egress program of the interface like any other, so a shut fence
/// also stops what is sent here.
#[derive(Debug)]
pub struct PacketSocket {
    fd: AsyncFd<OwnedFd>,
    interface: String,
}

impl PacketSocket {
    /// Opens a socket for the control frames of an access port, with up to two VLAN tags: PPPoE, ARP, DHCP, IPv6
    /// neighbour discovery and DHCPv6.
    ///
    /// `access_xdp` decapsulates session traffic, so the remaining PPPoE frames are control frames or belong to unknown
    /// sessions.
    ///
    /// # Errors
    /// If the interface does not exist, or the process lacks `CAP_NET_RAW`.
    pub fn open_access(interface: &str) -> io::Result<Self> {
        Self::open(interface, Some(&ACCESS_FILTER), Outgoing::Ignore)
    }

    /// Opens a socket for ARP and neighbour solicitations on a core interface.
    ///
    /// # Errors
    /// As [`open_access`](Self::open_access).
    pub fn open_core(interface: &str) -> io::Result<Self> {
        Self::open(interface, Some(&CORE_FILTER), Outgoing::Ignore)
    }

    /// Opens a socket for port probes. Its frames may leave an access port from the port's own address, whatever the fence.
    /// With `hears_arp`, it also receives ARP replies.
    ///
    /// # Errors
    /// As [`open_access`](Self::open_access).
    pub fn open_probes(interface: &str, hears_arp: bool) -> io::Result<Self> {
        let socket = Self::open(interface, Some(&probe_filter(hears_arp)), Outgoing::Ignore)?;
        // A backlog would make fresh replies look stale.
        let fd = socket.fd.get_ref();
        syscall::set_packet_option(fd, PacketOption::ReceiveBuffer(PROBE_BUFFER_BYTES))?;
        setsockopt(fd, sockopt::Mark, &MARK_PROBE)?;
        Ok(socket)
    }

    /// Opens a socket for the packets of [`RETURN_PROBE_PROTOCOL`] on a core interface.
    ///
    /// # Errors
    /// As [`open_access`](Self::open_access).
    pub fn open_return_probes(interface: &str) -> io::Result<Self> {
        Self::open(interface, Some(&RETURN_PROBE_FILTER), Outgoing::Ignore)
    }

    /// Returns the interface's current address; `None` if the interface is gone.
    #[must_use]
    pub fn mac(&self) -> Option<MacAddr> {
        // As a `LinkAddr`, nix would refuse it: the kernel leaves the unused bytes out.
        let address: SockaddrStorage = getsockname(self.fd.as_raw_fd()).ok()?;
        address.as_link_addr()?.addr().map(MacAddr).filter(|mac| *mac != MacAddr::default())
    }

    /// Opens a socket for everything that arrives, promiscuous: for simulated subscribers.
    ///
    /// # Errors
    /// As [`open_access`](Self::open_access).
    pub fn open_all(interface: &str) -> io::Result<Self> {
        let socket = Self::open(interface, None, Outgoing::Ignore)?;
        socket.promiscuous(interface)?;
        Ok(socket)
    }

    /// Opens a socket for everything that arrives or leaves, promiscuous: for captures.
    ///
    /// # Errors
    /// As [`open_access`](Self::open_access).
    pub fn open_capture(interface: &str) -> io::Result<Self> {
        let socket = Self::open(interface, None, Outgoing::Deliver)?;
        socket.promiscuous(interface)?;
        Ok(socket)
    }

    fn open(interface: &str, filter: Option<&[CbpfInsn]>, outgoing: Outgoing) -> io::Result<Self> {
        // With protocol 0 the socket receives nothing until the filter is in place.
        let fd = syscall::packet_socket()?;
        syscall::set_packet_option(&fd, PacketOption::Auxdata)?;
        syscall::set_packet_option(&fd, PacketOption::ReceiveBuffer(RECEIVE_BUFFER_BYTES))?;
        syscall::set_packet_option(&fd, PacketOption::SendBuffer(SEND_BUFFER_BYTES))?;
        if outgoing == Outgoing::Ignore {
            syscall::set_packet_option(&fd, PacketOption::IgnoreOutgoing)?;
        }
        if let Some(filter) = filter {
            syscall::attach_filter(&fd, filter)?;
        }
        syscall::bind_packet(&fd, interface)?;
        Ok(Self { fd: syscall::register(fd)?, interface: interface.to_owned() })
    }

    /// Rebinds the socket by interface name, after the interface was recreated.
    ///
    /// # Errors
    /// If the interface does not exist.
    pub fn rebind(&self) -> io::Result<()> {
        syscall::bind_packet(self.fd.get_ref(), &self.interface)?;
        // Clear the pending error from the old interface, so that the next call does not fail.
        getsockopt(&self.fd, sockopt::SocketError)?;
        Ok(())
    }

    fn promiscuous(&self, interface: &str) -> io::Result<()> {
        let index = nix::net::if_::if_nametoindex(interface)?;
        syscall::set_packet_option(self.fd.get_ref(), PacketOption::Promiscuous(index))
    }

    /// Makes each [`Received::at`] carry the kernel's time of arrival.
    ///
    /// # Errors
    /// If the kernel refuses the socket option.
    pub fn stamp(&self) -> io::Result<()> {
        syscall::set_packet_option(self.fd.get_ref(), PacketOption::Timestamps)
    }

    /// Receives one whole Ethernet frame, with the outer tag back in its place.
    ///
    /// # Errors
    /// The socket's error, such as `ENETDOWN` once after the interface went down; receiving can go on.
    pub async fn recv(&self, buf: &mut [u8]) -> io::Result<Received> {
        self.fd.async_io(Interest::READABLE, |fd| receive(fd, buf)).await
    }

    /// As [`recv`](Self::recv), without waiting.
    ///
    /// # Errors
    /// `WouldBlock` when no frame is queued, else as [`recv`](Self::recv).
    pub fn try_recv(&self, buf: &mut [u8]) -> io::Result<Received> {
        receive(self.fd.get_ref(), buf)
    }

    /// Waits for frames and receives as many as are queued, one into each buffer, at most 64.
    /// Fills `out` and returns its length.
    ///
    /// # Errors
    /// As [`recv`](Self::recv).
    pub async fn recv_batch(
        &self,
        bufs: &mut [Vec<u8>],
        out: &mut Vec<Received>,
    ) -> io::Result<usize> {
        self.fd.async_io(Interest::READABLE, |fd| receive_batch(fd, bufs, out)).await
    }

    /// Sends one whole Ethernet frame, tags included, without waiting.
    ///
    /// The egress program may still drop it without an error here: a shut fence is silent.
    ///
    /// # Errors
    /// `WouldBlock` when the queue is full, `ENETDOWN`, `EMSGSIZE` above the interface's MTU.
    pub fn send(&self, frame: &[u8]) -> io::Result<()> {
        match syscall::send(self.fd.as_raw_fd(), frame) {
            // The qdisc dropped it; treat that as packet loss.
            Err(e) if e.raw_os_error() == Some(libc::ENOBUFS) => Ok(()),
            other => other,
        }
    }

    /// Sends one frame and waits while the queue is full.
    ///
    /// # Errors
    /// As [`send`](Self::send), without `WouldBlock`.
    pub async fn send_async(&self, frame: &[u8]) -> io::Result<()> {
        self.fd.async_io(Interest::WRITABLE, |_| self.send(frame)).await
    }

    /// Sends frames with few system calls, without waiting; returns how many the kernel took.
    ///
    /// # Errors
    /// If not even the first could be sent, as [`send`](Self::send).
    pub fn send_batch(&self, frames: &[&[u8]]) -> io::Result<usize> {
        let mut sent = 0;
        while sent < frames.len() {
            match syscall::send_batch(self.fd.as_raw_fd(), &frames[sent..]) {
                Ok(0) => break,
                Ok(n) => sent += n,
                // This frame was dropped by the qdisc or is too large; continue with the rest.
                Err(e) if matches!(e.raw_os_error(), Some(libc::ENOBUFS | libc::EMSGSIZE)) => {
                    sent += 1;
                }
                Err(e) if sent == 0 => return Err(e),
                Err(_) => break,
            }
        }
        Ok(sent)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outgoing {
    Ignore,
    Deliver,
}

fn too_small() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, "buffer is too small for an Ethernet header")
}

fn receive(fd: &OwnedFd, buf: &mut [u8]) -> io::Result<Received> {
    if buf.len() <= BUFFER_BYTES_MIN {
        return Err(too_small());
    }
    let raw = syscall::receive(fd.as_raw_fd(), buf)?;
    Ok(finish(raw, buf))
}

fn receive_batch(fd: &OwnedFd, bufs: &mut [Vec<u8>], out: &mut Vec<Received>) -> io::Result<usize> {
    out.clear();
    if bufs.iter().any(|b| b.len() <= BUFFER_BYTES_MIN) {
        return Err(too_small());
    }
    let raws = syscall::receive_batch(fd.as_raw_fd(), bufs)?;
    out.extend(raws.into_iter().zip(bufs).map(|(raw, buf)| finish(raw, buf)));
    Ok(out.len())
}

/// Writes the VLAN tag into the gap reserved in `buf`, or closes the gap if the frame is untagged.
fn finish(raw: RawReceived, buf: &mut [u8]) -> Received {
    let len = match raw.tag {
        Some((tpid, tci)) => {
            buf[MACS_BYTES..MACS_BYTES + 2].copy_from_slice(&tpid.to_be_bytes());
            buf[MACS_BYTES + 2..MACS_BYTES + 4].copy_from_slice(&tci.to_be_bytes());
            raw.len + TAG_BYTES
        }
        None if raw.len > MACS_BYTES => {
            buf.copy_within(MACS_BYTES + TAG_BYTES..raw.len + TAG_BYTES, MACS_BYTES);
            raw.len
        }
        None => raw.len,
    };
    let at = raw.realtime_ns.map(|ns| {
        // Only the frame's age comes from the wall clock, so a clock step affects only frames in flight.
        let (boottime, realtime) = clocks_together();
        boottime - Duration::from_nanos(realtime.saturating_sub(ns))
    });
    Received { len, at, outgoing: raw.outgoing }
}

/// Reads both clocks at nearly the same instant. Preemption between the reads would skew the timestamp, so a slow pair
/// is retried a few times.
fn clocks_together() -> (Tick, u64) {
    const TRIES: usize = 4;
    const APART_MAX: Duration = Duration::from_micros(5);
    let mut best = (Tick::ZERO, 0);
    let mut best_apart = Duration::MAX;
    for _ in 0..TRIES {
        let before = boottime_now();
        let realtime = realtime_ns();
        let apart = boottime_now().since(before);
        if apart < best_apart {
            best = (before, realtime);
            best_apart = apart;
        }
        if apart <= APART_MAX {
            break;
        }
    }
    best
}

// Classic BPF, linux/filter.h: absolute and indexed loads, jumps, return.
const LDX_IMM: u16 = 0x01;
const LDH_ABS: u16 = 0x28;
const LDB_ABS: u16 = 0x30;
const LDW_IND: u16 = 0x40;
const LDH_IND: u16 = 0x48;
const LDB_IND: u16 = 0x50;
const ALU_AND: u16 = 0x54;
const ALU_LSH: u16 = 0x64;
const ALU_ADD_X: u16 = 0x0c;
const TAX: u16 = 0x07;
const JA: u16 = 0x05;
const JEQ: u16 = 0x15;
const JGE: u16 = 0x35;
const JSET: u16 = 0x45;
const RET: u16 = 0x06;
/// Filter return value that accepts the whole frame.
const WHOLE: u32 = 0x4_0000;

/// Passes untagged ARP and neighbour solicitations.
const CORE_FILTER: [CbpfInsn; 9] = [
    (LDH_ABS, 0, 0, 12),
    (JEQ, 6, 0, 0x0806),
    (JEQ, 0, 4, 0x86dd),
    (LDB_ABS, 0, 0, 20),
    (JEQ, 0, 2, 58),
    (LDB_ABS, 0, 0, 54),
    (JEQ, 1, 0, 135),
    (RET, 0, 0, 0),
    (RET, 0, 0, WHOLE),
];

const RETURN_PROBE_FILTER: [CbpfInsn; 9] = [
    (LDH_ABS, 0, 0, 12),
    (JEQ, 0, 2, 0x0800),
    (LDB_ABS, 0, 0, 23),
    (JA, 0, 0, 2),
    (JEQ, 0, 2, 0x86dd),
    (LDB_ABS, 0, 0, 20),
    (JEQ, 1, 0, RETURN_PROBE_PROTOCOL as u32),
    (RET, 0, 0, 0),
    (RET, 0, 0, WHOLE),
];

/// Passes port probes, with up to two tags that the kernel has not stripped, and untagged ARP replies if wanted.
const fn probe_filter(hears_arp: bool) -> [CbpfInsn; 14] {
    [
        (LDH_ABS, 0, 0, 12),
        (JEQ, 0, 2, 0x0806),
        (LDH_ABS, 0, 0, 20),
        (JEQ, if hears_arp { 9 } else { 8 }, 8, 2),
        (JEQ, 8, 0, 0x88b5),
        (JEQ, 1, 0, 0x8100),
        (JEQ, 0, 5, 0x88a8),
        (LDH_ABS, 0, 0, 16),
        (JEQ, 4, 0, 0x88b5),
        (JEQ, 0, 2, 0x8100),
        (LDH_ABS, 0, 0, 20),
        (JEQ, 1, 0, 0x88b5),
        // 12: refuse; 13: accept.
        (RET, 0, 0, 0),
        (RET, 0, 0, WHOLE),
    ]
}

/// Passes the control frames of an access port. X holds the length of the tags still in the frame: the kernel strips
/// the outer one before it runs the filter.
const ACCESS_FILTER: [CbpfInsn; 50] = [
    // A group bit in the source address marks session traffic that `access_xdp` accepted. It may look like DHCP once it
    // is decapsulated, but has not passed control-plane policing.
    (LDB_ABS, 0, 0, 6),
    (JSET, 0, 1, 0x01),
    (RET, 0, 0, 0),
    (LDX_IMM, 0, 0, 0),
    (LDH_ABS, 0, 0, 12),
    (JEQ, 2, 0, 0x8100),
    (JEQ, 1, 0, 0x88a8),
    (JA, 0, 0, 7),
    (LDX_IMM, 0, 0, 4),
    (LDH_IND, 0, 0, 12),
    (JEQ, 2, 0, 0x8100),
    (JEQ, 1, 0, 0x88a8),
    (JA, 0, 0, 2),
    (LDX_IMM, 0, 0, 8),
    (LDH_IND, 0, 0, 12),
    // 15: A is the EtherType below the tags.
    (JEQ, 27, 0, 0x8863),
    (JEQ, 26, 0, 0x8864),
    (JEQ, 25, 0, 0x0806),
    (JEQ, 1, 0, 0x86dd),
    (JEQ, 11, 22, 0x0800),
    // 20: IPv6 to a link-local or multicast address: an echo request, neighbour discovery, or UDP to port 547.
    (LDH_IND, 0, 0, 38),
    (JGE, 0, 22, 0xfe80),
    (LDB_IND, 0, 0, 20),
    (JEQ, 5, 0, 17),
    (JEQ, 0, 17, 58),
    (LDB_IND, 0, 0, 54),
    (JEQ, 16, 0, 128),
    (JGE, 14, 0, 137),
    (JGE, 14, 13, 133),
    (LDH_IND, 0, 0, 56),
    (JEQ, 12, 11, 547),
    // 31: first fragment of UDP to port 67.
    (LDB_IND, 0, 0, 23),
    (JEQ, 0, 9, 17),
    (LDH_IND, 0, 0, 20),
    (JSET, 7, 0, 0x1fff),
    (LDB_IND, 0, 0, 14),
    (ALU_AND, 0, 0, 0x0f),
    (ALU_LSH, 0, 0, 2),
    (ALU_ADD_X, 0, 0, 0),
    (TAX, 0, 0, 0),
    (LDH_IND, 0, 0, 16),
    (JEQ, 1, 0, 67),
    // 42: refuse; 43: accept.
    (RET, 0, 0, 0),
    (RET, 0, 0, WHOLE),
    // 44: IPv6 to another address: UDP from a relay agent to a DHCPv6 server.
    (LDB_IND, 0, 0, 20),
    (JEQ, 0, 2, 17),
    (LDW_IND, 0, 0, 54),
    (JEQ, 1, 0, 547 << 16 | 547),
    (RET, 0, 0, 0),
    (RET, 0, 0, WHOLE),
];

/// Sets the size of a socket's buffers, beyond the system's limits if the process may.
///
/// # Errors
/// Fails on a kernel error.
pub fn enlarge_buffers(socket: &OwnedFd, bytes: i32) -> io::Result<()> {
    let options = [PacketOption::ReceiveBuffer(bytes), PacketOption::SendBuffer(bytes)];
    options.into_iter().try_for_each(|option| syscall::set_packet_option(socket, option))
}

#[cfg(test)]
mod tests;
