//! The build of all targets of the workspace, and what cargo reports about it.

use crate::host;
use anyhow::Result;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::OnceLock;

/// Builds tests and binaries together: with a different target selection, cargo would resolve different dependency
/// features and compile them again.
pub(crate) const BUILD: [&str; 4] = ["build", "--workspace", "--all-targets", "--locked"];

/// Builds the workspace once, and returns cargo's JSON messages, one per line. They include the warnings of crates that
/// were up to date.
///
/// # Errors
/// When the build fails.
pub(crate) fn messages() -> Result<&'static str> {
    static MESSAGES: OnceLock<String> = OnceLock::new();
    if let Some(messages) = MESSAGES.get() {
        return Ok(messages);
    }
    let built = host::output(host::cargo().args(BUILD).args(["--message-format", "json"]))?;
    let messages = String::from_utf8(built.stdout)?;
    Ok(MESSAGES.get_or_init(|| messages))
}

/// Returns the text of the compiler's warnings. A library and its tests report the same ones.
pub(crate) fn warnings(messages: &str) -> BTreeSet<String> {
    let text = |line| {
        let message = serde_json::from_str::<Value>(line).ok()?.get_mut("message")?.take();
        message["rendered"].as_str().filter(|_| message["level"] == "warning").map(str::to_owned)
    };
    messages.lines().filter_map(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_warning_is_found_once() {
        let messages = r#"{"reason":"compiler-artifact","fresh":true}
{"reason":"compiler-message","message":{"level":"warning","rendered":"warning: a"}}
{"reason":"compiler-message","message":{"level":"note","rendered":"note: b"}}
{"reason":"compiler-message","message":{"level":"warning","rendered":"warning: a"}}"#;
        assert_eq!(Vec::from_iter(warnings(messages)), ["warning: a"]);
    }
}
