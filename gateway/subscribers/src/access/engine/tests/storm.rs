//! Tests connection storms, reconnects and floods.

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

/// Builds the PADR that accepts a PADO.
fn padr(pado: &[u8]) -> Vec<u8> {
    let pado = Frame::parse(pado).unwrap();
    let cookie = Packet::parse(pado.payload).unwrap().tag(tag::AC_COOKIE).unwrap();
    let tags = vec![Tag::new(tag::SERVICE_NAME, b""), Tag::new(tag::AC_COOKIE, cookie)];
    let payload = Packet { code: Code::Padr, session_id: 0, tags }.emit();
    frame(pado.dst, pado.src, ethertype::PPPOE_DISCOVERY, &payload)
}

/// Returns a frame's PPP protocol and code, or 0 and its discovery code.
fn kind(bytes: &[u8]) -> (u16, u8) {
    let frame = Frame::parse(bytes).unwrap();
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
    let mut fixture = Fixture::new(10);
    let pado = fixture.frame(&padi(MAC)).remove(0);
    fixture.receive_frame(&padr(&pado));
    // This is the earliest that a host can respond, since it learns the session ID from the PADS.
    let Some(Output::Send { frame: pads, .. }) = fixture.engine.wire.output.first() else {
        panic!("no PADS");
    };
    let sid = Packet::parse(Frame::parse(pads).unwrap().payload).unwrap().session_id;
    let request = ::pppoe::emit_session(sid, &[0xc0, 0x21, 1, 1, 0, 4]);
    fixture.receive_frame(&frame(MAC, group().virtual_mac(), ethertype::PPPOE_SESSION, &request));
    let sent: Vec<_> = fixture.settle().iter().map(|bytes| kind(bytes)).collect();
    assert_eq!(sent, [PADS, (LCP, 1), (LCP, 2)], "PADS, our own request, and the Configure-Ack");
}

#[test]
fn reconnect_replaces_the_old_session_with_one_padt() {
    let mut fixture = Fixture::new(10);
    let mut before = PppoeClient::new("right");
    before.connect(&mut fixture);
    let old = fixture.state.session_by_pppoe(GROUP, before.sid).unwrap().clone();
    fixture.until(20_000);
    let mut after = PppoeClient::new("right");
    after.connect(&mut fixture);
    assert_eq!(after.address, before.address);
    assert_ne!(after.sid, before.sid);
    assert_eq!(fixture.state.sessions().len(), 1);
    let changes = vec![Change::SessionDown { session: old, reason: DownReason::Replaced }];
    let revision = Revision(fixture.revision + 1);
    let batch = ChangeBatch { revision, at: UnixMs(1_700_000_000_000), trace: None, changes };
    fixture.engine.on_changes(&batch, &fixture.state, fixture.now);
    let sent: Vec<_> = fixture.settle().iter().map(|bytes| kind(bytes)).collect();
    assert_eq!(sent, [PADT], "and no Terminate-Request to the dead link");
}

#[test]
fn a_copy_of_a_padr_gets_the_same_session_id_and_a_new_one_another() {
    let mut fixture = Fixture::new(10);
    let pado = fixture.frame(&padi(MAC)).remove(0);
    let sid = |frames: &[Vec<u8>]| {
        let pads = frames.iter().find(|bytes| kind(bytes) == PADS).unwrap();
        Packet::parse(Frame::parse(pads).unwrap().payload).unwrap().session_id
    };
    let first = sid(&fixture.frame(&padr(&pado)));
    assert_eq!(sid(&fixture.frame(&padr(&pado))), first, "the PADS got lost");
    fixture.until(1_400);
    let pado = fixture.frame(&padi(MAC)).remove(0);
    let answers = fixture.frame(&padr(&pado));
    assert_ne!(sid(&answers), first, "the host restarted discovery");
    assert!(answers.iter().any(|bytes| kind(bytes) == PADT), "the old link is down");
}

#[test]
fn spoofed_padi_flood_creates_no_state() {
    let mut fixture = Fixture::new(10);
    let answered = (0..50_000).filter(|n| !fixture.frame(&padi(host(*n))).is_empty()).count();
    assert!(answered < 5_000, "{answered} PADOs in one instant");
    assert_eq!(fixture.state.sessions().len(), 0);
    // The rate limit has recovered a second later.
    fixture.until(2_000);
    let mut ppp_client = PppoeClient::new("right");
    ppp_client.connect(&mut fixture);
    assert!(ppp_client.address.is_some());
}

#[test]
fn abandoned_links_do_not_block_subscribers() {
    let mut fixture = Fixture::new(10);
    for n in 0..20_000 {
        // As fast as the port's rate limit allows.
        fixture.now = Tick::from_ms(1_000 + u64::from(n) / 2);
        if let Some(pado) = fixture.frame(&padi(host(n))).first() {
            fixture.frame(&padr(pado));
        }
    }
    let evicted = count(&fixture, "pppoe_down", DownReason::Replaced.label());
    assert!(evicted > 10_000, "{evicted} links were evicted");
    let mut ppp_client = PppoeClient::new("right");
    ppp_client.connect(&mut fixture);
    assert!(ppp_client.address.is_some());
    assert_eq!(fixture.state.sessions().len(), 1);
}

#[test]
fn spoofed_discover_flood_does_not_exhaust_the_pool() {
    let mut fixture = Fixture::new(10);
    let (src, dst) = (Ipv4Addr::UNSPECIFIED, Ipv4Addr::BROADCAST);
    for n in 0..3_000 {
        let kind = dhcp::wire::MessageType::Discover;
        let payload = dhcp::wire::Message::from_client(kind, n, host(n)).encode();
        let udp = Udp4 { src, dst, src_port: 68, dst_port: 67, ttl: 64, payload: &payload };
        let discover = frame(host(n), MacAddr::BROADCAST, ethertype::IPV4, &udp.emit());
        assert_eq!(fixture.frame(&discover).len(), 1, "an offer for {n}");
    }
    assert_eq!(fixture.state.sessions().len(), 0);
    let mut client = dhcp::client::Client::new(dhcp::client::Config::new(MAC), 7);
    let actions = client.step(dhcp::client::Event::Start, fixture.now);
    dhcp_exchange(&mut fixture, &mut client, actions);
    assert!(client.address().is_some(), "at once, though all nine addresses are offered");
}
