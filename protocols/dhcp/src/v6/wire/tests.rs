use super::*;
use crate::v6::{Relay, Relayed};
use std::assert_matches;

/// A captured SOLICIT from dhcp6c with Rapid Commit.
const SOLICIT: &str = "01b83b040001000e000100013295329a0200000003c10003000c0000000100000000000000\
                       00000e000000080002000000060004001700180019000c000000020000000000000000";

fn solicit() -> Vec<u8> {
    hex::decode(SOLICIT).unwrap()
}

#[test]
fn recorded_solicit_re_encodes_exactly() {
    let message = Message::decode(&solicit()).unwrap();
    assert_eq!((message.kind, message.xid), (MessageType::Solicit, 0x00b8_3b04));
    assert!(message.options.get(code::RAPID_COMMIT).is_some());
    assert_eq!(message.options.requested(), Ok(vec![code::DNS, code::DOMAINS]));
    let want = [Ia::new(IaKind::Address, 1), Ia::new(IaKind::Prefix, 2)];
    assert_eq!(message.options.ias(), Ok(want.to_vec()));
    assert_eq!(message.encode(), solicit());
}

#[test]
fn identity_associations_follow_the_rfc_8415_layout() {
    let lease = |net: &str| IaLease { net: net.parse().unwrap(), preferred_s: 1, valid_s: 2 };
    let ia = |kind, net| Ia { t1_s: 3, t2_s: 4, leases: vec![lease(net)], ..Ia::new(kind, 9) };
    let mut options = Options::default();
    options.push_ia(&ia(IaKind::Address, "2001:db8::1"));
    options.push_ia(&ia(IaKind::Prefix, "2001:db8:100::/56"));
    options.push_ia(&Ia::refused(IaKind::Prefix, 5, StatusCode::NoPrefixAvail));
    let mut octets = vec![];
    options.encode(&mut octets);
    let want = "00030028 00000009 00000003 00000004 00050018 20010db8000000000000000000000001 \
                00000001 00000002 \
                00190029 00000009 00000003 00000004 001a0019 00000001 00000002 38 \
                20010db8010000000000000000000000 \
                0019002b 00000005 00000000 00000000 000d001b 0006";
    let want = hex::decode(want.replace(' ', "")).unwrap();
    assert_eq!(octets[..want.len()], want);
    assert_eq!(octets[want.len()..], *b"no prefix for this client");
    assert_eq!(Options::decode(&octets).unwrap().ias(), options.ias());
    assert_eq!(options.ias().unwrap().len(), 3);
}

#[test]
fn malformed_messages_are_rejected_with_details() {
    let with = |code: u16, data: &[u8]| {
        let mut message = Message::new(MessageType::Request, 1);
        message.options.push(code, data);
        message.encode()
    };
    let ias = |octets: &[u8]| Message::decode(octets).and_then(|m| m.options.ias());
    let mut many = Message::new(MessageType::Request, 1);
    for iaid in 0..=8 {
        many.options.push_ia(&Ia::new(IaKind::Address, iaid));
    }
    let rows: &[(Vec<u8>, WireError)] = &[
        (vec![1, 2], WireError::Truncated { what: "message", have: 2, need: 4 }),
        (vec![0, 0, 0, 1], WireError::MessageType(0)),
        (vec![12, 0, 0, 1], WireError::MessageType(12)),
        (vec![1, 0, 0, 1, 0], WireError::Truncated { what: "option", have: 1, need: 4 }),
        (vec![1, 0, 0, 1, 0, 1, 0, 3, 9], WireError::OptionTruncated { code: 1, have: 1, need: 3 }),
        (with(code::IA_NA, &[0; 11]), WireError::OptionLength { code: 3, len: 11 }),
        (with(code::IA_PD, &[0; 14]), WireError::Truncated { what: "option", have: 2, need: 4 }),
        (many.encode(), WireError::TooManyLeases),
    ];
    for (octets, want) in rows {
        assert_eq!(ias(octets).as_ref(), Err(want), "{octets:02x?}");
    }
    let too_long = [&[0; 12][..], &[0, 26, 0, 25], &[0; 8], &[129], &[0; 16]].concat();
    assert_eq!(
        ias(&with(code::IA_PD, &too_long)),
        Err(WireError::OptionLength { code: 26, len: 25 }),
        "a prefix of 129 bits"
    );
}

#[test]
fn relay_encapsulation_depth_is_limited() {
    let relay = |hop_count: u8| {
        let mut options = Options::default();
        options.push(code::INTERFACE_ID, &[hop_count; 3]);
        let link = Ipv6Addr::new(0x2001, 0xdb8, hop_count.into(), 0, 0, 0, 0, 1);
        Relay { hop_count, link, peer: Ipv6Addr::LOCALHOST, options }
    };
    let message = Message::decode(&solicit()).unwrap();
    for count in [0, 1, 8, 9] {
        let relays: Vec<Relay> = (0..count).rev().map(relay).collect();
        let relayed = Relayed { relays, message: message.clone() };
        let got = Relayed::decode(&relayed.encode_forward());
        if count > 8 {
            assert_eq!(got, Err(WireError::TooManyRelays));
            continue;
        }
        assert_eq!(got.as_ref(), Ok(&relayed), "{count} relay agents");
        let id = if count == 0 { vec![] } else { vec![0; 3] };
        assert_eq!(relayed.info().interface_id, id, "the first-hop relay agent is used");
        assert_eq!(Relayed::decode(&relayed.encode_reply()).as_ref(), Ok(&relayed));
    }
    assert_eq!(Relayed::decode(&[12; 34]), Err(WireError::NothingRelayed));
    assert_matches!(Relayed::decode(&[13; 33]), Err(WireError::Truncated { .. }));
}

#[test]
fn a_relayed_client_is_identified_by_the_agent_or_else_by_its_address_and_duid() {
    let mac = |n| model::MacAddr([2, 0, 0, 0, 0, n]);
    let (eui64, random) = (mac(2).link_local(), "fe80::1234".parse().unwrap());
    let with_time: &[u8] = &[0, 1, 0, 1, 9, 9, 9, 9, 2, 0, 0, 0, 0, 3];
    let without_time: &[u8] = &[0, 3, 0, 1, 2, 0, 0, 0, 0, 4];
    let rows: [(Option<&[u8]>, _, _, _); 6] = [
        (Some(&[0, 1, 2, 0, 0, 0, 0, 1]), eui64, with_time, vec![mac(1)]),
        (Some(&[0, 1, 2]), eui64, with_time, vec![]),
        (None, eui64, with_time, vec![mac(2), mac(3)]),
        (None, random, without_time, vec![mac(4)]),
        (None, random, &without_time[..9], vec![]),
        (None, random, &[0, 2, 0, 1, 2, 0, 0, 0, 0, 4], vec![]),
    ];
    for (stated, peer, duid, want) in rows {
        let mut message = Message::new(MessageType::Solicit, 1);
        message.options.push(code::CLIENT_ID, duid);
        let mut options = Options::default();
        stated.into_iter().for_each(|stated| options.push(code::CLIENT_LINK_LAYER, stated));
        let relays = vec![Relay { hop_count: 0, link: Ipv6Addr::UNSPECIFIED, peer, options }];
        assert_eq!(Relayed { relays, message }.client_macs(), want, "{stated:?} {peer} {duid:?}");
    }
}
