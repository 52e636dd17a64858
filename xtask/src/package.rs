//! `cargo xtask package`: builds the Debian package.
//!
//! This module stages the file tree and `dpkg-deb` packs it. debhelper would add automatic service starts, which a
//! gateway must avoid, and cargo-deb would be one more tool to install for the same fifty files.

mod control;
mod tree;

use crate::debian;
use crate::host::{self, LogTarget};
use crate::lab::{self, Profile};
use anyhow::{Context as _, Result, bail};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// Debian revision, appended to the upstream version.
const DEBIAN_REVISION: u32 = 1;

/// Flags of `package`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Package a release build (the default).
    #[arg(long, conflicts_with = "debug")]
    release: bool,
    /// Package a debug build, to test the packaging.
    #[arg(long)]
    debug: bool,
    /// Package the existing binaries without building them.
    #[arg(long)]
    no_build: bool,
    /// Output directory. Defaults to `package` in cargo's target directory.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

/// Builds the binaries and the package.
///
/// # Errors
/// When installing dependencies, building or packing fails.
pub(crate) fn run(options: &Options) -> Result<ExitCode> {
    let profile = if options.debug { Profile::Debug } else { Profile::Release };
    debian::ensure(&[debian::BUILD, debian::PACKAGE], LogTarget::Stdout)?;
    if !options.no_build {
        let (commit, epoch) =
            (env_or_git("TANDEM_COMMIT", "%h")?, env_or_git("SOURCE_DATE_EPOCH", "%ct")?);
        let build_env = [("TANDEM_COMMIT", commit.as_str()), ("SOURCE_DATE_EPOCH", epoch.as_str())];
        lab::compile(profile, LogTarget::Stdout, &build_env)?;
    }
    let out = match &options.out {
        // Resolve against the user's working directory, because commands run in the root of the checkout.
        Some(dir) => std::path::absolute(dir)?,
        None => default_out_dir()?,
    };
    let deb = assemble(profile, &out)?;
    println!("{}", deb.display());
    Ok(ExitCode::SUCCESS)
}

/// Returns the default output directory.
///
/// # Errors
/// When `cargo metadata` fails.
pub(crate) fn default_out_dir() -> Result<PathBuf> {
    Ok(host::target_dir()?.join("package"))
}

/// Version, architecture and source date of the package.
struct Release {
    /// Version of the workspace with the Debian revision.
    version: String,
    architecture: String,
    /// Unix time of the last commit. File timestamps are clamped to it, which makes the package reproducible.
    epoch: String,
}

impl Release {
    fn find() -> Result<Self> {
        let metadata = host::metadata()?;
        let node = metadata["packages"].as_array().into_iter().flatten();
        let node = node.filter(|p| p["name"] == "node").map(|p| &p["version"]);
        let version = node.filter_map(Value::as_str).next().context("no version of node")?;
        Ok(Self {
            version: format!("{version}-{DEBIAN_REVISION}"),
            architecture: first_line(Command::new("dpkg").arg("--print-architecture"))?,
            epoch: env_or_git("SOURCE_DATE_EPOCH", "%ct")?,
        })
    }

    fn file_name(&self) -> String {
        format!("tandem_{}_{}.deb", self.version, self.architecture)
    }
}

/// Packs the existing binaries and returns the path of the package.
///
/// # Errors
/// When a binary is missing or packing fails.
pub(crate) fn assemble(profile: Profile, out: &Path) -> Result<PathBuf> {
    let release = Release::find()?;
    let bin_dir = lab::binary(profile)?;
    let bin_dir = bin_dir.parent().context("the binary path has no parent directory")?;
    let stage = default_out_dir()?.join("stage");
    if stage.exists() {
        std::fs::remove_dir_all(&stage)?;
    }
    let root = stage.join("root");
    tree::stage(&root, bin_dir, &release)?;
    control::write(&root, &stage, &release)?;
    tree::normalize_modes(&root)?;
    std::fs::create_dir_all(out).with_context(|| out.display().to_string())?;
    let deb = out.join(release.file_name());
    let mut pack = Command::new("dpkg-deb");
    pack.arg("--root-owner-group").env("SOURCE_DATE_EPOCH", &release.epoch);
    if profile == Profile::Debug {
        // Debug packages are disposable, and xz would take half a minute.
        pack.args(["-Zgzip", "-z1"]);
    }
    host::output(pack.arg("--build").arg(&root).arg(&deb))?;
    std::fs::remove_dir_all(&stage)?;
    Ok(deb)
}

/// Returns an environment variable, falling back to git. A source tree without a repository must set the variable.
fn env_or_git(variable: &str, format: &str) -> Result<String> {
    std::env::var(variable).or_else(|_| last_commit(format))
}

/// Describes the last commit in a git-log(1) format.
fn last_commit(format: &str) -> Result<String> {
    let format = format!("--format={format}");
    first_line(host::command("git").args(["-c", "safe.directory=*", "log", "-1", &format]))
}

/// Returns the first line of a command's output.
fn first_line(command: &mut Command) -> Result<String> {
    let out = String::from_utf8(host::output(command)?.stdout)?;
    match out.lines().next() {
        Some(line) if !line.is_empty() => Ok(line.to_owned()),
        Some(_) | None => bail!("{} printed nothing", host::command_line(command)),
    }
}
