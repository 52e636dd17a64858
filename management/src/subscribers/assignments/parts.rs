//! The time that each file covers, and the copies of other nodes' files in `copies/`, which fill this node's gaps.

use super::files::{self, Segment};
use super::record::Line;
pub(super) use context::peer::request::{AssignmentFile as Part, FileForm};
use flate2::Compression;
use flate2::write::GzEncoder;
use model::{Revision, UnixMs};
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

const COPIES: &str = "copies";
/// How far from its end a growing file is searched for a mark at first.
const END_BYTES: u64 = 4096;

/// Returns `START_REVISION_UNTIL`, with times in Unix seconds.
pub(super) fn name(part: &Part) -> String {
    format!("{}_{}_{}", part.start, part.revision.0, part.until)
}

/// Reads a [`name`].
pub(super) fn parse_name(name: &str, bytes: u64) -> Option<Part> {
    let numbers: Vec<u64> = name.split('_').map(|text| text.parse().ok()).collect::<Option<_>>()?;
    let [start, revision, until] = numbers[..] else { return None };
    Some(Part { start, revision: Revision(revision), until, bytes, form: FileForm::Copied })
}

pub(super) fn segment(directory: &Path, part: &Part) -> Segment {
    let own = Segment::new(directory, part.start, part.revision);
    match part.form {
        FileForm::Plain | FileForm::Compressed => own,
        FileForm::Copied => {
            Segment { path: directory.join(COPIES).join(name(part) + ".tsv"), ..own }
        }
    }
}

pub(super) fn path(directory: &Path, part: &Part) -> PathBuf {
    let segment = segment(directory, part);
    if part.form == FileForm::Plain { segment.path } else { segment.compressed() }
}

/// Lists the copies, oldest first.
pub(super) fn copies(directory: &Path) -> io::Result<Vec<Part>> {
    let directory = directory.join(COPIES);
    let part = |name: &String| {
        parse_name(name.strip_suffix(".tsv.gz")?, fs::metadata(directory.join(name)).ok()?.len())
    };
    let mut all: Vec<_> = files::names(&directory)?.iter().filter_map(part).collect();
    all.sort();
    Ok(all)
}

/// Returns the time of the last mark in a text, and the text's length up to there.
fn last_mark(text: &[u8]) -> Option<(UnixMs, usize)> {
    let mut end = text.len();
    text.split_inclusive(|byte| *byte == b'\n').rev().find_map(|line| {
        end -= line.len();
        let parsed = Line::parse(str::from_utf8(line.strip_suffix(b"\n")?).ok()?)?;
        if let Line::Mark { at, .. } = parsed { Some((at, end + line.len())) } else { None }
    })
}

/// Returns the time of the last mark in the newest file.
fn marked_at(segment: &Segment) -> io::Result<UnixMs> {
    let mut file = File::open(&segment.path)?;
    for from in [file.metadata()?.len().saturating_sub(END_BYTES), 0] {
        let mut text = Vec::new();
        file.seek(SeekFrom::Start(from))?;
        file.read_to_end(&mut text)?;
        if let Some((at, _)) = last_mark(&text) {
            return Ok(at);
        }
    }
    Ok(segment.start)
}

/// Lists the node's own files and the copies, oldest first.
pub(super) fn list(directory: &Path) -> io::Result<Vec<Part>> {
    let own = files::list(directory)?;
    let mut all = copies(directory)?;
    for (i, segment) in own.iter().enumerate() {
        let until = match own.get(i + 1) {
            // A file that follows a gap begins with that gap.
            Some(next) => match next.read().and_then(|mut reader| reader.next_line()) {
                Ok(Some(Line::Gap(from, _))) => from,
                Ok(_) | Err(_) => next.start,
            },
            None => marked_at(segment).unwrap_or(segment.start),
        };
        all.push(Part {
            start: segment.start.as_secs(),
            revision: segment.revision,
            until: until.max(segment.start).as_secs(),
            bytes: segment.bytes(),
            form: if segment.path.exists() { FileForm::Plain } else { FileForm::Compressed },
        });
    }
    all.sort();
    Ok(all)
}

/// Returns the times between `parts` and before them, as start and end, oldest first.
pub(super) fn holes(parts: &[Part]) -> Vec<(u64, u64)> {
    let mut sorted = parts.to_vec();
    sorted.sort();
    let mut covered = 0;
    let mut holes = Vec::new();
    for part in &sorted {
        if covered < part.start {
            holes.push((covered, part.start));
        }
        covered = part.until.max(covered);
    }
    holes
}

/// Returns those of `offered` that cover a time before `end` that `held` lacks, newest first.
pub(super) fn needed(held: &[Part], offered: &[Part], end: u64) -> Vec<Part> {
    // An imaginary file covers all time from `end` on, so that no hole reaches beyond it.
    let limit = Part {
        start: end,
        until: u64::MAX,
        revision: Revision(0),
        bytes: 0,
        form: FileForm::Plain,
    };
    let mut all = [held, &[limit]].concat();
    let mut offered = offered.to_vec();
    offered.sort_by_key(|part| (std::cmp::Reverse(part.until), part.start));
    let mut open = holes(&all);
    offered.retain(|part| {
        let fills = open.iter().any(|(from, until)| part.start.max(*from) < part.until.min(*until));
        if fills {
            all.push(*part);
            open = holes(&all);
        }
        fills
    });
    offered
}

/// Checks the checksum of a compressed file.
pub(super) fn verify(part: &Part, content: &[u8]) -> io::Result<()> {
    io::copy(&mut flate2::read::GzDecoder::new(content), &mut io::sink()).map(drop).map_err(
        |error| {
            let file = path(Path::new(""), part);
            io::Error::other(format!(
                "{} is damaged ({error}); restore or delete it",
                file.display()
            ))
        },
    )
}

/// Converts the content of a file to that of a copy: compressed, and ending with a mark.
pub(super) fn as_copy(part: &Part, content: Vec<u8>) -> io::Result<(Part, Vec<u8>)> {
    let copy = Part { form: FileForm::Copied, ..*part };
    if part.form != FileForm::Plain {
        return verify(part, &content).map(|()| (copy, content));
    }
    let (at, length) =
        last_mark(&content).ok_or_else(|| io::Error::other("the file has no mark"))?;
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(&content[..length])?;
    Ok((Part { until: part.until.min(at.as_secs()), ..copy }, encoder.finish()?))
}

/// Whether `new` is a later copy of the same file as `old`.
pub(super) fn supersedes(new: &Part, old: &Part) -> bool {
    (new.start, new.revision) == (old.start, old.revision) && new.until > old.until
}

/// Checks and stores the result of [`as_copy`].
pub(super) fn store(directory: &Path, copy: &Part, content: &[u8]) -> io::Result<()> {
    static WRITING: Mutex<()> = Mutex::new(());
    verify(copy, content)?;
    let _only_writer = WRITING.lock().unwrap_or_else(PoisonError::into_inner);
    fs::create_dir_all(directory.join(COPIES))?;
    files::write_whole(&path(directory, copy), |file| file.write_all(content))?;
    for old in copies(directory)? {
        if supersedes(copy, &old) {
            segment(directory, &old).remove()?;
        }
    }
    Ok(())
}
