//! Keeps the series across a restart, in a file of the data directory.

use super::recorder::{Recorder, SavedTier};
use super::{Live, now_s};
use context::clock;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter};
use std::path::Path;
use std::sync::atomic::Ordering;
use tracing::warn;

const FILE: &str = "graphs.json.gz";

/// The file's content. Times are Unix seconds.
#[derive(Serialize, Deserialize)]
struct Saved {
    node: Vec<SavedTier>,
    named: BTreeMap<String, Vec<SavedTier>>,
}

fn write(path: &Path, saved: &Saved) -> io::Result<()> {
    let mut writer = BufWriter::new(GzEncoder::new(Vec::new(), Compression::fast()));
    serde_json::to_writer(&mut writer, saved)?;
    raft_store::files::write_private(path, &writer.into_inner()?.finish()?)
}

fn read(path: &Path) -> io::Result<Saved> {
    Ok(serde_json::from_reader(BufReader::new(GzDecoder::new(File::open(path)?)))?)
}

impl Live {
    /// Writes the series to `dir`, unless nothing has been recorded. Blocks.
    pub fn save(&self, dir: &Path) {
        if self.recorder().newest().is_none() {
            return;
        }
        let wall_s = clock::wall().as_secs();
        let now_s = now_s();
        let to_wall = |at_s: u64| (at_s + wall_s).saturating_sub(now_s);
        let node = self.recorder().save(to_wall);
        let named =
            self.named().iter().map(|(name, one)| (name.clone(), one.save(to_wall))).collect();
        if let Err(error) = write(&dir.join(FILE), &Saved { node, named }) {
            warn!(%error, file = FILE, "cannot save the graphs; a restart would lose the newest points");
        }
    }

    /// Reads the series from `dir`, before the first sample. Blocks.
    pub fn restore(&self, dir: &Path) {
        let saved = match read(&dir.join(FILE)) {
            Ok(saved) => saved,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return,
            Err(error) => {
                warn!(%error, file = FILE, "cannot read the saved graphs; they start empty");
                return;
            }
        };
        self.recorder().restore(&saved.node, now_s());
        for (name, tiers) in saved.named {
            let mut series = Recorder::<1>::default();
            series.restore(&tiers, now_s());
            self.named().insert(name, series);
        }
        self.restored_at_s.store(now_s(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::super::recorder::SERIES;
    use super::*;
    use api::types::status::SeriesQuery;

    #[test]
    fn the_series_survive_a_restart_and_a_damaged_file_is_ignored() {
        let (dir, before) = (tempfile::tempdir().unwrap(), Live::default());
        for ago_s in [400, 100, 50] {
            before.recorder().add(now_s() - ago_s, [3.0; SERIES]);
            before.named().entry("pool.a".to_owned()).or_default().add(now_s() - ago_s, [3.0]);
        }
        before.save(dir.path());
        let restarted = || {
            let live = Live::default();
            live.restore(dir.path());
            live
        };
        let values = |name: &str, until| {
            let query = SeriesQuery { name: name.to_owned(), range_secs: None, until, limit: None };
            let points = restarted().series(&query, String::new()).map(|series| series.points);
            Vec::from_iter(points.iter().flatten().map(|point| point.v))
        };
        // The last row is still open.
        assert_eq!([values("sessions.total", None), values("pool.a", None)], [[3.0; 2]; 2]);
        assert_eq!(values("sessions.total", Some(clock::wall().as_secs() - 200)), [3.0]);
        std::fs::write(dir.path().join(FILE), "damaged").unwrap();
        assert_eq!(values("sessions.total", None), [0.0; 0]);
    }
}
