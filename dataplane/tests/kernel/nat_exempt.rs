//! The provider's own networks, which are exempt from CGNAT.

use crate::firewall::{filter, rule, set};
use crate::frame::{ACK, SYN, checksum, ipv4};
use crate::household::converse;
use crate::lab::{Lab, Setup, run_both_paths};
use crate::nat::PUBLIC;
use crate::site::{
    self, Host, PRIVATE, PUBLIC_HOST, Tuple, assert_dropped, exchange, forward, no_inbound,
};
use model::firewall::{Firewall, Traffic, Verdict};
use std::net::{Ipv4Addr, SocketAddr};

const ACS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 7);
const STRANGER: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 8);
const ROUTER: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 11);
const ICMP: u8 = 1;

fn exempt(firewall: Firewall) -> Firewall {
    Firewall { nat_exempt: vec![ACS.into()], ..firewall }
}

#[test]
fn an_exempt_network_sees_private_addresses_and_no_other_does() {
    for rule_count in [0, 1] {
        run_both_paths("nat-exempt", Setup::default(), async move |lab: &mut Lab| {
            site::open(lab).await;
            let rules = vec![rule("all", Verdict::Pass, Traffic::default()); rule_count];
            let inform = Tuple::udp(PRIVATE.at(4000), (ACS, 7547).into());
            let request = Tuple::udp((ACS, 5000).into(), PRIVATE.at(7547));
            set(lab, &filter(rules.clone())).await;
            assert_eq!(converse(lab, inform).await.from.ip(), PUBLIC);
            assert_dropped(lab, Host::Core, &request.packet(0)).await;

            set(lab, &exempt(filter(rules.clone()))).await;
            for sent in [inform, request] {
                assert_eq!(converse(lab, sent).await, sent);
            }
            // The same inside port is still translated for everybody else.
            let stranger = SocketAddr::from((STRANGER, 7547));
            assert_eq!(converse(lab, Tuple { to: stranger, ..inform }).await.from.ip(), PUBLIC);
            assert_dropped(lab, Host::Core, &Tuple { from: stranger, ..request }.packet(0)).await;

            // Conntrack has seen both directions of a TCP connection.
            let session = Tuple::tcp((ACS, 5001).into(), PRIVATE.at(7547));
            for (sent, flags) in [(session, SYN), (session.reply(), SYN | ACK), (session, ACK)] {
                assert_eq!(forward(lab, sent, flags).await, sent);
            }

            set(lab, &filter(rules.clone())).await;
            assert_dropped(lab, Host::Core, &request.packet(0)).await;
            assert_dropped(lab, Host::Core, &session.packet(ACK)).await;
            assert_eq!(forward(lab, inform, 0).await.from.ip(), PUBLIC);
        });
    }
}

#[test]
fn rules_judge_an_exempt_network_also_after_a_takeover() {
    run_both_paths("nat-exempt-rules", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let closed = exempt(filter(vec![no_inbound()]));
        set(lab, &closed).await;
        let inform = Tuple::tcp(PRIVATE.at(4000), (ACS, 7547).into());
        for (sent, flags) in [(inform, SYN), (inform.reply(), SYN | ACK), (inform, ACK)] {
            assert_eq!(forward(lab, sent, flags).await, sent);
        }
        let listed = lab.dp().flows(0, 10).await.unwrap();
        assert_eq!(listed[0].reply_to, listed[0].source);

        site::take_over(lab).await;
        set(lab, &closed).await;
        assert_eq!(forward(lab, inform.reply(), ACK).await, inform.reply());
        let request = Tuple::tcp((ACS, 5000).into(), PRIVATE.at(7547));
        assert_dropped(lab, Host::Core, &request.packet(SYN)).await;
    });
}

#[test]
fn an_exempt_network_on_a_subscribers_line_is_exempt_from_isolation_too() {
    for rule_count in [0, 1] {
        run_both_paths("nat-exempt-isolated", Setup::default(), async move |lab: &mut Lab| {
            site::open(lab).await;
            let rules = vec![rule("all", Verdict::Pass, Traffic::default()); rule_count];
            let office = PUBLIC_HOST.at(5000);
            let std::net::IpAddr::V4(address) = office.ip() else { panic!("{office}") };
            let nat_exempt = vec![address.into()];
            set(lab, &Firewall { isolate_nat: true, nat_exempt, ..filter(rules) }).await;
            for sent in [Tuple::udp(office, PRIVATE.at(7547)), Tuple::udp(PRIVATE.at(4000), office)]
            {
                assert_eq!(converse(lab, sent).await, sent);
            }
        });
    }
}

/// Without this, path MTU discovery would fail.
#[test]
fn any_router_may_report_an_error_about_an_exempt_flow() {
    run_both_paths("nat-exempt-icmp", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        set(lab, &exempt(Firewall::default())).await;
        let too_big = |to: Ipv4Addr| {
            let quoted = Tuple::udp(PRIVATE.at(4000), (to, 7547).into()).packet(0);
            let mut icmp = [&[3, 4, 0, 0, 0, 0, 5, 0], &quoted[..28]].concat();
            let sum = checksum(&icmp);
            icmp[2..4].copy_from_slice(&sum.to_be_bytes());
            ipv4(ICMP, STRANGER, ROUTER, &icmp)
        };
        let (host, ip) = exchange(lab, Host::Core, &too_big(ACS)).await;
        assert_eq!((host, &ip[12..]), (PRIVATE, &too_big(ACS)[12..]));
        assert_dropped(lab, Host::Core, &too_big(STRANGER)).await;
    });
}
