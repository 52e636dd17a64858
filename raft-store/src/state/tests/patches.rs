//! Documents that are made of others, and pools that change in a few reservations.

use super::documents::put;
use super::fixture::*;
use super::reservations::by_mac;
use crate::command::{Command, DocKey, DocumentBase, DocumentOp, Expect, Part, Refusal, Reply};
use crate::{LEVEL_PARTS, State};
use model::{Collection, Pool, Reservation, Revision};
use proptest::prelude::*;
use std::collections::BTreeMap;

/// A document that repeats itself.
pub(super) fn twice(
    collection: Collection,
    key: &str,
    revision: Revision,
    expect: Expect,
) -> DocumentOp {
    let base = DocumentBase { collection, key: key.to_owned(), revision };
    let parts = vec![Part::Keep { from: 0, octets: 1 }, Part::Insert(b"x".to_vec())];
    DocumentOp::Patch { collection, key: DocKey::Named(key.to_owned()), base, parts, expect }
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.done(Command::RaiseLevel { level: LEVEL_PARTS });
    cluster
}

fn run(cluster: &mut Cluster, ops: Vec<DocumentOp>) -> Reply {
    cluster.run(Command::Documents(ops.into()))
}

/// `to` made of `from`, as it was at a revision.
fn patch(from: &str, revision: u64, to: DocKey, parts: Vec<Part>) -> DocumentOp {
    let (collection, revision) = (Collection::Config, Revision(revision));
    let base = DocumentBase { collection, key: from.to_owned(), revision };
    DocumentOp::Patch { collection, key: to, base, parts, expect: Expect::Any }
}

fn named(key: &str) -> DocKey {
    DocKey::Named(key.to_owned())
}

#[test]
fn a_document_is_made_of_another_as_it_was_read() {
    let mut cluster = cluster();
    run(&mut cluster, vec![put(Collection::Config, "running", b"one,two,three", Expect::Any)]);
    let at = cluster.index;
    let parts = || Part::between(b"one,two,three", b"one,2,three");
    let there = |cluster: &Cluster, key: &str| {
        let document = cluster.state.document(Collection::Config, key);
        document.map(|document| String::from_utf8(document.value.to_vec()).unwrap())
    };
    // Each operation sees what those before it did: the second finds another document than was read.
    let both = vec![
        patch("running", at, named("running"), parts()),
        patch("running", at, named("candidate"), parts()),
    ];
    let conflict = Refusal::DocumentConflict {
        collection: Collection::Config,
        key: "running".to_owned(),
        revision: Some(Revision(at + 1)),
    };
    assert_eq!(run(&mut cluster, both.clone()), Reply::Refused(conflict));
    assert_eq!(there(&cluster, "candidate"), None, "all or nothing");
    let reply = run(&mut cluster, both.into_iter().rev().collect());
    assert_eq!(reply, Reply::Documents { keys: vec!["candidate".into(), "running".into()] });
    for key in ["candidate", "running"] {
        assert_eq!(there(&cluster, key).as_deref(), Some("one,2,three"), "{key}");
    }
    let late = vec![patch("running", at, named("late"), parts())];
    assert!(matches!(run(&mut cluster, late), Reply::Refused(Refusal::DocumentConflict { .. })));
    let unknown = vec![patch("nothing", at, DocKey::FromRevision, vec![])];
    assert!(matches!(run(&mut cluster, unknown), Reply::Refused(Refusal::DocumentConflict { .. })));
}

#[test]
fn short_parts_make_no_document_beyond_the_bounds() {
    let mut cluster = cluster();
    run(&mut cluster, vec![put(Collection::Config, "running", &[b'a'; 1 << 20], Expect::Any)]);
    let at = cluster.index;
    let whole = Part::Keep { from: 0, octets: 1 << 20 };
    let times = |n: usize| patch("running", at, DocKey::FromRevision, vec![whole.clone(); n]);
    let outside = Part::Keep { from: 1 << 20, octets: 1 };
    for (what, ops) in [
        ("one is too long", vec![times(5)]),
        ("all together are", vec![times(4), times(4), times(1)]),
        ("outside the base", vec![patch("running", at, named("x"), vec![outside])]),
    ] {
        let reply = run(&mut cluster, ops);
        assert!(matches!(reply, Reply::Refused(Refusal::Invalid(_))), "{what}: {reply:?}");
    }
    assert!(matches!(run(&mut cluster, vec![times(4), times(4)]), Reply::Documents { .. }));
}

#[test]
fn parts_are_refused_below_their_level() {
    let mut cluster = Cluster::new();
    cluster.done(Command::RaiseLevel { level: LEVEL_PARTS - 1 });
    let edit = Command::EditPool { pool: Box::new(dhcp_pool()), gone: vec![] };
    assert_eq!(cluster.refused(edit), Refusal::LevelTooLow);
    let op = patch("running", 1, DocKey::FromRevision, vec![]);
    assert_eq!(cluster.refused(Command::Documents(vec![op].into())), Refusal::LevelTooLow);
}

/// Reservations by the last octet of their address, each for one of few clients.
type Edit = (BTreeMap<u8, u8>, Vec<u8>, bool);

fn edit() -> impl Strategy<Value = Edit> {
    let new = prop::collection::btree_map(0..24_u8, 0..6_u8, 0..3);
    (new, prop::collection::vec(0..24_u8, 0..3), prop::bool::weighted(0.2))
}

fn reservations(all: &BTreeMap<u8, u8>) -> imbl::OrdMap<std::net::Ipv4Addr, Reservation> {
    let one = |(address, client): (&u8, &u8)| {
        let (hostname, description) = (String::new(), String::new());
        let reservation = Reservation { client: by_mac(*client), hostname, description };
        (ip(&format!("10.0.1.{address}")), reservation)
    };
    all.iter().map(one).collect()
}

proptest! {
    #[test]
    fn a_pool_that_is_edited_is_as_if_it_had_been_put_whole(edits in prop::collection::vec(edit(), 1..30)) {
        let mut cluster = cluster();
        let other = pool("zz", model::GroupService::Dhcp, "10.0.1.20-10.0.1.22", "10.0.1.5");
        cluster.done(Command::PutPool(other));
        cluster.done(Command::PutSubscriber(subscriber("ann", Some("10.0.1.3"))));
        for n in 0..3 {
            cluster.up(lease(n, b"", None));
        }
        for (new, gone, other_lease) in edits {
            let old = cluster.state.pool("dhcp").unwrap().clone();
            let gone: Vec<_> = gone.iter().map(|n| ip(&format!("10.0.1.{n}"))).collect();
            let lease_s = old.lease_s + u32::from(other_lease);
            let edit = Pool { reservations: reservations(&new), lease_s, ..old.clone() };
            let mut whole = Pool { lease_s, ..old };
            gone.iter().for_each(|address| drop(whole.reservations.remove(address)));
            whole.reservations.extend(edit.reservations.clone());
            let mut by_hand = cluster.clone();
            let want = by_hand.run(Command::PutPool(whole));
            let got = cluster.run(Command::EditPool { pool: Box::new(edit), gone });
            prop_assert_eq!(got == Reply::Done, want == Reply::Done, "{:?} {:?}", got, want);
            prop_assert_eq!(cluster.state.pool("dhcp"), by_hand.state.pool("dhcp"));
            check(&cluster.state);
            let restored = State::from_sections(cluster.state.sections());
            prop_assert_eq!(restored.map(|state| state.digest()), Ok(cluster.state.digest()));
        }
    }
}
