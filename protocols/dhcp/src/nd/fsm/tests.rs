use super::*;
use crate::nd::wire::ALL_ROUTERS;
use model::MacAddr;

const HOST: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 9);
const OLD: &str = "2001:db8:1::/64";
const NEW: &str = "2001:db8:2::/64";

fn cfg() -> RouterConfig {
    let router = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1);
    let dns = vec!["2001:db8::53".parse().unwrap()];
    RouterConfig { mtu_octets: Some(1492), dns, ..RouterConfig::new(router) }
}

fn started() -> Advertiser {
    let mut router = Advertiser::new(OLD.parse().ok(), 7);
    assert_eq!(router.deadline(), None);
    let first = router.step(Event::Start, Tick::ZERO, &cfg());
    assert_eq!(prefixes(&first), [format!("{OLD} 2592000 604800")]);
    router
}

fn sent_packet(actions: &[Action]) -> Packet {
    match actions {
        [Action::Send(octets)] => Packet::decode(octets).unwrap().unwrap(),
        other => panic!("not one packet: {other:?}"),
    }
}

fn advertisement(actions: &[Action]) -> Advertisement {
    match sent_packet(actions).message {
        Message::RouterAdvertisement(advertisement) => advertisement,
        other @ (Message::RouterSolicitation { .. }
        | Message::NeighborSolicitation { .. }
        | Message::NeighborAdvertisement { .. }) => panic!("{other:?}"),
    }
}

/// Prefix, valid and preferred lifetime.
fn prefixes(actions: &[Action]) -> Vec<String> {
    let all = advertisement(actions).prefixes;
    all.iter().map(|p| format!("{} {} {}", p.net, p.valid_s, p.preferred_s)).collect()
}

fn solicitation(src: Ipv6Addr) -> Vec<u8> {
    Packet { src, dst: ALL_ROUTERS, message: Message::RouterSolicitation { mac: None } }.encode()
}

#[test]
fn first_three_advertisements_use_the_initial_interval() {
    let mut router = started();
    let mut now = Tick::ZERO;
    for (n, max_s) in [(2, 16), (3, 16), (4, 600), (5, 600)] {
        let at = router.deadline().unwrap();
        let wait = at.since(now);
        let max = Duration::from_secs(max_s);
        assert!((max * 3 / 4..=max).contains(&wait), "{wait:?} before advertisement {n}");
        assert_eq!(router.step(Event::Deadline, at - Duration::from_millis(1), &cfg()), []);
        let got = advertisement(&router.step(Event::Deadline, at, &cfg()));
        assert_eq!((got.lifetime_s, got.dns_lifetime_s, got.mtu_octets), (1800, 1800, Some(1492)));
        assert_eq!(router.step(Event::Deadline, at, &cfg()), [], "woken twice");
        now = at;
    }
}

#[test]
fn solicitations_are_answered_immediately_and_rate_limited() {
    let mut router = Advertiser::new(OLD.parse().ok(), 7);
    let dropped = |reason| vec![Action::Drop(reason)];
    let before = router.step(Event::Packet(&solicitation(HOST)), Tick::ZERO, &cfg());
    assert_eq!(before, dropped(DropReason::NotForRouter), "IPv6 is not open");
    let _ = router.step(Event::Start, Tick::ZERO, &cfg());
    for (at_ms, src, answered) in [
        (50, HOST, true),
        (1049, HOST, false),
        (1050, Ipv6Addr::UNSPECIFIED, true),
        (1051, HOST, false),
        (5000, HOST, true),
    ] {
        let got = router.step(Event::Packet(&solicitation(src)), Tick::from_ms(at_ms), &cfg());
        if answered {
            assert_eq!(prefixes(&got).len(), 1, "at {at_ms} ms");
        } else {
            assert_eq!(got, dropped(DropReason::TooSoon), "at {at_ms} ms");
        }
    }
}

#[test]
fn a_replaced_prefix_is_deprecated_until_hosts_may_forget_it() {
    let mut router = started();
    let at = Tick::from_ms(100_000);
    assert_eq!(router.step(Event::Prefix(OLD.parse().ok()), at, &cfg()), [], "unchanged prefix");
    let got = router.step(Event::Prefix(NEW.parse().ok()), at, &cfg());
    assert_eq!(prefixes(&got), [format!("{NEW} 2592000 604800"), format!("{OLD} 7200 0")]);
    assert!(router.deadline().unwrap() <= at + INITIAL_INTERVAL, "a change is repeated soon");
    for (later_s, want) in [(7199, Some(format!("{OLD} 1 0"))), (7200, None)] {
        let now = at + Duration::from_secs(later_s);
        let got = prefixes(&router.clone().step(Event::Deadline, now, &cfg()));
        assert_eq!(got.get(1), want.as_ref(), "{later_s} s later");
    }
    let got = router.step(Event::Prefix(OLD.parse().ok()), at, &cfg());
    assert_eq!(prefixes(&got), [format!("{OLD} 2592000 604800"), format!("{NEW} 7200 0")]);
    for n in 0..20 {
        let net = Ipv6Net::around(Ipv6Addr::new(0x2001, 0xdb8, n, 0, 0, 0, 0, 0), 64);
        let got = router.step(Event::Prefix(net), at, &cfg());
        assert!(prefixes(&got).len() <= 1 + WITHDRAWN_MAX);
    }
}

#[test]
fn stop_withdraws_route_and_prefix() {
    let mut router = started();
    let got = router.step(Event::Stop, Tick::ZERO, &cfg());
    assert_eq!(prefixes(&got), [format!("{OLD} 7200 0")]);
    assert_eq!((advertisement(&got).lifetime_s, router.deadline()), (0, None));
    assert_eq!(router.step(Event::Stop, Tick::ZERO, &cfg()), []);
}

#[test]
fn advertisements_after_a_takeover_are_spread_over_the_interval() {
    let mut at: Vec<Tick> = (0..100)
        .map(|seed| {
            let mut router = Advertiser::new(OLD.parse().ok(), seed);
            assert_eq!(router.step(Event::Resume, Tick::ZERO, &cfg()), []);
            router.deadline().unwrap()
        })
        .collect();
    at.sort_unstable();
    assert!(at[50] > Tick::from_ms(150_000) && at[99] <= Tick::from_ms(600_000), "{at:?}");
}

#[test]
fn the_router_answers_for_its_own_address_only() {
    let mac = Some(MacAddr([2, 0, 0, 0, 0, 1]));
    let cfg = RouterConfig { mac, ..cfg() };
    for (src, target, want) in [
        (HOST, cfg.router, Some((HOST, true))),
        (Ipv6Addr::UNSPECIFIED, cfg.router, Some((ALL_NODES, false))),
        (HOST, HOST, None),
    ] {
        let message = Message::NeighborSolicitation { target, mac: None };
        let solicitation_octets = Packet { src, dst: cfg.router, message }.encode();
        let got = started().step(Event::Packet(&solicitation_octets), Tick::ZERO, &cfg);
        let Some((dst, solicited)) = want else {
            assert_eq!(got, [Action::Drop(DropReason::NotForRouter)]);
            continue;
        };
        let (router, overrides) = (true, true);
        let message = Message::NeighborAdvertisement { target, router, solicited, overrides, mac };
        assert_eq!(sent_packet(&got), Packet { src: cfg.router, dst, message });
    }
}
