//! `cargo xtask upgrade`: builds a former release and runs the upgrade lab with it.

use crate::debian;
use crate::host::{self, LogTarget};
use crate::lab;
use crate::programs::Profile;
use anyhow::{Context as _, Result, ensure};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The commit of the latest release, 0.5.0.
pub(crate) const LATEST_RELEASE: &str = "11080d4b";

/// Flags of `upgrade`.
#[derive(clap::Args)]
pub(crate) struct Upgrade {
    /// The former release. Its build is kept in target/upgrade.
    #[arg(long, value_name = "COMMIT", default_value = LATEST_RELEASE)]
    from: String,
    /// Use the bngd in this directory instead of building the former release.
    #[arg(long, value_name = "DIR", conflicts_with = "from")]
    old_bin: Option<PathBuf>,
    /// Print the result as one line of JSON; other output goes to standard error.
    #[arg(long)]
    json: bool,
}

impl Upgrade {
    /// Runs the task.
    ///
    /// # Errors
    /// When not run as root, or when installing packages, a build or starting the lab fails.
    pub(crate) fn run(&self) -> Result<ExitCode> {
        lab::require_root()?;
        let log = LogTarget::for_json(self.json);
        debian::ensure(&[debian::BUILD], log)?;
        let old_bin = match &self.old_bin {
            // The lab runs in the repository's root.
            Some(dir) => std::path::absolute(dir)?,
            None => build_release(&self.from, log)?,
        };
        ensure!(old_bin.join("bngd").is_file(), "there is no bngd in {}", old_bin.display());
        let mut command =
            lab::prepare_lab(&["upgrade"], &[debian::RADIUS], Profile::Debug, self.json)?;
        command.arg("--old-bin").arg(old_bin);
        lab::start(command, self.json)
    }
}

/// Builds the `bngd` of a former release once, and returns its directory.
///
/// # Errors
/// When the repository does not have the commit, or the build fails.
pub(crate) fn build_release(commit: &str, log: LogTarget) -> Result<PathBuf> {
    build(&host::root(), commit, &host::target_dir()?.join("upgrade"), log)
}

/// Builds the `bngd` of `commit`, unless `cache` has it, and returns its directory.
fn build(repository: &Path, commit: &str, cache: &Path, log: LogTarget) -> Result<PathBuf> {
    let git = || {
        let mut git = host::git();
        git.current_dir(repository);
        git
    };
    let revision = format!("{commit}^{{commit}}");
    let found = host::output(git().args(["rev-parse", "--verify", "--quiet", &revision]));
    let found = found.with_context(|| {
        format!("this repository has no commit {commit}: fetch it, or use --old-bin")
    })?;
    let hash = String::from_utf8(found.stdout)?.trim().to_owned();
    let dir = cache.join(&hash);
    if dir.join("bngd").is_file() {
        return Ok(dir);
    }
    log.print(&format!("building {commit} in {}", dir.display()));
    // An interrupted build continues here.
    let source = dir.join("source");
    fs::create_dir_all(&source)?;
    let archive = source.join("source.tar");
    host::check(git().args(["archive", "--output"]).arg(&archive).arg(&hash), log)?;
    host::check(host::command("tar").current_dir(&source).arg("-xf").arg(&archive), log)?;
    let mut cargo = host::cargo();
    cargo.current_dir(&source).env("TANDEM_COMMIT", &hash);
    // It is built only once, and neither debugged nor linted.
    cargo.env("RUSTC_WORKSPACE_WRAPPER", "");
    cargo.env("CARGO_INCREMENTAL", "0").env("CARGO_PROFILE_DEV_DEBUG", "false");
    cargo.args(["build", "--locked", "-p", "node", "--bin", "bngd", "--target-dir", "target"]);
    host::check(&mut cargo, log)?;
    fs::rename(source.join("target/debug/bngd"), dir.join("bngd"))?;
    // The intermediate files take gigabytes.
    fs::remove_dir_all(&source)?;
    Ok(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_built_once_and_without_uncommitted_changes() {
        let repository = std::env::temp_dir().join(format!("xtask-upgrade-{}", std::process::id()));
        fs::create_dir_all(&repository).unwrap();
        let manifest = "[workspace]\n[package]\nname = \"node\"\nversion = \"0.1.0\"\nedition = \"2024\"\n\
                        [[bin]]\nname = \"bngd\"\npath = \"main.rs\"\n";
        let lock = "version = 4\n[[package]]\nname = \"node\"\nversion = \"0.1.0\"\n";
        let main = "fn main() { print!(\"old\"); }";
        for (name, text) in [("Cargo.toml", manifest), ("Cargo.lock", lock), ("main.rs", main)] {
            fs::write(repository.join(name), text).unwrap();
        }
        let commit =
            "-c user.name=a -c user.email=a@example.net -c commit.gpgsign=false commit -m old";
        for arguments in ["init --quiet", "add .", commit] {
            let mut git = host::command("git");
            host::output(git.current_dir(&repository).args(arguments.split(' '))).unwrap();
        }
        fs::write(repository.join("main.rs"), "not Rust").unwrap();
        let cache = repository.join("target/upgrade");
        let built = |commit| build(&repository, commit, &cache, LogTarget::Stderr);

        let bngd = built("HEAD").unwrap().join("bngd");
        assert_eq!(host::output(&mut host::command(&bngd)).unwrap().stdout, b"old");
        fs::write(&bngd, "cached").unwrap();
        assert_eq!(fs::read(built("HEAD").unwrap().join("bngd")).unwrap(), b"cached");
        assert!(built("v9").unwrap_err().to_string().contains("no commit v9"));
        fs::remove_dir_all(&repository).unwrap();
    }
}
