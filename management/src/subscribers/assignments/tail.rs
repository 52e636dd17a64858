//! Reads the records after a revision, across files. Copies of other nodes' files bridge this node's gaps.

use super::files::{self, Reader, Segment};
use super::parts;
use super::record::{Kind, Line, Record};
use model::{Revision, UnixMs};
use std::io;
use std::path::PathBuf;

/// A batch ends at the first mark after this many records.
const BATCH_RECORDS: usize = 10_000;

/// A time for which this node lacks records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Gap {
    pub(super) from: UnixMs,
    pub(super) until: UnixMs,
    /// The revision at its end.
    revision: Revision,
}

/// Why reading a file has stopped.
enum Stop {
    End,
    BatchFull,
    Gap(Gap),
}

pub(super) struct Tail {
    directory: PathBuf,
    file: Option<(Segment, Reader)>,
    /// The revision of the last mark that has been read.
    pub(super) revision: Revision,
    /// Records before that mark, and records and a gap after it.
    pub(super) ready: Vec<Record>,
    unmarked: Vec<Record>,
    gap: Option<(UnixMs, UnixMs)>,
    /// Gaps up to this revision are passed.
    passable: Revision,
}

impl Tail {
    pub(super) fn new(directory: PathBuf, revision: Revision) -> Self {
        Self {
            directory,
            file: None,
            revision,
            ready: Vec::new(),
            unmarked: Vec::new(),
            gap: None,
            passable: revision,
        }
    }

    /// Reads until a batch is ready, the log ends, or no copy bridges a gap, which is returned. Blocks.
    pub(super) fn read(&mut self) -> io::Result<Option<Gap>> {
        loop {
            let Some(gap) = self.read_own()? else { return Ok(None) };
            let before = self.revision;
            self.bridge(gap)?;
            self.file = None;
            self.gap = None;
            self.unmarked = Vec::new();
            if self.revision == before {
                return Ok(Some(gap));
            }
        }
    }

    /// Continues after a gap, with what the node has inferred about that time.
    pub(super) fn pass(&mut self, gap: Gap) {
        self.passable = gap.revision;
    }

    /// Reads this node's own files until a batch is ready, they end, or they have a gap, which is returned.
    fn read_own(&mut self) -> io::Result<Option<Gap>> {
        while self.ready.len() < BATCH_RECORDS {
            // List first: a file that has a successor is finished.
            let all = files::list(&self.directory)?;
            let next = match self.file.take() {
                None => {
                    let start = all.iter().rfind(|segment| segment.revision <= self.revision);
                    // If all files start after the position, the time before the first file is a gap.
                    if start.is_none()
                        && let Some(first) = all.first()
                    {
                        self.gap = Some((UnixMs(0), first.start));
                    }
                    start.or(all.first())
                }
                Some((segment, mut reader)) => {
                    let stop = self.scan(&mut reader, Revision(u64::MAX))?;
                    let next = all.iter().find(|other| **other > segment);
                    self.file = Some((segment, reader));
                    match stop {
                        Stop::End => next,
                        Stop::BatchFull => None,
                        Stop::Gap(gap) => return Ok(Some(gap)),
                    }
                }
            };
            let Some(next) = next else { break };
            self.file = Some((next.clone(), next.read()?));
        }
        Ok(None)
    }

    /// Reads what the copies have from a gap. Revisions alone do not tell, because a forced recovery repeats them.
    fn bridge(&mut self, gap: Gap) -> io::Result<()> {
        let mut copies = parts::copies(&self.directory)?;
        copies.retain(|copy| copy.until >= gap.from.as_secs() && copy.start <= gap.until.as_secs());
        // A copy that starts earlier may last longer.
        let newest =
            copies.iter().rfind(|copy| copy.revision <= self.revision).map_or(0, |copy| copy.start);
        for copy in copies.iter().filter(|copy| copy.until >= newest) {
            if copy.revision <= self.revision && self.ready.len() < BATCH_RECORDS {
                self.gap = None;
                self.unmarked = Vec::new();
                self.scan(&mut parts::segment(&self.directory, copy).read()?, gap.revision)?;
            }
        }
        Ok(())
    }

    /// Reads a file's records up to the revision `last`.
    fn scan(&mut self, reader: &mut Reader, last: Revision) -> io::Result<Stop> {
        while let Some(line) = reader.next_line()? {
            match line {
                Line::Record(record) => {
                    let is_new = self.revision < record.revision && record.revision <= last;
                    // A hold only repeats an earlier assignment at the start of a file.
                    if is_new && record.kind != Kind::Hold {
                        self.unmarked.push(record);
                    }
                }
                Line::Gap(from, until) => self.gap = Some((from, until)),
                Line::Mark { revision, .. } => {
                    // A gap does not matter if the reader is beyond it, or has been allowed to pass it.
                    if let Some((from, until)) = self.gap.take()
                        && revision > self.revision.max(self.passable)
                    {
                        return Ok(Stop::Gap(Gap { from, until, revision }));
                    }
                    self.ready.append(&mut self.unmarked);
                    self.revision = self.revision.max(revision.min(last));
                    if self.ready.len() >= BATCH_RECORDS {
                        return Ok(Stop::BatchFull);
                    }
                }
                Line::Nat(..) => {}
            }
        }
        Ok(Stop::End)
    }
}
