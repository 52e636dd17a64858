//! Sends the probes that the core router must return, and receives them.

use super::{ATTEMPTS, Routers, TIMEOUT};
use context::NodeContext;
use dataplane::{PacketSocket, RETURN_PROBE_MAGIC, RETURN_PROBE_PROTOCOL, host};
use ether::{Frame, Ipv4, Ipv6, ethertype};
use futures::future::select_all;
use ipnet::IpNet;
use model::{MacAddr, Vlans};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Enough for the routers of a site.
const HOP_LIMIT: u8 = 8;

/// The MAC address at which each probe came back, by its destination. `None` means that it was lost in every attempt.
pub(super) type Arrivals = BTreeMap<IpAddr, Option<MacAddr>>;

/// The source MAC address of probes.
#[derive(Clone, Copy)]
pub(super) enum Sender {
    /// A group's virtual MAC address, which subscribers' packets have too. The kernel drops it while the fence is closed.
    Group(MacAddr),
    /// The NIC's own.
    Nic,
}

/// Returns the source and destination of the probe for a network's first or last address. Routers drop packets in which the
/// two are equal, so a single address gets its probe from one of `own`, if there is another of its IP version.
fn addresses(network: IpNet, is_last: bool, own: &[IpAddr]) -> (IpAddr, IpAddr) {
    let first = network.network();
    let last = network.broadcast();
    if first == last {
        let other = own.iter().find(|own| **own != last && own.is_ipv4() == last.is_ipv4());
        return (other.copied().unwrap_or(first), last);
    }
    if is_last { (first, last) } else { (last, first) }
}

/// Returns a probe's frame. Its payload is `token`.
fn frame(addresses: (IpAddr, IpAddr), [src, dst]: [MacAddr; 2], token: &[u8]) -> Option<Vec<u8>> {
    let (ethertype, payload) = match addresses {
        (IpAddr::V4(src), IpAddr::V4(dst)) => {
            let packet =
                Ipv4 { src, dst, protocol: RETURN_PROBE_PROTOCOL, ttl: HOP_LIMIT, payload: token };
            (ethertype::IPV4, packet.emit())
        }
        (IpAddr::V6(src), IpAddr::V6(dst)) => {
            let packet = Ipv6 {
                src,
                dst,
                next_header: RETURN_PROBE_PROTOCOL,
                hop_limit: HOP_LIMIT,
                payload: token,
            };
            (ethertype::IPV6, packet.emit())
        }
        (IpAddr::V4(_) | IpAddr::V6(_), _) => return None,
    };
    Some(Frame { dst, src, vlans: Vlans::NONE, s_tag: false, ethertype, payload: &payload }.emit())
}

/// Returns the destination address and destination MAC of a probe that carries `token`.
fn arrival(bytes: &[u8], token: &[u8]) -> Option<(IpAddr, MacAddr)> {
    let frame = Frame::parse(bytes).ok()?;
    let (to, payload) = match frame.ethertype {
        ethertype::IPV4 => Ipv4::parse(frame.payload).map(|ip| (ip.dst.into(), ip.payload)).ok()?,
        _ => Ipv6::parse(frame.payload).map(|ip| (ip.dst.into(), ip.payload)).ok()?,
    };
    (payload == token).then_some((to, frame.dst))
}

/// Probes the first and last address of each network. Networks without a known router are left out.
pub(super) async fn run(
    context: &NodeContext,
    routers: &Routers,
    sender: Sender,
    networks: &[IpNet],
) -> Arrivals {
    if networks.is_empty() {
        return Arrivals::new();
    }
    let mut sockets: BTreeMap<String, PacketSocket> = BTreeMap::new();
    for name in context.config.core().interfaces() {
        // If an interface cannot be opened, the networks whose router is behind it are left out.
        if let Ok(socket) = PacketSocket::open_return_probes(name) {
            sockets.insert(name.to_owned(), socket);
        }
    }
    // By the magic, the data plane keeps the probes from the subscribers that have these addresses. The random part
    // tells this exchange's probes from those of any other.
    let token = &[&RETURN_PROBE_MAGIC[..], &rand::random::<[u8; 12]>()].concat();
    let host_addresses = host::addresses();

    // The socket and the frame of each probe, by its destination.
    let mut probes: BTreeMap<IpAddr, (&PacketSocket, Vec<u8>)> = BTreeMap::new();
    for network in networks {
        let router = if network.addr().is_ipv4() { &routers.ipv4 } else { &routers.ipv6 };
        let Some(router) = router else { continue };
        let Some(socket) = sockets.get(&router.interface) else { continue };
        let source_mac = match sender {
            Sender::Group(mac) => Some(mac),
            Sender::Nic => socket.mac(),
        };
        let Some(source_mac) = source_mac else { continue };
        let own = host_addresses.iter().filter(|(name, _)| *name == router.interface);
        let own: Vec<IpAddr> = own.map(|(_, net)| net.addr()).collect();
        for is_last in [false, true] {
            let (src, dst) = addresses(*network, is_last, &own);
            if let Some(frame) = frame((src, dst), [source_mac, router.mac], token) {
                probes.insert(dst, (socket, frame));
            }
        }
    }

    let mut arrivals: Arrivals = probes.keys().map(|dst| (*dst, None)).collect();
    for _ in 0..ATTEMPTS {
        // A probe that cannot be sent counts as lost.
        for (dst, (socket, frame)) in &probes {
            if arrivals[dst].is_none() {
                let _ = socket.send(frame);
            }
        }
        // A probe may come back on another core interface than it left by. `select_all` needs at least one socket, and
        // there is one whenever a probe is awaited.
        let receive = async {
            while arrivals.values().any(Option::is_none) {
                let reads = sockets.values().map(|socket| {
                    Box::pin(async {
                        let mut buf = [0; 128];
                        let len = socket.recv(&mut buf).await.ok()?.len;
                        arrival(&buf[..len], token)
                    })
                });
                let Some((to, mac)) = select_all(reads).await.0 else { continue };
                arrivals.entry(to).and_modify(|at| *at = Some(mac));
            }
        };
        let _ = tokio::time::timeout(TIMEOUT, receive).await;
    }

    drop(probes);
    super::close(sockets);
    arrivals
}
