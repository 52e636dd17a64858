//! Broken-reference check: relative links in Markdown, and repository paths in the manual and in comments.

use super::Source;
use std::collections::BTreeSet;

/// Checks that each link and each path refers to a file or directory of the repository.
pub(crate) fn check(files: &[Source]) -> Vec<String> {
    let with_parents = files.iter().flat_map(|file| {
        file.path.match_indices('/').map(|(at, _)| &file.path[..at]).chain([file.path.as_str()])
    });
    let existing: BTreeSet<&str> = with_parents.collect();
    let mut findings = Vec::new();
    // The tests of tidy use invented paths, and the changelog may name files that are gone.
    let is_checked =
        |file: &&Source| !file.path.starts_with("xtask/src/tidy") && file.path != "CHANGELOG.md";
    for file in files.iter().filter(is_checked) {
        for (number, line) in file.lines() {
            let mut targets: Vec<String> =
                repository_paths(line, &existing).map(str::to_owned).collect();
            if file.has_extension(&["md"]) {
                targets.extend(links(line).map(|link| resolve(&file.path, link)));
            }
            for target in targets.iter().filter(|target| !existing.contains(target.as_str())) {
                findings.push(format!("{}:{number}: {target} does not exist", file.path));
            }
        }
    }
    findings
}

/// Words that start with a top-level directory and end like a source file or a page.
fn repository_paths<'a>(
    line: &'a str,
    existing: &'a BTreeSet<&str>,
) -> impl Iterator<Item = &'a str> {
    let words = line.split(|c: char| !c.is_alphanumeric() && !"/._-".contains(c));
    words.map(|word| word.trim_end_matches('.')).filter(|word| {
        let is_source = [".rs", ".h", ".c"].iter().any(|end| word.ends_with(end))
            && ["/src/", "/bpf/", "/tests/"].iter().any(|dir| word.contains(dir));
        let is_page = word.starts_with("docs/") && word.ends_with(".md");
        (is_source || is_page) && word.split('/').next().is_some_and(|top| existing.contains(top))
    })
}

/// Targets of relative Markdown links, without their anchors.
fn links(line: &str) -> impl Iterator<Item = &str> {
    let targets = line.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
    targets.filter(|target| !target.is_empty() && !target.contains(':'))
}

/// Returns the path from the repository root of a link on `page`.
fn resolve(page: &str, link: &str) -> String {
    let mut path: Vec<&str> = page.split('/').collect();
    path.pop();
    for segment in link.split('/') {
        match segment {
            "" | "." => {}
            ".." if !path.is_empty() => drop(path.pop()),
            name => path.push(name),
        }
    }
    path.join("/")
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    #[test]
    fn broken_links_and_paths_are_found() {
        let page = "[a](../b/two.md#x) [b](../b/) [c](https://example.org) [d](#x) `api/src/lib.rs`\n\
                    [e](two.md) `api/src/gone.rs`";
        let files = [
            source("docs/a/one.md", page),
            source("docs/b/two.md", ""),
            source("api/src/lib.rs", "//! See docs/b/two.md and docs/two.md."),
        ];
        let want = [
            "docs/a/one.md:2: api/src/gone.rs does not exist",
            "docs/a/one.md:2: docs/a/two.md does not exist",
            "api/src/lib.rs:1: docs/two.md does not exist",
        ];
        assert_eq!(check(&files), want);
    }
}
