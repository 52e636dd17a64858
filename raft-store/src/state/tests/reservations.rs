//! DHCP reservations.

use super::fixture::*;
use crate::command::{Command, LeaseGrant, Refusal, SessionOp};
use crate::{Section, State};
use model::{DhcpClient, DownReason, Pool, Reservation, ReservationKey};
use std::net::Ipv4Addr;

/// Returns an option 82 with the given circuit ID.
fn line(id: &[u8]) -> Vec<u8> {
    [&[1, u8::try_from(id.len()).unwrap()], id].concat()
}

pub(super) fn reserved(all: &[(&str, ReservationKey)]) -> Pool {
    let one = |(address, client): &(&str, ReservationKey)| {
        let (hostname, description) = (String::new(), "by hand".to_owned());
        (ip(address), Reservation { client: client.clone(), hostname, description })
    };
    Pool { reservations: all.iter().map(one).collect(), ..dhcp_pool() }
}

pub(super) fn by_mac(n: u8) -> ReservationKey {
    ReservationKey::Mac(at(n).mac)
}

/// Returns a lease request with the given circuit ID.
fn from_line(n: u8, id: &[u8]) -> SessionOp {
    let mut op = lease(n, b"", None);
    if let SessionOp::LeaseGrant(LeaseGrant { relay_info, .. }) = &mut op {
        *relay_info = line(id);
    }
    op
}

fn wanted(state: &State, n: u8) -> Option<Ipv4Addr> {
    let client = DhcpClient { attachment: at(n), client_id: b"", relay_info: b"" };
    state.reserved_address(EAST, Some("dhcp"), &client)
}

#[test]
fn only_the_matching_client_gets_a_reserved_address() {
    // how the client is matched, its request, another client's request
    let table = [
        (by_mac(1), lease(1, b"", None), lease(2, b"", Some("10.0.1.7"))),
        (ReservationKey::ClientId(b"pc".to_vec()), lease(1, b"pc", None), lease(1, b"cp", None)),
        (ReservationKey::CircuitId(b"0/7".to_vec()), from_line(1, b"0/7"), from_line(2, b"0/8")),
    ];
    for (client, own, other) in table {
        for address in ["10.0.1.7", "10.0.1.77"] {
            let mut cluster = Cluster::new();
            cluster.done(Command::PutPool(reserved(&[(address, client.clone())])));
            if matches!(other, SessionOp::LeaseGrant(LeaseGrant { address: Some(_), .. })) {
                cluster.op_refused(lease(2, b"", Some(address)));
            } else {
                assert_ne!(cluster.up(other.clone()).address, ip(address), "{client:?}");
            }
            assert_eq!(cluster.up(own.clone()).address, ip(address), "{client:?}");
        }
    }
}

#[test]
fn the_client_gets_only_its_reserved_address_even_in_a_full_pool() {
    let mut cluster = Cluster::new();
    cluster.done(Command::PutPool(reserved(&[("10.0.1.7", by_mac(1))])));
    for n in 2..9 {
        cluster.up(lease(n, b"", None)); // the range has nine addresses, one of them the gateway
    }
    let full = Refusal::PoolExhausted { pool: "dhcp".to_owned() };
    assert_eq!(cluster.op_refused(lease(10, b"", None)), full);
    assert_eq!(cluster.op_refused(lease(1, b"", Some("10.0.1.77"))), Refusal::AddressTaken);
    let own = cluster.up(lease(1, b"", Some("10.0.1.7")));
    cluster.down(own.id);
    assert_eq!(cluster.op_refused(lease(10, b"", None)), full, "the address stays reserved");
}

#[test]
fn an_earlier_holder_keeps_the_address_until_its_next_request() {
    let mut cluster = Cluster::new();
    let (holder, own) = (cluster.up(lease(2, b"", None)), cluster.up(lease(1, b"", None)));
    let address = holder.address.to_string();
    cluster.done(Command::PutPool(reserved(&[(&address, by_mac(1))])));
    assert_eq!(cluster.state.session(holder.id), Some(&holder), "it stays");

    // The reservation's client keeps its dynamic address while the reserved one is held.
    assert_eq!(wanted(&cluster.state, 1), None);
    let renew = |session| SessionOp::LeaseRenew { session, lease_s: 600 };
    cluster.up(renew(own.id));

    assert_eq!(cluster.op_refused(renew(holder.id)), Refusal::AddressTaken);
    assert_eq!(cluster.op_refused(lease(2, b"", Some(&address))), Refusal::AddressTaken);
    let moved = cluster.up(lease(2, b"", None));
    assert_ne!(moved.address, holder.address);

    assert_eq!(wanted(&cluster.state, 1), Some(holder.address));
    assert_eq!(cluster.op_refused(renew(own.id)), Refusal::AddressTaken, "it must move too");
    assert_eq!(cluster.up(lease(1, b"", None)).address, holder.address);
    assert_eq!(cluster.state.sessions().len(), 2);
}

#[test]
fn a_circuit_id_reservation_survives_a_unicast_renewal() {
    let mut cluster = Cluster::new();
    let line = ReservationKey::CircuitId(b"0/7".to_vec());
    cluster.done(Command::PutPool(reserved(&[("10.0.1.7", line)])));
    assert_eq!(wanted(&cluster.state, 1), None, "an unknown client without a lease");
    let session = cluster.up(from_line(1, b"0/7"));
    assert_eq!(wanted(&cluster.state, 1), Some(session.address));
    let plain = DhcpClient { attachment: at(1), client_id: b"", relay_info: b"" };
    assert!(!cluster.state.is_reserved_for_other(session.address, Some(&plain)));
    cluster.up(SessionOp::LeaseRenew { session: session.id, lease_s: 600 });
}

#[test]
fn a_declined_reservation_is_quarantined_and_then_reused() {
    let mut cluster = Cluster::new();
    cluster.done(Command::PutPool(reserved(&[("10.0.1.77", by_mac(1))])));
    cluster.up(lease(1, b"", None));
    let decline = SessionOp::Decline { address: ip("10.0.1.77"), pool: "dhcp".to_owned() };
    cluster.op(decline);
    assert_eq!(wanted(&cluster.state, 1), None);
    let other = cluster.up(lease(1, b"", None));
    assert_ne!(other.address, ip("10.0.1.77"));
    cluster.now_s += 601;
    cluster.done(Command::Expire);
    assert_eq!(wanted(&cluster.state, 1), Some(ip("10.0.1.77")));
}

#[test]
fn an_invalid_reservation_is_refused() {
    let mut cluster = Cluster::new();
    cluster.done(Command::PutSubscriber(subscriber("fixed", Some("10.0.1.8"))));
    let table = [
        (vec![("10.0.1.5", by_mac(1))], "the gateway"),
        (vec![("10.0.2.1", by_mac(1))], "another network"),
        (vec![("10.0.1.255", by_mac(1))], "the broadcast address"),
        (vec![("10.0.1.8", by_mac(1))], "a user's fixed address"),
        (vec![("10.0.1.6", by_mac(1)), ("10.0.1.7", by_mac(1))], "two for one client"),
        (vec![("10.0.1.6", ReservationKey::ClientId(vec![]))], "an empty client id"),
        (
            vec![("10.0.1.6", ReservationKey::Mac(model::MacAddr::BROADCAST))],
            "the broadcast MAC address",
        ),
    ];
    for (all, what) in table {
        let text = cluster.refused(Command::PutPool(reserved(&all))).to_string();
        assert!(!text.is_empty(), "{what}");
    }
    let ppp =
        Pool { reservations: reserved(&[("10.0.0.10", by_mac(1))]).reservations, ..ppp_pool() };
    cluster.refused(Command::PutPool(ppp));

    cluster.done(Command::PutPool(reserved(&[("10.0.1.7", by_mac(1))])));
    cluster.refused(Command::PutSubscriber(subscriber("late", Some("10.0.1.7"))));
}

#[test]
fn a_snapshot_keeps_reservations_and_their_holders() {
    let mut cluster = Cluster::new();
    let holder = cluster.up(lease(2, b"", None));
    let all = [(holder.address.to_string(), by_mac(1)), ("10.0.1.77".to_owned(), by_mac(3))];
    let all: Vec<_> = all.iter().map(|(a, c)| (a.as_str(), c.clone())).collect();
    cluster.done(Command::PutPool(reserved(&all)));
    let sections: Vec<Section> = cluster.state.write_sections();
    let copy = State::from_sections(sections).unwrap();
    check(&copy);
    assert_eq!(copy.digest(), cluster.state.digest());
    assert_eq!((wanted(&copy, 1), wanted(&copy, 3)), (None, Some(ip("10.0.1.77"))));
    cluster.op(SessionOp::Down { session: holder.id, reason: DownReason::UserRequest });
    assert_eq!(wanted(&cluster.state, 1), Some(holder.address));
}
