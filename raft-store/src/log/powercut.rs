//! Power failure tests for the log.
//!
//! The test binary re-runs itself under User-Mode Linux (Debian package user-mode-linux), with the store on an ext4
//! disk image. That kernel is killed during writes, which loses everything not yet synced. After a reboot the store
//! must equal its state after some operation, with no acknowledged operation missing.

use super::tests::{cluster, vault};
use super::*;
use crate::metrics::Counters;
use model::NodeId;
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum operations that are written but not yet acknowledged.
const IN_FLIGHT_MAX: u64 = 4096;
/// Mount point of the disk in the guest.
const MOUNT_POINT: &str = "/mnt";

/// The expected contents of the store after a number of operations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Model {
    entries: BTreeMap<u64, u64>,
    purged: Option<Position>,
    vote: Option<StoredVote>,
    term: u64,
}

enum Step {
    Append(Vec<Record>),
    Vote(StoredVote),
    Truncate(Option<Position>),
    Purge(Position),
}

/// Returns the expected payload of an entry.
fn payload(term: u64, index: u64) -> Bytes {
    let bytes = match index % 97 {
        0 => 200_000,
        n if n % 16 == 0 => 20_000,
        _ => 200,
    };
    let mut payload = format!("{term} {index} ").into_bytes();
    payload.resize(bytes, b'x');
    payload.into()
}

impl Model {
    fn last(&self) -> Option<Position> {
        self.entries.last_key_value().map(|(i, t)| Position { term: *t, index: *i }).or(self.purged)
    }

    /// Generates and applies the `n`th operation. It depends only on `n` and the earlier operations, so that the next
    /// boot can compute what the store should hold. Most operations are appends of one to three entries.
    fn step(&mut self, n: u64) -> Step {
        let chance = crc32c::crc32c(&n.to_le_bytes());
        let next = self.last().map_or(0, |p| p.index + 1);
        match chance % 100 {
            0..=3 => {
                self.term += 1;
                let vote = StoredVote { term: self.term, node: 1, committed: true };
                self.vote = Some(vote);
                Step::Vote(vote)
            }
            4..=6 => {
                // Remove up to three entries from the end, as a new leader would, but none that is already purged.
                let first = self.purged.map_or(0, |p| p.index + 1);
                self.entries.retain(|i, _| *i < first.max(next.saturating_sub(3)));
                Step::Truncate(self.last())
            }
            // A purge removes the oldest 201 entries. While the log is too short to keep a tail, this is an append.
            7..=8 if self.entries.len() > 300 => {
                let (index, term) = self.entries.iter().nth(200).map(|(i, t)| (*i, *t)).unwrap();
                self.entries.retain(|i, _| *i > index);
                self.purged = Some(Position { term, index });
                Step::Purge(Position { term, index })
            }
            _ => {
                let term = self.term;
                let indexes = next..next + 1 + u64::from(chance / 100 % 3);
                self.entries.extend(indexes.clone().map(|i| (i, term)));
                let record = |index| Record {
                    position: Position { term, index },
                    kind: RecordKind::Normal,
                    payload: payload(term, index),
                };
                Step::Append(indexes.map(record).collect())
            }
        }
    }

    fn after(steps: u64) -> Self {
        let mut model = Self::default();
        (0..steps).for_each(|n| drop(model.step(n)));
        model
    }
}

/// Opens the store and finds the operation count at which the model matches it.
fn check(dir: &Path, acknowledged: u64) -> (Opened, Model, u64) {
    let engine = SegmentEngine::open(&dir.join("log")).unwrap();
    let engine = Arc::new(SealedEngine::open(engine, vault()).unwrap());
    let opened = open(engine, dir, &cluster(), NodeId(1)).unwrap();
    let mut found = Model { purged: opened.purged, vote: opened.vote, ..Model::default() };
    let each = &mut |index, frame: &[u8]| {
        let record = frame::decode(index, frame).unwrap();
        assert_eq!(record.payload, payload(record.position.term, index), "entry {index}");
        found.entries.insert(index, record.position.term);
        ControlFlow::Continue(())
    };
    opened.engine.range(0, u64::MAX, each).unwrap();
    let mut model = Model::after(acknowledged);
    for n in acknowledged..acknowledged + IN_FLIGHT_MAX {
        found.term = model.term;
        if found == model {
            return (opened, model, n);
        }
        model.step(n);
    }
    panic!(
        "LOST: after {acknowledged} acknowledged operations the log ends at {:?} with {:?}, and should end at {:?} with {:?}",
        found.last(),
        found.vote,
        Model::after(acknowledged).last(),
        Model::after(acknowledged).vote,
    );
}

/// Guest side of the tests below: checks the store against `ACKNOWLEDGED`, then writes until it is killed. That
/// variable is the number of operations that earlier boots have acknowledged. The host reads the printed lines.
#[tokio::test]
async fn guest() {
    // Without the variable, this is an ordinary test run on the host.
    let Ok(acknowledged) = std::env::var("ACKNOWLEDGED") else { return };
    // The test of the sled engine has a scenario of its own.
    if std::env::var_os("SLED").is_some() {
        return restart_sled();
    }
    let acknowledged = acknowledged.parse().unwrap();
    let (opened, mut model, begin) = check(Path::new(MOUNT_POINT), acknowledged);
    println!("\nfound {begin}");
    let failed = Box::new(|reason| println!("\nfailed: {reason}"));
    let (_writer, handle) = Writer::start(opened, Arc::new(Counters::default()), failed).unwrap();
    let refused = Arc::new(AtomicU64::new(0));
    for n in begin.. {
        // On a full or read-only disk nobody kills the guest. It ends once the writer has kept refusing operations.
        if refused.load(Ordering::Relaxed) > 100 {
            break;
        }
        let refused = Arc::clone(&refused);
        let done: Done = Box::new(move |result| {
            if result.is_err() {
                refused.fetch_add(1, Ordering::Relaxed);
                return;
            }
            // Write each line in one call, so that a kill cannot leave a partial number.
            drop(std::io::stdout().write_all(format!("done {}\n", n + 1).as_bytes()));
        });
        let op = match model.step(n) {
            Step::Append(records) => Op::Append { records, queued: Instant::now(), done },
            Step::Vote(vote) => Op::Vote { vote, done },
            Step::Truncate(after) => Op::Truncate { after, done },
            Step::Purge(upto) => Op::Purge { upto, done },
        };
        handle.send(op).await.unwrap();
    }
}

/// Writes large entries to sled without a flush, and opens it again as after a kill.
fn restart_sled() {
    let dir = Path::new(MOUNT_POINT).join("log");
    let engine = SledEngine::open(&dir).unwrap();
    engine.flush().unwrap();
    println!("\nfound the log");
    (0..3).for_each(|index| engine.append_batch(&[(index, vec![7; 300_000])]).unwrap());
    drop(engine);
    let _reopened = SledEngine::open(&dir).unwrap();
    println!("done 1");
}

struct Machine {
    child: Child,
}

impl Machine {
    /// Boots a guest kernel on the disk image in `dir`. Its init process runs [`guest`].
    fn start(dir: &Path, acknowledged: u64, fault: &str) -> Self {
        let disk = dir.join("disk");
        let init = dir.join("init.sh");
        let binary = std::env::current_exe().unwrap();
        let script = format!(
            "#!/bin/sh\nexport PATH=/usr/sbin:/usr/bin:/sbin:/bin\nmount -t proc proc /proc\nmount -t ext4 /dev/ubda {MOUNT_POINT}\n\
             {fault}\nACKNOWLEDGED={acknowledged} {} --exact log::powercut::guest --nocapture 2>&1\n\
             echo ended\necho o > /proc/sysrq-trigger\nsleep 5\n",
            binary.display()
        );
        std::fs::write(&init, script).unwrap();
        assert!(Command::new("chmod").arg("+x").arg(&init).status().unwrap().success());
        let child = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.config/uml/start"))
            .args(["mem=512M", "root=/dev/root", "rootfstype=hostfs", "rootflags=/", "ro", "quiet"])
            .args(["con=null", "con0=null,fd:1"])
            .arg(format!("ubda={}", disk.display()))
            .arg(format!("init={}", init.display()))
            .arg(format!("uml_dir={}", dir.display()))
            .env("TMPDIR", dir)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .unwrap();
        Self { child }
    }

    /// Kills the guest at time `after` past the first acknowledgement, unless it exits earlier. Returns the number of
    /// acknowledged operations and the remaining output.
    fn cut(mut self, after: Duration) -> (u64, String) {
        let output = BufReader::new(self.child.stdout.take().unwrap());
        let (mut done, mut text, mut cut_at) = (0, String::new(), None);
        for line in output.lines().map_while(Result::ok) {
            if let Some(n) = line.trim_end().strip_prefix("done ") {
                done = n.parse().unwrap();
                if *cut_at.get_or_insert_with(|| Instant::now() + after) <= Instant::now() {
                    // Kill the whole process group: the guest kernel has separate disk I/O threads.
                    let group = format!("-{}", self.child.id());
                    let killed = Command::new("kill").args(["-9", "--", &group]).status().unwrap();
                    assert!(killed.success());
                    break;
                }
            } else {
                text.push_str(&line);
                text.push('\n');
            }
        }
        self.child.wait().unwrap();
        assert!(text.contains("found"), "{text}");
        (done, text)
    }
}

/// Creates a directory with a new disk image. Returns `None` if User-Mode Linux is not installed.
fn disk(bytes: u64) -> Option<tempfile::TempDir> {
    if Command::new("linux.uml").arg("--version").output().is_err() {
        println!("SKIPPED: no power cuts without Debian's package user-mode-linux");
        return None;
    }
    let dir = tempfile::tempdir().unwrap();
    let disk = dir.path().join("disk");
    std::fs::File::create(&disk).unwrap().set_len(bytes).unwrap();
    assert!(Command::new("mkfs.ext4").arg("-q").arg(&disk).status().unwrap().success());
    Some(dir)
}

#[test]
fn acknowledged_writes_survive_power_failures() {
    let Some(dir) = disk(256 << 20) else { return };
    let cuts = std::env::var("CUTS").map_or(3, |text| text.parse().unwrap());
    let mut acknowledged = 0;
    // Each boot verifies the state left by the previous power failure.
    for cut in 0..=cuts {
        let after = Duration::from_millis(u64::from(crc32c::crc32c(&[cut]) % 1500));
        let (done, text) = Machine::start(dir.path(), acknowledged, "").cut(after);
        assert!(done > acknowledged, "{text}");
        println!("cut {cut} after {after:?}: {done} operations acknowledged");
        acknowledged = done;
    }
}

#[test]
fn a_full_or_read_only_disk_stops_the_writer_without_losing_acknowledged_writes() {
    let rows = [
        ("full", 6 << 20, ""),
        ("read-only", 64 << 20, "(sleep 3; echo u > /proc/sysrq-trigger) &"),
    ];
    for (name, bytes, fault) in rows {
        let Some(dir) = disk(bytes) else { return };
        let (done, text) = Machine::start(dir.path(), 0, fault).cut(Duration::MAX / 4);
        assert!(
            done > 0 && text.contains("failed: the Raft log cannot be written"),
            "{name}: {text}"
        );
        assert!(text.contains("ended") && !text.contains("panicked"), "{name}: {text}");
        println!("{name}: {done} operations acknowledged");
        // The store must open again, even if the disk is still full.
        Machine::start(dir.path(), done, "").cut(Duration::ZERO);
    }
}

#[test]
fn sled_opens_after_a_power_failure_that_follows_a_restart() {
    let Some(dir) = disk(64 << 20) else { return };
    for boot in 0..2 {
        let (done, text) = Machine::start(dir.path(), 0, "export SLED=1").cut(Duration::ZERO);
        assert_eq!(done, 1, "boot {boot}: {text}");
    }
}
