//! Messages that the server rejects or drops.

use super::*;
use MessageType as T;

#[test]
fn messages_that_rfc_8415_discards_get_no_answer() {
    let unicast: Ipv6Addr = "2001:db8:70::1".parse().unwrap();
    let ia: &[(IaKind, &[Ipv6Net])] = &[(ADDRESS, &[])];
    let without = |kind, code| {
        let mut m = Message::new(kind, 1);
        let all = message(kind, 1, ia);
        for (c, data) in all.options.iter().filter(|(c, _)| *c != code) {
            m.options.push(c, data);
        }
        m
    };
    let with_server_id = |kind| with(message(kind, 1, ia), code::SERVER_ID, SERVER);
    let other = |kind| with(without(kind, code::SERVER_ID), code::SERVER_ID, b"other");
    let rows = [
        // message,                              sent to,     answer
        (message(T::Advertise, 1, ia), ALL_SERVERS, "drop server_message"),
        (message(T::Reply, 1, ia), ALL_SERVERS, "drop server_message"),
        (message(T::Reconfigure, 1, ia), ALL_SERVERS, "drop server_message"),
        (without(T::Solicit, code::CLIENT_ID), ALL_SERVERS, "drop client_id"),
        (
            with(Message::new(T::Solicit, 1), code::CLIENT_ID, &[1; 131]),
            ALL_SERVERS,
            "drop client_id",
        ),
        (with_server_id(T::Solicit), ALL_SERVERS, "drop server_id"),
        (with_server_id(T::Confirm), ALL_SERVERS, "drop server_id"),
        (with_server_id(T::Rebind), ALL_SERVERS, "drop server_id"),
        (without(T::Request, code::SERVER_ID), ALL_SERVERS, "drop server_id"),
        (without(T::Release, code::SERVER_ID), ALL_SERVERS, "drop server_id"),
        (other(T::Request), ALL_SERVERS, "drop other_server"),
        (other(T::Renew), ALL_SERVERS, "drop other_server"),
        (other(T::InformationRequest), ALL_SERVERS, "drop other_server"),
        (message(T::InformationRequest, 1, ia), ALL_SERVERS, "drop unexpected_lease"),
        (message(T::Confirm, 1, ia), ALL_SERVERS, "drop nothing_to_confirm"),
        (message(T::Solicit, 1, ia), unicast, "drop unicast"),
        (message(T::Rebind, 1, ia), unicast, "drop unicast"),
        (message(T::Request, 1, ia), unicast, "Reply UseMulticast"),
        (message(T::Renew, 1, ia), unicast, "Reply UseMulticast"),
    ];
    for (m, dst, want) in rows {
        let got = Fixture::new().receive_at(&m, at(1), dst);
        assert_eq!(text(&got), want, "{:?} to {dst}", m.kind);
    }
}

#[test]
fn unknown_leases_get_an_error_status() {
    let mut fixture = Fixture::new();
    let (address, prefix) = fixture.lease(1);
    let unleased = net("2001:db8:70::99");
    let foreign = net("2001:db8:99::1");
    let rows: &[(MessageType, u8, IaKind, &[Ipv6Net], &str)] = &[
        // kind,     client, names,                  answer
        (T::Renew, 2, ADDRESS, &[address], "Reply NoBinding"),
        (T::Rebind, 2, PREFIX, &[prefix], "Reply NoBinding"),
        (T::Release, 2, ADDRESS, &[address], "Reply Success NoBinding"),
        (T::Decline, 2, ADDRESS, &[address], "Reply Success NoBinding"),
        (T::Decline, 1, PREFIX, &[prefix], "Reply Success NoBinding"),
        (T::Release, 1, ADDRESS, &[unleased], "Reply Success NoBinding"),
        (T::Request, 2, ADDRESS, &[foreign], "Reply NotOnLink"),
        (T::Confirm, 2, ADDRESS, &[address], "Reply Success"),
        (T::Confirm, 1, ADDRESS, &[address, foreign], "Reply NotOnLink"),
    ];
    for (kind, client, ia, nets, want) in rows {
        let m = message(*kind, *client, &[(*ia, nets)]);
        assert_eq!(fixture.exchange(&m, *client), *want, "{kind:?} of client {client}: {nets:?}");
    }
    let m = message(T::Renew, 1, &[(ADDRESS, &[unleased])]);
    assert_eq!(fixture.exchange(&m, 1), format!("Reply {address} 30 {unleased} 0"));
    let many: Vec<Ipv6Net> =
        (1..=8).map(|n| Ipv6Net::host(Ipv6Addr::new(1, 0, 0, 0, 0, 0, 0, n))).collect();
    let got = fixture.exchange(&message(T::Renew, 1, &[(ADDRESS, &many[..])]), 1);
    assert_eq!(got.matches(" 0").count(), 7, "a client reads no more than eight leases: {got}");
    let m = message(T::Request, 1, &[(PREFIX, &[]), (PREFIX, &[])]);
    assert_eq!(fixture.exchange(&m, 1), format!("Reply {prefix} 30 NoPrefixAvail"));
}

#[test]
fn declined_address_is_not_assigned_again() {
    let mut fixture = Fixture::new();
    let (address, prefix) = fixture.lease(1);
    let m = message(T::Decline, 1, &[(ADDRESS, &[address])]);
    assert_eq!(fixture.exchange(&m, 1), "Reply Success");
    assert!(fixture.table.holder(prefix).is_some(), "the prefix stays");
    for n in 1..=4 {
        let got = fixture.exchange(&message(T::Request, n, &[(ADDRESS, &[address])]), n);
        assert!(!got.contains(&format!("{address} ")), "{got}");
        assert_eq!(got == "Reply NoAddrsAvail", n == 4, "{got}");
    }
}

#[test]
fn another_attachment_can_renew_a_lease_but_not_release_it() {
    let mut fixture = Fixture::new();
    let (address, _) = fixture.lease(1);
    let m = message(T::Release, 1, &[(ADDRESS, &[address])]);
    let got = fixture.receive_at(&m, at(2), ALL_SERVERS);
    assert_eq!(text(&got), "Reply Success NoBinding");
    let m = message(T::Renew, 1, &[(ADDRESS, &[address])]);
    let Action::Commit { request: Commit::Grant { key, holding, .. }, .. } =
        fixture.receive_at(&m, at(2), ALL_SERVERS)
    else {
        panic!("the data plane must learn the new MAC address")
    };
    assert_eq!(
        (key.attachment, holding.address.map(|binding| binding.net)),
        (at(2), Some(address))
    );
    assert!(holding.prefix.is_some(), "bindings not in the message are kept");
}

#[test]
fn only_requested_options_are_sent() {
    for (wanted, dns, domain) in
        [(&[0, 23, 0, 24][..], true, true), (&[0, 23], true, false), (&[], false, false)]
    {
        let mut m = Message::new(T::InformationRequest, 1);
        m.options.push(code::OPTION_REQUEST, wanted);
        let got = options(&Fixture::new().receive_at(&m, at(1), ALL_SERVERS));
        assert_eq!(got.addresses(code::DNS).unwrap().len(), usize::from(dns), "{wanted:?}");
        let name = domain.then_some(&b"\x03isp\x07example\0"[..]);
        assert_eq!(got.get(code::DOMAINS), name, "{wanted:?}");
        assert_eq!(got.get(code::CLIENT_ID), None, "the client sent none");
    }
}
