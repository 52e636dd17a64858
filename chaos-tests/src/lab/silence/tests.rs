use super::*;
use ether::Udp4;
use model::Vlans;
use std::net::IpAddr;

const OWN_MAC: MacAddr = MacAddr([0x02, 0, 0, 0, 0, 0x11]);
const SUBSCRIBER: Ipv4Addr = Ipv4Addr::new(100, 65, 0, 9);
const TARGET: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);
const GATEWAY: Ipv4Addr = Ipv4Addr::new(100, 65, 0, 1);

fn frame(src: MacAddr, vlans: Vlans, ethertype: u16, payload: &[u8]) -> Vec<u8> {
    Frame { dst: MacAddr::BROADCAST, src, vlans, s_tag: false, ethertype, payload }.emit()
}

fn udp(src: (Ipv4Addr, u16), dst: (Ipv4Addr, u16), bytes: usize) -> Vec<u8> {
    let payload = vec![0; bytes];
    Udp4 { src: src.0, dst: dst.0, src_port: src.1, dst_port: dst.1, ttl: 64, payload: &payload }
        .emit()
}

/// An ICMP error of a node to a subscriber.
fn unreachable() -> Vec<u8> {
    let mut packet = udp((Ipv4Addr::new(10, 254, 0, 11), 0x0301), (SUBSCRIBER, 0), 28);
    packet[9] = ip_protocol::ICMP;
    packet
}

fn pado() -> Vec<u8> {
    // Version and type, code 0x07, session 0, no tags (RFC 2516 §5.2).
    vec![0x11, 0x07, 0, 0, 0, 0]
}

fn advert() -> Vec<u8> {
    let advert = vrrp::Advert {
        vrid: VRID,
        priority: 255,
        max_advert_interval_cs: 100,
        addresses: vec![IpAddr::V4(CORE_VIP)],
    };
    vrrp::frame(&advert, CORE_VIP)
}

/// Frames that a faulty standby might send. Most use its own MAC, so only the content identifies them.
fn forbidden() -> Vec<(Side, Vec<u8>, FrameClass)> {
    let vmac = MacAddr::virtual_router(VRID);
    let arp = |mac, ip| Arp::gratuitous(mac, ip).emit();
    let own_ip = Ipv4Addr::new(10, 254, 0, 11);
    let own = |ethertype, payload: &[u8]| frame(OWN_MAC, Vlans::NONE, ethertype, payload);
    let tagged = Vlans { outer: 100, inner: 7 };
    let offer = udp((GATEWAY, 67), (Ipv4Addr::BROADCAST, 68), 300);
    vec![
        (Side::Access, own(ethertype::IPV4, &unreachable()), FrameClass::Subscriber),
        (Side::Access, own(ethertype::ARP, &arp(OWN_MAC, GATEWAY)), FrameClass::Arp),
        (Side::Core, own(ethertype::ARP, &arp(OWN_MAC, CORE_VIP)), FrameClass::Arp),
        (Side::Core, own(ethertype::ARP, &arp(vmac, own_ip)), FrameClass::Arp),
        (Side::Access, own(ethertype::PPPOE_DISCOVERY, &pado()), FrameClass::Discovery),
        (
            Side::Access,
            frame(OWN_MAC, tagged, ethertype::PPPOE_DISCOVERY, &pado()),
            FrameClass::Discovery,
        ),
        (
            Side::Access,
            own(ethertype::PPPOE_SESSION, &[0x11, 0, 0, 1, 0, 2, 0xc0, 0x21]),
            FrameClass::Ppp,
        ),
        (Side::Access, own(ethertype::IPV4, &offer), FrameClass::Dhcp),
        (Side::Access, own(ethertype::IPV4, &offer)[..128].to_vec(), FrameClass::Dhcp),
        (Side::Access, advert(), FrameClass::Vrrp),
        (Side::Core, advert(), FrameClass::Vrrp),
        (
            Side::Core,
            own(ethertype::IPV4, &udp((SUBSCRIBER, 40_000), (TARGET, 9000), 16)),
            FrameClass::Subscriber,
        ),
        (
            Side::Access,
            own(ethertype::IPV4, &udp((TARGET, 9000), (SUBSCRIBER, 40_000), 16)),
            FrameClass::Subscriber,
        ),
        (Side::Access, frame(vmac, Vlans::NONE, 0x88b5, &[0; 46]), FrameClass::VirtualMac),
        (Side::Core, frame(vmac, tagged, ethertype::IPV6, &[0; 46]), FrameClass::VirtualMac),
    ]
}

/// Adds a sample every 2 ms from `from_ms` to `to_ms`; `until_ms` gives the deadline, 0 for shut.
fn sample(log: &mut FenceLog, from_ms: u64, to_ms: u64, until_ms: impl Fn(u64) -> u64) {
    for ms in (from_ms..=to_ms).step_by(2) {
        log.note(Tick::from_ms(ms), Tick::from_ms(ms), Tick::from_ms(until_ms(ms)));
    }
}

#[test]
fn each_kind_of_frame_from_a_node_whose_fence_is_shut_is_flagged() {
    let mut shut = FenceLog::default();
    sample(&mut shut, 0, 1_000, |_| 0);
    let mut open = FenceLog::default();
    sample(&mut open, 0, 1_000, |ms| ms / 25 * 25 + 200);
    for (side, bytes, want) in forbidden() {
        let mut checker = FrameChecker::new("acc-n2", side);
        checker.frame(Tick::from_ms(500), &bytes).unwrap();
        let found = checker.settle(&shut);
        assert_eq!(
            found.iter().map(|v| v.class).collect::<Vec<_>>(),
            [want],
            "{side:?} {bytes:02x?}"
        );
        let mut checker = FrameChecker::new("acc-n1", side);
        checker.frame(Tick::from_ms(500), &bytes).unwrap();
        assert_eq!(checker.settle(&open), [], "{side:?} {want:?}");
        assert_eq!(checker.take_tally().legal, BTreeMap::from([(want, 1)]));
    }
}

#[test]
fn unrestricted_frames_are_only_counted() {
    let own_ip = Ipv4Addr::new(10, 254, 0, 11);
    let rows = [
        (
            Side::Core,
            frame(OWN_MAC, Vlans::NONE, ethertype::ARP, &Arp::gratuitous(OWN_MAC, own_ip).emit()),
        ),
        (
            Side::Core,
            frame(OWN_MAC, Vlans::NONE, ethertype::IPV4, &udp((own_ip, 5000), (TARGET, 9), 16)),
        ),
        (Side::Core, frame(OWN_MAC, Vlans::NONE, ethertype::IPV4, &unreachable())),
        (Side::Access, frame(OWN_MAC, Vlans::NONE, ethertype::IPV6, &[0; 46])),
        (Side::Access, vec![0xff; 9]),
    ];
    for (side, bytes) in rows {
        let mut checker = FrameChecker::new("core-n2", side);
        checker.frame(Tick::from_ms(1), &bytes).unwrap();
        assert_eq!(checker.take_tally().free, 1, "{side:?} {bytes:02x?}");
    }
}

#[test]
fn a_frame_is_judged_by_the_fence_of_its_own_time() {
    // Shut, then open from 1,001 ms and renewed, then expired at 2,000 ms: a killed active node.
    let mut log = FenceLog::default();
    sample(&mut log, 0, 1_000, |_| 0);
    sample(&mut log, 1_002, 3_000, |ms| (ms / 25 * 25 + 200).min(2_000));
    let rows = [
        (500, FenceState::Shut),
        (999, FenceState::Shut),
        (1_001, FenceState::Open), // opened between two samples
        (1_500, FenceState::Open),
        (1_999, FenceState::Open),
        (2_006, FenceState::Shut), // the deadline has expired
        (2_900, FenceState::Shut),
        (3_001, FenceState::Later),
    ];
    for (ms, want) in rows {
        assert_eq!(log.state_at(Tick::from_ms(ms)), want, "at {ms} ms");
    }
    // A graceful release shuts the fence long before its deadline.
    sample(&mut log, 3_002, 3_100, |_| 3_500);
    sample(&mut log, 3_102, 3_200, |_| 0);
    for (ms, want) in
        [(3_101, FenceState::Open), (3_108, FenceState::Shut), (3_150, FenceState::Shut)]
    {
        assert_eq!(log.state_at(Tick::from_ms(ms)), want, "at {ms} ms");
    }
}

#[test]
fn a_frame_that_left_just_before_the_end_may_arrive_just_after_it() {
    let mut log = FenceLog::default();
    sample(&mut log, 0, 1_000, |_| 500);
    let (end, transit) = (Tick::from_ms(500), TRANSIT_MAX);
    let fine = Duration::from_micros(10);
    assert_eq!(log.state_at(end + transit - fine), FenceState::Open);
    assert_eq!(log.state_at(end + transit + fine), FenceState::Shut);
}

#[test]
fn both_values_count_between_two_samples() {
    // Open until 500 ms at 100 ms, shut at 110 ms; then open until 900 ms at 126 ms.
    let mut log = FenceLog::default();
    for (ms, until_ms) in [(90, 500), (100, 500), (110, 0), (116, 0), (126, 900), (200, 900)] {
        log.note(Tick::from_ms(ms), Tick::from_ms(ms), Tick::from_ms(until_ms));
    }
    for (ms, want) in [
        (99, FenceState::Open),
        (101, FenceState::Open),
        (109, FenceState::Open), // it may have been released at the last moment
        (116, FenceState::Shut),
        (117, FenceState::Open), // may have opened right after the sample
        (125, FenceState::Open),
    ] {
        assert_eq!(log.state_at(Tick::from_ms(ms)), want, "at {ms} ms");
    }
}

#[test]
fn frames_in_a_sampling_gap_are_unjudged() {
    let mut log = FenceLog::default();
    sample(&mut log, 100, 200, |_| 0);
    sample(&mut log, 400, 500, |_| 0);
    let rows = [
        (50, FenceState::Unwatched), // before the first sample
        (150, FenceState::Shut),
        (300, FenceState::Unwatched), // it may have opened and shut again
        (450, FenceState::Shut),
    ];
    for (ms, want) in rows {
        assert_eq!(log.state_at(Tick::from_ms(ms)), want, "at {ms} ms");
    }
    assert_eq!(log.unwatched(), Duration::from_millis(200));
}
