//! Contents and destinations of replies: RFC 2131 §4.1 and table 3, RFC 3046, RFC 6842.

use super::*;

const CLIENT_ID: &[u8] = b"\x01client";
const RELAY_INFO: &[u8] = &[2, 1, 7, 1, 2, b'd', b'0'];
const RELAY_IP: Ipv4Addr = Ipv4Addr::new(10, 70, 0, 254);

fn relayed(m: Message) -> Message {
    Message { giaddr: RELAY_IP, ..m }
}

fn flagged(m: Message) -> Message {
    Message { flags: 0x8000, ..m }
}

fn inform(n: u8, ciaddr: Ipv4Addr) -> Message {
    Message { ciaddr, ..message(MessageType::Inform, n) }
}

#[test]
fn replies_go_where_rfc_2131_section_4_1_sends_them() {
    type To = (MacAddr, Ipv4Addr, u16);
    let client = (mac(1), ip(101), CLIENT_PORT);
    let broadcast = (MacAddr::BROADCAST, BROADCAST, CLIENT_PORT);
    let agent = (RELAY.mac, RELAY_IP, SERVER_PORT);
    let (c1, wrong) = (at(1), ip(109));
    // Client 1 holds .101.
    let rows: &[(&str, Message, Attachment, Ipv4Addr, To)] = &[
        ("OFFER", discover(1), c1, BROADCAST, client),
        ("OFFER, broadcast bit", flagged(discover(1)), c1, BROADCAST, broadcast),
        ("OFFER, relayed", relayed(discover(1)), RELAY, GATEWAY, agent),
        ("OFFER, relayed, broadcast bit", relayed(flagged(discover(1))), RELAY, GATEWAY, agent),
        ("ACK, selecting", select(1, ip(101)), c1, BROADCAST, client),
        ("ACK, broadcast bit", flagged(select(1, ip(101))), c1, BROADCAST, broadcast),
        ("ACK, renewing, broadcast bit", flagged(renew(1, ip(101))), c1, GATEWAY, client),
        ("ACK, rebinding", renew(1, ip(101)), c1, BROADCAST, client),
        ("ACK, rebinding, relayed", relayed(renew(1, ip(101))), RELAY, GATEWAY, agent),
        ("NAK", reboot(1, wrong), c1, BROADCAST, broadcast),
        ("NAK, renewing", renew(1, wrong), c1, GATEWAY, broadcast),
        ("NAK, relayed", relayed(reboot(1, wrong)), RELAY, GATEWAY, agent),
        ("INFORM", inform(1, ip(50)), c1, BROADCAST, (mac(1), ip(50), CLIENT_PORT)),
    ];
    for (name, message, from, dst_ip, (mac, ip_to, port)) in rows {
        let mut f = Fixture::new();
        f.lease(1, ip(101));
        let mut action = f.receive_from(message, *from, *dst_ip);
        if let Action::Commit { token, ref request } = action {
            let outcome = f.table.apply(request, f.now);
            action = f.server.on_committed(token, outcome, f.now, &f.cfg).remove(0);
        }
        let (attachment, src) = (*from, GATEWAY);
        let want = Destination { attachment, mac: *mac, ip: *ip_to, src, port: *port };
        let (to, sent) = reply(&action);
        assert_eq!(to, want, "{name}");
        let copied = |m: &Message| (m.xid, m.giaddr, m.chaddr);
        assert_eq!(copied(&sent), copied(message), "{name}");
        let relayed_nak = sent.kind == MessageType::Nak && sent.giaddr == RELAY_IP;
        assert_eq!(sent.wants_broadcast(), message.wants_broadcast() || relayed_nak, "{name}");
    }
}

#[test]
fn chaddr_mismatch_is_dropped_unless_relayed() {
    let mut f = Fixture::new();
    f.lease(1, ip(101));
    let foreign = Message { giaddr: [10, 99, 0, 1].into(), ..discover(1) };
    let rows = [
        (discover(1), "drop hardware_address_mismatch"),
        (select(1, ip(101)), "drop hardware_address_mismatch"),
        (decline(1, ip(101)), "drop hardware_address_mismatch"),
        (renew(1, ip(101)), "drop hardware_address_mismatch"),
        (release(1, ip(101)), "drop hardware_address_mismatch"),
        (Message { ciaddr: ip(105), ..select(2, ip(105)) }, "drop hardware_address_mismatch"),
        (foreign, "drop foreign_relay"),
        (relayed(discover(1)), "Offer 10.70.0.101 to 10.70.0.254"),
    ];
    for (message, want) in rows {
        assert_eq!(text(&f.receive_from(&message, RELAY, GATEWAY)), want, "{message:?}");
    }
}

#[test]
fn every_reply_ends_with_client_identifier_and_option_82() {
    let mut f = Fixture::new();
    let wrong = ip(109);
    let messages =
        [discover(1), select(1, ip(101)), renew(1, ip(101)), reboot(1, wrong), inform(1, ip(50))];
    for m in messages {
        let m = with(with(m, code::RELAY_INFO, RELAY_INFO), code::CLIENT_ID, CLIENT_ID);
        let got = f.exchange(&m, BROADCAST);
        let (_, sent) = reply(&got[0]);
        let codes = codes(&sent.options);
        assert_eq!(codes[codes.len() - 2..], [61, 82], "{:?}", sent.kind);
        assert_eq!(sent.options.get(code::CLIENT_ID), Some(CLIENT_ID), "{:?}", sent.kind);
        assert_eq!(sent.options.get(code::RELAY_INFO), Some(RELAY_INFO), "{:?}", sent.kind);
    }
}

#[test]
fn ack_has_lease_times_and_options_in_the_requested_order() {
    // MTU, domain name, an unconfigured option, router, MTU again, T2.
    let list = [26, 15, 42, 3, 26, 59];
    let mut f = Fixture::new();
    let got = f.exchange(&with(select(1, ip(101)), code::PARAMETER_LIST, &list), BROADCAST);
    let (_, ack) = reply(&got[0]);
    assert_eq!(codes(&ack.options), [54, 51, 26, 15, 3, 59, 1, 6, 58]);
    let number = |code| u32::from_be_bytes(ack.options.array(code).unwrap().unwrap());
    assert_eq!((number(51), number(58), number(59)), (3600, 1800, 3150));
    assert_eq!(ack.options.ipv4(code::SUBNET_MASK), Ok(Some([255, 255, 255, 0].into())));
    assert_eq!(ack.options.ipv4(code::SERVER_ID), Ok(Some(GATEWAY)));
    assert_eq!(ack.options.ipv4s(code::ROUTER), Ok(vec![GATEWAY]));
    assert_eq!(ack.options.ipv4s(code::DNS), Ok(f.cfg.dns.clone()));
    assert_eq!(ack.options.get(code::MTU), Some(&1492_u16.to_be_bytes()[..]));
    assert_eq!(ack.options.get(code::DOMAIN_NAME), Some(&b"isp.example"[..]));

    let (_, plain) = reply(&f.exchange(&select(2, ip(102)), BROADCAST)[0]);
    assert_eq!(codes(&plain.options), [54, 51, 1, 3, 6, 58, 59], "default options without a list");
}

#[test]
fn a_nak_and_an_inform_carry_no_lease() {
    let mut f = Fixture::new();
    f.lease(1, ip(101));
    let all: Vec<u8> = (1..=254).collect();
    let (_, nak) = reply(&f.receive(&with(renew(1, ip(102)), code::PARAMETER_LIST, &all), GATEWAY));
    assert_eq!(codes(&nak.options), [54, 56]);
    assert_eq!((nak.ciaddr, nak.yiaddr), (UNSPECIFIED, UNSPECIFIED));
    let request = with(inform(1, ip(101)), code::PARAMETER_LIST, &all);
    let (_, ack) = reply(&f.receive(&request, GATEWAY));
    assert_eq!(codes(&ack.options), [54, 1, 3, 6, 15, 26, 28]);
    assert_eq!((ack.ciaddr, ack.yiaddr), (ip(101), UNSPECIFIED));
}

#[test]
fn reply_fits_the_maximum_message_size_and_keeps_essential_options() {
    // Requested size, client identifier length, maximum datagram size, whether the domain is sent.
    let rows: &[(Option<u16>, usize, usize, bool)] = &[
        (None, 0, 576, false),
        (Some(100), 0, 576, false),
        (Some(576), 255, 576, false),
        (Some(700), 0, 700, true),
        (Some(u16::MAX), 255, 1500, true),
    ];
    for &(size, id_octets, datagram_octets_max, has_domain) in rows {
        let mut f = Fixture::new();
        f.cfg.domain = "d".repeat(255);
        f.cfg.dns = vec![Ipv4Addr::new(192, 0, 2, 53); 40];
        let mut m = with(discover(1), code::PARAMETER_LIST, &[15, 26, 28, 1, 3, 6]);
        if let Some(size) = size {
            m.options.push(code::MAX_MESSAGE_SIZE, &size.to_be_bytes());
        }
        if id_octets > 0 {
            m.options.push(code::CLIENT_ID, &vec![5; id_octets]);
        }
        let action = f.receive(&m, BROADCAST);
        let Action::Reply { payload, .. } = &action else { panic!("{action:?}") };
        assert!(payload.len() + 28 <= datagram_octets_max, "{size:?}: {} octets", payload.len());
        let (_, sent) = reply(&action);
        assert_eq!(sent.options.get(code::DOMAIN_NAME).is_some(), has_domain, "{size:?}");
        assert!(sent.options.ipv4s(code::DNS).unwrap().len() <= PoolConfig::DNS_MAX);
        for code in [51, 54, 1, 3] {
            assert!(sent.options.get(code).is_some(), "{size:?}: option {code} is missing");
        }
        assert_eq!(sent.options.get(code::CLIENT_ID).unwrap_or_default().len(), id_octets);
    }
}

#[test]
fn the_message_size_is_used_to_its_last_octet_and_no_further() {
    let mut longest = 0;
    for domain_octets in 1..=255 {
        let mut f = Fixture::new();
        f.cfg.domain = "d".repeat(domain_octets);
        let m = with(discover(1), code::PARAMETER_LIST, &[code::DOMAIN_NAME]);
        let m = with(m, code::CLIENT_ID, &[5; 100]);
        let Action::Reply { payload, .. } = f.receive(&m, BROADCAST) else { panic!("no offer") };
        assert!(payload.len() <= 548, "{domain_octets}: {} octets", payload.len());
        longest = longest.max(payload.len());
    }
    assert_eq!(longest, 548);
}

#[test]
fn custom_options_are_sent_on_request_and_per_address_values_win() {
    let data = |all: &[(u8, &[u8])]| all.iter().map(|(c, d)| (*c, d.to_vec())).collect();
    let (routes, old_routes) = ([8, 10, 10, 70, 0, 9], [10, 0, 0, 0, 10, 70, 0, 9]);
    let pool = data(&[(42, &[9; 4]), (26, &[5, 0xc8]), (121, &routes), (33, &old_routes)]);
    let by_address = [(ip(101), data(&[(42, &[7; 4]), (66, b"boot")]))].into();
    let mut f = Fixture::new();
    f.cfg.custom_options = crate::CustomOptions { all: pool, by_address }.into();
    let mut options_for = |n: u8, list: &[u8]| {
        let request = with(select(n, ip(100 + n)), code::PARAMETER_LIST, list);
        reply(&f.exchange(&request, BROADCAST)[0]).1.options
    };
    let own = options_for(1, &[42, 26, 66]);
    assert_eq!(
        [own.get(42), own.get(26), own.get(66)].map(|o| o.map(<[u8]>::len)),
        [Some(4), Some(2), Some(4)]
    );
    assert_eq!(own.get(42), Some([7; 4].as_slice()));
    assert_eq!((own.get(121), own.get(33)), (None, None), "not requested");
    let other = options_for(2, &[33, 42, 66]);
    assert_eq!(other.get(42), Some([9; 4].as_slice()));
    assert_eq!((other.get(33), other.get(66)), (Some(old_routes.as_slice()), None));
    // RFC 3442: a client that requests classless routes does not get classful ones.
    let new = options_for(3, &[33, 121]);
    assert_eq!((new.get(121), new.get(33)), (Some(routes.as_slice()), None));
    let (_, without_list) = reply(&f.exchange(&select(4, ip(104)), BROADCAST)[0]);
    assert_eq!(
        codes(&without_list.options),
        [54, 51, 1, 3, 6, 58, 59, 26, 33, 42, 121],
        "all options without a list"
    );
}

#[test]
fn a_relay_may_name_the_subnet_and_the_server_identifier() {
    // RFC 3527: 10.70.0.0 in sub-option 5; RFC 5107: 10.9.0.1 in sub-option 11. The relay itself is elsewhere.
    let info = [5, 4, 10, 70, 0, 0, 11, 4, 10, 9, 0, 1];
    let relay_ip = Ipv4Addr::new(10, 9, 0, 1);
    let by_relay = |m: Message| with(Message { giaddr: relay_ip, ..m }, code::RELAY_INFO, &info);
    let mut f = Fixture::new();
    let (to, offer) = reply(&f.receive_from(&by_relay(discover(1)), RELAY, GATEWAY));
    assert_eq!((to.ip, offer.options.ipv4(code::SERVER_ID)), (relay_ip, Ok(Some(relay_ip))));
    let mut request = reboot(1, offer.yiaddr);
    request.options.push(code::SERVER_ID, &relay_ip.octets());
    let got = text(&f.receive_from(&by_relay(request.clone()), RELAY, GATEWAY));
    assert_eq!(got, format!("grant {} to {}", offer.yiaddr, mac(1)));
    // Only a relay agent may override the server identifier.
    let plain = with(request, code::RELAY_INFO, &info);
    assert_eq!(text(&f.receive(&plain, BROADCAST)), "drop other_server");
}
