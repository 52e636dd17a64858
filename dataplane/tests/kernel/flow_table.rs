//! The flow table beyond plain forwarding: ICMP errors, the end of a flow, source NAT, and its limits.

use crate::firewall::{filter, port, rule, rule_hits, set};
use crate::frame::{ACK, FIN, RST, SYN, checksum, checksum6, icmpv6};
use crate::lab::{Lab, Setup, run, run_both_paths};
use crate::nat::PUBLIC;
use crate::site::{
    self, Host, NEIGHBOUR, PRIVATE, PUBLIC_HOST, Tuple, arrived, dnat, exchange, forward,
    no_inbound, only,
};
use crate::translation::icmp_error;
use model::firewall::{
    Endpoint, Firewall, Interface, NatRule, Protocol, Traffic, Translation, Verdict,
};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// Builds "port unreachable" for a packet that its destination has received.
fn unreachable(about: Tuple) -> Vec<u8> {
    let packet = about.packet(0);
    match (about.to.ip(), about.from.ip()) {
        (IpAddr::V4(from), IpAddr::V4(to)) => icmp_error(from, to, (3, 3), &packet),
        (IpAddr::V6(from), IpAddr::V6(to)) => icmpv6(from, to, 1, &[&[0; 4], &packet[..]].concat()),
        (IpAddr::V4(_) | IpAddr::V6(_), _) => panic!("{about:?}"),
    }
}

/// Checks that an ICMP error is valid, goes to the source of `about` and quotes it. Returns its own source.
fn assert_quotes(error: &[u8], about: Tuple) -> &[u8] {
    let sent = about.packet(0);
    if about.to.is_ipv4() {
        let sums = [checksum(&error[..20]), checksum(&error[20..]), checksum(&error[28..48])];
        assert_eq!((sums, &error[16..20], &error[40..52]), ([0; 3], &sent[12..16], &sent[12..24]));
        return &error[12..16];
    }
    let address = |at: usize| <[u8; 16]>::try_from(&error[at..at + 16]).unwrap().into();
    let sum = checksum6(58, address(8), address(24), &error[40..]);
    assert_eq!((sum, &error[24..40], &error[56..92]), (0, &sent[8..24], &sent[8..44]));
    &error[8..24]
}

#[test]
fn a_forwarded_dns_or_ntp_server_replies_from_its_port_after_a_takeover() {
    run_both_paths("flow-brief", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let outside = |port| SocketAddr::from(([203, 0, 113, 5], port));
        let nat =
            [53, 123].map(|port| dnat(Interface::Core, only(outside(port)), PRIVATE.at(port)));
        let firewall = Firewall { nat: nat.into(), ..Firewall::default() };
        set(lab, &firewall).await;
        let mut flows = Vec::new();
        for port in [53, 123] {
            let query = Tuple::udp(Host::Core.at(5000), outside(port));
            let reply = forward(lab, query, 0).await.reply();
            forward(lab, reply, 0).await;
            flows.push((query, reply));
        }
        site::take_over(lab).await;
        set(lab, &firewall).await;
        for (query, reply) in flows {
            assert_eq!(forward(lab, reply, 0).await, query.reply());
        }
    });
}

#[test]
fn icmp_errors_of_translated_flows_pass_a_closed_firewall_after_a_takeover() {
    run_both_paths("flow-icmp", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let end = |text: &str| text.parse::<SocketAddr>().unwrap();
        let mut flows = Vec::new();
        let mut firewall = Firewall::default();
        for (is_ipv6, outside, portal) in [
            (false, "203.0.113.5:80", "198.51.100.80:81"),
            (true, "[2001:db8:fe::80]:80", "[2001:db8:ffff::81]:82"),
        ] {
            let at = |host: Host, port| SocketAddr::new(host.address(is_ipv6), port);
            firewall.nat.push(dnat(
                Interface::Core,
                only(end(outside)),
                at(PRIVATE, 8080 + u16::from(is_ipv6)),
            ));
            firewall.nat.push(dnat(Interface::Access, only(at(Host::Core, 80)), end(portal)));
            flows.push(Tuple::udp(at(Host::Core, 5000), end(outside)));
            flows.extend(
                [80, 443].map(|port| Tuple::udp(at(PRIVATE, 5000 + port), at(Host::Core, port))),
            );
        }
        set(lab, &firewall).await;
        let mut pairs = Vec::new();
        for sent in flows {
            let arrives = forward(lab, sent, 0).await;
            forward(lab, arrives.reply(), 0).await;
            pairs.extend([(sent, arrives), (arrives.reply(), sent.reply())]);
        }
        site::take_over(lab).await;
        firewall.rules.push(rule("all", Verdict::Drop, Traffic::default()));
        set(lab, &firewall).await;
        for (sent, arrives) in pairs {
            let (host, error) =
                exchange(lab, Host::of(arrives.to.ip()), &unreachable(arrives)).await;
            assert_eq!(host, Host::of(sent.from.ip()), "{sent:?}");
            let own = unreachable(sent);
            assert_eq!(
                assert_quotes(&error, sent),
                assert_quotes(&own, sent),
                "the source of {sent:?}"
            );
            if host == Host::Core {
                // The node's own error, for a packet that does not fit the session.
                let (host, error) = exchange(lab, Host::Core, &sent.packet_of(0, 1480)).await;
                assert_eq!(host, Host::Core);
                assert_quotes(&error, sent);
            }
        }
    });
}

#[test]
fn the_rules_see_each_connection_once_and_the_list_shows_its_state() {
    run_both_paths("flow-tcp", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let destination = Endpoint { ports: port(80), ..Endpoint::default() };
        let web = Traffic { protocol: Protocol::Tcp, destination, ..Traffic::default() };
        set(lab, &filter(vec![rule("web", Verdict::Pass, web), no_inbound()])).await;
        let up = Tuple::tcp(PRIVATE.at(2050), Host::Core.at(80));
        let down = Tuple::tcp(up.to, (PUBLIC, 2050).into());
        let steps = [
            (up, SYN, "syn_sent", 1),
            (down, SYN | ACK, "syn_recv", 1),
            (up, ACK, "established", 1),
            (down, FIN | ACK, "fin_wait", 1),
            (up, FIN | ACK, "time_wait", 1),
            (down, ACK, "time_wait", 1),
            (up, SYN, "syn_sent", 2),
            (down, RST | ACK, "close", 2),
        ];
        for (packet, flags, state, hits) in steps {
            forward(lab, packet, flags).await;
            let [flow] = &lab.dp().flows(0, 10).await.unwrap()[..] else { panic!("{state}") };
            assert_eq!((flow.tcp, rule_hits(lab, "web")), (Some(state), hits));
            assert_eq!(flow.reply_to, (Some(PUBLIC), 2050));
        }
    });
}

#[test]
fn source_nat_stays_in_conntrack() {
    run_both_paths("flow-snat", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let translation = Translation::Source([203, 0, 113, 9].into(), None);
        let nat = NatRule {
            id: "s".into(),
            interface: Interface::Core,
            traffic: Traffic::default(),
            translation,
        };
        set(lab, &Firewall { nat: vec![nat], ..filter(vec![no_inbound()]) }).await;
        let sent = Tuple::udp(PUBLIC_HOST.at(4000), Host::Core.at(443));
        for _ in 0..3 {
            let arrives = forward(lab, sent, 0).await;
            assert_eq!(arrives.from, ([203, 0, 113, 9], 4000).into());
            assert_eq!(forward(lab, arrives.reply(), 0).await, sent.reply());
        }
        assert_eq!(lab.dp().flow_table_usage().unwrap().0, 0);
    });
}

#[test]
fn a_flood_of_queries_gets_only_a_bounded_number_beyond_the_share() {
    const FLOOD: u16 = 2000;
    run("flow-queries", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        set(lab, &Firewall { flows_max: Some(4000), ..filter(vec![no_inbound()]) }).await;
        let mut passed = 0;
        for sent in 1..=FLOOD {
            let query = Tuple::udp(PUBLIC_HOST.at(10_000 + sent), Host::Core.at(53));
            PUBLIC_HOST.send(lab, &query.packet(0));
            if sent % 50 == 0 {
                lab.wait("each query passes or is counted", || {
                    passed += u64::try_from(arrived(lab).len()).unwrap();
                    passed + lab.dropped("flow_limit") == u64::from(sent)
                })
                .await;
            }
        }
        // A ninth of the table, and the allowance of one period or two.
        assert!((444 + 256..=445 + 512).contains(&passed), "{passed}");
    });
}

#[test]
fn a_flood_of_flows_fills_only_its_own_share() {
    const LIMIT: u32 = 1000;
    const FLOOD: u16 = 600;
    run("flow-share", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let destination = Endpoint { ports: port(25), ..Endpoint::default() };
        let mail = Traffic { protocol: Protocol::TcpUdp, destination, ..Traffic::default() };
        let rules = filter(vec![rule("mail", Verdict::Pass, mail)]);
        set(lab, &Firewall { flows_max: Some(LIMIT), ..rules }).await;
        let known = Tuple::udp(PRIVATE.at(4000), Host::Core.at(443));
        let reply = forward(lab, known, 0).await.reply();
        // A subscriber on the fast path and one through the rules, and a scanner.
        for (from, to) in [
            (PRIVATE, Host::Core.at(443)),
            (NEIGHBOUR, Host::Core.at(25)),
            (Host::Core, PUBLIC_HOST.at(22)),
        ] {
            let (before, mut passed) = (lab.dropped("flow_limit"), 0);
            for port in 0..FLOOD {
                from.send(lab, &Tuple::udp(from.at(10_000 + port), to).packet(0));
                passed += u64::try_from(arrived(lab).len()).unwrap();
            }
            lab.wait("each packet passes or is counted", || {
                passed += u64::try_from(arrived(lab).len()).unwrap();
                passed + lab.dropped("flow_limit") - before == u64::from(FLOOD)
            })
            .await;
            assert!((50..=u64::from(LIMIT / 8)).contains(&passed), "{from:?}: {passed}");
        }
        assert_eq!(forward(lab, reply, 0).await, known.reply());
        // The sessions at their share are known, and still resolve names.
        let refused = [PRIVATE, NEIGHBOUR, PUBLIC_HOST].map(|host| {
            (host.entry().id, lab.dp().forwarding(host.entry().id).unwrap().flow_limit)
        });
        assert_eq!(BTreeMap::from_iter(lab.dp().refused_flows().unwrap()), refused.into());
        assert_eq!(refused.iter().map(|(_, n)| n).sum::<u64>(), lab.dropped("flow_limit"));
        for port in 30_000..30_020 {
            let query = Tuple::udp(PRIVATE.at(port), Host::Core.at(53));
            let reply = forward(lab, query, 0).await.reply();
            assert_eq!(forward(lab, reply, 0).await, query.reply());
        }
        // The scanner's target opens flows as before.
        for port in 0..50 {
            forward(lab, Tuple::udp(PUBLIC_HOST.at(20_000 + port), Host::Core.at(443)), 0).await;
        }
        let (entries, limit) = lab.dp().flow_table_usage().unwrap();
        assert!(limit == u64::from(LIMIT) && entries < limit / 2, "{entries} of {limit}");
    });
}
