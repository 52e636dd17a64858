//! Invalidates the fast path's route cache (`bpf/routes.h`) when routes, rules, links or neighbours change.
//!
//! The flow cache has no route for a download, so a new route that discards packets invalidates all of it.

use crate::error::DataplaneError;
use crate::fast_path::regions::Stale;
use crate::sys::monitor::{DELROUTE, Messages, NEWROUTE, WITHOUT_HOST_ROUTES, subscribe};
use crate::sys::netlink::find;
use crate::sys::rtnl::failed;
use crate::sys::syscall;
use ipnet::IpNet;
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, SockProtocol, recv};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;
use tokio::task::JoinHandle;

/// Groups of rtnetlink: `RTNLGRP_LINK`, `_NEIGH`, `_IPV4_ROUTE`, `_IPV4_RULE`, `_IPV6_ROUTE`, `_IPV6_RULE`, `_NEXTHOP`.
const GROUPS: [u32; 7] = [1, 3, 7, 8, 11, 19, 32];
/// Changes within this interval are coalesced, since routing daemons make thousands at once.
const BURST: Duration = Duration::from_millis(50);
/// Datagrams read per round; more than the socket can hold.
const DATAGRAMS_MAX: usize = 1024;
/// Enough for a route or a neighbour. A longer message counts as a change of everything.
const DATAGRAM_BYTES: usize = 4096;
/// Neighbours whose MAC address is remembered.
const NEIGHBOURS_MAX: usize = 4096;

const NEWNEIGH: u16 = 28;
const DELNEIGH: u16 = 29;
/// Bytes of `rtmsg` and of `ndmsg`, after which the attributes follow.
const HEADER_BYTES: usize = 12;
/// The offset of `rtm_type` in `rtmsg`.
const ROUTE_TYPE_AT: usize = 7;

/// Background task that watches rtnetlink until dropped.
#[derive(Debug)]
pub(crate) struct RouteWatcher(JoinHandle<()>);

impl Drop for RouteWatcher {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl RouteWatcher {
    pub(crate) fn follow(
        invalidate: impl Fn(&Stale) + Send + 'static,
        invalidate_flows: impl Fn() + Send + 'static,
    ) -> Result<Self, DataplaneError> {
        // Otherwise each login with its own MTU would make flows look up their routes.
        let filter = |socket: &_| syscall::attach_filter(socket, WITHOUT_HOST_ROUTES);
        let socket = subscribe(SockProtocol::NetlinkRoute, &GROUPS, filter)
            .and_then(syscall::register)
            .map_err(|e| failed("subscribe to route changes".to_owned(), &e))?;
        Ok(Self(tokio::spawn(async move {
            let mut changes =
                Changes { stale: Stale::NONE, has_new_discard: false, macs: BTreeMap::new() };
            while let Ok(mut ready) = socket.readable().await {
                if changes.read(socket.get_ref()) {
                    ready.clear_ready();
                }
                let stale = std::mem::replace(&mut changes.stale, Stale::NONE);
                invalidate(&stale);
                tokio::time::sleep(BURST).await;
                // Invalidate again: the kernel announces a deletion before it takes effect.
                invalidate(&stale);
                if std::mem::take(&mut changes.has_new_discard) {
                    invalidate_flows();
                }
            }
        })))
    }
}

/// What the messages have told.
struct Changes {
    stale: Stale,
    /// Whether a blackhole, unreachable or prohibit route may have been added.
    has_new_discard: bool,
    /// The last MAC address of each neighbour, by ifindex and address; `None` while it is not resolved.
    macs: BTreeMap<([u8; 4], IpAddr), Option<Vec<u8>>>,
}

impl Changes {
    /// Reads the waiting messages. Returns whether none is left.
    fn read(&mut self, socket: &OwnedFd) -> bool {
        let mut bytes = [0; DATAGRAM_BYTES];
        for _ in 0..DATAGRAMS_MAX {
            match recv(socket.as_raw_fd(), &mut bytes, MsgFlags::MSG_DONTWAIT) {
                Err(Errno::EAGAIN) => return true,
                Ok(len) if len < DATAGRAM_BYTES => {
                    for (kind, _, body) in Messages(&bytes[..len]) {
                        self.note(kind, body);
                    }
                }
                // Messages were cut off or lost.
                Ok(_) | Err(_) => {
                    self.stale = Stale::All;
                    self.has_new_discard = true;
                    self.macs.clear();
                }
            }
        }
        false
    }

    fn note(&mut self, kind: u16, body: &[u8]) {
        self.has_new_discard |= kind == NEWROUTE && discards(body);
        match kind {
            NEWROUTE | DELROUTE if let Some(network) = destination(body) => self.stale.add(network),
            // Most of these only report that a neighbour has become stale or reachable again.
            NEWNEIGH | DELNEIGH if self.keeps_its_mac(kind, body) => {}
            _ => self.stale = Stale::All,
        }
    }

    /// Remembers a neighbour's MAC address, and returns whether it is known to have had the same before.
    fn keeps_its_mac(&mut self, kind: u16, body: &[u8]) -> bool {
        let Some((header, attributes)) = body.split_first_chunk::<HEADER_BYTES>() else {
            return false;
        };
        let Some(address) = find(attributes, libc::NDA_DST).and_then(address) else { return false };
        let [_, _, _, _, a, b, c, d, ..] = *header;
        // The kernel names the MAC address only while it uses it.
        let mac = if kind == NEWNEIGH { find(attributes, libc::NDA_LLADDR) } else { None };
        let mac = mac.map(<[u8]>::to_vec);

        if self.macs.len() >= NEIGHBOURS_MAX {
            self.macs.clear();
        }
        self.macs.insert(([a, b, c, d], address), mac.clone()) == Some(mac)
    }
}

/// Returns the destination of a route, or `None` for a default route.
fn destination(body: &[u8]) -> Option<IpNet> {
    let ([_family, prefix_len, ..], attributes) = body.split_first_chunk::<HEADER_BYTES>()?;
    IpNet::new(address(find(attributes, libc::RTA_DST)?)?, *prefix_len).ok()
}

/// Returns whether a route discards its packets.
fn discards(body: &[u8]) -> bool {
    matches!(
        body.get(ROUTE_TYPE_AT),
        Some(&(libc::RTN_BLACKHOLE | libc::RTN_UNREACHABLE | libc::RTN_PROHIBIT))
    )
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(octets) = <[u8; 4]>::try_from(bytes) {
        return Some(octets.into());
    }
    Some(<[u8; 16]>::try_from(bytes).ok()?.into())
}
