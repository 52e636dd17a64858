use super::*;
use crate::{Received, parse_frame};
use ether::{Arp, ArpOperation, Frame, ethertype};

const SRC: Ipv4Addr = Ipv4Addr::new(10, 80, 0, 1);
const VIP: Ipv4Addr = Ipv4Addr::new(10, 80, 0, 100);

fn announcer() -> Announcer {
    Announcer::new(AnnouncerConfig::new(51, SRC, vec![VIP]))
}

/// Describes each frame as `advert PRIORITY` or `garp`.
fn describe(frames: &[Vec<u8>]) -> Vec<String> {
    frames
        .iter()
        .map(|octets| match parse_frame(octets).unwrap() {
            Some(Received { src_mac, advert, .. }) => {
                assert_eq!(src_mac, MacAddr::virtual_router(51));
                assert_eq!(advert.max_advert_interval_cs, 100);
                format!("advert {}", advert.priority)
            }
            None => {
                let frame = Frame::parse(octets).unwrap();
                assert_eq!((frame.ethertype, frame.dst), (ethertype::ARP, MacAddr::BROADCAST));
                let arp = Arp::parse(frame.payload).unwrap();
                assert_eq!(arp.operation, ArpOperation::Request);
                assert_eq!((arp.sender_ip, arp.target_ip), (VIP, VIP));
                assert_eq!((arp.sender_mac, frame.src), (MacAddr::virtual_router(51), frame.src));
                "garp".to_owned()
            }
        })
        .collect()
}

#[test]
fn announces_immediately_then_repeats_then_advertises_periodically() {
    let mut announcer = announcer();
    assert_eq!(announcer.deadline(), None);
    assert_eq!(describe(&announcer.start(Tick::from_ms(1000))), ["advert 255", "garp"]);
    let script: &[(u64, &[&str])] = &[
        (1019, &[]), // woken early
        (1020, &["advert 255", "garp"]),
        (1020, &[]), // woken twice
        (1050, &["advert 255", "garp"]),
        (1100, &["advert 255", "garp"]),
        (1200, &["advert 255", "garp"]),
        (1500, &["advert 255", "garp"]), // two at once
        (2000, &["advert 255", "garp"]),
        (3000, &["advert 255", "garp"]),
        (3999, &[]),
        (9000, &["advert 255"]), // no burst after a stall
        (9001, &[]),
        (10_000, &["advert 255"]),
    ];
    for &(at_ms, want) in script {
        let at = Tick::from_ms(at_ms);
        let is_due = announcer.deadline().is_some_and(|due| due <= at);
        assert_eq!(is_due, !want.is_empty(), "at {at_ms} ms");
        assert_eq!(describe(&announcer.step(at)), want, "at {at_ms} ms");
    }
}

#[test]
fn stop_sends_no_priority_0_advert() {
    let mut announcer = announcer();
    let _ = announcer.start(Tick::from_ms(1000));
    announcer.stop();
    assert_eq!(announcer.deadline(), None);
    assert!(announcer.step(Tick::from_ms(9000)).is_empty());
}

#[test]
fn interval_is_rounded_and_clamped_to_the_wire_range() {
    for (ms, want_cs) in
        [(0, 1), (1, 1), (10, 1), (11, 2), (100, 10), (40_950, 4095), (99_999, 4095)]
    {
        let mut cfg = AnnouncerConfig::new(51, SRC, vec![VIP]);
        cfg.interval = Duration::from_millis(ms);
        assert_eq!(cfg.interval_cs(), want_cs, "{ms} ms");
    }
}
