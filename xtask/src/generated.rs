//! `cargo xtask docs` and `cargo xtask proto`: write committed files that are generated from the source.
//!
//! A test compares each such file with the source. With a variable set, that test writes the file instead.

use crate::debian;
use crate::host::{self, LogTarget};
use anyhow::Result;

/// Writes the reference pages of the configuration and of `bngctl`.
///
/// # Errors
/// When the build fails or a page cannot be written.
pub(crate) fn docs() -> Result<()> {
    run_test("cli", "reference_is_current", "UPDATE_DOCS")?;
    println!("wrote docs/reference/configuration.md and docs/reference/bngctl.md");
    Ok(())
}

/// Writes the Rust code of the protobuf messages.
///
/// # Errors
/// When the build fails or a `.proto` file is invalid.
pub(crate) fn proto() -> Result<()> {
    run_test("raft-store", "generated_protobuf_code_is_current", "UPDATE_PROTO")?;
    println!("wrote raft-store/proto/generated");
    Ok(())
}

fn run_test(krate: &str, test: &str, variable: &str) -> Result<()> {
    debian::ensure(&[debian::BUILD], LogTarget::Stdout)?;
    let mut cargo = host::cargo();
    cargo.args(["test", "--locked", "--package", krate, "--lib", test]);
    host::check(cargo.env(variable, "1"), LogTarget::Stdout)
}
