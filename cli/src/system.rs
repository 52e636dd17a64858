//! `bngctl version` and man pages.

use crate::args::{Cli, VERSION};
use crate::error::CliError;
use crate::global::Global;
use crate::output;
use clap::CommandFactory;
use std::path::Path;

pub(crate) async fn version(global: &Global) -> Result<(), CliError> {
    if !global.json {
        output::line(format!("bngctl {VERSION}"))?;
    }
    let answer = global.client()?.version().await?;
    output::answer(global.json, &answer, |v| {
        format!("{} {} (API {}) on {}, Linux {}", v.product, v.version, v.api, v.node, v.kernel)
    })
}

/// Writes one man page for `bngctl` and one for each command.
pub(crate) fn man(dir: &Path) -> Result<(), CliError> {
    clap_mangen::generate_to(Cli::command(), dir).map_err(|e| CliError::file(dir, e))
}
