//! `State::check_invariants` detects a corrupted state.

use super::fixture::*;
use super::ipv6::ipv6_pool;
use crate::command::{Command, PutStatic};
use crate::{InvariantViolation, State};
use model::{Session, StaticSession};
use std::sync::Arc;

/// Returns a valid state with a lease, a static subscriber and two dual-stack PPPoE sessions behind CGNAT, and
/// those two sessions.
fn sample() -> (State, Arc<Session>, Arc<Session>) {
    let mut cluster = Cluster::new();
    cluster.done(Command::PutPool(ipv6_pool(0)));
    cluster.up(lease(3, b"", None));
    let (address, fixed) =
        (ip("10.0.1.200"), StaticSession { mac: None, line: None, allowed: true });
    cluster.run(Command::PutStatic(PutStatic {
        group: EAST,
        address,
        fixed,
        rate: None,
        seen: None,
    }));
    let (first, second) = (cluster.up(pppoe(1, 1, "ann")), cluster.up(pppoe(2, 2, "bob")));
    (cluster.state, first, second)
}

#[test]
fn a_resource_with_two_holders_is_detected() {
    type Steal = fn(&mut Session, &Session);
    let rows: [(&str, Steal); 4] = [
        ("IPv4 address", |session, other| session.address = other.address),
        ("IPv6 prefix", |session, other| session.ipv6.clone_from(&other.ipv6)),
        ("port block", |session, other| session.nat = other.nat),
        ("PPPoE session id", |session, other| session.kind = other.kind.clone()),
    ];
    for (resource, steal) in rows {
        let (mut state, first, mut second) = sample();
        steal(Arc::make_mut(&mut second), &first);
        let want = InvariantViolation::TwoHolders { resource, first: first.id, second: second.id };
        state.sessions.insert(second.id, second);
        assert_eq!(state.check_invariants(), Err(want));
    }
}

#[test]
fn a_held_resource_that_is_marked_as_free_is_detected() {
    type Release = fn(&mut State, &Session);
    let rows: [(&str, Release); 4] = [
        ("IPv4 address", |state, session| {
            state.pools.get_mut("ppp").unwrap().release(session.address, session.created);
        }),
        ("IPv6 prefix", |state, session| state.release_ipv6(session)),
        ("port block", |state, session| {
            state.nat_space_mut("ppp").unwrap().release(session.nat.unwrap());
        }),
        ("PPPoE session id", |state, session| {
            let sid = session.kind.pppoe_sid().unwrap();
            state.free_sids.get_mut(&EAST).unwrap().insert(sid.into());
        }),
    ];
    for (resource, release) in rows {
        let (mut state, session, _) = sample();
        release(&mut state, &session);
        let want = InvariantViolation::HeldButFree { resource, session: session.id };
        assert_eq!(state.check_invariants(), Err(want));
    }
}

#[test]
fn an_index_that_does_not_match_the_sessions_is_detected() {
    type Corrupt = fn(&mut State);
    let rows: [(&str, Corrupt); 15] = [
        ("by_address", |state| state.by_address.clear()),
        ("by_address", |state| state.sessions.clear()),
        ("by_ipv6", |state| state.by_ipv6.clear()),
        ("by_nat", |state| state.by_nat.clear()),
        ("by_link", |state| state.by_link.clear()),
        ("statics", |state| state.statics.clear()),
        ("by_group", |state| state.by_group.clear()),
        ("by_end", |state| state.by_end.clear()),
        ("by_user", |state| state.by_user.clear()),
        ("by_account", |state| state.by_account.clear()),
        ("by_client", |state| state.by_client.clear()),
        ("by_attachment", |state| state.by_attachment.clear()),
        ("by_nas_port", |state| state.by_nas_port.extend([(7_u32, model::SessionId(1))])),
        ("session_counts", |state| state.session_counts.clear()),
        ("pools", |state| state.pools.get_mut("ppp").unwrap().sessions += 1),
    ];
    for (index, corrupt) in rows {
        let (mut state, ..) = sample();
        corrupt(&mut state);
        assert_eq!(state.check_invariants(), Err(InvariantViolation::Index(index)));
    }
}
