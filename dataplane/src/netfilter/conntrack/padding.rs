//! Dummy conntrack entries that bound the CPU stall of a table dump.
//!
//! During a dump the kernel scans hash buckets without yielding until its buffer is full. With the usual 262,144
//! buckets all empty, that holds the CPU for 11 ms. With one flow per 256 buckets it yields in under 0.5 ms.

use super::{open_socket, wire};
use crate::netfilter::conntrack_limits;
use nix::sys::socket::{MsgFlags, send};
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, OwnedFd};

/// Address of the dummy flows: the IPv4 dummy address of RFC 7600, which receives no traffic.
pub(super) const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 8);
/// Mark of the dummy flows. The eBPF programs never set it.
const MARK: u32 = u32::MAX;
/// The discard port, RFC 863.
const DISCARD: u16 = 9;
const BUCKETS_PER_FLOW: u64 = 256;
/// Limited by the number of distinct source ports.
const FLOWS_MAX: u64 = 60_000;
/// Timeout of the dummy flows, in case this process fails to delete them.
const TIMEOUT_S: u32 = 60;
/// Flows per netlink send.
const BATCH_SIZE: usize = 64;

/// Guard that deletes the dummy flows on drop.
pub(super) struct Padding(Option<OwnedFd>);

impl Padding {
    /// Adds dummy flows if the table is nearly empty.
    pub(super) fn add() -> io::Result<Self> {
        let wanted = (conntrack_limits::buckets().unwrap_or(0) / BUCKETS_PER_FLOW).min(FLOWS_MAX);
        if conntrack_limits::tracked_flows().is_none_or(|(count, _)| count >= wanted) {
            return Ok(Self(None));
        }
        let socket = open_socket()?;
        let ports: Vec<u16> = (1..=u16::try_from(wanted).unwrap_or(u16::MAX)).collect();
        for ports in ports.chunks(BATCH_SIZE) {
            let flow = |port: &u16| {
                wire::insert((*port).into(), ADDRESS, (*port, DISCARD), MARK, TIMEOUT_S)
            };
            let flows: Vec<u8> = ports.iter().flat_map(flow).collect();
            send(socket.as_raw_fd(), &flows, MsgFlags::empty())?;
        }
        Ok(Self(Some(socket)))
    }
}

impl Drop for Padding {
    fn drop(&mut self) {
        let Some(socket) = &self.0 else { return };
        let all = wire::delete_marked(0, MARK, u32::MAX);
        if let Err(error) = send(socket.as_raw_fd(), &all, MsgFlags::empty()) {
            tracing::debug!(%error, "cannot delete the dummy conntrack entries; they will expire");
        }
    }
}
