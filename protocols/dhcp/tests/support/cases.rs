//! Snapshot helper: compares or rewrites the expected output of recorded cases.

use std::fmt::Write;
use std::path::{Path, PathBuf};

/// Compares the output of `replay` for each case in `tests/<dir>` with the recorded files, or rewrites them if
/// `UPDATE_RECORDED=1`.
pub(crate) fn compare(
    dir: &str,
    cases_min: usize,
    replay: impl Fn(&Path) -> Vec<(PathBuf, String)>,
) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(dir);
    let cases = sorted(&root, |path| path.is_dir());
    assert!(cases.len() >= cases_min, "cases are missing in {}", root.display());
    let update = std::env::var_os("UPDATE_RECORDED").is_some();
    let mut differences = String::new();
    for case in cases {
        for (out, got) in replay(&case) {
            if update {
                std::fs::write(&out, &got).unwrap();
            } else if std::fs::read_to_string(&out).unwrap_or_default() != got {
                writeln!(differences, "{} should now be:\n{got}", out.display()).unwrap();
            }
        }
    }
    assert!(differences.is_empty(), "{differences}");
}

pub(crate) fn sorted(dir: &Path, keep: impl Fn(&Path) -> bool) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> = entries.filter(|path| keep(path)).collect();
    paths.sort();
    paths
}
