use super::fixture::*;
use crate::command::{Command, LEVEL_BLOCK_REUSE, LEVEL_RENUMBERING, LEVEL_SUPPORTED};
use model::{GroupService, Pool};
use std::assert_matches;
use std::cell::Cell;
use std::net::Ipv4Addr;

#[test]
fn a_released_address_is_the_last_to_be_handed_out_again() {
    let mut cluster = Cluster::new();
    let first = cluster.up(pppoe(1, 1, "u"));
    cluster.down(first.id);
    let mut order = Vec::new();
    for _ in 0..6 {
        let session = cluster.up(pppoe(1, 1, "u"));
        order.push(session.address.octets()[3]);
        cluster.down(session.id);
    }
    assert_eq!(order, [11, 12, 13, 10, 11, 12]);
}

#[test]
fn the_gateway_is_never_handed_out() {
    let mut cluster = Cluster::new();
    let got: Vec<_> =
        (1..=8).map(|n| cluster.up(lease(n, b"", None)).address.octets()[3]).collect();
    assert_eq!(got, [1, 2, 3, 4, 6, 7, 8, 9]);
    assert_eq!(cluster.state.free_address("dhcp", None, &|_| false), None);
}

#[test]
fn an_offer_prefers_the_requested_address() {
    let mut cluster = Cluster::new();
    cluster.up(lease(1, b"", None));
    let offer = |wanted: Option<&str>, skip: &[&str]| {
        let skip: Vec<Ipv4Addr> = skip.iter().map(|text| ip(text)).collect();
        cluster.state.free_address("dhcp", wanted.map(ip), &|address| skip.contains(&address))
    };
    assert_eq!(offer(None, &[]), Some(ip("10.0.1.2")));
    assert_eq!(offer(None, &["10.0.1.2", "10.0.1.3"]), Some(ip("10.0.1.4")));
    assert_eq!(offer(Some("10.0.1.8"), &[]), Some(ip("10.0.1.8")));
    assert_eq!(offer(Some("10.0.1.8"), &["10.0.1.8"]), Some(ip("10.0.1.2")));
    for taken in ["10.0.1.1", "10.0.1.5", "10.0.9.9"] {
        assert_eq!(offer(Some(taken), &[]), Some(ip("10.0.1.2")), "{taken}");
    }
    assert_eq!(cluster.state.free_address("none", None, &|_| false), None);
}

#[test]
fn a_nearly_full_pool_is_not_searched() {
    let mut cluster = Cluster::empty();
    let mut first = bootstrap();
    let wide = pool("wide", GroupService::Dhcp, "10.1.0.2-10.1.255.254", "10.1.0.1");
    first.pools = vec![Pool { prefix_len: 16, ..wide }];
    let holes = [40_000_u32, 65_000];
    for n in (0..65_533_u32).filter(|n| !holes.contains(n)) {
        let address = Ipv4Addr::from(u32::from(ip("10.1.0.2")) + n);
        first.subscribers.push(subscriber(&format!("u{n}"), Some(&address.to_string())));
    }
    // Bypass `run`, whose checks would take minutes on a pool of this size.
    let at = model::UnixMs(0);
    let command = Command::Bootstrap(Box::new(first));
    let entry = crate::Entry { at, client: None, trace: None, command };
    cluster.state.apply(model::Revision(1), &entry);
    assert_eq!(cluster.state.check_invariants(), Ok(()));
    assert_eq!(cluster.state.pool_usage("wide").unwrap().free, 2);
    let calls = Cell::new(0);
    let found = cluster.state.free_address("wide", None, &|_| {
        calls.set(calls.get() + 1);
        calls.get() < 2
    });
    assert_eq!((found, calls.get()), (Some(ip("10.1.253.234")), 2));
}

#[test]
fn session_ids_wrap_around_and_skip_used_ones() {
    let mut cluster = Cluster::new();
    for (n, sid) in [(1, 1), (2, 2), (3, 4), (4, 0xfffe)] {
        cluster.up(pppoe(n, sid, "u"));
    }
    let next =
        |after, skipped: &[u16]| cluster.state.next_sid(EAST, after, &|sid| skipped.contains(&sid));
    let table: &[(u16, &[u16], u16)] = &[
        (0, &[], 3),
        (2, &[], 3),
        (3, &[], 5),
        (2, &[3, 5, 6], 7),
        (0xfffc, &[], 0xfffd),
        (0xfffd, &[], 3), // wraps around, since 0xfffe is taken
        (0xffff, &[], 3),
        (0xfffd, &[3], 5),
    ];
    for &(after, skipped, want) in table {
        assert_eq!(next(after, skipped), Some(want), "after {after}, skipping {skipped:?}");
    }
    assert_eq!(cluster.state.next_sid(EAST, 9, &|_| true), None);
    assert_eq!(cluster.state.next_sid(model::GroupId(9), 9, &|_| false), None);
    assert!(cluster.state.sid_free(EAST, 3) && !cluster.state.sid_free(EAST, 4));
    assert!(!cluster.state.sid_free(EAST, 0) && !cluster.state.sid_free(EAST, 0xffff));
}

#[test]
fn a_public_address_and_port_resolve_to_their_session() {
    let mut cluster = Cluster::at_level(1);
    let sessions: Vec<_> = (1..=4).map(|n| cluster.up(pppoe(n, n.into(), "u"))).collect();
    let table = [
        ("198.51.100.1", 16_383, None),
        ("198.51.100.1", 16_384, Some(0)),
        ("198.51.100.1", 40_000, Some(1)),
        ("198.51.100.1", 65_535, Some(2)),
        ("198.51.100.2", 1, None),
        ("198.51.100.2", 32_767, Some(3)),
        ("198.51.100.2", 32_768, None),
    ];
    for (public, port, want) in table {
        let holder = cluster.state.session_by_nat(ip(public), port);
        assert_eq!(holder, want.map(|n: usize| &sessions[n]), "{public}:{port}");
    }
    cluster.down(sessions[1].id);
    assert_eq!(cluster.state.session_by_nat(ip("198.51.100.1"), 40_000), None);
    let next = cluster.up(pppoe(9, 9, "u")).nat.unwrap();
    assert_eq!(next.first_port, 32_768, "the lowest free block");
}

/// RFC 6888 REQ-8.
#[test]
fn a_released_port_block_rests_while_others_are_free() {
    let mut cluster = Cluster::new();
    cluster.state.level = LEVEL_BLOCK_REUSE;
    let mut reconnect = |after_s| {
        cluster.now_s += after_s;
        let session = cluster.up(pppoe(1, 1, "u"));
        cluster.down(session.id);
        cluster.state = crate::state::State::from_sections(cluster.state.write_sections()).unwrap();
        session.nat.unwrap()
    };
    let mut blocks: Vec<_> = (0..12).map(|_| reconnect(1)).collect();
    let again = blocks.split_off(6);
    assert_eq!(again, blocks, "with all six in recent use, the oldest comes first");
    blocks.sort_unstable();
    blocks.dedup();
    assert_eq!(blocks.len(), 6);
}

#[test]
fn extra_blocks_are_on_the_same_address_and_on_record_from_their_own_start() {
    let mut cluster = Cluster::new();
    let with_extra = |extra_blocks| {
        let mut pool = ppp_pool();
        pool.nat.as_mut().unwrap().extra_blocks = extra_blocks;
        Command::PutPool(pool)
    };
    cluster.state.level = LEVEL_SUPPORTED;
    let session = cluster.up(pppoe(1, 1, "u"));
    let (add, public) = (Command::AddPortBlock(session.id), session.nat.unwrap().public);
    let exhausted = crate::Refusal::NatExhausted { pool: "ppp".to_owned() };
    // The address has three blocks, so the last limit is not reached.
    for (limit, is_granted) in [(0, false), (1, true), (1, false), (3, true), (3, false)] {
        cluster.now_s += 10;
        cluster.done(with_extra(limit));
        if is_granted {
            cluster.done(add.clone());
        } else {
            assert_eq!(cluster.refused(add.clone()), exhausted, "limit {limit}");
        }
        cluster.state = crate::state::State::from_sections(cluster.state.write_sections()).unwrap();
    }
    cluster.done(with_extra(0));
    let blocks: Vec<_> = cluster.state.session(session.id).unwrap().port_blocks().collect();
    assert_eq!((blocks.len(), cluster.state.nat_usage("ppp").unwrap().used), (3, 3));
    for (block, _) in &blocks {
        assert_eq!(cluster.state.session_by_nat(public, block.last_port).unwrap().id, session.id);
    }
    cluster.down(session.id);
    assert_eq!(cluster.state.nat_usage("ppp").unwrap().used, 0);
    for (block, since) in blocks {
        let holders = |ms| {
            cluster
                .state
                .nat_history(public, Some(block.first_port), Some(model::UnixMs(ms)))
                .count()
        };
        assert_eq!([holders(since.0 - 1), holders(since.0)], [0, 1], "{block:?}");
    }
}

#[test]
fn sessions_follow_their_pool_to_other_public_addresses() {
    let mut cluster = Cluster::new();
    let on = |public: &str| {
        let mut pool = ppp_pool();
        pool.nat.as_mut().unwrap().public = public.parse().unwrap();
        Command::PutPool(pool)
    };
    let sessions = [1, 2, 3, 4].map(|n| cluster.up(pppoe(n, n.into(), &format!("u{n}"))));
    cluster.state.level = LEVEL_RENUMBERING - 1;
    assert_matches!(cluster.refused(on("203.0.113.1-203.0.113.2")), crate::Refusal::InUse(_));
    cluster.state.level += 1;
    // One address has three blocks.
    assert_matches!(
        cluster.refused(on("203.0.113.1-203.0.113.1")),
        crate::Refusal::NatExhausted { .. }
    );
    cluster.now_s += 10;
    cluster.done(on("203.0.113.1-203.0.113.2"));
    let changed =
        cluster.changes.iter().filter(|change| matches!(change, crate::Change::SessionChanged(_)));
    assert_eq!((changed.count(), cluster.state.nat_usage("ppp").unwrap().used), (4, 4));
    let moved_at = cluster.state.time();
    cluster.state = crate::state::State::from_sections(cluster.state.write_sections()).unwrap();
    for old in sessions {
        let new = cluster.state.session(old.id).unwrap().nat.unwrap();
        assert_eq!(cluster.state.session_by_nat(new.public, new.last_port).unwrap().id, old.id);
        cluster.now_s += 1;
        cluster.down(old.id);
        let holders = |block: model::NatBlock| {
            let at = |ms| {
                cluster
                    .state
                    .nat_history(block.public, Some(block.first_port), Some(model::UnixMs(ms)))
                    .count()
            };
            [at(moved_at.0 - 1), at(moved_at.0)]
        };
        assert_eq!([holders(old.nat.unwrap()), holders(new)], [[1, 0], [0, 1]]);
    }
}

#[test]
fn pools_that_share_public_addresses_are_enlarged_together() {
    let mut cluster = Cluster::new();
    cluster.state.level = LEVEL_RENUMBERING;
    let on = |name: &str, public: &str, state: &crate::State| {
        let mut pool = state.pool(name).unwrap().clone();
        pool.nat.as_mut().unwrap().public = public.parse().unwrap();
        Command::PutPool(pool)
    };
    cluster.done(on("ppp", "203.0.113.2-203.0.113.3", &cluster.state));
    let (range, gateway) = ("100.99.0.2-100.99.0.9".parse().unwrap(), [100, 99, 0, 1].into());
    let first = cluster.state.pool("ppp").unwrap().clone();
    cluster.done(Command::PutPool(model::Pool { name: "sharing".into(), range, gateway, ..first }));
    let sessions = [1, 2, 3, 4].map(|n| cluster.up(pppoe(n, n.into(), &format!("u{n}"))));
    let smaller = on("sharing", "203.0.113.2-203.0.113.2", &cluster.state);
    assert_matches!(cluster.refused(smaller), crate::Refusal::InUse(_));
    cluster.done(on("sharing", "203.0.113.1-203.0.113.4", &cluster.state));
    for state in [
        cluster.state.clone(),
        crate::State::from_sections(cluster.state.write_sections()).unwrap(),
    ] {
        let usage = ["ppp", "sharing"]
            .map(|name| state.nat_usage(name).map(|usage| (usage.used, usage.blocks)));
        assert_eq!(usage, [Some((4, 12)); 2]);
        assert!(sessions.iter().all(|old| state.session(old.id).unwrap().nat == old.nat));
    }
}
