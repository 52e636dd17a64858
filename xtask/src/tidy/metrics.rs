//! Checks that `docs/reference/metrics.md` documents exactly the metrics that a node emits, and that the dashboard and
//! the alerts use only those.

use super::Source;
use std::collections::BTreeMap;

const DOCUMENT: &str = "docs/reference/metrics.md";
const PREFIX: &str = "tandem_";
/// Path prefixes of the code that emits metrics.
const EMITTERS: &[&str] =
    &["management/src/monitoring/metrics.rs", "management/src/monitoring/metrics/"];
/// Path prefixes of the dashboard and the alert rules.
const CONSUMERS: &[&str] = &["deploy/grafana/", "deploy/prometheus/"];

/// Compares emitted, described and used metrics.
pub(crate) fn check(files: &[Source]) -> Vec<String> {
    let emitted = find_metrics(files, EMITTERS, quoted_names);
    let used = find_metrics(files, CONSUMERS, metric_names);
    let Some(document) = files.iter().find(|file| file.path == DOCUMENT) else {
        return vec![format!("{DOCUMENT}:1: missing")];
    };
    let mut described = BTreeMap::new();
    for (number, line) in document.lines() {
        if let Some(name) = line.strip_prefix("| `").and_then(|rest| rest.split('`').next()) {
            described.insert(name.to_owned(), format!("{DOCUMENT}:{number}"));
        }
    }
    let mut findings = Vec::new();
    for (name, location) in emitted.iter().filter(|(name, _)| !described.contains_key(*name)) {
        findings.push(format!("{location}: {name} has no row in {DOCUMENT}"));
    }
    for (name, location) in described.iter().chain(&used) {
        if name.starts_with(PREFIX) && !emitted.contains_key(name) {
            findings.push(format!("{location}: no node emits {name}"));
        }
    }
    findings
}

/// Returns the metric names in files under `prefixes`, each with its first location.
fn find_metrics(
    files: &[Source],
    prefixes: &[&str],
    names: fn(&str) -> Vec<&str>,
) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for file in files.iter().filter(|f| prefixes.iter().any(|prefix| f.path.starts_with(prefix))) {
        for (number, line) in file.lines() {
            for name in names(line) {
                let location = || format!("{}:{number}", file.path);
                found.entry(name.to_owned()).or_insert_with(location);
            }
        }
    }
    found
}

/// Returns the string literals that consist of one metric name.
fn quoted_names(line: &str) -> Vec<&str> {
    line.split('"').skip(1).step_by(2).filter(|text| metric_names(text) == [*text]).collect()
}

/// Returns the words that are metric names.
fn metric_names(line: &str) -> Vec<&str> {
    let words = line.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.len() > PREFIX.len() && word.starts_with(PREFIX)).collect()
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    #[test]
    fn undocumented_and_unknown_metrics_are_reported() {
        let code = source(
            "management/src/monitoring/metrics/a.rs",
            "text.gauge(\"tandem_up\", \"Of tandem_old.\");",
        );
        let page = source(DOCUMENT, "| `tandem_up` | gauge | | is up |\n| metric | type |\n");
        let dashboard =
            source("deploy/grafana/a.json", "\"expr\": \"rate(tandem_up{a=\\\"b\\\"}[5m])\"");
        assert_eq!(check(&[code, page, dashboard]), Vec::<String>::new());

        let code = source("management/src/monitoring/metrics.rs", "\n\"tandem_new\"");
        let page = source(DOCUMENT, "\n\n| `tandem_gone` | gauge |");
        let dashboard = source("deploy/prometheus/a.yml", "expr: tandem_wrong_total > 0");
        assert_eq!(
            check(&[code, page, dashboard]),
            [
                "management/src/monitoring/metrics.rs:2: tandem_new has no row in docs/reference/metrics.md",
                "docs/reference/metrics.md:3: no node emits tandem_gone",
                "deploy/prometheus/a.yml:1: no node emits tandem_wrong_total",
            ]
        );
    }
}
