//! `bngctl version` and man pages.

use crate::args;
use crate::error::CliError;
use crate::global::Global;
use crate::output;
use std::path::Path;

pub(crate) async fn version(global: &Global, version: &str) -> Result<(), CliError> {
    if !global.json {
        output::line(format!("bngctl {version}"))?;
    }
    let answer = global.client()?.version().await?;
    output::answer(global.json, &answer, |v| {
        format!("{} {} (API {}) on {}, Linux {}", v.product, v.version, v.api, v.node, v.kernel)
    })
}

/// Writes one man page for `bngctl` and one for each command.
pub(crate) fn man(dir: &Path, version: &'static str) -> Result<(), CliError> {
    clap_mangen::generate_to(args::command(version), dir).map_err(|e| CliError::file(dir, e))
}
