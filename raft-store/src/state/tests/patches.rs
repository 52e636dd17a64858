//! Document patches and incremental pool edits.

use super::documents::put;
use super::fixture::*;
use super::reservations::by_mac;
use crate::State;
use crate::command::{Command, DocKey, DocumentBase, DocumentOp, Expect, Part, Refusal, Reply};
use model::{Collection, Pool, Reservation, Revision};
use proptest::prelude::*;
use std::assert_matches;
use std::collections::BTreeMap;

/// Returns a patch that keeps a document's first byte and appends one.
pub(super) fn self_patch(
    collection: Collection,
    key: &str,
    revision: Revision,
    expect: Expect,
) -> DocumentOp {
    let base = DocumentBase { collection, key: key.to_owned(), revision };
    let parts = vec![Part::Keep { from: 0, len: 1 }, Part::Insert(b"x".to_vec())];
    DocumentOp::Patch { collection, key: DocKey::Named(key.to_owned()), base, parts, expect }
}

fn run(cluster: &mut Cluster, ops: Vec<DocumentOp>) -> Reply {
    cluster.run(Command::Documents(ops.into()))
}

/// Returns a patch that writes `to` from the document `from` at `revision`.
fn patch(from: &str, revision: u64, to: DocKey, parts: Vec<Part>) -> DocumentOp {
    let (collection, revision) = (Collection::Config, Revision(revision));
    let base = DocumentBase { collection, key: from.to_owned(), revision };
    DocumentOp::Patch { collection, key: to, base, parts, expect: Expect::Any }
}

fn named(key: &str) -> DocKey {
    DocKey::Named(key.to_owned())
}

#[test]
fn a_patch_applies_only_to_its_base_revision() {
    let mut cluster = Cluster::new();
    run(&mut cluster, vec![put(Collection::Config, "running", b"one,two,three", Expect::Any)]);
    let at = cluster.index;
    let parts = || Part::between(b"one,two,three", b"one,2,three");
    let value_of = |cluster: &Cluster, key: &str| {
        let document = cluster.state.document(Collection::Config, key);
        document.map(|document| String::from_utf8(document.value.to_vec()).unwrap())
    };
    // The second operation sees the first one's write, so its base is out of date.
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
    assert_eq!(value_of(&cluster, "candidate"), None, "all or nothing");
    let reply = run(&mut cluster, both.into_iter().rev().collect());
    assert_eq!(reply, Reply::Documents { keys: vec!["candidate".into(), "running".into()] });
    for key in ["candidate", "running"] {
        assert_eq!(value_of(&cluster, key).as_deref(), Some("one,2,three"), "{key}");
    }
    let late = vec![patch("running", at, named("late"), parts())];
    assert_matches!(run(&mut cluster, late), Reply::Refused(Refusal::DocumentConflict { .. }));
    let unknown = vec![patch("nothing", at, DocKey::FromRevision, vec![])];
    assert_matches!(run(&mut cluster, unknown), Reply::Refused(Refusal::DocumentConflict { .. }));
}

#[test]
fn a_patch_cannot_exceed_the_size_limits() {
    let mut cluster = Cluster::new();
    run(&mut cluster, vec![put(Collection::Config, "running", &[b'a'; 1 << 20], Expect::Any)]);
    let at = cluster.index;
    let whole = Part::Keep { from: 0, len: 1 << 20 };
    let times = |n: usize| patch("running", at, DocKey::FromRevision, vec![whole.clone(); n]);
    let outside = Part::Keep { from: 1 << 20, len: 1 };
    for (what, ops) in [
        ("one is too long", vec![times(5)]),
        ("all together are", vec![times(4), times(4), times(1)]),
        ("outside the base", vec![patch("running", at, named("x"), vec![outside])]),
    ] {
        let reply = run(&mut cluster, ops);
        assert_matches!(reply, Reply::Refused(Refusal::Invalid(_)), "{what}: {reply:?}");
    }
    assert_matches!(run(&mut cluster, vec![times(4), times(4)]), Reply::Documents { .. });
}

/// Reservations to add (last address byte to client), addresses to remove, and whether the lease time changes.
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
    fn editing_a_pool_equals_replacing_it(edits in prop::collection::vec(edit(), 1..30)) {
        let mut cluster = Cluster::new();
        let other = pool("zz", model::GroupService::Dhcp, "10.0.1.20-10.0.1.22", "10.0.1.5");
        cluster.done(Command::PutPool(other));
        cluster.done(Command::PutSubscriber(subscriber("ann", Some("10.0.1.3"))));
        for n in 0..3 {
            cluster.up(lease(n, b"", None));
        }
        for (new, removed, other_lease) in edits {
            let old = cluster.state.pool("dhcp").unwrap().clone();
            let removed: Vec<_> = removed.iter().map(|n| ip(&format!("10.0.1.{n}"))).collect();
            let lease_s = old.lease_s + u32::from(other_lease);
            let edit = Pool { reservations: reservations(&new), lease_s, ..old.clone() };
            let mut whole = Pool { lease_s, ..old };
            removed.iter().for_each(|address| drop(whole.reservations.remove(address)));
            whole.reservations.extend(edit.reservations.clone());
            let mut reference = cluster.clone();
            let want = reference.run(Command::PutPool(whole));
            let got = cluster.run(Command::EditPool { pool: Box::new(edit), removed });
            prop_assert_eq!(got == Reply::Done, want == Reply::Done, "{:?} {:?}", got, want);
            prop_assert_eq!(cluster.state.pool("dhcp"), reference.state.pool("dhcp"));
            check(&cluster.state);
            let restored = State::from_sections(cluster.state.sections());
            prop_assert_eq!(restored.map(|state| state.digest()), Ok(cluster.state.digest()));
        }
    }
}
