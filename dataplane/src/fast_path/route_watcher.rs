//! Has the short way (`bpf/fast.h`) ask the kernel's routes anew when they have changed. Without it, it would within a second.

use crate::error::DataplaneError;
use crate::sys::monitor::subscribe;
use crate::sys::rtnl::failed;
use crate::sys::syscall;
use aya::maps::{Array, MapData};
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, SockProtocol, recv};
use std::os::fd::AsRawFd;
use std::time::Duration;
use tokio::task::JoinHandle;

/// Groups of rtnetlink: `RTNLGRP_LINK`, `_NEIGH`, `_IPV4_ROUTE`, `_IPV4_RULE`, `_IPV6_ROUTE`, `_IPV6_RULE`, `_NEXTHOP`.
const GROUPS: [u32; 7] = [1, 3, 7, 8, 11, 19, 32];
/// Changes within this time count as one: routing daemons make them by the thousand.
const BURST: Duration = Duration::from_millis(50);
/// Messages that are thrown away at a time; a socket has room for fewer.
const MESSAGES_MAX: usize = 1024;

/// Follows until it is dropped.
#[derive(Debug)]
pub(crate) struct RouteNews(JoinHandle<()>);

impl Drop for RouteNews {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl RouteNews {
    pub(crate) fn follow(mut changes: Array<MapData, u32>) -> Result<Self, DataplaneError> {
        let socket = subscribe(SockProtocol::NetlinkRoute, &GROUPS, |_| Ok(()))
            .and_then(syscall::register)
            .map_err(|e| failed("follow changes of routes".to_owned(), &e))?;
        let mut count = 0_u32;
        let mut tell = move || {
            count = count.wrapping_add(1);
            let _ = changes.set(0, count, 0);
        };
        Ok(Self(tokio::spawn(async move {
            while let Ok(mut ready) = socket.readable().await {
                // What they say does not matter, nor that some were lost.
                let read = |_| recv(socket.as_raw_fd(), &mut [0], MsgFlags::MSG_DONTWAIT);
                if (0..MESSAGES_MAX).map(read).any(|read| read == Err(Errno::EAGAIN)) {
                    ready.clear_ready();
                }
                tell();
                tokio::time::sleep(BURST).await;
                // The kernel tells of a removal before it is done.
                tell();
            }
        })))
    }
}
