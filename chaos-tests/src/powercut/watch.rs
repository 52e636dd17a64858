//! Runs inside a guest: watches the node's store with inotify and powers off in the middle of a storage operation.

use anyhow::{Context as _, Result};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, InotifyEvent};
use nix::sys::reboot::{RebootMode, reboot};
use std::fmt;
use std::io::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Prefix of the console line that names the phase of a power cut.
pub(super) const OFF_MARK: &str = "guest: the power goes during ";

/// A storage operation that must survive a power cut at any step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(super) enum Phase {
    /// A snapshot is written and renamed, and the oldest is deleted.
    Snapshot,
    /// Log segments covered by a snapshot are deleted.
    Purge,
    /// A deposed leader truncates its uncommitted entries.
    Truncation,
    /// A sled log is migrated to segment files.
    CarryOver,
}

impl Phase {
    pub(super) const ALL: [Self; 4] =
        [Self::Snapshot, Self::Purge, Self::Truncation, Self::CarryOver];

    /// Step numbers that always occur, as counted by [`Watch::is_step`].
    pub(super) fn steps(self) -> Range<u32> {
        match self {
            Self::Snapshot => 1..5,
            Self::Purge => 1..2,
            Self::Truncation => 1..3,
            Self::CarryOver => 1..9,
        }
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Snapshot => "snapshot",
            Self::Purge => "purge",
            Self::Truncation => "truncation",
            Self::CarryOver => "carry-over",
        })
    }
}

/// Command-line options of the watcher.
#[derive(Clone, Debug, clap::Args)]
pub struct WatchArgs {
    /// The phase in which to power off.
    #[arg(long)]
    phase: Phase,
    /// The step of that phase after which to power off.
    #[arg(long)]
    step: u32,
    /// The node's store.
    #[arg(long)]
    store: PathBuf,
}

/// Prints `watching` when ready, then powers off at the given step without syncing the disk.
///
/// # Errors
/// Returns an error if the store cannot be watched or the power-off fails.
pub fn run(args: &WatchArgs) -> Result<()> {
    let notify = Inotify::init(InitFlags::IN_CLOEXEC)?;
    let changes = AddWatchFlags::IN_CREATE
        | AddWatchFlags::IN_MODIFY
        | AddWatchFlags::IN_MOVED_TO
        | AddWatchFlags::IN_DELETE;
    let dirs: &[&str] = match args.phase {
        Phase::Snapshot => &["snapshots"],
        Phase::Purge | Phase::CarryOver => &["log"],
        Phase::Truncation => &["", "log"],
    };
    for dir in dirs {
        let dir = args.store.join(dir);
        notify.add_watch(&dir, changes).with_context(|| dir.display().to_string())?;
    }
    let last = last_marked(&args.store);
    let mut watch = Watch { phase: args.phase, store: &args.store, last, has_begun: false };
    println!("watching");
    let mut step = 0;
    loop {
        for event in notify.read_events()? {
            step += u32::from(watch.is_step(&event));
            if step == args.step {
                let name = event.name.unwrap_or_default();
                let line = format!("{OFF_MARK}{}, step {step}, {}\n", args.phase, name.display());
                // Use a single write, because the daemon shares the console.
                std::io::stderr().write_all(line.as_bytes())?;
                reboot(RebootMode::RB_POWER_OFF)?;
            }
        }
    }
}

struct Watch<'a> {
    phase: Phase,
    store: &'a Path,
    /// Last log index at the previous check.
    last: u64,
    has_begun: bool,
}

impl Watch<'_> {
    /// Whether a change of a file belongs to the phase.
    fn is_step(&mut self, event: &InotifyEvent) -> bool {
        let name = event.name.as_ref().map(|name| name.to_string_lossy()).unwrap_or_default();
        let is_gone = event.mask.contains(AddWatchFlags::IN_DELETE);
        let is_segment = name.ends_with(".log");
        match self.phase {
            Phase::Snapshot => name.starts_with("snap-"),
            Phase::Purge => is_gone && is_segment,
            Phase::Truncation => {
                // The mark records the index that the log must reach, so it decreases before a truncation.
                let last = last_marked(self.store);
                self.has_begun |= last < std::mem::replace(&mut self.last, last);
                self.has_begun
            }
            // The sled files are deleted last.
            Phase::CarryOver => is_gone || (is_segment && self.store.join("log/conf").exists()),
        }
    }
}

/// The last index in the newer of the two slots of `mark`; 0 without one.
fn last_marked(store: &Path) -> u64 {
    const SLOT: usize = 4096;
    let bytes = std::fs::read(store.join("mark")).unwrap_or_default();
    let number = |at: usize| {
        let bytes = bytes.get(at..at + 8).and_then(|bytes| bytes.try_into().ok());
        bytes.map_or(0, u64::from_le_bytes)
    };
    let newer = if number(8) > number(SLOT + 8) { 0 } else { SLOT };
    number(newer + 24)
}
