//! Flows of nobody, for as long as a list is read.
//!
//! Between two pauses of a list the kernel fills a buffer, and walks through empty buckets of its table until it has done so: with no flows in the
//! usual 262,144 buckets it holds the processor for 11 ms. With one in every 256 buckets it pauses after less than 0.5 ms.

use super::{open_socket, wire};
use crate::netfilter::conntrack_limits;
use nix::sys::socket::{MsgFlags, send};
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, OwnedFd};

/// Who has these flows: the IPv4 dummy address of RFC 7600, which no packet is sent to.
pub(super) const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 8);
/// Nobody else's: the programs give no packet this mark.
const MARK: u32 = u32::MAX;
/// The port of a service that answers nobody, RFC 863.
const DISCARD: u16 = 9;
const BUCKETS_BETWEEN: u64 = 256;
/// As many as there are ports to tell them apart.
const FLOWS_MAX: u64 = 60_000;
/// After so long they end by themselves, should this process not come to it.
const LIFE_S: u32 = 60;
/// Flows in one message to the kernel.
const AT_ONCE: usize = 64;

/// Ends the flows when it is dropped.
pub(super) struct Ballast(Option<OwnedFd>);

impl Ballast {
    /// Adds flows to a table that has few.
    pub(super) fn lay() -> io::Result<Self> {
        let wanted = (conntrack_limits::buckets().unwrap_or(0) / BUCKETS_BETWEEN).min(FLOWS_MAX);
        if conntrack_limits::tracked_flows().is_none_or(|(there, _)| there >= wanted) {
            return Ok(Self(None));
        }
        let socket = open_socket()?;
        let ports: Vec<u16> = (1..=u16::try_from(wanted).unwrap_or(u16::MAX)).collect();
        for ports in ports.chunks(AT_ONCE) {
            let flow =
                |port: &u16| wire::insert((*port).into(), ADDRESS, (*port, DISCARD), MARK, LIFE_S);
            let flows: Vec<u8> = ports.iter().flat_map(flow).collect();
            send(socket.as_raw_fd(), &flows, MsgFlags::empty())?;
        }
        Ok(Self(Some(socket)))
    }
}

impl Drop for Ballast {
    fn drop(&mut self) {
        let Some(socket) = &self.0 else { return };
        let all = wire::delete_marked(0, MARK, u32::MAX);
        if let Err(error) = send(socket.as_raw_fd(), &all, MsgFlags::empty()) {
            tracing::debug!(%error, "flows of nobody end by themselves");
        }
    }
}
