//! Invalidates the fast path's route cache (`bpf/routes.h`) when routes, rules, links or neighbours change.

use crate::ebpf::abi::RoutingValue;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use crate::sys::monitor::{WITHOUT_HOST_ROUTES, subscribe};
use crate::sys::mutex::lock;
use crate::sys::rtnl::failed;
use crate::sys::syscall;
use aya::maps::{Array, MapData};
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, SockProtocol, recv};
use std::os::fd::AsRawFd;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinHandle;

/// Groups of rtnetlink: `RTNLGRP_LINK`, `_NEIGH`, `_IPV4_ROUTE`, `_IPV4_RULE`, `_IPV6_ROUTE`, `_IPV6_RULE`, `_NEXTHOP`.
const GROUPS: [u32; 7] = [1, 3, 7, 8, 11, 19, 32];
/// Changes within this interval are coalesced, since routing daemons make thousands at once.
const BURST: Duration = Duration::from_millis(50);
/// Messages discarded per round; more than the socket can hold.
const MESSAGES_MAX: usize = 1024;

/// The map `route_changes` and its value.
struct Routing {
    map: Array<MapData, RoutingValue>,
    value: RoutingValue,
}

impl Routing {
    fn invalidate(&mut self, remote_groups: u64) -> Result<(), DataplaneError> {
        let generation = self.value.generation.wrapping_add(1);
        let value = RoutingValue { generation, pad: 0, remote_groups };
        self.map.set(0, value, 0).map_err(map_error("route_changes"))?;
        self.value = value;
        Ok(())
    }
}

/// Background task that watches rtnetlink until dropped.
pub(crate) struct RouteWatcher {
    routing: Arc<Mutex<Routing>>,
    task: JoinHandle<()>,
}

impl Drop for RouteWatcher {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl RouteWatcher {
    pub(crate) fn follow(map: Array<MapData, RoutingValue>) -> Result<Self, DataplaneError> {
        // Otherwise each login with its own MTU would make all flows look up their routes.
        let filter = |socket: &_| syscall::attach_filter(socket, WITHOUT_HOST_ROUTES);
        let socket = subscribe(SockProtocol::NetlinkRoute, &GROUPS, filter)
            .and_then(syscall::register)
            .map_err(|e| failed("subscribe to route changes".to_owned(), &e))?;
        let routing = Arc::new(Mutex::new(Routing { map, value: RoutingValue::default() }));
        let shared = Arc::clone(&routing);
        let invalidate = move || {
            let mut routing = lock(&shared);
            let remote_groups = routing.value.remote_groups;
            let _ = routing.invalidate(remote_groups);
        };
        let task = tokio::spawn(async move {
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
        });
        Ok(Self { routing, task })
    }

    /// Sets the slots whose networks are routed to another node. If they differ from before, cached routes are invalid at
    /// once.
    pub(crate) fn set_remote(&self, slots: impl Iterator<Item = u8>) -> Result<(), DataplaneError> {
        let bits = slots.fold(0, |bits, slot| bits | 1 << slot);
        let mut routing = lock(&self.routing);
        if bits == routing.value.remote_groups { Ok(()) } else { routing.invalidate(bits) }
    }
}
