//! `cargo xtask tidy`: repository checks that the compiler cannot do. Each finding is one line, `file:line: problem`.

mod crates;
mod docs;
mod events;
mod fuzz;
mod metrics;
mod modules;
mod sources;
mod version;

use crate::host;
use anyhow::{Context as _, Result, bail};
use std::path::Path;

/// A file of the repository and its contents.
pub(crate) struct Source {
    /// Slash-separated path, relative to the repository root.
    path: String,
    /// `None` when it is not UTF-8.
    text: Option<String>,
}

impl Source {
    fn has_extension(&self, extensions: &[&str]) -> bool {
        let extension = Path::new(&self.path).extension().and_then(|e| e.to_str());
        extension.is_some_and(|e| extensions.contains(&e))
    }

    /// Iterates over the lines with their 1-based numbers.
    fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        self.text.iter().flat_map(|text| text.lines()).enumerate().map(|(i, line)| (i + 1, line))
    }
}

/// Runs every check.
///
/// # Errors
/// When a check has findings or the files cannot be read.
pub(crate) fn run() -> Result<()> {
    let files = files()?;
    let crates = crates::crates(&host::metadata()?)?;
    let findings: Vec<String> = [
        crates::check(&crates),
        modules::check(&files, &crates),
        docs::check(&files),
        events::check(&files),
        metrics::check(&files),
        sources::check(&files),
        fuzz::check(&files, &crates),
        version::check(&files),
    ]
    .concat();
    if findings.is_empty() {
        println!("tidy: {} files and {} crates passed", files.len(), crates.len());
        return Ok(());
    }
    for finding in &findings {
        println!("{finding}");
    }
    bail!("tidy: {} findings", findings.len())
}

/// Reads all tracked files, and untracked files that are not ignored.
fn files() -> Result<Vec<Source>> {
    // Allow a checkout owned by another user, as in a container: nothing in it is executed.
    let args =
        ["-c", "safe.directory=*", "ls-files", "-z", "--cached", "--others", "--exclude-standard"];
    let listed = host::output(host::command("git").args(args))?;
    let mut paths: Vec<&str> =
        listed.stdout.split(|b| *b == 0).filter_map(|p| std::str::from_utf8(p).ok()).collect();
    paths.sort_unstable();
    paths.dedup();
    let root = host::root();
    let mut files = Vec::new();
    for path in paths.into_iter().filter(|p| !p.is_empty()) {
        let full = root.join(path);
        // Skip symlinks and uncommitted deletions.
        if !std::fs::symlink_metadata(&full).is_ok_and(|m| m.is_file()) {
            continue;
        }
        let bytes = std::fs::read(&full).with_context(|| format!("cannot read {path}"))?;
        files.push(Source { path: path.to_owned(), text: String::from_utf8(bytes).ok() });
    }
    Ok(files)
}

#[cfg(test)]
fn source(path: &str, text: &str) -> Source {
    Source { path: path.to_owned(), text: Some(text.to_owned()) }
}
