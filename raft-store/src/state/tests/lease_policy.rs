//! Scope and lifetime of DHCP subscriber policies.

use super::fixture::*;
use super::reservations::{by_mac, reserved};
use crate::change::Change;
use crate::command::{Command, LeaseEdit, Refusal, SessionOp};
use crate::{Section, SnapshotError, State};
use model::{DownReason, Rate};
use std::assert_matches;
use std::net::Ipv4Addr;

fn allow(address: Ipv4Addr, allowed: bool) -> Command {
    Command::EditLease { address, edit: LeaseEdit::Allow(allowed) }
}

/// Returns whether the session on `address` is allowed.
#[track_caller]
fn is_allowed_on(cluster: &Cluster, address: Ipv4Addr) -> bool {
    cluster.state.session_by_address(address).expect("the address is leased").kind.is_allowed()
}

#[test]
fn a_blocked_client_stays_blocked_across_leases_until_allowed() {
    let mut cluster = Cluster::new();
    let (first, other) = (cluster.up(lease(1, b"", None)), cluster.up(lease(2, b"", None)));
    cluster.done(allow(first.address, false));
    assert_matches!(cluster.changes[..], [Change::SessionChanged(_)], "the change is published");
    cluster.done(allow(first.address, false));
    assert_eq!(cluster.changes, [], "a retry changes nothing");
    assert!(!is_allowed_on(&cluster, first.address) && is_allowed_on(&cluster, other.address));

    cluster.up(SessionOp::LeaseRenew { session: first.id, lease_s: 600 });
    cluster.up(lease(1, b"", None));
    assert!(!is_allowed_on(&cluster, first.address), "after a renewal and a new request");
    let session = cluster.up(lease(1, b"another system", None)).id;
    assert!(!is_allowed_on(&cluster, first.address), "with another client identifier");
    cluster.done(Command::Disconnect { session, reason: DownReason::AdminReset });
    let again = cluster.up(lease(1, b"", Some("10.0.1.9")));
    assert!(!is_allowed_on(&cluster, again.address), "on another address");

    cluster.done(allow(first.address, true));
    assert!(is_allowed_on(&cluster, again.address), "immediately, by the given address");
    assert_eq!(cluster.state.lease_policies().count(), 0);
}

#[test]
fn the_next_holder_of_a_blocked_clients_address_is_not_blocked() {
    let mut cluster = Cluster::new();
    let gone = cluster.up(lease(1, b"", None));
    cluster.done(allow(gone.address, false));
    cluster.down(gone.id);
    cluster.done(allow(gone.address, false));
    let next = cluster.up(lease(2, b"", Some(&gone.address.to_string())));
    assert!(is_allowed_on(&cluster, next.address));
    let back = cluster.up(lease(1, b"", None));
    assert!(!is_allowed_on(&cluster, back.address));
    cluster.done(allow(back.address, true));
    assert!(is_allowed_on(&cluster, back.address), "by its current address");
    assert_eq!(cluster.state.lease_policies().count(), 0);
}

#[test]
fn a_policy_on_a_reserved_address_applies_to_any_holder() {
    let mut cluster = Cluster::new();
    let address = ip("10.0.1.7");
    let rate = Rate { down_bps: 7, up_bps: 7 };
    cluster.done(Command::PutPool(reserved(&[("10.0.1.7", by_mac(1))])));
    cluster.done(allow(address, false));
    cluster.done(Command::EditLease { address, edit: LeaseEdit::Rate(rate) });
    let first = cluster.up(lease(1, b"", None));
    assert_eq!(
        (first.address, first.effective.rate, is_allowed_on(&cluster, address)),
        (address, rate, false)
    );
    cluster.op(SessionOp::Decline { address, pool: "dhcp".to_owned() });
    assert_eq!(cluster.up(lease(1, b"", None)).address, address, "declining it does not help");

    // The subscriber replaces its router.
    cluster.done(Command::PutPool(reserved(&[("10.0.1.7", by_mac(3))])));
    let former = cluster.up(lease(1, b"", None));
    assert!(former.kind.is_allowed() && former.effective.rate != rate);
    assert_eq!(cluster.up(lease(3, b"", None)).effective.rate, rate);
    assert!(!is_allowed_on(&cluster, address));
    cluster.done(allow(address, true));
    assert!(is_allowed_on(&cluster, address));
    let faster = Rate { down_bps: 9, up_bps: 9 };
    cluster.done(Command::EditLease { address, edit: LeaseEdit::Rate(faster) });
    assert_eq!(cluster.state.session_by_address(address).unwrap().effective.rate, faster);
}

#[test]
fn a_rate_on_a_dynamic_address_ends_with_the_lease() {
    let mut cluster = Cluster::new();
    let session = cluster.up(lease(1, b"", None));
    let (address, rate) = (session.address, Rate { down_bps: 7, up_bps: 7 });
    cluster.done(Command::EditLease { address, edit: LeaseEdit::Rate(rate) });
    cluster.up(SessionOp::LeaseRenew { session: session.id, lease_s: 600 });
    assert_eq!(cluster.state.session(session.id).unwrap().effective.rate, rate);
    cluster.down(session.id);
    assert_eq!(cluster.up(lease(1, b"", None)).effective.rate, dhcp_pool().rate);
    assert_eq!(cluster.state.lease_policies().count(), 0);
}

#[test]
fn only_dhcp_addresses_accept_a_policy() {
    let mut cluster = Cluster::new();
    let leased = cluster.up(lease(1, b"", None)).address;
    let ppp = cluster.up(pppoe(2, 2, "u")).address;
    for address in [ppp, ip("10.0.1.9"), ip("192.0.2.1")] {
        for edit in
            [LeaseEdit::Allow(true), LeaseEdit::Allow(false), LeaseEdit::Rate(Rate::default())]
        {
            let refused = cluster.refused(Command::EditLease { address, edit });
            assert_eq!(refused, Refusal::UnknownSession);
        }
    }
    cluster.done(allow(leased, true));
    assert_eq!(cluster.changes, []);
}

#[test]
fn policy_snapshot_records_are_frozen_and_restored() {
    let mut cluster = Cluster::new();
    cluster.done(Command::PutPool(reserved(&[("10.0.1.7", by_mac(1))])));
    let leased = cluster.up(lease(2, b"", None));
    cluster.done(allow(leased.address, false));
    let rate = LeaseEdit::Rate(Rate { down_bps: 7, up_bps: 8 });
    cluster.done(Command::EditLease { address: ip("10.0.1.7"), edit: rate });
    let mut sections = cluster.state.write_sections();
    sections.reverse();
    let back = State::from_sections(sections.clone()).unwrap();
    check(&back);
    assert_eq!(back.digest(), cluster.state.digest());
    assert_eq!(back.lease_policies().count(), 2);

    let section = sections.iter().find(|section| section.kind == 130).unwrap();
    let bytes: Vec<String> = section.records.iter().map(hex::encode).collect();
    assert_eq!(bytes, ["0d0701000a220408071008", "0d0101000a108280808080401801"]);
    sections.push(Section { kind: 130, records: vec![section.records[0].clone()] });
    let error = State::from_sections(sections).unwrap_err();
    assert_matches!(error, SnapshotError::Contradiction(_));
}
