//! Subscriber matching rules.

use super::fixture::*;
use crate::command::{Command, LEVEL_HOSTS_AND_LINES, LeaseGrant, PppUp, SessionLimits, SessionOp};
use model::{AgentIds, Authorisation, RadiusIdentity, Reservation, ReservationKey};

/// Returns an option 82 with the given circuit ID.
fn line(name: &str) -> Vec<u8> {
    [&[1, u8::try_from(name.len()).unwrap()], name.as_bytes()].concat()
}

fn lease_on(n: u8, client_id: &[u8], circuit_id: &str) -> SessionOp {
    let mut op = lease(n, client_id, None);
    if let SessionOp::LeaseGrant(LeaseGrant { relay_info, .. }) = &mut op {
        *relay_info = line(circuit_id);
    }
    op
}

/// Returns a PPPoE session request from host `n` for `user`, with accounting user name `name`.
fn connect(n: u8, sid: u16, user: &str, circuit_id: &str, name: &str) -> SessionOp {
    let mut op = pppoe(n, sid, user);
    if let SessionOp::PppUp(PppUp { agent, limits, authorisation, .. }) = &mut op {
        *agent = AgentIds::new(circuit_id.as_bytes(), b"");
        *limits = SessionLimits { per_host: 1, per_line: 0, per_user: 1, deny: false };
        let username = name.to_owned();
        *authorisation = Some(Box::new(Authorisation {
            identity: RadiusIdentity { username, ..Default::default() },
            ..Authorisation::default()
        }));
    }
    op
}

#[test]
fn a_dhcp_client_is_identified_by_mac_address_and_line() {
    // second client's MAC and identifier; number of leases at the level and below it
    let rows: [(u8, &[u8], usize, usize); 4] = [
        (2, b"id", 2, 1),  // cloned machines
        (1, b"id2", 1, 1), // another operating system on the same machine
        (1, b"", 1, 1),
        (2, b"id2", 2, 2),
    ];
    for (mac, client_id, at_level, below_level) in rows {
        for (level, left) in
            [(LEVEL_HOSTS_AND_LINES, at_level), (LEVEL_HOSTS_AND_LINES - 1, below_level)]
        {
            let mut cluster = Cluster::at_level(level);
            let first = cluster.up(lease(1, b"id", None));
            let second = cluster.up(lease(mac, client_id, None));
            let row = (mac, client_id, level);
            assert_eq!(cluster.state.sessions().len(), left, "{row:?}");
            assert_eq!(first.address == second.address, left == 1, "{row:?}");
            if left == 2 {
                assert_eq!(cluster.up(lease(1, b"id", None)).id, first.id, "{row:?}");
                assert_eq!(cluster.up(lease(mac, client_id, None)).id, second.id, "{row:?}");
            }
        }
    }
}

#[test]
fn a_circuit_id_reservation_moves_to_the_newest_device() {
    let client = ReservationKey::CircuitId(b"olt1 a".to_vec());
    let reserved = Reservation { client, hostname: String::new(), description: String::new() };
    for (level, moves) in [(LEVEL_HOSTS_AND_LINES, true), (LEVEL_HOSTS_AND_LINES - 1, false)] {
        let mut cluster = Cluster::at_level(level);
        let mut pool = dhcp_pool();
        pool.reservations.insert(ip("10.0.1.4"), reserved.clone());
        cluster.done(Command::PutPool(pool));
        let old = cluster.up(lease_on(1, b"", "olt1 a"));
        assert_eq!(old.address, ip("10.0.1.4"));
        assert_ne!(cluster.up(lease_on(2, b"", "olt1 b")).address, old.address, "another line");
        let new = cluster.up(lease_on(3, b"", "olt1 a"));
        assert_eq!(new.address == old.address, moves, "{level}");
        assert_eq!(cluster.state.session(old.id).is_none(), moves, "{level}");
    }
}

#[test]
fn pppoe_sessions_are_matched_by_account_and_circuit_id() {
    // first and second login (MAC, user, circuit ID, accounting name); whether the first is replaced
    type Login<'a> = (u8, &'a str, &'a str, &'a str);
    let rows: [(&str, Login<'_>, Login<'_>, bool); 6] = [
        ("reconnects", (1, "ann", "a", "ann"), (1, "ann", "a", "ann"), true),
        ("lines behind one MAC", (1, "ann", "a", "ann"), (1, "bob", "b", "bob"), false),
        ("another user on the line", (1, "ann", "a", "ann"), (1, "bob", "a", "bob"), true),
        ("no circuit ID", (1, "ann", "a", "ann"), (1, "bob", "", "bob"), true),
        ("another router", (1, "ann", "a", "ann"), (2, "ann", "a", "ann"), true),
        ("different case", (1, "ann", "a", "ann"), (2, "ANN", "b", "ann"), true),
    ];
    for (what, first, second, is_replaced) in rows {
        let mut cluster = Cluster::new();
        let mut up = |sid, (mac, user, line, name): Login<'_>| {
            cluster.up(connect(mac, sid, user, line, name)).id
        };
        let (first, second) = (up(1, first), up(2, second));
        assert_eq!(cluster.state.session(first).is_none(), is_replaced, "{what}");
        assert!(cluster.state.session(second).is_some(), "{what}");
    }
}

#[test]
fn a_fixed_address_moves_to_the_users_newest_session() {
    for level in [LEVEL_HOSTS_AND_LINES, LEVEL_HOSTS_AND_LINES - 1] {
        let mut cluster = Cluster::at_level(level);
        cluster.done(Command::PutSubscriber(subscriber("ann", Some("10.0.0.12"))));
        let old = cluster.up(pppoe(1, 1, "ann"));
        let by_server = cluster.up(pppoe_at(3, 3, "bob", "10.0.0.13"));
        let stolen = cluster.op_refused(pppoe_at(4, 4, "eve", "10.0.0.13"));
        assert_eq!(stolen.label(), "address_taken", "held by another user");
        if level < LEVEL_HOSTS_AND_LINES {
            assert_eq!(cluster.op_refused(pppoe(2, 2, "ann")).label(), "address_taken");
            continue;
        }
        assert_eq!(cluster.up(pppoe(2, 2, "ann")).address, old.address);
        assert_eq!(cluster.up(pppoe_at(5, 5, "bob", "10.0.0.13")).address, by_server.address);
        assert_eq!(cluster.state.sessions().len(), 2);
    }
}
