//! Many who dial at once, the same one who dials again, and those who only pretend.

use super::*;
use ::pppoe::{Code, Packet, Tag, tag};

fn host(n: u32) -> MacAddr {
    let [a, b, c, d] = n.to_be_bytes();
    MacAddr([2, 0x77, a, b, c, d])
}

pub(super) fn frame(src: MacAddr, dst: MacAddr, ethertype: u16, payload: &[u8]) -> Vec<u8> {
    Frame { dst, src, vlans: Vlans::NONE, s_tag: false, ethertype, payload }.emit()
}

fn padi(src: MacAddr) -> Vec<u8> {
    let tags = vec![Tag::new(tag::SERVICE_NAME, b"")];
    let payload = Packet { code: Code::Padi, session_id: 0, tags }.emit();
    frame(src, MacAddr::BROADCAST, ethertype::PPPOE_DISCOVERY, &payload)
}

/// The PADR that takes the offer of a PADO.
fn padr(pado: &[u8]) -> Vec<u8> {
    let pado = Frame::parse(pado).unwrap();
    let cookie = Packet::parse(pado.payload).unwrap().tag(tag::AC_COOKIE).unwrap();
    let tags = vec![Tag::new(tag::SERVICE_NAME, b""), Tag::new(tag::AC_COOKIE, cookie)];
    let payload = Packet { code: Code::Padr, session_id: 0, tags }.emit();
    frame(pado.dst, pado.src, ethertype::PPPOE_DISCOVERY, &payload)
}

/// What a frame is: the code of discovery, or protocol and code of PPP.
fn kind(octets: &[u8]) -> (u16, u8) {
    let frame = Frame::parse(octets).unwrap();
    match ::pppoe::parse_session(frame.payload) {
        Ok((_, ppp)) => (u16::from_be_bytes([ppp[0], ppp[1]]), ppp[2]),
        Err(_) => (0, frame.payload[1]),
    }
}

const LCP: u16 = 0xc021;
const PADT: (u16, u8) = (0, 0xa7);
const PADS: (u16, u8) = (0, 0x65);

#[test]
fn the_first_configure_request_is_answered_though_the_pads_has_not_left_yet() {
    let mut bench = Bench::new(10);
    let pado = bench.frame(&padi(MAC)).remove(0);
    bench.hear(&padr(&pado));
    // No host can be faster than this: it learns the session id from the PADS.
    let Some(Output::Send { frame: pads, .. }) = bench.engine.wire.output.first() else {
        panic!("no PADS");
    };
    let sid = Packet::parse(Frame::parse(pads).unwrap().payload).unwrap().session_id;
    let request = ::pppoe::emit_session(sid, &[0xc0, 0x21, 1, 1, 0, 4]);
    bench.hear(&frame(MAC, group().virtual_mac(), ethertype::PPPOE_SESSION, &request));
    let sent: Vec<_> = bench.settle().iter().map(|octets| kind(octets)).collect();
    assert_eq!(sent, [PADS, (LCP, 1), (LCP, 2)], "PADS, our own request, and the Configure-Ack");
}

#[test]
fn a_host_that_lost_power_dials_anew_and_its_old_session_gives_way_with_one_padt() {
    let mut bench = Bench::new(10);
    let mut before = Dialler::new("right");
    before.dial(&mut bench);
    let old = bench.state.session_by_pppoe(GROUP, before.sid).unwrap().clone();
    bench.until(20_000);
    let mut after = Dialler::new("right");
    after.dial(&mut bench);
    assert_eq!(after.address, before.address);
    assert_ne!(after.sid, before.sid);
    assert_eq!(bench.state.sessions().len(), 1);
    let changes = vec![Change::SessionDown { session: old, reason: DownReason::Replaced }];
    let revision = Revision(bench.revision + 1);
    let batch = ChangeBatch { revision, at: UnixMs(1_700_000_000_000), trace: None, changes };
    bench.engine.on_changes(&batch, &bench.state, bench.now);
    let sent: Vec<_> = bench.settle().iter().map(|octets| kind(octets)).collect();
    assert_eq!(sent, [PADT], "and no Terminate-Request that nobody would answer");
}

#[test]
fn a_copy_of_a_padr_gets_the_same_session_id_and_a_new_one_another() {
    let mut bench = Bench::new(10);
    let pado = bench.frame(&padi(MAC)).remove(0);
    let sid = |frames: &[Vec<u8>]| {
        let pads = frames.iter().find(|octets| kind(octets) == PADS).unwrap();
        Packet::parse(Frame::parse(pads).unwrap().payload).unwrap().session_id
    };
    let first = sid(&bench.frame(&padr(&pado)));
    assert_eq!(sid(&bench.frame(&padr(&pado))), first, "the PADS got lost");
    bench.until(1_400);
    let pado = bench.frame(&padi(MAC)).remove(0);
    let answers = bench.frame(&padr(&pado));
    assert_ne!(sid(&answers), first, "the host began anew");
    assert!(answers.iter().any(|octets| kind(octets) == PADT), "the old link is over");
}

#[test]
fn a_flood_of_padis_from_invented_addresses_leaves_nothing_behind() {
    let mut bench = Bench::new(10);
    let answered = (0..50_000).filter(|n| !bench.frame(&padi(host(*n))).is_empty()).count();
    assert!(answered < 5_000, "{answered} PADOs in one instant");
    assert_eq!(bench.state.sessions().len(), 0);
    // A second later all is as before.
    bench.until(2_000);
    let mut dialler = Dialler::new("right");
    dialler.dial(&mut bench);
    assert!(dialler.address.is_some());
}

#[test]
fn links_that_are_opened_and_left_lock_nobody_out() {
    let mut bench = Bench::new(10);
    for n in 0..20_000 {
        // As fast as the port's limit lets them.
        bench.now = Tick::from_ms(1_000 + u64::from(n) / 2);
        if let Some(pado) = bench.frame(&padi(host(n))).first() {
            bench.frame(&padr(pado));
        }
    }
    let given_up = count(&bench, "pppoe_down", DownReason::Replaced.label());
    assert!(given_up > 10_000, "{given_up} links gave way to later ones");
    let mut dialler = Dialler::new("right");
    dialler.dial(&mut bench);
    assert!(dialler.address.is_some());
    assert_eq!(bench.state.sessions().len(), 1);
}

#[test]
fn a_flood_of_discovers_from_invented_addresses_fills_no_pool() {
    let mut bench = Bench::new(10);
    let (src, dst) = (Ipv4Addr::UNSPECIFIED, Ipv4Addr::BROADCAST);
    for n in 0..3_000 {
        let kind = dhcp::wire::MessageType::Discover;
        let payload = dhcp::wire::Message::from_client(kind, n, host(n)).encode();
        let udp = Udp4 { src, dst, src_port: 68, dst_port: 67, ttl: 64, payload: &payload };
        let discover = frame(host(n), MacAddr::BROADCAST, ethertype::IPV4, &udp.emit());
        assert_eq!(bench.frame(&discover).len(), 1, "an offer for {n}");
    }
    assert_eq!(bench.state.sessions().len(), 0);
    let mut client = dhcp::client::Client::new(dhcp::client::Config::new(MAC), 7);
    let actions = client.step(dhcp::client::Event::Start, bench.now);
    dhcp_exchange(&mut bench, &mut client, actions);
    assert!(client.address().is_some(), "at once, though all nine addresses are offered");
}
