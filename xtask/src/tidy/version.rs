//! Checks that the workspace's version is above the changelog's newest release, so that no two releases report the same.

use super::Source;

const MANIFEST: &str = "Cargo.toml";
const CHANGELOG: &str = "CHANGELOG.md";

/// Parses `MAJOR.MINOR.PATCH`.
fn parse(version: &str) -> Option<[u32; 3]> {
    let numbers: Option<Vec<u32>> = version.split('.').map(|part| part.parse().ok()).collect();
    numbers?.try_into().ok()
}

/// Reports a malformed version, one that is released already, and releases that are out of order.
pub(crate) fn check(files: &[Source]) -> Vec<String> {
    let lines = |path| files.iter().filter(move |file| file.path == path).flat_map(Source::lines);
    let Some((number, version)) = lines(MANIFEST)
        .find_map(|(number, line)| Some((number, line.strip_circumfix("version = \"", '"')?)))
    else {
        return vec![format!("{MANIFEST}:1: the workspace has no version")];
    };
    let Some(current) = parse(version.trim_suffix("-dev")) else {
        return vec![format!("{MANIFEST}:{number}: version {version} is not X.Y.Z or X.Y.Z-dev")];
    };
    let mut findings = Vec::new();
    let mut newer = (format!("{MANIFEST}:{number}: version {version}"), current);
    for (number, line) in lines(CHANGELOG).filter(|(_, line)| *line != "## Unreleased") {
        let Some(heading) = line.strip_prefix("## ") else { continue };
        let name = heading.split(' ').next().unwrap_or_default();
        let Some(release) = parse(name) else {
            findings.push(format!("{CHANGELOG}:{number}: {name} is not a version X.Y.Z"));
            continue;
        };
        if newer.1 <= release {
            findings.push(format!("{} is not above release {name} of the changelog", newer.0));
        }
        newer = (format!("{CHANGELOG}:{number}: release {name}"), release);
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    #[test]
    fn the_version_must_be_above_every_release() {
        let rows = [
            ("0.4.0-dev", "0.3.0", ""),
            ("0.10.0", "0.9.1", ""),
            ("0.3.0", "0.3.0", "Cargo.toml:2: version 0.3.0 is not above release 0.3.0"),
            ("0.3.0-dev", "0.3.0", "Cargo.toml:2: version 0.3.0-dev is not above release 0.3.0"),
            ("0.1.0", "0.3.0", "Cargo.toml:2: version 0.1.0 is not above release 0.3.0"),
            ("0.4.0-rc1", "0.3.0", "Cargo.toml:2: version 0.4.0-rc1 is not X.Y.Z or X.Y.Z-dev"),
            ("0.4.0", "0.2.0", "CHANGELOG.md:3: release 0.2.0 is not above release 0.2.0"),
            ("0.4.0", "v0.3", "CHANGELOG.md:3: v0.3 is not a version X.Y.Z"),
        ];
        for (version, release, want) in rows {
            let manifest = format!("[workspace.package]\nversion = \"{version}\"\n");
            let changelog = format!("## Unreleased\n### Added\n## {release} - today\n## 0.2.0\n");
            let found = check(&[source(MANIFEST, &manifest), source(CHANGELOG, &changelog)]);
            let found = found.concat().replace(" of the changelog", "");
            assert_eq!(found, want, "{version} after {release}");
        }
    }
}
