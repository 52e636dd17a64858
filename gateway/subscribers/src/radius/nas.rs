//! The source and the path of requests.
//!
//! Responses to the NAS address reach only the active node of one group, and only one node has the VPN tunnels. Another
//! node, which is active for another group, has that node send its datagrams and return the responses.

use super::Radius;
use config::{RadiusConfig, RadiusSource};
use context::NodeContext;
use context::peer::request;
use context::settings::tunnel_group;
use dataplane::NasAddress;
use model::{Group, Ipv4Net, NodeId};
use raft_store::State;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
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

/// Opens a socket for the IP version of `server`. With a NAS address, its IPv4 datagrams leave with that address.
pub(super) async fn bind(server: IpAddr, nas_address: Option<Ipv4Addr>) -> io::Result<UdpSocket> {
    if server.is_ipv6() {
        return UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).await;
    }
    if nas_address.is_none() {
        return UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await;
    }
    let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::DGRAM, None)?;
    // The programmer may not have added the address yet.
    socket.set_freebind_v4(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::from((NasAddress::LOCAL, 0)).into())?;
    UdpSocket::from_std(socket.into())
}

/// The way that a client's datagrams take from a node that forwards packets.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) context: NodeContext,
    /// The source of IPv4 requests, unless that is the node's own address.
    pub(super) nas_address: Option<Ipv4Addr>,
}

impl Route {
    /// Returns the node that receives the responses of `server`, or `None` if this node receives them itself.
    pub(super) fn relay_node(&self, server: IpAddr) -> Option<NodeId> {
        let state = self.context.store.state();
        let group = match tunnel_group(server, &state) {
            Some(group) => group,
            None if server.is_ipv4() => nas_group(self.nas_address?, &state)?,
            // The NAS address is an IPv4 address, so it cannot be the source towards an IPv6 server.
            None => return None,
        };
        group.owner.filter(|owner| *owner != self.context.me)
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
        let setup = self.setup.borrow().clone();
        let server = request.server.ip();
        if !setup.config.hosts().any(|host| host == server) {
            return None;
        }
        let _slot = self.relayed.try_acquire().ok()?;
        let socket = bind(server, nas_source(&setup.config)).await.ok()?;
        socket.connect(request.server).await.ok()?;
        socket.send(&request.payload).await.ok()?;
        let mut response = Vec::with_capacity(::radius::PACKET_OCTETS_MAX);
        tokio::time::timeout(RELAY_TIMEOUT, socket.recv_buf(&mut response)).await.ok()?.ok()?;
        Some(response)
    }
}
