//! Checks that every crate that parses untrusted bytes has a fuzz target, and that every target is complete.

use super::Source;
use crate::workspace::Crate;

const LIBRARY: &str = "chaos-tests/fuzz/src/lib.rs";
const MANIFEST: &str = "chaos-tests/fuzz/Cargo.toml";

/// Exempt crates: they parse only trusted input.
const TOOLS: &[&str] = &["chaos-tests", "generators", "xtask", "cli", "fuzz"];

/// Reports decoders without a fuzz target, and targets without a binary or corpus.
pub(crate) fn check(files: &[Source], crates: &[Crate]) -> Vec<String> {
    let Some(library) = files.iter().find(|file| file.path == LIBRARY) else {
        return vec![format!("{LIBRARY}:1: missing")];
    };
    let mut findings = Vec::new();
    for krate in crates.iter().filter(|c| !TOOLS.contains(&c.name.as_str())) {
        let Some(decoder) = decoder(files, &krate.folder) else { continue };
        let path = format!("{}::", krate.name.replace('-', "_"));
        let fuzzed = files
            .iter()
            .filter(|f| f.path.starts_with("chaos-tests/fuzz/src/"))
            .any(|f| f.text.as_ref().is_some_and(|text| text.contains(&path)));
        if !fuzzed {
            findings.push(format!("{decoder}: {} parses bytes but has no fuzz target", krate.name));
        }
    }
    let manifest = files
        .iter()
        .find(|f| f.path == MANIFEST)
        .and_then(|f| f.text.as_deref())
        .unwrap_or_default();
    for (number, name) in targets(library) {
        let location = format!("{LIBRARY}:{number}: target {name}");
        let main = format!("chaos-tests/fuzz/fuzz_targets/{name}.rs");
        if !files.iter().any(|f| f.path == main) {
            findings.push(format!("{location} lacks {main}"));
        }
        if !manifest.contains(&format!("name = \"{name}\"")) {
            findings.push(format!("{location} lacks a [[bin]] in {MANIFEST}"));
        }
        let corpus = format!("chaos-tests/fuzz/corpus/{name}/");
        if !files.iter().any(|f| f.path.starts_with(&corpus)) {
            findings.push(format!("{location} has no corpus in {corpus}"));
        }
    }
    findings
}

/// Returns the location of a crate's first public `parse*` or `decode*` function that takes bytes.
fn decoder(files: &[Source], folder: &str) -> Option<String> {
    let sources = format!("{folder}/src/");
    let crate_files =
        files.iter().filter(|f| f.path.starts_with(&sources) && f.has_extension(&["rs"]));
    crate_files
        .flat_map(|file| file.lines().map(move |(number, line)| (file, number, line)))
        .find(|(_, _, line)| decodes(line))
        .map(|(file, number, _)| format!("{}:{number}", file.path))
}

fn decodes(line: &str) -> bool {
    let Some(function) = line.trim_start().strip_prefix("pub fn ") else { return false };
    let named = ["parse", "decode"].iter().any(|name| function.starts_with(name));
    named && function.contains("[u8]")
}

/// The names in `TARGETS`: rows of the form `("name", function),`.
fn targets(library: &Source) -> Vec<(usize, &str)> {
    let rows = library.lines().filter_map(|(number, line)| {
        let name = line.trim_start().strip_prefix("(\"")?.split_once("\",")?.0;
        Some((number, name))
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    fn workspace() -> Vec<Crate> {
        let krate = |name: &str, folder: &str| Crate {
            name: name.to_owned(),
            folder: folder.to_owned(),
            is_published: false,
            uses: Vec::new(),
        };
        vec![krate("quorum-lease", "protocols/quorum-lease"), krate("model", "model")]
    }

    #[test]
    fn a_decoder_without_target_is_found() {
        let files = |body: &str| {
            vec![
                source(
                    "protocols/quorum-lease/src/wire.rs",
                    "\n    pub fn decode(octets: &[u8]) -> X {",
                ),
                source("model/src/lib.rs", "pub fn parse(text: &str) -> X {"),
                source(LIBRARY, body),
            ]
        };
        assert_eq!(
            check(&files("quorum_lease::Message::decode(data)"), &workspace()),
            Vec::<String>::new()
        );
        let findings = check(&files(""), &workspace());
        assert_eq!(
            findings,
            [
                "protocols/quorum-lease/src/wire.rs:2: quorum-lease parses bytes but has no fuzz target"
            ]
        );
    }

    #[test]
    fn a_target_needs_a_binary_a_manifest_entry_and_a_corpus() {
        let library =
            || source(LIBRARY, "pub const TARGETS: &[Target] = &[\n    (\"lease\", lease),\n];");
        assert_eq!(check(&[library()], &[]).len(), 3);
        let complete = [
            library(),
            source(MANIFEST, "[[bin]]\nname = \"lease\""),
            source("chaos-tests/fuzz/fuzz_targets/lease.rs", ""),
            source("chaos-tests/fuzz/corpus/lease/00", ""),
        ];
        assert_eq!(check(&complete, &[]), Vec::<String>::new());
    }
}
