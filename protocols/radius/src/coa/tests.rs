use super::*;
use crate::authenticator::{sign_request, verify_response};
use crate::rates::RateLimit;
use crate::session::PortType;
use std::assert_matches;

const WALL: UnixMs = UnixMs(1_700_000_000_000);

fn config() -> Config {
    let nas = Nas {
        address: Some(Ipv4Addr::new(192, 0, 2, 1)),
        address_v6: None,
        identifier: "bng".into(),
    };
    let sender = |address: &str, secret: &str| Sender {
        address: address.parse().unwrap(),
        secret: Secret::new(secret),
    };
    Config::new(nas, vec![sender("192.0.2.10", "first"), sender("192.0.2.11", "second")])
}

fn from(host: u8) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, host], 40_000))
}

fn request(code: Code, rows: &[(AttributeId, &[u8])], secret: &str) -> Vec<u8> {
    let mut attributes = Attributes::default();
    for (id, octets) in rows {
        attributes.push_raw(*id, octets);
    }
    sign_request(code, 9, &[0; 16], &attributes, &Secret::new(secret)).unwrap().0
}

/// Verifies a reply as its request's sender would, and returns its code and Error-Cause.
fn reply(action: &Action, request: &[u8], secret: &str) -> (Code, Option<u32>) {
    let Action::Reply { payload, .. } = action else { panic!("{action:?}") };
    let authenticator = Packet::decode(request).unwrap().authenticator;
    verify_response(payload, &authenticator, &Secret::new(secret), true).unwrap();
    let packet = Packet::decode(payload).unwrap();
    (packet.code, Reader::new(&packet.attributes).one(attr::ERROR_CAUSE))
}

const SESSION: (AttributeId, &[u8]) = (attr::ACCT_SESSION_ID, b"a7");

#[test]
fn retransmitted_disconnect_is_executed_once() {
    let (cfg, mut server) = (config(), Server::new());
    let octets = request(Code::DisconnectRequest, &[SESSION], "first");
    let at = |ms, server: &mut Server, host| {
        server.on_datagram(from(host), &octets, Tick::from_ms(ms), WALL, &cfg)
    };
    let selector = Selector { session_id: Some("a7".into()), ..Selector::default() };
    let command = Command::Disconnect(selector);
    assert_eq!(at(0, &mut server, 10), Action::Perform { token: Token(1), command });
    assert_eq!(at(1_000, &mut server, 10), Action::Drop(DropReason::InProgress));
    let done = server.on_outcome(Token(1), Ok(())).unwrap();
    assert_eq!(reply(&done, &octets, "first"), (Code::DisconnectAck, None));
    assert_eq!(server.on_outcome(Token(1), Ok(())), None);
    assert_eq!(at(2_000, &mut server, 10), done);
    assert_eq!(at(30_000, &mut server, 10), done);
    // Without a timestamp, it now counts as a new request.
    assert_matches!(at(30_001, &mut server, 10), Action::Perform { token: Token(2), .. });
    assert_eq!(at(30_001, &mut server, 11), Action::Drop(DropReason::Forged));
    assert_eq!(at(30_001, &mut server, 12), Action::Drop(DropReason::UnknownSource(from(12))));
}

#[test]
fn coa_yields_the_new_limits_and_a_nak_has_an_error_cause() {
    let (cfg, mut server) = (config(), Server::new());
    let rows: [(AttributeId, &[u8]); 3] =
        [SESSION, (attr::MIKROTIK_RATE_LIMIT, b"1M/2M"), (attr::SESSION_TIMEOUT, &[0, 0, 1, 0])];
    let octets = request(Code::CoaRequest, &rows, "second");
    let action = server.on_datagram(from(11), &octets, Tick::ZERO, WALL, &cfg);
    let Action::Perform { token, command: Command::Change(selector, limits) } = action else {
        panic!("{action:?}")
    };
    assert_eq!(selector.session_id.as_deref(), Some("a7"));
    let rate = RateLimit { down_bps: Some(2_000_000), up_bps: Some(1_000_000) };
    assert_eq!(*limits, Limits { rate, session_timeout_s: Some(256), ..Limits::default() });
    let nak = server.on_outcome(token, Err(ErrorCause::SessionContextNotFound)).unwrap();
    assert_eq!(reply(&nak, &octets, "second"), (Code::CoaNak, Some(503)));
}

#[test]
fn partly_invalid_request_is_rejected_completely() {
    let rate: (AttributeId, &[u8]) = (attr::MIKROTIK_RATE_LIMIT, b"1M");
    let called: (AttributeId, &[u8]) = (attr::CALLED_STATION_ID, b"isp");
    type Row<'a> = (Code, &'a [(AttributeId, &'a [u8])], u32);
    let rows: &[Row<'_>] = &[
        (Code::DisconnectRequest, &[], 402),
        (Code::DisconnectRequest, &[called], 402),
        (Code::DisconnectRequest, &[SESSION, rate], 401),
        (Code::DisconnectRequest, &[SESSION, (attr::NAS_IDENTIFIER, b"other")], 403),
        (Code::DisconnectRequest, &[SESSION, (attr::NAS_IP_ADDRESS, &[192, 0, 2, 2])], 403),
        (Code::DisconnectRequest, &[(attr::FRAMED_IP_ADDRESS, &[192, 0])], 407),
        (Code::CoaRequest, &[SESSION], 402),
        (Code::CoaRequest, &[rate], 402),
        (Code::CoaRequest, &[SESSION, (attr::MIKROTIK_RATE_LIMIT, b"fast")], 407),
        (Code::CoaRequest, &[SESSION, rate, (attr::FRAMED_MTU, &[0, 0, 5, 0])], 401),
        (Code::CoaRequest, &[SESSION, rate, (attr::CISCO_AVPAIR, b"ip:vrf-id=a")], 401),
        (Code::CoaRequest, &[SESSION, rate, (attr::SERVICE_TYPE, &[0, 0, 0, 17])], 405),
    ];
    for (code, attributes, want) in rows {
        let octets = request(*code, attributes, "first");
        let mut server = Server::new();
        let action = server.on_datagram(from(10), &octets, Tick::ZERO, WALL, &config());
        let (_, cause) = reply(&action, &octets, "first");
        assert_eq!(cause, Some(*want), "{code:?} {attributes:?}");
        assert_eq!(server.in_progress, 0);
    }
}

#[test]
fn stale_request_is_dropped() {
    let mut cfg = config();
    let stamp = |s: u32| {
        let at = u32::try_from(WALL.as_secs()).unwrap() - s;
        request(
            Code::DisconnectRequest,
            &[SESSION, (attr::EVENT_TIMESTAMP, &at.to_be_bytes())],
            "first",
        )
    };
    let bare = request(Code::DisconnectRequest, &[SESSION], "first");
    for (octets, needs_timestamp, want) in [
        (stamp(300), true, None),
        (stamp(301), true, Some(DropReason::Stale(301))),
        (stamp(301), false, Some(DropReason::Stale(301))),
        (bare.clone(), true, Some(DropReason::NoTimestamp)),
        (bare, false, None),
    ] {
        cfg.needs_timestamp = needs_timestamp;
        let action = Server::new().on_datagram(from(10), &octets, Tick::ZERO, WALL, &cfg);
        let got = if let Action::Drop(reason) = action { Some(reason) } else { None };
        assert_eq!(got, want);
    }
}

#[test]
fn cache_is_bounded_and_evicts_the_oldest() {
    let (cfg, mut server) = (config(), Server::new());
    let send = |server: &mut Server, n: u32| {
        let octets =
            request(Code::DisconnectRequest, &[(attr::NAS_PORT, &n.to_be_bytes())], "first");
        server.on_datagram(from(10), &octets, Tick::ZERO, WALL, &cfg)
    };
    let (in_progress, all) =
        (u32::try_from(IN_PROGRESS_MAX).unwrap(), u32::try_from(CACHE_MAX).unwrap());
    for n in 0..in_progress {
        assert_matches!(send(&mut server, n), Action::Perform { .. });
    }
    assert_eq!(send(&mut server, in_progress), Action::Drop(DropReason::Busy));
    for n in 0..in_progress {
        assert!(server.on_outcome(Token(u64::from(n) + 1), Ok(())).is_some());
    }
    for n in in_progress..all + 10 {
        let Action::Perform { token, .. } = send(&mut server, n) else { panic!("request {n}") };
        let _ = server.on_outcome(token, Ok(()));
    }
    assert_eq!((server.cache.len(), server.by_request.len()), (CACHE_MAX, CACHE_MAX));
    assert_matches!(send(&mut server, all + 9), Action::Reply { .. });
    assert_matches!(send(&mut server, 0), Action::Perform { .. });
}

#[test]
fn requests_repeated_after_the_duplicate_window_do_not_overfill_the_cache() {
    let cfg = config();
    let mut server = Server::new();
    let distinct = u32::try_from(CACHE_MAX / 2 + 1).unwrap();
    for now in [Tick::ZERO, Tick::from_ms(30_001)] {
        for n in 0..distinct {
            let octets =
                request(Code::DisconnectRequest, &[(attr::NAS_PORT, &n.to_be_bytes())], "first");
            let action = server.on_datagram(from(10), &octets, now, WALL, &cfg);
            let Action::Perform { token, .. } = action else { panic!("request {n}") };
            assert!(server.on_outcome(token, Ok(())).is_some());
        }
    }
    assert_eq!(server.cache.len(), CACHE_MAX);
}

#[test]
fn oversized_response_is_counted_as_a_drop() {
    let (cfg, mut server) = (config(), Server::new());
    let state = [7; 253];
    // These Proxy-State attributes leave no room for an Error-Cause.
    let mut rows: Vec<(AttributeId, &[u8])> = vec![(attr::PROXY_STATE, &state); 15];
    rows.push((attr::PROXY_STATE, &state[..231]));
    let octets = request(Code::DisconnectRequest, &rows, "first");
    for _ in 0..3 {
        let action = server.on_datagram(from(10), &octets, Tick::ZERO, WALL, &cfg);
        assert_matches!(action, Action::Drop(DropReason::Unanswerable(_)));
    }
    assert_eq!(server.in_progress, 0);
}

#[test]
fn selector_matches_only_if_all_attributes_match() {
    let identity = Identity {
        nas: Nas::default(),
        username: "user1@isp".into(),
        session_id: "a7".into(),
        port: Some(3),
        port_id: "access0.100".into(),
        port_type: PortType::PppoeVlan,
        calling_station: "02:00:00:00:00:c1".into(),
        called_station: "isp".into(),
        circuit_id: vec![],
        remote_id: vec![],
        has_accel_ids: false,
        tunnel: None,
        line: Vec::new(),
    };
    let addresses = Addresses { ipv4: Some(Ipv4Addr::new(192, 0, 2, 11)), ..Addresses::default() };
    let by = |session_id: Option<&str>, ipv4: Option<u8>, prefix: Option<&str>| Selector {
        session_id: session_id.map(str::to_owned),
        ipv4: ipv4.map(|host| Ipv4Addr::new(192, 0, 2, host)),
        link_prefix: prefix.map(|p| p.parse().unwrap()),
        ..Selector::default()
    };
    for (selector, want) in [
        (by(Some("a7"), None, None), true),
        (by(Some("a7"), Some(11), None), true),
        (by(None, Some(11), None), true),
        (by(Some("a7"), Some(12), None), false),
        (by(Some("a8"), Some(11), None), false),
        (by(Some("a7"), None, Some("2001:db8::/64")), false),
    ] {
        assert_eq!(selector.matches(&identity, &addresses), want, "{selector:?}");
    }
}

#[test]
fn ciscos_logoff_ends_the_session_and_gets_a_coa_ack() {
    let mut server = Server::new();
    let octets = request(Code::CoaRequest, &[SESSION, (attr::CISCO_AVPAIR, CISCO_LOGOFF)], "first");
    let action = server.on_datagram(from(10), &octets, Tick::ZERO, WALL, &config());
    let Action::Perform { token, command: Command::Disconnect(_) } = action else {
        panic!("{action:?}")
    };
    assert_eq!(
        reply(&server.on_outcome(token, Ok(())).unwrap(), &octets, "first"),
        (Code::CoaAck, None)
    );
}

#[test]
fn the_short_forms_of_cisco_mean_the_same_as_the_long_ones() {
    let read = |all: &[(AttributeId, &[u8])]| {
        let mut attributes = Attributes::default();
        for (id, octets) in all {
            attributes.push_raw(*id, octets);
        }
        read_command(Code::CoaRequest, &attributes, &Config::new(Nas::default(), Vec::new()))
    };
    let key = (attr::CISCO_ACCOUNT_INFO, &b"S100.64.0.7"[..]);
    let address = (attr::FRAMED_IP_ADDRESS, &[100, 64, 0, 7][..]);
    let rows: [(&[u8], &[u8]); 3] = [
        (b"\x0bblocked", b"subscriber:sa=blocked"),
        (b"\x0cblocked", b"subscriber:sd=blocked"),
        (b"\x02", CISCO_LOGOFF),
    ];
    for (code, pair) in rows {
        let want = read(&[address, (attr::CISCO_AVPAIR, pair)]);
        assert!(want.is_ok(), "{want:?}");
        assert_eq!(read(&[key, (attr::CISCO_COMMAND_CODE, code)]), want);
        assert_eq!(read(&[key, address, (attr::CISCO_COMMAND_CODE, code)]), want);
    }
    let unknown = read(&[key, (attr::CISCO_COMMAND_CODE, b"\x04&")]);
    assert_eq!(unknown, Err(ErrorCause::UnsupportedAttribute));
}
