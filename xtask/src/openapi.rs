//! `cargo xtask openapi`: generates or checks the committed OpenAPI document.

use crate::host::{self, LogTarget};
use crate::programs::{self, Profile, Program};
use anyhow::{Context as _, Result, bail};

const DOCUMENT: &str = "docs/openapi/tandem.json";

/// Writes the document.
///
/// # Errors
/// When the crate does not compile or the file cannot be written.
pub(crate) fn write() -> Result<()> {
    let path = host::root().join(DOCUMENT);
    std::fs::write(&path, generate()?).with_context(|| format!("cannot write {DOCUMENT}"))?;
    println!("wrote {DOCUMENT}");
    Ok(())
}

/// Compares the committed document with the generated one.
///
/// # Errors
/// When they differ. The message shows the first differing line.
pub(crate) fn check() -> Result<()> {
    let committed = std::fs::read_to_string(host::root().join(DOCUMENT));
    let committed = committed.with_context(|| format!("cannot read {DOCUMENT}"))?;
    let generated = generate()?;
    match first_difference(&committed, &generated) {
        None => Ok(()),
        Some((line, old, new)) => bail!(
            "{DOCUMENT}:{line}: committed {old:?}, generated {new:?}; \
             run `cargo xtask openapi`, and raise the version if a client could break"
        ),
    }
}

fn generate() -> Result<String> {
    let dir = programs::build(Profile::Debug, &[Program::OpenApi], LogTarget::Stderr)?;
    let out = host::output(&mut host::command(Program::OpenApi.path(&dir)))?;
    let text = String::from_utf8(out.stdout).context("the document is not UTF-8")?;
    serde_json::from_str::<serde_json::Value>(&text).context("the document is not JSON")?;
    Ok(text)
}

/// Returns the 1-based number of the first differing line, and that line from both texts.
fn first_difference<'a>(a: &'a str, b: &'a str) -> Option<(usize, &'a str, &'a str)> {
    let (mut a, mut b) = (a.lines(), b.lines());
    for number in 1.. {
        match (a.next(), b.next()) {
            (None, None) => return None,
            (x, y) if x == y => {}
            (x, y) => return Some((number, x.unwrap_or_default(), y.unwrap_or_default())),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_difference_is_reported_with_its_line_number() {
        assert_eq!(first_difference("a\nb\n", "a\nb\n"), None);
        assert_eq!(first_difference("a\nb", "a\nc"), Some((2, "b", "c")));
        assert_eq!(first_difference("a", "a\nb"), Some((2, "", "b")));
    }
}
