//! Handling of each client message type: RFC 2131 §4.3.

use super::*;

#[test]
fn lease_runs_from_discover_to_release_and_acks_follow_commits() {
    let mut f = Fixture::new();
    let offer = f.receive(&discover(1), BROADCAST);
    let (_, message) = reply(&offer);
    let address = message.yiaddr;
    assert_eq!(text(&offer), format!("Offer {address} to {address}"));

    let commit = f.receive(&select(1, address), BROADCAST);
    assert_eq!(text(&commit), format!("grant {address} to {}", mac(1)), "not an ACK");
    let Action::Commit { token, request } = commit else { unreachable!() };
    let outcome = f.table.apply(&request, f.now);
    let acks = f.server.on_committed(token, outcome, f.now, &f.cfg);
    assert_eq!(texts(&acks), [format!("Ack {address} to {address}")]);

    f.advance(Duration::from_secs(1800));
    let got = f.exchange(&renew(1, address), GATEWAY);
    assert_eq!(texts(&got), [format!("Ack {address} to {address}")]);
    f.advance(Duration::from_secs(3000)); // Past the end of the first lease, not of the renewed one.
    let got = f.exchange(&renew(1, address), BROADCAST);
    assert_eq!(texts(&got), [format!("Ack {address} to {address}")]);

    assert!(f.exchange(&release(1, address), GATEWAY).is_empty());
    assert_eq!(f.table.by_address(address), None);
    assert_eq!(f.server.offers_outstanding(), 0);
}

#[test]
fn each_kind_of_request_is_handled_per_rfc_2131() {
    // Client 1 holds .101 (session 1), client 2 holds .102 (session 2).
    let other = Ipv4Addr::new(10, 70, 0, 2);
    let foreign = Ipv4Addr::new(10, 99, 0, 5);
    let nak = "Nak 0.0.0.0 to 255.255.255.255";
    let grant = "grant 10.70.0.105 to 02:00:00:00:00:03";
    let gateway = GATEWAY.octets();
    let inform = |ciaddr| Message { ciaddr, ..message(MessageType::Inform, 3) };
    let no_address = || message(MessageType::Request, 3);
    let rows: &[(&str, Message, Ipv4Addr, &str)] = &[
        ("SELECTING, lease again", select(1, ip(101)), BROADCAST, "renew 1"),
        ("SELECTING, not the lease", select(1, ip(105)), BROADCAST, nak),
        ("SELECTING, held by another", select(3, ip(102)), BROADCAST, nak),
        ("SELECTING, free, offer unknown here", select(3, ip(105)), BROADCAST, grant),
        ("SELECTING, outside the range", select(3, ip(50)), BROADCAST, nak),
        ("SELECTING, the gateway", select(3, GATEWAY), BROADCAST, nak),
        ("SELECTING, other network", select(3, foreign), BROADCAST, nak),
        (
            "SELECTING, other server",
            with(reboot(3, ip(105)), code::SERVER_ID, &other.octets()),
            BROADCAST,
            "drop other_server",
        ),
        (
            "SELECTING, no address",
            with(no_address(), code::SERVER_ID, &gateway),
            BROADCAST,
            "drop no_address",
        ),
        (
            "SELECTING, address in ciaddr",
            with(renew(3, ip(105)), code::SERVER_ID, &gateway),
            BROADCAST,
            grant,
        ),
        ("INIT-REBOOT, lease", reboot(1, ip(101)), BROADCAST, "renew 1"),
        ("INIT-REBOOT, not the lease", reboot(1, ip(105)), BROADCAST, nak),
        ("INIT-REBOOT, held by another", reboot(3, ip(102)), BROADCAST, nak),
        ("INIT-REBOOT, unknown", reboot(3, ip(105)), BROADCAST, "drop unknown_client"),
        ("INIT-REBOOT, other network", reboot(3, foreign), BROADCAST, nak),
        ("RENEWING", renew(1, ip(101)), GATEWAY, "renew 1"),
        ("RENEWING, not the lease", renew(1, ip(102)), GATEWAY, nak),
        ("RENEWING, no lease", renew(3, ip(105)), GATEWAY, nak),
        ("RENEWING, other network", renew(3, foreign), GATEWAY, nak),
        ("RENEWING, other server", renew(3, ip(105)), other, "drop other_server"),
        ("REBINDING", renew(1, ip(101)), BROADCAST, "renew 1"),
        ("REBINDING, not the lease", renew(1, ip(102)), BROADCAST, nak),
        ("REBINDING, held by another", renew(3, ip(102)), BROADCAST, nak),
        ("REBINDING, unknown", renew(3, ip(105)), BROADCAST, "drop unknown_client"),
        ("REBINDING, other network", renew(3, foreign), BROADCAST, nak),
        ("REQUEST for nothing", no_address(), BROADCAST, "drop no_address"),
        ("RELEASE", release(1, ip(101)), GATEWAY, "release 1"),
        ("RELEASE of nothing", release(1, UNSPECIFIED), GATEWAY, "drop no_address"),
        ("RELEASE of another's", release(1, ip(102)), GATEWAY, "drop not_holder"),
        ("RELEASE without a lease", release(3, ip(105)), GATEWAY, "drop not_holder"),
        ("DECLINE of the lease", decline(1, ip(101)), BROADCAST, "decline 10.70.0.101 of 1"),
        ("DECLINE of another's", decline(1, ip(102)), BROADCAST, "drop not_holder"),
        ("DECLINE without lease or offer", decline(3, ip(105)), BROADCAST, "drop not_holder"),
        ("DECLINE of nothing", message(MessageType::Decline, 3), BROADCAST, "drop no_address"),
        ("INFORM", inform(ip(50)), BROADCAST, "Ack 0.0.0.0 to 10.70.0.50"),
        ("INFORM without address", inform(UNSPECIFIED), BROADCAST, "drop no_address"),
        ("INFORM, other network", inform(foreign), BROADCAST, "drop wrong_network"),
    ];
    for (name, message, dst_ip, want) in rows {
        let mut f = Fixture::new();
        f.lease(1, ip(101));
        f.lease(2, ip(102));
        assert_eq!(text(&f.receive(message, *dst_ip)), *want, "{name}");
    }
}

#[test]
fn client_can_renew_and_release_at_a_former_gateway_address() {
    // Client 1 holds .101 (session 1), client 2 holds .102 (session 2).
    let (former, foreign) = (ip(2), Ipv4Addr::new(10, 99, 0, 5));
    let release = |n, address, server: Ipv4Addr| {
        let message = Message { ciaddr: address, ..message(MessageType::Release, n) };
        with(message, code::SERVER_ID, &server.octets())
    };
    let rows = [
        (renew(1, ip(101)), former, "renew 1"),
        (renew(1, ip(102)), former, "drop other_server"),
        (renew(1, ip(101)), foreign, "drop other_server"),
        (release(1, ip(101), former), former, "release 1"),
        (release(1, ip(102), former), former, "drop other_server"),
        (release(1, ip(101), foreign), foreign, "drop other_server"),
    ];
    for (message, server, want) in rows {
        let mut f = Fixture::new();
        f.lease(1, ip(101));
        f.lease(2, ip(102));
        assert_eq!(text(&f.receive(&message, server)), want, "{message:?} to {server}");
    }
}

#[test]
fn os_gets_a_nak_after_its_boot_rom_took_over_the_lease() {
    let mut f = Fixture::new();
    f.lease(1, ip(101));
    let system = with(reboot(1, ip(105)), code::CLIENT_ID, b"\xffits operating system");
    assert_eq!(text(&f.receive(&system, BROADCAST)), "Nak 0.0.0.0 to 255.255.255.255");
}

#[test]
fn invalid_client_messages_are_dropped() {
    let rows: &[(&str, Message, &str)] = &[
        ("OFFER", message(MessageType::Offer, 3), "drop server_message"),
        ("ACK", message(MessageType::Ack, 3), "drop server_message"),
        ("NAK", message(MessageType::Nak, 3), "drop server_message"),
        ("a reply", Message { op: Op::Reply, ..discover(3) }, "drop server_message"),
        (
            "no hardware address",
            Message { chaddr: MacAddr::default(), ..discover(3) },
            "drop bad_hardware_address",
        ),
        (
            "multicast hardware address",
            Message { chaddr: MacAddr::BROADCAST, ..discover(3) },
            "drop bad_hardware_address",
        ),
        (
            "client identifier of 256 octets",
            with(discover(3), code::CLIENT_ID, &[7; 256]),
            "drop client_id_too_long",
        ),
        (
            "relay agent information of 256 octets",
            with(discover(3), code::RELAY_INFO, &[7; 256]),
            "drop relay_info_too_long",
        ),
        (
            "server identifier of 3 octets",
            with(discover(3), code::SERVER_ID, &[1, 2, 3]),
            "drop option_length",
        ),
    ];
    for (name, message, want) in rows {
        assert_eq!(text(&Fixture::new().receive(message, BROADCAST)), *want, "{name}");
    }
    assert_eq!(text(&Fixture::new().receive_octets(&[1; 20], at(1), BROADCAST)), "drop truncated");
}

#[test]
fn offer_prefers_lease_then_open_offer_then_requested_address() {
    let requesting =
        |n, address: Ipv4Addr| with(discover(n), code::REQUESTED_ADDRESS, &address.octets());
    let mut f = Fixture::new();
    f.lease(1, ip(101));
    let rows: &[(&str, Message, Option<u8>)] = &[
        ("lease before requested address", requesting(1, ip(105)), Some(101)),
        ("requested address is free", requesting(2, ip(105)), Some(105)),
        ("open offer before requested address", requesting(2, ip(106)), Some(105)),
        ("requested address is leased", requesting(3, ip(101)), None),
        ("requested address is offered", requesting(4, ip(105)), None),
        ("requested address outside the pool", requesting(5, ip(50)), None),
        ("requested address is the gateway", requesting(6, GATEWAY), None),
        ("no requested address", discover(7), None),
    ];
    let mut offered = vec![];
    for (name, message, want) in rows {
        let address = reply(&f.receive(message, BROADCAST)).1.yiaddr;
        match want {
            Some(last) => assert_eq!(address, ip(*last), "{name}"),
            None => {
                assert!(f.cfg.is_grantable(address), "{name}: {address}");
                assert!(!offered.contains(&address), "{name}: {address} is in use");
                assert_eq!(f.table.by_address(address), None, "{name}");
            }
        }
        offered.push(address);
    }
}

#[test]
fn offers_are_distinct_until_the_pool_runs_out() {
    let mut f = Fixture::new();
    let offered = |f: &mut Fixture, n| {
        f.advance(Duration::from_millis(1));
        reply(&f.receive(&discover(n), BROADCAST)).1.yiaddr
    };
    let addresses: Vec<_> = (1..=10).map(|n| offered(&mut f, n)).collect();
    let mut distinct = addresses.clone();
    distinct.sort_unstable();
    distinct.dedup();
    assert_eq!(distinct.len(), 10);
    assert_eq!(offered(&mut f, 11), addresses[0], "the oldest offer is evicted");
    assert!(text(&f.receive(&select(1, addresses[0]), BROADCAST)).starts_with("Nak"));
    f.lease(11, addresses[0]);
    for (n, address) in (2..=10).zip(&addresses[1..]) {
        f.lease(n, *address);
    }
    assert_eq!(text(&f.receive(&discover(1), BROADCAST)), "drop pool_exhausted");
}

#[test]
fn client_is_offered_the_same_address_after_failover() {
    for n in 1..=5 {
        let mut first = Fixture::new();
        let mut second = Fixture::new();
        let address = |f: &mut Fixture| reply(&f.receive(&discover(n), BROADCAST)).1.yiaddr;
        assert_eq!(address(&mut first), address(&mut second), "client {n}");
    }
}

#[test]
fn an_address_offered_to_one_client_is_refused_to_another_until_the_offer_lapses() {
    let mut f = Fixture::new();
    let address = reply(&f.receive(&discover(1), BROADCAST)).1.yiaddr;
    assert_eq!(text(&f.receive(&select(2, address), BROADCAST)), "Nak 0.0.0.0 to 255.255.255.255");
    assert_eq!(f.server.deadline(), Some(f.now + OFFER_HOLD));
    f.advance(OFFER_HOLD);
    f.server.step(f.now);
    assert_eq!((f.server.offers_outstanding(), f.server.deadline()), (0, None));
    assert!(text(&f.receive(&select(2, address), BROADCAST)).starts_with("grant"));
}

#[test]
fn a_repeated_discover_holds_its_offer_for_longer() {
    let mut f = Fixture::new();
    let address = reply(&f.receive(&discover(1), BROADCAST)).1.yiaddr;
    f.advance(Duration::from_secs(3));
    assert_eq!(reply(&f.receive(&discover(1), BROADCAST)).1.yiaddr, address);
    assert_eq!(f.server.deadline(), Some(f.now + OFFER_HOLD));
    f.advance(Duration::from_secs(3)); // Past the end of the first offer.
    assert_eq!(text(&f.receive(&select(2, address), BROADCAST)), "Nak 0.0.0.0 to 255.255.255.255");
}

#[test]
fn address_with_a_pending_grant_is_offered_only_to_its_client() {
    let mut f = Fixture::new();
    assert!(text(&f.receive(&select(1, ip(103)), BROADCAST)).starts_with("grant"));
    assert_eq!(text(&f.receive(&select(2, ip(103)), BROADCAST)), "Nak 0.0.0.0 to 255.255.255.255");
    assert_eq!(reply(&f.receive(&discover(1), BROADCAST)).1.yiaddr, ip(103));
    for n in 2..=10 {
        assert_ne!(reply(&f.receive(&discover(n), BROADCAST)).1.yiaddr, ip(103), "client {n}");
    }
}

#[test]
fn taking_another_servers_offer_frees_ours() {
    let mut f = Fixture::new();
    f.receive(&discover(1), BROADCAST);
    assert_eq!(f.server.offers_outstanding(), 1);
    let other = with(reboot(1, ip(101)), code::SERVER_ID, &[10, 70, 0, 2]);
    assert_eq!(text(&f.receive(&other, BROADCAST)), "drop other_server");
    assert_eq!(f.server.offers_outstanding(), 0);
}

#[test]
fn a_declined_address_is_not_offered_again_and_an_open_offer_may_be_declined() {
    let mut f = Fixture::new();
    f.lease(1, ip(101));
    assert!(f.exchange(&decline(1, ip(101)), BROADCAST).is_empty());
    let address = reply(&f.receive(&discover(1), BROADCAST)).1.yiaddr;
    assert_ne!(address, ip(101));
    assert_eq!(
        text(&f.receive(&decline(1, address), BROADCAST)),
        format!("decline {address} of 0")
    );
    assert_eq!(f.server.offers_outstanding(), 0);
}

#[test]
fn only_the_attachment_that_holds_a_lease_can_end_it() {
    let mut f = Fixture::new();
    let with_client_id = |m: Message| with(m, code::CLIENT_ID, b"same");
    f.exchange(&with_client_id(select(1, ip(101))), BROADCAST);
    assert_eq!(text(&f.receive(&with_client_id(release(2, ip(101))), GATEWAY)), "drop not_holder");
    assert_eq!(
        text(&f.receive(&with_client_id(decline(2, ip(101))), BROADCAST)),
        "drop not_holder"
    );
    assert_eq!(text(&f.receive(&with_client_id(release(1, ip(101))), GATEWAY)), "release 1");
}

#[test]
fn lease_follows_the_client_identifier_to_a_new_mac_address() {
    let mut f = Fixture::new();
    let with_client_id = |m: Message| with(m, code::CLIENT_ID, b"same");
    f.exchange(&with_client_id(select(1, ip(101))), BROADCAST);
    assert_eq!(reply(&f.receive(&with_client_id(discover(2)), BROADCAST)).1.yiaddr, ip(101));
    let grant = f.receive(&with_client_id(select(2, ip(101))), BROADCAST);
    assert_eq!(text(&grant), "grant 10.70.0.101 to 02:00:00:00:00:02");
    // Without option 61 the client is identified by its MAC address, which has no lease.
    assert_ne!(reply(&f.receive(&discover(1), BROADCAST)).1.yiaddr, ip(101));
}

#[test]
fn preallocated_address_goes_only_to_its_client() {
    let rows = [
        (discover(1), "Offer 10.70.0.101 to 10.70.0.101"),
        (select(1, ip(101)), "grant 10.70.0.101 to 02:00:00:00:00:01"),
        (select(1, ip(105)), "grant 10.70.0.105 to 02:00:00:00:00:01"), // offered before
        (reboot(1, ip(105)), "Nak 0.0.0.0 to 255.255.255.255"),
        (release(1, ip(101)), "drop not_holder"),
        (select(2, ip(101)), "Nak 0.0.0.0 to 255.255.255.255"),
    ];
    for (message, want) in rows {
        let mut f = Fixture::new();
        f.lease(1, ip(101));
        f.table.leases.get_mut(&ip(101)).unwrap().is_acked = false;
        assert_eq!(text(&f.receive(&message, BROADCAST)), want, "{message:?}");
    }
}

#[test]
fn addresses_are_counted_through_all_ranges() {
    let mut cfg = Fixture::new().cfg;
    cfg.extra_ranges = vec!["10.70.0.20-21".parse().unwrap()];
    assert_eq!(
        [9, 10, 11, 12].map(|n| cfg.nth(n)),
        [Some(ip(109)), Some(ip(20)), Some(ip(21)), None]
    );
    assert_eq!([20, 22, 100].map(|n| cfg.is_grantable(ip(n))), [true, false, true]);
}

#[test]
fn lease_in_a_former_network_gets_a_nak() {
    let mut f = Fixture::new();
    f.lease(1, ip(101));
    f.cfg.range = "10.80.0.100-10.80.0.109".parse().unwrap();
    f.cfg.gateway = Ipv4Addr::new(10, 80, 0, 1);
    assert_eq!(text(&f.receive(&renew(1, ip(101)), BROADCAST)), "Nak 0.0.0.0 to 255.255.255.255");
    assert_eq!(text(&f.receive(&reboot(1, ip(101)), BROADCAST)), "Nak 0.0.0.0 to 255.255.255.255");
}

#[test]
fn a_host_name_is_kept_without_control_characters_and_option_82_as_received() {
    let mut f = Fixture::new();
    let m = with(select(1, ip(101)), code::HOST_NAME, b"cp\x1be\xff1\0");
    let m = with(m, code::RELAY_INFO, &[2, 1, 7, 1, 2, b'd', b'0']);
    let Action::Commit { request: Commit::Grant { hostname, relay_info, lease_s, .. }, .. } =
        f.receive(&m, BROADCAST)
    else {
        panic!("no grant");
    };
    assert_eq!(hostname, "cpe\u{fffd}1");
    assert_eq!(relay_info, [2, 1, 7, 1, 2, b'd', b'0']);
    assert_eq!(lease_s, 3600);
}

#[test]
fn invalid_utf8_host_name_is_truncated_to_the_limit() {
    let m = with(select(1, ip(101)), code::HOST_NAME, &[0xff; 255]);
    let Action::Commit { request: Commit::Grant { hostname, .. }, .. } =
        Fixture::new().receive(&m, BROADCAST)
    else {
        panic!("no grant");
    };
    assert_eq!(hostname, "\u{fffd}".repeat(85));
}

#[test]
fn reserved_address_goes_only_to_its_client_in_every_state() {
    // Client 1 has .50 reserved, outside the range; client 4 has .104 and holds .101.
    let grant = "grant 10.70.0.50 to 02:00:00:00:00:01";
    let nak = "Nak 0.0.0.0 to 255.255.255.255";
    let rows: &[(&str, Message, Ipv4Addr, &str)] = &[
        ("DISCOVER", discover(1), BROADCAST, "Offer 10.70.0.50 to 10.70.0.50"),
        ("SELECTING", select(1, ip(50)), BROADCAST, grant),
        ("SELECTING another", select(1, ip(105)), BROADCAST, nak),
        ("INIT-REBOOT without a lease", reboot(1, ip(50)), BROADCAST, grant),
        ("INIT-REBOOT with another address", reboot(1, ip(105)), BROADCAST, nak),
        ("RENEWING a lease that ended", renew(1, ip(50)), GATEWAY, grant),
        ("REBINDING", renew(1, ip(50)), BROADCAST, grant),
        ("SELECTING by another", select(3, ip(50)), BROADCAST, nak),
        ("INIT-REBOOT by another", reboot(3, ip(104)), BROADCAST, nak),
        (
            "DISCOVER with a different lease",
            discover(4),
            BROADCAST,
            "Offer 10.70.0.104 to 10.70.0.104",
        ),
        ("RENEWING a lease other than the reservation", renew(4, ip(101)), GATEWAY, nak),
        (
            "SELECTING the reservation instead",
            select(4, ip(104)),
            BROADCAST,
            "grant 10.70.0.104 to 02:00:00:00:00:04",
        ),
    ];
    for (name, message, dst_ip, want) in rows {
        let mut f = Fixture::new();
        f.lease(4, ip(101));
        f.table.reserved = [(mac(1), ip(50)), (mac(4), ip(104))].into();
        assert_eq!(text(&f.receive(message, *dst_ip)), *want, "{name}");
    }
}

#[test]
fn new_reservation_evicts_the_current_holder_on_renewal() {
    let mut f = Fixture::new();
    f.lease(1, ip(101));
    f.lease(2, ip(102));
    f.table.reserved = [(mac(2), ip(101))].into();
    assert_eq!(
        text(&f.receive(&renew(2, ip(102)), GATEWAY)),
        "renew 2",
        "its reserved address is not free yet"
    );
    assert_eq!(text(&f.receive(&renew(1, ip(101)), GATEWAY)), "Nak 0.0.0.0 to 255.255.255.255");
    let other = reply(&f.receive(&discover(1), BROADCAST)).1.yiaddr;
    assert_ne!(other, ip(101));
    f.exchange(&select(1, other), BROADCAST);
    f.advance(COMMIT_WAIT_MAX); // The pending renewal of client 2 times out.
    assert_eq!(text(&f.receive(&renew(2, ip(102)), GATEWAY)), "Nak 0.0.0.0 to 255.255.255.255");
    assert_eq!(reply(&f.receive(&discover(2), BROADCAST)).1.yiaddr, ip(101));
}

#[test]
fn only_the_first_lease_without_forcerenew_is_short() {
    let mut fixture = Fixture::new();
    fixture.cfg.first_lease_s = Some(300);
    let lease_s = |fixture: &mut Fixture, m: &Message, to| {
        let answer = fixture.exchange(m, to).remove(0);
        reply(&answer).1.options.get(code::LEASE_TIME).map(<[u8]>::to_vec)
    };
    let want = |lease_s: u32| Some(lease_s.to_be_bytes().to_vec());
    assert_eq!(lease_s(&mut fixture, &select(1, ip(101)), BROADCAST), want(300));
    assert_eq!(lease_s(&mut fixture, &renew(1, ip(101)), GATEWAY), want(3600));
    let with_nonce = with(select(2, ip(102)), code::FORCERENEW_NONCE, &[1]);
    assert_eq!(lease_s(&mut fixture, &with_nonce, BROADCAST), want(3600));
    fixture.cfg.lease_s = 120;
    assert_eq!(lease_s(&mut fixture, &select(3, ip(103)), BROADCAST), want(120), "never longer");
}
