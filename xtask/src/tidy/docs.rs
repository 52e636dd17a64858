//! Broken-reference check: relative links in Markdown with their anchors, and repository paths in the manual and in comments.

use super::Source;
use std::collections::{BTreeMap, BTreeSet};

/// Checks that each link and each path refers to something that exists.
pub(crate) fn check(files: &[Source]) -> Vec<String> {
    let mut findings = missing_files(files);
    findings.extend(missing_headings(files));
    findings
}

/// Finds links and paths that name no file or directory of the repository.
fn missing_files(files: &[Source]) -> Vec<String> {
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
                targets.extend(links(line).map(|link| resolve(&file.path, link.path)));
            }
            for target in targets.iter().filter(|target| !existing.contains(target.as_str())) {
                findings.push(format!("{}:{number}: {target} does not exist", file.path));
            }
        }
    }
    findings
}

/// Finds links whose anchor names no heading of the page that they lead to.
fn missing_headings(files: &[Source]) -> Vec<String> {
    let pages: Vec<&Source> = files.iter().filter(|file| file.has_extension(&["md"])).collect();
    let anchors_by_page: BTreeMap<&str, BTreeSet<String>> =
        pages.iter().map(|page| (page.path.as_str(), anchors(page))).collect();
    let mut findings = Vec::new();
    for page in pages {
        for (number, line) in page.lines() {
            for link in links(line) {
                let target = resolve(&page.path, link.path);
                if let Some(anchor) = link.anchor
                    && let Some(anchors) = anchors_by_page.get(target.as_str())
                    && !anchors.contains(anchor)
                {
                    let place = format!("{}:{number}", page.path);
                    findings.push(format!("{place}: {target} has no heading #{anchor}"));
                }
            }
        }
    }
    findings
}

/// Returns the anchors of a page's headings as GitHub forms them: lower case, hyphens for spaces, no punctuation.
fn anchors(page: &Source) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    let mut is_in_code_block = false;
    for (_, line) in page.lines() {
        if line.starts_with("```") {
            is_in_code_block = !is_in_code_block;
        }
        // In a code block, `#` is a prompt or a comment.
        if line.starts_with('#') && !is_in_code_block {
            let title = line.trim_start_matches('#').trim();
            let mut anchor = title.to_lowercase().replace(' ', "-");
            anchor.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
            anchors.insert(anchor);
        }
    }
    anchors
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

/// The target of a relative Markdown link.
struct Link<'a> {
    /// Empty for a link within its own page.
    path: &'a str,
    anchor: Option<&'a str>,
}

/// Returns the relative links of one line.
fn links(line: &str) -> impl Iterator<Item = Link<'_>> {
    let targets = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains(':')).map(|target| match target.split_once('#') {
        Some((path, anchor)) => Link { path, anchor: Some(anchor) },
        None => Link { path: target, anchor: None },
    })
}

/// Returns the path from the repository root of a link on `page`.
fn resolve(page: &str, link: &str) -> String {
    if link.is_empty() {
        return page.to_owned();
    }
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
            source("docs/b/two.md", "## X"),
            source("api/src/lib.rs", "//! See docs/b/two.md and docs/two.md."),
        ];
        let want = [
            "docs/a/one.md:2: api/src/gone.rs does not exist",
            "docs/a/one.md:2: docs/a/two.md does not exist",
            "api/src/lib.rs:1: docs/two.md does not exist",
            "docs/a/one.md:1: docs/a/one.md has no heading #x",
        ];
        assert_eq!(check(&files), want);
    }

    #[test]
    fn anchors_come_from_headings_outside_code_blocks() {
        let page =
            source("a.md", "# CoA, `per_host` (RFC 5176)\n```console\n# bngctl status\n```\n");
        assert_eq!(Vec::from_iter(anchors(&page)), ["coa-per_host-rfc-5176"]);
    }
}
