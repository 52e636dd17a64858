//! The cluster's ports at the members' core addresses.

use crate::firewall::{filter, rule};
use crate::frame::{ACK, Encap, SYN, UDP, ipv6, read_tcp, read_udp, tcp, udp, udp6};
use crate::ipv6::{OWN, prepare, session6};
use crate::lab::{
    ADDRESS, CLIENT_MAC, Lab, NODE_ADDRESS, ROUTER_MAC, SERVER, Setup, VMAC, receive, run,
    run_both_paths, run_nft_optional_both_paths, session,
};
use crate::nat;
use dataplane::{
    ClusterAddressKind, ClusterEndpoint, ClusterPorts, Services, SessionEntry, WalledGarden,
};
use model::firewall::{Addresses, ClusterAccess, Endpoint, Ports, Traffic, Verdict};
use model::{Ban, BanScope, MacAddr, UnixMs};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

const ENCAP: Encap = Encap::PLAIN;
const RAFT: u16 = 7400;
const LEASE: u16 = 7401;
const API: u16 = 8443;
/// Another member, behind the core router, where the fast path has a route to it.
const MEMBER: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 12);
const MEMBER6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0, 0x12);
const NODE6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xfe, 0, 0, 0, 0, 0x11);

/// Makes these the members' additional addresses.
pub(crate) async fn set_members(lab: &Lab, members: &[IpAddr]) {
    set_addresses(lab, ClusterAddressKind::Additional, members).await;
}

async fn set_addresses(lab: &Lab, kind: ClusterAddressKind, members: &[IpAddr]) {
    let ports = ClusterPorts { raft: RAFT, lease: LEASE, api: API };
    let endpoints =
        members.iter().map(|&address| ClusterEndpoint { address, kind, ports }).collect();
    lab.dp().set_cluster_endpoints(&endpoints).await.unwrap();
}

/// Opens the other member's host to subscribers, as an operator may. Its cluster ports must stay closed even then.
async fn open_member(lab: &Lab) {
    let walled_garden =
        WalledGarden { allowed: [IpAddr::V4(MEMBER).into()].into(), ..WalledGarden::default() };
    lab.dp().set_services(&Services { walled_garden, ..Services::default() }).await.unwrap();
}

fn members() -> [IpAddr; 4] {
    [NODE_ADDRESS.into(), MEMBER.into(), NODE6.into(), MEMBER6.into()]
}

fn from_core(lab: &Lab, packet: &[u8]) {
    let shown = lab.node_command("ip", "-o link show core0");
    let node: MacAddr = shown.split("link/ether ").nth(1).unwrap()[..17].parse().unwrap();
    lab.core.send(&ENCAP.data(node, ROUTER_MAC, packet)).unwrap();
}

/// Returns the marker of the next datagram.
async fn next_marker(lab: &Lab, socket: &UdpSocket) -> u32 {
    socket.set_nonblocking(true).unwrap();
    let mut marker = [0; 4];
    lab.wait("a datagram", || socket.recv(&mut marker).is_ok()).await;
    u32::from_be_bytes(marker)
}

#[test]
fn subscribers_cannot_send_to_the_cluster_ports_of_any_member() {
    run_nft_optional_both_paths("cluster-up", Setup::default(), async |lab: &mut Lab| {
        prepare(lab).await;
        set_members(lab, &members()).await;
        open_member(lab).await;
        let own6: Ipv6Addr = OWN[0].parse().unwrap();
        let mut packets = Vec::new();
        for (to, to6) in [(NODE_ADDRESS, NODE6), (MEMBER, MEMBER6)] {
            let plain = udp6((own6, 2050), (to6, LEASE), 1, 20);
            // Destination options with only padding, RFC 8200 §4.2.
            let options = [&[UDP, 0, 1, 4, 0, 0, 0, 0], &plain[40..]].concat();
            packets.extend([ipv6(60, own6, to6, &options), plain]);
            packets.push(udp((ADDRESS, 2050), (to, LEASE), 1, 20));
            packets.extend([SYN, ACK].map(|f| tcp((ADDRESS, 2050), (to, RAFT), f, (1, 1), 1)));
        }
        let send = |packet: &[u8]| lab.client.send(&ENCAP.data(VMAC, CLIENT_MAC, packet)).unwrap();
        let is_marked = |marker| move |f: &[u8]| read_udp(f).is_some_and(|u| u.2 == marker);
        lab.put(session6(ENCAP)).await;
        for is_translated in [false, true] {
            if is_translated {
                nat::open(lab).await;
                lab.put(SessionEntry { nat: nat::subscriber().nat, ..session(ENCAP) }).await;
                packets.retain(|packet| packet[0] >> 4 == 4);
            }
            // Another port stays open, and its flow must not open the fast path to that address.
            send(&udp((ADDRESS, 2050), (MEMBER, 53), 2, 20));
            let (frame, _) = receive(&lab.core, "another port", is_marked(2)).await;
            assert_eq!(read_udp(&frame).unwrap().0.0 != ADDRESS, is_translated);
            send(&udp((ADDRESS, 2050), (SERVER, LEASE), 3, 20));
            receive(&lab.core, "another host", is_marked(3)).await;
            for packet in &packets {
                let before = lab.dropped("cluster_port");
                send(packet);
                lab.wait_dropped("cluster_port", before, 1).await;
            }
        }
        set_members(lab, &[NODE_ADDRESS.into()]).await;
        send(&udp((ADDRESS, 2050), (MEMBER, LEASE), 4, 20));
        receive(&lab.core, "a former member", is_marked(4)).await;
    });
}

#[test]
fn only_members_reach_the_cluster_ports_and_no_rule_or_ban_stops_them() {
    run("cluster-core", Setup::default(), async |lab: &mut Lab| {
        prepare(lab).await;
        // The built-in rules drop what comes from a public CGNAT address, such as this member's.
        nat::open(lab).await;
        set_members(lab, &[&members()[..], &[nat::PUBLIC.into()]].concat()).await;
        let destination = Endpoint { addresses: Addresses::Node, ports: Ports::Any };
        let block = rule("self", Verdict::Drop, Traffic { destination, ..Traffic::default() });
        let no_exemptions = ClusterAccess::default();
        lab.dp().set_firewall(&filter(vec![block]), &no_exemptions, UnixMs(0)).await.unwrap();
        let network = "198.51.100.0/24".parse().unwrap();
        lab.dp().set_bans(&[Ban { network, scope: BanScope::All, since: UnixMs(0) }]).unwrap();
        let lease = UdpSocket::bind((NODE_ADDRESS, LEASE)).unwrap();
        let lease6 = UdpSocket::bind((NODE6, LEASE)).unwrap();

        from_core(lab, &udp((SERVER, LEASE), (NODE_ADDRESS, LEASE), 1, 20));
        from_core(lab, &tcp((SERVER, 4000), (NODE_ADDRESS, RAFT), SYN, (1, 0), 0));
        from_core(lab, &udp6((OWN[0].parse().unwrap(), LEASE), (NODE6, LEASE), 1, 20));
        lab.wait_dropped("cluster_port", 0, 3).await;
        for (marker, member) in [(2, MEMBER), (3, nat::PUBLIC)] {
            from_core(lab, &udp((member, LEASE), (NODE_ADDRESS, LEASE), marker, 20));
            assert_eq!(next_marker(lab, &lease).await, marker);
        }
        from_core(lab, &udp6((MEMBER6, LEASE), (NODE6, LEASE), 4, 20));
        assert_eq!(next_marker(lab, &lease6).await, 4);

        // Nothing listens on TCP, so the node resets a connection that the rules accept. They block other ports.
        from_core(lab, &tcp((MEMBER, RAFT), (NODE_ADDRESS, 22), SYN, (1, 0), 0));
        from_core(lab, &tcp((MEMBER, 4000), (NODE_ADDRESS, RAFT), SYN, (1, 0), 0));
        let (reset, _) = receive(&lab.core, "a reset", |f| read_tcp(f).is_some()).await;
        assert_eq!(read_tcp(&reset), Some(((NODE_ADDRESS, RAFT), (MEMBER, 4000))));
        lease.send_to(&[0, 0, 0, 5], (MEMBER, LEASE)).unwrap();
        let (sent, _) = receive(&lab.core, "a datagram", |f| read_udp(f).is_some()).await;
        assert_eq!(read_udp(&sent), Some(((NODE_ADDRESS, LEASE), (MEMBER, LEASE), 5)));
    });
}

/// Sends a segment to the node, and checks that the node's next segment is the reset for it. Nothing listens on TCP, so
/// the node resets whatever its rules accept.
async fn assert_reaches_node(lab: &Lab, from: (Ipv4Addr, u16), port: u16, flags: u8) {
    from_core(lab, &tcp(from, (NODE_ADDRESS, port), flags, (1, 1), 0));
    let (reset, _) = receive(&lab.core, "a reset", |f| read_tcp(f).is_some()).await;
    assert_eq!(read_tcp(&reset), Some(((NODE_ADDRESS, port), from)));
}

/// This is the view of a standby that has joined while CGNAT uses the first server's own address.
#[test]
fn a_member_whose_primary_address_is_the_cgnat_address_reaches_all_cluster_ports() {
    run("cluster-primary", Setup::default(), async |lab: &mut Lab| {
        nat::open(lab).await;
        let first = nat::PUBLIC;
        // The first server is on the core segment, not behind the route for the CGNAT range.
        lab.node_command("ip", &format!("route replace {first}/32 dev core0"));
        lab.node_command("ip", &format!("neigh replace {first} lladdr {ROUTER_MAC} dev core0"));
        set_addresses(lab, ClusterAddressKind::Primary, &[NODE_ADDRESS.into(), first.into()]).await;
        let lease = UdpSocket::bind((NODE_ADDRESS, LEASE)).unwrap();

        from_core(lab, &udp((first, LEASE), (NODE_ADDRESS, LEASE), 1, 20));
        assert_eq!(next_marker(lab, &lease).await, 1);
        for port in [RAFT, API] {
            // A subscriber behind that address reaches no other port, whatever its source port is.
            from_core(lab, &tcp((first, 4000), (NODE_ADDRESS, 22), SYN, (1, 0), 0));
            from_core(lab, &tcp((first, port), (NODE_ADDRESS, 22), SYN, (1, 0), 0));

            assert_reaches_node(lab, (first, 40_000), port, SYN).await;
            // The reply to a connection that this node has opened.
            assert_reaches_node(lab, (first, port), 40_000, SYN | ACK).await;
            // A witness that joins is not yet a member.
            assert_reaches_node(lab, (SERVER, 40_000), port, SYN).await;
        }
        from_core(lab, &udp((SERVER, LEASE), (NODE_ADDRESS, LEASE), 2, 20));
        assert_eq!(next_marker(lab, &lease).await, 2);

        let network = format!("{first}/32").parse().unwrap();
        lab.dp().set_bans(&[Ban { network, scope: BanScope::All, since: UnixMs(0) }]).unwrap();
        assert_reaches_node(lab, (first, 40_001), RAFT, SYN).await;
    });
}

#[test]
fn subscribers_cannot_use_a_members_address_to_reach_the_ports_at_a_primary_address() {
    run_both_paths("cluster-pose", Setup::default(), async |lab: &mut Lab| {
        nat::open(lab).await;
        lab.put(SessionEntry { nat: nat::subscriber().nat, ..session(ENCAP) }).await;
        let members = [NODE_ADDRESS.into(), nat::PUBLIC.into(), MEMBER.into()];
        set_addresses(lab, ClusterAddressKind::Primary, &members).await;
        open_member(lab).await;
        let from = (ADDRESS, 2050);

        // The first round creates the mappings, with which the second could take the fast path.
        for marker in [1, 2] {
            for packet in [
                udp(from, (MEMBER, LEASE), marker, 20),
                tcp(from, (MEMBER, RAFT), SYN, (1, 0), 0),
                tcp(from, (MEMBER, RAFT), ACK, (1, 1), 1),
                tcp(from, (MEMBER, API), SYN, (1, 0), 0),
                tcp(from, (MEMBER, 80), SYN, (1, 0), 0),
                udp(from, (MEMBER, 53), marker, 20),
            ] {
                lab.client.send(&ENCAP.data(VMAC, CLIENT_MAC, &packet)).unwrap();
            }
            // Only the last two arrive, so they are the first that the router sees.
            for port in [80, 53] {
                let (frame, _) = receive(&lab.core, "a packet", |f| destination(f).is_some()).await;
                assert_eq!(destination(&frame), Some((MEMBER, port)));
            }
        }
    });
}

/// Returns the destination of a TCP or UDP packet.
fn destination(frame: &[u8]) -> Option<(Ipv4Addr, u16)> {
    match read_tcp(frame) {
        Some((_, to)) => Some(to),
        None => read_udp(frame).map(|(_, to, _)| to),
    }
}
