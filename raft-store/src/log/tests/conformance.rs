use super::super::{cluster, vault, waiter};
use super::Engine;
use crate::log::mark::MarkFile;
use crate::log::*;
use crate::metrics::Counters;
use crate::vault::Vault;
use model::NodeId;
use std::assert_matches;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::time::Instant;

fn engine_at(dir: &Path) -> Result<SealedEngine, LogError> {
    SealedEngine::open(Engine::open(&dir.join("log"))?, vault())
}

fn open_at(dir: &Path) -> Result<Opened, LogError> {
    let engine = engine_at(dir)?;
    open(Arc::new(engine), dir, &cluster(), NodeId(1))
}

fn record(term: u64, index: u64) -> Record {
    let payload = Bytes::from(format!("entry {index} of term {term} {}", "x".repeat(300)));
    Record { position: Position { term, index }, kind: RecordKind::Normal, payload }
}

/// Runs `script` against a writer, then waits until everything is durable and the log is closed.
async fn with_writer(dir: &Path, script: impl AsyncFnOnce(&WriterHandle)) {
    let opened = open_at(dir).unwrap();
    let (writer, handle) =
        Writer::start(opened, Arc::new(Counters::default()), Box::new(|e| panic!("{e}"))).unwrap();
    script(&handle).await;
    drop(handle);
    writer.join().await;
}

async fn append(handle: &WriterHandle, term: u64, range: std::ops::Range<u64>) {
    for index in range {
        let (done, rx) = waiter();
        let op = Op::Append { records: vec![record(term, index)], queued: Instant::now(), done };
        handle.send(op).await.unwrap();
        if index % 7 == 0 {
            rx.await.unwrap().unwrap();
        }
    }
    let (done, rx) = waiter();
    handle.send(Op::Append { records: vec![], queued: Instant::now(), done }).await.unwrap();
    rx.await.unwrap().unwrap();
}

async fn vote(handle: &WriterHandle, term: u64) {
    let (done, rx) = waiter();
    let vote = StoredVote { term, node: 1, committed: true };
    handle.send(Op::Vote { vote, done }).await.unwrap();
    rx.await.unwrap().unwrap();
}

fn indexes(opened: &Opened) -> Vec<u64> {
    let mut out = vec![];
    opened
        .engine
        .range(0, u64::MAX, &mut |key, bytes| {
            assert_eq!(frame::decode(key, bytes).unwrap().position.index, key);
            out.push(key);
            ControlFlow::Continue(())
        })
        .unwrap();
    out
}

#[tokio::test]
async fn a_reopened_log_has_every_acknowledged_write() {
    let dir = tempfile::tempdir().unwrap();
    with_writer(dir.path(), async |w| {
        vote(w, 3).await;
        append(w, 3, 0..50).await;
        w.send(Op::Committed(Some(Position { term: 3, index: 40 }))).await.unwrap();
        let (done, rx) = waiter();
        w.send(Op::Truncate { after: Some(Position { term: 3, index: 44 }), done }).await.unwrap();
        rx.await.unwrap().unwrap();
        append(w, 4, 45..48).await;
        let (done, rx) = waiter();
        w.send(Op::Purge { upto: Position { term: 3, index: 9 }, done }).await.unwrap();
        rx.await.unwrap().unwrap();
        assert_eq!(w.written_end(), 48);
    })
    .await;
    let opened = open_at(dir.path()).unwrap();
    assert_eq!(opened.vote, Some(StoredVote { term: 3, node: 1, committed: true }));
    assert_eq!(opened.committed, Some(Position { term: 3, index: 40 }));
    assert_eq!(opened.purged, Some(Position { term: 3, index: 9 }));
    assert_eq!(opened.last, Some(Position { term: 4, index: 47 }));
    assert_eq!(indexes(&opened), (10..48).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_large_purge_proceeds_during_appends() {
    let dir = tempfile::tempdir().unwrap();
    let opened = open_at(dir.path()).unwrap();
    let engine = Arc::clone(&opened.engine);
    let (writer, handle) =
        Writer::start(opened, Arc::new(Counters::default()), Box::new(|e| panic!("{e}"))).unwrap();
    append(&handle, 1, 0..3000).await;
    let (done, rx) = waiter();
    handle.send(Op::Purge { upto: Position { term: 1, index: 2499 }, done }).await.unwrap();
    rx.await.unwrap().unwrap();
    append(&handle, 1, 3000..3010).await;
    let first = || {
        let mut first = None;
        let mut note = |key, _: &[u8]| {
            first = Some(key);
            ControlFlow::Break(())
        };
        engine.range(0, u64::MAX, &mut note).unwrap();
        first
    };
    while first() != Some(2500) {
        tokio::task::yield_now().await;
    }
    drop((handle, engine));
    writer.join().await;
    assert_eq!(indexes(&open_at(dir.path()).unwrap()), (2500..3010).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_purge_past_the_end_empties_the_log_and_appends_continue_after_it() {
    let dir = tempfile::tempdir().unwrap();
    with_writer(dir.path(), async |w| {
        append(w, 1, 0..5).await;
        let (done, rx) = waiter();
        w.send(Op::Purge { upto: Position { term: 2, index: 99 }, done }).await.unwrap();
        rx.await.unwrap().unwrap();
        append(w, 2, 100..103).await;
    })
    .await;
    let opened = open_at(dir.path()).unwrap();
    assert_eq!(indexes(&opened), [100, 101, 102]);
}

#[tokio::test]
async fn a_store_of_another_node_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    with_writer(dir.path(), async |w| vote(w, 1).await).await;
    let engine = engine_at(dir.path()).unwrap();
    let refused = open(Arc::new(engine), dir.path(), &cluster(), NodeId(2));
    assert_matches!(refused.err(), Some(LogError::Owner { .. }));
}

/// Modifies an engine directly, bypassing the writer, then closes it.
fn tamper(engine: impl LogEngine, change: impl FnOnce(&dyn LogEngine)) {
    change(&engine);
    engine.flush().unwrap();
    drop(engine);
}

/// Creates a closed log with 20 entries and a vote.
async fn sample() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    with_writer(dir.path(), async |w| {
        vote(w, 2).await;
        append(w, 2, 0..20).await;
    })
    .await;
    dir
}

#[tokio::test]
async fn corruption_missed_by_the_engine_is_detected() {
    type Damage = fn(&dyn LogEngine);
    let rows: [(&str, Damage); 7] = [
        ("a flipped bit", |e| {
            let mut bytes = frame::encode(&record(2, 10));
            bytes[40] ^= 1;
            e.append_batch(&[(10, bytes)]).unwrap();
        }),
        ("an entry under another's key", |e| {
            e.append_batch(&[(10, frame::encode(&record(2, 11)))]).unwrap();
        }),
        ("a lower term", |e| e.append_batch(&[(10, frame::encode(&record(1, 10)))]).unwrap()),
        ("a lost tail", |e| e.truncate(18).unwrap()),
        ("a lost head", |e| e.purge(3).unwrap()),
        ("an old vote", |e| {
            let vote = StoredVote { term: 1, node: 3, committed: false };
            e.meta_put(verify::KEY_VOTE, &verify::encode_vote(vote)).unwrap();
        }),
        ("a damaged vote", |e| e.meta_put(verify::KEY_VOTE, b"nonsense").unwrap()),
    ];
    for (name, damage) in rows {
        let dir = sample().await;
        tamper(engine_at(dir.path()).unwrap(), damage);
        let found = open_at(dir.path()).map(drop);
        assert_matches!(found, Err(LogError::Corrupt(_)), "{name}: {found:?}");
    }
}

#[tokio::test]
async fn corrupt_ciphertext_is_detected() {
    type Damage = fn(&dyn LogEngine);
    fn entry(e: &dyn LogEngine, index: u64) -> Vec<u8> {
        let mut found = vec![];
        e.range(index, index + 1, &mut |_, bytes| {
            found = bytes.to_vec();
            ControlFlow::Continue(())
        })
        .unwrap();
        found
    }
    let rows: [(&str, Damage); 5] = [
        ("a flipped bit", |e| {
            let mut bytes = entry(e, 10);
            bytes[60] ^= 1;
            e.append_batch(&[(10, bytes)]).unwrap();
        }),
        ("an entry under another's key", |e| {
            e.append_batch(&[(10, entry(e, 11))]).unwrap();
        }),
        ("an unencrypted entry", |e| {
            e.append_batch(&[(10, frame::encode(&record(2, 10)))]).unwrap();
        }),
        ("a value under another's name", |e| {
            let vote = e.meta_get(verify::KEY_VOTE).unwrap().unwrap();
            e.meta_put(verify::KEY_PURGED, &vote).unwrap();
        }),
        ("a damaged format", |e| e.meta_put("format", b"nonsense").unwrap()),
    ];
    for (name, damage) in rows {
        let dir = sample().await;
        tamper(Engine::open(&dir.path().join("log")).unwrap(), damage);
        let found = open_at(dir.path()).map(drop);
        assert_matches!(found, Err(LogError::Corrupt(_)), "{name}: {found:?}");
    }
}

#[tokio::test]
async fn a_wrong_key_or_format_is_distinguished_from_corruption() {
    let dir = sample().await;
    let sled = || Engine::open(&dir.path().join("log")).unwrap();
    let other = SealedEngine::open(sled(), Arc::new(Vault::new(&[8; 32])));
    assert_matches!(other.err(), Some(LogError::WrongKey));
    assert!(open_at(dir.path()).is_ok(), "the failed attempt changed nothing");
    let newer = frame::encode_value(&[&[9][..], &vault().check_value()].concat());
    tamper(sled(), |e| e.meta_put("format", &newer).unwrap());
    assert_matches!(open_at(dir.path()).err(), Some(LogError::Format(9)));

    let old = tempfile::tempdir().unwrap();
    let engine = Engine::open(&old.path().join("log")).unwrap();
    drop(open(Arc::new(engine), old.path(), &cluster(), NodeId(1)).unwrap());
    assert_matches!(open_at(old.path()).err(), Some(LogError::Unencrypted));
}

#[tokio::test]
async fn no_plaintext_is_stored_on_disk() {
    let dir = sample().await;
    let mut files = vec![dir.path().to_owned()];
    let mut bytes = 0;
    while let Some(path) = files.pop() {
        if path.is_dir() {
            files.extend(std::fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        let content = std::fs::read(&path).unwrap();
        bytes += content.len();
        for secret in [&b"of term"[..], b"xxxxxxxx", b"of cluster"] {
            let shows = content.windows(secret.len()).any(|window| window == secret);
            assert!(!shows, "{} in {}", String::from_utf8_lossy(secret), path.display());
        }
    }
    assert!(bytes > 20 * 300, "entries use disk space: {bytes}");
}

#[tokio::test]
async fn a_wiped_engine_is_not_mistaken_for_a_new_node() {
    let dir = tempfile::tempdir().unwrap();
    with_writer(dir.path(), async |w| vote(w, 2).await).await;
    std::fs::remove_dir_all(dir.path().join("log")).unwrap();
    assert_matches!(open_at(dir.path()).err(), Some(LogError::Corrupt(_)));
}

fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_dir(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// Checks that a crash image either contains every acknowledged entry or fails to open.
fn check_image(name: &str, dir: &Path, acknowledged: u64) {
    match open_at(dir) {
        Ok(opened) => {
            let last = opened.last.map_or(0, |p| p.index);
            assert!(last >= acknowledged, "{name}: {last} of {acknowledged} acknowledged entries");
            assert_eq!(indexes(&opened), (0..=last).collect::<Vec<_>>(), "{name}");
            assert!(opened.vote.is_some(), "{name}");
        }
        Err(LogError::Corrupt(_) | LogError::Io(_)) => {}
        Err(
            e @ (LogError::Owner { .. }
            | LogError::WrongKey
            | LogError::Unencrypted
            | LogError::Format(_)),
        ) => panic!("{name}: {e}"),
    }
}

#[tokio::test]
async fn a_copy_taken_under_load_has_every_acknowledged_entry() {
    let dir = tempfile::tempdir().unwrap();
    let images = tempfile::tempdir().unwrap();
    let mut taken = vec![];
    with_writer(dir.path(), async |w| {
        vote(w, 1).await;
        for round in 0..6 {
            append(w, 1, round * 40..(round + 1) * 40).await;
            // Take the copy while another write is in flight.
            let (done, rx) = waiter();
            let records = ((round + 1) * 40..(round + 1) * 40 + 1).map(|i| record(1, i)).collect();
            w.send(Op::Append { records, queued: Instant::now(), done }).await.unwrap();
            let image = images.path().join(round.to_string());
            copy_dir(dir.path(), &image);
            taken.push((image, (round + 1) * 40 - 1));
            rx.await.unwrap().unwrap();
        }
    })
    .await;
    let mut opened = 0;
    for (image, acknowledged) in taken {
        opened += u64::from(open_at(&image).is_ok());
        check_image(&image.display().to_string(), &image, acknowledged);
    }
    assert!(opened > 0, "no image could be opened at all");
}

#[tokio::test]
async fn a_truncated_file_is_fully_recovered_or_refused() {
    let dir = tempfile::tempdir().unwrap();
    with_writer(dir.path(), async |w| {
        vote(w, 1).await;
        append(w, 1, 0..200).await;
    })
    .await;
    let largest = |dir: &Path| -> PathBuf {
        let files = std::fs::read_dir(dir.join("log")).unwrap().map(|entry| entry.unwrap().path());
        files.max_by_key(|path| std::fs::metadata(path).unwrap().len()).unwrap()
    };
    let whole = std::fs::metadata(largest(dir.path())).unwrap().len();
    let mut refused = 0;
    for step in 1..10 {
        let image = tempfile::tempdir().unwrap();
        copy_dir(dir.path(), image.path());
        let file = std::fs::OpenOptions::new().write(true).open(largest(image.path())).unwrap();
        file.set_len(whole * step / 10).unwrap();
        drop(file);
        refused += u64::from(open_at(image.path()).is_err());
        check_image(&format!("cut to {step} tenths"), image.path(), 199);
    }
    assert!(refused > 0, "truncation was never detected");
}

/// An engine with an injected flush function.
struct FaultyEngine {
    inner: Engine,
    flush: Box<dyn Fn() -> io::Result<()> + Send + Sync>,
}

impl LogEngine for FaultyEngine {
    fn append_batch(&self, frames: &[(u64, Vec<u8>)]) -> io::Result<()> {
        self.inner.append_batch(frames)
    }
    fn range(
        &self,
        from: u64,
        to: u64,
        each: &mut dyn FnMut(u64, &[u8]) -> ControlFlow<()>,
    ) -> io::Result<()> {
        self.inner.range(from, to, each)
    }
    fn truncate(&self, from: u64) -> io::Result<()> {
        self.inner.truncate(from)
    }
    fn purge(&self, upto: u64) -> io::Result<()> {
        self.inner.purge(upto)
    }
    fn meta_get(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        self.inner.meta_get(key)
    }
    fn meta_put(&self, key: &str, value: &[u8]) -> io::Result<()> {
        self.inner.meta_put(key, value)
    }
    fn flush(&self) -> io::Result<()> {
        (self.flush)()
    }
    fn size_bytes(&self) -> io::Result<u64> {
        self.inner.size_bytes()
    }
}

fn open_with_flush(
    dir: &Path,
    flush: impl Fn() -> io::Result<()> + Send + Sync + 'static,
) -> Opened {
    let mut opened = open_at(dir).unwrap();
    let inner = Engine::open(&dir.join("other")).unwrap();
    opened.engine = Arc::new(FaultyEngine { inner, flush: Box::new(flush) });
    opened
}

#[tokio::test]
async fn after_a_failed_flush_nothing_is_acknowledged_any_more() {
    type Flush = fn() -> io::Result<()>;
    let rows: [(Flush, &str); 2] = [
        (|| Err(io::Error::other("no space left")), "no space left"),
        (|| panic!("injected engine panic"), "the storage engine panicked"),
    ];
    for (flush, want) in rows {
        let dir = tempfile::tempdir().unwrap();
        let opened = open_with_flush(dir.path(), flush);
        let (tx, failed) = oneshot::channel();
        let failing = Box::new(move |text| tx.send(text).unwrap());
        let (writer, handle) =
            Writer::start(opened, Arc::new(Counters::default()), failing).unwrap();
        for index in 0..3 {
            let (done, rx) = waiter();
            let op = Op::Append { records: vec![record(1, index)], queued: Instant::now(), done };
            handle.send(op).await.unwrap();
            assert!(rx.await.unwrap().is_err(), "{want}: entry {index} was acknowledged");
        }
        let reason = failed.await.unwrap();
        assert!(reason.contains(want) && reason.contains("recovers by itself"), "{reason}");
        drop(handle);
        writer.join().await;
        assert_eq!(open_at(dir.path()).unwrap().last, None, "{want}");
    }
}

#[test]
fn a_new_log_opens_after_a_power_failure_between_its_first_write_and_the_mark() {
    let dir = tempfile::tempdir().unwrap();
    let opened = open_at(dir.path()).unwrap();
    opened.engine.append_batch(&[(0, frame::encode(&record(1, 0)))]).unwrap();
    opened.engine.flush().unwrap();
    drop(opened);
    assert_eq!(open_at(dir.path()).unwrap().last, Some(Position { term: 1, index: 0 }));
}

#[tokio::test]
async fn a_truncation_does_not_mark_unflushed_entries_of_its_batch() {
    let dir = tempfile::tempdir().unwrap();
    let (release, gate) = std::sync::mpsc::channel::<()>();
    let gate = std::sync::Mutex::new(gate);
    // The first flush blocks until everything is queued; the second simulates a power failure.
    let opened = open_with_flush(dir.path(), move || {
        gate.lock().unwrap().recv().map_err(|_| io::Error::other("the power is cut"))
    });
    let (writer, handle) =
        Writer::start(opened, Arc::new(Counters::default()), Box::new(|_| ())).unwrap();
    #[expect(clippy::async_yields_async, reason = "the test waits later")]
    let appended = async |records| {
        let (done, rx) = waiter();
        handle.send(Op::Append { records, queued: Instant::now(), done }).await.unwrap();
        rx
    };
    let first = appended(vec![record(1, 0)]).await;
    while handle.written_end() < 1 {
        tokio::task::yield_now().await;
    }
    let second = appended((1..9).map(|i| record(2, i)).collect()).await;
    let (done, third) = waiter();
    let after = Some(Position { term: 2, index: 5 });
    handle.send(Op::Truncate { after, done }).await.unwrap();
    release.send(()).unwrap();
    first.await.unwrap().unwrap();
    drop(release);
    assert!(second.await.unwrap().is_err() && third.await.unwrap().is_err());
    drop(handle);
    writer.join().await;
    let (_, mark) = MarkFile::open(&dir.path().join(MARK_FILE)).unwrap();
    assert_eq!(mark.unwrap().last, Some(Position { term: 1, index: 0 }));
}

#[tokio::test]
async fn a_hung_flush_is_visible_and_probes_detect_recovery() {
    let dir = tempfile::tempdir().unwrap();
    let (release, gate) = std::sync::mpsc::channel::<()>();
    let gate = std::sync::Mutex::new(gate);
    // The first flush blocks until released; later ones return at once.
    let opened = open_with_flush(dir.path(), move || {
        let _ = gate.lock().unwrap().recv();
        Ok(())
    });
    let counters = Arc::new(Counters::default());
    let (writer, handle) =
        Writer::start(opened, Arc::clone(&counters), Box::new(|e| panic!("{e}"))).unwrap();
    let (done, rx) = waiter();
    let op = Op::Append { records: vec![record(1, 0)], queued: Instant::now(), done };
    handle.send(op).await.unwrap();
    let wanted = std::time::Duration::from_millis(30);
    while counters.disk.read(Instant::now()).unfinished.is_none_or(|age| age < wanted) {
        tokio::task::yield_now().await;
    }
    assert_eq!(counters.disk.read(Instant::now()).recent, None);
    drop(release);
    rx.await.unwrap().unwrap();
    while counters.disk.read(Instant::now()).recent.is_none_or(|took| took >= wanted) {
        writer.probe();
        tokio::task::yield_now().await;
    }
    assert_eq!(handle.written_end(), 1, "a probe does not append an entry");
    drop(handle);
    writer.join().await;
}
