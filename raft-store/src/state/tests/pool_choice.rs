//! Pool selection, and addresses and prefixes outside the pools.

use super::fixture::*;
use super::ipv6::ipv6_pool;
use super::plans::{customer, plan, put};
use crate::State;
use crate::command::{Command, LEVEL_CUSTOMERS, LEVEL_PLANS, PppUp, Refusal, SessionOp};
use model::{GroupService, Ipv6Net, Ipv6Request, Ipv6Use, Plan, Pool, PoolOptions, Subscriber};
use std::assert_matches;

/// Returns a PPPoE pool with one address, in 10.`n`.0.0/24.
fn small(name: &str, n: u8, options: PoolOptions) -> Command {
    let range = format!("10.{n}.0.2-10.{n}.0.2");
    Command::PutPool(Pool {
        options,
        ..pool(name, GroupService::Pppoe, &range, &format!("10.{n}.0.1"))
    })
}

fn up(n: u8, name: &str) -> PppUp {
    PppUp::new(at(n), n.into(), name)
}

fn framed(n: u8, address: &str, delegated: &str) -> SessionOp {
    let ipv6 =
        Some(Box::new(Ipv6Request { delegated: delegated.parse().ok(), ..Ipv6Request::default() }));
    SessionOp::PppUp(PppUp {
        address: address.parse().ok(),
        authorisation: Some(Box::default()),
        ipv6,
        ..up(n, &format!("user{n}"))
    })
}

#[test]
fn a_pool_allocates_from_all_of_its_ranges() {
    let ranges = |all: &[&str]| PoolOptions {
        extra_ranges: all.iter().map(|range| range.parse().unwrap()).collect(),
        ..PoolOptions::default()
    };
    let mut c = Cluster::new();
    c.done(small("a", 1, ranges(&["10.1.0.3-5", "10.9.0.7-8"])));
    for n in 1..=7 {
        c.up(SessionOp::PppUp(up(n, &format!("user{n}"))));
    }
    let of_pool = c.state.sessions().filter(|session| session.pool == "a");
    let addresses: Vec<_> = of_pool.map(|session| session.address).collect();
    assert_eq!(
        addresses,
        ["10.1.0.2", "10.1.0.3", "10.1.0.4", "10.1.0.5", "10.9.0.7", "10.9.0.8"].map(ip)
    );
    assert_eq!(c.state.pool_usage("a").map(|usage| (usage.total, usage.free)), Some((6, 0)));
    assert!(!c.state.is_external(ip("10.9.0.8")) && c.state.is_external(ip("10.9.0.9")));
    assert_matches!(c.refused(small("b", 2, ranges(&["10.9.0.8-9"]))), Refusal::Invalid(_));
    assert_matches!(c.refused(small("b", 2, ranges(&["10.2.0.2-3"]))), Refusal::Invalid(_));
    assert_matches!(c.refused(small("a", 1, ranges(&["10.1.0.3-5"]))), Refusal::InUse(_));
}

#[test]
fn a_pool_takes_only_those_whom_it_is_for() {
    let mut c = Cluster::new();
    let none = PoolOptions::default;
    c.done(small("a-blocked", 1, PoolOptions { is_on_request: true, ..none() }));
    c.done(small("a-garden", 2, PoolOptions { is_restricted: true, ..none() }));
    c.done(small("a-more", 3, none()));
    c.done(small(
        "realm",
        4,
        PoolOptions { realms: vec!["isp".into()], next: Some("a-more".into()), ..none() },
    ));
    c.done(small(
        "service",
        5,
        PoolOptions { service_names: vec!["tv".into()], vlans: "100".parse().unwrap(), ..none() },
    ));
    c.done(small("vlan", 6, PoolOptions { vlans: "200".parse().unwrap(), ..none() }));
    c.done(put([Plan { pools: vec!["dhcp".into(), "a-blocked".into()], ..plan("unpaid", 1) }]));
    c.done(Command::PutSubscriber(customer("debtor", "unpaid")));
    let rows = [
        (up(1, "ann"), "ppp"),
        (up(2, "bob@ISP"), "realm"),
        (up(3, "cy@isp"), "a-more"),
        (PppUp { service_name: "tv".into(), ..up(4, "di") }, "service"),
        (up(5, "debtor"), "a-blocked"),
        (PppUp { address: Some(ip("10.2.0.2")), ..up(6, "ed") }, "a-garden"),
    ];
    for (up, want) in rows {
        assert_eq!(c.up(SessionOp::PppUp(up)).pool, want);
    }
    assert_matches!(
        c.op_refused(SessionOp::PppUp(up(7, "fay@isp"))),
        Refusal::PoolExhausted { .. }
    );
}

#[test]
fn radius_may_assign_any_address_but_those_of_the_clusters_own_networks() {
    let mut c = Cluster::at_level(LEVEL_CUSTOMERS);
    assert_eq!(c.op_refused(framed(1, "203.0.113.7", "")), Refusal::AddressOutsidePool);
    c.done(Command::RaiseLevel { level: LEVEL_PLANS });
    assert_eq!(c.up(framed(1, "203.0.113.7", "")).nat, None);
    assert_eq!(c.op_refused(framed(2, "203.0.113.7", "")), Refusal::AddressTaken);
    // The core network, a member, a public CGNAT address, a gateway, and the other service's pool.
    for own in ["192.0.2.77", "127.0.0.1", "198.51.100.1", "10.0.0.1", "10.0.1.2"] {
        assert_eq!(c.op_refused(framed(2, own, "")), Refusal::AddressOutsidePool, "{own}");
    }
    c.done(Command::PutPool(Pool { lease_s: 60, ..ppp_pool() }));
    assert_eq!(State::from_sections(c.state.sections()).unwrap().digest(), c.state.digest());
}

#[test]
fn a_prefix_outside_the_pools_has_one_holder_and_no_pool_can_grow_over_it() {
    let mut c = Cluster::new();
    c.done(Command::PutPool(ipv6_pool(0)));
    let rows = [
        ("2001:db8:7100::/56", true),
        ("2001:db8:7100:10::/60", false),
        ("2001:db8:7100::/48", false),
        ("::/0", false),
    ];
    for (n, (prefix, is_given)) in (1..).zip(rows) {
        let delegated = c.up(framed(n, "", prefix)).ipv6.as_ref().unwrap().delegated;
        assert_eq!(delegated, prefix.parse().ok().filter(|_| is_given), "{prefix}");
    }
    assert_eq!(State::from_sections(c.state.sections()).unwrap().digest(), c.state.digest());
    assert_matches!(
        c.refused(Command::PutPool(Pool { ipv6: ipv6_pool(1).ipv6, ..dhcp_pool() })),
        Refusal::InUse(_)
    );
}

#[test]
fn a_customers_fixed_prefix_goes_to_nobody_else() {
    let mut c = Cluster::new();
    c.done(Command::PutPool(ipv6_pool(0)));
    let fixed: Ipv6Net = "2001:db8:7000:100::/56".parse().unwrap();
    let with =
        |name| Command::PutSubscriber(Subscriber { prefix: Some(fixed), ..subscriber(name, None) });
    c.done(with("ann"));
    assert_matches!(c.refused(with("bob")), Refusal::InUse(_));
    let restored = State::from_sections(c.state.sections()).unwrap();
    assert_eq!(
        restored.free_ipv6("ppp", Ipv6Use::Delegated, fixed),
        "2001:db8:7000:200::/56".parse().ok()
    );
    assert_eq!(c.up(framed(1, "", &fixed.to_string())).ipv6.as_ref().unwrap().delegated, None);
    assert_eq!(c.up(pppoe(2, 2, "ann")).ipv6.as_ref().unwrap().delegated, Some(fixed));
}
