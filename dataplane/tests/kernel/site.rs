//! A small dual-stack site on the lab: two subscribers behind CGNAT and one with a public address, all on PPPoE.

use crate::frame::{ACK, ESP, Encap, GRE, SYN, TCP, UDP, checksum, checksum6, ipv4, ipv6};
use crate::ipv6::{group6, prepare};
use crate::lab::{CLIENT_MAC, Lab, ROUTER_MAC, VMAC, drain, session};
use crate::nat::{PUBLIC, private, replicated};
use dataplane::{GroupConfig, PoolRoute, SessionEntry};
use model::firewall::{
    Addresses, Direction, Endpoint, FilterRule, Interface, NatRule, PortRange, Ports, Traffic,
    Translation, Verdict,
};
use model::{NatBlock, SessionId};
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, send, socket};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsRawFd as _;

/// Ports of a block. The subscribers' blocks follow each other from 2048.
pub(crate) const BLOCK_PORTS: u16 = 1024;
/// Bytes after the TCP or UDP header.
const PAYLOAD_BYTES: usize = 40;

/// Where a packet enters or leaves the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Host {
    /// A subscriber, by its PPPoE session ID. The first two are behind CGNAT.
    Subscriber(u8),
    Core,
}

pub(crate) const PRIVATE: Host = Host::Subscriber(1);
pub(crate) const NEIGHBOUR: Host = Host::Subscriber(2);
pub(crate) const PUBLIC_HOST: Host = Host::Subscriber(3);

impl Host {
    /// Returns the subscriber's address, or that of a server.
    pub(crate) fn address(self, is_ipv6: bool) -> IpAddr {
        match (self, is_ipv6) {
            (Self::Subscriber(n), true) => {
                Ipv6Addr::new(0x2001, 0xdb8, 0x100, n.into(), 0, 0, 0, 9).into()
            }
            (Self::Subscriber(n), false) if self.block().is_some() => [100, 64, 0, 10 + n].into(),
            (Self::Subscriber(n), false) => [198, 18, 0, 10 + n].into(),
            (Self::Core, true) => Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0, 7).into(),
            (Self::Core, false) => [198, 51, 100, 7].into(),
        }
    }

    /// Returns an IPv4 endpoint of this host.
    pub(crate) fn at(self, port: u16) -> SocketAddr {
        SocketAddr::new(self.address(false), port)
    }

    pub(crate) fn of(address: IpAddr) -> Self {
        let mut subscribers = [PRIVATE, NEIGHBOUR, PUBLIC_HOST].into_iter();
        subscribers.find(|host| host.address(address.is_ipv6()) == address).unwrap_or(Self::Core)
    }

    pub(crate) fn block(self) -> Option<NatBlock> {
        let Self::Subscriber(n @ ..=2) = self else { return None };
        let first_port = (u16::from(n) + 1) * BLOCK_PORTS;
        Some(NatBlock { public: PUBLIC, first_port, last_port: first_port + BLOCK_PORTS - 1 })
    }

    pub(crate) fn entry(self) -> SessionEntry {
        let (Self::Subscriber(n), IpAddr::V4(address)) = (self, self.address(false)) else {
            panic!()
        };
        let link = format!("2001:db8:100:{n}::/64").parse().unwrap();
        SessionEntry {
            id: SessionId(n.into()),
            address,
            networks6: [link].into_iter().collect(),
            nat: self.block(),
            ..session(Encap::pppoe(n.into()))
        }
    }

    /// Sends an IP packet from here.
    pub(crate) fn send(self, lab: &Lab, ip: &[u8]) {
        match self {
            Self::Subscriber(n) => {
                lab.client.send(&Encap::pppoe(n.into()).data(VMAC, CLIENT_MAC, ip))
            }
            Self::Core => lab.core.send(&Encap::PLAIN.data(VMAC, ROUTER_MAC, ip)),
        }
        .unwrap();
    }
}

/// The addresses, ports and protocol of a packet. ESP and GRE have port 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tuple {
    pub(crate) protocol: u8,
    pub(crate) from: SocketAddr,
    pub(crate) to: SocketAddr,
}

impl std::fmt::Display for Tuple {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "protocol {} from {} to {}", self.protocol, self.from, self.to)
    }
}

impl Tuple {
    pub(crate) fn has_ports(self) -> bool {
        [TCP, UDP].contains(&self.protocol)
    }

    pub(crate) fn udp(from: SocketAddr, to: SocketAddr) -> Self {
        Self { protocol: UDP, from, to }
    }

    pub(crate) fn tcp(from: SocketAddr, to: SocketAddr) -> Self {
        Self { protocol: TCP, from, to }
    }

    pub(crate) fn reply(self) -> Self {
        Self { from: self.to, to: self.from, ..self }
    }

    /// Builds a packet with correct checksums. `flags` apply to TCP; a SYN has an MSS of 1460.
    pub(crate) fn packet(self, flags: u8) -> Vec<u8> {
        self.packet_of(flags, PAYLOAD_BYTES)
    }

    pub(crate) fn packet_of(self, flags: u8, payload_bytes: usize) -> Vec<u8> {
        let mut t = [self.from.port().to_be_bytes(), self.to.port().to_be_bytes()].concat();
        if self.protocol != TCP {
            t.extend(u16::try_from(8 + payload_bytes).unwrap().to_be_bytes());
            t.resize(8 + payload_bytes, 0);
        } else {
            t.extend([0, 0, 0, 1, 0, 0, 0, 1, 0x60, flags, 0xff, 0xff, 0, 0, 0, 0]);
            t.extend(if flags & SYN == 0 { [1; 4] } else { [2, 4, 0x05, 0xb4] });
            t.resize(24 + if flags & SYN == 0 { payload_bytes } else { 0 }, 0);
        }
        self.around(t)
    }

    /// Builds a SYN with these options, which must be whole words.
    pub(crate) fn syn_with(self, options: &[u8]) -> Vec<u8> {
        let mut t = [self.from.port().to_be_bytes(), self.to.port().to_be_bytes()].concat();
        let offset = u8::try_from((20 + options.len()) / 4).unwrap() << 4;
        t.extend([0, 0, 0, 1, 0, 0, 0, 0, offset, SYN, 0xff, 0xff, 0, 0, 0, 0]);
        t.extend(options);
        self.around(t)
    }

    /// Builds a segment of an open TCP connection.
    pub(crate) fn segment_with(self, payload: &[u8]) -> Vec<u8> {
        let mut t = [self.from.port().to_be_bytes(), self.to.port().to_be_bytes()].concat();
        t.extend([0, 0, 0, 1, 0, 0, 0, 1, 0x50, ACK, 0xff, 0xff, 0, 0, 0, 0]);
        t.extend(payload);
        self.around(t)
    }

    /// Sets the checksum of a TCP segment or a UDP datagram, and adds the IP header.
    fn around(self, mut t: Vec<u8>) -> Vec<u8> {
        let (at, sum) = (if self.protocol == TCP { 16 } else { 6 }, self.checksum(&t));
        t[at..at + 2].copy_from_slice(&sum.to_be_bytes());
        match (self.from.ip(), self.to.ip()) {
            (IpAddr::V4(from), IpAddr::V4(to)) => ipv4(self.protocol, from, to, &t),
            (from, to) => ipv6(self.protocol, mapped(from), mapped(to), &t),
        }
    }

    fn checksum(self, transport: &[u8]) -> u16 {
        // The two pseudo headers have the same sum if IPv4 addresses are padded with zeros.
        let padded = |ip| match ip {
            IpAddr::V4(ip) => ip.to_ipv6_compatible(),
            IpAddr::V6(ip) => ip,
        };
        checksum6(self.protocol, padded(self.from.ip()), padded(self.to.ip()), transport)
    }

    /// Reads a whole packet as [`Self::packet`] builds it, and checks its checksums.
    pub(crate) fn of(ip: &[u8]) -> Option<Self> {
        let (from, to, protocol, t) = if ip[0] >> 4 == 4 {
            assert_eq!(checksum(&ip[..20]), 0, "{ip:x?}");
            let at = |at: usize| IpAddr::from(<[u8; 4]>::try_from(&ip[at..at + 4]).unwrap());
            (at(12), at(16), ip[9], &ip[20..])
        } else {
            let at = |at: usize| IpAddr::from(<[u8; 16]>::try_from(&ip[at..at + 16]).unwrap());
            (at(8), at(24), ip[6], &ip[40..])
        };
        let end = |ip, at: usize| SocketAddr::new(ip, u16::from_be_bytes([t[at], t[at + 1]]));
        let this = [TCP, UDP, ESP, GRE].contains(&protocol).then(|| Self {
            protocol,
            from: end(from, 0),
            to: end(to, 2),
        })?;
        assert!(!this.has_ports() || this.checksum(t) == 0, "{this:?}");
        Some(this)
    }
}

fn mapped(address: IpAddr) -> Ipv6Addr {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped(),
        IpAddr::V6(address) => address,
    }
}

/// Splits a packet into two fragments. Only the first has ports.
pub(crate) fn fragments(packet: &[u8], id: u16) -> [Vec<u8>; 2] {
    let is_ipv6 = packet[0] >> 4 == 6;
    let (header, payload) = packet.split_at(if is_ipv6 { 40 } else { 20 });
    // Linux takes shorter first fragments of IPv6 for an attack.
    let (first, rest) = payload.split_at(1280);
    [(first, 0_u16, 1), (rest, 1280, 0)].map(|(part, offset, more)| {
        let mut ip = header.to_vec();
        let bytes = u16::try_from(part.len()).unwrap();
        if is_ipv6 {
            ip.extend(
                [[ip[6], 0], (offset | more).to_be_bytes(), [0; 2], id.to_be_bytes()].concat(),
            );
            ip[4..7].copy_from_slice(&[&(bytes + 8).to_be_bytes()[..], &[44]].concat());
        } else {
            ip[2..8].copy_from_slice(
                &[bytes + 20, id, (offset / 8) | (more << 13)].map(u16::to_be_bytes).concat(),
            );
            set_header_checksum(&mut ip);
        }
        [&ip, part].concat()
    })
}

pub(crate) fn set_header_checksum(ip: &mut [u8]) {
    ip[10..12].fill(0);
    let sum = checksum(&ip[..20]);
    ip[10..12].copy_from_slice(&sum.to_be_bytes());
}

/// Joins two fragments in order, which must have the same addresses.
pub(crate) fn reassemble(first: &[u8], second: &[u8]) -> Vec<u8> {
    if first[0] >> 4 == 4 {
        assert_eq!(first[12..20], second[12..20]);
        return [first, &second[20..]].concat();
    }
    assert_eq!(first[8..40], second[8..40]);
    [&first[..6], &[first[40], first[7]], &first[8..40], &first[48..], &second[48..]].concat()
}

/// Takes the IP packets that have left the node, without its own link-local ones.
pub(crate) fn arrived(lab: &Lab) -> Vec<(Host, Vec<u8>)> {
    let down = drain(&lab.client).into_iter().filter(|f| f[12..14] == [0x88, 0x64]);
    let is_forwarded =
        |f: &Vec<u8>| f[..6] == ROUTER_MAC.0 && matches!(f[12..14], [8, 0] | [0x86, 0xdd]);
    let up =
        drain(&lab.core).into_iter().filter(is_forwarded).map(|f| (Host::Core, f[14..].to_vec()));
    down.map(|f| (Host::Subscriber(f[17]), f[22..].to_vec())).chain(up).collect()
}

/// Sends an IP packet, and returns the next one that leaves the node.
pub(crate) async fn exchange(lab: &Lab, from: Host, ip: &[u8]) -> (Host, Vec<u8>) {
    from.send(lab, ip);
    let mut got = Vec::new();
    let what = format!("a packet after {ip:x?}");
    lab.wait(&what, || {
        got.extend(arrived(lab));
        !got.is_empty()
    })
    .await;
    assert_eq!(got.len(), 1, "{what}: {got:x?}");
    got.remove(0)
}

/// Sends a packet from its source, and returns it as it leaves the node, at the host of its destination.
pub(crate) async fn forward(lab: &Lab, sent: Tuple, flags: u8) -> Tuple {
    let (host, ip) = exchange(lab, Host::of(sent.from.ip()), &sent.packet(flags)).await;
    let got = Tuple::of(&ip).unwrap_or_else(|| panic!("{sent:?} became {ip:x?}"));
    assert_eq!(host, Host::of(got.to.ip()), "{got:?}");
    got
}

/// Checks that a packet is dropped. If it passed, it would arrive in place of the next one.
pub(crate) async fn assert_dropped(lab: &Lab, from: Host, ip: &[u8]) {
    from.send(lab, ip);
    let marker = Tuple::udp(PRIVATE.at(9), ([198, 51, 100, 8], 9).into());
    assert_eq!(forward(lab, marker, 0).await.to, marker.to);
}

/// Sets up the site, with the fence open.
pub(crate) async fn open(lab: &Lab) {
    prepare(lab).await;
    program(lab).await;
}

/// Returns the group, which has a pool behind CGNAT and a public one.
pub(crate) fn group() -> GroupConfig {
    let mut group = group6();
    let public = PoolRoute { network: Ipv4Addr::new(198, 18, 0, 0), ..group.pools[0].clone() };
    group.pools[0].nat = Some(private());
    group.pools.push(public);
    group
}

async fn program(lab: &Lab) {
    lab.dp().put_group(&group()).await.unwrap();
    for host in [PRIVATE, NEIGHBOUR, PUBLIC_HOST] {
        lab.put(host.entry()).await;
    }
    lab.open_fence();
}

/// Replaces the node by one that has only the sessions and what this one has replicated. It has no firewall yet.
pub(crate) async fn take_over(lab: &mut Lab) {
    let entries = replicated(lab);
    lab.dp.take().unwrap().purge().await.unwrap();
    // `IPCTNL_MSG_CT_DELETE` without attributes flushes conntrack.
    let flush =
        [&20_u32.to_ne_bytes()[..], &0x102_u16.to_ne_bytes(), &1_u16.to_ne_bytes(), &[0; 12]];
    let netlink = socket(
        AddressFamily::Netlink,
        SockType::Raw,
        SockFlag::empty(),
        SockProtocol::NetlinkNetFilter,
    );
    send(netlink.unwrap().as_raw_fd(), &flush.concat(), MsgFlags::empty()).unwrap();
    lab.reopen().await;
    assert_eq!(lab.dp().flows(0, 1).await.unwrap(), [], "the new node knows no flow");
    program(lab).await;
    lab.dp().learn(&entries).unwrap();
}

/// Returns the endpoint of a rule that matches exactly this one.
pub(crate) fn only(end: SocketAddr) -> Endpoint {
    let ports = Ports::Range(PortRange { first: end.port(), last: end.port() });
    Endpoint { addresses: Addresses::Network(end.ip().into()), ports }
}

/// Returns a rule that translates the destination of TCP and UDP flows.
pub(crate) fn dnat(interface: Interface, destination: Endpoint, to: SocketAddr) -> NatRule {
    let protocol = model::firewall::Protocol::TcpUdp;
    NatRule {
        id: format!("to{}", to.port()),
        interface,
        traffic: Traffic { protocol, destination, ..Traffic::default() },
        translation: Translation::Destination(to.ip(), Some(to.port())),
    }
}

/// Returns a rule against new flows from the core.
pub(crate) fn no_inbound() -> FilterRule {
    let all = crate::firewall::rule("inbound", Verdict::Drop, Traffic::default());
    FilterRule { interface: Some(Interface::Core), direction: Direction::In, ..all }
}
