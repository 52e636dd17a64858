//! Allowed dependencies between workspace crates, as described in `docs/internals/architecture.md`.

use anyhow::{Context as _, Result};
use serde_json::Value;
use std::path::Path;

/// A crate of the workspace.
pub(crate) struct Crate {
    /// Package name.
    pub(crate) name: String,
    /// Slash-separated directory, relative to the workspace root.
    pub(crate) folder: String,
    is_published: bool,
    /// Dependencies within the workspace: the name, and whether it is a dev-dependency.
    uses: Vec<(String, bool)>,
}

const PROTOCOLS: &str = "protocols/";
/// The tests of `cli` may depend on `node`, which they run against.
const CLI_TEST_DEPENDENCY: (&str, &str) = ("cli", "node");

/// Crates and their allowed dependencies. Any crate may also use `model` as a dev-dependency.
const ALLOWED: &[(&str, &[&str])] = &[
    ("model", &[]),
    ("build-info", &[]),
    ("ether", &["model"]),
    ("quorum-lease", &["model"]),
    ("dataplane", &["model"]),
    ("platform", &["model"]),
    ("raft-store", &["model", "platform"]),
    ("api", &["model"]),
    ("cli", &["api", "build-info"]),
    ("console", &["model", "api"]),
    ("xtask", &[]),
];

/// Upper-layer crates and their allowed dependencies. These may also use any protocol crate.
const UPPER_LAYERS: &[(&str, &[&str])] = &[
    ("testbed", &["model", "dataplane"]),
    ("gateway", &["model", "platform", "dataplane", "raft-store", "api"]),
    ("management", &["model", "dataplane", "raft-store", "api", "gateway"]),
    ("server", &["model", "dataplane", "raft-store", "api", "gateway", "management"]),
    (
        "node",
        &[
            "model",
            "dataplane",
            "raft-store",
            "api",
            "gateway",
            "management",
            "server",
            "console",
            "testbed",
            "build-info",
        ],
    ),
    ("fuzz", &["model", "raft-store"]),
    ("chaos-tests", &["model", "dataplane", "testbed", "raft-store", "api"]),
    ("sim", &["model", "platform", "dataplane", "raft-store", "gateway", "chaos-tests"]),
    (
        "reference",
        &[
            "model",
            "platform",
            "dataplane",
            "raft-store",
            "api",
            "gateway",
            "management",
            "chaos-tests",
        ],
    ),
];

/// Reads the workspace from `cargo metadata`.
///
/// # Errors
/// When the output does not have the documented format.
pub(crate) fn crates(metadata: &Value) -> Result<Vec<Crate>> {
    let root = metadata["workspace_root"].as_str().context("no workspace_root")?;
    let packages = metadata["packages"].as_array().context("no packages")?;
    packages.iter().map(|package| read(package, root)).collect()
}

fn read(package: &Value, root: &str) -> Result<Crate> {
    let name = package["name"].as_str().context("a package without name")?;
    let manifest = package["manifest_path"].as_str().context("a package without manifest_path")?;
    let folder = Path::new(manifest).parent().and_then(|p| p.strip_prefix(root).ok());
    let folder = folder.with_context(|| format!("{manifest} is outside of the workspace"))?;
    let dependencies =
        package["dependencies"].as_array().context("a package without dependencies")?;
    let uses = dependencies
        .iter()
        .filter(|d| d["path"].is_string())
        .map(|d| (d["name"].as_str().unwrap_or_default().to_owned(), d["kind"] == "dev"))
        .collect();
    Ok(Crate {
        name: name.to_owned(),
        folder: folder.to_string_lossy().into_owned(),
        // `null` allows every registry, an empty list none.
        is_published: !package["publish"].as_array().is_some_and(Vec::is_empty),
        uses,
    })
}

/// Checks each crate's name, `publish` setting and dependencies.
pub(crate) fn check(crates: &[Crate]) -> Vec<String> {
    let mut findings = Vec::new();
    for krate in crates {
        let Crate { name, folder, .. } = krate;
        let manifest = format!("{folder}/Cargo.toml:1");
        if folder.rsplit('/').next() != Some(name) {
            findings.push(format!(
                "{manifest}: the crate {name} is in a directory with a different name"
            ));
        }
        if krate.is_published {
            findings.push(format!("{manifest}: {name} lacks publish = false"));
        }
        for (used, is_dev) in &krate.uses {
            let for_tests =
                used == "model" || (name.as_str(), used.as_str()) == CLI_TEST_DEPENDENCY;
            let allowed = may_use(krate, used, crates) || (*is_dev && for_tests);
            if !allowed {
                findings.push(format!(
                    "{manifest}: {name} must not depend on {used}; the allowed dependencies are in \
                     docs/internals/architecture.md and xtask/src/tidy/crates.rs"
                ));
            }
        }
    }
    findings
}

fn may_use(krate: &Crate, used: &str, crates: &[Crate]) -> bool {
    if let Some((_, allowed)) = ALLOWED.iter().find(|(name, _)| *name == krate.name) {
        return allowed.contains(&used);
    }
    if krate.folder.starts_with(PROTOCOLS) {
        return ["model", "ether"].contains(&used);
    }
    let is_protocol = crates.iter().any(|c| c.name == used && c.folder.starts_with(PROTOCOLS));
    // A crate that is in neither table may depend on nothing until it is added to one.
    let layer = UPPER_LAYERS.iter().find(|(name, _)| *name == krate.name);
    layer.is_some_and(|(_, lower)| is_protocol || lower.contains(&used))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn krate(folder: &str, uses: &[(&str, bool)]) -> Crate {
        let name = folder.rsplit('/').next().unwrap_or_default().to_owned();
        let uses = uses.iter().map(|(n, dev)| ((*n).to_owned(), *dev)).collect();
        Crate { name, folder: folder.to_owned(), is_published: false, uses }
    }

    #[test]
    fn only_allowed_dependencies_pass() {
        let rows: &[(&str, &str, bool, bool)] = &[
            // directory, dependency, is a dev-dependency, is allowed
            ("protocols/dhcp", "model", false, true),
            ("protocols/pppoe", "ether", false, true),
            ("protocols/pppoe", "dhcp", false, false),
            ("protocols/quorum-lease", "ether", false, false),
            ("model", "ether", false, false),
            ("api", "raft-store", false, false),
            ("node", "raft-store", false, true),
            ("node", "dhcp", false, true),
            ("node", "management", false, true),
            ("node", "console", false, true),
            ("console", "api", false, true),
            ("console", "management", false, false),
            ("management", "gateway", false, true),
            ("gateway", "management", false, false),
            ("server", "management", false, true),
            ("management", "server", false, false),
            ("gateway", "dhcp", false, true),
            ("cli", "management", true, false),
            ("cli", "management", false, false),
            ("node", "chaos-tests", true, false),
            ("cli", "api", false, true),
            ("cli", "model", false, false),
            ("cli", "model", true, true),
            ("cli", "node", true, true),
            ("chaos-tests", "dataplane", false, true),
            ("chaos-tests", "node", false, false),
            ("chaos-tests", "cli", true, false),
            ("xtask", "model", false, false),
            ("newcomer", "model", false, false),
        ];
        for (folder, used, is_dev, allowed) in rows {
            let crates = [krate(folder, &[(used, *is_dev)]), krate("protocols/dhcp", &[])];
            let findings = check(&crates);
            assert_eq!(findings.is_empty(), *allowed, "{folder} -> {used}: {findings:?}");
        }
    }

    #[test]
    fn misnamed_or_publishable_crate_is_reported() {
        let mut wrong = krate("protocols/dhcp", &[]);
        wrong.name = "dhcp4".into();
        wrong.is_published = true;
        let findings = check(&[wrong]);
        assert_eq!(findings.len(), 2, "{findings:?}");
        assert!(findings[0].starts_with("protocols/dhcp/Cargo.toml:1: "), "{findings:?}");
    }
}
