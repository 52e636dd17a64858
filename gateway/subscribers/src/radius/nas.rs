//! The NAS address as the source of requests.
//!
//! Responses to that address reach only the active node of one group. Another node, which is active for another group,
//! has that node send its datagrams and return the responses.

use super::Radius;
use config::{RadiusConfig, RadiusSource};
use context::NodeContext;
use context::peer::request;
use dataplane::NasAddress;
use model::{Group, Ipv4Net, NodeId};
use raft_store::State;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::net::UdpSocket;

/// How long a relayed request waits for its response.
const RELAY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum relayed requests that wait, each with a socket.
pub(super) const RELAYED_MAX: usize = 512;

/// Returns the group that holds the NAS address: the group with that core address, else the first group whose core
/// network contains the address, else the first group.
pub(crate) fn nas_group(address: Ipv4Addr, state: &State) -> Option<&Group> {
    if let Some(group) = state.groups().find(|group| group.core_address == address) {
        return Some(group);
    }
    let on_link = state.groups().find(|group| {
        Ipv4Net::around(group.core_address, group.core_prefix_len)
            .is_some_and(|net| net.contains(address))
    });
    on_link.or_else(|| state.groups().next())
}

/// Returns the NAS address if it is the source of requests.
pub(crate) fn nas_source(config: &RadiusConfig) -> Option<Ipv4Addr> {
    if config.source == RadiusSource::NasAddress { config.nas_address() } else { None }
}

/// Sends a client's datagrams from the NAS address.
#[derive(Clone)]
pub(super) struct NasRoute {
    pub(super) context: NodeContext,
    pub(super) address: Ipv4Addr,
}

impl NasRoute {
    /// Opens a socket whose datagrams leave with the NAS address.
    pub(super) fn bind() -> io::Result<UdpSocket> {
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::DGRAM, None)?;
        // The programmer may not have added the address yet.
        socket.set_freebind_v4(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&SocketAddr::from((NasAddress::LOCAL, 0)).into())?;
        UdpSocket::from_std(socket.into())
    }

    /// Returns the node that receives the responses, or `None` if this node receives them itself.
    pub(super) fn relay_node(&self) -> Option<NodeId> {
        nas_group(self.address, &self.context.store.state())?
            .owner
            .filter(|owner| *owner != self.context.me)
    }

    /// Has `node` send a datagram, and returns the response.
    pub(super) async fn relay(
        &self,
        node: NodeId,
        server: SocketAddr,
        payload: Vec<u8>,
    ) -> Option<Vec<u8>> {
        self.context
            .request(node, &request::RadiusRelay { server, payload }, RELAY_TIMEOUT)
            .await
            .ok()?
    }
}

impl Radius {
    /// Sends another node's datagram to a configured server. Returns `None` without a response.
    pub async fn relay(&self, request: &request::RadiusRelay) -> Option<Vec<u8>> {
        let is_server = self.setup.borrow().config.hosts().any(|host| host == request.server.ip());
        if !is_server {
            return None;
        }
        let _slot = self.relayed.try_acquire().ok()?;
        let socket = NasRoute::bind().ok()?;
        socket.connect(request.server).await.ok()?;
        socket.send(&request.payload).await.ok()?;
        let mut response = Vec::with_capacity(::radius::PACKET_OCTETS_MAX);
        tokio::time::timeout(RELAY_TIMEOUT, socket.recv_buf(&mut response)).await.ok()?.ok()?;
        Some(response)
    }
}
