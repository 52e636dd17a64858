use super::reader::read;
use super::*;
use crate::raft::wire::log_id;
use crate::state::Section;
use std::assert_matches;

fn cluster() -> ClusterId {
    ClusterId("lab".to_owned())
}

fn vault() -> Arc<Vault> {
    Arc::new(Vault::new(&[7; 32]))
}

fn open_dir(dir: PathBuf) -> SnapshotDir {
    SnapshotDir::open(dir, cluster(), vault()).unwrap()
}

fn meta_at(index: u64) -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: Some(log_id(3, index)),
        last_membership: StoredMembership::default(),
    }
}

fn sections(seed: u8) -> Vec<Section> {
    let large = vec![seed; BLOCK_BYTES + 1];
    vec![
        Section { kind: 1, records: vec![] },
        Section { kind: 2, records: (0..5000_u32).map(|n| n.to_le_bytes().repeat(40)).collect() },
        Section { kind: 3, records: vec![vec![], large, vec![seed]] },
    ]
}

/// Returns the records of a file with their section kinds.
fn records(handle: &SnapshotHandle) -> Result<Vec<(u32, Vec<u8>)>, SnapshotError> {
    Ok(read(handle, &cluster(), |sections| flatten(sections))?.1)
}

fn flatten(sections: impl IntoIterator<Item = Section>) -> Vec<(u32, Vec<u8>)> {
    let records = |Section { kind, records }| records.into_iter().map(move |record| (kind, record));
    sections.into_iter().flat_map(records).collect()
}

/// Returns the sections of a state that this build cannot load, although it supports the level.
fn inconsistent() -> Vec<Section> {
    [State::new().write_sections(), State::new().write_sections()].concat()
}

fn names(store: &SnapshotDir) -> Vec<PathBuf> {
    store.select(|_| true).unwrap()
}

#[test]
fn a_snapshot_reads_back_as_it_was_written() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s");
    write(&path, &vault(), &cluster(), &meta_at(10), sections(7)).unwrap();
    let handle = SnapshotHandle::open(&path, &vault()).unwrap();
    assert_eq!(read(&handle, &cluster(), |_| ()).unwrap().0, meta_at(10));
    assert!(records(&handle).unwrap() == flatten(sections(7)));
    let other = ClusterId("other".to_owned());
    assert_matches!(load(&handle, &other), Err(SnapshotError::Cluster { .. }));
}

#[test]
fn a_new_snapshot_that_does_not_load_is_removed_and_replaces_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_dir(dir.path().to_owned());
    for index in [10, 20] {
        store.save(&meta_at(index), &State::new()).unwrap();
    }
    let before = names(&store);
    for (sections, lost_bytes) in [(inconsistent(), 0), (State::new().write_sections(), 1)] {
        let tmp = Unfinished(dir.path().join("new.tmp"));
        write(&tmp.0, &vault(), &cluster(), &meta_at(30), sections).unwrap();
        let file = std::fs::File::options().write(true).open(&tmp.0).unwrap();
        file.set_len(file.metadata().unwrap().len() - lost_bytes).unwrap();
        let error = store.verify_and_adopt(tmp, &meta_at(30)).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
        assert_eq!(names(&store), before);
        assert_eq!(store.current().unwrap().meta, meta_at(20));
    }
}

#[test]
fn a_stored_snapshot_with_an_inconsistent_state_gives_way_to_the_older_one() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_dir(dir.path().to_owned());
    store.save(&meta_at(10), &State::new()).unwrap();
    let meta = meta_at(20);
    write(&store.name(meta.last_log_id), &vault(), &cluster(), &meta, inconsistent()).unwrap();
    assert_eq!(open_dir(dir.path().to_owned()).take_loaded().unwrap().meta, meta_at(10));
}

#[test]
fn a_snapshot_removes_older_partial_transfers_and_never_replaces_a_newer_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_dir(dir.path().to_owned());
    let partials = [20, 21].map(|index| {
        let last = Some(log_id(3, index).into());
        let file = proto::SnapshotProbe { last, length: 9, digest: vec![0; DIGEST_BYTES] };
        let path = store.partial(&file).unwrap();
        std::fs::write(&path, "x").unwrap();
        path
    });
    for index in [20, 10] {
        store.save(&meta_at(index), &State::new()).unwrap();
    }
    assert_eq!(partials.map(|path| path.exists()), [false, true]);
    assert_eq!(store.current().unwrap().meta, meta_at(20));
}

#[test]
fn every_corrupted_byte_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s");
    let small = vec![Section { kind: 2, records: vec![b"one".to_vec(), b"two".to_vec()] }];
    write(&path, &vault(), &cluster(), &meta_at(5), &small).unwrap();
    let good = std::fs::read(&path).unwrap();
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 0x10;
        std::fs::write(&path, &bad).unwrap();
        let read = SnapshotHandle::open(&path, &vault()).and_then(|handle| records(&handle));
        assert!(read.is_err(), "byte {at}");
    }
    for length in 0..good.len() {
        std::fs::write(&path, &good[..length]).unwrap();
        let read = SnapshotHandle::open(&path, &vault()).and_then(|handle| records(&handle));
        assert!(read.is_err(), "cut to {length}");
    }
}

#[test]
fn two_snapshots_are_kept_and_the_older_replaces_a_corrupt_newest() {
    let dir = tempfile::tempdir().unwrap();
    let open = || open_dir(dir.path().to_owned());
    let store = open();
    for index in [10, 20, 30] {
        store.save(&meta_at(index), &State::new()).unwrap();
    }
    let files = store.list(PREFIX).unwrap();
    assert_eq!(files.len(), KEEP);
    assert_eq!(open().current().unwrap().meta, meta_at(30));
    let mut bytes = std::fs::read(&files[1]).unwrap();
    bytes[100] ^= 1;
    std::fs::write(&files[1], bytes).unwrap();
    assert_eq!(open().current().unwrap().meta, meta_at(20));
    assert_eq!(open().current().unwrap().meta, meta_at(20), "the damaged file is set aside");
}

#[test]
fn a_snapshot_that_cannot_be_opened_for_a_while_keeps_its_name() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_dir(dir.path().to_owned());
    let path = store.save(&meta_at(10), &State::new()).unwrap().path;
    // A dangling link fails to open even for root, who ignores permissions.
    let moved = dir.path().join("moved");
    let target = dir.path().join("target");
    std::fs::rename(&path, &moved).unwrap();
    std::os::unix::fs::symlink(&target, &path).unwrap();
    let error = SnapshotDir::open(dir.path().to_owned(), cluster(), vault()).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::NotFound, "{error}");

    std::fs::rename(&moved, &target).unwrap();
    assert_eq!(open_dir(dir.path().to_owned()).current().unwrap().meta, meta_at(10));
}

#[test]
fn an_installed_file_of_another_directory_is_copied() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let sender = open_dir(from.path().to_owned());
    let own_key = Arc::new(Vault::new(&[8; 32]));
    let receiver =
        SnapshotDir::open(to.path().to_owned(), cluster(), Arc::clone(&own_key)).unwrap();
    let handle = sender.save(&meta_at(8), &State::new()).unwrap();
    receiver.install(&handle, &meta_at(8)).unwrap();
    assert!(handle.path.exists());
    let current = receiver.current().unwrap();
    assert_eq!(current.meta, meta_at(8));
    assert_eq!(current.handle.digest, handle.digest);
    assert_eq!(records(&current.handle).unwrap(), flatten(State::new().sections()));
    let again = SnapshotDir::open(to.path().to_owned(), cluster(), own_key).unwrap();
    assert_eq!(again.current().unwrap().meta, meta_at(8), "it is sealed under the new owner's key");
}

#[test]
fn a_snapshot_is_encrypted_and_unusable_with_another_key() {
    let dir = tempfile::tempdir().unwrap();
    let secret = b"correct horse battery staple";
    let sections = vec![Section { kind: 1, records: vec![secret.to_vec()] }];
    let path = open_dir(dir.path().to_owned()).name(meta_at(10).last_log_id);
    write(&path, &vault(), &cluster(), &meta_at(10), &sections).unwrap();
    let bytes = std::fs::read(&path).unwrap();
    assert!(!bytes.windows(secret.len()).any(|window| window == secret));
    let other = Arc::new(Vault::new(&[8; 32]));
    let store = SnapshotDir::open(dir.path().to_owned(), cluster(), other).unwrap();
    assert!(store.current().is_none());
    assert!(!path.exists());
    let kept = SnapshotHandle::open(&store.list_damaged().unwrap()[0], &vault()).unwrap();
    assert_eq!(records(&kept).unwrap(), flatten(sections), "the right key reads it");
}
