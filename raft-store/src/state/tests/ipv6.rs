//! IPv6 prefix allocation and lifetime.

use super::LEVEL_OF_FIRST_RELEASE;
use super::fixture::*;
use crate::State;
use crate::change::Change;
use crate::command::{Command, HostUp, LeaseGrant, LeaseIpv6, PppUp, Refusal, SessionOp};
use model::{
    DownReason, Ipv6Binding, Ipv6Net, Ipv6Request, Ipv6Use, Pool, PoolIpv6, Session, SessionId,
    SessionIpv6, SessionKind, UnixMs,
};
use std::assert_matches;
use std::net::Ipv6Addr;

fn net(text: &str) -> Ipv6Net {
    text.parse().unwrap()
}

/// Returns three link prefixes, fourteen addresses and seven delegated prefixes. An odd `m` selects other networks.
fn networks(m: u8) -> Option<Box<PoolIpv6>> {
    let m = m % 2;
    Some(Box::new(PoolIpv6 {
        links: Some(net(&format!("2001:db8:{m}::/62"))),
        addresses: Some(net(&format!("2001:db8:{m}:70::/124"))),
        delegated: Some(net(&format!("2001:db8:7{m}00::/53"))),
        delegated_len: 56,
        dns: vec![],
    }))
}

pub(super) fn ipv6_pool(m: u8) -> Pool {
    Pool { ipv6: networks(m), ..ppp_pool() }
}

fn binding(iaid: u32, text: &str) -> Option<Ipv6Binding> {
    Some(Ipv6Binding { iaid, net: net(text) })
}

fn leased(session: SessionId, address: Option<&str>, prefix: Option<&str>) -> SessionOp {
    SessionOp::Ipv6Lease(LeaseIpv6 {
        session,
        duid: vec![0, 4, 1],
        address: address.and_then(|text| binding(1, text)),
        prefix: prefix.and_then(|text| binding(2, text)),
        lease_s: 900,
    })
}

/// Returns an IPv6 operation for any session, with or without IPv6.
pub(super) fn ipv6_op(session: SessionId, m: u8) -> SessionOp {
    let slot = m / 8;
    let address = format!("2001:db8:{}:70::{:x}", m % 2, slot % 16);
    let prefix = format!("2001:db8:7{}00:{:x}00::/56", m % 2, slot % 8);
    match m % 8 {
        0 => SessionOp::Ipv6Decline { session },
        1 => SessionOp::Ipv6Link { session, interface_id: (slot > 4).then_some(slot.into()) },
        2 => leased(session, None, None),
        3 | 4 => leased(session, Some(&address), None),
        _ => leased(session, Some(&address), Some(&prefix)),
    }
}

/// Returns the operation that starts an IPv6-only host.
pub(super) fn host(n: u8) -> SessionOp {
    SessionOp::HostUp(HostUp {
        relay_info: vec![],
        router: None,
        attachment: at(n),
        interface_id: n.into(),
        address: None,
        lease_s: 600,
        pool: None,
        rate: None,
        authorisation: None,
        ipv6: None,
    })
}

/// Returns a cluster with IPv6 for PPPoE.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.done(Command::PutPool(ipv6_pool(0)));
    cluster
}

fn ipv6(session: &Session) -> &SessionIpv6 {
    session.ipv6.as_deref().expect("a session with IPv6")
}

fn requesting(mut op: SessionOp, wish: Ipv6Request) -> SessionOp {
    if let SessionOp::PppUp(PppUp { ipv6, .. }) | SessionOp::LeaseGrant(LeaseGrant { ipv6, .. }) =
        &mut op
    {
        *ipv6 = Some(Box::new(wish));
    }
    op
}

#[test]
fn a_reconnecting_subscriber_gets_the_same_link_prefix() {
    let mut cluster = cluster();
    let first = cluster.up(pppoe(1, 1, "u"));
    let link = ipv6(&first).link.unwrap();
    assert!(net("2001:db8::/62").covers(link) && link != net("2001:db8::/64"), "{link}");
    cluster.down(first.id);
    assert_eq!(cluster.state.session_by_ipv6(link.last()), None);
    assert_eq!(ipv6(&cluster.up(pppoe(7, 3, "u"))).link, Some(link));
    let others = [("v", 8), ("w", 9)].map(|(user, n)| {
        let link = ipv6(&cluster.up(pppoe(n, n.into(), user))).link;
        link.expect("there are three")
    });
    assert!(others[0] != link && others[1] != link && others[0] != others[1]);

    let without = cluster.up(pppoe(10, 10, "x"));
    assert_eq!(ipv6(&without).link, None, "IPv4 works when the pool has no link left");
}

#[test]
fn dhcpv6_prefixes_stay_with_the_session_until_it_ends() {
    let mut cluster = cluster();
    let session = cluster.up(pppoe(1, 1, "u"));
    let (address, prefix) = ("2001:db8:0:70::5", "2001:db8:7000:300::/56");
    let bound = cluster.up(leased(session.id, Some(address), Some(prefix)));
    let lease = ipv6(&bound).lease.clone().expect("bound");
    assert_eq!((lease.address_iaid, lease.prefix_iaid), (Some(1), Some(2)));
    assert_eq!(lease.expires_at, UnixMs((cluster.now_s + 900) * 1000));
    let inside = "2001:db8:7000:3ff::1".parse::<Ipv6Addr>().unwrap();
    assert_eq!(cluster.state.session_by_ipv6(inside).map(|s| s.id), Some(session.id));

    let other = cluster.up(pppoe(2, 2, "v"));
    for (address, prefix) in [(Some(address), None), (None, Some(prefix))] {
        let refusal = cluster.op_refused(leased(other.id, address, prefix));
        assert_eq!(refusal, Refusal::AddressTaken);
    }
    let outside = ["2001:db8:0:71::5", "2001:db8:0:70::", "2001:db8:0:70::1"];
    for address in outside {
        cluster.op_refused(leased(other.id, Some(address), None));
    }
    let shorter = leased(other.id, None, Some("2001:db8:7000::/55"));
    assert_eq!(cluster.op_refused(shorter), Refusal::AddressOutsidePool);

    // Release one binding, then both. The IAIDs are cleared, but the session keeps its prefixes.
    let part = cluster.up(leased(session.id, None, Some(prefix)));
    assert_eq!(ipv6(&part).lease.as_ref().map(|l| l.address_iaid), Some(None));
    let released = cluster.up(leased(session.id, None, None));
    assert_eq!((&ipv6(&released).lease, ipv6(&released).delegated), (&None, Some(net(prefix))));
    assert_eq!(
        cluster.state.free_ipv6("ppp", Ipv6Use::Delegated, net(prefix)).unwrap().to_string(),
        "2001:db8:7000:400::/56",
        "the next free prefix"
    );
    cluster.down(session.id);
    cluster.up(leased(other.id, Some(address), Some(prefix)));
}

#[test]
fn a_declined_address_is_blocked_until_the_session_ends() {
    let mut cluster = cluster();
    let session = cluster.up(pppoe(1, 1, "u"));
    assert_eq!(
        cluster.op_refused(SessionOp::Ipv6Decline { session: session.id }),
        Refusal::AddressOutsidePool
    );
    let address = "2001:db8:0:70::5";
    cluster.up(leased(session.id, Some(address), None));
    let declined = cluster.up(SessionOp::Ipv6Decline { session: session.id });
    assert_eq!((ipv6(&declined).address, &ipv6(&declined).lease), (None, &None));
    assert_eq!(cluster.state.session_by_ipv6(address.parse().unwrap()), None);
    for taker in [session.id, cluster.up(pppoe(2, 2, "v")).id] {
        let refusal = cluster.op_refused(leased(taker, Some(address), None));
        assert_eq!(refusal, Refusal::AddressTaken);
    }
    cluster.up(leased(session.id, Some("2001:db8:0:70::6"), None));
    cluster.down(session.id);
    let free = cluster.state.free_ipv6("ppp", Ipv6Use::Address, net(address));
    assert_eq!(free, Some(net(address)));
}

#[test]
fn requested_prefixes_are_assigned_exactly_or_refused() {
    let mut cluster = Cluster::at_level(LEVEL_OF_FIRST_RELEASE);
    cluster.done(Command::PutPool(ipv6_pool(0)));
    let second = Pool {
        name: "zz".to_owned(),
        range: "10.0.0.20-10.0.0.29".parse().unwrap(),
        ..ipv6_pool(1)
    };
    cluster.done(Command::PutPool(second));
    let wish = Ipv6Request {
        pool: Some("zz".to_owned()),
        link: Some(net("2001:db8:1:2::/64")),
        address: "2001:db8:1:70::9".parse().ok(),
        delegated: Some(net("2001:db8:7100:500::/56")),
    };
    let session = cluster.up(requesting(pppoe(1, 1, "u"), wish.clone()));
    assert_eq!(session.pool, "ppp", "the IPv4 address comes from its own pool");
    let got = ipv6(&session);
    assert_eq!((got.link, got.address, got.delegated), (wish.link, wish.address, wish.delegated));

    let rows = [
        (wish.clone(), Refusal::AddressTaken),
        (Ipv6Request { pool: None, ..wish.clone() }, Refusal::AddressOutsidePool),
        (Ipv6Request { pool: Some("no".to_owned()), ..wish.clone() }, Refusal::UnknownPool),
        (Ipv6Request { link: Some(net("2001:db8:1::/64")), ..wish.clone() }, Refusal::AddressTaken),
    ];
    for (wish, why) in rows {
        let what = format!("{wish:?}");
        assert_eq!(cluster.op_refused(requesting(pppoe(2, 2, "v"), wish)), why, "{what}");
    }
    // The same subscriber reconnects while its old session is still up.
    let again = cluster.up(requesting(pppoe(1, 3, "u"), wish));
    assert_eq!(ipv6(&again).delegated, ipv6(&session).delegated);
}

#[test]
fn a_replacing_session_inherits_the_prefixes_but_not_the_bindings() {
    let mut cluster = cluster();
    let session = cluster.up(pppoe(1, 1, "u"));
    cluster.up(SessionOp::Ipv6Link { session: session.id, interface_id: Some(7) });
    let bound = cluster.up(leased(session.id, None, Some("2001:db8:7000:300::/56")));
    let again = cluster.up(pppoe(1, 2, "u"));
    let (old, new) = (ipv6(&bound), ipv6(&again));
    assert_eq!((new.link, new.delegated), (old.link, old.delegated));
    assert_eq!((new.interface_id, &new.lease), (None, &None), "neither is negotiated yet");
}

#[test]
fn an_ipoe_session_lasts_as_long_as_the_longer_of_its_leases() {
    let mut cluster = cluster();
    let session = cluster.up(lease(1, b"", None));
    assert_eq!(session.ipv6, None, "its pool has none");
    let prefix = Some("2001:db8:7100:300::/56");
    assert_eq!(cluster.op_refused(leased(session.id, None, prefix)), Refusal::UnknownPool);

    // If a pool gains IPv6 later, its clients get it at their next renewal.
    cluster.done(Command::PutPool(Pool { ipv6: networks(1), ..dhcp_pool() }));
    let renewed = cluster.up(SessionOp::LeaseRenew { session: session.id, lease_s: 600 });
    assert!(ipv6(&renewed).link.is_some());
    cluster.up(leased(session.id, None, prefix));
    let end_s = |cluster: &Cluster| {
        let session = cluster.state.session(session.id).expect("persists");
        let SessionKind::Dhcp(dhcp) = &session.kind else { panic!("{session:?}") };
        dhcp.expires_at.as_secs() - cluster.now_s
    };
    assert_eq!(end_s(&cluster), 900);
    cluster.up(lease(1, b"", None));
    assert_eq!(end_s(&cluster), 900, "a shorter IPv4 lease does not cut it");
    cluster.now_s += 901;
    cluster.done(Command::Expire);
    assert_eq!(cluster.state.session(session.id), None);
}

/// Returns a cluster with IPv6 for both PPPoE and IPoE.
fn cluster_of_hosts() -> Cluster {
    let mut cluster = cluster();
    cluster.done(Command::PutPool(Pool { ipv6: networks(1), ..dhcp_pool() }));
    cluster
}

#[test]
fn an_ipv6_only_host_keeps_its_session_when_it_starts_dhcpv4() {
    for client_id in [&b""[..], b"id"] {
        let mut cluster = cluster_of_hosts();
        let session = cluster.up(host(1));
        assert!(session.waits_for_dhcp() && ipv6(&session).link.is_some());
        assert_eq!(cluster.up(host(1)), session, "an existing session is unchanged");
        let bound = cluster.up(leased(session.id, None, Some("2001:db8:7100:300::/56")));
        let renewed = cluster.up(SessionOp::LeaseRenew { session: session.id, lease_s: 900 });
        assert!(renewed.waits_for_dhcp(), "a liveness renewal keeps it IPv6-only");
        let waiting = cluster.state.lease_by_client(EAST, client_id, &at(1)).map(|s| s.id);
        assert_eq!(waiting, Some(session.id));

        let address = session.address.to_string();
        let granted = cluster.up(lease(1, client_id, Some(&address)));
        assert_eq!((granted.id, granted.address), (session.id, session.address));
        let want = SessionIpv6 { interface_id: None, ..ipv6(&bound).clone() };
        assert_eq!(ipv6(&granted), &want, "the DHCPv6 bindings are kept");
        assert!(!granted.waits_for_dhcp());
        assert_eq!(cluster.up(lease(1, client_id, None)).id, session.id);
        assert_eq!(cluster.up(host(1)).id, session.id);
    }
}

#[test]
fn an_ipv6_only_host_keeps_its_prefixes_when_it_requests_another_address() {
    let mut cluster = cluster_of_hosts();
    let waiting = cluster.up(host(1));
    let other = cluster.up(lease(1, b"id", Some("10.0.1.8")));
    assert_eq!((other.address, ipv6(&other).link), (ip("10.0.1.8"), ipv6(&waiting).link));
    assert_eq!(cluster.state.sessions().len(), 1);
}

#[test]
fn a_pppoe_session_replaces_the_hosts_ipv6_only_session() {
    let mut cluster = cluster_of_hosts();
    let ipv6_only = cluster.up(host(1));
    let ppp = cluster.up(pppoe(1, 1, "u"));
    let reason = DownReason::Replaced;
    assert_eq!(cluster.changes[0], Change::SessionDown { session: ipv6_only, reason });
    assert_eq!(cluster.up(host(1)).id, ppp.id, "it has a session");
    let lease = cluster.up(lease(1, b"", None));
    cluster.up(pppoe(1, 2, "u"));
    assert!(cluster.state.session(lease.id).is_some(), "a DHCPv4 lease is kept");
}

#[test]
fn a_host_gets_no_session_from_a_pool_without_ipv6() {
    let mut cluster = cluster();
    assert_eq!(cluster.op_refused(host(1)), Refusal::UnknownPool);
}

#[test]
fn a_pool_cannot_drop_networks_in_use() {
    let mut cluster = cluster();
    let session = cluster.up(pppoe(1, 1, "u"));
    cluster.up(leased(session.id, None, Some("2001:db8:7000:300::/56")));
    for ipv6 in [None, networks(1)] {
        let refusal = cluster.refused(Command::PutPool(Pool { ipv6, ..ppp_pool() }));
        assert_matches!(refusal, Refusal::InUse(_));
    }
    let mut wider = ipv6_pool(0);
    let ipv6 = wider.ipv6.as_mut().unwrap();
    (ipv6.delegated, ipv6.addresses) = (Some(net("2001:db8:7000::/40")), None);
    cluster.done(Command::PutPool(wider));
    cluster.refused(Command::PutPool(Pool { ipv6: networks(0), ..dhcp_pool() }));
    cluster.down(session.id);
    cluster.done(Command::RemovePool("ppp".to_owned()));
    cluster.done(Command::PutPool(Pool { ipv6: networks(0), ..dhcp_pool() }));
}

#[test]
fn a_snapshot_keeps_prefix_assignments() {
    let mut cluster = cluster();
    let session = cluster.up(pppoe(1, 1, "u"));
    cluster.up(leased(session.id, Some("2001:db8:0:70::5"), Some("2001:db8:7000:300::/56")));
    cluster.up(SessionOp::Ipv6Decline { session: session.id });
    let sections = cluster.state.write_sections();
    let copy = State::from_sections(sections.clone()).unwrap();
    check(&copy);
    assert_eq!(copy.digest(), cluster.state.digest());
    assert_eq!(copy.ipv6_usage("ppp"), cluster.state.ipv6_usage("ppp"));
    super::snapshots::read_damaged(&sections);
}
