//! `cargo xtask tidy`: repository checks that the compiler cannot do. Each finding is one line, `file:line: problem`.

mod crates;
mod docs;
mod events;
mod fuzz;
mod metrics;
mod modules;
mod sources;
mod version;

use crate::{host, workspace};
use anyhow::{Context as _, Result, bail};
use std::path::Path;

const GENERATED_CODE: &str = "raft-store/proto/generated/";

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
    let crates = workspace::crates()?;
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
    for hint in sources::hints(&files) {
        println!("hint: {hint}");
    }
    if findings.is_empty() {
        println!("tidy: {} files and {} crates passed", files.len(), crates.len());
        return Ok(());
    }
    for finding in &findings {
        println!("{finding}");
    }
    bail!("tidy: {} findings", findings.len())
}

/// Reads the files of the checkout, except for generated code.
fn files() -> Result<Vec<Source>> {
    let mut files = Vec::new();
    for path in workspace::files()? {
        if path.starts_with(GENERATED_CODE) {
            continue;
        }
        let bytes = std::fs::read(host::root().join(&path));
        let bytes = bytes.with_context(|| format!("cannot read {path}"))?;
        files.push(Source { path, text: String::from_utf8(bytes).ok() });
    }
    Ok(files)
}

#[cfg(test)]
fn source(path: &str, text: &str) -> Source {
    Source { path: path.to_owned(), text: Some(text.to_owned()) }
}
