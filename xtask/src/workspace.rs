//! The crates and files of the checkout, and which of them a program is built from.

use crate::host;
use anyhow::{Context as _, Result};
use serde_json::Value;
use std::path::Path;

/// The files on which every build depends.
const BUILD_FILES: [&str; 3] = ["Cargo.lock", "Cargo.toml", "rust-toolchain.toml"];

/// A crate of the workspace.
pub(crate) struct Crate {
    /// Package name.
    pub(crate) name: String,
    /// Slash-separated directory, relative to the workspace root.
    pub(crate) folder: String,
    pub(crate) is_published: bool,
    /// Dependencies within the workspace: the name, and whether it is a dev-dependency.
    pub(crate) uses: Vec<(String, bool)>,
}

impl Crate {
    /// Returns the arguments with which cargo selects this crate. `--package console` would also name a library's.
    pub(crate) fn selection(&self) -> [String; 2] {
        ["--manifest-path".to_owned(), format!("{}/Cargo.toml", self.folder)]
    }
}

/// Reads the workspace from `cargo metadata`.
///
/// # Errors
/// When the output does not have the documented format.
pub(crate) fn crates() -> Result<Vec<Crate>> {
    let metadata = host::metadata()?;
    let root = metadata["workspace_root"].as_str().context("no workspace_root")?;
    let packages = metadata["packages"].as_array().context("no packages")?;
    packages.iter().map(|package| read(package, root)).collect()
}

fn read(package: &Value, root: &str) -> Result<Crate> {
    let name = package["name"].as_str().context("a package without name")?;
    let manifest = package["manifest_path"].as_str().context("a package without manifest_path")?;
    let folder = Path::new(manifest).parent().and_then(|p| p.strip_prefix(root).ok());
    let folder = folder.with_context(|| format!("{manifest} is outside of the workspace"))?;
    let dependencies =
        package["dependencies"].as_array().context("a package without dependencies")?;
    let uses = dependencies
        .iter()
        .filter(|d| d["path"].is_string())
        .map(|d| (d["name"].as_str().unwrap_or_default().to_owned(), d["kind"] == "dev"))
        .collect();
    Ok(Crate {
        name: name.to_owned(),
        folder: folder.to_string_lossy().into_owned(),
        // `null` allows every registry, an empty list none.
        is_published: !package["publish"].as_array().is_some_and(Vec::is_empty),
        uses,
    })
}

/// Returns the paths of the tracked files, and of the untracked ones that are not ignored, in order.
///
/// # Errors
/// When this is not a git checkout.
pub(crate) fn files() -> Result<Vec<String>> {
    let args = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
    let listed = host::output(host::git().args(args))?;
    let listed = String::from_utf8_lossy(&listed.stdout);
    let mut paths: Vec<String> = listed.split_terminator('\0').map(str::to_owned).collect();
    // Leave out symbolic links and uncommitted deletions.
    let root = host::root();
    paths.retain(|path| root.join(path).symlink_metadata().is_ok_and(|file| file.is_file()));
    paths.sort_unstable();
    paths.dedup();
    Ok(paths)
}

/// Returns the path prefixes from which the crates `names` are built: their directories, those of their
/// dependencies, and the lock file.
pub(crate) fn inputs(crates: &[Crate], names: &[&str]) -> Vec<String> {
    let mut inputs = Vec::from(BUILD_FILES.map(str::to_owned));
    let mut pending = names.to_vec();
    while let Some(name) = pending.pop() {
        let Some(krate) = crates.iter().find(|krate| krate.name == name) else { continue };
        let directory = format!("{}/", krate.folder);
        if inputs.contains(&directory) {
            continue;
        }
        inputs.push(directory);
        for (used, is_dev) in &krate.uses {
            if !is_dev {
                pending.push(used);
            }
        }
    }
    inputs
}

/// Returns whether `path` is among the `inputs`.
pub(crate) fn is_input(inputs: &[String], path: &str) -> bool {
    inputs.iter().any(|input| path.starts_with(input))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_depends_on_its_crates_and_the_lock_file_but_not_on_the_manual() {
        let inputs = inputs(&crates().unwrap(), &["cli"]);
        for path in ["cli/src/lib.rs", "api/src/lib.rs", "model/Cargo.toml", "Cargo.lock"] {
            assert!(is_input(&inputs, path), "{path}");
        }
        // Only the tests of `cli` use `node`.
        for path in ["node/src/main.rs", "docs/README.md", "client/src/lib.rs"] {
            assert!(!is_input(&inputs, path), "{path}");
        }
    }
}
