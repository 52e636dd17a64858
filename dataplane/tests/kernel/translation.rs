//! NAT behavioural requirements of the RFCs, as listed in docs/subscribers/cgnat.md.

use crate::frame::{Encap, ICMP, SYN, checksum, ipv4, ping, read_udp, tcp, udp};
use crate::lab::{
    ADDRESS, CLIENT_MAC, GATEWAY, Lab, SERVER, Setup, VMAC, drain, receive, run_both_paths,
    run_nft_optional_both_paths,
};
use crate::nat::{
    PUBLIC, block, from_client, from_router, is_data, open, public_source, public_source_to,
    subscriber,
};
use dataplane::{SessionChange, SessionEntry};
use model::SessionId;
use std::net::Ipv4Addr;

/// Bytes before the IP packet in a frame to the subscriber.
const PPPOE: usize = 22;
const NEIGHBOUR: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 10);
const NEIGHBOURS: Encap = Encap { pppoe_sid: Some(80), ..Encap::PLAIN };

async fn neighbour(lab: &Lab) {
    let entry = SessionEntry {
        id: SessionId(1002),
        address: NEIGHBOUR,
        nat: block(4096),
        encapsulation: NEIGHBOURS.encapsulation(),
        ..subscriber()
    };
    lab.apply(&[SessionChange::Put(subscriber()), SessionChange::Put(entry)]).await;
}

fn address(bytes: &[u8]) -> Ipv4Addr {
    Ipv4Addr::new(bytes[0], bytes[1], bytes[2], bytes[3])
}

fn port(bytes: &[u8]) -> u16 {
    u16::from_be_bytes([bytes[0], bytes[1]])
}

/// An ICMP error that quotes the start of a packet.
pub(crate) fn icmp_error(from: Ipv4Addr, to: Ipv4Addr, kind: (u8, u8), about: &[u8]) -> Vec<u8> {
    let mut m = vec![kind.0, kind.1, 0, 0, 0, 0, 0, 0];
    m.extend(&about[..about.len().min(28)]);
    let sum = checksum(&m);
    m[2..4].copy_from_slice(&sum.to_be_bytes());
    ipv4(ICMP, from, to, &m)
}

/// Whether the IPv4 and ICMP checksums of a packet are valid.
fn has_valid_checksums(ip: &[u8]) -> bool {
    let len = usize::from(port(&ip[2..]));
    checksum(&ip[..20]) == 0 && (ip[9] != ICMP || checksum(&ip[20..len]) == 0)
}

/// RFC 4787 REQ-1, REQ-3, REQ-4, REQ-8; RFC 5382 REQ-1, REQ-3.
#[test]
fn mapping_and_filtering_are_endpoint_independent() {
    run_nft_optional_both_paths("eim", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        let outside = public_source_to(lab, (40_001, 5000), 1).await;
        assert_eq!(outside.1 % 2, 1, "an odd port stays odd");
        assert_eq!(public_source_to(lab, (40_001, 6000), 2).await, outside, "another far end");
        assert_eq!(public_source(lab, 2050, 3).await, (PUBLIC, 2050), "a port of the block stays");
        let other_host = Ipv4Addr::new(192, 0, 2, 77);
        lab.core.send(&from_router(&udp((other_host, 9), outside, 4, 40))).unwrap();
        let (got, _) = receive(&lab.client, "from another host", is_data).await;
        assert_eq!(port(&got[PPPOE + 22..]), 40_001);
    });
}

/// RFC 4787 REQ-9; RFC 5382 REQ-8: hairpinning, with the outside endpoint as the source.
#[test]
fn subscribers_of_one_node_reach_each_other_by_their_public_addresses() {
    run_nft_optional_both_paths("hairpin", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        neighbour(lab).await;
        let own = public_source_to(lab, (4000, 5000), 1).await;
        let theirs = udp((NEIGHBOUR, 7000), (SERVER, 5000), 2, 40);
        lab.client.send(&NEIGHBOURS.data(VMAC, CLIENT_MAC, &theirs)).unwrap();
        let (got, _) = receive(&lab.core, "the neighbour's", |f| read_udp(f).is_some()).await;
        let theirs = read_udp(&got).unwrap().0;

        lab.client.send(&from_client(&udp((ADDRESS, 4000), theirs, 3, 40))).unwrap();
        let (got, _) = receive(&lab.client, "at the neighbour", is_data).await;
        let ip = &got[PPPOE..];
        assert_eq!(port(&got[16..]), 80, "in the neighbour's session");
        assert_eq!((address(&ip[12..]), port(&ip[20..])), own, "from the remote host");
        assert_eq!((address(&ip[16..]), port(&ip[22..])), (NEIGHBOUR, 7000));
        assert!(has_valid_checksums(ip));
        assert!(drain(&lab.core).iter().all(|f| read_udp(f).is_none()), "not via the core");
        // An unmapped port is routed to the core like any other address.
        lab.client.send(&from_client(&udp((ADDRESS, 4000), (PUBLIC, 4999), 4, 40))).unwrap();
        let (got, _) = receive(&lab.core, "to an unmapped port", |f| read_udp(f).is_some()).await;
        assert_eq!(read_udp(&got).unwrap().1, (PUBLIC, 4999));
    });
}

/// RFC 4787 REQ-12; RFC 5508 REQ-3 to REQ-5: ICMP errors reach the right host, with the quoted packet translated back.
#[test]
fn icmp_errors_are_translated_with_their_quoted_packet() {
    run_nft_optional_both_paths("errors", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        let outside = public_source_to(lab, (4000, 5000), 1).await;
        let router = Ipv4Addr::new(198, 51, 100, 1);
        let sent = udp(outside, (SERVER, 5000), 1, 40);
        let error = icmp_error(router, PUBLIC, (3, 3), &sent);
        lab.core.send(&from_router(&error)).unwrap();
        let (got, _) = receive(&lab.client, "an error from outside", is_data).await;
        let ip = &got[PPPOE..];
        assert_eq!((address(&ip[12..]), address(&ip[16..])), (router, ADDRESS));
        let quoted = &ip[28..];
        assert_eq!((address(&quoted[12..]), port(&quoted[20..])), (ADDRESS, 4000));
        assert!(has_valid_checksums(ip) && checksum(&quoted[..20]) == 0);

        // The subscriber has closed its socket and sends port unreachable.
        let received = udp((SERVER, 5000), (ADDRESS, 4000), 2, 40);
        let error = icmp_error(ADDRESS, SERVER, (3, 3), &received);
        lab.client.send(&from_client(&error)).unwrap();
        let is_icmp = |f: &[u8]| f[12..14] == [8, 0] && f[23] == ICMP;
        let (got, _) = receive(&lab.core, "an error from inside", is_icmp).await;
        let ip = &got[14..];
        assert_eq!((address(&ip[12..]), address(&ip[16..])), (PUBLIC, SERVER));
        let quoted = &ip[28..];
        assert_eq!((address(&quoted[16..]), port(&quoted[22..])), outside);
        assert!(has_valid_checksums(ip) && checksum(&quoted[..20]) == 0);

        // An error that matches no mapping is dropped and creates none.
        let before = lab.dropped("no_mapping");
        let about = udp((PUBLIC, 2100), (SERVER, 5000), 1, 40);
        lab.core.send(&from_router(&icmp_error(router, PUBLIC, (3, 3), &about))).unwrap();
        lab.wait_dropped("no_mapping", before, 1).await;
    });
}

/// Path MTU discovery: the ICMP error for a packet too large for PPPoE quotes the outside endpoint.
#[test]
fn a_sender_outside_learns_that_its_packets_are_too_large() {
    run_nft_optional_both_paths("pmtu", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        let outside = public_source_to(lab, (4000, 5000), 1).await;
        lab.core.send(&from_router(&udp((SERVER, 5000), outside, 2, 1472))).unwrap();
        let is_error = |f: &[u8]| f[12..14] == [8, 0] && f[23] == ICMP && f[34..36] == [3, 4];
        let (got, _) = receive(&lab.core, "fragmentation needed", is_error).await;
        let ip = &got[14..];
        assert_eq!((address(&ip[16..]), port(&ip[26..])), (SERVER, 1492));
        let quoted = &ip[28..];
        assert_eq!((address(&quoted[16..]), port(&quoted[22..])), outside);
        assert!(has_valid_checksums(ip) && checksum(&quoted[..20]) == 0);
    });
}

/// RFC 5508 REQ-1: ICMP echo is translated by its identifier.
#[test]
fn pings_get_their_answers() {
    run_nft_optional_both_paths("ping", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        lab.client.send(&from_client(&ping(ADDRESS, SERVER))).unwrap();
        let is_icmp = |f: &[u8]| f[12..14] == [8, 0] && f[23] == ICMP;
        let (got, _) = receive(&lab.core, "the request", is_icmp).await;
        let mut message = got[34..46].to_vec();
        assert_eq!(address(&got[26..]), PUBLIC);
        assert!(has_valid_checksums(&got[14..]));
        message[..4].copy_from_slice(&[0; 4]);
        let sum = checksum(&message);
        message[2..4].copy_from_slice(&sum.to_be_bytes());
        lab.core.send(&from_router(&ipv4(ICMP, SERVER, PUBLIC, &message))).unwrap();
        let (got, _) = receive(&lab.client, "the reply", is_data).await;
        assert_eq!(port(&got[PPPOE + 24..]), 1, "its identifier");
        assert!(has_valid_checksums(&got[PPPOE..]));
    });
}

/// Splits a datagram into two fragments; the second has no ports.
fn fragments(packet: &[u8]) -> [Vec<u8>; 2] {
    const FIRST: usize = 48;
    let fragment = |range: std::ops::Range<usize>, more: u8, offset: u8| {
        let mut ip = packet[..20].to_vec();
        ip.extend(&packet[20 + range.start..20 + range.end]);
        let len = u16::try_from(ip.len()).unwrap();
        ip[2..4].copy_from_slice(&len.to_be_bytes());
        ip[6..8].copy_from_slice(&[more, offset]);
        ip[10..12].copy_from_slice(&[0, 0]);
        let sum = checksum(&ip[..20]);
        ip[10..12].copy_from_slice(&sum.to_be_bytes());
        ip
    };
    let offset = u8::try_from(FIRST / 8).unwrap();
    [fragment(0..FIRST, 0x20, 0), fragment(FIRST..packet.len() - 20, 0, offset)]
}

/// RFC 4787 REQ-14: fragments pass in both directions and in any order.
#[test]
fn fragments_pass_in_any_order() {
    run_both_paths("pieces", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        let outside = public_source_to(lab, (4000, 5000), 1).await;
        let is_ip = |f: &[u8]| f[12..14] == [8, 0] && f[23] == 17;
        for order in [[0, 1], [1, 0]] {
            let sent = fragments(&udp((ADDRESS, 4000), (SERVER, 5000), 7, 100));
            for n in order {
                lab.client.send(&from_client(&sent[n])).unwrap();
            }
            for _ in order {
                let (got, _) = receive(&lab.core, "a fragment", is_ip).await;
                assert_eq!(address(&got[26..]), PUBLIC);
                assert!(has_valid_checksums(&got[14..]));
            }
            let sent = fragments(&udp((SERVER, 5000), outside, 8, 100));
            for n in order {
                lab.core.send(&from_router(&sent[n])).unwrap();
            }
            let mut bytes = 0;
            while bytes < 108 {
                let (got, _) = receive(&lab.client, "a fragment inside", is_data).await;
                let ip = &got[PPPOE..];
                assert_eq!(address(&ip[16..]), ADDRESS);
                assert!(has_valid_checksums(ip));
                if ip[6] & 0x1f == 0 && ip[7] == 0 {
                    assert_eq!(port(&ip[22..]), 4000);
                }
                bytes += usize::from(port(&ip[2..])) - 20;
            }
        }
    });
}

/// A subscriber that exhausts its port block affects only itself.
#[test]
fn a_full_block_is_reported_and_limits_only_its_subscriber() {
    run_both_paths("full", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        neighbour(lab).await;
        let mut used = std::collections::BTreeSet::new();
        for n in 0..64 {
            used.insert(public_source_to(lab, (10_000 + n * 64, 5000), n.into()).await.1);
        }
        assert_eq!(used, (2048..2112).collect(), "all ports are used despite collisions");
        let before = lab.dropped("no_port");
        let one_more = udp((ADDRESS, 30_000), (SERVER, 5000), 1, 40);
        lab.client.send(&from_client(&one_more)).unwrap();
        lab.wait_dropped("no_port", before, 1).await;
        assert_eq!(lab.dp().refused_ports(), [(SessionId(1001), 1)]);
        // Another protocol has ports of its own, and so has the neighbour.
        let syn = tcp((ADDRESS, 30_000), (SERVER, 80), SYN, (1, 0), 0);
        lab.client.send(&from_client(&syn)).unwrap();
        receive(&lab.core, "TCP", |f| f[12..14] == [8, 0] && f[23] == 6).await;
        let theirs = udp((NEIGHBOUR, 7000), (SERVER, 5000), 2, 40);
        lab.client.send(&NEIGHBOURS.data(VMAC, CLIENT_MAC, &theirs)).unwrap();
        receive(&lab.core, "the neighbour's", |f| read_udp(f).is_some()).await;
    });
}

/// The gateway stays reachable from inside, and no packet for it is translated.
#[test]
fn the_gateway_answers_from_its_own_address() {
    run_nft_optional_both_paths("gateway", Setup::default(), async |lab: &mut Lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        lab.client.send(&from_client(&ping(ADDRESS, GATEWAY))).unwrap();
        let (got, _) = receive(&lab.client, "the reply", is_data).await;
        assert_eq!(address(&got[PPPOE + 12..]), GATEWAY);
    });
}
