//! Routed subscribers behind DHCP relay agents.

use super::fixture::*;
use crate::State;
use crate::command::{Command, LeaseGrant, OpReply, Refusal, SessionOp};
use model::{Attachment, Pool, Relay, SessionKind, Vlans};
use std::assert_matches;

/// Returns the DHCP pool with these routers as relay agents, each bound to its MAC address.
pub(super) fn routed(routers: &[u8]) -> Pool {
    let relay = |n: &u8| {
        let Attachment { mac, .. } = at(*n);
        (ip(&format!("10.0.1.{}", 200 + n)), Relay { line: at(*n).line(), mac: Some(mac) })
    };
    Pool { relays: routers.iter().map(relay).collect(), ..dhcp_pool() }
}

/// Marks a lease request as relayed by router `n`.
pub(super) fn through(mut op: SessionOp, n: u8) -> SessionOp {
    if let SessionOp::LeaseGrant(LeaseGrant { router, .. }) = &mut op {
        *router = Some(at(n).mac);
    }
    op
}

fn cluster(routers: &[u8]) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.done(Command::PutPool(routed(routers)));
    cluster
}

#[test]
fn routed_clients_have_their_own_lease_and_the_routers_mac() {
    let mut cluster = cluster(&[40]);
    let one = cluster.up(through(lease(1, b"", None), 40));
    let two = cluster.up(through(lease(2, b"", None), 40));
    assert_ne!(one.address, two.address);
    for (n, session) in [(1, &one), (2, &two)] {
        assert_eq!((session.attachment, session.station()), (at(n), at(40)));
    }
    let back = State::from_sections(cluster.state.write_sections()).unwrap();
    assert_eq!(back.session(one.id), Some(&one), "a standby and a new member know it");

    let again = cluster.up(through(lease(1, b"", None), 41));
    assert_eq!((again.id, again.address), (one.id, one.address), "the lease continues");
    assert_eq!(again.station(), at(41));
    let renew = SessionOp::LeaseRenew { session: one.id, lease_s: 600 };
    assert_eq!(cluster.up(renew).station(), at(41));
}

#[test]
fn a_routed_subscriber_moves_only_between_its_pools_routers() {
    let mut cluster = cluster(&[40, 41]);
    let session = cluster.up(through(lease(1, b"", None), 40));
    let direct = cluster.up(lease(2, b"", None));
    let seen = |address, attachment| SessionOp::StaticSeen { address, attachment };
    let other_line = Attachment { vlans: Vlans { outer: 7, inner: 0 }, ..at(41) };
    for attachment in [at(42), at(1), other_line] {
        assert_eq!(cluster.op_refused(seen(session.address, attachment)), Refusal::BoundElsewhere);
    }
    assert_eq!(cluster.op_refused(seen(direct.address, at(41))), Refusal::UnknownStatic);
    let moved = cluster.up(seen(session.address, at(41)));
    assert_eq!((moved.id, moved.attachment, moved.station()), (session.id, at(1), at(41)));
    let SessionKind::Dhcp(lease) = &moved.kind else { panic!("{moved:?}") };
    let SessionKind::Dhcp(before) = &session.kind else { panic!("{session:?}") };
    assert_eq!(lease.expires_at, before.expires_at);
}

#[test]
fn a_routed_pool_needs_dhcp_without_link_prefixes() {
    let mut cluster = Cluster::new();
    let relays = routed(&[40]).relays;
    let ipv6 = super::ipv6::ipv6_pool(0).ipv6;
    let multicast_mac = model::MacAddr([1, 0, 0, 0, 0, 9]);
    let mut multicast_relays = relays.clone();
    multicast_relays.values_mut().for_each(|relay| relay.mac = Some(multicast_mac));
    for bad in [
        Pool { relays: relays.clone(), ..ppp_pool() },
        Pool { relays: multicast_relays, ..dhcp_pool() },
    ] {
        assert_matches!(cluster.refused(Command::PutPool(bad)), Refusal::Invalid(_));
    }
    cluster.done(Command::PutPool(routed(&[40])));
    assert_matches!(cluster.op(through(lease(1, b"", None), 40)), OpReply::Session(_));

    let with_links = Command::PutPool(Pool { ipv6: ipv6.clone(), ..routed(&[40]) });
    let ipv6 = ipv6.map(|ipv6| Box::new(model::PoolIpv6 { links: None, ..*ipv6 }));
    let without = Command::PutPool(Pool { ipv6, ..routed(&[40]) });
    assert_matches!(cluster.refused(with_links), Refusal::Invalid(_));
    cluster.done(without);
}
