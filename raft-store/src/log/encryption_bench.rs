//! Benchmark of the log's encryption overhead. By default it runs one round as a round-trip test. To measure, run
//! `COST_ROUNDS=20 cargo test -p raft-store --lib -- --nocapture --test-threads 1 cost`.
//!
//! The same frames go to the same kind of engine with and without encryption. The two alternate, so that background
//! load affects both equally.

use super::*;
use crate::vault::{Purpose, Vault};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const ENTRIES: u64 = 256;
const ENTRIES_PER_FLUSH: usize = 64;
const PAYLOADS_BYTES: [usize; 3] = [100, 1000, 10_000];

fn rounds() -> u64 {
    std::env::var("COST_ROUNDS").ok().and_then(|text| text.parse().ok()).unwrap_or(1)
}

fn frames(round: u64, bytes: usize) -> Vec<(u64, Vec<u8>)> {
    let payload = Bytes::from(vec![0x5a; bytes]);
    let entry = |index| {
        let position = Position { term: 1, index };
        let record = Record { position, kind: RecordKind::Normal, payload: payload.clone() };
        (index, frame::encode(&record))
    };
    (round * ENTRIES..(round + 1) * ENTRIES).map(entry).collect()
}

/// Writes and reads one round of entries. Returns the write time and the read time.
fn round(engine: &dyn LogEngine, round: u64, bytes: usize) -> [Duration; 2] {
    let frames = frames(round, bytes);
    let start = Instant::now();
    for batch in frames.chunks(ENTRIES_PER_FLUSH) {
        engine.append_batch(batch).unwrap();
        engine.flush().unwrap();
    }
    let written = start.elapsed();
    let start = Instant::now();
    let mut expected = frames.iter();
    engine
        .range(round * ENTRIES, u64::MAX, &mut |index, bytes| {
            assert_eq!(expected.next().map(|(i, f)| (*i, f.as_slice())), Some((index, bytes)));
            ControlFlow::Continue(())
        })
        .unwrap();
    assert_eq!(expected.next(), None);
    [written, start.elapsed()]
}

/// Returns the median time per entry, in microseconds.
fn median_us(mut times: Vec<Duration>) -> f64 {
    times.sort_unstable();
    times[times.len() / 2].as_secs_f64() * 1e6 / ENTRIES as f64
}

#[test]
fn engines_round_trip_and_report_the_encryption_cost() {
    println!("payload | microseconds to write plain, sealed | to read plain, sealed");
    for bytes in PAYLOADS_BYTES {
        let dir = tempfile::tempdir().unwrap();
        let plain = SledEngine::open(&dir.path().join("plain")).unwrap();
        let sealed = SledEngine::open(&dir.path().join("sealed")).unwrap();
        let sealed = SealedEngine::open(sealed, Arc::new(Vault::new(&[7; 32]))).unwrap();
        let engines: [&dyn LogEngine; 2] = [&plain, &sealed];
        let mut times: [[Vec<Duration>; 2]; 2] = Default::default();
        for n in 0..rounds() {
            for (engine, times) in engines.iter().zip(&mut times) {
                for (time, times) in round(*engine, n, bytes).into_iter().zip(times) {
                    times.push(time);
                }
            }
        }
        let [[write_plain, read_plain], [write_sealed, read_sealed]] =
            times.map(|t| t.map(median_us));
        println!(
            "{bytes:7} | {write_plain:7.1} {write_sealed:7.1} | {read_plain:6.2} {read_sealed:6.2}"
        );
    }
}

#[test]
fn the_cipher_round_trips_and_reports_its_cost() {
    println!("payload | microseconds to seal, to open");
    let vault = Vault::new(&[7; 32]);
    for bytes in PAYLOADS_BYTES {
        let plain = vec![0x5a; bytes];
        let (mut seal, mut open) = (vec![], vec![]);
        for _ in 0..rounds() {
            let mut sealed: Vec<Vec<u8>> = vec![vec![]; usize::try_from(ENTRIES).unwrap()];
            let start = Instant::now();
            for out in &mut sealed {
                vault.seal(Purpose::Entry, b"place", &plain, out).unwrap();
            }
            seal.push(start.elapsed());
            let start = Instant::now();
            for out in &mut sealed {
                assert_eq!(vault.open(Purpose::Entry, b"place", out), Ok(plain.as_slice()));
            }
            open.push(start.elapsed());
        }
        println!("{bytes:7} | {:.2} {:.2}", median_us(seal), median_us(open));
    }
}
