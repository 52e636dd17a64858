use super::*;
use crate::attributes::{AttributeId, Value};
use crate::rates::RateLimit;
use std::assert_matches;

fn read(rows: &[(AttributeId, Vec<u8>)]) -> Accept {
    let mut attributes = Attributes::default();
    for (id, value) in rows {
        attributes.push_raw(*id, value);
    }
    Accept::read(&attributes)
}

fn text(text: &str) -> Vec<u8> {
    text.as_bytes().to_vec()
}

#[test]
fn accept_attributes_are_parsed() {
    let v4 = Ipv4Addr::new(192, 0, 2, 11);
    let v6: Ipv6Addr = "2001:db8::53".parse().unwrap();
    let net = |text: &str| text.parse::<Ipv6Net>().unwrap();
    let got = read(&[
        (attr::USER_NAME, text("customer 17")),
        (attr::FRAMED_IP_ADDRESS, v4.write()),
        (attr::FRAMED_POOL, text("gold")),
        (attr::FRAMED_IPV6_PREFIX, net("2001:db8:1::/64").write()),
        (attr::FRAMED_IPV6_POOL, text("links")),
        (attr::DELEGATED_IPV6_PREFIX, net("2001:db8:100::/56").write()),
        (attr::DELEGATED_IPV6_PREFIX_POOL, text("homes")),
        (attr::FRAMED_IPV6_ADDRESS, v6.write()),
        (attr::STATEFUL_IPV6_ADDRESS_POOL, text("hosts")),
        (attr::FRAMED_ROUTE, text("192.0.2.64/28 0.0.0.0 1")),
        (attr::FRAMED_ROUTE, text("192.0.2.80/28")),
        (attr::FRAMED_IPV6_ROUTE, text("2001:db8:2::/48 :: 1")),
        (attr::FRAMED_IPV6_ROUTE, text("2001:db8:3::1")),
        (attr::MS_SECONDARY_DNS_SERVER, Ipv4Addr::new(192, 0, 2, 54).write()),
        (attr::MS_PRIMARY_DNS_SERVER, Ipv4Addr::new(192, 0, 2, 53).write()),
        (attr::DNS_SERVER_IPV6_ADDRESS, v6.write()),
        (attr::FRAMED_MTU, 1480_u32.write()),
        (attr::TERMINATION_ACTION, 1_u32.write()),
        (attr::STATE, vec![7]),
        (attr::SESSION_TIMEOUT, 3600_u32.write()),
        (attr::IDLE_TIMEOUT, 600_u32.write()),
        (attr::ACCT_INTERIM_INTERVAL, 300_u32.write()),
        (attr::FILTER_ID, text("no-smtp")),
        (attr::CLASS, vec![0, 255]),
        (attr::CLASS, vec![1]),
        (attr::REPLY_MESSAGE, text("good ")),
        (attr::REPLY_MESSAGE, text("morning")),
        (attr::MS_CHAP2_SUCCESS, text("\x01S=801D")),
    ]);
    let route = |network: &str, gateway: Option<&str>, metric| Route {
        network: network.parse().unwrap(),
        gateway: gateway.map(|g| g.parse().unwrap()),
        metric,
    };
    let want = Accept {
        username: Some("customer 17".into()),
        address: FramedIp::Fixed(v4),
        pool: Some("gold".into()),
        addresses_v6: vec![v6],
        address_v6_pool: Some("hosts".into()),
        link_prefixes: vec![net("2001:db8:1::/64")],
        link_prefix_pool: Some("links".into()),
        delegated_prefixes: vec![net("2001:db8:100::/56")],
        delegated_prefix_pool: Some("homes".into()),
        routes: vec![route("192.0.2.64/28", None, Some(1)), route("192.0.2.80/28", None, None)],
        dns: vec![Ipv4Addr::new(192, 0, 2, 53), Ipv4Addr::new(192, 0, 2, 54)],
        dns_v6: vec![v6],
        routes_v6: vec![net("2001:db8:2::/48"), net("2001:db8:3::1/128")],
        mtu: Some(1480),
        next_state: Some(vec![7]),
        limits: Limits {
            rate: RateLimit::default(),
            session_timeout_s: Some(3600),
            idle_timeout_s: Some(600),
            interim_s: Some(300),
            filters: vec!["no-smtp".into()],
            lists: vec![],
            class: vec![vec![0, 255], vec![1]],
            ..Limits::default()
        },
        message: "good morning".into(),
        ms_chap2_success: Some("S=801D".into()),
        problems: vec![],
    };
    assert_eq!(got, want);
}

#[test]
fn a_bad_value_is_reported_and_not_used() {
    let rows: &[(AttributeId, &[u8], &str)] = &[
        (
            attr::FRAMED_IP_ADDRESS,
            &[192, 0, 2],
            "Framed-IP-Address: 3 octets is an invalid length for this type",
        ),
        (
            attr::FRAMED_IP_ADDRESS,
            &[0, 0, 0, 0],
            "Framed-IP-Address: \"0.0.0.0\" is not valid for this attribute",
        ),
        (
            attr::FRAMED_IP_ADDRESS,
            &[224, 0, 0, 1],
            "Framed-IP-Address: \"224.0.0.1\" is not valid for this attribute",
        ),
        (attr::FRAMED_MTU, &[0, 1, 0, 0], "Framed-MTU: 65536 is outside 64 to 65535"),
        (attr::FRAMED_POOL, &[0xff], "Framed-Pool: the text is not UTF-8 or has a NUL"),
        (attr::FRAMED_POOL, b"gold\0", "Framed-Pool: the text is not UTF-8 or has a NUL"),
        (attr::FRAMED_POOL, b"", "Framed-Pool: 0 octets is an invalid length for this type"),
        (
            attr::DELEGATED_IPV6_PREFIX,
            &[0, 129, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0],
            "Delegated-IPv6-Prefix: 129 bits is an invalid prefix length for this address",
        ),
        (
            attr::DELEGATED_IPV6_PREFIX,
            &[0, 8, 0x20, 1],
            "Delegated-IPv6-Prefix: 8 bits is an invalid prefix length for this address",
        ),
        (
            attr::DELEGATED_IPV6_PREFIX,
            &[0, 56, 0x20, 1],
            "Delegated-IPv6-Prefix: 4 octets is an invalid length for this type",
        ),
        (
            attr::MIKROTIK_RATE_LIMIT,
            b"fast",
            "Mikrotik-Rate-Limit: \"fast\" is not a rate such as 100M, 1.5G, 64k, 100mbit or unlimited",
        ),
        (
            attr::MS_CHAP2_SUCCESS,
            b"",
            "MS-CHAP2-Success: 0 octets is an invalid length for this type",
        ),
        (
            attr::WISPR_BANDWIDTH_MAX_DOWN,
            &[0, 0, 0, 100],
            "WISPr-Bandwidth-Max-Down: 100 bits per second is implausibly low: the unit of this attribute is bits per second",
        ),
    ];
    rows.iter().for_each(|(id, octets, want)| assert_only_reported(*id, octets, want));
}

#[track_caller]
fn assert_only_reported(id: AttributeId, octets: &[u8], want: &str) {
    let got = read(&[(id, octets.to_vec())]);
    let problems: Vec<_> = got.problems.iter().map(ToString::to_string).collect();
    assert_eq!(problems, [want]);
    assert_eq!(Accept { problems: vec![], ..got }, Accept::default(), "{want}");
}

#[test]
fn route_without_a_length_is_classful() {
    let got = read(&[(attr::FRAMED_ROUTE, text("192.0.2.0"))]);
    let networks: Vec<_> = got.routes.iter().map(|route| route.network.to_string()).collect();
    assert_eq!(
        (networks.as_slice(), got.problems.as_slice()),
        (&["192.0.2.0/24".to_owned()][..], &[][..])
    );
    let rows = [
        (attr::FRAMED_ROUTE, "Framed-Route", "192.0.2.65/28"),
        (attr::FRAMED_ROUTE, "Framed-Route", "192.0.2.64"),
    ];
    for (id, name, route) in rows {
        let want = format!("{name}: {route:?} is not valid for this attribute");
        assert_only_reported(id, route.as_bytes(), &want);
    }
}

#[test]
fn route_may_have_a_dotted_netmask() {
    for route in ["192.0.2.8 255.255.255.248 0.0.0.0 1", "192.0.2.8/255.255.255.248 0.0.0.0 1"] {
        let want =
            Route { network: "192.0.2.8/29".parse().unwrap(), gateway: None, metric: Some(1) };
        assert_eq!(read(&[(attr::FRAMED_ROUTE, text(route))]).routes, [want], "{route}");
    }
}

#[test]
fn slow_mikrotik_rate_without_a_unit_is_applied_and_reported() {
    for (rate, problems) in [("5120/20480", 1), ("5k/20480", 0)] {
        let got = read(&[(attr::MIKROTIK_RATE_LIMIT, text(rate))]);
        assert_eq!((got.limits.rate.down_bps, got.problems.len()), (Some(20_480), problems));
    }
}

#[test]
fn unsupported_attributes_are_reported_except_harmless_ones() {
    assert_only_reported(attr::PORT_LIMIT, &[0, 0, 0, 1], "Port-Limit: has no effect here");
    let unknown = AttributeId { vendor: 8, number: 1 };
    assert_only_reported(unknown, b"x", "Attr-26.8.1: has no effect here");
    assert_only_reported(attr::CISCO_AVPAIR, b"ip:vrf-id=a", "Cisco-AVPair: has no effect here");
    let ignored = [
        (attr::SERVICE_TYPE, 2_u32.write()),
        (attr::FRAMED_COMPRESSION, 1_u32.write()),
        (attr::FRAMED_IP_NETMASK, vec![255; 4]),
    ];
    assert_eq!(read(&ignored), Accept::default());
}

#[test]
fn first_duplicate_wins_and_a_short_interim_interval_is_raised() {
    let got = read(&[
        (attr::SESSION_TIMEOUT, 10_u32.write()),
        (attr::SESSION_TIMEOUT, 20_u32.write()),
        (attr::ACCT_INTERIM_INTERVAL, 4_u32.write()),
    ]);
    assert_eq!((got.limits.session_timeout_s, got.limits.interim_s), (Some(10), Some(60)));
    let problems: Vec<_> = got.problems.iter().map(ToString::to_string).collect();
    assert_eq!(
        problems,
        [
            "Session-Timeout: the attribute appears 2 times",
            "Acct-Interim-Interval: 4 is outside 60 to 4294967295"
        ]
    );
}

#[test]
fn each_direction_uses_the_highest_priority_rate_attribute() {
    let all = [
        (attr::WISPR_BANDWIDTH_MAX_UP, 3_000_u32.write()),
        (attr::WISPR_BANDWIDTH_MAX_DOWN, 4_000_u32.write()),
        (attr::MIKROTIK_RATE_LIMIT, text("10M/50M")),
        (attr::TANDEM_RATE_DOWN, 10_000_000_000_u64.write()),
    ];
    let rows: [(&[usize], Option<u64>, Option<u64>); 6] = [
        (&[0, 1, 2, 3], Some(10_000_000_000), Some(10_000_000)),
        (&[0, 1, 2], Some(50_000_000), Some(10_000_000)),
        (&[0, 1], Some(4_000), Some(3_000)),
        (&[0, 3], Some(10_000_000_000), Some(3_000)),
        (&[0], None, Some(3_000)),
        (&[], None, None),
    ];
    for (forms, down_bps, up_bps) in rows {
        let got = read(&forms.iter().map(|form| all[*form].clone()).collect::<Vec<_>>());
        assert_eq!(got.limits.rate, RateLimit { down_bps, up_bps }, "forms {forms:?}");
        assert_eq!(got.problems, []);
    }
}

#[test]
fn an_accept_for_another_service_is_a_reject() {
    for (service, want) in [(None, None), (Some(2_u32), None), (Some(6), Some(6))] {
        let mut attributes = Attributes::default();
        attributes.push_some(attr::SERVICE_TYPE, service.as_ref());
        let packet = Packet { code: Code::AccessAccept, id: 0, authenticator: [0; 16], attributes };
        let got = match Answer::read(Code::AccessRequest, &packet, &[]) {
            Some(Answer::Reject(reject)) => reject.other_service,
            answer => {
                assert_matches!(answer, Some(Answer::Accept(_)));
                None
            }
        };
        assert_eq!(got, want);
    }
}
