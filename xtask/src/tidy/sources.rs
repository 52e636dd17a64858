//! Checks for overlong files, unfinished code, machine-specific paths, and framing in the PPP module.

use super::Source;

/// Maximum length of a source file. A longer one should be split by subject.
const LINES_MAX: usize = 600;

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

fn check_code(file: &Source, findings: &mut Vec<String>) {
    let length = file.lines().count();
    if length > LINES_MAX {
        findings
            .push(format!("{}:{LINES_MAX}: {length} lines, the limit is {LINES_MAX}", file.path));
    }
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
    fn line_limit_applies_only_to_source_files() {
        let long = "x\n".repeat(LINES_MAX + 1);
        assert_eq!(check(&[source("a/src/b.rs", &long)]).len(), 1);
        assert_eq!(check(&[source("a/src/b.rs", &"x\n".repeat(LINES_MAX))]).len(), 0);
        assert_eq!(check(&[source("Cargo.lock", &long)]).len(), 0);
    }
}
