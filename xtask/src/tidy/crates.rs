//! Allowed dependencies between workspace crates, as described in `docs/internals/architecture.md`.

use crate::workspace::Crate;

const PROTOCOLS: &str = "protocols/";
/// The tests of `cli` may depend on `node`, which they run against.
const CLI_TEST_DEPENDENCY: (&str, &str) = ("cli", "node");

/// Crates and their allowed dependencies. Any crate may also have `model` and `workspace-hack` as dev-dependencies.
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
    ("workspace-hack", &["platform"]),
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
    ("generators", &["model", "dataplane", "testbed", "api"]),
    ("chaos-tests", &["model", "dataplane", "testbed", "raft-store", "api", "generators"]),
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
            let for_tests = used == "model"
                || used == "workspace-hack"
                || (name.as_str(), used.as_str()) == CLI_TEST_DEPENDENCY;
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
            ("gateway", "workspace-hack", true, true),
            ("gateway", "workspace-hack", false, false),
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
