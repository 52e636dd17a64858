//! The mark file: a record of the last acknowledged entry and vote, stored outside the engine.
//!
//! An engine that loses its tail (a truncated file, or a torn segment dropped during recovery) looks to Raft like a
//! node that never had those entries, and a quorum of such nodes loses committed data. The mark gives the minimum log
//! position and vote, so the loss is detected on open. It is written after the engine's flush, so it is never ahead of
//! the disk, and it is lowered before a truncation. Votes sync it; appends do not. After a power failure it may
//! therefore lag the log, which weakens the check but never makes it fail wrongly.
//!
//! Two slots in separate disk sectors are written alternately. Each write is aligned and smaller than a sector.

use super::{Position, StoredVote};
use platform::fs::{File, Open};
use std::io;
use std::path::Path;

const MAGIC: [u8; 4] = *b"TMRK";
const SLOT_BYTES: usize = 64;
const SLOT_STRIDE_BYTES: u64 = 4096;
/// Bits of a slot's flags word.
const HAS_VOTE: u64 = 1;
const VOTE_COMMITTED: u64 = 1 << 1;
const HAS_LAST: u64 = 1 << 2;

/// Lower bounds for the stored log and vote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    /// The log extends at least to this position.
    pub(crate) last: Option<Position>,
    /// The stored vote is at least this one.
    pub(crate) vote: Option<StoredVote>,
}

/// The open mark file.
#[derive(Debug)]
pub(crate) struct MarkFile {
    file: File,
    sequence: u64,
}

impl MarkFile {
    /// Opens or creates the file. The mark is `None` if the file is new or has no valid slot.
    pub(crate) fn open(path: &Path) -> io::Result<(Self, Option<Mark>)> {
        let file = File::open_as(path, Open::UpdateOrCreate)?;
        super::sync_parent(path)?;
        let mut best: Option<(u64, Mark)> = None;
        for slot in [0, 1] {
            let mut bytes = [0; SLOT_BYTES];
            match file.read_exact_at(&mut bytes, slot * SLOT_STRIDE_BYTES) {
                Ok(()) => {}
                // The file ends before a slot that has never been written.
                Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => continue,
                Err(e) => return Err(e),
            }
            // The valid slot with the higher sequence number was written last.
            if let Some((sequence, mark)) = decode(&bytes)
                && best.is_none_or(|(best_sequence, _)| best_sequence < sequence)
            {
                best = Some((sequence, mark));
            }
        }
        let sequence = best.map_or(0, |(s, _)| s);
        Ok((Self { file, sequence }, best.map(|(_, m)| m)))
    }

    /// Writes the mark, and syncs it if `durable` is set.
    pub(crate) fn write(&mut self, mark: &Mark, durable: bool) -> io::Result<()> {
        let sequence = self.sequence + 1;
        self.file.write_all_at(&encode(sequence, mark), (sequence % 2) * SLOT_STRIDE_BYTES)?;
        if durable {
            self.file.sync_data()?;
        }
        self.sequence = sequence;
        Ok(())
    }
}

fn encode(sequence: u64, mark: &Mark) -> [u8; SLOT_BYTES] {
    let vote = mark.vote.unwrap_or(StoredVote { term: 0, node: 0, committed: false });
    let last = mark.last.unwrap_or_default();
    let mut flags = 0;
    if mark.vote.is_some() {
        flags |= HAS_VOTE;
    }
    if vote.committed {
        flags |= VOTE_COMMITTED;
    }
    if mark.last.is_some() {
        flags |= HAS_LAST;
    }

    let words = [sequence, last.term, last.index, vote.term, vote.node, flags];
    let mut out = [0; SLOT_BYTES];
    out[..4].copy_from_slice(&MAGIC);
    out[8..56].copy_from_slice(words.map(u64::to_le_bytes).as_flattened());
    let crc = crc32c::crc32c(&out[..56]);
    out[56..60].copy_from_slice(&crc.to_le_bytes());
    out
}

fn decode(bytes: &[u8; SLOT_BYTES]) -> Option<(u64, Mark)> {
    let crc = u32::from_le_bytes(bytes[56..60].try_into().ok()?);
    if bytes[..4] != MAGIC || crc32c::crc32c(&bytes[..56]) != crc {
        return None;
    }
    let (words, _) = bytes[8..56].as_chunks();
    let [sequence, last_term, last_index, vote_term, node, flags] =
        words.as_array()?.map(u64::from_le_bytes);

    let mut mark = Mark::default();
    if flags & HAS_VOTE != 0 {
        let committed = flags & VOTE_COMMITTED != 0;
        mark.vote = Some(StoredVote { term: vote_term, node, committed });
    }
    if flags & HAS_LAST != 0 {
        mark.last = Some(Position { term: last_term, index: last_index });
    }
    Some((sequence, mark))
}
