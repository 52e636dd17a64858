//! Pending commits and resource limits.

use super::*;

/// Returns the MAC address of the `n`th client.
fn nth(n: usize) -> MacAddr {
    let [a, f, c, d] = u32::try_from(n).unwrap().to_be_bytes();
    MacAddr([2, 1, a, f, c, d])
}

/// Returns a fixture whose pool has millions of addresses.
fn wide() -> Fixture {
    let mut f = Fixture::new();
    f.cfg.prefix_len = 8;
    f.cfg.range = "10.100.0.0-10.200.255.255".parse().unwrap();
    f.table = LeaseTable::new(&f.cfg);
    f
}

#[test]
fn retransmitted_request_commits_once_and_the_newest_is_answered() {
    let mut f = Fixture::new();
    let commit = f.receive(&select(1, ip(101)), BROADCAST);
    let again = Message { xid: 0x7777, ..select(1, ip(101)) };
    assert_eq!(text(&f.receive(&select(1, ip(101)), BROADCAST)), "drop commit_pending");
    assert_eq!(text(&f.receive(&again, BROADCAST)), "drop commit_pending");
    let elsewhere = Message { xid: 0x8888, ..select(1, ip(102)) };
    assert_eq!(text(&f.receive(&elsewhere, BROADCAST)), "drop commit_pending");
    assert_eq!(f.server.commits_pending(), 1);
    let Action::Commit { token, request } = commit else { unreachable!() };
    let outcome = f.table.apply(&request, f.now);
    let got = f.server.on_committed(token, outcome, f.now, &f.cfg);
    assert_eq!(reply(&got[0]).1.xid, 0x7777);
    assert!(f.server.on_committed(token, outcome, f.now, &f.cfg).is_empty(), "twice");
}

#[test]
fn request_replayed_after_its_ack_gets_the_same_ack() {
    let mut f = Fixture::new();
    let first = f.exchange(&select(1, ip(101)), BROADCAST);
    let second = f.exchange(&select(1, ip(101)), BROADCAST);
    assert_eq!(first, second);
    assert_eq!(f.table.by_address(ip(101)).unwrap().session, SessionId(1));
}

#[test]
fn the_outcome_of_a_commit_decides_the_answer() {
    let granted = |last| Outcome::Granted { session: SessionId(9), address: ip(last) };
    let nak = "Nak 0.0.0.0 to 255.255.255.255";
    let rows: &[(Outcome, &[&str])] = &[
        (granted(101), &["Ack 10.70.0.101 to 10.70.0.101"]),
        (granted(102), &[nak]),
        (Outcome::Refused, &[nak]),
        (Outcome::Unknown, &[]),
        (Outcome::Done, &[]),
    ];
    for (outcome, want) in rows {
        let mut f = Fixture::new();
        let token = token(&f.receive(&select(1, ip(101)), BROADCAST));
        let got = f.server.on_committed(token, *outcome, f.now, &f.cfg);
        assert_eq!(texts(&got), *want, "{outcome:?}");
        assert_eq!(f.server.commits_pending(), 0, "{outcome:?}");
    }
}

#[test]
fn release_commits_once_and_cancels_a_pending_renewal() {
    let mut f = Fixture::new();
    f.lease(1, ip(101));
    let renewal = token(&f.receive(&renew(1, ip(101)), GATEWAY));
    let end = f.receive(&release(1, ip(101)), GATEWAY);
    assert_eq!(text(&end), "release 1");
    assert_eq!(text(&f.receive(&release(1, ip(101)), GATEWAY)), "drop commit_pending");
    assert_eq!(text(&f.receive(&renew(1, ip(101)), GATEWAY)), "drop commit_pending");
    assert!(f.server.on_committed(renewal, Outcome::Renewed, f.now, &f.cfg).is_empty());
    assert!(f.server.on_committed(token(&end), Outcome::Done, f.now, &f.cfg).is_empty());
    assert_eq!(f.server.commits_pending(), 0);
}

#[test]
fn pending_commit_times_out_so_the_client_can_retry() {
    let mut f = Fixture::new();
    let lost = token(&f.receive(&select(1, ip(101)), BROADCAST));
    assert_eq!(f.server.deadline(), Some(f.now + COMMIT_WAIT_MAX));
    f.advance(COMMIT_WAIT_MAX - Duration::from_millis(1));
    f.server.step(f.now);
    assert_eq!(f.server.commits_pending(), 1, "woken early");
    f.advance(Duration::from_millis(1));
    f.server.step(f.now);
    assert_eq!((f.server.commits_pending(), f.server.deadline()), (0, None));
    let again = token(&f.receive(&select(1, ip(101)), BROADCAST));
    assert_ne!(lost, again);
    let late = Outcome::Granted { session: SessionId(1), address: ip(101) };
    assert!(f.server.on_committed(lost, late, f.now, &f.cfg).is_empty());
    assert_eq!(f.server.commits_pending(), 1);
}

#[test]
fn clear_drops_all_state_and_ignores_late_outcomes() {
    let mut f = Fixture::new();
    f.receive(&discover(2), BROADCAST);
    let old = token(&f.receive(&select(1, ip(101)), BROADCAST));
    f.server.clear();
    assert_eq!((f.server.offers_outstanding(), f.server.commits_pending()), (0, 0));
    assert_eq!(f.server.deadline(), None);
    let outcome = Outcome::Granted { session: SessionId(1), address: ip(101) };
    assert!(f.server.on_committed(old, outcome, f.now, &f.cfg).is_empty());
    assert_ne!(
        token(&f.receive(&select(1, ip(101)), BROADCAST)),
        old,
        "tokens are never used twice"
    );
}

#[test]
fn a_flood_of_discovers_holds_a_bounded_number_of_offers_and_commits_nothing() {
    let mut f = wide();
    let address = reply(&f.receive(&discover(1), BROADCAST)).1.yiaddr;
    for n in 0..3 * MAX_OFFERS {
        let m = Message { chaddr: nth(n), ..discover(1) };
        assert!(text(&f.receive(&m, BROADCAST)).starts_with("Offer"), "client {n}");
        assert!(f.server.offers_outstanding() <= MAX_OFFERS);
        f.advance(Duration::from_micros(10));
    }
    assert_eq!((f.server.offers_outstanding(), f.server.commits_pending()), (MAX_OFFERS, 0));
    // The first client's offer was evicted, but the address is still free.
    assert_eq!(
        text(&f.receive(&select(1, address), BROADCAST)),
        format!("grant {address} to {}", mac(1))
    );
    f.advance(OFFER_HOLD);
    f.server.step(f.now);
    assert_eq!(f.server.offers_outstanding(), 0);
}

#[test]
fn requests_beyond_the_limit_are_dropped_but_releases_are_not() {
    let mut f = wide();
    let held = Ipv4Addr::new(10, 199, 0, 1);
    f.lease(1, held);
    let mut last = String::new();
    for n in 0..=MAX_PENDING {
        let address = f.cfg.range.nth(u64::try_from(n).unwrap()).unwrap();
        last = text(&f.receive(&Message { chaddr: nth(n), ..select(1, address) }, BROADCAST));
    }
    assert_eq!(last, "drop busy");
    assert_eq!(f.server.commits_pending(), MAX_PENDING);
    assert_eq!(text(&f.receive(&release(1, held), GATEWAY)), "release 1");
    assert!(f.server.commits_pending() <= MAX_PENDING + RELEASE_RESERVE);
}
