//! Input and output types of the data plane: ports, groups, sessions, counters and drift.

pub(crate) mod core;
pub(crate) mod limit;
pub(crate) mod overhead;

use crate::config::core::Core;
use crate::config::overhead::Overhead;
use ipnet::IpNet;
use model::{
    Attachment, DownAndUp, GroupId, Ipv4Net, Ipv4Range, Ipv6Net, MacAddr, NatBlock, NatPool,
    PortId, Rate, Session, SessionId, SessionKind, VlanSet,
};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4};
use std::path::PathBuf;

/// A management interface. Subscribers cannot reach its network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Management {
    /// Its name.
    pub interface: String,
    /// Whether the core cannot reach its network either, except with replies and through port forwards.
    pub is_isolated: bool,
}

/// Data plane configuration of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Subscriber-facing ports.
    pub access: Vec<AccessPort>,
    /// The interfaces towards the core.
    pub core: Core,
    /// The dedicated management interface, if any.
    pub management: Option<Management>,
    /// XDP attach mode.
    pub xdp: XdpMode,
    /// Rate enforcement method.
    pub shaper: Shaper,
    /// Whether the XDP fast path is enabled.
    pub fast: bool,
    /// Directory for pinned maps and links, such as `/sys/fs/bpf/tandem/node1`. Each daemon needs its own.
    pub pin_dir: PathBuf,
}

impl Config {
    /// Returns the access interfaces, without duplicates.
    pub(crate) fn access_interfaces(&self) -> impl Iterator<Item = &str> {
        let names: BTreeSet<&str> = self.access.iter().map(|port| &*port.interface).collect();
        names.into_iter()
    }

    /// Returns the access and core interfaces.
    pub(crate) fn interfaces(&self) -> impl Iterator<Item = &str> {
        self.access_interfaces().chain(self.core.interfaces())
    }

    /// Returns the shapers for upload and download. With a class on each of several core interfaces a subscriber would
    /// get its rate on each, so upload is then policed.
    pub(crate) fn shapers(&self) -> DownAndUp<Shaper> {
        let is_spread = self.core.interfaces().count() > 1;
        let up = if is_spread { Shaper::Policer } else { self.shaper };
        DownAndUp { down: self.shaper, up }
    }
}

/// A subscriber-facing interface, or a set of VLANs on one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessPort {
    /// Cluster-wide port ID.
    pub port: PortId,
    /// Interface name on this node.
    pub interface: String,
    /// Whether the outer tag towards subscribers is an S-tag (TPID 0x88a8). If unset, only QinQ frames get one.
    pub service_tag: Option<bool>,
    /// Outer VLANs of this port. If empty, the port takes all VLANs that no other port on the interface claims.
    pub vlans: VlanSet,
}

/// XDP attach mode for access interfaces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum XdpMode {
    /// Native if the driver supports it, otherwise generic.
    #[default]
    Auto,
    /// Generic XDP: works on every interface, and is faster than native on veth.
    Generic,
    /// Native XDP; fails without driver support.
    Native,
}

/// Method that enforces session rates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Shaper {
    /// A token bucket per direction in the eBPF programs. Drops excess traffic.
    #[default]
    Policer,
    /// An HTB class per direction. Queues excess traffic.
    Htb,
    /// HTB with CAKE as the leaf qdisc if the kernel has it, and the given link-layer overhead.
    Cake(Overhead),
}

/// A group as this node programs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// Group ID.
    pub id: GroupId,
    /// Virtual MAC address. Must differ from every interface's own address.
    pub vmac: MacAddr,
    /// Next hop for the group's pools on the core network. The daemon answers ARP for it, unless it is the node's own.
    pub core_address: Ipv4Addr,
    /// Prefix length of the core network.
    pub core_prefix_len: u8,
    /// Access ports that it serves.
    pub ports: Vec<PortId>,
    /// Pool gateways, held as /32 on the loopback interface so that the kernel answers pings.
    pub gateways: Vec<Ipv4Addr>,
    /// IPv4 subscriber networks.
    pub pools: Vec<PoolRoute>,
    /// IPv6 subscriber networks.
    pub ipv6: Vec<Ipv6Route>,
}

/// Source addresses of subscribers whose groups have no port on this node. They are blocked from its services like
/// local subscribers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteSubscribers {
    /// IPv4 pool networks.
    pub networks: BTreeSet<Ipv4Net>,
    /// Public CGNAT addresses.
    pub public: BTreeSet<Ipv4Range>,
    /// IPv6 networks.
    pub networks6: BTreeSet<Ipv6Net>,
}

/// An IPv4 subscriber network and its access port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolRoute {
    /// Network address.
    pub network: Ipv4Addr,
    /// Prefix length.
    pub prefix_len: u8,
    /// The access port that the route points at.
    pub port: PortId,
    /// IPv4 MTU in bytes: [`PoolRoute::MTU_PPPOE`], or 1500 for IPoE.
    pub mtu: u16,
    /// CGNAT settings, if the addresses are private.
    pub nat: Option<NatPool>,
}

impl PoolRoute {
    /// MTU of PPPoE over standard Ethernet, in bytes. RFC 2516 §7.
    pub const MTU_PPPOE: u16 = 1492;
}

/// An IPv6 subscriber network and its access port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ipv6Route {
    /// The network.
    pub network: Ipv6Net,
    /// Gateway address, inside or outside the network. Every node has it on its loopback interface.
    pub router: Ipv6Addr,
    /// The access port that the route points at.
    pub port: PortId,
    /// IPv6 MTU in bytes.
    pub mtu: u16,
}

/// Length of the IPv4-mapped prefix `::ffff:0:0/96`.
const MAPPED_PREFIX_LEN: u8 = 96;

/// The prefixes of a session other than its IPv4 address: IPv6 link prefix, address and delegated prefix, and routed
/// IPv4 networks as IPv4-mapped prefixes (RFC 4291 §2.5.5.2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Networks6([Option<Ipv6Net>; Self::MAX]);

impl Networks6 {
    /// Maximum prefixes per session.
    pub const MAX: usize = 8;

    /// Iterates over the prefixes.
    pub fn iter(self) -> impl Iterator<Item = Ipv6Net> {
        self.0.into_iter().flatten()
    }
}

impl FromIterator<Ipv6Net> for Networks6 {
    /// Keeps the first [`Networks6::MAX`].
    fn from_iter<I: IntoIterator<Item = Ipv6Net>>(all: I) -> Self {
        let mut networks = Self::default();
        for (place, net) in networks.0.iter_mut().zip(all) {
            *place = Some(net);
        }
        networks.0.sort_unstable_by_key(|net| (net.is_none(), *net));
        networks
    }
}

/// A session as this node programs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionEntry {
    /// Cluster-wide session ID.
    pub id: SessionId,
    /// The group that serves it.
    pub group: GroupId,
    /// Port, VLANs and MAC address, checked on every frame. Subscribers behind one router share them.
    pub attachment: Attachment,
    /// IPv4 address, used for anti-spoofing. Every session has one.
    pub address: Ipv4Addr,
    /// Additional allowed source prefixes.
    pub networks6: Networks6,
    /// The headers around its packets.
    pub encapsulation: Encapsulation,
    /// MTU in bytes, if PPP negotiated one other than [`PoolRoute::MTU_PPPOE`].
    pub mtu: Option<u16>,
    /// Whether the outer tag towards the subscriber has TPID 0x88a8 instead of 0x8100.
    pub s_tag: bool,
    /// Rate limits; 0 is unlimited.
    pub rate: Rate,
    /// CGNAT port block, if the pool has NAT.
    pub nat: Option<NatBlock>,
    /// First ports of its further blocks, followed by zeros.
    pub extra_blocks: [u16; model::ExtraBlock::MAX as usize],
    /// Whether traffic is allowed. If not, it is dropped in both directions.
    pub allowed: bool,
    /// Whether it is in the walled garden.
    pub is_restricted: bool,
    /// Whether one of its addresses is in [`Services::inspected`]. The kernel backend sets it.
    pub is_inspected: bool,
    /// Peak rates above `rate`.
    pub burst: Option<model::Burst>,
    /// The lowest of its shared limits.
    pub limit: Option<crate::LimitId>,
    /// The rates that the session keeps even while a shared limit is saturated.
    pub guaranteed: Rate,
}

/// The headers between a frame's VLAN tags and its IP packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encapsulation {
    /// None.
    Ipoe,
    /// PPPoE and PPP.
    Pppoe {
        /// SESSION_ID, which is never 0.
        sid: u16,
    },
    /// IPv4, UDP, L2TP and PPP, on a core port. The attachment is that of the call.
    L2tp {
        /// The LAC.
        lac: SocketAddrV4,
        /// The LAC's ID for the tunnel.
        tunnel: u16,
        /// The LAC's ID for the session.
        session: u16,
    },
}

impl Encapsulation {
    /// Whether the subscriber speaks PPP.
    pub(crate) fn is_ppp(self) -> bool {
        match self {
            Self::Ipoe => false,
            Self::Pppoe { .. } | Self::L2tp { .. } => true,
        }
    }

    /// Returns the shaper that its sessions get. Both directions of a tunnel use the core port, where a session can have
    /// only one class.
    pub(crate) fn shaper(self, configured: Shaper) -> Shaper {
        if self.is_tunnel() { Shaper::Policer } else { configured }
    }

    pub(crate) fn is_tunnel(self) -> bool {
        matches!(self, Self::L2tp { .. })
    }

    fn of(ppp: &model::PppSession) -> Self {
        match ppp.transport {
            model::PppTransport::Pppoe { sid } => Self::Pppoe { sid },
            model::PppTransport::L2tp(_) => match &ppp.agent.tunnel {
                Some(line) => Self::L2tp {
                    lac: line.lac,
                    tunnel: line.peer_tunnel,
                    session: line.peer_session,
                },
                // This does not occur: the state machine gives every L2TP session its tunnel.
                None => Self::Ipoe,
            },
        }
    }
}

/// Returns a network as an IPv6 prefix. An IPv4 network becomes IPv4-mapped.
fn as_ipv6(net: IpNet) -> Option<Ipv6Net> {
    match net {
        IpNet::V4(net) => {
            Ipv6Net::around(net.addr().to_ipv6_mapped(), MAPPED_PREFIX_LEN + net.prefix_len())
        }
        IpNet::V6(net) => Ipv6Net::around(net.addr(), net.prefix_len()),
    }
}

/// Returns the networks of a session without the first, which is its IPv4 address.
fn networks6(session: &Session) -> Networks6 {
    session.networks().skip(1).filter_map(as_ipv6).collect()
}

impl From<&Session> for SessionEntry {
    /// Assumes that QinQ uses an 802.1ad S-tag as the outer tag; [`AccessPort::service_tag`] overrides this.
    fn from(session: &Session) -> Self {
        let (encapsulation, mtu) = match &session.kind {
            SessionKind::Ppp(ppp) => (Encapsulation::of(ppp), Some(ppp.mtu)),
            SessionKind::Dhcp(_) | SessionKind::Static(_) => (Encapsulation::Ipoe, None),
        };
        Self {
            id: session.id,
            group: session.group,
            attachment: session.station(),
            address: session.address,
            networks6: networks6(session),
            encapsulation,
            mtu: mtu.filter(|mtu| *mtu != PoolRoute::MTU_PPPOE),
            s_tag: session.attachment.vlans.has_service_tag(),
            rate: session.effective.rate,
            nat: session.nat,
            extra_blocks: std::array::from_fn(|i| {
                session.extra_blocks.get(i).map_or(0, |extra| extra.block.first_port)
            }),
            allowed: session.kind.is_allowed(),
            is_restricted: session.effective.restriction.is_some(),
            is_inspected: false,
            burst: session.effective.burst,
            limit: None,
            guaranteed: Rate::default(),
        }
    }
}

impl SessionChange {
    /// Transforms the entry and keeps the kind of change.
    pub(crate) fn map(self, entry: impl FnOnce(SessionEntry) -> SessionEntry) -> Self {
        match self {
            Self::Put(old) => Self::Put(entry(old)),
            Self::Remove(old) => Self::Remove(entry(old)),
        }
    }

    /// Returns the change that programs a session. A session whose attachment is still unknown is kept out of the
    /// kernel.
    #[must_use]
    pub fn of(session: &Session) -> Self {
        let entry = SessionEntry::from(session);
        if session.attachment.is_known() { Self::Put(entry) } else { Self::Remove(entry) }
    }
}

/// One step of [`Dataplane::apply`](crate::Dataplane::apply).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionChange {
    /// Adds a session, or changes the one with the same id.
    Put(SessionEntry),
    /// Removes the session with the same id, if it is there.
    Remove(SessionEntry),
}

/// Traffic of one session since it began, summed over all nodes that carried it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Bytes of IP packets from the subscriber.
    pub bytes_up: u64,
    /// Packets from the subscriber.
    pub packets_up: u64,
    /// Bytes of IP packets to the subscriber.
    pub bytes_down: u64,
    /// Packets to the subscriber.
    pub packets_down: u64,
    /// Packets from the subscriber dropped by the policer or the session's queue.
    pub dropped_up: u64,
    /// Packets to the subscriber dropped by the policer or the session's queue.
    pub dropped_down: u64,
}

impl Counters {
    /// Combines the counters of `self` and `other` pairwise with `f`.
    fn join(self, other: Self, f: fn(u64, u64) -> u64) -> Self {
        Self {
            bytes_up: f(self.bytes_up, other.bytes_up),
            packets_up: f(self.packets_up, other.packets_up),
            bytes_down: f(self.bytes_down, other.bytes_down),
            packets_down: f(self.packets_down, other.packets_down),
            dropped_up: f(self.dropped_up, other.dropped_up),
            dropped_down: f(self.dropped_down, other.dropped_down),
        }
    }

    /// Returns the sums.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        self.join(other, u64::saturating_add)
    }

    /// Subtracts `other` from each counter, saturating at zero.
    #[must_use]
    pub fn above(self, other: Self) -> Self {
        self.join(other, u64::saturating_sub)
    }

    /// Returns the larger of each.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        self.join(other, u64::max)
    }
}

/// Number of kernel objects that a reconciliation repaired: tc programs, map entries, classes, NAT elements, nftables
/// tables, routes and bans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Drift {
    /// Desired but absent.
    pub missing: u64,
    /// Present but not desired.
    pub stale: u64,
    /// Present with different content.
    pub changed: u64,
}

impl Drift {
    /// Returns the sums.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            missing: self.missing.saturating_add(other.missing),
            stale: self.stale.saturating_add(other.stale),
            changed: self.changed.saturating_add(other.changed),
        }
    }

    /// Whether the kernel matched the desired state.
    #[must_use]
    pub fn is_none(self) -> bool {
        self == Self::default()
    }
}

/// Services that the node offers to subscribers and VPN peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Services {
    /// TCP and UDP ports that are open to subscribers on their gateway addresses.
    pub ports: BTreeSet<u16>,
    /// The VPN endpoint, if any.
    pub tunnels: Option<VpnEndpoint>,
    /// The destinations that restricted sessions can reach.
    pub walled_garden: WalledGarden,
    /// The settings that close inside networks to subscribers.
    pub inside: InsideSettings,
    /// The cluster's address for RADIUS, if it has one.
    pub nas: Option<NasAddress>,
    /// The reverse proxy's address and ports, while it runs.
    pub proxy: Option<ProxyEndpoint>,
    /// The endpoint of L2TP tunnels, if any.
    pub lns: Option<LnsEndpoint>,
    /// Subscriber networks whose forwarded packets are copied to [`Services::INSPECTION_GROUP`].
    pub inspected: BTreeSet<ipnet::IpNet>,
    /// The networks that may reach the SNMP agents, while they are enabled.
    pub snmp: Option<crate::SnmpAccess>,
}

impl Services {
    /// The NFLOG group from which the intrusion detection reads.
    pub const INSPECTION_GROUP: u16 = 183;

    /// Whether one of the session's networks overlaps an inspected one.
    pub(crate) fn inspects(&self, entry: &SessionEntry) -> bool {
        let mut own = entry.networks6.iter().chain([Ipv6Net::host(entry.address.to_ipv6_mapped())]);
        own.any(|own| {
            self.inspected.iter().copied().filter_map(as_ipv6).any(|net| net.overlaps(own))
        })
    }
}

/// The address of the L2TP network server. Every data node has it, and uses it only while the group's fence is open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LnsEndpoint {
    /// The address.
    pub address: Ipv4Addr,
    /// The group that it follows.
    pub group: GroupId,
    /// The networks of the allowed LACs.
    pub lacs: BTreeSet<IpNet>,
}

impl LnsEndpoint {
    /// The source MAC address with which the daemon injects a subscriber's packet that has arrived at the UDP socket.
    /// The frame is sent on an access port to the MAC address of the L2TP session, and is then checked, billed and
    /// routed. Mirrors `HANDOFF_TUNNEL`.
    pub const INJECTED: MacAddr = MacAddr([0x55, 0x4c, 0, 0, 0, 0]);
}

/// The address of the reverse proxy. Every data node has it, and the core sends its packets to a group's active node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyEndpoint {
    /// The address.
    pub address: Ipv4Addr,
    /// Its open TCP ports.
    pub tcp_ports: BTreeSet<u16>,
    /// Its open UDP ports.
    pub udp_ports: BTreeSet<u16>,
}

/// The destinations that restricted sessions can reach besides the node's own services.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WalledGarden {
    /// Networks that they reach with any protocol.
    pub allowed: BTreeSet<ipnet::IpNet>,
    /// The only DNS servers that they reach.
    pub dns_servers: BTreeSet<ipnet::IpNet>,
    /// The server that answers the queries for other servers, for the subscribers of each network. It is in `dns_servers`.
    pub pool_servers: Vec<(ipnet::IpNet, IpAddr)>,
    /// The local TCP port to which their other HTTP connections are redirected.
    pub redirect_port: Option<u16>,
}

/// The operator's part in the *inside* networks, which subscribers cannot reach. The node adds the private ranges, the
/// networks of its own interfaces, and the members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InsideSettings {
    /// The servers that the cluster itself uses.
    pub servers: BTreeSet<IpAddr>,
    /// The sockets of the RADIUS servers. They stay closed even if their host is open.
    pub radius: BTreeSet<SocketAddr>,
    /// The networks that are exempt from CGNAT, and therefore open.
    pub nat_exempt: BTreeSet<IpNet>,
    /// The subscribers' DNS servers, whose port 53 is open.
    pub resolvers: BTreeSet<IpNet>,
    /// The interfaces besides the core ports that lead to the Internet.
    pub uplinks: BTreeSet<String>,
    /// Whether the dropped packets go to the firewall log.
    pub is_logged: bool,
}

/// An address that no interface has, and that reaches whichever node is active for the group that it is routed to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NasAddress {
    /// The address.
    pub address: Ipv4Addr,
    /// The hosts that may send UDP to it through the core.
    pub servers: BTreeSet<Ipv4Addr>,
    /// The servers that are behind a VPN tunnel instead.
    pub tunnel_servers: BTreeSet<Ipv4Addr>,
}

impl NasAddress {
    /// The address on the loopback interface that stands for the NAS address. nftables translates between the two.
    pub const LOCAL: Ipv4Addr = Ipv4Addr::new(169, 254, 18, 12);
}

/// The local endpoint of WireGuard and IPsec tunnels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VpnEndpoint {
    /// The group whose active node terminates the tunnels.
    pub group: GroupId,
    /// The address that peers connect to.
    pub address: Ipv4Addr,
    /// UDP ports of the tunnels. Other ports on this address are closed.
    pub ports: BTreeSet<u16>,
    /// Networks behind IPsec peers. Their traffic skips the fast path and crosses the core only encrypted.
    pub protected: BTreeSet<ipnet::Ipv4Net>,
    /// The node's own TCP and UDP ports that peers may reach through the tunnels.
    pub open_ports: BTreeSet<u16>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_order_does_not_matter() {
        let all = ["2001:db8:1::/64", "2001:db8::5/128", "2001:db8:7000::/56"];
        let all = all.map(|net| net.parse::<Ipv6Net>().unwrap());
        let networks = Networks6::from_iter(all);
        assert_eq!(networks, all.into_iter().rev().collect());
        assert!(networks.iter().eq([all[1], all[0], all[2]]));
        assert_eq!(Networks6::from_iter(all[..1].iter().copied()).iter().count(), 1);
    }

    #[test]
    fn adding_the_difference_gives_the_maximum() {
        let own = Counters { bytes_up: 100, packets_up: 7, ..Counters::default() };
        let reported = Counters { bytes_up: 120, packets_up: 5, ..Counters::default() };
        let missing = reported.above(own);
        assert_eq!(missing, Counters { bytes_up: 20, ..Counters::default() });
        assert_eq!(own.plus(missing), own.max(reported));
    }
}
