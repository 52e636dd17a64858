//! Benchmark of the log engines on the disk under `TMPDIR`, using the writer thread and encryption as a node does.
//!
//! By default it runs briefly as a test that nothing is lost. To measure, run this on an idle machine:
//! `FIGURES=all TMPDIR=/var/tmp cargo test --release -p raft-store --lib -- --nocapture figures_of_the_engines`

use super::tests::{cluster, vault};
use super::*;
use crate::metrics::Counters;
use model::NodeId;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

const CALLERS: [usize; 3] = [1, 16, 64];
const PAYLOADS_BYTES: [usize; 2] = [200, 20_000];
const ENTRIES_PER_FLUSH: u64 = 1000;
/// Entries purged per step, as in the writer.
const REMOVALS_AT_ONCE: u64 = 256;

/// Returns the duration of each write run, and the (entries, purged entries) of each log to open.
fn size() -> (Duration, &'static [(u64, u64)]) {
    match std::env::var("FIGURES") {
        Ok(_) => (Duration::from_secs(3), &[(100_000, 20_000), (1_000_000, 20_000)]),
        Err(_) => (Duration::from_millis(20), &[(2_000, 1_000)]),
    }
}

type OpenEngine = dyn Fn(&Path) -> Result<SealedEngine, LogError>;

fn record(index: u64, bytes: usize) -> Record {
    let payload = Bytes::from(vec![0x5a; bytes]);
    Record { position: Position { term: 1, index }, kind: RecordKind::Normal, payload }
}

fn opened(open_engine: &OpenEngine, dir: &Path) -> Opened {
    open(Arc::new(open_engine(&dir.join("log")).unwrap()), dir, &cluster(), NodeId(1)).unwrap()
}

/// Runs `callers` concurrent writers, each waiting for one entry to be durable before it writes the next. Returns the
/// sorted latencies.
async fn write(opened: Opened, callers: usize, bytes: usize) -> Vec<Duration> {
    let counters = Arc::new(Counters::default());
    let failed = Box::new(|e| panic!("{e}"));
    let (writer, handle) = Writer::start(opened, counters, failed).unwrap();
    let next = Arc::new(tokio::sync::Mutex::new(0));
    let end = Instant::now() + size().0;
    let caller = || {
        let (next, handle) = (Arc::clone(&next), handle.clone());
        tokio::spawn(async move {
            let mut times = vec![];
            while Instant::now() < end {
                let (tx, rx) = oneshot::channel();
                let queued = Instant::now();
                {
                    let mut index = next.lock().await;
                    let done = Box::new(move |result| drop(tx.send(result)));
                    let records = vec![record(*index, bytes)];
                    handle.send(Op::Append { records, queued, done }).await.unwrap();
                    *index += 1;
                }
                rx.await.unwrap().unwrap();
                times.push(queued.elapsed());
            }
            times
        })
    };
    let callers: Vec<_> = (0..callers).map(|_| caller()).collect();
    let mut times = vec![];
    for caller in callers {
        times.extend(caller.await.unwrap());
    }
    drop(handle);
    writer.join().await;
    times.sort_unstable();
    times
}

/// Returns the disk usage of `path` in bytes.
fn disk_usage(path: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt as _;
    let meta = std::fs::metadata(path).unwrap();
    if !meta.is_dir() {
        return meta.blocks() * 512;
    }
    std::fs::read_dir(path).unwrap().map(|entry| disk_usage(&entry.unwrap().path())).sum()
}

fn log(name: &str, open_engine: &OpenEngine, (entries, purged): (u64, u64)) {
    let dir = tempfile::tempdir().unwrap();
    let mut log = opened(open_engine, dir.path());
    for from in (0..entries).step_by(usize::try_from(ENTRIES_PER_FLUSH).unwrap()) {
        let frames: Vec<_> = (from..from + ENTRIES_PER_FLUSH)
            .map(|index| (index, frame::encode(&record(index, 200))))
            .collect();
        log.engine.append_batch(&frames).unwrap();
        log.engine.flush().unwrap();
    }
    let last = Some(Position { term: 1, index: entries - 1 });
    log.mark_file.write(&mark::Mark { last, vote: None }, true).unwrap();
    drop(log);
    let size = disk_usage(dir.path());
    let start = Instant::now();
    let log = opened(open_engine, dir.path());
    let took = start.elapsed();
    assert_eq!(log.last.unwrap().index, entries - 1);
    let (start, mut longest) = (Instant::now(), Duration::ZERO);
    for upto in (0..purged).step_by(usize::try_from(REMOVALS_AT_ONCE).unwrap()) {
        let start = Instant::now();
        log.engine.purge(upto).unwrap();
        longest = longest.max(start.elapsed());
    }
    log.engine.flush().unwrap();
    println!(
        "{name:9} | {entries:8} | opened in {took:8.1?} | {:5} MB | {purged} purged in {:8.1?}, longest step {longest:8.1?}",
        size / 1_000_000,
        start.elapsed()
    );
}

pub(crate) fn figures(name: &str, open_engine: &OpenEngine) {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    for bytes in PAYLOADS_BYTES {
        for callers in CALLERS {
            let dir = tempfile::tempdir().unwrap();
            let times = runtime.block_on(write(opened(open_engine, dir.path()), callers, bytes));
            println!(
                "{name:9} | {bytes:6} bytes | {callers:2} callers | {:7.0} writes/s | median {:8.1?} | p99 {:8.1?}",
                times.len() as f64 / size().0.as_secs_f64(),
                times[times.len() / 2],
                times[times.len() * 99 / 100]
            );
        }
    }
    for log in size().1 {
        self::log(name, open_engine, *log);
    }
}

#[test]
fn figures_of_the_engines() {
    figures("segments", &|dir| SealedEngine::open(SegmentEngine::open(dir)?, vault()));
    figures("sled", &|dir| SealedEngine::open(SledEngine::open(dir)?, vault()));
}
