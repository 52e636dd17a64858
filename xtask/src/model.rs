//! `cargo xtask model`: compares the product with the reference model of authorisation.

use crate::host::{self, LogTarget};
use crate::programs::{self, Profile, Program};
use anyhow::Result;
use std::process::ExitCode;

/// Flags of `model`.
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Options {
    /// `--from S`, `--seeds N`, `--json` and others. `--help` lists them.
    #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
    flags: Vec<String>,
}

/// Builds the program and runs it.
///
/// # Errors
/// It does not build or start. A difference shows only in the exit code.
pub(crate) fn run(options: &Options) -> Result<ExitCode> {
    let log = LogTarget::for_json(options.flags.iter().any(|flag| flag == "--json"));
    let mut needed = vec![Program::Reference];
    if options.flags.iter().any(|flag| flag.starts_with("--lab")) {
        needed.push(Program::Bngd);
    }
    let dir = programs::build(Profile::Debug, &needed, log)?;
    let status = host::command(Program::Reference.path(&dir)).args(&options.flags).status()?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
