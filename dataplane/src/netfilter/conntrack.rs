//! The flows that the kernel's connection tracking knows: those of the node itself, and those of subscribers while operators' rules need them.

mod cleanup;
mod flow;
pub(crate) mod log;
mod padding;
mod wire;

pub(crate) use cleanup::Former;
pub use flow::Flow;

use crate::error::DataplaneError;
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, send,
    setsockopt, socket, sockopt,
};
use nix::sys::time::TimeVal;
use nix::unistd::{SysconfVar, sysconf};
use padding::Ballast;
use std::io;
use std::ops::ControlFlow;
use std::os::fd::{AsRawFd, OwnedFd};
use wire::Message;

/// Longest silence of the kernel within an answer.
const ANSWER_TIMEOUT_S: i64 = 2;
/// Octets that may wait in the socket.
const RECEIVE_BUFFER_OCTETS: usize = 1 << 20;

/// A page of all flows.
pub(crate) async fn flows(offset: usize, limit: usize) -> Result<Vec<Flow>, DataplaneError> {
    let listed = tokio::task::spawn_blocking(move || flow::page(offset, limit));
    let listed = listed.await.unwrap_or_else(|e| Err(io::Error::other(e)));
    listed.map_err(|e| failed("list the flows", &e))
}

/// Lists the flows of a family on a socket of its own, read by `parse`, until `take` has enough: closing the socket ends a list that is not
/// read to its end.
fn each<T>(
    family: u8,
    parse: impl Fn(&[u8]) -> Option<T>,
    mut take: impl FnMut(Vec<T>) -> io::Result<ControlFlow<()>>,
) -> io::Result<()> {
    const REQUEST: u32 = 1;
    let _ballast = Ballast::lay()?;
    let socket = open_socket()?;
    send(socket.as_raw_fd(), &wire::list(REQUEST, family), MsgFlags::empty())?;
    let mut buffer = vec![0; list_octets()];
    loop {
        let len = recv(socket.as_raw_fd(), &mut buffer, MsgFlags::empty())?;
        let (mut flows, mut end) = (Vec::new(), None);
        wire::read_as(&buffer[..len], &parse, |_, message| match message {
            Message::Entry(flow) => flows.push(flow),
            Message::Done => end = Some(0),
            Message::Answer(errno) => end = Some(errno),
            Message::Other => {}
        })
        .map_err(io::Error::other)?;
        let has_enough = take(flows)?.is_break();
        match end {
            None if !has_enough => {}
            None | Some(0) => return Ok(()),
            Some(errno) => return Err(io::Error::from_raw_os_error(errno)),
        }
    }
}

/// Octets of one read from a list. The kernel fills as much at a time as the reader has taken before, with soft interrupts off; less than a page
/// may cut a message short.
fn list_octets() -> usize {
    let page = sysconf(SysconfVar::PAGE_SIZE).ok().flatten();
    page.and_then(|octets| usize::try_from(octets).ok()).unwrap_or(0).clamp(4 << 10, 8 << 10)
}

fn open_socket() -> io::Result<OwnedFd> {
    let fd = socket(
        AddressFamily::Netlink,
        SockType::Raw,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::NetlinkNetFilter,
    )?;
    bind(fd.as_raw_fd(), &NetlinkAddr::new(0, 0))?;
    setsockopt(&fd, sockopt::ReceiveTimeout, &TimeVal::new(ANSWER_TIMEOUT_S, 0))?;
    // Without the right to go above the system's bound the default has to do.
    let _ = setsockopt(&fd, sockopt::RcvBufForce, &RECEIVE_BUFFER_OCTETS);
    Ok(fd)
}

fn failed(action: &'static str, error: &io::Error) -> DataplaneError {
    DataplaneError::Conntrack { action, detail: error.to_string() }
}
