//! Checks for unfinished code, machine-specific paths and framing in the PPP module, and a hint on long files.

use super::Source;

/// A file with more lines of code than this probably has more than one job.
const CODE_LINES_HINT: usize = 800;

/// Markers of unfinished Rust code. Built with `concat!`, so that this file does not match itself.
const UNFINISHED: &[&str] =
    &[concat!("to", "do!("), concat!("unimple", "mented!("), concat!("#[ig", "nore")];

/// Comment tags that mark pending work, in any source language.
const PENDING_TAGS: &[&str] = &[concat!("TO", "DO"), concat!("FIX", "ME")];

/// Machine-specific directories.
const LOCAL_PATHS: &[&str] = &[concat!("/wo", "rk/"), concat!("/tmp", "/t-")];

/// The module that must work over any transport, and the words that would tie it to Ethernet.
const PPP_MODULE: &str = "gateway/subscribers/src/access/ppp";
const FRAMING: [&str; 2] = ["pppoe::", "ethertype"];

/// Checks every file.
pub(crate) fn check(files: &[Source]) -> Vec<String> {
    let mut findings = Vec::new();
    for file in files {
        if file.has_extension(&["rs", "c", "h", "proto"]) {
            check_code(file, &mut findings);
        }
        for (number, line) in file.lines() {
            if let Some(path) = LOCAL_PATHS.iter().find(|path| line.contains(*path)) {
                findings.push(format!("{}:{number}: {path} is machine-specific", file.path));
            }
        }
    }
    findings
}

/// Names the files that are worth splitting. These are hints and not findings, because a hard limit invites
/// compressing the code instead.
pub(crate) fn hints(files: &[Source]) -> Vec<String> {
    let mut hints = Vec::new();
    for file in files {
        let is_test = file.path.contains("/tests/") || file.path.ends_with("/tests.rs");
        if is_test || !file.has_extension(&["rs", "c", "h"]) {
            continue;
        }
        let length = code_lines(file);
        if length > CODE_LINES_HINT {
            hints.push(format!(
                "{}: {length} lines of code; split the file if it has more than one job",
                file.path
            ));
        }
    }
    hints
}

/// Counts the lines before the file's test module that are neither empty nor comments.
fn code_lines(file: &Source) -> usize {
    let mut count = 0;
    for (_, line) in file.lines() {
        if line == "mod tests {" {
            break;
        }
        let line = line.trim_start();
        let is_comment = ["//", "/*", "* ", "*/"].iter().any(|start| line.starts_with(start));
        if !line.is_empty() && !is_comment {
            count += 1;
        }
    }
    count
}

fn check_code(file: &Source, findings: &mut Vec<String>) {
    let is_ppp =
        file.path.strip_prefix(PPP_MODULE).is_some_and(|rest| rest.starts_with(['/', '.']));
    for (number, line) in file.lines() {
        if let Some(word) = FRAMING.iter().find(|word| is_ppp && line.contains(*word)) {
            findings.push(format!("{}:{number}: {word} belongs to a transport", file.path));
        }
        let is_comment = line.trim_start().starts_with("//");
        let unfinished = UNFINISHED.iter().find(|mark| !is_comment && line.contains(*mark));
        let tag = PENDING_TAGS.iter().find(|word| words(line).any(|w| w == **word));
        if let Some(found) = unfinished.or(tag) {
            findings.push(format!("{}:{number}: {found} marks unfinished work", file.path));
        }
    }
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    #[test]
    fn unfinished_code_tags_and_local_paths_are_reported() {
        let rows = [
            (format!("    {}later\")", UNFINISHED[0]), true),
            (format!("    // {}later\")", UNFINISHED[0]), false),
            (format!("{} = \"slow\"]", UNFINISHED[2]), true),
            (format!("// {}: later", PENDING_TAGS[0]), true),
            (format!("let {}S = 1;", PENDING_TAGS[0]), false),
            (format!("\"{}main\"", LOCAL_PATHS[0]), true),
            ("fn done() {}".to_owned(), false),
        ];
        for (line, found) in rows {
            let findings = check(&[source("a/src/b.rs", &format!("\n{line}\n"))]);
            assert_eq!(!findings.is_empty(), found, "{line:?}: {findings:?}");
            assert!(findings.iter().all(|f| f.starts_with("a/src/b.rs:2: ")), "{findings:?}");
        }
    }

    #[test]
    fn the_ppp_module_names_no_framing() {
        let found = |end| check(&[source(&format!("{PPP_MODULE}{end}"), "use pppoe::padt;")]).len();
        assert_eq!([".rs", "/timers.rs", "oe.rs"].map(found), [1, 1, 0]);
    }

    #[test]
    fn the_hint_on_length_counts_neither_comments_nor_tests() {
        let at_limit = "x\n".repeat(CODE_LINES_HINT);
        let rows = [
            ("a/src/b.rs", "x\n", 1),
            ("a/src/b.rs", "", 0),
            ("a/src/b.rs", "\n    // why\n/// what\n", 0),
            ("a/src/b.rs", "mod tests {\n    x\n}\n", 0),
            ("a/src/b/tests.rs", "x\n", 0),
            ("a/tests/b.rs", "x\n", 0),
            ("Cargo.lock", "x\n", 0),
        ];
        for (path, rest, expected) in rows {
            let files = [source(path, &format!("{at_limit}{rest}"))];
            assert_eq!(hints(&files).len(), expected, "{path}: {rest:?}");
            assert!(check(&files).is_empty(), "a hint is no finding");
        }
    }
}
