//! Every frame is delivered or counted as dropped, and only delivered bytes are billed.

use crate::firewall::{filter, port, random_below, rule, set};
use crate::frame::{Encap, ping, udp, update_checksum};
use crate::ipv6;
use crate::lab::bill::{Volume, check_bill};
use crate::lab::{
    ADDRESS, CLIENT_MAC, GATEWAY, Lab, ROUTER_MAC, SERVER, Setup, VMAC, can_trace, drain, pin_to,
    receive, run, run_both_paths, run_nft_optional, session,
};
use dataplane::{SessionEntry, Shaper, XdpMode};
use model::firewall::{
    Endpoint, Firewall, Interface, NatRule, Protocol, Traffic, Translation, Verdict,
};
use model::{DownAndUp, Rate};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

const ENCAP: Encap = Encap { pppoe_sid: Some(7), ..Encap::PLAIN };
/// The shortest Ethernet frame, without its checksum.
const FRAME_BYTES_MIN: usize = 60;

fn is_skipped() -> bool {
    if !can_trace() {
        println!("SKIPPED: this kernel has no BTF");
    }
    !can_trace()
}

fn padded(mut frame: Vec<u8>) -> Vec<u8> {
    frame.resize(frame.len().max(FRAME_BYTES_MIN), 0);
    frame
}

fn send_up(lab: &Lab, packet: &[u8]) {
    lab.client.send(&padded(ENCAP.data(VMAC, CLIENT_MAC, packet))).unwrap();
}

fn send_down(lab: &Lab, packet: &[u8]) {
    lab.core.send(&padded(Encap::PLAIN.data(VMAC, ROUTER_MAC, packet))).unwrap();
}

fn up(payload_bytes: usize) -> Vec<u8> {
    udp((ADDRESS, 4000), (SERVER, 443), 0, payload_bytes)
}

/// Returns the reasons that have counted something.
fn drops(lab: &Lab) -> BTreeMap<&'static str, u64> {
    // The kernel's own frames are not offered by any test.
    let all = lab.dp().drops().into_iter();
    all.filter(|(reason, frames)| *frames > 0 && *reason != "foreign_frame").collect()
}

/// Returns the lengths of the IPv4 packets that wait at a socket, whose header is at this offset.
fn lengths(socket: &dataplane::PacketSocket, at: usize) -> Vec<u64> {
    let length = |frame: &Vec<u8>| u16::from_be_bytes([frame[at + 2], frame[at + 3]]).into();
    drain(socket).iter().filter(|frame| frame.get(at) == Some(&0x45)).map(length).collect()
}

/// Floods the session in both directions, and checks that it counts its dropped packets. Returns what was delivered.
async fn flood(lab: &Lab, offered: u64) -> DownAndUp<Volume> {
    let counters = || lab.dp().counters(session(ENCAP).id).unwrap();
    let before = counters();
    let dropped = || drops(lab).values().sum::<u64>();
    let (mut random, dropped_before) = (random_below(1), dropped());
    lab.open_fence();
    for _ in 0..offered {
        let bytes = [4, 10, 300, 1400][random(4)];
        let is_ping = random(8) == 0;
        send_up(lab, &if is_ping { ping(ADDRESS, SERVER) } else { up(bytes) });
        send_down(lab, &udp((SERVER, 443), (ADDRESS, 4000), 0, bytes));
    }
    let (mut to_core, mut to_client) = (Vec::new(), Vec::new());
    lab.wait("every packet delivered or counted", || {
        to_core.extend(lengths(&lab.core, 14));
        to_client.extend(lengths(&lab.client, 22));
        (to_core.len() + to_client.len()) as u64 + dropped() - dropped_before == 2 * offered
    })
    .await;
    let volume = |all: Vec<u64>| Volume { packets: all.len() as u64, bytes: all.iter().sum() };
    let up = volume(to_core);
    let down = volume(to_client);
    let after = counters();
    assert_eq!(after.dropped_up - before.dropped_up, offered - up.packets);
    assert_eq!(after.dropped_down - before.dropped_down, offered - down.packets);
    DownAndUp { down, up }
}

#[test]
fn a_flood_is_billed_only_as_far_as_it_is_delivered() {
    const OFFERED: u64 = 600;
    if is_skipped() {
        return;
    }
    for shaper in [Shaper::Policer, Shaper::Htb, Shaper::Cake(dataplane::Overhead::RAW)] {
        run_both_paths("bill", Setup { shaper, ..Setup::default() }, async move |lab: &mut Lab| {
            let rate = Rate { down_bps: 1_000_000, up_bps: 1_000_000 };
            let entry = SessionEntry { rate, ..session(ENCAP) };
            lab.put(entry).await;
            // The programs of the previous process must not bill a second time.
            lab.reopen().await;
            check_bill(lab, entry.id, async || flood(lab, OFFERED).await).await;
            let reason = if shaper == Shaper::Policer { "policed" } else { "shaped" };
            assert!(drops(lab).keys().all(|found| *found == reason), "{:?}", drops(lab));
        });
    }
}

#[test]
fn a_shaped_session_pays_for_packets_that_pass_no_queue() {
    let setup = Setup { shaper: Shaper::Htb, ..Setup::default() };
    run_both_paths("bill-local", setup, async |lab: &mut Lab| {
        lab.open_fence();
        let rate = Rate { down_bps: 1_000_000, up_bps: 1_000_000 };
        let entry = SessionEntry { rate, ..session(ENCAP) };
        let address = Ipv4Addr::new(100, 64, 0, 10);
        let id = model::SessionId(2);
        lab.put(entry).await;
        lab.put(SessionEntry { id, address, rate, ..session(Encap::pppoe(8)) }).await;
        let packets = [ping(ADDRESS, GATEWAY), udp((ADDRESS, 4000), (address, 443), 0, 500)];
        packets.iter().for_each(|packet| send_up(lab, packet));
        let bytes = |id| lab.dp().counters(id).map(|c| [c.bytes_up, c.bytes_down]).unwrap();
        lab.wait("the neighbour's packet", || bytes(id) == [0, 528]).await;
        assert_eq!(bytes(entry.id)[0], packets.concat().len() as u64);
    });
}

#[test]
fn the_upload_rate_of_a_shaped_session_applies_to_packets_that_pass_no_queue() {
    const OFFERED: u64 = 100;
    let setup = Setup { shaper: Shaper::Htb, ..Setup::default() };
    let neighbour = Ipv4Addr::new(100, 64, 0, 10);
    // The second packet seems to go to the core.
    for to in [neighbour, SERVER] {
        run_both_paths("rate-local", setup, async move |lab: &mut Lab| {
            lab.open_fence();
            let translation = Translation::Destination(neighbour.into(), None);
            let divert = NatRule {
                id: "divert".into(),
                interface: Interface::Access,
                traffic: Traffic::default(),
                translation,
            };
            set(
                lab,
                &Firewall {
                    nat: Vec::from_iter((to == SERVER).then_some(divert)),
                    ..Firewall::default()
                },
            )
            .await;
            // The bucket holds 15 of these packets, and refills by one a second.
            let rate = Rate { down_bps: 8000, up_bps: 8000 };
            let id = model::SessionId(2);
            lab.put(SessionEntry { rate, ..session(ENCAP) }).await;
            lab.put(SessionEntry { id, address: neighbour, ..session(Encap::pppoe(8)) }).await;
            (0..OFFERED).for_each(|_| send_up(lab, &udp((ADDRESS, 4000), (to, 443), 0, 972)));
            let delivered = || lab.dp().counters(id).unwrap().packets_down;
            lab.wait("every packet", || delivered() + lab.dropped("policed") == OFFERED).await;
            assert!((15..25).contains(&delivered()), "{}", delivered());
            assert_eq!(lab.dp().counters(session(ENCAP).id).unwrap().packets_up, delivered());
        });
    }
}

#[test]
fn fragments_that_are_routed_by_their_port_are_billed() {
    run_both_paths("bill-fragments", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        lab.put(session(ENCAP)).await;
        lab.node_command("ip", "rule add ipproto udp dport 443 lookup 77");
        lab.dp().follow_routing_rules().await.unwrap();
        // It has no ports. The stack may route it like the first fragment, to an interface without our programs.
        let mut last_fragment = up(100);
        last_fragment[7] = 100;
        update_checksum(&mut last_fragment);
        lab.node_command(
            "nft",
            "add table ip t { chain c { type filter hook forward priority 0 ; policy drop ; } ; }",
        );
        send_up(lab, &last_fragment);
        lab.wait("the bill", || lab.dp().counters(session(ENCAP).id).unwrap().bytes_up == 128)
            .await;
    });
}

#[test]
fn an_upload_that_waits_for_a_neighbour_is_billed_when_it_leaves() {
    run_both_paths("bill-neighbour", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        lab.put(session(ENCAP)).await;
        lab.node_command("ip", "route add 203.0.113.7 via 192.0.2.77");
        send_up(lab, &udp((ADDRESS, 4000), (Ipv4Addr::new(203, 0, 113, 7), 443), 0, 100));
        receive(&lab.core, "an ARP request", |frame| frame[12..14] == [8, 6]).await;
        let billed = |lab: &Lab| lab.dp().counters(session(ENCAP).id).unwrap().bytes_up;
        assert_eq!(billed(lab), 0);
        lab.node_command("ip", "neigh replace 192.0.2.77 lladdr 02:00:00:00:00:77 dev core0");
        lab.wait("the bill", || billed(lab) == 128).await;
    });
}

#[test]
fn what_the_ip_stack_drops_is_counted_by_reason() {
    if is_skipped() {
        return;
    }
    run("stack-drops", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        lab.put(session(ENCAP)).await;
        let destination = Endpoint { ports: port(25), ..Endpoint::default() };
        let mail = Traffic { protocol: Protocol::Udp, destination, ..Traffic::default() };
        set(lab, &filter(vec![rule("mail", Verdict::Drop, mail)])).await;
        lab.node_command("ip", "route add blackhole 203.0.113.1");
        lab.node_command("ip", "route add throw 203.0.113.2");
        let with = |mut packet: Vec<u8>, at: usize, value: u8| {
            packet[at] = value;
            update_checksum(&mut packet);
            packet
        };
        send_up(lab, &udp((ADDRESS, 4000), (SERVER, 25), 0, 40));
        for host in [1, 2] {
            send_up(lab, &udp((ADDRESS, 4000), (Ipv4Addr::new(203, 0, 113, host), 443), 0, 40));
        }
        // A TTL of 1, and a packet that may not be fragmented.
        send_up(lab, &with(up(40), 8, 1));
        send_down(lab, &with(udp((SERVER, 443), (ADDRESS, 4000), 0, 1472), 6, 0x40));
        let wanted =
            ["firewall", "ip_stack", "no_route", "ip_header", "too_big"].map(|reason| (reason, 1));
        lab.wait("one drop for each reason", || drops(lab) == wanted.into()).await;
        // Only the two without a route to the core.
        assert_eq!(lab.dp().counters(session(ENCAP).id).unwrap().packets_up, 2);
    });
}

/// Damages one byte of the headers at a time, in both directions and for both IP versions.
#[test]
fn a_packet_with_any_header_is_delivered_or_counted() {
    if is_skipped() {
        return;
    }
    run_both_paths("any-header", Setup::default(), async |lab: &mut Lab| {
        ipv6::prepare(lab).await;
        lab.put(ipv6::session6(ENCAP)).await;
        let down4 = udp((SERVER, 443), (ADDRESS, 4000), 0, 100);
        // The packet, whether it goes upstream, and the offsets of its version, length and protocol.
        let rows = [
            (up(100), true, [0, 2, 3, 9]),
            (down4, false, [0, 2, 3, 9]),
            (ipv6::up(ipv6::OWN[0], 0), true, [0, 4, 5, 6]),
            (ipv6::down(ipv6::OWN[0], 0), false, [0, 4, 5, 6]),
        ];
        for (whole, is_up, offsets) in rows {
            for (at, value) in offsets.into_iter().flat_map(|at| [0, 0x46, 0xff].map(|v| (at, v))) {
                let mut packet = whole.clone();
                packet[at] = value;
                if whole[0] == 0x45 {
                    update_checksum(&mut packet);
                }
                let (dropped, receiver) = (drops(lab), if is_up { &lab.core } else { &lab.client });
                drain(receiver);
                lab.open_fence();
                let frame = match is_up {
                    true => ENCAP.data(VMAC, CLIENT_MAC, &whole),
                    false => Encap::PLAIN.data(VMAC, ROUTER_MAC, &whole),
                };
                let frame = [&frame[..frame.len() - whole.len()], &packet].concat();
                if is_up { &lab.client } else { &lab.core }.send(&frame).unwrap();
                let what = format!("byte {at} is {value:#x} in {:02x?}", &whole[..20]);
                lab.wait(&what, || !drain(receiver).is_empty() || drops(lab) != dropped).await;
            }
        }
    });
}

#[test]
fn neither_path_forwards_a_wrong_checksum_or_a_martian_address() {
    if is_skipped() {
        return;
    }
    run_both_paths("martians", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        lab.put(session(ENCAP)).await;
        let down = |from| udp((from, 443), (ADDRESS, 4000), 0, 40);
        let damaged = |mut packet: Vec<u8>| {
            packet[4] ^= 1;
            packet
        };
        // These fill the flow cache.
        send_up(lab, &up(40));
        lab.wait("the upload", || !lengths(&lab.core, 14).is_empty()).await;
        send_down(lab, &down(SERVER));
        lab.wait("the download", || !lengths(&lab.client, 22).is_empty()).await;
        send_up(lab, &damaged(up(40)));
        send_down(lab, &damaged(down(SERVER)));
        for address in [[0, 0, 0, 0], [127, 0, 0, 1], [224, 1, 2, 3]].map(Ipv4Addr::from) {
            send_up(lab, &udp((ADDRESS, 4000), (address, 443), 0, 40));
            send_down(lab, &down(address));
        }
        lab.wait("all drops", || drops(lab).values().sum::<u64>() == 8).await;
        assert!(lengths(&lab.core, 14).is_empty() && lengths(&lab.client, 22).is_empty());
    });
}

#[test]
fn bytes_after_the_end_of_a_packet_are_not_forwarded() {
    run_both_paths("trailer", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        lab.put(session(ENCAP)).await;
        for trailer_bytes in [0, 1000] {
            let with_trailer = |packet: Vec<u8>| [packet, vec![0; trailer_bytes]].concat();
            send_up(lab, &with_trailer(up(100)));
            let (frame, _) = receive(&lab.core, "the upload", |f| f.get(14) == Some(&0x45)).await;
            assert_eq!(frame.len(), 14 + 128);
            send_down(lab, &with_trailer(udp((SERVER, 443), (ADDRESS, 4000), 0, 100)));
            let (frame, _) = receive(&lab.client, "the reply", |f| f.get(22) == Some(&0x45)).await;
            assert_eq!(frame.len(), 22 + 128);
        }
    });
}

#[test]
fn a_port_that_cannot_send_shows_in_the_counters() {
    const OFFERED: u64 = 50;
    if is_skipped() {
        return;
    }
    // The fast path, the command that breaks the core port, and the reason.
    let rows = [
        (true, "ip link set core0 mtu 1000", "redirect_failed"),
        (false, "tc qdisc add dev core0 root pfifo limit 0", "tx_queue_full"),
    ];
    for (fast, command, reason) in rows {
        run_nft_optional("port-drops", Setup { fast, ..Setup::default() }, async move |lab| {
            lab.open_fence();
            lab.put(session(ENCAP)).await;
            send_up(lab, &up(1400));
            lab.wait("the first packet", || !lengths(&lab.core, 14).is_empty()).await;
            // Nothing is awaited, so the route cache does not follow.
            let (program, arguments) = command.split_once(' ').unwrap();
            lab.node_command(program, arguments);
            (0..OFFERED).for_each(|_| send_up(lab, &up(1400)));
            lab.wait(reason, || drops(lab) == [(reason, OFFERED)].into()).await;
        });
    }
}

#[test]
fn a_full_cpu_queue_shows_in_the_counters() {
    const OFFERED: u64 = 5000;
    if is_skipped() || crate::steering::has_one_cpu() {
        return;
    }
    for xdp in [XdpMode::Generic, XdpMode::Native] {
        run_nft_optional("cpu-queue", Setup { xdp, ..Setup::default() }, async |lab| {
            pin_to(0);
            lab.open_fence();
            let entry = session(ENCAP);
            lab.put(entry).await;
            lab.dp().steer(&[1]).unwrap();
            let (is_sent, is_busy) =
                (std::sync::Barrier::new(2), std::sync::atomic::AtomicBool::new(true));
            std::thread::scope(|scope| {
                scope.spawn(|| {
                    pin_to(1);
                    assert!(dataplane::raise_thread_priority());
                    is_sent.wait();
                    while is_busy.load(std::sync::atomic::Ordering::Relaxed) {
                        std::hint::spin_loop();
                    }
                });
                is_sent.wait();
                let frame = ENCAP.data(VMAC, CLIENT_MAC, &up(40));
                let sent = (0..OFFERED).try_for_each(|_| lab.client.send(&frame));
                is_busy.store(false, std::sync::atomic::Ordering::Relaxed);
                sent.unwrap();
            });
            let forwarded = || lab.dp().counters(entry.id).unwrap().packets_up;
            lab.wait("every frame", || forwarded() + lab.dropped("cpu_queue_full") == OFFERED)
                .await;
            assert!(lab.dropped("cpu_queue_full") > 0);
            assert_eq!(lab.dropped("redirect_failed"), 0);
        });
    }
}

#[test]
fn a_frame_that_misses_the_xdp_program_is_counted() {
    run_nft_optional("unprocessed", Setup::default(), async |lab| {
        lab.open_fence();
        lab.put(session(ENCAP)).await;
        let echo_request =
            ENCAP.frame(VMAC, CLIENT_MAC, 0x8864, &[0x11, 0, 0, 7, 0, 6, 0xc0, 0x21, 9, 1, 0, 4]);
        lab.client.send(&echo_request).unwrap();
        let index = nix::net::if_::if_nametoindex("acc0").unwrap();
        let link = lab.pin(&format!("xdp_generic_{index}"));
        lab.node_command("bpftool", &format!("link detach pinned {link}"));
        (0..3).for_each(|_| send_up(lab, &up(40)));
        lab.wait("the data frames only", || drops(lab) == [("unprocessed", 3)].into()).await;
    });
}
