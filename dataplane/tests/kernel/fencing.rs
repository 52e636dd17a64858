//! Fencing: a node with a shut fence neither forwards nor replies.

use crate::frame::{Encap, arp_request, read_udp, source_mac, udp, udp6};
use crate::lab::{
    ADDRESS, CLIENT_MAC, CORE_ADDRESS, GATEWAY, GROUP, Lab, NODE_ADDRESS, PORT, ROUTER_MAC, SERVER,
    Setup, VMAC, drain, drain_udp, receive, run_nft_optional, session, vlans,
};
use dataplane::{PacketSocket, boottime_now};
use model::{MacAddr, Tick};
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::sys::socket::{setsockopt, sockopt};
use nix::unistd::Pid;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

const PADI: [u8; 10] = [0x11, 0x09, 0, 0, 0, 4, 0x01, 0x01, 0, 0];
const ECHO_REQUEST: [u8; 16] = [0x11, 0, 0, 7, 0, 10, 0xc0, 0x21, 9, 1, 0, 8, 0, 0, 0, 0];
/// Mark of a packet from session 1 of the first group: signature `01`, slot 0, index 1.
const SUBSCRIBER_MARK: u32 = 0x4000_0001;
const LEASE: Duration = Duration::from_millis(150);
/// Far more frames than `UNKNOWN_PER_S` in `bpf/policy.h` allows in a few seconds.
const FLOOD: u32 = 3000;

fn up(marker: u32) -> Vec<u8> {
    Encap::pppoe(7).data(VMAC, CLIENT_MAC, &udp((ADDRESS, 4000), (SERVER, 53), marker, 30))
}

fn down(marker: u32) -> Vec<u8> {
    Encap::PLAIN.data(VMAC, ROUTER_MAC, &udp((SERVER, 53), (ADDRESS, 4000), marker, 30))
}

/// The control frames of a subscriber.
fn control_frames() -> Vec<Vec<u8>> {
    let tagged = Encap { vlans: vlans(100, 200), outer_tpid: 0x88a8, ..Encap::PLAIN };
    let dhcp = udp((Ipv4Addr::UNSPECIFIED, 68), (Ipv4Addr::BROADCAST, 67), 1, 240);
    vec![
        Encap::PLAIN.frame(MacAddr::BROADCAST, CLIENT_MAC, 0x8863, &PADI),
        tagged.frame(MacAddr::BROADCAST, CLIENT_MAC, 0x8863, &PADI),
        tagged.frame(VMAC, CLIENT_MAC, 0x8864, &ECHO_REQUEST),
        tagged.frame(MacAddr::BROADCAST, CLIENT_MAC, 0x0800, &dhcp),
        arp_request(CLIENT_MAC, ADDRESS, GATEWAY),
    ]
}

#[test]
fn a_fence_that_runs_out_stops_everything_without_the_daemon() {
    run_nft_optional("lapse", Setup::default(), async |lab: &mut Lab| {
        lab.put(session(Encap::pppoe(7))).await;
        lab.core.stamp().unwrap();
        lab.client.stamp().unwrap();
        let until = boottime_now() + LEASE;
        lab.dp().set_fence(GROUP, until).unwrap();
        assert_eq!(lab.dp().fence(GROUP), until);

        let (mut seen_up, mut seen_down): (Vec<Tick>, Vec<Tick>) = (vec![], vec![]);
        let mut buf = [0; 2048];
        let mut marker = 0;
        // From here on the handle is not touched.
        while boottime_now() < until + LEASE {
            marker += 1;
            lab.client.send(&up(marker)).unwrap();
            lab.core.send(&down(marker)).unwrap();
            tokio::time::sleep(Duration::from_millis(1)).await;
            while let Ok(got) = lab.core.try_recv(&mut buf) {
                if read_udp(&buf[..got.len]).is_some() {
                    seen_up.push(got.at.unwrap());
                }
            }
            while let Ok(got) = lab.client.try_recv(&mut buf) {
                if buf[..got.len].len() > 40 && source_mac(&buf) == VMAC {
                    seen_down.push(got.at.unwrap());
                }
            }
        }
        for (direction, seen) in [("up", seen_up), ("down", seen_down)] {
            assert!(seen.len() > 20, "{direction}: only {} packets passed", seen.len());
            let last = *seen.last().unwrap();
            // A packet that was checked in time may arrive a moment later.
            let late = last.since(until);
            assert!(late < Duration::from_millis(5), "{direction}: {late:?} after the deadline");
            let early = until.since(last);
            assert!(early < Duration::from_millis(50), "{direction}: stopped {early:?} too early");
        }
        assert!(lab.dropped("fence_shut") > 40);
    });
}

#[test]
fn a_late_frame_of_the_daemon_does_not_leave() {
    run_nft_optional("late", Setup::default(), async |lab: &mut Lab| {
        let access = PacketSocket::open_access("acc0").unwrap();
        let core = PacketSocket::open_core("core0").unwrap();
        let tagged = Encap { vlans: vlans(100, 200), outer_tpid: 0x88a8, ..Encap::PLAIN };
        let offer = udp((GATEWAY, 67), (ADDRESS, 68), 1, 240);
        let frames = [
            (&access, &lab.client, Encap::PLAIN.frame(CLIENT_MAC, VMAC, 0x8863, &PADI)),
            (&access, &lab.client, tagged.frame(CLIENT_MAC, VMAC, 0x8864, &ECHO_REQUEST)),
            (&access, &lab.client, Encap::PLAIN.frame(CLIENT_MAC, VMAC, 0x0800, &offer)),
            (&access, &lab.client, arp_request(VMAC, GATEWAY, GATEWAY)),
            (&core, &lab.core, arp_request(VMAC, CORE_ADDRESS, CORE_ADDRESS)),
        ];
        lab.open_fence();
        for (socket, peer, frame) in &frames {
            socket.send(frame).unwrap();
            receive(peer, "frame while open", |f| f == frame).await;
        }
        lab.dp().shut_fence(GROUP).unwrap();
        for (socket, _, frame) in &frames {
            let before = lab.dropped("fence_shut");
            // The send of a dropped frame succeeds or fails with ENOBUFS; both are Ok here.
            socket.send(frame).unwrap();
            lab.wait_dropped("fence_shut", before, 1).await;
        }
        for socket in [&lab.client, &lab.core] {
            for frame in drain(socket) {
                assert_ne!(source_mac(&frame), VMAC, "{frame:02x?}");
            }
        }
    });
}

#[test]
fn control_frames_reach_the_daemon_only_while_the_fence_is_open() {
    run_nft_optional("control", Setup::default(), async |lab: &mut Lab| {
        lab.put(session(Encap::pppoe(7))).await;
        let access = PacketSocket::open_access("acc0").unwrap();
        for (i, frame) in (1..).zip(control_frames()) {
            lab.client.send(&frame).unwrap();
            lab.wait(&format!("shut, frame {i}"), || lab.dropped("fence_shut") == i).await;
        }
        assert_eq!(drain(&access), Vec::<Vec<u8>>::new());
        lab.open_fence();
        for frame in control_frames() {
            // Send a data packet first; it must not reach the daemon.
            lab.client.send(&up(1)).unwrap();
            lab.client.send(&frame).unwrap();
            let (got, _) = receive(&access, "control frame", |_| true).await;
            assert_eq!(got, frame, "intact, with tags");
        }
    });
}

/// Pins this thread to one CPU, since the report budget and the order of frames are per CPU.
pub(crate) fn pin_to_one_cpu() {
    let this = Pid::from_raw(0);
    let allowed = sched_getaffinity(this).unwrap();
    let first = (0..CpuSet::count()).find(|n| allowed.is_set(*n).unwrap()).unwrap();
    let mut only = CpuSet::new();
    only.set(first).unwrap();
    sched_setaffinity(this, &only).unwrap();
}

#[test]
fn unknown_pppoe_sessions_reach_the_daemon_at_a_bounded_rate() {
    run_nft_optional("no-more", Setup::default(), async |lab: &mut Lab| {
        pin_to_one_cpu();
        let access = PacketSocket::open_access("acc0").unwrap();
        let host = |n| Ipv6Addr::new(0x2001, 0xdb8, n, 0, 0, 0, 0, 1);
        let tagged = Encap { vlans: vlans(100, 200), outer_tpid: 0x88a8, ..Encap::pppoe(7) };
        let ipv6 = tagged.data(VMAC, CLIENT_MAC, &udp6((host(1), 1), (host(2), 53), 1, 20));
        lab.client.send(&up(1)).unwrap();
        lab.client.send(&ipv6).unwrap();
        lab.wait_dropped("no_session", 0, 2).await;
        assert_eq!(drain(&access), Vec::<Vec<u8>>::new(), "a standby reports nothing");

        lab.open_fence();
        // A frame for another access concentrator goes first and must not arrive.
        let foreign = udp((ADDRESS, 4000), (SERVER, 53), 1, 30);
        lab.client.send(&Encap::pppoe(7).data(ROUTER_MAC, CLIENT_MAC, &foreign)).unwrap();
        for frame in [up(2), ipv6] {
            lab.client.send(&frame).unwrap();
            let (got, _) = receive(&access, "frame of an unknown session", |_| true).await;
            assert_eq!(got, frame, "intact, with tags");
        }

        let before = lab.dropped("no_session");
        for marker in 0..FLOOD {
            lab.client.send_async(&up(marker)).await.unwrap();
        }
        lab.wait_dropped("no_session", before, u64::from(FLOOD)).await;
        let received = drain(&access).len();
        assert!((1..1500).contains(&received), "{received} of {FLOOD} reached the daemon");
        assert_eq!(drain_udp(&lab.core), [], "the kernel itself routes none");
        assert_eq!(drain(&lab.client), Vec::<Vec<u8>>::new(), "nor does it reply");
    });
}

#[test]
fn the_kernel_itself_answers_nothing_for_the_group() {
    run_nft_optional("kernel", Setup::default(), async |lab: &mut Lab| {
        for open in [false, true] {
            if open {
                lab.open_fence();
            }
            for frame in control_frames() {
                lab.client.send(&frame).unwrap();
            }
            // As DHCP this passes to the packet socket unchecked; the kernel must not route it.
            let detour = udp((ADDRESS, 68), (SERVER, 67), 1, 30);
            lab.client.send(&Encap::PLAIN.data(lab.access_mac(), CLIENT_MAC, &detour)).unwrap();
            let router = Ipv4Addr::new(192, 0, 2, 254);
            lab.core.send(&arp_request(ROUTER_MAC, router, CORE_ADDRESS)).unwrap();
            lab.core.send(&arp_request(ROUTER_MAC, router, GATEWAY)).unwrap();
            // Only the node's own address gets a reply. Replies to the earlier requests would have arrived first.
            lab.core.send(&arp_request(ROUTER_MAC, router, NODE_ADDRESS)).unwrap();
            let (got, _) = receive(&lab.core, "an ARP reply", |f| {
                assert_eq!(read_udp(f), None, "routed past the session check");
                f[12..14] == [8, 6] && f[20..22] == [0, 2]
            })
            .await;
            assert_eq!(got[28..32], NODE_ADDRESS.octets(), "fence open: {open}");
        }
        assert_eq!(drain(&lab.client), Vec::<Vec<u8>>::new());
    });
}

#[test]
fn nothing_but_the_virtual_mac_and_sessions_leaves_an_access_port() {
    run_nft_optional("foreign", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        let any = PacketSocket::open_access("acc0").unwrap();
        let other = MacAddr([2, 0, 0, 0, 0, 0x77]);
        let before = lab.dropped("foreign_frame");
        any.send(&Encap::PLAIN.frame(MacAddr::BROADCAST, other, 0x8863, &PADI)).unwrap();
        lab.wait_dropped("foreign_frame", before, 1).await;
        let before = lab.dropped("no_session");
        lab.core.send(&down(1)).unwrap();
        lab.wait_dropped("no_session", before, 1).await;
        assert_eq!(drain(&lab.client), Vec::<Vec<u8>>::new());
    });
}

#[test]
fn each_of_the_four_hooks_checks_the_fence() {
    run_nft_optional("gates", Setup::default(), async |lab: &mut Lab| {
        let entry = session(Encap::pppoe(7));
        lab.put(entry).await;
        let shut = async |what: &str, send: &dyn Fn()| {
            let before = lab.dropped("fence_shut");
            send();
            lab.wait(&format!("{what}: fence_shut"), || lab.dropped("fence_shut") == before + 1)
                .await;
        };
        shut("access, in", &|| lab.client.send(&up(1)).unwrap()).await;
        // The core egress check would also drop it, but only after it was counted.
        assert_eq!(lab.dp().counters(entry.id).unwrap().packets_up, 0);

        // An unassigned address: past the fence check, it would be dropped as `no_session`.
        let unassigned = udp((SERVER, 53), (Ipv4Addr::new(100, 64, 9, 9), 4000), 1, 30);
        let frame = Encap::PLAIN.data(VMAC, ROUTER_MAC, &unassigned);
        shut("core, in", &|| lab.core.send(&frame).unwrap()).await;

        // Locally generated packets bypass the ingress checks.
        let socket = std::net::UdpSocket::bind("0.0.0.0:0").unwrap();
        let send = |to| drop(socket.send_to(&[0; 30], (to, 9)));
        shut("access, out", &|| send(ADDRESS)).await;
        assert_eq!(lab.dp().counters(entry.id).unwrap().packets_down, 0);
        setsockopt(&socket, sockopt::Mark, &SUBSCRIBER_MARK).unwrap();
        shut("core, out", &|| send(SERVER)).await;
        assert_eq!(drain_udp(&lab.core), []);
    });
}

#[test]
fn a_standby_hears_the_data_of_a_session() {
    run_nft_optional("heard", Setup::default(), async |lab: &mut Lab| {
        let encap = Encap::pppoe(7);
        lab.put(session(encap)).await;
        assert_eq!(lab.dp().heard_at(PORT, None), None);
        let packet = udp((ADDRESS, 4000), (SERVER, 53), 1, 20);
        lab.client.send(&encap.data(VMAC, CLIENT_MAC, &packet)).unwrap();
        lab.wait_dropped("fence_shut", 0, 1).await;
        assert!(lab.dp().heard_at(PORT, None).is_some());
        assert_eq!(lab.dp().take_access_arrivals(PORT), 1);
        assert_eq!(lab.dp().take_access_arrivals(PORT), 0);
    });
}
