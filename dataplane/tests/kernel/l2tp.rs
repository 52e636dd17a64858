//! Subscribers in L2TP tunnels.

use crate::firewall::{filter, rule, set};
use crate::frame::{Encap, UDP, ipv4, ping, udp};
use crate::ipv6::{OWN, down, prepare, session6, up};
use crate::lab::{
    ADDRESS, GATEWAY, GROUP, Lab, ROUTER_MAC, SERVER, Setup, VMAC, drain, receive, run,
};
use crate::site::fragments;
use dataplane::{Encapsulation, LnsEndpoint, PacketSocket, Services, SessionEntry, XdpMode};
use model::firewall::{Traffic, Verdict};
use model::l2tp::{CallId, PORT};
use model::{Ban, BanScope, DownAndUp, IpNet, Tick, UnixMs};
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};

const LNS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 2);
const LAC: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 99);
const LAC_PORT: u16 = 40_000;
const CALL: CallId = CallId { tunnel: 7, session: 9 };
/// The headers before PPP's protocol field: the shortest, without the prefix, and with length, sequence numbers and offset.
const HEADERS: [&[u8]; 3] = [
    &[0, 2, 0, 7, 0, 9, 0xff, 3],
    &[0, 2, 0, 7, 0, 9],
    &[0x4a, 2, 0, 0, 0, 7, 0, 9, 0, 1, 0, 0, 0, 0, 0xff, 3],
];
const OUTER_BYTES: usize = 14 + 38;

fn entry() -> SessionEntry {
    let encapsulation = Encapsulation::L2tp {
        lac: SocketAddrV4::new(LAC, LAC_PORT),
        tunnel: 0x1234,
        session: 0x5678,
    };
    SessionEntry {
        attachment: CALL.attachment(),
        encapsulation,
        mtu: Some(1460),
        ..session6(Encap::PLAIN)
    }
}

async fn connect(lab: &Lab) {
    prepare(lab).await;
    let lns =
        Some(LnsEndpoint { address: LNS, group: GROUP, lacs: [IpNet::V4(LAC.into())].into() });
    lab.dp().set_services(&Services { lns, ..Services::default() }).await.unwrap();
    lab.put(entry()).await;
}

fn from_core(lab: &Lab, packet: &[u8]) {
    lab.core.send(&Encap::PLAIN.data(VMAC, ROUTER_MAC, packet)).unwrap();
}

fn send_datagram(lab: &Lab, from: Ipv4Addr, payload: &[u8]) {
    let header =
        [LAC_PORT, PORT, u16::try_from(8 + payload.len()).unwrap(), 0].map(u16::to_be_bytes);
    from_core(lab, &ipv4(UDP, from, LNS, &[header.as_flattened(), payload].concat()));
}

fn ppp(header: &[u8], packet: &[u8]) -> Vec<u8> {
    [header, &[0, if packet[0] >> 4 == 6 { 0x57 } else { 0x21 }], packet].concat()
}

/// Returns the frame in which the daemon passes on a packet that came in outer fragments.
fn injected(call: CallId, packet: &[u8]) -> Vec<u8> {
    Encap::PLAIN.data(call.attachment().mac, LnsEndpoint::INJECTED, packet)
}

fn upload(marker: u32) -> Vec<u8> {
    udp((ADDRESS, 4000), (SERVER, 9000), marker, 100)
}

/// Waits for a packet at the core router, and returns the headers before it.
async fn arrival(lab: &Lab, packet: &[u8]) -> Vec<u8> {
    let (frame, _) = receive(&lab.core, "the packet", |frame| frame.ends_with(&packet[12..])).await;
    frame[..frame.len() - packet.len()].to_vec()
}

async fn both_ways(lab: &Lab) {
    let before = lab.dp().counters(entry().id).unwrap();
    let mut bytes = 0;
    for (header, n) in HEADERS.into_iter().zip(1..) {
        let download = udp((SERVER, 9000), (ADDRESS, 4000), n, 100);
        for (up, down) in [(upload(n), download), (up(OWN[2], n), down(OWN[2], n))] {
            send_datagram(lab, LAC, &ppp(header, &up));
            assert_eq!(arrival(lab, &up).await.len(), 14);
            from_core(lab, &down);
            let outer = arrival(lab, &down).await;
            let length = u16::try_from(18 + down.len()).unwrap();
            let words =
                [PORT, LAC_PORT, length, 0, 2, 0x1234, 0x5678, 0xff03].map(u16::to_be_bytes);
            assert_eq!(outer[..12], [ROUTER_MAC.0, VMAC.0].concat());
            assert_eq!(
                (crate::frame::checksum(&outer[14..34]), &outer[26..34]),
                (0, [LNS.octets(), LAC.octets()].as_flattened())
            );
            assert_eq!(outer[34..], ppp(words.as_flattened(), &down)[..18]);
            bytes += u64::try_from(up.len()).unwrap();
        }
    }
    let after = lab.dp().counters(entry().id).unwrap();
    assert_eq!(
        [after.bytes_up - before.bytes_up, after.bytes_down - before.bytes_down],
        [bytes; 2]
    );
}

#[test]
fn a_tunnel_carries_the_same_packets_on_every_path_and_after_a_restart() {
    for (xdp, redirects) in
        [(XdpMode::Generic, false), (XdpMode::Native, false), (XdpMode::Native, true)]
    {
        run("l2tp_paths", Setup { xdp, ..Setup::default() }, async move |lab| {
            if redirects {
                lab.enable_xdp_redirect().await;
            }
            connect(lab).await;
            both_ways(lab).await;
            assert_eq!(lab.fast(), DownAndUp::both(6), "{xdp:?}");
            send_datagram(lab, LAC, &ppp(HEADERS[0], &ping(ADDRESS, GATEWAY)));
            receive(&lab.core, "the echo reply", |frame| {
                frame.get(OUTER_BYTES + 12..OUTER_BYTES + 16) == Some(&GATEWAY.octets())
            })
            .await;
            // A flow's first packet now goes through the stack.
            set(lab, &filter(vec![rule("all", Verdict::Pass, Traffic::default())])).await;
            both_ways(lab).await;
            lab.dp = None;
            lab.dp = Some(dataplane::Dataplane::open(lab.cfg.clone()).await.unwrap());
            lab.dp().put_group(&crate::ipv6::group6()).await.unwrap();
            both_ways(lab).await;
        });
    }
}

#[test]
fn only_its_lac_can_send_for_a_session_and_only_from_its_addresses() {
    run("l2tp_checks", Setup::default(), async |lab| {
        connect(lab).await;
        both_ways(lab).await;
        let forged = udp((Ipv4Addr::new(100, 64, 0, 77), 4000), (SERVER, 9000), 1, 100);
        send_datagram(lab, SERVER, &ppp(HEADERS[0], &upload(1)));
        send_datagram(lab, LAC, &ppp(&[0, 2, 0, 7, 0, 10], &upload(1)));
        send_datagram(lab, LAC, &ppp(HEADERS[0], &forged));
        let daemon = PacketSocket::open_all(&lab.cfg.access[0].interface).unwrap();
        for (call, packet) in [(CALL, forged), (CallId { session: 10, ..CALL }, upload(1))] {
            // The sender may be told of the drop.
            let _ = daemon.send(&injected(call, &packet));
        }
        lab.wait_dropped("spoofed_source", 0, 5).await;
        lab.client.send(&injected(CALL, &upload(1))).unwrap();
        lab.wait_dropped("malformed", 0, 1).await;
        daemon.send(&injected(CALL, &upload(7))).unwrap();
        arrival(lab, &upload(7)).await;
        assert_eq!(lab.dp().counters(entry().id).unwrap().packets_up, 7);
    });
}

#[test]
fn control_packets_pass_any_rules_and_bans_but_not_the_fence() {
    run("l2tp_control", Setup::default(), async |lab| {
        connect(lab).await;
        let echo = [HEADERS[0], &[0xc0, 0x21, 9, 1, 0, 4]].concat();
        send_datagram(lab, LAC, &echo);
        from_core(lab, &ping(LAC, LNS));
        let (first, _) =
            receive(&lab.core, "ICMP", |frame| frame.get(26..30) == Some(&LNS.octets())).await;
        assert_eq!(first[34], 0, "a closed port is not reported");

        let mut traffic = Traffic::default();
        traffic.destination.addresses = model::firewall::Addresses::Node;
        set(lab, &filter(vec![rule("node", Verdict::Drop, traffic)])).await;
        let network = LAC.to_string().parse().unwrap();
        lab.dp().set_bans(&[Ban { network, scope: BanScope::All, since: UnixMs(0) }]).unwrap();
        let socket = UdpSocket::bind((LNS, PORT)).unwrap();
        socket.set_nonblocking(true).unwrap();
        send_datagram(lab, LAC, &echo);
        lab.wait("the LCP frame", || socket.recv(&mut [0; 64]).is_ok()).await;
        socket.send_to(&echo, (LAC, LAC_PORT)).unwrap();
        receive(&lab.core, "the answer", |frame| frame.ends_with(&echo)).await;

        lab.dp().set_fence(GROUP, Tick::ZERO).unwrap();
        let _ = socket.send_to(&echo, (LAC, LAC_PORT));
        send_datagram(lab, LAC, &ppp(HEADERS[0], &upload(1)));
        lab.wait_dropped("fence_shut", 0, 2).await;
        assert!(drain(&lab.core).iter().all(|frame| frame[12..14] != [8, 0]));
    });
}

#[test]
fn inner_fragments_are_billed_once_whichever_came_in_outer_fragments() {
    run("l2tp_fragments", Setup::default(), async |lab| {
        connect(lab).await;
        // With a rule, the stack reassembles.
        set(lab, &filter(vec![rule("all", Verdict::Pass, Traffic::default())])).await;
        let daemon = PacketSocket::open_all(&lab.cfg.access[0].interface).unwrap();
        let (mut ids, mut bytes) = (1.., 0);
        // The second has a last fragment of one byte.
        for len in [2000, 1273] {
            for are_injected in [[false, false], [true, false], [false, true], [true, true]] {
                let datagram = udp((ADDRESS, 4000), (SERVER, 9000), 1, len);
                let parts = fragments(&datagram, ids.next().unwrap());
                for (part, is_injected) in parts.iter().zip(are_injected) {
                    match is_injected {
                        true => daemon.send(&injected(CALL, part)).unwrap(),
                        false => send_datagram(lab, LAC, &ppp(HEADERS[0], part)),
                    }
                }
                let mut missing = datagram.len() - 20;
                while missing > 0 {
                    let (frame, _) = receive(&lab.core, "a fragment", |frame| {
                        frame.get(26..30) == Some(&ADDRESS.octets())
                    })
                    .await;
                    let len = u16::from_be_bytes([frame[16], frame[17]]);
                    (missing, bytes) = (missing + 20 - usize::from(len), bytes + u64::from(len));
                }
                assert_eq!(
                    lab.dp().counters(entry().id).unwrap().bytes_up,
                    bytes,
                    "{len}, {are_injected:?}"
                );
            }
        }
    });
}
