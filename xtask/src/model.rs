//! `cargo xtask model`: compares the product with the reference model of authorisation.

use crate::host::{self, LogTarget};
use anyhow::Result;
use std::path::PathBuf;
use std::process::ExitCode;

/// Flags of `model`.
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Options {
    /// `--from S`, `--seeds N`, `--json` and others. `--help` lists them.
    #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
    flags: Vec<String>,
}

/// Returns the path of the `reference` program.
pub(crate) fn binary() -> Result<PathBuf> {
    Ok(host::target_dir()?.join("debug/reference"))
}

/// Builds the program and the daemon, and returns the program's path.
pub(crate) fn build(log: LogTarget) -> Result<PathBuf> {
    crate::debian::ensure(&[crate::debian::BUILD], log)?;
    // The same selection as in `cargo xtask test`, so that no dependency is compiled again with other features.
    host::check(host::cargo().args(crate::workspace::BUILD), log)?;
    binary()
}

/// Builds the program and runs it.
///
/// # Errors
/// It does not build or start. A difference shows only in the exit code.
pub(crate) fn run(options: &Options) -> Result<ExitCode> {
    let log = LogTarget::for_json(options.flags.iter().any(|flag| flag == "--json"));
    let status = host::command(build(log)?).args(&options.flags).status()?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
