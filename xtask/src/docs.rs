//! `cargo xtask docs`: regenerates the reference pages of the configuration and of `bngctl`.

use crate::debian;
use crate::host::{self, LogTarget};
use anyhow::Result;

/// Runs the tests that compare the pages with the code; with `UPDATE_DOCS` they write the pages instead.
///
/// # Errors
/// When the build fails or a page cannot be written.
pub(crate) fn write() -> Result<()> {
    debian::ensure(&[debian::BUILD], LogTarget::Stdout)?;
    let mut cargo = host::cargo();
    cargo.args(["test", "--workspace", "--tests", "--locked", "--quiet", "reference_is_current"]);
    host::output(cargo.env("UPDATE_DOCS", "1"))?;
    println!("wrote docs/reference/configuration.md and docs/reference/bngctl.md");
    Ok(())
}
