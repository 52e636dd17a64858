//! The network namespaces of a lab.

use anyhow::Result;
pub use testbed::netns::{NAMES, enter, hide, ip_batch, run, thread_in, within};

/// Prefix of every namespace of a lab.
pub const PREFIX: &str = "tdm-";

/// The lab's namespaces that exist now.
///
/// # Errors
/// Fails if `ip` cannot run.
pub fn existing() -> Result<Vec<String>> {
    let listed = run("ip", &["netns", "list"])?;
    let names = listed.lines().filter_map(|l| l.split_whitespace().next());
    Ok(names.filter(|n| n.starts_with(PREFIX)).map(str::to_owned).collect())
}
