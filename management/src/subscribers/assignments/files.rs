//! The files of the assignment log: `START_REVISION.tsv`, and `.tsv.gz` once they are finished.

use super::record::Line;
use api::types::{parse_timestamp, timestamp};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use model::{Revision, UnixMs};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// One file. It has the assignments that exist at its start, and the events until the next file's start.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Segment {
    /// In whole seconds.
    pub(super) start: UnixMs,
    pub(super) revision: Revision,
    /// The path of the uncompressed file.
    pub(super) path: PathBuf,
}

/// Lists the names in a directory, which need not exist.
pub(super) fn names(directory: &Path) -> io::Result<Vec<String>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        all => all?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect(),
    }
}

/// Reads the name of a file, compressed or not. Returns `None` for any other name.
fn parse_name(directory: &Path, name: &str) -> Option<Segment> {
    let name = name.trim_end_matches(".gz");
    let (start, revision) = name.strip_suffix(".tsv")?.split_once('_')?;
    Some(Segment {
        start: parse_timestamp(start)?,
        revision: Revision(revision.parse().ok()?),
        path: directory.join(name),
    })
}

/// Lists the files, oldest first.
pub(super) fn list(directory: &Path) -> io::Result<Vec<Segment>> {
    let mut all: Vec<_> =
        names(directory)?.iter().filter_map(|name| parse_name(directory, name)).collect();
    all.sort();
    // While a file is being compressed, it exists under both names.
    all.dedup();
    Ok(all)
}

/// Writes a file under a temporary name and renames it once it is on the disk. A directory has one writer at a time.
pub(super) fn write_whole(
    path: &Path,
    write: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<File> {
    let temporary = path.with_file_name("unfinished");
    let mut file =
        File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
    write(&mut file)?;
    file.sync_all()?;
    fs::rename(temporary, path)?;
    File::open(path.with_file_name("."))?.sync_all()?;
    Ok(file)
}

impl Segment {
    /// Creates a file with these first lines, and returns it open at its end.
    pub(super) fn create(
        directory: &Path,
        at: UnixMs,
        revision: Revision,
        text: &str,
    ) -> io::Result<(Self, File)> {
        fs::create_dir_all(directory)?;
        let this = Self::new(directory, at.as_secs(), revision);
        let file = write_whole(&this.path, |file| file.write_all(text.as_bytes()))?;
        Ok((this, file))
    }

    pub(super) fn new(directory: &Path, start_s: u64, revision: Revision) -> Self {
        let start = UnixMs(start_s.saturating_mul(1000));
        Self {
            start,
            revision,
            path: directory.join(format!("{}_{}.tsv", timestamp(start), revision.0)),
        }
    }

    pub(super) fn compressed(&self) -> PathBuf {
        self.path.with_extension("tsv.gz")
    }

    /// Opens the file, compressed or not.
    pub(super) fn read(&self) -> io::Result<Reader> {
        let input: Box<dyn BufRead + Send + Sync> = match File::open(&self.path) {
            Ok(file) => Box::new(BufReader::new(file)),
            Err(_) => Box::new(BufReader::new(GzDecoder::new(File::open(self.compressed())?))),
        };
        Ok(Reader { input, line: Vec::new(), bytes: 0 })
    }

    /// Compresses the file, unless that is done.
    pub(super) fn compress(&self) -> io::Result<()> {
        let Ok(mut plain) = File::open(&self.path) else { return Ok(()) };
        write_whole(&self.compressed(), |file| {
            let mut encoder = GzEncoder::new(file, Compression::default());
            io::copy(&mut plain, &mut encoder)?;
            encoder.try_finish()
        })?;
        fs::remove_file(&self.path)
    }

    pub(super) fn bytes(&self) -> u64 {
        [&self.path, &self.compressed()]
            .into_iter()
            .filter_map(|path| fs::metadata(path).ok())
            .map(|file| file.len())
            .sum()
    }

    pub(super) fn remove(&self) -> io::Result<()> {
        [&self.path, &self.compressed()]
            .into_iter()
            .filter(|path| path.exists())
            .try_for_each(fs::remove_file)
    }
}

/// Reads a file that may still grow.
pub(super) struct Reader {
    input: Box<dyn BufRead + Send + Sync>,
    line: Vec<u8>,
    /// The size of the lines returned so far.
    pub(super) bytes: u64,
}

impl Reader {
    /// Returns the next whole line, or `None` at the file's current end.
    pub(super) fn next_text(&mut self) -> io::Result<Option<&str>> {
        if self.line.ends_with(b"\n") {
            self.line.clear();
        }
        self.input.read_until(b'\n', &mut self.line)?;
        let Some(line) = self.line.strip_suffix(b"\n") else { return Ok(None) };
        self.bytes += u64::try_from(self.line.len()).map_err(io::Error::other)?;
        str::from_utf8(line)
            .map(Some)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// Like [`Reader::next_text`], parsed.
    pub(super) fn next_line(&mut self) -> io::Result<Option<Line>> {
        let invalid = || {
            io::Error::new(io::ErrorKind::InvalidData, "a line of the assignment log is damaged")
        };
        self.next_text()?.map(|text| Line::parse(text).ok_or_else(invalid)).transpose()
    }
}
