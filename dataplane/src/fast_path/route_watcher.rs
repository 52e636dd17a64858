//! Invalidates the fast path's route cache (`bpf/routes.h`) when routes, rules, links or neighbours change.

use crate::error::DataplaneError;
use crate::sys::monitor::{WITHOUT_HOST_ROUTES, subscribe};
use crate::sys::rtnl::failed;
use crate::sys::syscall;
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, SockProtocol, recv};
use std::os::fd::AsRawFd;
use std::time::Duration;
use tokio::task::JoinHandle;

/// Groups of rtnetlink: `RTNLGRP_LINK`, `_NEIGH`, `_IPV4_ROUTE`, `_IPV4_RULE`, `_IPV6_ROUTE`, `_IPV6_RULE`, `_NEXTHOP`.
const GROUPS: [u32; 7] = [1, 3, 7, 8, 11, 19, 32];
/// Changes within this interval are coalesced, since routing daemons make thousands at once.
const BURST: Duration = Duration::from_millis(50);
/// Messages discarded per round; more than the socket can hold.
const MESSAGES_MAX: usize = 1024;

/// Background task that watches rtnetlink until dropped.
#[derive(Debug)]
pub(crate) struct RouteWatcher(JoinHandle<()>);

impl Drop for RouteWatcher {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl RouteWatcher {
    pub(crate) fn follow(invalidate: impl Fn() + Send + 'static) -> Result<Self, DataplaneError> {
        // Otherwise each login with its own MTU would make all flows look up their routes.
        let filter = |socket: &_| syscall::attach_filter(socket, WITHOUT_HOST_ROUTES);
        let socket = subscribe(SockProtocol::NetlinkRoute, &GROUPS, filter)
            .and_then(syscall::register)
            .map_err(|e| failed("subscribe to route changes".to_owned(), &e))?;
        Ok(Self(tokio::spawn(async move {
            while let Ok(mut ready) = socket.readable().await {
                // Only the fact of a change matters, not its content or lost messages.
                let read = |_| recv(socket.as_raw_fd(), &mut [0], MsgFlags::MSG_DONTWAIT);
                if (0..MESSAGES_MAX).map(read).any(|read| read == Err(Errno::EAGAIN)) {
                    ready.clear_ready();
                }
                invalidate();
                tokio::time::sleep(BURST).await;
                // Invalidate again: the kernel announces a deletion before it takes effect.
                invalidate();
            }
        })))
    }
}
