//! Frames of no session.

use super::*;

#[test]
fn arp_for_the_gateway_is_answered_from_the_virtual_mac_and_for_others_not() {
    let mut bench = Bench::new(10);
    for (target, answered) in [("100.65.0.1", true), ("100.65.0.9", false), ("100.64.0.1", false)] {
        let arp = Arp {
            operation: ArpOperation::Request,
            sender_mac: MAC,
            sender_ip: Ipv4Addr::new(100, 65, 0, 7),
            target_mac: MacAddr::default(),
            target_ip: target.parse().unwrap(),
        };
        let frame = Frame {
            dst: MacAddr::BROADCAST,
            src: MAC,
            vlans: Vlans { outer: 7, inner: 0 },
            s_tag: false,
            ethertype: ethertype::ARP,
            payload: &arp.emit(),
        };
        let answers = bench.frame(&frame.emit());
        assert_eq!(answers.len(), usize::from(answered), "{target}");
        if let Some(answer) = answers.first() {
            let frame = Frame::parse(answer).unwrap();
            assert_eq!((frame.src, frame.vlans.outer), (group().virtual_mac(), 7));
        }
    }
}

#[test]
fn garbage_is_counted_and_answered_by_nothing() {
    let mut bench = Bench::new(10);
    for octets in [&[][..], &[0xff; 13], &[0x02; 60]] {
        assert!(bench.frame(octets).is_empty(), "{octets:?}");
    }
    assert!(bench.counters.all().iter().map(|(_, _, n)| n).sum::<u64>() >= 3);

    let mut dialler = Dialler::new("right");
    dialler.dial(&mut bench);
    // An LCP packet that ends before its length.
    let cut = ::pppoe::emit_session(dialler.sid, &[0xc0, 0x21, 9]);
    let frame = dialler.emit(dialler.server, ethertype::PPPOE_SESSION, &cut);
    assert!(bench.frame(&frame).is_empty());
    let is_counted = bench.counters.all().iter().any(|(name, _, n)| (*name, *n) == ("ppp_drop", 1));
    assert!(is_counted, "{:?}", bench.counters.all());
}
