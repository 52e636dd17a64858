//! Segment engine: the Raft log in append-only files.
//!
//! ```text
//! log/<number>.log:  record*, then zeros
//! record:            crc32c (4) | length of what follows (4) | kind (1) | body
//! begin:             version (1) | (length of name (1) | name | length (4) | value)*
//! entries:           (index (8) | length (4) | frame)*
//! truncate:          first index removed (8)
//! purge:             last index removed (8)
//! value:             length of name (1) | name | length (4) | value
//! ```
//! Integers are little-endian; the checksum covers everything after it. Each segment starts with a copy of all
//! metadata values, so older segments can be deleted once their entries are purged. A segment is fully synced before
//! the next is created: a bad record is a torn write in the newest segment, and corruption in any other.
//!
//! A flush is one `fdatasync`. Space is preallocated with zeros, so most flushes need no file system metadata update.

use super::LogEngine;
use super::lock::lock;
use crate::files::{create_dir, sync_parent};
use platform::fs::{self, File, Open};
use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

const VERSION: u8 = 1;
const SUFFIX: &str = "log";
/// Size at which a new segment is started.
const SEGMENT_BYTES: u64 = 4 << 20;
/// Bytes of zeros preallocated after the last record.
const PREALLOCATE_BYTES: usize = 256 << 10;
/// Maximum size of one read, unless a single entry is larger.
const READ_BYTES: u64 = 1 << 20;
const HEADER_BYTES: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum Kind {
    Begin = 1,
    Entries = 2,
    Truncate = 3,
    Purge = 4,
    Value = 5,
}

/// The location of a frame on disk.
#[derive(Clone, Copy, Debug)]
struct Location {
    file: u64,
    offset: u64,
    len: u32,
}

/// A segment file and consecutive entries that can be read from it in one call.
type Run = (File, Vec<(u64, Location)>);

impl Location {
    fn end(&self) -> u64 {
        self.offset + u64::from(self.len)
    }
}

#[derive(Debug)]
struct Segment {
    file: File,
    path: PathBuf,
    /// Offset of the next record.
    end: u64,
    /// Length of the file, including preallocated zeros.
    reserved: u64,
    /// Number of entries in this segment that are still part of the log.
    live: u64,
}

#[derive(Debug, Default)]
struct State {
    files: BTreeMap<u64, Segment>,
    entries: BTreeMap<u64, Location>,
    values: BTreeMap<String, Vec<u8>>,
    /// Unreferenced segments, to be deleted after the next flush.
    obsolete: Vec<PathBuf>,
}

/// A [`LogEngine`] on append-only segment files.
#[derive(Debug)]
pub(crate) struct SegmentEngine {
    dir: PathBuf,
    /// Locked during writes, so a disk that hangs keeps it locked.
    state: Mutex<State>,
    /// The size of the files, for readers that must not wait for the lock of `state`.
    size_bytes: AtomicU64,
    /// Directory lock, held for the engine's lifetime.
    _lock: File,
}

fn corrupt(path: &Path, what: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{}: {what}", path.display()))
}

/// Appends a record to `out`. `fill` writes the body.
fn encode(out: &mut Vec<u8>, kind: Kind, fill: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
    let start = out.len();
    out.extend_from_slice(&[0; HEADER_BYTES]);
    out.push(kind as u8);
    fill(out);
    let length = u32::try_from(out.len() - start - HEADER_BYTES).map_err(io::Error::other)?;
    out[start + 4..start + HEADER_BYTES].copy_from_slice(&length.to_le_bytes());
    let crc = crc32c::crc32c(&out[start + 4..]);
    out[start..start + 4].copy_from_slice(&crc.to_le_bytes());
    Ok(())
}

fn encode_value(out: &mut Vec<u8>, name: &str, value: &[u8]) {
    // Both lengths fit: names are constants of this crate and values are a few bytes.
    out.push(u8::try_from(name.len()).unwrap_or(u8::MAX));
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(&u32::try_from(value.len()).unwrap_or(u32::MAX).to_le_bytes());
    out.extend_from_slice(value);
}

/// Decodes the first record into its kind and body.
fn decode(bytes: &[u8]) -> Option<(u8, &[u8])> {
    let (crc, rest) = bytes.split_first_chunk::<4>()?;
    let length = usize::try_from(u32::from_le_bytes(*rest.first_chunk()?)).ok()?;
    let covered = rest.get(..4_usize.checked_add(length)?)?;
    if crc32c::crc32c(covered) != u32::from_le_bytes(*crc) {
        return None;
    }
    covered[4..].split_first().map(|(kind, body)| (*kind, body))
}

fn decode_index(bytes: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.try_into().ok()?))
}

/// Consumes and returns the first `count` bytes.
fn take<'a>(bytes: &mut &'a [u8], count: usize) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(count)?;
    *bytes = rest;
    Some(taken)
}

fn take_length(bytes: &mut &[u8]) -> Option<usize> {
    let length = take(bytes, 4)?;
    usize::try_from(u32::from_le_bytes(length.try_into().ok()?)).ok()
}

impl State {
    fn insert(&mut self, index: u64, location: Location) {
        self.adjust_live(location.file, 1);
        if let Some(previous) = self.entries.insert(index, location) {
            self.adjust_live(previous.file, -1);
        }
    }

    /// Adjusts the number of live entries in segment `file`.
    fn adjust_live(&mut self, file: u64, by: i64) {
        if let Some(segment) = self.files.get_mut(&file) {
            segment.live = segment.live.saturating_add_signed(by);
        }
    }

    fn truncate(&mut self, from: u64) {
        for location in self.entries.split_off(&from).into_values() {
            self.adjust_live(location.file, -1);
        }
    }

    fn purge(&mut self, upto: u64) {
        let kept = upto.checked_add(1).map(|from| self.entries.split_off(&from));
        let purged = std::mem::replace(&mut self.entries, kept.unwrap_or_default());
        for location in purged.into_values() {
            self.adjust_live(location.file, -1);
        }
    }

    /// Schedules leading segments without live entries for deletion. A later empty segment must stay, because its
    /// truncate and purge records still apply to earlier segments.
    fn retire_empty_segments(&mut self) {
        while self.files.len() > 1
            && let Some(oldest) = self.files.first_entry()
            && oldest.get().live == 0
        {
            self.obsolete.push(oldest.remove().path);
        }
    }

    /// Appends a record to a segment.
    fn write(&mut self, file: u64, record: &[u8]) -> io::Result<&Segment> {
        let segment = self.files.get_mut(&file);
        let segment = segment.ok_or_else(|| io::Error::other("the log has no file to write to"))?;
        segment.file.write_all_at(record, segment.end)?;
        segment.end += record.len() as u64;
        if segment.end > segment.reserved {
            // Failing to preallocate only makes flushes slower.
            let preallocated = segment.file.write_all_at(&[0; PREALLOCATE_BYTES], segment.end);
            segment.reserved = segment.end;
            if preallocated.is_ok() {
                segment.reserved += PREALLOCATE_BYTES as u64;
            }
        }
        Ok(segment)
    }

    /// Applies a record of segment `file` to the index. Its body starts at `offset`. Returns `None` if it is malformed
    /// or has an unknown kind or version. The caller has verified the checksum or has just written the record, so
    /// `None` never means a torn write.
    fn replay(&mut self, file: u64, kind: u8, mut body: &[u8], offset: u64) -> Option<()> {
        let body_len = body.len();
        if kind == Kind::Entries as u8 {
            while !body.is_empty() {
                let index = decode_index(take(&mut body, 8)?)?;
                let length = take_length(&mut body)?;
                // The index keeps only the frame's place in the file; `range` reads the frame when it is needed.
                let location = Location {
                    file,
                    offset: offset + u64::try_from(body_len - body.len()).ok()?,
                    len: u32::try_from(length).ok()?,
                };
                take(&mut body, length)?;
                self.insert(index, location);
            }
        } else if kind == Kind::Truncate as u8 {
            self.truncate(decode_index(body)?);
        } else if kind == Kind::Purge as u8 {
            self.purge(decode_index(body)?);
        } else if kind == Kind::Value as u8 || kind == Kind::Begin as u8 {
            // A begin record has the format version before its values.
            if kind == Kind::Begin as u8 && take(&mut body, 1)? != [VERSION] {
                return None;
            }
            while !body.is_empty() {
                let name_len = usize::from(*take(&mut body, 1)?.first()?);
                let name = String::from_utf8(take(&mut body, name_len)?.to_vec()).ok()?;
                let length = take_length(&mut body)?;
                self.values.insert(name, take(&mut body, length)?.to_vec());
            }
        } else {
            return None;
        }
        Some(())
    }

    /// Replays segment `number` and returns the end offset of its last complete record.
    fn read(&mut self, number: u64, bytes: &[u8], path: &Path) -> io::Result<usize> {
        let mut at = 0;
        while let Some((kind, body)) = decode(&bytes[at..]) {
            let start = at + HEADER_BYTES + 1;
            // A segment has exactly one begin record, at its start.
            let is_first = at == 0;
            let is_begin = kind == Kind::Begin as u8;
            if is_first != is_begin {
                return Err(corrupt(path, format!("a record of kind {kind} at {at}")));
            }
            self.replay(number, kind, body, start as u64).ok_or_else(|| {
                corrupt(path, format!("an unknown record of kind {kind} at {at}"))
            })?;
            at = start + body.len();
        }
        Ok(at)
    }
}

impl SegmentEngine {
    /// Returns whether `dir` contains segment files.
    pub(crate) fn is_in(dir: &Path) -> io::Result<bool> {
        Ok(!list(dir)?.is_empty())
    }

    /// Removes the segment files from `dir`, leaving other files alone.
    pub(super) fn remove(dir: &Path) -> io::Result<()> {
        list(dir)?.values().try_for_each(fs::remove_file)
    }

    /// Opens or creates the log in `dir`. Blocks for up to three seconds if it is locked.
    ///
    /// # Errors
    /// `WouldBlock` if another process holds the lock, `InvalidData` if the log is corrupt, or any I/O error.
    pub(crate) fn open(dir: &Path) -> io::Result<Self> {
        create_dir(dir)?;
        let lock = lock(dir)?;

        let mut state = State::default();
        let files = list(dir)?;
        let newest = files.last_key_value().map(|(number, _)| *number);
        for (number, path) in files {
            // Segments are deleted oldest first, so those that remain have consecutive numbers.
            if let Some((previous, _)) = state.files.last_key_value()
                && previous + 1 != number
            {
                return Err(corrupt(&path, "the previous segment is missing"));
            }
            let file = File::open_as(&path, Open::Update)?;
            let bytes = fs::read(&path)?;
            let segment =
                Segment { file: file.clone(), path: path.clone(), end: 0, reserved: 0, live: 0 };
            state.files.insert(number, segment);
            let end = state.read(number, &bytes, &path)?;

            // Only the newest segment can end in a torn write: the others were synced before the next was created.
            let is_newest = newest == Some(number);
            if !is_newest && end < bytes.len() {
                return Err(corrupt(&path, format!("incomplete record at {end}")));
            }
            if is_newest {
                // Rewrite the segment: after a failed sync, the kernel keeps unwritten pages cached and marks them
                // clean. Also cut off a torn tail, so that it cannot be mistaken for a record later.
                file.set_len(end as u64)?;
                file.write_all_at(&bytes[..end], 0)?;
                file.sync_all()?;
            }
            if let Some(segment) = state.files.get_mut(&number) {
                segment.end = end as u64;
                segment.reserved = end as u64;
            }
        }

        let engine = Self {
            dir: dir.to_owned(),
            state: Mutex::new(state),
            size_bytes: AtomicU64::new(0),
            _lock: lock,
        };
        let rolled = engine.roll_if_needed(&mut engine.lock());
        engine.publish_size(&engine.lock());
        // A node with a full disk must start: it also votes on the quorum lease, which lets another node keep
        // forwarding and needs no disk. The first write tries again to start the segment.
        if let Err(e) = rolled
            && e.kind() != io::ErrorKind::StorageFull
        {
            return Err(e);
        }
        Ok(engine)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a segment if there is none, if the newest is full, or if a crash left the newest empty.
    fn roll_if_needed(&self, state: &mut State) -> io::Result<()> {
        let number = match state.files.last_entry() {
            None => 1,
            Some(newest) if newest.get().end == 0 => newest.remove_entry().0,
            Some(newest) if newest.get().end < SEGMENT_BYTES => return Ok(()),
            Some(newest) => {
                newest.get().file.set_len(newest.get().end)?;
                newest.get().file.sync_all()?;
                newest.key() + 1
            }
        };
        let path = self.dir.join(format!("{number:020}.{SUFFIX}"));
        let file = File::create(&path)?;
        let segment = Segment { file, path, end: 0, reserved: 0, live: 0 };
        state.files.insert(number, segment);
        let mut record = Vec::new();
        encode(&mut record, Kind::Begin, |out| {
            out.push(VERSION);
            for (name, value) in &state.values {
                encode_value(out, name, value);
            }
        })?;
        let segment = state.write(number, &record)?;
        segment.file.sync_all()?;
        sync_parent(&segment.path)?;
        state.retire_empty_segments();
        Ok(())
    }

    /// Writes a record and applies it to the index.
    fn record(&self, kind: Kind, fill: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let mut record = Vec::new();
        encode(&mut record, kind, fill)?;
        let mut state = self.lock();
        self.roll_if_needed(&mut state)?;
        let newest = state.files.last_key_value().map_or(0, |(number, _)| *number);
        let body = &record[HEADER_BYTES + 1..];
        let offset = state.write(newest, &record)?.end - body.len() as u64;
        state
            .replay(newest, kind as u8, body, offset)
            .ok_or_else(|| io::Error::other("the log cannot read its own record"))?;
        state.retire_empty_segments();
        self.publish_size(&state);
        Ok(())
    }

    fn publish_size(&self, state: &State) {
        let size = state.files.values().map(|segment| segment.reserved).sum();
        self.size_bytes.store(size, Ordering::Relaxed);
    }

    /// Returns the first run of entries in `from..to`.
    fn next_run(&self, from: u64, to: u64) -> Option<Run> {
        let state = self.lock();
        let mut run: Vec<(u64, Location)> = Vec::new();
        for (index, location) in state.entries.range(from..to.max(from)) {
            if let Some((_, first)) = run.first()
                && let Some((_, last)) = run.last()
            {
                // One read covers the run, so its entries are in one file, in order, and close together.
                let continues_run = first.file == location.file && last.end() <= location.offset;
                if !continues_run || location.end() - first.offset > READ_BYTES {
                    break;
                }
            }
            run.push((*index, *location));
        }
        let file = &state.files.get(&run.first()?.1.file)?.file;
        Some((file.clone(), run))
    }
}

/// Returns the number of a segment file, or `None` for any other file.
fn number_of(path: &Path) -> Option<u64> {
    if path.extension()? != SUFFIX {
        return None;
    }
    path.file_stem()?.to_str()?.parse().ok()
}

/// Lists the segment files in `dir` by number.
fn list(dir: &Path) -> io::Result<BTreeMap<u64, PathBuf>> {
    let mut files = BTreeMap::new();
    let entries = match fs::list(dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(files),
        entries => entries?,
    };
    for path in entries {
        if let Some(number) = number_of(&path) {
            files.insert(number, path);
        }
    }
    Ok(files)
}

impl LogEngine for SegmentEngine {
    fn append_batch(&self, frames: &[(u64, Vec<u8>)]) -> io::Result<()> {
        if frames.iter().any(|(_, frame)| u32::try_from(frame.len()).is_err()) {
            return Err(io::Error::other("an entry is too large"));
        }
        self.record(Kind::Entries, |out| {
            for (index, frame) in frames {
                out.extend_from_slice(&index.to_le_bytes());
                let length = u32::try_from(frame.len()).unwrap_or(u32::MAX);
                out.extend_from_slice(&length.to_le_bytes());
                out.extend_from_slice(frame);
            }
        })
    }

    fn range(
        &self,
        mut from: u64,
        to: u64,
        each: &mut dyn FnMut(u64, &[u8]) -> ControlFlow<()>,
    ) -> io::Result<()> {
        let mut buffer = Vec::new();
        while let Some((file, run)) = self.next_run(from, to) {
            let (Some((_, first)), Some((last_index, last))) = (run.first(), run.last()) else {
                break;
            };
            let len = usize::try_from(last.end() - first.offset).map_err(io::Error::other)?;
            buffer.resize(len, 0);
            file.read_exact_at(&mut buffer, first.offset)?;
            for (index, location) in &run {
                let at =
                    usize::try_from(location.offset - first.offset).map_err(io::Error::other)?;
                let frame = &buffer[at..at + location.len as usize];
                if each(*index, frame).is_break() {
                    return Ok(());
                }
            }
            from = last_index.saturating_add(1);
        }
        Ok(())
    }

    fn truncate(&self, from: u64) -> io::Result<()> {
        if self.lock().entries.range(from..).next().is_none() {
            return Ok(());
        }
        self.record(Kind::Truncate, |out| out.extend_from_slice(&from.to_le_bytes()))
    }

    fn purge(&self, upto: u64) -> io::Result<()> {
        if self.lock().entries.range(..=upto).next().is_none() {
            return Ok(());
        }
        self.record(Kind::Purge, |out| out.extend_from_slice(&upto.to_le_bytes()))
    }

    fn meta_get(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(self.lock().values.get(key).cloned())
    }

    fn meta_put(&self, key: &str, value: &[u8]) -> io::Result<()> {
        self.record(Kind::Value, |out| encode_value(out, key, value))
    }

    fn flush(&self) -> io::Result<()> {
        let (newest, obsolete) = {
            let mut state = self.lock();
            let newest = state.files.last_key_value().map(|(_, s)| s.file.clone());
            (newest, std::mem::take(&mut state.obsolete))
        };
        if let Some(file) = newest {
            file.sync_data()?;
        }
        // The records that made these segments obsolete are now durable. Delete the oldest first, so that a crash
        // leaves no gap.
        obsolete.iter().try_for_each(fs::remove_file)
    }

    fn size_bytes(&self) -> io::Result<u64> {
        Ok(self.size_bytes.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_is_readable_while_a_write_hangs() {
        let dir = tempfile::tempdir().unwrap();
        let engine = SegmentEngine::open(dir.path()).unwrap();
        let writing = engine.lock();
        let reserved: u64 = writing.files.values().map(|segment| segment.reserved).sum();
        assert_ne!(reserved, 0);
        assert_eq!(engine.size_bytes().unwrap(), reserved);
    }
}
